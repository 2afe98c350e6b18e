//! Reads what a member has stored on its host: its log and its database.
//!
//! Invariant: the member's files are not changed, and none of them is written to this machine's disk.

mod keys;
mod members;
mod remote_file;

use std::io::{self, Read};

use etcd_log::{MemberEntry, SegmentName};
use text::shell::quote;

use crate::commands::checks;
use crate::shell::Shell;
use crate::{Error, LogEnd, Outcome, Site};
pub use keys::{applied_index, keys_of_database, read_keys};
pub use members::{members_of_snapshot, read_members};

pub async fn examine(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let output = shell.run(&checks::examine(site)).await?;
    let output = String::from_utf8_lossy(&output);
    if let Some(why) = output.strip_prefix("damaged ") {
        return Ok(Outcome::Damaged(text::printable(why.trim().trim_start_matches("Error: "))));
    }
    let status: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
    Ok(match status["revision"].as_i64() {
        Some(revision) => Outcome::Sound { revision },
        None => Outcome::Untested("the output of `snapshot status` cannot be read".to_owned()),
    })
}

/// Whether the database of the member with these ids has a key; `None` if it cannot be read.
pub async fn has_keys(site: &Site, ids: crate::Ids) -> Option<bool> {
    let shell = Shell::of(site).ok()?;
    let path = match site.pid() {
        // The configuration may name another directory by now.
        Some(pid) if site.data != Some(ids) => {
            let script = format!("open_database {pid}");
            String::from_utf8_lossy(&shell.run(&script).await.ok()?).trim_end().to_owned()
        }
        _ => format!("{}/member/snap/db", site.launch.data_dir()?),
    };
    let file = remote_file::RemoteFile::open(&shell, &path).await.ok()?;
    let read = move || {
        let first = bbolt::Reader::open(file).ok()?.entries(b"key").next();
        Some(first.transpose().ok()?.is_some())
    };
    tokio::task::spawn_blocking(read).await.ok()?
}

/// `doctor` cannot read the directory of a running node, which has verified its data at its start.
pub async fn examine_ours(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    if site.process.is_some() {
        return Ok(Outcome::Sound { revision: 0 });
    }
    let report = doctor(shell, site).await?;
    Ok(match report["starts"].as_bool() {
        Some(true) => Outcome::Sound { revision: report["revision"].as_i64().unwrap_or(0) },
        Some(false) => {
            let problem = report["problems"][0]["text"].as_str();
            Outcome::Damaged(text::printable(problem.unwrap_or("it would not start")))
        }
        None => Outcome::Untested("the report of its binary's `doctor` cannot be read".to_owned()),
    })
}

/// The directory of etcd's log on a host.
struct LogDirectory<'a> {
    shell: &'a Shell,
    /// The commands that must run first, and the path as a word of the shell.
    before: &'a str,
    path: &'a str,
}

/// What some segments of a log hold.
#[derive(Default)]
struct LogPart {
    summary: etcd_log::Summary,
    /// The entries about members, each with its index.
    member_entries: Vec<(u64, MemberEntry)>,
    last_entry: Option<etcd_log::Entry>,
}

impl LogPart {
    fn take(&mut self, entry: etcd_log::Entry) {
        // A later leader may overwrite the end of the log.
        while self.member_entries.pop_if(|(index, _)| *index >= entry.index).is_some() {}
        self.member_entries.extend(MemberEntry::of(&entry).map(|change| (entry.index, change)));
        self.last_entry = Some(entry);
    }
}

impl LogDirectory<'_> {
    /// Its segments in their order, each with the name of its file.
    async fn segments(&self) -> Result<Vec<(SegmentName, String)>, Error> {
        let Self { shell, before, path } = self;
        let names = shell.run(&format!("{before}\nls {path} 2>/dev/null || true")).await?;
        let parsed = |name: &str| Some((SegmentName::parse(name)?, name.to_owned()));
        let mut segments: Vec<_> =
            String::from_utf8_lossy(&names).lines().filter_map(parsed).collect();
        segments.sort();
        Ok(segments)
    }

    async fn read(&self, segments: &[(SegmentName, String)]) -> Result<LogPart, Error> {
        let Self { shell, before, path } = self;
        let (mut reader, mut part) = (etcd_log::Reader::default(), LogPart::default());
        for (_, name) in segments {
            let packed = shell.run(&format!("{before}\npack_segment {path}/{name}")).await?;
            let name = name.clone();
            let read = tokio::task::spawn_blocking(move || {
                let segment = unpack_segment(&packed);
                reader.read_segment(&name, segment, |entry| part.take(entry))?;
                Ok::<_, etcd_log::Error>((reader, part))
            });
            (reader, part) = read.await.map_err(failed)?.map_err(failed)?;
        }
        Ok(LogPart { summary: reader.finish(), ..part })
    }

    /// The last segment alone may have no entry.
    async fn read_end(&self) -> Result<LogPart, Error> {
        let segments = self.segments().await?;
        self.read(&segments[segments.len().saturating_sub(2)..]).await
    }
}

/// The segment from the output of `pack_segment`.
fn unpack_segment(output: &[u8]) -> impl Read {
    let mut parts = output.splitn(2, |byte| *byte == b'\n');
    let zeros = String::from_utf8_lossy(parts.next().unwrap_or_default()).parse().unwrap_or(0);
    let beginning = flate2::read::GzDecoder::new(parts.next().unwrap_or_default());
    // A segment has 64 MB, and one entry more.
    beginning.chain(io::repeat(0).take(zeros)).take(1 << 30)
}

fn failed(cause: impl std::error::Error) -> Error {
    Error::Failed(cause.to_string())
}

/// Reads the end of etcd's log in `path`, after the commands `before`.
pub async fn summary(shell: &Shell, before: &str, path: &str) -> Result<etcd_log::Summary, Error> {
    Ok(LogDirectory { shell, before, path }.read_end().await?.summary)
}

pub async fn read_log(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let path = &quote(&site.launch.wal_dir().unwrap_or_default());
    let LogPart { summary: log, last_entry, .. } =
        LogDirectory { shell, before: "", path }.read_end().await?;
    let checksum = last_entry.map(|entry| etcd_log::crc32c::crc32c(&entry.data));
    match (&log.damage, log.tip()) {
        (Some(damage), _) if !log.is_usable() => Err(failed(damage)),
        (_, Some(tip)) => Ok(Outcome::Log(LogEnd { tip, commit: log.hard_state.commit, checksum })),
        (_, None) => Err(Error::Failed("its log has no entry".to_owned())),
    }
}

async fn doctor(shell: &Shell, site: &Site) -> Result<serde_json::Value, Error> {
    let wal = site.launch.get("wal-dir").and(site.launch.wal_dir());
    let wal = wal.map(|it| quote(&format!("--wal-dir={it}"))).unwrap_or_default();
    let (program, directory) =
        (quote(&site.launch.program), quote(&site.launch.data_dir().unwrap_or_default()));
    // Its exit code tells of the directory, and the report has that, too.
    let output = shell
        .run(&format!("as_etcd_tui {program} doctor --json {wal} {directory} || true"))
        .await?;
    let report: serde_json::Value = serde_json::from_slice(&output).unwrap_or_default();
    Ok(report["directories"][0].clone())
}

pub async fn read_our_log(shell: &Shell, site: &Site) -> Result<Outcome, Error> {
    let report = doctor(shell, site).await?;
    match ["last_term", "last_index", "commit"].map(|field| report[field].as_u64()) {
        [Some(term), Some(index), Some(commit)] => Ok(Outcome::Log(LogEnd {
            tip: etcd_log::Tip::new(term, index),
            commit,
            checksum: None,
        })),
        _ => Err(Error::Failed("its binary's `doctor` cannot read its log".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_segment_arrives_whole_wherever_its_last_byte_is() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let script = format!("pack_segment {}", quote(&file.path().display().to_string()));
        for (size, last) in
            [(9, 0), (3 << 20, (1 << 20) - 1), (3 << 20, 1 << 20), (3 << 20, (3 << 20) - 1)]
        {
            let (mut segment, mut read) = (vec![0; size], Vec::new());
            segment[last] = 1;
            std::fs::write(&file, &segment).unwrap();
            unpack_segment(&Shell::Here.run(&script).await.unwrap())
                .read_to_end(&mut read)
                .unwrap();
            assert!(read == segment, "{last} of {size}");
        }
    }
}
