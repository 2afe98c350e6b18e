//! Which site belongs to which member. Pure.
//!
//! Invariant: the names of sites are unique, and stay the same while a plan is open.

use text::order::Order as _;

use crate::{Member, Site};

/// Gives each member of a list a site.
pub fn assign_sites(sites: &mut Vec<Site>, members: Vec<Member>) {
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();

    sites.iter_mut().for_each(|site| site.is_listed = false);
    let urls = Vec::from_iter(members.iter().flat_map(|member| member.client_urls.clone()));
    for mut member in members {
        // A member is asked at its first URL. One that others advertise too leads to any of them.
        member.client_urls.sort_by_key(|own| urls.iter().filter(|url| *url == own).count());
        let free = |it: &Site| !it.is_listed;
        let at =
            (sites.iter().position(|it| free(it) && member.id != 0 && it.member.id == member.id))
                .or_else(|| {
                    sites.iter().position(|site| {
                        free(site) && site.configured_member().peer_urls == member.peer_urls
                    })
                })
                .or_else(|| {
                    sites.iter().position(|it| free(it) && it.member.peer_urls == member.peer_urls)
                });
        match at.map(|at| &mut sites[at]) {
            Some(site) => {
                if member.name.is_empty() {
                    member.name.clone_from(&site.member.name);
                    member.client_urls = site.configured_member().client_urls;
                }
                (site.member, site.is_listed) = (member, true);
            }
            // It gets a site when it has a name.
            None if member.name.is_empty() => {}
            None => {
                let mut name = site_name(&member);
                sites.retain(|it| it.name != name || ids.contains(&it.member.id));
                if sites.iter().any(|it| it.name == name) {
                    name = format!("{name}-{:x}", member.id);
                }
                sites.push(Site { name, member, is_listed: true, ..Site::default() });
            }
        }
    }
    sites.order_by_key(|site| text::natural(&site.name));
}

/// A member's name in the form that selectors can have.
pub fn site_name(member: &Member) -> String {
    text::escape(member.name.as_bytes()).replace(',', "\\x2c")
}

/// Gives sites the names of their members, which former members may have had. No plan must be open.
pub fn settle_names(sites: &mut Vec<Site>) {
    for site in sites.clone().into_iter().filter(|site| site.is_listed) {
        let name = site_name(&site.member);
        if sites.iter().all(|other| !other.is_listed || other.name != name) {
            sites.retain(|other| other.name != name);
            for own in sites.iter_mut().filter(|own| own.name == site.name) {
                own.name.clone_from(&name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_url_is_not_the_first_of_a_site() {
        let member = |name: &str| Member {
            name: name.into(),
            client_urls: vec!["all".into(), name.into()],
            ..Member::default()
        };
        let mut sites = Vec::new();
        assign_sites(&mut sites, vec![member("n1"), member("n2")]);
        assert_eq!(sites[1].member.client_urls, ["n2", "all"]);
    }
}
