//! Finds the host or the pod of a member, also after a change of addresses.
//!
//! Invariant: on a host that is not known to be the member's, only its id identifies it.

use std::collections::BTreeSet;

use crate::fleet::Found;
use crate::inspect::{Candidate, Freshness, host_of, inspect, is_loopback};
use crate::ssh::{self, Destination, Master};
use crate::{Control as _, ControlSettings, Error, Fleet, Member, Runs, Site};

impl Fleet {
    pub(crate) async fn find(
        &self,
        site: &Site,
        is_lost: bool,
        freshness: Freshness,
    ) -> Result<Found, Error> {
        let found = self.at_known_address(site, is_lost, freshness).await?;
        let mut others = self.sites();
        others.retain(|other| other.is_listed && other.member.id != site.member.id);
        let is_other = found
            .1
            .ids()
            .is_some_and(|ids| others.iter().any(|other| other.member.id == ids.member));
        if !is_other || !site.is_listed || self.reach.entries.is_empty() {
            return Ok(found);
        }
        // Hosts may have exchanged their addresses.
        let urls = others.into_iter().flat_map(|other| other.member.peer_urls).collect();
        let has_own_data =
            |own: &Found| own.1.ids().is_some_and(|ids| ids.member == site.member.id);
        Ok(self.at_new_address(site, urls, has_own_data, freshness).await.unwrap_or(found))
    }

    async fn at_known_address(
        &self,
        site: &Site,
        is_lost: bool,
        freshness: Freshness,
    ) -> Result<Found, Error> {
        if let Some(kube) = &self.reach.kube {
            return kube.inspect(site, self.utility_image()).await.map(|found| (None, found));
        }
        let entries = &self.reach.entries;
        if entries.is_empty() || (site.runs.is_some() && !is_lost) {
            let found = self.on_host(site, site.ssh.clone(), site.runs.is_some(), freshness).await;
            return match found {
                Err(error @ Error::Route(_)) if site.seen.is_none() => {
                    self.at_new_address(site, Vec::new(), |_| true, freshness).await.ok_or(error)
                }
                found => found,
            };
        }
        // While the whole route is down, or after a short break of it, no other way is better.
        self.reach.gateway().await?;
        if let Some(host) = site.ssh.as_ref().filter(|_| is_lost)
            && Master::of(host)?.open().await.is_ok()
        {
            return self.on_host(site, site.ssh.clone(), true, freshness).await;
        }
        let mut named: Vec<Destination> = entries.iter().map(|it| Destination::named(it)).collect();
        if !entries.contains(&site.member.name) && ssh::is_configured(&site.member.name).await {
            named.push(Destination::named(&site.member.name));
        }
        let address = site.member.peer_urls.first().and_then(|url| host_of(url));
        let ways =
            ssh::ways_to(&address.filter(|it| !is_loopback(it)).unwrap_or_default(), entries).await;
        let all = [&named[..], &ways[..]].concat();
        match ssh::with_fallbacks(&all, self.search(site, named, ways, is_lost, freshness)).await {
            Err(error @ Error::Route(_)) => {
                self.at_new_address(site, Vec::new(), |_| true, freshness).await.ok_or(error)
            }
            found => found,
        }
    }

    /// Looks for a member whose host may have another address: on the hosts that the user has named, at
    /// these URLs, at the client URL that it has published since, and where the flags of the others expect it.
    async fn at_new_address(
        &self,
        site: &Site,
        mut urls: Vec<String>,
        fits: impl Fn(&Found) -> bool + Sync,
        freshness: Freshness,
    ) -> Option<Found> {
        let entries = &self.reach.entries;
        urls.extend(site.member.client_urls.clone());
        urls.extend(site.member.peer_urls.clone());
        // The member list may have come while the old address was timing out.
        let latest = self.sites().into_iter().filter(|latest| latest.name == site.name);
        urls.extend(latest.flat_map(|latest| latest.member.client_urls));
        for other in self.sites().iter().filter(|other| other.known().is_ok()) {
            let members = crate::access::initial_members(&other.launch).into_iter();
            urls.extend(
                members
                    .filter(|member| member.name == site.member.name)
                    .flat_map(|member| member.peer_urls),
            );
        }
        let tried = if site.runs.is_some() { site.launch.member() } else { site.member.clone() };
        let tried: Vec<String> = tried.peer_urls.iter().filter_map(|url| host_of(url)).collect();
        let addresses: BTreeSet<String> = urls.iter().filter_map(|url| host_of(url)).collect();
        let mut hosts: Vec<Destination> =
            entries.iter().map(|host| Destination::named(host)).collect();
        for address in addresses.iter().filter(|host| !is_loopback(host) && !tried.contains(host)) {
            hosts.extend(ssh::ways_to(address, entries).await);
        }
        let fits = &fits;
        let look = |host| async move {
            self.on_host(site, Some(host), false, freshness).await.ok().filter(fits).ok_or(())
        };
        let looks: Vec<_> = hosts.into_iter().map(look).map(Box::pin).collect();
        if looks.is_empty() {
            return None;
        }
        futures::future::select_ok(looks).await.ok().map(|(found, _)| found)
    }

    /// Looks for a member on the hosts that the user has named, and then by the ways to its address.
    async fn search(
        &self,
        site: &Site,
        named: Vec<Destination>,
        ways: Vec<Destination>,
        is_lost: bool,
        freshness: Freshness,
    ) -> Result<Found, Error> {
        let mut failure = None;
        for host in named {
            match self.on_host(site, Some(host), false, freshness).await {
                Err(error) => failure = Some(error),
                found => return found,
            }
        }
        for (at, host) in ways.into_iter().enumerate() {
            let master = Master::of(&host)?;
            // The first search does not wait again for a way that has just failed in the background.
            let is_first = site.seen.is_none() && !is_lost;
            let opened = if is_first { master.check().await } else { master.open().await };
            let found = match opened {
                Ok(()) => self.on_host(site, Some(host), true, freshness).await,
                Err(why) => Err(why),
            };
            match found {
                Err(error @ Error::Route(_)) if at == 0 => failure = Some(error),
                Err(Error::Route(_)) => {}
                found => return found,
            }
        }
        Err(failure.unwrap_or_else(|| Error::Refused(format!("{} has no host", site.name))))
    }

    async fn on_host(
        &self,
        site: &Site,
        at: Option<Destination>,
        is_its_host: bool,
        freshness: Freshness,
    ) -> Result<Found, Error> {
        let host = inspect(at.as_ref(), &self.settings, Some(site), freshness).await?;
        let is_its_host = is_its_host || host.is_address_of(&site.member);
        let ControlSettings { start, stop, .. } = self.settings.clone();
        let place = at.as_ref().map_or_else(|| "this machine".to_owned(), ToString::to_string);
        // The remembered list may be that of a cluster which was made by mistake, and has been undone.
        let as_configured =
            Member { peer_urls: site.launch.member().peer_urls, ..site.member.clone() };
        let found = match host
            .find(&site.member, is_its_host)
            .or_else(|| host.find(&as_configured, is_its_host))
        {
            Some(found) => found.clone(),
            None if host.has_hidden => {
                return Err(Error::Refused(format!(
                    "the etcd on {place} cannot be inspected: that needs root, or sudo without a password"
                )));
            }
            None if is_its_host && start.is_some() => Candidate {
                runs: Runs::Commands { start, stop },
                launch: site.launch.clone(),
                process: None,
                data: None,
                addresses: host.addresses.clone(),
                pod: None,
            },
            None => {
                return Err(Error::Refused(format!(
                    "{place} has no process, unit, manifest or container of {}: --start-command says how it starts",
                    site.name
                )));
            }
        };
        Ok((at, found))
    }
}
