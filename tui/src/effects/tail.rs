//! Follows the log files of local nodes: reads what was appended, a few times a second. Also reads whole logs.

use crate::messages::msg::{Msg, RequestId};
use operations::episodes::sources::{self, Source, Wanted};
use operations::remote::Remote;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const READ_EVERY: Duration = Duration::from_millis(300);
/// How much of the existing content is read.
const BACKLOG_BYTES: u64 = 256 * 1024;
/// Read at most at once, so that one long log does not delay the others.
const BYTES_PER_READ: u64 = 512 * 1024;

struct Followed {
    path: PathBuf,
    /// Where to continue; `None` before the first read.
    offset: Option<u64>,
    /// A line whose end has not been written yet.
    partial: Vec<u8>,
}

impl Followed {
    /// Complete lines that were written since the last call.
    fn look(&mut self) -> Vec<String> {
        self.read().unwrap_or_default()
    }

    fn read(&mut self) -> std::io::Result<Vec<String>> {
        let mut file = File::open(&self.path)?;
        let length = file.metadata()?.len();
        let mut offset = match self.offset {
            Some(offset) if offset <= length => offset,
            // The file was rotated or truncated.
            Some(_) => {
                self.partial.clear();
                0
            }
            None => length.saturating_sub(BACKLOG_BYTES),
        };
        let in_the_middle = self.offset.is_none() && offset > 0;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::new();
        offset += file.take(BYTES_PER_READ).read_to_end(&mut bytes)? as u64;
        self.offset = Some(offset);
        self.partial.extend_from_slice(&bytes);
        let Some(end) = self.partial.iter().rposition(|b| *b == b'\n') else {
            return Ok(Vec::new());
        };
        let rest = self.partial.split_off(end + 1);
        let whole = std::mem::replace(&mut self.partial, rest);
        let text = String::from_utf8_lossy(&whole);
        let skipped = usize::from(in_the_middle);
        Ok(text.lines().skip(skipped).filter(|l| !l.is_empty()).map(str::to_owned).collect())
    }
}

/// Follows one node's file until the receiver is gone.
pub async fn run(node: String, path: PathBuf, messages: mpsc::Sender<Msg>) {
    let mut followed = Followed { path, offset: None, partial: Vec::new() };
    loop {
        let looked = tokio::task::spawn_blocking(move || {
            let lines = followed.look();
            (followed, lines)
        });
        let Ok((back, lines)) = looked.await else { return };
        followed = back;
        if !lines.is_empty() {
            let message = Msg::Log { node: node.clone(), lines };
            if messages.send(message).await.is_err() {
                return;
            }
        }
        tokio::time::sleep(READ_EVERY).await;
    }
}

/// The files of remote members are copies of their last lines, so their hosts are asked.
pub async fn read_all(
    remote: Option<Arc<Remote>>,
    files: Vec<(String, PathBuf)>,
    wanted: Wanted,
    id: RequestId,
    messages: mpsc::Sender<Msg>,
) {
    let sources = match remote {
        Some(remote) => {
            remote.survey().await;
            Source::of_fleet(&remote.fleet)
        }
        None => files.into_iter().map(|(name, path)| Source::Local { name, path }).collect(),
    };
    // Fails only when the session has ended.
    let _ = messages.send(Msg::LogsRead(id, sources::read(sources, wanted).await)).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn lines_come_whole_and_once_even_across_a_rotation() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.log");
        let mut followed = Followed { path: path.clone(), offset: None, partial: Vec::new() };
        assert!(followed.look().is_empty(), "no file yet");
        let mut file = File::create(&path).expect("a file");
        write!(file, "one\ntw").expect("written");
        assert_eq!(followed.look(), ["one"]);
        write!(file, "o\nthree\n").expect("written");
        assert_eq!(followed.look(), ["two", "three"]);
        File::create(&path).expect("cut").write_all(b"new\n").expect("written");
        assert_eq!(followed.look(), ["new"]);
        assert!(followed.look().is_empty());
    }
}
