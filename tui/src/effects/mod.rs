//! Executes effects with the crates `client` and `operations`, and sends the results as messages.
//!
//! Every request runs in a task of its own with a deadline, so that it never delays the UI.
//! Dropping the [`Executor`] ends all tasks.

mod access;
pub mod clusters;
pub mod open_cluster;
pub mod snapshot;

mod change_feed;
pub mod files;
mod key_listing;
mod leases;
mod live_requests;
mod reads;
mod tail;
mod tasks;
mod totals;
mod value_search;
mod watch;

use crate::messages::effect::Effect;
use crate::messages::journal::describe;
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Msg, Reply, RequestId};
use client::key_range::separator;
use client::{Credentials, Failure, Pool, User, metrics};
use clusters::{Clusters, reply};
use futures::TryFutureExt as _;
use operations::cluster::PollResult;
use operations::edits::{PlannedEdit, ShortEdit};
use operations::journal::Journal;
use operations::session::{ClusterSession, KnownAs, Means, ReachOther};
use operations::space::{self, SpaceRequest};
use operations::{certificates, connection_test, history, poll};
use reads::with_rights;
use snapshot::{OpenSnapshot, SaveSnapshot};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tasks::Tasks;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

pub struct Executor {
    pub options: ExecutorOptions,
    pool: Arc<Pool>,
    messages: mpsc::Sender<Msg>,
    poll_now: Arc<Notify>,
    /// Those that concern the cluster.
    tasks: Tasks,
    /// Those that go on when another cluster takes its place.
    lasting: Tasks,
    every: Duration,
    watch: Option<AbortHandle>,
    change_feed: Option<AbortHandle>,
    scan: Option<AbortHandle>,
    /// The snapshot that is being saved.
    saving: Option<AbortHandle>,
    /// The snapshot file that is being opened.
    opening: Option<AbortHandle>,
    open_snapshot: Option<OpenSnapshot>,
    save_snapshot: Option<SaveSnapshot>,
    edits: ClusterSession,
    planned: Option<(RequestId, PlannedEdit)>,
    comparison: Option<AbortHandle>,
    measuring: Option<AbortHandle>,
    gathering: Option<AbortHandle>,
    temporary_directory: PathBuf,
    /// The log files being followed.
    tails: HashMap<(String, PathBuf), AbortHandle>,
    reading_episodes: Option<AbortHandle>,
    /// The reading of the lines of one episode.
    reading_lines: Option<AbortHandle>,
    clusters: Option<Arc<dyn Clusters>>,
    /// The saved clusters whose health is followed.
    followed: Vec<AbortHandle>,
}

/// What the client gets besides the credentials.
#[derive(Clone)]
pub struct ExecutorOptions {
    pub open_cluster: Option<Arc<dyn open_cluster::OpenCluster>>,
    pub remote: Option<Arc<operations::remote::Remote>>,
    /// The name of the cluster in the journal.
    pub cluster: String,
    pub known_as: KnownAs,
    /// Without it no key can be changed.
    pub journal: Option<Journal>,
    pub clusters: Option<Arc<dyn Clusters>>,
    pub open_snapshot: Option<OpenSnapshot>,
    pub save_snapshot: Option<SaveSnapshot>,
    pub unpack_backup: Option<operations::session::UnpackBackup>,
    pub control: Option<Arc<dyn operations::Control>>,
    pub state_directory: Option<PathBuf>,
    /// Time between two polls.
    pub refresh: Option<Duration>,
    /// For large temporary files.
    pub temporary_directory: PathBuf,
}

impl Executor {
    /// Starts polling. Results are sent to `messages`. What is changed on `cluster` is recorded in
    /// the journal.
    pub fn start(
        messages: mpsc::Sender<Msg>,
        credentials: Credentials,
        options: ExecutorOptions,
    ) -> Self {
        let kept = options.clone();
        let ExecutorOptions {
            cluster,
            journal,
            clusters,
            open_snapshot,
            save_snapshot,
            refresh,
            ..
        } = options;
        let every = refresh.unwrap_or(poll::ROUND);
        let pool = Arc::new(Pool::new(credentials));
        let poll_now = Arc::new(Notify::new());
        let others = clusters.clone().map(|clusters| -> ReachOther {
            Arc::new(move |name, writes| clusters.other(name, writes))
        });

        let means = Means {
            known_as: options.known_as,
            control: options.control,
            unpack_backup: options.unpack_backup,
            save_snapshot: save_snapshot.clone().map(snapshot::for_plans),
            state_directory: options.state_directory,
            ..Means::default()
        };
        let edits = ClusterSession { pool: pool.clone(), journal, cluster, others, means };
        // The channel is still empty.
        let _ = messages.try_send(Msg::SavedPlans(edits.saved_plans()));
        let mut executor = Self {
            edits,
            options: kept,
            comparison: None,
            measuring: None,
            gathering: None,
            temporary_directory: options.temporary_directory,
            pool,
            messages,
            poll_now,
            tasks: Tasks::default(),
            lasting: Tasks::default(),
            every,
            watch: None,
            change_feed: None,
            scan: None,
            saving: None,
            opening: None,
            open_snapshot,
            save_snapshot,
            planned: None,
            tails: HashMap::new(),
            reading_episodes: None,
            reading_lines: None,
            clusters,
            followed: Vec::new(),
        };
        executor.poll();
        executor
    }

    fn poll(&mut self) {
        let polling =
            |results| poll::run(self.pool.clone(), results, self.poll_now.clone(), self.every);
        self.tasks.spawn(forward(polling, self.messages.clone(), Msg::Poll));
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
                    self.followed.push(self.lasting.spawn(task));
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
                    history::key_history(&pool, &key, from, serializable)
                        .await
                        .map(Reply::KeyHistory)
                });
            }
            Effect::Deletions { id, prefix, from, serializable } => {
                self.request(id, async move {
                    history::deletions(&pool, &prefix, from, serializable)
                        .await
                        .map(Reply::Deletions)
                });
            }
            Effect::Count { id, prefix, revision, serializable } => {
                self.request(id, async move {
                    reads::count(&pool, &prefix, revision, serializable).await
                });
            }
            Effect::Total { id, subject, revision, serializable } => {
                self.request(id, async move {
                    totals::read(&pool, &subject, revision, serializable).await.map(Reply::Total)
                });
            }
            Effect::RecentChanges { id, prefix, serializable } => {
                self.request(id, async move {
                    history::recent_changes(&pool, &prefix, serializable)
                        .await
                        .map(Reply::RecentChanges)
                });
            }
            other => return self.send_other(other),
        }
        None
    }

    /// The same for requests that read no keys.
    fn send_other(&mut self, effect: Effect) -> Option<Effect> {
        let (pool, messages) = (self.pool.clone(), self.messages.clone());
        match effect {
            Effect::Lease { id, lease } => {
                self.request(id, async move {
                    let (ttl_s, granted_s) = client::keys::lease(&pool, lease).await?;
                    Ok(Reply::Lease { ttl_s, granted_s })
                });
            }
            Effect::Leases(id, request) => {
                self.request(id, async move { leases::execute(&pool, &messages, request).await });
            }
            Effect::Access(id, request) => {
                let edits = self.edits.clone();
                self.request(id, async move {
                    let entry = request.writes().then(|| (request.title(), request.etcdctl()));
                    edits.recorded(entry, access::execute(&pool, &messages, request)).await
                });
            }
            Effect::ReadMetrics(id, url) => {
                self.request(id, async move {
                    Ok(Reply::Metrics(Box::new(metrics::read(&pool, &url).await?)))
                });
            }
            Effect::Edit(id, edit) => {
                self.request(
                    id,
                    self.edits.clone().edit(edit).map_ok(|ended| match ended {
                        ShortEdit::Written { revision } => Reply::Written { revision },
                        ShortEdit::Conflict(keys) => Reply::Conflict(keys),
                    }),
                );
            }
            Effect::Maintain(id, request) => {
                self.request(id, self.edits.clone().maintain(request).map_ok(Reply::Maintenance));
            }
            Effect::SavePlan(plan) => {
                if let Err(cause) = self.edits.save_plan(*plan) {
                    let failed = Msg::PlanNotSaved(cause.to_string());
                    // Sending fails only when the UI has ended.
                    self.lasting.spawn(async move { drop(messages.send(failed).await) });
                }
            }
            Effect::ReadJournal(id) => {
                self.request(id, self.edits.clone().entries().map_ok(Reply::Journal))
            }
            Effect::SaveFile { id, path, bytes, replace } => {
                self.request(id, files::save(path, bytes, replace));
            }
            other => return Some(other),
        }
        None
    }

    /// Executes an effect that examines the whole cluster; returns any other.
    fn examine(&mut self, effect: Effect) -> Option<Effect> {
        let (pool, messages) = (self.pool.clone(), self.messages.clone());
        match effect {
            Effect::ReadCertificates { id, endpoints, members } => self.request(id, async move {
                let found = certificates::read(&pool, &endpoints, &members).await;
                // Fails only when the session has ended.
                let _ = messages.send(Msg::Poll(PollResult::Certificates(found))).await;
                Ok(Reply::CertificatesRead)
            }),
            Effect::MeasureSpace(id, prefix) => {
                stop(&mut self.measuring);
                let (separator, directory) = (separator(), self.temporary_directory.clone());
                let request = SpaceRequest { prefix, separator, estimate: false, directory };
                self.measuring = Some(self.tasks.spawn(async move {
                    // A report that is lost is followed by the next one.
                    let report = |progress| drop(messages.try_send(Msg::Measuring(id, progress)));
                    let space = space::measure(&pool, &request, report).await;
                    let reply = space.map(|space| Reply::Space(Box::new(space)));
                    let _ = messages.send(Msg::Reply(id, reply)).await;
                }));
            }
            Effect::StopMeasuring => stop(&mut self.measuring),
            other => return Some(other),
        }
        None
    }

    /// Plans, makes or stops an edit of many keys; returns any other effect.
    fn change_keys(&mut self, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::PlanEdit { id, edit, recent } => {
                if let Some((_, earlier)) = self.planned.take() {
                    earlier.stop();
                }
                let (sender, updates) = mpsc::channel(1);
                let (planned, task) = self.edits.clone().plan_and_make(edit, recent, sender);
                self.tasks
                    .spawn(pass_on(updates, self.messages.clone(), move |it| Msg::Edit(id, it)));
                self.planned = Some((id, planned.with_task(self.tasks.spawn(task))));
            }
            Effect::MakeEdit(id) | Effect::MakeEditBeside(id) => {
                if let Some((_, planned)) = self.planned.as_mut().filter(|(it, _)| *it == id) {
                    planned.make();
                }
            }
            Effect::StopEdit(id) => {
                if let Some((_, planned)) = self.planned.as_ref().filter(|(it, _)| *it == id) {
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
        let effect = self.manage_clusters(effect).and_then(|effect| self.examine(effect))?;
        let effect = self.use_cluster(effect)?;
        let pool = self.pool.clone();
        let messages = self.messages.clone();
        match effect {
            Effect::Poll(endpoints) => {
                pool.set_endpoints(&endpoints);
                self.poll_now.notify_one();
            }
            Effect::PollNow => self.poll_now.notify_one(),
            Effect::ForgetCluster => {
                self.tasks = Tasks::default();
                pool.forget_cluster();
                self.poll();
            }
            Effect::Compare(id, comparison) => {
                stop(&mut self.comparison);
                let compare = |found| self.edits.clone().compare(comparison, found);
                let task = forward(compare, messages, move |it| Msg::Compared(id, it));
                self.comparison = Some(self.tasks.spawn(task));
            }
            Effect::StopComparing => stop(&mut self.comparison),
            Effect::MoveLeader { name, target } => {
                let moved = operations::plan_run::move_leader(self.edits.clone(), target);
                self.tasks.spawn(async move {
                    let outcome = moved.await;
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
                self.lasting.spawn(live_requests::run(pool, messages));
            }
            Effect::Scan { generation, prefix, needle, revision, serializable } => {
                let search = KeySearch::parse(&needle).unwrap_or_default();
                self.scan(reads::Scan { generation, prefix, search, revision, serializable });
            }
            Effect::CancelScan => stop(&mut self.scan),
            other => return self.use_files(other),
        }
        None
    }

    /// Executes an effect that concerns a file; returns any other.
    fn use_files(&mut self, effect: Effect) -> Option<Effect> {
        let (pool, messages) = (self.pool.clone(), self.messages.clone());
        match effect {
            Effect::SaveSnapshot { generation, endpoint, file } => {
                stop(&mut self.saving);
                let task = snapshot::save(
                    pool,
                    self.save_snapshot.clone(),
                    messages,
                    (generation, endpoint, file),
                );
                self.saving = Some(self.tasks.spawn(task));
            }
            Effect::CancelSnapshot => stop(&mut self.saving),
            Effect::OpenSnapshot { generation, file } => {
                stop(&mut self.opening);
                let open = self.open_snapshot.clone();
                let task = snapshot::open(open, messages, (generation, file));
                self.opening = Some(self.lasting.spawn(task));
            }
            Effect::CancelOpening => stop(&mut self.opening),
            Effect::CompleteFile(typed) => self.complete(files::complete(typed)),
            Effect::CompleteHost(typed) => {
                self.complete(async move { files::complete_host(&typed) })
            }
            Effect::TailLogs(files) => self.tail(files),
            Effect::ReadLogs { id, files, wanted } => {
                let reading = if wanted.keeps_lines {
                    &mut self.reading_lines
                } else {
                    &mut self.reading_episodes
                };
                stop(reading);
                let task = tail::read_all(self.options.remote.clone(), files, wanted, id, messages);
                *reading = Some(self.lasting.spawn(task));
            }
            Effect::Tried(offer) => {
                if let Some(directory) = &self.edits.means.state_directory {
                    // Without the file, the next session makes the offer again.
                    let _ = offer.remember(directory);
                }
            }
            other => return Some(other),
        }
        None
    }

    fn complete(&mut self, names: impl Future<Output = Msg> + Send + 'static) {
        let messages = self.messages.clone();
        self.tasks.spawn(async move {
            // Fails only when the session has ended.
            let _ = messages.send(names.await).await;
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
                vacant.insert(self.lasting.spawn(tail::run(node, path, messages)));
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

/// Runs an operation, and passes on what it reports.
fn forward<T: Send + 'static, F: Future<Output = ()> + Send + 'static>(
    operation: impl FnOnce(mpsc::Sender<T>) -> F,
    messages: mpsc::Sender<Msg>,
    message: impl Fn(T) -> Msg + Send + 'static,
) -> futures::future::BoxFuture<'static, ()> {
    let (sender, reports) = mpsc::channel(1);
    let both = futures::future::join(operation(sender), pass_on(reports, messages, message));
    Box::pin(async move {
        both.await;
    })
}

async fn pass_on<T>(
    mut reports: mpsc::Receiver<T>,
    messages: mpsc::Sender<Msg>,
    message: impl Fn(T) -> Msg,
) {
    while let Some(report) = reports.recv().await {
        if messages.send(message(report)).await.is_err() {
            return;
        }
    }
}
