//! Flags that tune etcd's storage and transport and have no effect here.
//!
//! They are accepted and their values checked, so that command lines written for etcd work.

use crate::etcd_flags::FlagError;
use crate::etcd_flags::syntax::Settings;
use crate::etcd_flags::table::{Section, duration, number, text};

pub const SECTION: Section = Section {
    title: "Tuning (accepted, without effect)",
    flags: &[
        number("max-snapshots", "5", "Only the newest snapshot is kept."),
        number("max-wals", "5", "The log is truncated after each snapshot."),
        duration(
            "raft-read-timeout",
            "5s",
            "Time limits between members follow from --election-timeout.",
        ),
        duration("raft-write-timeout", "5s", "As above."),
        text("backend-bbolt-freelist-type", "map", "There is no bbolt database; 'map' or 'array'."),
        duration("backend-batch-interval", "0s", "Changes are written at once."),
        number("backend-batch-limit", "0", "As above."),
        number("compaction-batch-limit", "1000", "Compaction chooses its batches itself."),
        duration("compaction-sleep-interval", "10ms", "As above."),
    ],
};

/// Checks the values.
pub fn check(settings: &Settings) -> Result<(), FlagError> {
    match settings.text("backend-bbolt-freelist-type") {
        "map" | "array" => Ok(()),
        _ => Err(settings.invalid("backend-bbolt-freelist-type", "it is 'map' or 'array'".into())),
    }
}
