//! Maintenance requests: what the steps of a plan ask of one member or of the cluster.
//!
//! Each can be repeated: a step whose request was lost finds out what has happened by asking again.

use std::path::PathBuf;

use client::certificates::{Certificate, Renewal, Validity};
use client::members::{Alarm, MemberStatus};
use hosts::{Holder, NewHost, Outcome, Task};
use protocol::NodeAction;

use super::Evidence;
use super::copies::Replica;
use super::lock::{Coverage, LockRequest};

/// The login of this session, compared with a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupLogin {
    pub user: String,
    pub password: hosts::PasswordHash,
    /// Where the password was found, unless the user has given it.
    pub origin: Option<String>,
    pub stored: hosts::StoredLogin,
}

/// The answer to a [`Maintenance`] request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The change was made.
    Done,
    /// The outcome of each request of [`Maintenance::All`].
    All(Vec<Result<Answer, client::Failure>>),
    Status(MemberStatus),
    Alarms(Vec<Alarm>),
    Host(Outcome),
    Evidence(Evidence),
    /// Empty if the replicas are not proven to differ.
    Sides(Vec<health::sides::Side>),
    NewHost(NewHost),
    /// A backup as a snapshot file, its revision, and the members of the cluster that it was taken from.
    SnapshotFile {
        file: PathBuf,
        revision: i64,
        members: Vec<hosts::Member>,
    },
    /// `None` if this session has no password.
    BackupLogin(Option<BackupLogin>),
    /// The backup needs a login, and this session has neither a password nor the certificate of one of its users.
    BackupNeedsLogin,
    /// Whether the context has changed.
    Context(bool),
    Signed(Certificate),
    /// The chain that a port presents.
    Presented(Vec<Validity>),
    /// The file of this session's client certificate, if it is on this machine.
    OwnCertificate(Option<(PathBuf, Certificate)>),
    Lock(Result<Coverage, Holder>),
    /// Whether authentication is enabled.
    Authentication(bool),
    /// Whether something accepts connections at the URL.
    Listens(bool),
    /// When the member's process has started, if it tells.
    StartTime(Option<u64>),
    /// A snapshot was saved and verified, as this sentence says.
    Saved(String),
    /// The oldest revision that can be read, and the number of keys now.
    History {
        compacted: i64,
        keys: i64,
    },
    /// The hash of all keys. It depends on the revision that the member has compacted to.
    Hash {
        hash: u32,
        compacted: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// Send these requests at the same time.
    All(Vec<Maintenance>),
    /// Send them one after the other, up to the first that fails. The answer is [`Answer::All`].
    InTurn(Vec<Maintenance>),
    /// Check that this machine can read and save the progress of plans.
    TestSaving,
    /// The status of one member, now and not at the next round of polling.
    Status {
        endpoint: String,
    },
    /// The alarms that are raised.
    Alarms,
    /// How much history the cluster keeps.
    History,
    /// The hash of all keys at a revision, as the member stores them.
    HashKv {
        endpoint: String,
        revision: i64,
    },
    /// Remove all revisions below this one that are not current, and wait until that is done.
    Compact {
        revision: i64,
    },
    /// Write the member's database anew, without free pages.
    Defragment {
        endpoint: String,
    },
    /// Transfer leadership; the request goes to the leader.
    MoveLeader {
        endpoint: String,
        target: u64,
    },
    Disarm(Alarm),
    /// Do something to the member with this name, on its host.
    Host(String, Task),
    /// Act on the processes of these members, at the same time.
    Act(Vec<String>, NodeAction),
    /// Inspect the hosts of these witnesses, and ask the members.
    Inspect(Evidence),
    /// Find out whether these differ, and how.
    CompareKeys(Vec<Replica>),
    /// Find the etcd that the user has prepared on this host.
    AddHost(String),
    ReadBackup {
        backup: PathBuf,
    },
    CompareLogin {
        backup: PathBuf,
    },
    /// Make the saved context lead to the present members. With `accepts_size`, their number is intended.
    UpdateContext {
        accepts_size: bool,
    },
    /// Sign a certificate again, on this machine.
    Sign(Box<Renewal>),
    Presented {
        url: String,
    },
    OwnCertificate,
    /// Like [`Task::InstallCertificate`], on this machine.
    InstallOwnCertificate {
        path: PathBuf,
        pem: String,
        work: String,
    },
    /// Take the operator lock, or confirm that it is still held.
    Lock(LockRequest),
    Unlock,
    /// Remove these preparations, each with its member and its directory, and the utility pods.
    CleanUp(Vec<(String, String)>),
    Authentication,
    Listens {
        url: String,
    },
    StartTime {
        endpoint: String,
    },
    /// Save a snapshot on this machine, and read it back.
    Snapshot {
        endpoint: String,
    },
    /// Change the members of the cluster.
    Members(MemberChange),
    /// Read through a member, as the user of this session.
    TestRead {
        endpoint: String,
    },
    /// Ask a member for a write that changes nothing, to see whether it is accepted.
    TestWrite {
        endpoint: String,
    },
}

/// A change of the cluster's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Add a member that does not vote yet. Its name is only for the reader: the member brings it
    /// along when it starts.
    AddLearner {
        name: String,
        peer_urls: Vec<String>,
    },
    /// Make a learner a voter. The leader refuses while it is behind.
    Promote {
        member: u64,
    },
    Remove {
        member: u64,
    },
    /// Change the URLs at which the others reach a member.
    SetPeerUrls {
        member: u64,
        peer_urls: Vec<String>,
    },
}

impl MemberChange {
    /// The command that does the same.
    fn etcdctl(&self) -> String {
        match self {
            Self::AddLearner { name, peer_urls } => {
                let (name, urls) = (text::shell::quote(name), peer_urls.join(","));
                format!(
                    "etcdctl member add {name} --learner --peer-urls={}",
                    text::shell::quote(&urls)
                )
            }
            Self::Promote { member } => format!("etcdctl member promote {member:x}"),
            Self::Remove { member } => format!("etcdctl member remove {member:x}"),
            Self::SetPeerUrls { member, peer_urls } => {
                let urls = peer_urls.join(",");
                format!(
                    "etcdctl member update {member:x} --peer-urls={}",
                    text::shell::quote(&urls)
                )
            }
        }
    }
}

impl Maintenance {
    /// Whether it changes the cluster.
    pub fn writes(&self) -> bool {
        match self {
            Self::Status { .. }
            | Self::Alarms
            | Self::History
            | Self::HashKv { .. }
            | Self::Listens { .. }
            | Self::StartTime { .. }
            | Self::Snapshot { .. }
            | Self::Inspect(_)
            | Self::CompareKeys(_)
            | Self::AddHost(_)
            | Self::ReadBackup { .. }
            | Self::UpdateContext { .. }
            | Self::Sign(_)
            | Self::Presented { .. }
            | Self::OwnCertificate
            | Self::InstallOwnCertificate { .. }
            | Self::Unlock
            | Self::CleanUp(_)
            | Self::CompareLogin { .. }
            | Self::TestSaving
            | Self::Authentication
            | Self::TestRead { .. } => false,
            Self::All(requests) | Self::InTurn(requests) => requests.iter().any(Self::writes),
            Self::Host(_, task) => task.writes(),
            Self::Compact { .. }
            | Self::Defragment { .. }
            | Self::MoveLeader { .. }
            | Self::Disarm(_)
            | Self::Members(_)
            | Self::Act(..)
            | Self::Lock(_)
            | Self::TestWrite { .. } => true,
        }
    }

    /// Whether it can harm the cluster. The runner sends such a request only through its gate.
    pub fn disrupts(&self) -> bool {
        self.writes() && !matches!(self, Self::TestWrite { .. } | Self::Disarm(_) | Self::Lock(_))
    }

    /// The command that does the same.
    pub fn etcdctl(&self) -> String {
        match self {
            Self::Status { endpoint } => format!("etcdctl {} endpoint status", at(endpoint)),
            Self::All(requests) | Self::InTurn(requests) => {
                Vec::from_iter(requests.iter().map(Self::etcdctl)).join("; ")
            }
            Self::TestSaving => "# save the progress of the plan".to_owned(),
            Self::Alarms => "etcdctl alarm list".to_owned(),
            Self::History => "etcdctl watch --rev 1 KEY".to_owned(),
            Self::HashKv { endpoint, revision } => {
                format!("etcdctl {} endpoint hashkv --rev {revision}", at(endpoint))
            }
            Self::Compact { revision } => format!("etcdctl compact --physical {revision}"),
            Self::Defragment { endpoint } => format!("etcdctl {} defrag", at(endpoint)),
            Self::MoveLeader { endpoint, target } => {
                format!("etcdctl {} move-leader {target:x}", at(endpoint))
            }
            Self::Members(change) => change.etcdctl(),
            Self::Host(name, task) => format!("# {}", task.title(name)),
            Self::Act(names, action) => format!("# {} {}", action.as_str(), names.join(", ")),
            Self::AddHost(host) => format!("# find the etcd on {host}"),
            Self::ReadBackup { backup: file } => format!(
                "etcdutl snapshot status {}",
                text::shell::quote(&file.display().to_string())
            ),
            Self::UpdateContext { .. } => "# update the context".to_owned(),
            Self::Sign(_) => "# sign a certificate".to_owned(),
            Self::OwnCertificate | Self::InstallOwnCertificate { .. } => {
                "# renew the client certificate".to_owned()
            }
            Self::CompareKeys(_) => "etcdctl get '' --prefix --consistency=s".to_owned(),
            Self::Inspect(_) => "etcdctl endpoint health --cluster".to_owned(),
            Self::CleanUp(_) => "# remove what the plan has prepared".to_owned(),
            Self::CompareLogin { .. } => "# compare the login with the backup".to_owned(),
            Self::Lock(_) | Self::Unlock => "etcdctl get /etcd-tui/lock".to_owned(),
            Self::Authentication => "etcdctl auth status".to_owned(),
            Self::Listens { url } | Self::Presented { url } => {
                format!("curl {}", text::shell::quote(url))
            }
            Self::StartTime { endpoint } => {
                format!("curl {}/metrics", text::shell::quote(endpoint))
            }
            Self::Snapshot { endpoint } => {
                format!("etcdctl {} snapshot save before-upgrade.db", at(endpoint))
            }
            Self::Disarm(_) => "etcdctl alarm disarm".to_owned(),
            Self::TestRead { endpoint } => format!("etcdctl {} get /etcd-tui/probe", at(endpoint)),
            Self::TestWrite { endpoint } => {
                format!("etcdctl {} put /etcd-tui/probe ''", at(endpoint))
            }
        }
    }
}

/// The flag for an endpoint, which may come from the member list.
fn at(endpoint: &str) -> String {
    format!("--endpoints={}", text::shell::quote(endpoint.as_bytes()))
}
