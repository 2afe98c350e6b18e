//! Reads the logs of a running cluster: the files of local nodes, and remote members through their hosts.
//!
//! Invariant: a log that cannot be read does not stop the others, and its error is kept.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use hosts::{Environment, Fleet, LogSink, Runs, Site};
use jiff::tz::{Offset, TimeZone};
use tokio::io::AsyncReadExt as _;

use super::{KEPT_LINES_MAX, MemberLog, Reader, TimedLine};

const CHUNK_BYTES: usize = 64 << 10;

/// Where the log of one member is.
#[derive(Clone)]
pub enum Source {
    /// Its rotated files have `.1`, `.2`, … appended.
    Local {
        name: String,
        path: PathBuf,
    },
    Remote {
        fleet: Arc<Fleet>,
        site: Box<Site>,
    },
}

/// What is wanted of the logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub period: RangeInclusive<u64>,
    /// Whether the first lines of the period are kept, too.
    pub keeps_lines: bool,
}

impl Source {
    /// One for each member.
    pub fn of_fleet(fleet: &Arc<Fleet>) -> Vec<Self> {
        let sites = fleet.changes().borrow().clone();
        let members = sites.into_iter().filter(|site| site.is_listed);
        members.map(|site| Self::Remote { fleet: fleet.clone(), site: Box::new(site) }).collect()
    }

    /// Whether its host was asked where the log is, with or without success.
    pub fn is_located(&self) -> bool {
        match self {
            Self::Local { .. } => true,
            Self::Remote { site, .. } => site.seen.is_some(),
        }
    }
}

/// Reads all logs at once. The future is boxed so that it is compiled here, with optimisation.
pub fn read(
    sources: Vec<Source>,
    wanted: Wanted,
) -> BoxFuture<'static, Vec<(MemberLog, Vec<TimedLine>)>> {
    Box::pin(async move { join_all(sources.iter().map(|it| read_one(it, &wanted))).await })
}

async fn read_one(source: &Source, wanted: &Wanted) -> (MemberLog, Vec<TimedLine>) {
    let mut parts = Parts {
        wanted,
        began_ms: crate::time::unix_ms(),
        secrets: Environment::default(),
        unit: None,
        log: MemberLog::default(),
        lines: Vec::new(),
        reader: None,
    };
    let outcome = match source {
        Source::Local { name, path } => {
            parts.log = MemberLog::named(name, None);
            let outcome = read_files(path, &mut parts).await;
            outcome.map_err(|error| format!("{}: {error}", path.display()))
        }
        Source::Remote { fleet, site } => {
            parts.log = MemberLog::named(&site.name, Some(site.member.id).filter(|id| *id != 0));
            parts.secrets = site.launch.variables.clone();
            if let Some(Runs::Systemd { unit }) = &site.runs {
                parts.unit = Some(unit.clone());
            }
            let outcome =
                fleet.read_log_since(site, wanted.period.start() / 1_000, &mut parts).await;
            outcome.map_err(|error| error.to_string())
        }
    };
    parts.end_part();
    if parts.log.has_several_members {
        let why = "it has the lines of several members".to_owned();
        parts.log = MemberLog::named(parts.log.name(), parts.log.id);
        parts.log.coverage.error = Some(why);
    } else {
        parts.log.coverage.error = outcome.err();
    }
    parts.lines.truncate(KEPT_LINES_MAX);
    (parts.log, parts.lines)
}

/// The oldest first.
async fn read_files(path: &Path, parts: &mut Parts<'_>) -> io::Result<()> {
    let rotated = (1..).map(|number| path.with_added_extension(number.to_string()));
    let mut paths = vec![path.to_owned()];
    paths.extend(rotated.take_while(|path| path.exists()));
    let mut buffer = vec![0; CHUNK_BYTES];
    parts.begin(None);
    for path in paths.iter().rev() {
        let mut file = tokio::fs::File::open(path).await?;
        while let count @ 1.. = file.read(&mut buffer).await? {
            parts.take(&buffer[..count]);
        }
        parts.take(b"\n");
    }
    Ok(())
}

/// Joins the parts of one member's log.
struct Parts<'a> {
    wanted: &'a Wanted,
    began_ms: u64,
    secrets: Environment,
    unit: Option<String>,
    log: MemberLog,
    lines: Vec<TimedLine>,
    reader: Option<Reader>,
}

impl Parts<'_> {
    fn end_part(&mut self) {
        let Some((log, lines)) = self.reader.take().map(Reader::finish) else { return };
        let known_ms = self.log.coverage.ends_unix_ms;
        self.lines.extend(lines.into_iter().filter(|line| Some(line.unix_ms) > known_ms));
        self.log.absorb(log);
    }
}

impl LogSink for Parts<'_> {
    fn begin(&mut self, utc_offset_s: Option<i32>) {
        self.end_part();
        let offset = utc_offset_s.and_then(|seconds| Offset::from_seconds(seconds).ok());
        let zone = offset.map_or_else(TimeZone::system, TimeZone::fixed);
        let reader = Reader::new(self.wanted.period.clone(), zone, self.began_ms);
        let reader = reader.hiding(self.secrets.clone()).of_unit(self.unit.clone());
        self.reader = Some(if self.wanted.keeps_lines { reader.keeping_lines() } else { reader });
    }

    fn take(&mut self, bytes: &[u8]) {
        if let Some(reader) = &mut self.reader {
            reader.push(bytes);
        }
    }

    fn has_reached_the_present(&self) -> bool {
        self.reader.as_ref().and_then(Reader::reached_ms) >= Some(self.began_ms)
    }
}
