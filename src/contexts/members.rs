//! Makes a saved context follow its members to other hosts.
//!
//! Invariant: an address that is no member's, such as that of a bastion or a load balancer, stays.

use hosts::Site;

use super::{Contexts, SavedContext};
use crate::output;

/// Takes the addresses of former members out of a list, and puts those of the present ones in. A list
/// without any member's address does not lead to the members directly, and stays as it is.
fn follow(list: &mut Vec<String>, sites: &[Site], addresses: fn(&Site) -> Vec<String>) {
    let (present, former): (Vec<&Site>, Vec<&Site>) = sites.iter().partition(|site| site.is_listed);
    let is_among =
        |sites: &[&Site], entry: &String| sites.iter().any(|site| addresses(site).contains(entry));
    if !list.iter().any(|entry| is_among(&present, entry) || is_among(&former, entry)) {
        return;
    }
    let mut new = list.clone();
    new.retain(|entry| is_among(&present, entry) || !is_among(&former, entry));
    for own in present.into_iter().map(addresses) {
        if !own.iter().any(|address| new.contains(address)) {
            new.extend(own.into_iter().next());
        }
    }
    if !new.is_empty() {
        *list = new;
    }
}

fn following(mut context: SavedContext, sites: &[Site]) -> SavedContext {
    follow(&mut context.ssh, sites, |site| Vec::from_iter(site.ssh_name().map(str::to_owned)));
    follow(&mut context.endpoints, sites, |site| site.member.client_urls.clone());
    context
}

/// Returns whether the context has changed.
pub fn update(name: &str, sites: &[Site]) -> Result<bool, hosts::Error> {
    let update = || {
        let contexts = Contexts::open()?;
        let before = contexts.load(name)?;
        let after = following(before.clone(), sites);
        if after != before {
            contexts.save(name, &after)?;
        }
        Ok(after != before)
    };
    update().map_err(|error| hosts::Error::Failed(output::sentence(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_addresses_of_members_change() {
        let sites = [("old", false), ("kept", true), ("new", true)].map(|(url, is_listed)| {
            let mut site = Site::default();
            (site.member.client_urls, site.is_listed) = (vec![url.to_owned()], is_listed);
            site
        });
        for (before, after) in [
            ("old kept", "kept new"),
            ("balancer", "balancer"),
            ("old balancer", "balancer kept new"),
        ] {
            let context = SavedContext {
                endpoints: before.split(' ').map(str::to_owned).collect(),
                ..Default::default()
            };
            assert_eq!(following(context, &sites).endpoints.join(" "), after);
        }
    }
}
