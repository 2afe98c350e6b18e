//! The etcd client: executes effects over gRPC and sends the results as messages.
//!
//! Every request runs in a task of its own with a deadline, so that it never delays the UI.
//! Dropping the [`Client`] ends all tasks.

mod access;
pub mod clusters;
pub mod connection_test;
pub mod credentials;
pub mod snapshot;

mod change_feed;
mod edits;
mod exchange;
mod failure;
mod files;
pub mod journal;
mod key_listing;
mod key_walk;
mod leases;
mod live_requests;
mod maintenance;
mod membership;
mod metrics;
mod past;
mod poll;
mod pool;
mod reads;
mod rights;
mod tail;
mod tasks;
mod usage;
mod value_search;
mod watch;
mod writes;

use crate::messages::effect::Effect;
use crate::messages::journal::describe;
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Failure, Msg, Reply, RequestId};
use ::credentials::User;
use clusters::{Clusters, reply};
use credentials::Credentials;
use edits::{EditContext, PlannedEdit};
use journal::Journal;
use pool::Pool;
use rights::with_rights;
use snapshot::OpenSnapshot;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tasks::Tasks;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

pub struct Client {
    pool: Arc<Pool>,
    messages: mpsc::Sender<Msg>,
    poll_now: Arc<Notify>,
    tasks: Tasks,
    watch: Option<AbortHandle>,
    change_feed: Option<AbortHandle>,
    scan: Option<AbortHandle>,
    /// The snapshot that is being saved.
    saving: Option<AbortHandle>,
    /// The snapshot file that is being opened.
    opening: Option<AbortHandle>,
    open_snapshot: Option<OpenSnapshot>,
    edits: EditContext,
    planned: Option<PlannedEdit>,
    comparison: Option<AbortHandle>,
    /// The log files being followed.
    tails: HashMap<(String, PathBuf), AbortHandle>,
    clusters: Option<Arc<dyn Clusters>>,
    /// The saved clusters whose health is followed.
    followed: Vec<AbortHandle>,
}

/// What the client gets besides the credentials.
pub struct ClientOptions {
    /// The name of the cluster in the journal.
    pub cluster: String,
    /// Without it no key can be changed.
    pub journal: Option<Journal>,
    pub clusters: Option<Arc<dyn Clusters>>,
    pub open_snapshot: Option<OpenSnapshot>,
    /// Time between two polls.
    pub refresh: Option<Duration>,
}

impl Client {
    /// Starts polling. Results are sent to `messages`. What is changed on `cluster` is recorded in
    /// the journal.
    pub fn start(
        messages: mpsc::Sender<Msg>,
        credentials: Credentials,
        options: ClientOptions,
    ) -> Self {
        let ClientOptions { cluster, journal, clusters, open_snapshot, refresh } = options;
        let every = refresh.unwrap_or(poll::ROUND);
        let pool = Arc::new(Pool::new(credentials.clone()));
        let poll_now = Arc::new(Notify::new());
        let mut tasks = Tasks::default();
        tasks.spawn(poll::run(pool.clone(), messages.clone(), poll_now.clone(), every));
        Self {
            edits: EditContext {
                pool: pool.clone(),
                journal,
                cluster,
                credentials,
                clusters: clusters.clone(),
            },
            comparison: None,
            pool,
            messages,
            poll_now,
            tasks,
            watch: None,
            change_feed: None,
            scan: None,
            saving: None,
            opening: None,
            open_snapshot,
            planned: None,
            tails: HashMap::new(),
            clusters,
            followed: Vec::new(),
        }
    }

    /// Executes an effect that concerns other clusters; returns any other.
    fn manage_clusters(&mut self, effect: Effect) -> Option<Effect> {
        let Some(clusters) = self.clusters.clone() else { return Some(effect) };
        match effect {
            Effect::ListClusters(id) => {
                self.request(id, reply(clusters.list(), Reply::Clusters));
            }
            Effect::ReadContext(id, name) => {
                self.request(
                    id,
                    reply(clusters.read(name), |fields| Reply::Context(Box::new(fields))),
                );
            }
            Effect::SaveContext { id, fields, replaces } => {
                let saved = clusters.save(*fields, replaces);
                self.request(id, reply(saved, |()| Reply::ContextSaved));
            }
            Effect::RemoveContext(id, name) => {
                self.request(id, reply(clusters.remove(name), |()| Reply::ContextRemoved));
            }
            Effect::TestConnection(id, name) => {
                let tests: clusters::Answer<_> = Box::pin(async move {
                    let (endpoints, credentials) = clusters.reach(name).await?;
                    Ok(connection_test::test_connection(endpoints, credentials).await)
                });
                self.request(id, reply(tests, Reply::ConnectionTests));
            }
            Effect::KeepLogin { cluster, user, password } => {
                let user = User { name: user, password: password.0 };
                self.tasks.spawn(async move {
                    // Without it, the next session has no user, and says how to log in.
                    let _ = clusters.keep_login(cluster, user).await;
                });
            }
            Effect::FollowContexts(names) => {
                self.followed.drain(..).for_each(|task| task.abort());
                for name in names {
                    let task = clusters::follow(clusters.clone(), name, self.messages.clone());
                    self.followed.push(self.tasks.spawn(task));
                }
            }
            other => return Some(other),
        }
        None
    }

    /// Sends a request that gets a reply; returns any other effect.
    fn send(&mut self, effect: Effect) -> Option<Effect> {
        let pool = self.pool.clone();
        let messages = self.messages.clone();
        match effect {
            Effect::List(id, query) => {
                if query.revision == 0 {
                    // The tree is read from the beginning, and the permissions may have changed.
                    pool.set_readable(None);
                }
                self.request(id, async move {
                    with_rights(&pool, &messages, || reads::list(&pool, &query)).await
                });
            }
            Effect::Get { id, key, revision, serializable } => {
                self.request(
                    id,
                    async move { reads::get(&pool, key, revision, serializable).await },
                );
            }
            Effect::History { id, key, from, serializable } => {
                self.request(id, async move {
                    past::key_history(&pool, &key, from, serializable).await
                });
            }
            Effect::Deletions { id, prefix, from, serializable } => {
                self.request(id, async move {
                    past::deletions(&pool, &prefix, from, serializable).await
                });
            }
            Effect::Count { id, prefix, revision, serializable } => {
                self.request(id, async move {
                    reads::count(&pool, &prefix, revision, serializable).await
                });
            }
            Effect::RecentChanges { id, prefix, serializable } => {
                self.request(id, async move {
                    past::recent_changes(&pool, &prefix, serializable).await
                });
            }
            Effect::Lease { id, lease } => {
                self.request(id, async move { reads::lease(&pool, lease).await });
            }
            Effect::Leases(id, request) => {
                self.request(id, async move { leases::execute(&pool, &messages, request).await });
            }
            Effect::Access(id, request) => {
                self.request(id, self.edits.clone().access(id, request, messages));
            }
            Effect::ReadMetrics(id, url) => {
                self.request(id, async move { metrics::read(&pool, url).await });
            }
            Effect::Edit(id, edit) => {
                self.request(id, self.edits.clone().edit(id, edit));
            }
            Effect::Maintain(id, request) => {
                self.request(id, self.edits.clone().maintain(id, request));
            }
            Effect::ReadJournal(id) => self.request(id, self.edits.clone().entries()),
            Effect::SaveFile { id, path, bytes, replace } => {
                self.request(id, files::save(path, bytes, replace));
            }
            other => return Some(other),
        }
        None
    }

    /// Plans, makes or stops an edit of many keys; returns any other effect.
    fn change_keys(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::PlanEdit { id, edit, recent } => {
                if let Some(earlier) = self.planned.take() {
                    earlier.stop();
                }
                let (planned, task) =
                    self.edits.clone().plan_and_make(id, edit, recent, self.messages.clone());
                self.planned = Some(planned.with_task(self.tasks.spawn(task)));
            }
            Effect::MakeEdit(id) => {
                if let Some(planned) = self.planned.as_mut().filter(|planned| planned.id == id) {
                    planned.make();
                }
            }
            Effect::StopEdit(id) => {
                if let Some(planned) = self.planned.as_ref().filter(|planned| planned.id == id) {
                    planned.stop();
                }
            }
            other => return Some(other),
        }
        None
    }

    /// Executes an effect that concerns etcd or log files; returns any other.
    pub fn execute(&mut self, effect: Effect) -> Option<Effect> {
        if let Some((text, command)) = describe(&effect, &self.edits.cluster) {
            self.tasks.spawn(self.edits.clone().note(text, command));
        }
        let effect = self.send(effect).and_then(|effect| self.change_keys(effect))?;
        let effect = self.manage_clusters(effect)?;
        let pool = self.pool.clone();
        let messages = self.messages.clone();
        match effect {
            Effect::Poll(endpoints) => {
                pool.set_endpoints(&endpoints);
                self.poll_now.notify_one();
            }
            Effect::PollNow => self.poll_now.notify_one(),
            Effect::Compare(id, comparison) => {
                stop(&mut self.comparison);
                let task = self.edits.clone().compare(id, comparison, messages);
                self.comparison = Some(self.tasks.spawn(task));
            }
            Effect::StopComparing => stop(&mut self.comparison),
            Effect::MoveLeader { name, endpoint, target } => {
                self.tasks.spawn(async move {
                    let outcome = writes::move_leader(&pool, &endpoint, target).await;
                    let _ = messages.send(Msg::LeaderMoved { name, outcome }).await;
                });
            }
            Effect::Watch { generation, prefix, revision } => {
                stop(&mut self.watch);
                let task = watch::run(pool, messages, generation, prefix, revision);
                self.watch = Some(self.tasks.spawn(task));
            }
            Effect::Unwatch => stop(&mut self.watch),
            Effect::FollowChanges { generation, prefix, revision } => {
                stop(&mut self.change_feed);
                let task = change_feed::run(pool, messages, generation, prefix, revision);
                self.change_feed = Some(self.tasks.spawn(task));
            }
            Effect::UnfollowChanges => stop(&mut self.change_feed),
            Effect::StartLiveRequests => {
                self.tasks.spawn(live_requests::run(pool, messages));
            }
            Effect::Scan { generation, prefix, needle, revision, serializable } => {
                let search = KeySearch::parse(&needle).unwrap_or_default();
                self.scan(reads::Scan { generation, prefix, search, revision, serializable });
            }
            Effect::CancelScan => stop(&mut self.scan),
            Effect::SaveSnapshot { generation, endpoint, file } => {
                stop(&mut self.saving);
                let task = snapshot::save(pool, messages, (generation, endpoint, file));
                self.saving = Some(self.tasks.spawn(task));
            }
            Effect::CancelSnapshot => stop(&mut self.saving),
            Effect::OpenSnapshot { generation, file } => {
                stop(&mut self.opening);
                let open = self.open_snapshot.clone();
                let task = snapshot::open(open, messages, (generation, file));
                self.opening = Some(self.tasks.spawn(task));
            }
            Effect::CancelOpening => stop(&mut self.opening),
            Effect::CompleteFile(typed) => self.complete_file(typed),
            Effect::TailLogs(files) => self.tail(files),
            other => return Some(other),
        }
        None
    }

    fn complete_file(&mut self, typed: String) {
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            // Fails only when the session has ended.
            let _ = messages.send(files::complete(typed).await).await;
        });
    }

    /// Begins a search, in place of the previous one.
    fn scan(&mut self, scan: reads::Scan) {
        stop(&mut self.scan);
        let (pool, messages) = (self.pool.clone(), self.messages.clone());
        self.scan = Some(match scan.search.reads_values() {
            true => self.tasks.spawn(value_search::run(pool, messages, scan)),
            false => self.tasks.spawn(reads::scan(pool, messages, scan)),
        });
    }

    /// Follows these files, and no others.
    fn tail(&mut self, files: Vec<(String, PathBuf)>) {
        self.tails.retain(|file, task| {
            let kept = files.contains(file);
            if !kept {
                task.abort();
            }
            kept
        });
        for file in files {
            let (node, path) = file.clone();
            let messages = self.messages.clone();
            if let Entry::Vacant(vacant) = self.tails.entry(file) {
                vacant.insert(self.tasks.spawn(tail::run(node, path, messages)));
            }
        }
    }

    fn request(
        &mut self,
        id: RequestId,
        work: impl Future<Output = Result<Reply, Failure>> + Send + 'static,
    ) {
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            let outcome = work.await;
            // Fails only when the session has ended.
            let _ = messages.send(Msg::Reply(id, outcome)).await;
        });
    }
}

fn stop(task: &mut Option<AbortHandle>) {
    if let Some(task) = task.take() {
        task.abort();
    }
}
