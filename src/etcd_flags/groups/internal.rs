//! Flags for the supervisor of local clusters; `--help` hides them.

use std::path::PathBuf;

use crate::etcd_flags::FlagError;
use crate::etcd_flags::syntax::Settings;
use crate::etcd_flags::table::{Section, number, text};

pub const SECTION: Section = Section {
    title: "",
    flags: &[
        number("die-with-parent", "", "Exit when the process with this pid exits."),
        text("fault-file", "", "File that requests faults of disk and clock."),
        text("owner-token-file", "", "File with a token that is accepted as the user root."),
    ],
};

pub fn build(settings: &Settings) -> Result<Option<i32>, FlagError> {
    if !settings.is_given("die-with-parent") {
        return Ok(None);
    }
    match settings.number::<i32>("die-with-parent")? {
        pid if pid > 0 => Ok(Some(pid)),
        _ => Err(settings.invalid("die-with-parent", "it must be the pid of a process".into())),
    }
}

pub fn owner_token_file(settings: &Settings) -> Option<PathBuf> {
    let path = settings.text("owner-token-file");
    (!path.is_empty()).then(|| PathBuf::from(path))
}

pub fn fault_file(settings: &Settings) -> Option<PathBuf> {
    let path = settings.text("fault-file");
    (!path.is_empty()).then(|| PathBuf::from(path))
}
