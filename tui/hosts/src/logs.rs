//! Copies the log of a member to a file of this machine, for what reads the logs of local nodes.
//!
//! The file is temporary, so it ends with the program.
//!
//! Invariant: the copy is bounded, and a line is not repeated when the log is opened again.

use std::collections::{HashSet, VecDeque};
use std::io::{self, Seek as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use etcd_facts::log_line::bare;
use os::Reopenable;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Child;
use tokio::task::JoinSet;

use crate::commands::log_script;
use crate::managers::Tail;
use crate::shell::Shell;
use crate::{Environment, Error, Exit, Fleet, Site};

/// How much of the existing log is read.
const LINES: usize = 1000;
const LINE_BYTES_MAX: u64 = 64 << 10;
const FILE_BYTES_MAX: u64 = 16 << 20;
const OPEN_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The copy of a log. It grows until it is dropped.
#[derive(Debug)]
pub struct Mirror {
    file: Reopenable,
    _copying: JoinSet<()>,
}

impl Fleet {
    pub(crate) async fn exit(&self, site: &Site) -> Option<Exit> {
        Exit::of(&tokio::time::timeout(crate::host_timeout(), self.log(site)).await.ok()?.ok()?)
    }

    /// The pod whose log kubectl reads, unless the user has a command for that.
    pub(crate) fn pod_log<'a>(
        &'a self,
        site: &'a Site,
    ) -> Option<(&'a crate::kube::Kube, &'a str)> {
        let pod = site.pod.as_ref().filter(|_| self.settings.logs.is_none())?;
        Some((self.reach.kube.as_deref()?, &pod.name))
    }

    async fn open_log(&self, site: &Site, lines: usize, follows: bool) -> Result<Child, Error> {
        if let Some((kube, pod)) = self.pod_log(site) {
            return kube.follow_log(pod, lines).await;
        }
        let script = log_script(site, self.settings.logs.as_deref(), Tail::Last { lines, follows });
        Shell::at(site.ssh.as_ref())?.spawn(&script.map_err(Error::Refused)?).await
    }

    /// The last lines of a member's log, without the secrets of its environment.
    pub async fn log(&self, site: &Site) -> Result<Vec<String>, Error> {
        self.last_lines(site, LINES).await
    }

    pub(crate) async fn last_lines(&self, site: &Site, count: usize) -> Result<Vec<String>, Error> {
        let lines = self.whole_lines(site, count).await?;
        Ok(lines.iter().map(|line| site.launch.variables.redact(line)).collect())
    }

    async fn whole_lines(&self, site: &Site, count: usize) -> Result<Vec<String>, Error> {
        if let Some((kube, pod)) = self.pod_log(site) {
            return kube.log(pod, count).await;
        }
        let mut child = self.open_log(site, count, false).await?;
        // The script ends when its input does.
        let _input = child.stdin.take();
        let output = child.wait_with_output().await.map_err(|it| Error::Failed(it.to_string()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        match (output.status.success(), text.lines().last()) {
            (true, _) => Ok(text.lines().map(|line| bare(line).into_owned()).collect()),
            (false, Some(why)) => Err(Error::Failed(text::printable(why))),
            (false, None) => Err(Error::Failed(crate::child::last_words(&output))),
        }
    }

    /// Begins to copy the log of the member with this name.
    pub fn mirror(self: &Arc<Self>, name: &str) -> io::Result<Mirror> {
        let file = Reopenable::temporary(&std::env::temp_dir())?;
        let mut copy = Copy { file: file.clone(), recent: VecDeque::new() };
        let (fleet, name, mut copying) = (self.clone(), name.to_owned(), JoinSet::new());
        copying.spawn(async move {
            let mut changes = fleet.changes();
            let find = |sites: &[Site]| {
                sites.iter().find(|it| it.name == name && it.seen.is_some()).cloned()
            };
            let run = |site: &Site| site.process.as_ref().map(|process| process.started.clone());
            loop {
                let site =
                    changes.wait_for(|sites| find(sites).is_some()).await.map(|it| find(&it));
                let Ok(Some(site)) = site else { return };
                let copied = async {
                    match fleet.open_log(&site, LINES, true).await {
                        Ok(child) => copy.all_of(child, &site.launch.variables).await,
                        Err(why) => copy.note(&format!("the log cannot be read: {why}")),
                    }
                    tokio::time::sleep(OPEN_AGAIN_AFTER).await;
                };
                // A new process may log to another file.
                let is_new = |sites: &Vec<Site>| {
                    find(sites).is_some_and(|it| it.process.is_some() && run(&it) != run(&site))
                };
                tokio::select! {
                    () = copied => {}
                    () = async { drop(changes.wait_for(is_new).await) } => {}
                }
            }
        });
        Ok(Mirror { file, _copying: copying })
    }
}

impl Mirror {
    /// A path at which this process can read it.
    pub fn path(&self) -> String {
        self.file.path().display().to_string()
    }
}

struct Copy {
    file: Reopenable,
    recent: VecDeque<String>,
}

impl Copy {
    async fn all_of(&mut self, mut child: Child, variables: &Environment) {
        let Some(mut output) = child.stdout.take().map(BufReader::new) else { return };
        let copied: HashSet<String> = self.recent.iter().cloned().collect();
        let mut bytes = Vec::new();
        while matches!(
            (&mut output).take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes).await,
            Ok(1..)
        ) {
            let line = variables.redact(&bare(String::from_utf8_lossy(&bytes).trim_end()));
            if !copied.contains(&line) {
                self.append(line);
            }
            bytes.clear();
        }
    }

    fn note(&mut self, line: &str) {
        if self.recent.back().is_none_or(|last| last != line) {
            self.append(line.to_owned());
        }
    }

    /// A full disk loses lines of the copy, and nothing else.
    fn append(&mut self, line: String) {
        let mut file = &*self.file;
        if file.stream_position().is_ok_and(|at| at > FILE_BYTES_MAX) {
            let _ = file.set_len(0).and_then(|()| file.rewind());
        }
        let _ = file.write_all(format!("{line}\n").as_bytes());
        if self.recent.len() == 2 * LINES {
            self.recent.pop_front();
        }
        self.recent.push_back(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_the_fatal_line_of_the_last_run() {
        let log = [
            "panic: old",
            "ready to serve client requests",
            "docker: Error response from daemon: Conflict.",
            "See 'docker run --help'.",
            "Failed to start etcd.",
        ]
        .map(str::to_owned);
        assert_eq!((&Exit::of(&log).unwrap().line, Exit::of(&log[..2])), (&log[2], None));
    }
}
