//! Flags that can lose data.

use crate::etcd_flags::FlagError;
use crate::etcd_flags::syntax::Settings;
use crate::etcd_flags::table::{Section, boolean};

pub const SECTION: Section = Section {
    title: "Unsafe",
    flags: &[
        boolean(
            "force-new-cluster",
            "false",
            "Make this member a cluster of its own, with its data.",
        ),
        boolean(
            "unsafe-no-fsync",
            "false",
            "Do not sync the write-ahead log; a power loss can lose data.",
        ),
    ],
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub force_new_cluster: bool,
    pub no_fsync: bool,
}

pub fn build(settings: &Settings) -> Result<Options, FlagError> {
    Ok(Options {
        force_new_cluster: settings.boolean("force-new-cluster")?,
        no_fsync: settings.boolean("unsafe-no-fsync")?,
    })
}
