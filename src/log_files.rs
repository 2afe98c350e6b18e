//! Reads the logs that a user has saved: plain or in gzip, zstd, zip and tar, in UTF-8 or UTF-16.
//!
//! Invariant: a file is streamed, and its name decides nothing but the name of a member that its lines do not give.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use operations::episodes::{MemberLog, Reader, TimeZone};
use operations::time::unix_ms;
use text::encoding::{self, Decoder};

use crate::output::Meter;
use crate::snapshot_file::archive::{DEPTH_MAX, head};
use crate::snapshot_file::kind::Kind;
use crate::snapshot_file::zstd;

const BUFFER_BYTES: usize = 256 << 10;
const PROGRESS_EVERY_BYTES: u64 = 16 << 20;
/// Each takes some memory, and no cluster has so many.
const MEMBERS_MAX: usize = 32;

#[derive(Debug, thiserror::Error)]
#[error("cannot use {file}: {problem}")]
pub struct Error {
    file: String,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Read(#[from] io::Error),
    #[error("it is a {0}; name the log files themselves")]
    NoFile(&'static str),
    #[error("it is {0}")]
    Other(&'static str),
    #[error(
        "it has no lines of etcd; give the log of a member, from journalctl, kubectl logs or its log file"
    )]
    NoEtcd,
    #[error(
        "its lines of etcd are cut off or have no time; save it again, as with `journalctl -o short-iso-precise --no-pager`"
    )]
    Unreadable,
    #[error("it has the lines of several members; save one file for each")]
    SeveralMembers,
    #[error("with it there are logs of more than {MEMBERS_MAX} members; give those of one cluster")]
    TooMany,
    #[error("it is packed more than {DEPTH_MAX} times; extract it first")]
    TooDeep,
}

/// One log for each member, with the events from `since_ms` on.
pub fn read(paths: &[PathBuf], since_ms: u64) -> Result<Vec<MemberLog>, Error> {
    let mut files = Files { since_ms, ..Files::default() };
    for path in paths {
        files.file(path).map_err(|problem| Error { file: path.display().to_string(), problem })?;
    }
    MemberLog::name_members(&mut files.logs);
    Ok(files.logs)
}

#[derive(Default)]
struct Files {
    since_ms: u64,
    /// When the present file was last changed.
    written_ms: u64,
    logs: Vec<MemberLog>,
    meter: Meter,
}

impl Files {
    fn file(&mut self, path: &Path) -> Result<(), Problem> {
        self.written_ms = unix_ms();
        if path == Path::new("-") {
            return self.stream(&mut io::stdin().lock(), "stdin", 0);
        }
        let mut file = File::open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(Problem::NoFile("directory"));
        }
        if metadata.file_type().is_char_device() {
            return Err(Problem::NoFile("device"));
        }
        if let Ok(age) = metadata.modified()?.elapsed() {
            self.written_ms = self.written_ms.saturating_sub(age.as_millis() as u64);
        }
        let name = path.display().to_string();
        let head = head(&mut file)?;
        if metadata.is_file() && Kind::of(&head) == Kind::Zip {
            return self.zip(file, &name);
        }
        self.stream(&mut head.chain(file), &name, 0)
    }

    fn stream(&mut self, file: &mut dyn Read, name: &str, depth: usize) -> Result<(), Problem> {
        if depth > DEPTH_MAX {
            return Err(Problem::TooDeep);
        }
        let head = head(file)?;
        let file = &mut head.chain(file);
        if let Some(packing) = Kind::foreign_packing(&head) {
            return Err(Problem::Other(packing));
        }
        match Kind::of(&head) {
            Kind::Gzip => self.stream(&mut MultiGzDecoder::new(file), name, depth + 1),
            Kind::Zstd => {
                self.stream(&mut zstd::Frames::new(BufReader::new(file)), name, depth + 1)
            }
            Kind::Tar => self.tar(file, name, depth),
            Kind::Zip => {
                Err(Problem::Other("a zip file in a pipe or an archive: extract it with `unzip`"))
            }
            Kind::Database => Err(Problem::NoEtcd),
            Kind::Other(_) | Kind::Unknown => self.text(file, name, encoding::is_utf16(&head)),
        }
    }

    fn tar(&mut self, file: &mut dyn Read, name: &str, depth: usize) -> Result<(), Problem> {
        let mut has_log = false;
        for entry in tar::Archive::new(file).entries()? {
            let mut entry = entry?;
            let name = format!("{name}/{}", text::escape(&entry.path_bytes()));
            has_log |= self.entry(&mut entry, &name, depth)?;
        }
        if has_log { Ok(()) } else { Err(Problem::NoEtcd) }
    }

    fn zip(&mut self, file: File, name: &str) -> Result<(), Problem> {
        let mut archive = zip::ZipArchive::new(BufReader::new(file)).map_err(io::Error::from)?;
        let mut has_log = false;
        for index in 0..archive.len() {
            let mut entry = archive.by_index(index).map_err(io::Error::from)?;
            let name = format!("{name}/{}", text::escape(entry.name_raw()));
            has_log |= self.entry(&mut entry, &name, 0)?;
        }
        if has_log { Ok(()) } else { Err(Problem::NoEtcd) }
    }

    /// Returns whether it is a log of etcd. An archive may hold any other files.
    fn entry(&mut self, file: &mut dyn Read, name: &str, depth: usize) -> Result<bool, Problem> {
        match self.stream(file, name, depth + 1) {
            Ok(()) => Ok(true),
            Err(Problem::NoEtcd | Problem::Unreadable | Problem::Other(_)) => Ok(false),
            Err(problem) => Err(problem),
        }
    }

    fn text(&mut self, file: &mut dyn Read, name: &str, is_utf16: bool) -> Result<(), Problem> {
        let mut reader = Reader::new(self.since_ms..=u64::MAX, TimeZone::system(), self.written_ms);
        let outcome = if is_utf16 {
            push_utf16(file, &mut reader)
        } else {
            self.push(file, name, &mut reader)
        };
        let (mut log, _) = reader.finish();
        if log.coverage.etcd_lines == 0 {
            outcome?;
            return Err(if log.coverage.unreadable_lines > 0 {
                Problem::Unreadable
            } else {
                Problem::NoEtcd
            });
        }
        if log.has_several_members {
            return Err(Problem::SeveralMembers);
        }
        log.coverage.member = member_of(name);
        log.coverage.files = vec![name.to_owned()];
        log.coverage.error =
            outcome.err().map(|error| format!("{name} is damaged or truncated ({error})"));
        log.join(&mut self.logs);
        if self.logs.len() > MEMBERS_MAX { Err(Problem::TooMany) } else { Ok(()) }
    }

    fn push(&mut self, file: &mut dyn Read, name: &str, reader: &mut Reader) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut bytes = 0;
        let mut shown_bytes = 0;
        while let count @ 1.. = file.read(&mut buffer)? {
            reader.push(&buffer[..count]);
            bytes += count as u64;
            if bytes - shown_bytes >= PROGRESS_EVERY_BYTES {
                shown_bytes = bytes;
                self.meter.print(&format!("reading {name}: {} …", text::size(bytes as i64)));
            }
        }
        Ok(())
    }
}

fn push_utf16(file: &mut dyn Read, reader: &mut Reader) -> io::Result<()> {
    let mut decoder = Decoder::new(file);
    while let Some(part) = decoder.next_part()? {
        reader.push(part.as_bytes());
    }
    Ok(())
}

/// `logs/cp1.example.log.2.gz` is of `cp1.example`. Only what the rotation of a log adds is removed, because files of
/// one name are joined.
fn member_of(path: &str) -> String {
    let mut parts = path.rsplit('/');
    let mut name = parts.next().unwrap_or(path);
    for extension in [".gz", ".zst", ".txt", ".json"] {
        name = name.strip_suffix(extension).unwrap_or(name);
    }
    let is_rotation = |suffix: &str| {
        suffix == ".old" || suffix.chars().all(|it| it.is_ascii_digit() || ".-_T".contains(it))
    };
    if let Some((stem, suffix)) = name.split_once(".log")
        && !stem.is_empty()
        && is_rotation(suffix)
    {
        name = stem;
    }
    // etcd's own rotation puts the time before the extension.
    let time_begins = name.len().saturating_sub("-2027-01-02T02-05-00.000".len());
    if let Some((stem, time)) = name.split_at_checked(time_begins)
        && !stem.is_empty()
        && time.starts_with("-2")
        && is_rotation(time)
    {
        name = stem;
    }
    // OpenShift's must-gather has `POD/etcd/etcd/logs/current.log`.
    if ["current", "previous"].contains(&name) {
        name = parts.find(|part| !["logs", "etcd", ".", ""].contains(part)).unwrap_or("etcd");
    }
    text::printable(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_one_member_get_one_name() {
        for (path, member) in [
            ("logs/cp1.example.log.2.gz", "cp1.example"),
            ("etcd.log-20270102", "etcd"),
            ("etcd-2027-01-02T02-05-00.000.log", "etcd"),
            ("pods/etcd-master-0/etcd/etcd/logs/previous.log", "etcd-master-0"),
            ("etcd.log.cp1", "etcd.log.cp1"),
            ("etcd.logs.node1.txt", "etcd.logs.node1"),
        ] {
            assert_eq!(member_of(path), member);
        }
    }
}
