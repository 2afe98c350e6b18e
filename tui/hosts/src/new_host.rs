//! Finds the etcd on a host that the user names, although the member list does not lead there.
//!
//! Invariant: it changes nothing on the host, and takes no site away from a host that responds.

use std::sync::Arc;

use futures::future::join_all;
use serde::{Deserialize, Serialize};

use crate::assignment::site_name;
use crate::fleet::take;
use crate::inspect::{Candidate, Freshness, inspect};
use crate::ssh::{self, Destination, Master};
use crate::{Control as _, Error, Fleet, Ids, Member, Site, stored};

/// The ids that etcd derives from its default settings.
const DEFAULT_IDS: Ids =
    Ids { member: 0x8e9e_05c5_2164_694d, cluster: 0xcdf8_1819_4e3a_8c32, is_ours: false };

/// A host on which the user has installed and configured etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewHost {
    /// As the user has named it.
    pub host: String,
    pub site: String,
    /// The name and the URLs of its configuration.
    pub member: Member,
    pub occupant: Option<Occupant>,
}

/// The member whose process or data was found on a new host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occupant {
    pub ids: Ids,
    /// Whether its database is proven to have no key.
    pub is_empty: bool,
}

impl Occupant {
    /// Whether it is the cluster that a package starts when it is installed.
    pub fn is_from_installation(&self) -> bool {
        self.ids == DEFAULT_IDS && self.is_empty
    }
}

/// As ssh knows the host, or else in the way of the hosts of the route.
async fn connect(fleet: &Fleet, host: &str) -> Result<Destination, Error> {
    let mut ways = vec![Destination::named(host)];
    if !ssh::is_configured(host).await {
        ways.extend(ssh::ways_to(host, &fleet.reach.entries).await);
    }
    let first_open = async {
        let mut failure = None;
        for way in &ways {
            match Master::of(way)?.check().await {
                Ok(()) => return Ok(way.clone()),
                Err(error) => drop(failure.get_or_insert(error)),
            }
        }
        Err(Error::Refused(format!("cannot reach {host}: {}", failure.unwrap_or(Error::Late))))
    };
    ssh::with_fallbacks(&ways, first_open).await
}

async fn only_etcd(fleet: &Fleet, at: &Destination) -> Result<Candidate, Error> {
    let before = fleet.sites().into_iter().find(|site| site.ssh.as_ref() == Some(at));
    let host = inspect(Some(at), &fleet.settings, before.as_ref(), Freshness::New).await?;
    let urls = |found: &Candidate| found.launch.member().peer_urls;
    let mut configured = host.candidates.iter().filter(|found| !urls(found).is_empty());
    let why = match configured.next() {
        Some(first) if configured.all(|other| urls(other) == urls(first)) => {
            return Ok(host.find(&first.launch.member(), true).unwrap_or(first).clone());
        }
        Some(_) => format!(
            "{at} has several etcds, so it is unclear which one is meant: add that one with etcdctl"
        ),
        None if host.has_hidden => {
            format!(
                "the etcd on {at} cannot be inspected: that needs root, or sudo without a password"
            )
        }
        None if host.candidates.is_empty() => format!(
            "{at} has no systemd unit, manifest, container or process of etcd: install and configure etcd there first"
        ),
        None => format!(
            "the etcd on {at} is not configured as a member: set its name, listen-peer-urls, initial-advertise-peer-urls, listen-client-urls and advertise-client-urls"
        ),
    };
    Err(Error::Refused(why))
}

/// The site for an etcd: the one that has its peer URLs, or else a new one.
fn site_for(sites: &[Site], host: &str, found: &Candidate) -> Result<Site, Error> {
    let member = found.launch.member();
    match sites
        .iter()
        .filter(|site| site.configured_member().peer_urls == member.peer_urls)
        .max_by_key(|site| site.is_listed)
    {
        Some(site)
            if site.is_watched() && site.known().is_ok() && site.addresses != found.addresses =>
        {
            Err(Error::Refused(format!(
                "the etcd on {host} has the peer URL of {} on {}: give it an address of its own",
                site.name,
                site.host()
            )))
        }
        Some(site) if site.is_listed => Ok(site.clone()),
        Some(site) => Ok(Site { member, ..site.clone() }),
        None => {
            let mut name = site_name(&member);
            // An earlier attempt may have left a site for this host, with other settings.
            if sites.iter().any(|site| site.name == name && (site.is_awaited || !site.is_spare())) {
                name = format!("{name}@{host}");
            }
            Ok(Site { name, member, ..Site::default() })
        }
    }
}

pub async fn add(fleet: &Arc<Fleet>, host: &str) -> Result<NewHost, Error> {
    if fleet.reach.entries.is_empty() {
        return Err(Error::Refused(
            "a new host needs a cluster that is reached with --ssh".to_owned(),
        ));
    }
    let at = connect(fleet, host).await?;
    let found = only_etcd(fleet, &at).await?;
    let mut site =
        Site { is_awaited: true, is_new_host: true, ..site_for(&fleet.sites(), host, &found)? };
    take(&mut site, Ok((Some(at), found)));
    if let Some(why) = site.rebuild_refusal() {
        return Err(Error::Refused(format!(
            "the etcd on {host} cannot be started as a new member: {why}"
        )));
    }
    fleet.owners.lock().remove(&site.name);
    fleet.note_change(&site.name, false);
    fleet.update(|sites| {
        sites.retain(|other| other.name != site.name);
        sites.push(site.clone());
    });
    fleet.watch();
    let occupant = match site.ids() {
        Some(ids) => {
            Some(Occupant { ids, is_empty: stored::has_keys(&site, ids).await == Some(false) })
        }
        None => None,
    };
    Ok(NewHost { host: host.to_owned(), member: site.launch.member(), site: site.name, occupant })
}

/// The members that run on those hosts of the route which have no site.
pub async fn on_named_hosts(fleet: &Fleet) -> Vec<Site> {
    let known = fleet.sites();
    let hosts = fleet.reach.entries.iter().map(|host| Destination::named(host));
    let others = hosts
        .filter(|at| known.iter().all(|site| !site.is_listed || site.ssh.as_ref() != Some(at)));
    let look = |at: Destination| async move {
        let inspected = inspect(Some(&at), &fleet.settings, None, Freshness::Recent(None));
        let host = tokio::time::timeout(crate::SLOW_AFTER, inspected).await.ok()?.ok()?;
        let found = host.candidates.into_iter().find(|found| found.ids().is_some())?;
        let member = Member { id: found.ids()?.member, ..found.launch.member() };
        let mut site = Site { name: site_name(&member), member, ..Site::default() };
        take(&mut site, Ok((Some(at), found)));
        Some(site)
    };
    let looks: Vec<_> = others.map(look).collect();
    join_all(looks).await.into_iter().flatten().collect()
}
