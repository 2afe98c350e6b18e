//! Backup and restore of a whole cluster, and bootstrapping nodes with another cluster token.
//!
//! A restore creates a new cluster of the same nodes, with new ids and the data of a snapshot. The
//! new data directories are prepared beside the old ones, and replace them only when all are complete.
//! Old data is moved aside and never deleted.
//!
//! # Invariant
//! No data directory is changed while a node runs, and the plan changes only together with all of
//! them.

use client::keys::{first_current, old_snapshot_warning};
use client::{Failure, FailureKind};
use std::cmp::Reverse;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use client::Wire;
use jiff::{SignedDuration, Timestamp};

use protocol::{ClusterView, InitialClusterState, Refusal, Reply};
use text::order::Order as _;
use tokio::process::Command;

use super::requests::refuse;
use super::{Answered, Input, Supervisor};
use crate::engine::restore::{self, Restore};
use crate::faults::wal_files;
use crate::nodes::Order;
use crate::spec::ClusterSpec;
use crate::{PlaygroundError, dirs};
use protocol::selector::{Eligible, Selector};

/// Time limit for restoring one node.
const TOOL_TIMEOUT: Duration = Duration::from_secs(600);

/// Characters of a tool's error that are shown.
const WORDS_MAX: usize = 300;

/// The result of a backup.
pub(crate) struct Saved {
    node: String,
    /// Whether the node had all acknowledged writes.
    is_current: bool,
    result: Result<PathBuf, Failure>,
    answered: Answered,
}

/// The result of preparing a restore.
pub(crate) struct Restored {
    token: String,
    file: PathBuf,
    result: Result<(), String>,
    answered: Answered,
}

/// The command that restores one node.
struct RestoreJob {
    node: String,
    program: PathBuf,
    arguments: Vec<String>,
}

impl Supervisor {
    /// Saves a snapshot of the leader, or of another running member.
    pub(super) fn backup(&self, answered: Answered) {
        // The leader, then the others from the newest data to the oldest.
        let (mut nodes, leader) = (self.view().nodes, self.nodes.leader_name());
        nodes.order_by_key(|it| Reverse((Some(&it.name) == leader.as_ref(), it.revision)));
        let serving = nodes.into_iter().filter(|it| self.is_running(&it.name));
        let (channels, names): (Vec<Wire>, Vec<String>) =
            serving.filter_map(|it| Some((self.channels.get(&it.name)?.clone(), it.name))).unzip();
        if names.is_empty() {
            let why = "no node is running to take a snapshot from";
            return drop(answered.send(Err(refuse(why))));
        }
        let (directory, inbox) = (self.dirs.backups(), self.inbox.clone());
        let download = self.programs.save_snapshot;
        tokio::spawn(async move {
            let current = first_current(channels.clone()).await;
            let at = current.unwrap_or(0);
            let result = save(download, channels[at].clone(), &directory).await;
            let saved =
                Saved { node: names[at].clone(), is_current: current.is_some(), result, answered };
            // The supervisor may have ended.
            let _ = inbox.send(Input::Saved(saved)).await;
        });
    }

    pub(super) fn on_saved(&mut self, saved: Saved) {
        let Saved { node, is_current, result, answered } = saved;
        let answer = result.map(|path| {
            let said = format!("saved a snapshot of {node} in {}", path.display());
            // `backup` prints the last line to standard output, and the others to standard error.
            let warning = (!is_current).then(|| old_snapshot_warning(&node));
            self.events.record(
                protocol::EventKind::Backup,
                Some(node),
                format!("saved a snapshot in {}", path.display()),
            );
            Reply::Done(warning.into_iter().chain([said]).collect())
        });
        // Authentication may have been enabled since the last probe.
        let explain = |failure: Failure| {
            let view = ClusterView { needs_login: true, ..self.view() };
            view.login_advice()
                .filter(|_| failure.kind == FailureKind::Anonymous)
                .unwrap_or(failure.text)
        };
        // The client may have gone.
        let _ = answered.send(answer.map_err(|why| refuse(explain(why))));
    }

    /// Prepares a restore from a file, or from the latest backup.
    pub(super) fn restore(&mut self, file: Option<PathBuf>, bump: u64, answered: Answered) {
        match self.restore_jobs(file, bump) {
            Err(refusal) => drop(answered.send(Err(refusal))),
            Ok((file, token, jobs)) => {
                let inbox = self.inbox.clone();
                tokio::spawn(async move {
                    let result = run_all(jobs).await;
                    let restored = Restored { token, file, result, answered };
                    // The supervisor may have ended.
                    let _ = inbox.send(Input::Restored(restored)).await;
                });
            }
        }
    }

    fn restore_jobs(
        &self,
        file: Option<PathBuf>,
        bump_revision: u64,
    ) -> Result<(PathBuf, String, Vec<RestoreJob>), Refusal> {
        self.refuse_unless_all_down()?;
        if let Some(why) = restore::missing(&self.spec, bump_revision > 0) {
            return Err(refuse(why));
        }
        let latest = || dirs::latest(&self.dirs.backups());
        let file = file.or_else(latest).ok_or_else(|| {
            let name = &self.spec.name;
            refuse(format!(
                "cluster {name} has no backup: specify a snapshot file, or create one while the \
                 cluster is running with {}",
                advice::backup(name)
            ))
        })?;
        let token = ClusterSpec::token(&self.spec.name, rand::random());
        let mut jobs = Vec::new();
        for node in &self.spec.nodes {
            let data_dir = self.dirs.restored(&node.name);
            dirs::delete_if_there(&data_dir).map_err(Refusal::from)?;
            let restore =
                Restore { file: &file, data_dir: &data_dir, token: &token, bump_revision };
            // This program unpacks the file, and calls the tool of an etcd.
            let program = self.programs.guard.clone();
            let tool = restore::program(&self.spec, node, &program).map_err(refuse)?;
            let mut arguments = restore::arguments(&self.spec, node, restore);
            arguments.push("--allow-missing-hash".to_owned());
            arguments.extend((tool != program).then(|| format!("--etcdutl={}", tool.display())));
            jobs.push(RestoreJob { node: node.name.clone(), program, arguments });
        }
        Ok((file, token, jobs))
    }

    fn refuse_unless_all_down(&self) -> Result<(), Refusal> {
        if let Some(active) = &self.active {
            let text = format!("a membership change is in progress: {}", active.operation());
            return Err(refuse(text));
        }
        match self.nodes.names().into_iter().find(|name| self.nodes.is_live(name)) {
            Some(live) => Err(refuse(format!(
                "{live} is running, and a restore replaces the data of all nodes: {} first",
                advice::stop("all", &self.spec.name)
            ))),
            None => Ok(()),
        }
    }

    /// Replaces the data of all nodes when the restore is prepared.
    pub(super) fn on_restored(&mut self, restored: Restored) {
        let Restored { token, file, result, answered } = restored;
        let placed = match result {
            // A node may have been started meanwhile.
            Ok(()) => self.refuse_unless_all_down().and_then(|()| self.place(token)),
            Err(why) => Err(refuse(why)),
        };
        for name in self.nodes.names() {
            // Left over if the restore failed; the next one deletes it, too.
            let _ = dirs::delete_if_there(&self.dirs.restored(&name));
        }
        let answer = placed.map(|()| {
            let text = format!(
                "all nodes are members of a new cluster with the data of {}: {} starts them",
                file.display(),
                advice::start("all", &self.spec.name)
            );
            self.events.note(None, text.clone());
            Reply::Done(vec![text])
        });
        // The client may have gone.
        let _ = answered.send(answer);
    }

    fn place(&mut self, token: String) -> Result<(), Refusal> {
        for name in self.nodes.names() {
            self.dirs.trash_data(&name).map_err(Refusal::from)?;
            // The recorded bit belongs to the old data.
            wal_files::flip_back(&self.dirs.bit_flip(&name)).map_err(Refusal::from)?;
            let (from, to) = (self.dirs.restored(&name), self.dirs.data(&name));
            std::fs::rename(&from, &to)
                .map_err(|error| Refusal::from(PlaygroundError::file("rename", from)(error)))?;
            self.nodes.forget_member_id(&name);
        }
        self.spec.bootstrap_again(token);
        self.spec.save(&self.dirs.spec()).map_err(Refusal::from)?;
        self.save_state();
        Ok(())
    }

    /// Starts nodes without data with another cluster token. Does not wait until they serve, because
    /// they may never do.
    pub(super) async fn bootstrap(
        &mut self,
        selector: &str,
        state: InitialClusterState,
        token: &str,
    ) -> Result<Reply, Refusal> {
        let selector: Selector = selector.parse().map_err(Refusal::from)?;
        let nodes = selector.resolve(&self.view(), Eligible::Any)?;
        self.refuse_during_change(&nodes)?;
        for node in &nodes {
            if self.nodes.is_live(node) {
                let stop = advice::stop(node, &self.spec.name);
                return Err(refuse(format!("{node} runs: {stop} first")));
            }
            if self.dirs.data(node).exists() {
                return Err(refuse(format!(
                    "{node} has data and would ignore the token: {} first",
                    advice::wipe(node, &self.spec.name)
                )));
            }
        }
        for node in &nodes {
            self.spec.start_with_own_token(node, state, token);
            self.nodes.forget_member_id(node);
        }
        self.spec.save(&self.dirs.spec()).map_err(Refusal::from)?;
        let effects = self.nodes.order(Order::Start, &nodes, self.now()).map_err(refuse)?;
        self.execute(effects).await;
        let word = state.as_str();
        let said = |node: &String| {
            format!("{node} is started with initial cluster state {word} and token {token}")
        };
        Ok(Reply::Done(nodes.iter().map(said).collect()))
    }
}

/// Downloads a snapshot to a new file, and verifies it.
pub type SaveSnapshot =
    fn(Wire, PathBuf) -> std::pin::Pin<Box<dyn Future<Output = Result<(), Failure>> + Send>>;

async fn save(download: SaveSnapshot, channel: Wire, directory: &Path) -> Result<PathBuf, Failure> {
    dirs::create_dir(directory).map_err(|error| Failure::local(error.to_string()))?;
    let path = unused_name(directory, Timestamp::now());
    download(channel, path.clone()).await.map(|()| path)
}

/// A name with the time that sorts after all earlier backups, also of the same second.
fn unused_name(directory: &Path, mut now: Timestamp) -> PathBuf {
    loop {
        let path = directory.join(format!("{}.db", now.strftime("%Y-%m-%dT%H-%M-%SZ")));
        if !path.exists() {
            return path;
        }
        now = now.saturating_add(SignedDuration::from_secs(1)).unwrap_or(Timestamp::MAX);
    }
}

async fn run_all(jobs: Vec<RestoreJob>) -> Result<(), String> {
    for RestoreJob { node, program, arguments } in jobs {
        let ran = Command::new(&program)
            .args(arguments)
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .output();
        let shown = program.display();
        let output = tokio::time::timeout(TOOL_TIMEOUT, ran)
            .await
            .map_err(|_| format!("{node}: nothing was restored, {shown} did not exit"))?
            .map_err(|error| format!("{node}: cannot run {shown}: {error}"))?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr);
            let last = text.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no reason");
            let last = last.trim_start_matches("etcd-tui: ").trim_start_matches("Error: ");
            let last: String = last.chars().take(WORDS_MAX).collect();
            return Err(format!("{node}: nothing was restored: {last}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_are_named_by_their_time_and_the_latest_is_the_last_one_made() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-12-17T19:14:59Z".parse().unwrap();
        // The names that earlier versions used.
        std::fs::write(dir.path().join("1795403475954.db"), "").unwrap();
        for name in ["2026-12-17T19-14-59Z.db", "2026-12-17T19-15-00Z.db"] {
            let path = unused_name(dir.path(), now);
            assert_eq!(path, dir.path().join(name));
            std::fs::write(&path, "").unwrap();
            assert_eq!(dirs::latest(dir.path()), Some(path));
        }
    }
}
