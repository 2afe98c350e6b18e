//! What plans need besides etcd's API: the members' hosts, snapshots, and a place for their progress.
//!
//! Invariant: the journal has the commands for a host before they run.

use std::path::PathBuf;
use std::sync::Arc;

use client::{Failure, FailureKind, Wire};
use futures::future::BoxFuture;
use hosts::{Control, Outcome, Ran, Task};
use protocol::ClusterView;
use protocol::identity::ClusterIdentity;

use super::{ClusterSession, EditOutcome, OtherCluster};
use crate::journal::JournalEntry;
use crate::maintenance::lock::Lock;
use crate::maintenance::{Answer, BackupLogin};
use crate::request::BackupState;
use crate::time::unix_ms;

/// Saves a snapshot of a member to a new file, and verifies it. Either text is a sentence for the user.
pub type SaveSnapshot =
    Arc<dyn Fn(Wire, PathBuf) -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// Makes a snapshot file of a backup store, an archive or a data directory, and compares its origin with a cluster.
/// The file lasts until the next call.
pub type UnpackBackup = Arc<
    dyn Fn(
            PathBuf,
            BackupState,
            Option<OtherCluster>,
        ) -> BoxFuture<'static, Result<Backup, Failure>>
        + Send
        + Sync,
>;

/// A backup as a plain snapshot file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    pub file: PathBuf,
    /// What the user must know about its contents, such as their time.
    pub notes: Vec<String>,
    /// Why it may be of another cluster.
    pub doubt: Option<String>,
}

/// Which cluster a session is about, as far as that is known before a member responds.
#[derive(Clone, Debug, Default)]
pub struct KnownAs {
    pub identity: ClusterIdentity,
    /// The name of its hosts, identities and plans in the state directory, if that is not its title.
    /// A title may have stood for other clusters before.
    pub memory_name: Option<String>,
    /// The backup store that its context names.
    pub backup_store: Option<PathBuf>,
}

impl KnownAs {
    /// URLs, or a file that is shown as a cluster.
    pub fn title(title: &str) -> Self {
        Self { identity: ClusterIdentity::of_title(title), ..Self::default() }
    }

    /// A local cluster shares no memory with a context or an earlier cluster of its name.
    pub fn local(view: &ClusterView) -> Self {
        let id = view.nodes.iter().find_map(|node| node.cluster_id).unwrap_or(0);
        let memory_name = Some(format!("local {} {id:x}", view.cluster));
        Self { identity: ClusterIdentity::local(&view.cluster), memory_name, backup_store: None }
    }
}

#[derive(Clone, Default)]
pub struct Means {
    pub known_as: KnownAs,
    pub control: Option<Arc<dyn Control>>,
    pub save_snapshot: Option<SaveSnapshot>,
    pub unpack_backup: Option<UnpackBackup>,
    /// Where snapshots and the progress of plans are kept.
    pub state_directory: Option<PathBuf>,
    pub lock: Lock,
    pub choices: super::Choices,
    /// How long an inventory measures speed, if the user has chosen that.
    pub measure_for: Option<std::time::Duration>,
    pub show_progress: Option<ShowProgress>,
}

/// Takes a line that says what takes so long.
pub type ShowProgress = Arc<dyn Fn(&str) + Send + Sync>;

fn failure(error: hosts::Error) -> Failure {
    match error {
        hosts::Error::Route(why) => {
            Failure::new(FailureKind::Route, format!("the route is down: {why}"))
        }
        hosts::Error::Late => Failure::new(FailureKind::Timeout, hosts::Error::Late.to_string()),
        hosts::Error::Locked(holder) => Failure::new(FailureKind::Busy, holder.to_string()),
        other => Failure::local(other.to_string()),
    }
}

impl ClusterSession {
    pub(super) async fn on_host(&self, name: String, task: Task) -> Result<Outcome, Failure> {
        let control = self.means.control.clone();
        let control =
            control.ok_or_else(|| Failure::local("the hosts of the members are not known"))?;
        // The user has let a plan change this cluster, and that plan needs its hosts to resume.
        if task.writes() && !matches!(task, Task::Act(_)) {
            control.set_doubted(false);
        }
        let site = control.sites().into_iter().find(|site| site.name == name).unwrap_or_default();
        let cluster = Some(self.pool.cluster_id()).filter(|id| *id != 0);
        let cluster = cluster.or(site.data.map(|ids| ids.cluster)).unwrap_or(0);
        let mut entry = self.new_entry(&task.title(&name));
        // The disk of this machine must not stop the rescue of a cluster.
        let record = |entry: &JournalEntry| {
            let journal = self.journal.as_ref().filter(|_| task.writes());
            drop(journal.map(|it| it.prepare().and_then(|()| it.write(cluster, entry))));
        };
        entry.command = hosts::commands(&site, &task).join("\n");
        record(&entry);
        let claim = self.means.lock.claim().await;
        let Ran { commands, outcome } = control.perform(name, task.clone(), claim).await;
        let failed = outcome.as_ref().err().map(ToString::to_string);
        entry.command = commands.join("\n");
        entry.outcome = Some(EditOutcome { failure: failed, ..EditOutcome::default() });
        record(&entry);
        outcome.map_err(failure)
    }

    pub(super) async fn add_host(&self, host: String) -> Result<hosts::NewHost, Failure> {
        match self.means.control.clone() {
            Some(control) => control.add_host(host).await.map_err(failure),
            None => Err(Failure::local("a new host needs a cluster that is reached with --ssh")),
        }
    }

    /// Tells the hosts the members that a plan sees, which may be those of a new cluster.
    pub fn expect_members(&self, members: &[client::members::Member]) {
        if let Some(control) = self.means.control.clone() {
            control.expect(members.iter().map(crate::cluster::on_host).collect());
        }
    }

    pub(super) async fn clean_up(
        &self,
        prepared: Vec<(String, String)>,
    ) -> Result<Answer, Failure> {
        let Some(control) = self.means.control.clone() else { return Ok(Answer::Done) };
        let mut outcome = Ok(Answer::Done);
        for (name, work) in prepared {
            let site =
                control.sites().into_iter().find(|site| site.name == name).unwrap_or_default();
            let path = site.work_path(&work);
            if let Err(why) = self.on_host(name.clone(), Task::Unprepare { work }).await {
                outcome = Err(Failure::local(format!(
                    "{path} of {name} may have a copy of the data, and could not be removed ({why}): delete it yourself"
                )));
            }
        }
        control.remove_utility_pods().await;
        outcome
    }

    pub(super) async fn compare_login(&self, backup: PathBuf) -> Result<Answer, Failure> {
        let session = &self.pool.credentials().session;
        let user = session.user();
        let certified_name = self.pool.user_name().unwrap_or_default();
        let origin = session.origins().password;
        let compare = move || {
            let Some(user) = user else {
                let stored =
                    hosts::login_in_snapshot(&backup, &certified_name, "").map_err(failure)?;
                let is_locked_out = stored.is_required && stored.has_same_password.is_none();
                return Ok(if is_locked_out {
                    Answer::BackupNeedsLogin
                } else {
                    Answer::BackupLogin(None)
                });
            };
            let stored =
                hosts::login_in_snapshot(&backup, &user.name, &user.password).map_err(failure)?;
            let password = hosts::PasswordHash::of(&user.password).map_err(failure)?;
            Ok(Answer::BackupLogin(Some(BackupLogin { user: user.name, password, origin, stored })))
        };
        tokio::task::spawn_blocking(compare)
            .await
            .map_err(|error| Failure::local(error.to_string()))?
    }

    pub(super) fn update_context(&self, accepts_size: bool) -> Result<bool, Failure> {
        if accepts_size {
            // Otherwise `check` goes on suggesting more members.
            self.change_memory(|remembered| remembered.voters = 0);
        }
        self.means
            .control
            .as_ref()
            .map_or(Ok(false), |control| control.update_context().map_err(failure))
    }

    pub(super) async fn snapshot(&self, endpoint: &str) -> Result<String, Failure> {
        let (Some(save), Some(state)) = (&self.means.save_snapshot, &self.means.state_directory)
        else {
            return Err(Failure::local("there is no directory for a snapshot: set ETCD_TUI_HOME"));
        };
        let directory = state.join("snapshots");
        let created = std::fs::create_dir_all(&directory);
        created
            .map_err(|it| Failure::local(format!("cannot create {}: {it}", directory.display())))?;
        let name = format!("{:x}-{}.db", self.pool.cluster_id(), unix_ms());
        save(self.pool.channel(endpoint)?, directory.join(name)).await.map_err(Failure::local)
    }

    pub(super) async fn read_backup(&self, file: PathBuf) -> Result<Answer, Failure> {
        let read = move || {
            let revision = hosts::revision_of_snapshot(&file).map_err(failure)?;
            Ok(Answer::SnapshotFile { revision, members: hosts::members_of_snapshot(&file), file })
        };
        tokio::task::spawn_blocking(read)
            .await
            .map_err(|error| Failure::local(error.to_string()))?
    }
}
