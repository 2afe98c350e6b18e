//! What a member depends on at its host: free space, certificates, the clock and its program.
//!
//! Invariant: what could not be read is absent or empty, and never looks good.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use net::tls::{Certificate, Revocations};
use serde::{Deserialize, Serialize};
use text::shell::quote;

use crate::shell::Shell;
use crate::{Error, Exit, RevocationFile, Site};

/// etcd allocates a log segment of 64 MB at each start, and whenever the last one is full.
const SEGMENT_KIB: u64 = 62_500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The host's clock, in seconds since 1970.
    pub now: i64,
    /// Those of its data and of its log.
    pub disks: Vec<Disk>,
    pub files: Vec<CertificateFile>,
    #[serde(skip)]
    pub revocation_files: Vec<RevocationFile>,
    /// Of the program that its next start runs.
    pub version: Option<String>,
    pub exit: Option<Exit>,
    /// From its database. Like `exit`, it is read only of a member that does not serve.
    pub applied_index: Option<u64>,
    /// Whether a fault was injected into one of its links, in a local cluster.
    pub has_link_fault: bool,
    #[serde(default)]
    pub leftovers: Vec<Leftover>,
    /// By how many seconds the host's clock is ahead of this machine's, if that is beyond doubt.
    #[serde(default)]
    pub clock_ahead_s: i32,
    /// Of the host's time zone.
    #[serde(default)]
    pub utc_offset_s: i32,
    /// The age of its process, in seconds.
    #[serde(default)]
    pub running_for_s: Option<u32>,
}

/// What a plan has left beside the member's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftover {
    pub path: String,
    pub kib: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub path: String,
    /// `None` if it is mounted read-only.
    pub free_kib: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileRole {
    Server,
    Peer,
    /// The member presents it when it connects.
    Outgoing,
    /// A client's, which lies beside the member's.
    Client,
    ClientAuthority,
    PeerAuthority,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFile {
    pub role: FileRole,
    /// On the host.
    pub path: String,
    /// Empty if the file is missing or cannot be read.
    pub certificates: Vec<Certificate>,
    pub has_other_key: bool,
    /// Whether it was read, and has no whole certificate, as after a failed renewal.
    pub has_no_certificate: bool,
}

impl FileRole {
    pub fn is_authority(self) -> bool {
        matches!(self, Self::ClientAuthority | Self::PeerAuthority)
    }
}

impl Condition {
    /// Whether its data is not an earlier state of a cluster with this commit index: it has applied more, or etcd
    /// has refused to start it because of its hash.
    pub fn has_other_data(&self, committed: u64) -> bool {
        self.applied_index > Some(committed)
            || self
                .exit
                .as_ref()
                .is_some_and(|exit| exit.sign == Some(etcd_facts::exit::Sign::Inconsistent))
    }

    /// A disk on which the member cannot start, or will soon stop.
    pub fn full_disk(&self) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.free_kib.is_none_or(|free| free < SEGMENT_KIB))
    }

    pub fn file(&self, role: FileRole) -> Option<&CertificateFile> {
        self.files.iter().find(|file| file.role == role)
    }

    /// Whether this member accepts the peer certificate of `other`; `None` if their files do not show it.
    pub fn trusts_peer(&self, other: &Self) -> Option<bool> {
        let trusted = &self.file(FileRole::PeerAuthority)?.certificates;
        let chain = &other.file(FileRole::Peer)?.certificates;
        if trusted.is_empty() || chain.is_empty() {
            return None;
        }
        Some(
            chain
                .iter()
                .any(|link| trusted.iter().any(|root| root == link || root.has_signed(link))),
        )
    }
}

/// The files that its settings name, each with the path of its key.
pub fn files(site: &Site) -> Vec<(CertificateFile, String)> {
    let launch = &site.launch;
    let mut named = Vec::new();
    for (role, flag) in [
        (FileRole::Server, "cert-file"),
        (FileRole::Peer, "peer-cert-file"),
        (FileRole::Outgoing, "client-cert-file"),
        (FileRole::Outgoing, "peer-client-cert-file"),
        (FileRole::ClientAuthority, "trusted-ca-file"),
        (FileRole::PeerAuthority, "peer-trusted-ca-file"),
    ] {
        let key =
            flag.strip_suffix("cert-file").and_then(|side| launch.get(&format!("{side}key-file")));
        named.extend(launch.get(flag).map(|path| (role, path, key)));
    }
    for (path, _) in crate::access::pairs(launch) {
        if named.iter().all(|(_, known, _)| *known != path) {
            named.push((FileRole::Client, path, None));
        }
    }
    let on_host = |(role, path, key): (FileRole, String, Option<String>)| {
        let path = launch.on_host(&path)?;
        let file = CertificateFile {
            role,
            path,
            certificates: Vec::new(),
            has_other_key: false,
            has_no_certificate: false,
        };
        Some((file, key.and_then(|key| launch.on_host(&key)).unwrap_or_default()))
    };
    named.into_iter().filter_map(on_host).collect()
}

pub async fn read(shell: &Shell, site: &Site) -> Result<Condition, Error> {
    let (launch, mut condition) = (&site.launch, Condition::default());
    let mut lines = vec![include_str!("condition.sh").to_owned()];
    let mut directories = Vec::new();
    if site.has_known_data_dir() {
        directories.extend(launch.data_dir());
        lines.push(format!("{}; leftovers \"$data\" \"$wal\"", crate::lines::paths(site)));
        directories.extend(launch.get("wal-dir").and(launch.wal_dir()));
    }
    for (at, path) in directories.iter().enumerate() {
        lines.push(format!("disk {at} {} {}", quote(path), quote(&launch.user)));
    }
    for (at, (file, key)) in files(site).into_iter().enumerate() {
        lines.push(format!("certificates {at} {} {}", quote(&file.path), quote(&key)));
        condition.files.push(file);
    }
    for (at, file) in site.revocation_files().into_iter().enumerate() {
        lines.push(file.script(site, at));
        condition.revocation_files.push(file);
    }
    match site.manager().as_deref().and_then(|manager| manager.image()) {
        Some(image) => {
            condition.version = etcd_facts::Version::of_image(image).map(String::from);
        }
        None if site.is_awaited && launch.mounts.is_none() => {
            lines.push(format!("timeout 20 env -i {} --version", quote(&launch.program)));
        }
        None => {}
    }
    lines.extend(site.pid().map(|pid| format!("running_for {pid}")));
    lines.push("date '+now %s %z'".to_owned());
    let asked_at = jiff::Timestamp::now().as_second();
    let output = tokio::time::timeout(crate::host_timeout(), shell.run(&lines.join("\n"))).await;
    for line in String::from_utf8_lossy(&output.unwrap_or(Err(Error::Late))?).lines() {
        take_line(&mut condition, &directories, line);
    }
    if condition.now > 0 {
        let answered_at = jiff::Timestamp::now().as_second().max(asked_at);
        let ahead_s = condition.now - condition.now.clamp(asked_at, answered_at);
        condition.clock_ahead_s = ahead_s.try_into().unwrap_or(i32::MAX);
    }
    condition.files.retain(|file| file.role != FileRole::Client || !file.certificates.is_empty());
    Ok(condition)
}

fn take_line(condition: &mut Condition, directories: &[String], line: &str) -> Option<()> {
    let index = |word: &str| word.parse::<usize>().ok();
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["now", seconds, zone] => {
            condition.now = seconds.parse().ok()?;
            condition.utc_offset_s = etcd_facts::stamp::offset_s(zone)?.try_into().ok()?;
        }
        ["running-for", seconds] => condition.running_for_s = seconds.parse().ok(),
        ["etcd", "Version:", version] => condition.version = Some(text::printable(version)),
        ["leftover", kib, path] => {
            let path = String::from_utf8(STANDARD.decode(path).ok()?).ok()?;
            condition.leftovers.push(Leftover { path, kib: kib.parse().ok()? });
        }
        ["disk", at, free] => {
            let path = directories.get(index(at)?)?.clone();
            condition.disks.push(Disk { path, free_kib: free.parse().ok() });
        }
        ["certificates", at, pem] => {
            condition.files.get_mut(index(at)?)?.certificates =
                Certificate::all_in(&STANDARD.decode(pem).ok()?);
        }
        ["revocations", at, list] => {
            condition.revocation_files.get_mut(index(at)?)?.content =
                Revocations::parse(&STANDARD.decode(list).ok()?);
        }
        ["no-certificate", at] => condition.files.get_mut(index(at)?)?.has_no_certificate = true,
        ["other-key", at] => condition.files.get_mut(index(at)?)?.has_other_key = true,
        _ => {}
    }
    Some(())
}
