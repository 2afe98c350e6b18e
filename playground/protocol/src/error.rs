//! The errors of a value that a user entered, and of a file that a later release wrote.

use std::fmt;
use std::path::{Path, PathBuf};

/// An invalid value, whatever the state of the cluster. The text names what is accepted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct UsageError(pub String);

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

/// Data that a later release has written. It is sound, so it is neither read nor changed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LaterFormat {
    path: PathBuf,
    found: u32,
    known: u32,
}

impl LaterFormat {
    /// Refuses the data at `path` if its format is later than the latest `known` one.
    pub fn check(path: &Path, found: u32, known: u32) -> Result<(), Self> {
        if found > known { Err(Self { path: path.to_owned(), found, known }) } else { Ok(()) }
    }
}

impl fmt::Display for LaterFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, found, known } = self;
        write!(
            f,
            "{} has format {found}, and this release reads up to format {known}: use the later \
             release of etcd-tui that wrote it",
            path.display()
        )
    }
}

impl std::error::Error for LaterFormat {}
