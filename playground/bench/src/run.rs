//! One run: checks the connections, creates the keys, measures, and deletes the keys.

use client::{Failure, FailureKind};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use client::Wire;
use futures::future::{BoxFuture, OptionFuture, join, join_all};
use playground::{Client, PlaygroundError, probe};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use protocol::NodeState;
use tokio::sync::{Barrier, watch};
use tokio::time::Instant;

use crate::frames::FrameLink;
use crate::line::Line;
use crate::measurement::{Measurement, kind};
use crate::progress::Progress;
use crate::report::Report;
use crate::schedule::Schedule;
use crate::workload::{Options, Sender, Workload};
use crate::{clients, failover, upkeep, watchers};

/// Interval between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// Transactions that create keys at the same time.
const CREATORS: usize = 8;
/// The most keys in one of them; etcd allows 128 operations.
const CREATED_KEYS: usize = 100;
/// The most bytes in one of them; etcd allows 1.5 MB.
const CREATED_BYTES: usize = 1 << 20;
/// Keys that are deleted by one request. More would hold up other clients.
const DELETED_KEYS: u64 = 1000;
/// How long a deletion is tried again, for example during an election.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
const DELETE_PAUSE: Duration = Duration::from_millis(200);

/// A connection to one member.
#[derive(Clone, Debug)]
pub struct Connection {
    /// For messages.
    pub endpoint: String,
    pub wire: Wire,
}

/// The cluster that is measured.
#[derive(Debug, Default)]
pub struct Target<'a> {
    pub connections: Vec<Connection>,
    /// Pids of its members, if they run on this machine.
    pub members: Vec<u32>,
    /// The nodes of a local cluster that get no connection, because they do not run.
    pub left_out: Vec<String>,
    /// Kills the leaders in the workload `failover`. Without it, that is left to the user.
    pub supervisor: Option<&'a Client>,
    /// Runs that are made at the same time start their clocks here.
    pub start: Option<&'a Barrier>,
}

impl<'a> Target<'a> {
    /// `connections` to the running nodes of a local cluster, in turn. The first is to the leader:
    /// through a follower, each call of a single client would take a further hop.
    ///
    /// # Errors
    /// If no node runs, or if the supervisor has no user for a cluster with authentication.
    pub async fn local(supervisor: &'a Client, connections: u32) -> Result<Self, PlaygroundError> {
        let view = supervisor.view().await?;
        if let Some(advice) = view.login_advice() {
            return Err(PlaygroundError::Refused(advice));
        }
        let running = || view.nodes.iter().filter(|node| node.state == NodeState::Running);
        if running().next().is_none() {
            let name = &view.cluster;
            let why = format!("no node of cluster {name} runs: {}", advice::start("all", name));
            return Err(PlaygroundError::Refused(why));
        }
        let session = supervisor.session();
        let leader = view.leader().map(|node| &node.name);
        let before = running().position(|node| Some(&node.name) == leader).unwrap_or(0);
        let connections = running().cycle().skip(before).take(connections as usize).map(|node| {
            let endpoint = node.client_url.clone();
            let channel = probe::channel(&endpoint).map_err(|error| {
                PlaygroundError::Refused(format!("cannot connect to {endpoint}: {error}"))
            })?;
            Ok(Connection { endpoint, wire: Wire::new(channel, session.clone()) })
        });
        let others = view.nodes.iter().filter(|node| node.state != NodeState::Running);
        Ok(Self {
            connections: connections.collect::<Result<_, PlaygroundError>>()?,
            members: running().filter_map(|node| node.pid).collect(),
            left_out: others.map(|node| node.name.clone()).collect(),
            supervisor: Some(supervisor),
            start: None,
        })
    }
}

/// Why a run could not begin, or a comparison could not be made.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A member does not answer, or refuses this user.
    #[error("{endpoint}: {failure}")]
    Member { endpoint: String, failure: Failure },
    /// The clients cannot do what the workload needs.
    #[error("the clients cannot start: {0}")]
    Clients(Failure),
    /// The history of a run could not be removed before the next one.
    #[error("cannot compact after a run: {0}")]
    Compaction(Failure),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    /// A local cluster did not start or stop.
    #[error(transparent)]
    Playground(#[from] PlaygroundError),
    /// The user ended a comparison, which has no result then.
    #[error("interrupted")]
    Interrupted,
}

/// Returns when the value becomes true.
pub async fn stopped(stop: &mut watch::Receiver<bool>) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        // No client is left that could stop it.
        std::future::pending().await
    }
}

/// Measures one workload.
///
/// `tell` gets the progress now and then. After a stop, calls that are under way are
/// still awaited, so that none of them writes a key after the deletion.
///
/// # Errors
/// If a member does not answer before the first call; later errors are part of the report.
pub async fn run(
    options: Options,
    target: &Target<'_>,
    stop: &mut watch::Receiver<bool>,
    tell: &mut (dyn FnMut(Progress) + Send),
) -> Result<Report, BenchError> {
    let run = Measurement::new(options, &target.members);
    let mut work = whole_run(&run, target);
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    let mut before = (0, Duration::ZERO);
    loop {
        tokio::select! {
            report = &mut work => return report,
            () = stopped(stop), if !run.pacer.is_stopped() => run.pacer.stop(),
            _ = ticks.tick() => tell(run.progress(&mut before)),
        }
    }
}

/// Boxed, so that it is compiled in this crate, which is optimised.
fn whole_run<'a>(
    run: &'a Arc<Measurement>,
    target: &'a Target<'_>,
) -> BoxFuture<'a, Result<Report, BenchError>> {
    Box::pin(async move {
        let connections = &target.connections;
        let killer = target.supervisor.filter(|_| run.options.workload == Workload::Failover);
        if let Some(supervisor) = killer {
            failover::check(supervisor).await?;
        }
        // Nothing is written before every member has answered.
        if let Err(error) = reach(run, connections).await {
            return Err(without_quorum(target).await.unwrap_or(error));
        }
        let measured = measure(run, target, killer).await;
        let deleted = delete_keys(run, connections).await;
        let mut report = measured?;
        report.keys_left = deleted.err().map(|failure| (run.keys.prefix.clone(), kind(&failure)));
        Ok(report)
    })
}

/// The error for a local cluster that has no quorum, whose members then do not answer.
async fn without_quorum(target: &Target<'_>) -> Option<BenchError> {
    let name = target.supervisor?.view().await.ok().filter(|view| !view.has_quorum())?.cluster;
    let why = format!("cluster {name} has no quorum: {} shows why", advice::ps(&name));
    Some(PlaygroundError::Refused(why).into())
}

/// Sends one linearizable read over each connection. It opens the connection, logs in, and makes the
/// member catch up with all writes so far.
async fn reach(run: &Measurement, connections: &[Connection]) -> Result<(), BenchError> {
    let reads = connections.iter().map(|connection| async {
        let request = RangeRequest { key: run.keys.key(0), ..RangeRequest::default() };
        let answer = run.answer(KvClient::new(connection.wire.clone()).range(request)).await;
        answer.map(drop).map_err(|failure| refused(connection, failure))
    });
    join_all(reads).await.into_iter().collect()
}

fn refused(connection: &Connection, failure: Failure) -> BenchError {
    BenchError::Member { endpoint: connection.endpoint.clone(), failure }
}

async fn measure(
    run: &Arc<Measurement>,
    target: &Target<'_>,
    killer: Option<&Client>,
) -> Result<Report, BenchError> {
    let connections = &target.connections;
    create_keys(run, connections).await?;
    reach(run, connections).await?;
    let lines = join_all(connections.iter().map(|it| open_line(it, run.options.sender))).await;
    let lines: Vec<Line> = lines.into_iter().collect::<Result<_, _>>()?;
    let used = if run.options.workload == Workload::Watch {
        let watches = watchers::open(run, &lines).await.map_err(BenchError::Clients)?;
        begin(run, target).await?;
        with_upkeep(run, connections, watchers::send(run, watches, &lines[0])).await;
        run.used()
    } else {
        let ready = clients::open(run, &lines).await.map_err(BenchError::Clients)?;
        begin(run, target).await?;
        let killing = async {
            let Some(supervisor) = killer else { return Ok(()) };
            let used = connections.iter().take(run.options.clients as usize);
            let called: Vec<&str> = used.map(|connection| &*connection.endpoint).collect();
            failover::kill_leaders(run, supervisor, &called).await.inspect_err(|_| run.pacer.stop())
        };
        let sending = with_upkeep(run, connections, clients::send(ready));
        let (finished, killed) = tokio::join!(sending, killing);
        killed?;
        let used = run.used();
        clients::close(finished).await;
        used
    };
    let recorder = run.recorder.lock();
    let sending = run.pacer.sending_time();
    let mut report = Report::new(&run.options, connections.len(), &recorder, sending, used);
    report.members_left_out.clone_from(&target.left_out);
    report.unsent = run.pacer.unsent();
    report.interrupted = run.pacer.is_stopped();
    Ok(report)
}

async fn begin(run: &Measurement, target: &Target<'_>) -> io::Result<()> {
    if let Some(start) = target.start
        && start.wait().await.is_leader()
        && let Some(rate) = run.options.rate
    {
        // The two runs take turns. At the same instants, their calls would wait for each other.
        tokio::time::sleep(Schedule::new(rate).start(1) / 2).await;
    }
    run.begin()
}

async fn open_line(connection: &Connection, sender: Sender) -> Result<Line, BenchError> {
    let address = connection.endpoint.strip_prefix("http://").and_then(|it| it.parse().ok());
    let failed = |why: String| refused(connection, Failure::new(FailureKind::Broken, why));
    match (sender, address) {
        (Sender::Library, _) => Ok(Line::Library(connection.wire.clone())),
        (Sender::Light, Some(address)) => {
            FrameLink::open(address).await.map(Line::Light).map_err(|it| failed(it.to_string()))
        }
        (Sender::Light, None) => {
            Err(failed("the light generator needs http and an IP address".into()))
        }
    }
}

/// Runs `sending` to its end, and notes the stolen time. With `upkeep` in the options, the cluster is
/// compacted during it.
async fn with_upkeep<T>(
    run: &Measurement,
    connections: &[Connection],
    sending: impl Future<Output = T>,
) -> T {
    // The connections go to the members in turn.
    let is_new =
        |(at, it): &(usize, &Connection)| *at == 0 || it.endpoint != connections[0].endpoint;
    let members: Vec<&Wire> =
        connections.iter().enumerate().take_while(is_new).map(|(_, it)| &it.wire).collect();
    let keeping = run.options.upkeep.map(|upkeep| upkeep::keep_up(run, upkeep, &members));
    let beside: BoxFuture<'_, _> = Box::pin(join(OptionFuture::from(keeping), run.follow_stolen()));
    let mut sending = std::pin::pin!(sending);
    let sent = tokio::select! {
        sent = &mut sending => sent,
        _ = beside => sending.await,
    };
    // The last answer may come just before the end of the last second.
    run.note_stolen();
    sent
}

/// Creates the keys that the workload needs, and at least one, which shows whether this user may
/// write. An error does not cancel other requests, which could otherwise write after the deletion.
async fn create_keys(run: &Measurement, connections: &[Connection]) -> Result<(), BenchError> {
    let count = if run.options.workload.needs_keys() { run.keys.count } else { 1 };
    let size = run.value.len() + run.keys.key(0).len();
    let batch = (CREATED_BYTES / size).clamp(1, CREATED_KEYS) as u64;
    let next = AtomicU64::new(0);
    let creators = connections.iter().cycle().take(CREATORS).map(|connection| async {
        let mut kv = KvClient::new(connection.wire.clone());
        loop {
            let from = next.fetch_add(batch, Relaxed);
            if from >= count || run.pacer.is_stopped() {
                return Ok(());
            }
            let success = (from..count.min(from + batch)).map(|number| put(run, number)).collect();
            let request = TxnRequest { success, ..TxnRequest::default() };
            if let Err(failure) = run.answer(kv.txn(request)).await {
                next.store(count, Relaxed);
                return Err(refused(connection, failure));
            }
        }
    });
    join_all(creators).await.into_iter().collect()
}

fn put(run: &Measurement, number: u64) -> RequestOp {
    let (key, value) = (run.keys.key(number), run.value.clone());
    let put = PutRequest { key, value, ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

/// Deletes the keys in parts, and at last whatever is left below the prefix.
async fn delete_keys(run: &Measurement, connections: &[Connection]) -> Result<(), Failure> {
    let writes_all = !matches!(run.options.workload, Workload::Watch | Workload::Lease);
    let count = if writes_all { run.keys.count } else { 0 };
    for from in (0..count).step_by(DELETED_KEYS as usize) {
        let (key, range_end) = (run.keys.key(from), run.keys.key(count.min(from + DELETED_KEYS)));
        delete(run, connections, DeleteRangeRequest { key, range_end, prev_kv: false }).await?;
    }
    let (key, range_end) = (run.keys.prefix.clone().into(), run.keys.end());
    delete(run, connections, DeleteRangeRequest { key, range_end, prev_kv: false }).await
}

/// Sends a deletion, if necessary several times and to several members.
async fn delete(
    run: &Measurement,
    connections: &[Connection],
    request: DeleteRangeRequest,
) -> Result<(), Failure> {
    let deadline = Instant::now() + DELETE_TIMEOUT;
    let mut last = Failure::new(FailureKind::Broken, "there is no connection");
    for connection in connections.iter().cycle() {
        let mut kv = KvClient::new(connection.wire.clone());
        match run.answer(kv.delete_range(request.clone())).await {
            Ok(_) => return Ok(()),
            Err(failure) => last = failure,
        }
        let is_final =
            matches!(last.kind, FailureKind::Denied | FailureKind::Login | FailureKind::Anonymous);
        if is_final || Instant::now() >= deadline {
            break;
        }
        tokio::time::sleep(DELETE_PAUSE).await;
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn runs_at_the_same_time_begin_half_an_interval_apart() {
        let (start, now) = (Some(&Barrier::new(2)), Instant::now());
        let target = Target { start, ..Target::default() };
        let began = async || {
            let options = Options { rate: Some(10), ..Options::of_one_client(Workload::Put) };
            let run = Measurement::new(options, &[]);
            begin(&run, &target).await.unwrap();
            run.pacer.stop();
            now.elapsed()
        };
        let (one, other) = tokio::join!(began(), began());
        assert_eq!(one.abs_diff(other), Duration::from_millis(50));
    }
}
