//! The flags of commands that read data at rest.
//!
//! Invariant: `--at` is never ignored. A command that can read a cluster instead requires its file with it.

use std::path::{Path, PathBuf};

use backup_store::At;
use clap::Args;

use crate::snapshot_file::Source;

#[derive(Debug, Default, Args)]
pub struct Moment {
    /// Time in a backup store (03:12, "10 min ago", 2026-12-31T03:12:00Z), or a revision [default: the latest]
    #[arg(long, value_name = "TIME|REV")]
    pub at: Option<At>,
    /// File with the private age key of an encrypted backup store [default: $ETCD_TUI_IDENTITY]
    #[arg(long, value_name = "FILE")]
    pub identity: Option<PathBuf>,
}

impl Moment {
    pub fn source(&self, named: &Path) -> Source {
        Source {
            at: self.at.unwrap_or_default(),
            identity: self.identity.clone(),
            ..Source::of(named)
        }
    }
}

#[derive(Debug, Args)]
pub struct Reading {
    /// Read damaged data as far as possible; the exit code is 3 if some is missing
    #[arg(long)]
    pub salvage: bool,
    #[command(flatten)]
    pub moment: Moment,
}

impl Reading {
    pub fn source(&self, named: &Path) -> Source {
        Source { salvage: self.salvage, ..self.moment.source(named) }
    }

    /// For a command that reads at a revision itself. A store must be restored to that revision first.
    pub fn source_for(&self, named: &Path, revision: Option<i64>) -> Source {
        let source = self.source(named);
        let revision = revision.filter(|it| *it > 0 && backup_store::is_store(named));
        Source { at: revision.map_or(source.at, |it| At::Revision(it, None)), ..source }
    }
}
