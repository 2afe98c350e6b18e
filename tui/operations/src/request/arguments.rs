//! The arguments of requests. The commands embed these types, so their comments are the text of `--help`.
//!
//! Invariant: they say what is to be done, and never to which cluster or how it is printed.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Successor {
    /// Put the new member on this host, where etcd is installed and configured
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',')]
    pub on: Vec<String>,
    /// Whether the operator has to name that host.
    #[arg(skip)]
    pub needs_host: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Growth {
    /// Add a member on each of these hosts, where etcd is installed and configured
    #[arg(long, value_name = "[USER@]HOST,…", value_delimiter = ',')]
    pub on: Vec<String>,
    /// Make this learner a voter
    #[arg(long, value_name = "MEMBER", conflicts_with = "on")]
    pub promote: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Removal {
    /// Remove the members with these names or ids
    #[arg(long, value_name = "MEMBER,…")]
    pub remove: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct BackupState {
    /// Time in a backup store (03:12, "10 min ago", 2026-12-31T03:12:00Z), or a revision [default: the latest]
    #[arg(long, value_name = "TIME|REV", visible_alias = "revision", alias = "rev")]
    pub at: Option<String>,
    /// File with the private age key of an encrypted backup store [default: $ETCD_TUI_IDENTITY]
    #[arg(long, value_name = "FILE")]
    pub identity: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub struct Beginning {
    /// Begin at the first step, even if this plan was interrupted in the last 24 hours
    #[arg(long)]
    pub anew: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(mut_arg("at", |flag| flag.requires("snapshot")))]
pub struct Recovery {
    /// The first member of the new cluster [default: the one with the newest data]
    #[arg(long, value_name = "MEMBER")]
    pub from: Option<String>,
    /// Take the data from this snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub state: BackupState,
    #[command(flatten)]
    pub beginning: Beginning,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Restoration {
    /// Snapshot file, data directory or backup store [default for a stopped local cluster: its latest backup]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub state: BackupState,
    /// Make the cluster on these hosts, where etcd is installed and configured
    #[arg(long, value_name = "[USER@]HOST,…", value_delimiter = ',')]
    pub on: Vec<String>,
    /// Whether the operator has to name such hosts.
    #[arg(skip)]
    pub needs_hosts: bool,
    #[command(flatten)]
    pub beginning: Beginning,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct History {
    /// History to keep: a number of revisions, or `from REVISION` [default: the last tenth, at most 1000
    /// revisions; none if 80 % of the quota is used]
    #[arg(long, value_name = "REVISIONS")]
    pub keep: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Renewal {
    /// Private key of the CA, which stays on this machine and may be encrypted or a pipe; give it twice if
    /// peers have their own CA
    #[arg(long, value_name = "FILE")]
    pub ca_key: Vec<PathBuf>,
    /// Revocation list of the CA, to respect besides those of the members and in the place of any that cannot
    /// be read
    #[arg(long, value_name = "FILE")]
    pub crl: Vec<PathBuf>,
    /// Add this host name or IP address, to the certificates of all members or of one
    #[arg(long, value_name = "[MEMBER=]NAME,…", value_delimiter = ',', value_parser = alternative_name)]
    pub san: Vec<String>,
    /// Days of validity, limited by the CA's expiry [default: that of the old certificate, and at least 365]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub days: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct NewVersion {
    /// The new etcd: its path on the hosts, an image for static pods, or its version if you install
    /// it yourself
    #[arg(long, value_name = "PATH|IMAGE|VERSION")]
    pub to: Option<String>,
    #[command(flatten)]
    pub beginning: Beginning,
}

fn alternative_name(text: &str) -> Result<String, &'static str> {
    let name = text.rsplit('=').next().unwrap_or(text);
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    if name.parse::<IpAddr>().is_ok()
        || name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label)
    {
        return Ok(text.to_owned());
    }
    Err("write a host name or an IP address, without a scheme or a port")
}
