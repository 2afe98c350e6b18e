//! The faults of disks and certificates. They come first, because no other repair lasts beside them. Pure.
//!
//! Invariant: a certificate on a host is judged by that host's clock.

use hosts::{CertificateFile, Condition, FileRole, host_of};
use text::listed;

use super::{Cause, Fault};
use crate::certificates::{CertificateRole, date, urgent};
use crate::inventory::Inventory;
use crate::level::Level;
use crate::maintenance::Witness;
use crate::request::{PlanRequest, Renewal};

/// The members, and those that an open plan is to add again.
fn examined(inventory: &Inventory) -> impl Iterator<Item = (&Witness, &Condition)> {
    let members = inventory.evidence.witnesses.iter().filter(move |member| {
        member.is_listed
            || inventory.saved_plans.iter().any(|plan| plan.choices.names().contains(&member.name))
    });
    members.filter_map(move |member| Some((member, inventory.condition(&member.name)?)))
}

pub fn disks(inventory: &Inventory) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (member, condition) in examined(inventory) {
        let Some(disk) = condition.full_disk() else { continue };
        let (name, path) = (&member.name, &disk.path);
        let host = member.host().map(hosts::Site::host).unwrap_or_default();
        let (why, step) = match disk.free_kib {
            Some(kib) => (
                match kib {
                    0 => {
                        format!("the disk of {name} is full: {path} has no space or no inodes left")
                    }
                    _ => format!(
                        "the disk of {name} is full: {path} has {} free",
                        text::size(kib as i64 * 1024)
                    ),
                },
                format!(
                    "free some space on that file system of {host}, or enlarge it; delete nothing in etcd's directories `member` and `wal`"
                ),
            ),
            None => (
                format!("the disk of {name} is read-only at {path}"),
                format!(
                    "look for disk errors on {host} with `dmesg`, repair the file system, and mount it writable"
                ),
            ),
        };
        faults.push(Cause::DiskFull.by_hand(std::slice::from_ref(name), why, &step, None));
    }
    faults
}

fn renewal(
    inventory: &Inventory,
    cause: Cause,
    members: &[String],
    why: String,
    names: Vec<String>,
) -> Fault {
    match inventory.sites().find_map(hosts::Site::renewal_refusal) {
        Some(step) => cause.by_hand(members, why, &step, None),
        None if inventory.sites().next().is_none() => cause.by_hand(
            members,
            why,
            "renew it with your CA, or reach the hosts with --ssh for `renew`",
            None,
        ),
        None => cause.by_hand(
            members,
            why,
            "find the private key of the cluster's CA",
            Some(PlanRequest::Renew(Renewal { san: names, ..Renewal::default() })),
        ),
    }
}

/// Why no renewal helps a file, and what does.
fn flaw(file: &CertificateFile, now: i64) -> Option<(String, &'static str)> {
    if file.has_no_certificate {
        return Some((
            "contains no certificate".to_owned(),
            "restore that file from a backup, or issue the certificate again. Do not restart the member before that",
        ));
    }
    let first = &file.certificates.first()?.validity;
    if file.role.is_authority() {
        let until = file
            .certificates
            .iter()
            .map(|own| own.validity.not_after)
            .max()
            .filter(|until| *until < now)?;
        let step = "renew the CA with `openssl x509 -in ca.crt -signkey ca.key -days 3650`, and install the result on all members and clients. Then `renew` the certificates of the members, and only after that restart all members";
        Some((format!("has a CA that expired on {}", date(until)), step))
    } else if file.has_other_key {
        Some((
            "does not match its key".to_owned(),
            "install the certificate and the key that belong together",
        ))
    } else if first.not_before > now && file.role != FileRole::Client {
        Some((
            format!("is not valid yet by the host's clock, which says {}", date(now)),
            "correct that clock",
        ))
    } else {
        None
    }
}

/// The addresses to which a member has moved, and which its certificates lack.
fn missing_names(member: &Witness, condition: &Condition) -> Vec<String> {
    let Some(site) = member.host() else { return Vec::new() };
    let (own, mut missing) = (site.configured_member(), Vec::new());
    for (role, urls) in [(FileRole::Peer, own.peer_urls), (FileRole::Server, own.client_urls)] {
        if let Some(certificate) = condition.file(role).and_then(|file| file.certificates.first())
            && let Some(host) =
                urls.iter().find(|url| url.starts_with("https")).and_then(|url| host_of(url))
            && !certificate.covers(&host)
            && (site.is_configured_elsewhere() || role == FileRole::Peer && !member.serves())
        {
            missing.push(format!("{}={host}", member.name));
        }
    }
    missing.dedup();
    missing
}

/// A member that does not serve, and whose peer certificate or CA does not fit those of another member.
fn distrust(inventory: &Inventory, member: &Witness, own: &Condition) -> Option<Fault> {
    if member.serves() {
        return None;
    }
    let is_inconsistent = own.trusts_peer(own) == Some(false);
    let (peer, theirs) = examined(inventory).find(|(peer, theirs)| {
        theirs.trusts_peer(theirs) == Some(true) && (peer.serves() || is_inconsistent)
    })?;
    let (name, peer) = (&member.name, &peer.name);
    let (why, step) = if theirs.trusts_peer(own) == Some(false) {
        (
            format!("the peer certificate of {name} is from a CA that {peer} does not trust"),
            "install one from the CA of the cluster",
        )
    } else if own.trusts_peer(theirs) == Some(false) {
        (
            format!("{name} does not trust the peer certificate of {peer}"),
            "put the CA of the cluster into its peer-trusted-ca-file, and restart it",
        )
    } else {
        return None;
    };
    Some(Cause::CertificateUnusable.by_hand(std::slice::from_ref(name), why, step, None))
}

pub fn certificates(inventory: &Inventory) -> Vec<Fault> {
    let (mut faults, mut expired, mut misnamed, mut names) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (member, condition) in examined(inventory) {
        let (name, files) = (&member.name, || condition.files.iter());
        if let Some((path, (what, step))) =
            files().find_map(|file| Some((&file.path, flaw(file, condition.now)?)))
        {
            let why = format!("{path} of {name} {what}");
            faults.push(Cause::CertificateUnusable.by_hand(
                std::slice::from_ref(name),
                why,
                step,
                None,
            ));
        }
        faults.extend(distrust(inventory, member, condition));
        let own = files().filter(|file| !file.role.is_authority() && file.role != FileRole::Client);
        if own
            .filter_map(|file| file.certificates.first())
            .any(|own| own.validity.not_after < condition.now)
        {
            expired.push(name.clone());
        }
        let missing = missing_names(member, condition);
        if !missing.is_empty() {
            misnamed.push(name.clone());
            names.extend(missing);
        }
    }
    if !expired.is_empty() {
        let why = format!(
            "the certificates of {} have expired; open connections still work, so do not restart any member",
            listed(&expired)
        );
        faults.push(renewal(inventory, Cause::CertificateExpired, &expired, why, names));
    } else if !misnamed.is_empty() {
        let why = format!(
            "the certificates of {} are not valid for the present addresses",
            listed(&misnamed)
        );
        faults.push(renewal(inventory, Cause::CertificateLacksName, &misnamed, why, names));
    } else if faults.is_empty() {
        faults.extend(presented(inventory, Level::Bad, Cause::CertificateExpired));
    }
    faults
}

pub fn expiring_certificate(inventory: &Inventory) -> Option<Fault> {
    presented(inventory, Level::Warn, Cause::CertificateExpiring)
}

/// The most urgent certificate of the ports and of this client, if it has this level.
fn presented(inventory: &Inventory, level: Level, cause: Cause) -> Option<Fault> {
    let urgent = urgent(&inventory.certificates, inventory.unix_ms);
    let first = urgent.first().filter(|first| first.state(inventory.unix_ms).0 == level)?;
    // No certificate is renewed beyond the end of its CA.
    let is_limit = |other: &&&crate::certificates::Certificate| {
        other.role == CertificateRole::Authority && other.not_after <= first.not_after
    };
    if let Some(authority) = urgent.iter().find(is_limit) {
        let step = "renew the CA with its own key, and install the result on all members and clients. Then `renew` the certificates of the members, and only after that restart the members";
        return Some(cause.by_hand(&[], authority.judge(inventory.unix_ms).1, step, None));
    }
    Some(renewal(
        inventory,
        cause,
        first.member.as_slice(),
        first.judge(inventory.unix_ms).1,
        Vec::new(),
    ))
}
