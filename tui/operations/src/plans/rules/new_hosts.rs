//! The rules for a host that the user has prepared for a new member.
//!
//! Invariant: a running etcd that may have keys is not stopped. A host may have been mistyped.

use etcd_facts::Version;
use hosts::{Condition, FileRole, NewHost, Site, host_of};

use super::{Judgement, Rule, membership, reached};
use crate::certificates::date;
use crate::cluster::risk::{Risk, RiskKind};
use crate::maintenance::{Contact, Evidence};

/// A member with a lower one refuses what the others accept. Each has etcd's default.
const LIMITS: [(&str, &str); 3] = [
    ("quota-backend-bytes", "2147483648"),
    ("max-request-bytes", "1572864"),
    ("max-txn-ops", "128"),
];

pub fn clear(evidence: &Evidence, new: &NewHost) -> Judgement {
    let ((witness, site), host) = (reached(evidence, &new.site)?, &new.host);
    membership::reaches_peers(evidence, witness)?;
    let Some(ids) = site.ids() else { return Ok(Vec::new()) };
    if witness.is_listed && witness.member.id == ids.member {
        return Err(Rule::Evidence.awaits(format!("{host} has the member {}", witness.name)));
    }
    let Some(occupant) = new.occupant.as_ref().filter(|occupant| occupant.ids == ids) else {
        return Err(
            Rule::Evidence.refuses(format!("the data on {host} has changed since the plan began"))
        );
    };
    let found = format!("member {:x} of cluster {:x}", ids.member, ids.cluster);
    let is_former = evidence.cluster_id() == Some(ids.cluster)
        && evidence.member(ids.member).is_none()
        && witness.contact <= Contact::Silent;
    if site.process.is_some() && !occupant.is_empty && !is_former {
        return Err(Rule::Evidence.refuses(format!(
            "{host} runs another etcd ({found}): if this is the right host and that etcd is not needed, stop it there first"
        )));
    }
    let text = if occupant.is_from_installation() {
        format!(
            "the host {host} has the cluster that etcd's package starts at its installation: it is stopped, and its data is moved aside"
        )
    } else {
        format!("the host {host} has other data ({found}), which is moved aside")
    };
    Ok(vec![Risk { kind: RiskKind::ClearsHost(new.site.clone(), ids), text }])
}

/// A host with what was read of it.
#[derive(Clone, Copy)]
pub struct Host<'a> {
    pub site: &'a Site,
    pub condition: &'a Condition,
}

/// Why its own certificates would not work.
pub fn certificate_flaw(Host { site, condition }: Host<'_>) -> Option<String> {
    let member = site.launch.member();
    // systemd provides credentials only while the unit runs.
    for file in condition.files.iter().filter(|file| !file.path.starts_with("/run/credentials/")) {
        let path = &file.path;
        let Some(first) = file.certificates.first() else {
            return Some(format!("{path} is missing or has no certificate: install it"));
        };
        let urls = match file.role {
            FileRole::Server => &member.client_urls[..],
            FileRole::Peer => &member.peer_urls[..],
            FileRole::Outgoing => &[],
            FileRole::Client | FileRole::ClientAuthority | FileRole::PeerAuthority => continue,
        };
        let (from, until) = (first.validity.not_before, first.validity.not_after);
        if !(from..=until).contains(&condition.now) {
            let [from, until, now] = [from, until, condition.now].map(date);
            return Some(format!(
                "{path} is valid from {from} to {until}, and the host's clock says {now}: correct one of them"
            ));
        }
        if file.has_other_key {
            return Some(format!(
                "{path} does not match its key: install the pair that belongs together"
            ));
        }
        let hosts: Vec<String> = urls
            .iter()
            .filter(|url| url.starts_with("https"))
            .filter_map(|url| host_of(url))
            .collect();
        if !hosts.is_empty() && !hosts.iter().any(|host| first.covers(host)) {
            return Some(format!(
                "{path} does not name {}: issue one with that address as a SAN",
                hosts[0]
            ));
        }
    }
    None
}

/// Why it could not work with a member that runs these versions of etcd.
pub fn version_misfit(own: &str, others: &[String]) -> Option<String> {
    let minor = |version: &str| Version::parse(version).map(Version::series);
    if others.iter().any(|other| minor(other) == minor(own)) {
        return None;
    }
    Some(format!(
        "it has etcd {own}, and the other members have {}: install that version",
        others.first()?
    ))
}

/// Why it could not work with this peer.
pub fn misfit(new: Host<'_>, peer: Host<'_>) -> Option<String> {
    let name = &peer.site.name;
    if peer.condition.trusts_peer(new.condition) == Some(false) {
        return Some(format!(
            "{name} does not trust its peer certificate: issue one with the CA of the cluster"
        ));
    }
    if new.condition.trusts_peer(peer.condition) == Some(false) {
        return Some(format!(
            "it does not trust the peer certificate of {name}: give it the CA of the cluster"
        ));
    }
    let (own, theirs) = (&new.site.launch, &peer.site.launch);
    for flag in ["peer-cert-file", "cert-file", "trusted-ca-file"] {
        if theirs.get(flag).is_some() && own.get(flag).is_none() {
            return Some(format!(
                "it lacks the setting {flag}, which {name} has: give it the TLS settings of the others"
            ));
        }
    }
    for (flag, default) in LIMITS {
        let [own, theirs] = [own, theirs].map(|launch| {
            launch
                .get(flag)
                .filter(|value| value != "0")
                .as_deref()
                .unwrap_or(default)
                .parse::<u64>()
                .ok()
        });
        if let Some((own, theirs)) = own.zip(theirs).filter(|(own, theirs)| own < theirs) {
            return Some(format!(
                "its {flag} is {own}, and that of {name} is {theirs}: set the same value"
            ));
        }
    }
    None
}
