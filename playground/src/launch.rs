//! Creates, starts, lists and stops clusters: the operations that also work without a supervisor.
//!
//! A lock lets only one launcher at a time plan a cluster. If two start the same cluster, the second
//! supervisor finds the lock of the cluster held and exits, and both clients use the first one.

use std::{
    fs::OpenOptions,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::{Child, Command, Stdio},
    sync::LazyLock,
    time::Duration,
};

use health::quorum;
use protocol::{ClusterView, NodeState, NodeView, Request};
use serde::Serialize;
use tokio::time::Instant;

use crate::{
    PlaygroundError, certificates,
    client::Client,
    dirs::{self, ClusterDirs, Home},
    exit_reason::last_message,
    lifetime, logs,
    nodes::{Identity, Nodes},
    ports,
    spec::{Access, ClusterSpec, Engine, EngineChoice, Failover, NodeFlag, NodeSpec, Settings},
    supervisor,
};

/// Default size of a cluster.
pub const NODES_DEFAULT: usize = 3;
/// Default name of a cluster.
pub const NAME_DEFAULT: &str = "default";
/// The variable that names another default cluster. `run` sets it for its command.
pub const NAME_VARIABLE: &str = "ETCD_TUI_CLUSTER";
/// How long a supervisor may take to accept connections.
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a launcher waits for nodes to listen before it lets another one choose ports.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long killed processes may take to release their ports.
const LEFTOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long nodes may take to elect a leader and serve.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a supervisor may take to stop all nodes.
const DOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// The cluster that [`NAME_VARIABLE`] names.
pub fn name_in_variable() -> Option<&'static str> {
    static NAME: LazyLock<Option<String>> = LazyLock::new(|| std::env::var(NAME_VARIABLE).ok());
    NAME.as_deref().filter(|name| !name.is_empty())
}

/// The cluster of a command that names none.
pub fn default_name() -> &'static str {
    name_in_variable().unwrap_or(NAME_DEFAULT)
}

/// The options of `up`; `None` if not specified.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "see the command line's help")]
pub struct UpRequest {
    pub name: String,
    pub nodes: Option<usize>,
    pub base_port: Option<u16>,
    pub ephemeral: bool,
    /// Whether a new cluster is deleted when this process ends.
    pub tied: bool,
    pub settings: Settings,
    pub flags: Vec<NodeFlag>,
    pub access: Access,
    pub engine: EngineChoice,
}

/// What `up` did.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum UpOutcome {
    /// Created a new cluster.
    Created,
    /// Started a stopped cluster with its nodes, ports and data.
    Restarted,
    /// Connected to a running cluster.
    Attached,
}

/// A cluster that is running or starting.
#[derive(Debug)]
pub struct Up {
    /// What was done.
    pub outcome: UpOutcome,
    /// Requested options that the existing cluster does not have, one sentence each.
    pub remarks: Vec<String>,
    /// A connection to its supervisor.
    pub client: Client,
}

/// Fills the data directories of a new cluster before it is started. If it fails, the cluster is not
/// created.
pub type Seed<'a> = &'a (dyn Fn(&ClusterSpec, &ClusterDirs) -> Result<(), PlaygroundError> + Sync);

/// Starts a cluster, or connects to a running one. `program` is the path of this program, which is also
/// the supervisor. With a `seed` the cluster must be new.
pub async fn up(
    home: &Home,
    request: &UpRequest,
    program: &Path,
    seed: Option<Seed<'_>>,
) -> Result<Up, PlaygroundError> {
    ClusterSpec::check_name(&request.name)?;
    if let Some(nodes) = request.nodes {
        ClusterSpec::check_count(nodes)?;
    }
    request.settings.check()?;
    request.access.check()?;
    let dirs = home.cluster(&request.name);
    // Also for an existing cluster: a new cluster could choose its ports before its nodes listen.
    // The lock is held across awaits, so another launcher on this thread must not block it.
    let launching = tokio::task::spawn_blocking(dirs::lock_launch).await;
    let created = create(home, &dirs, request, seed)?;
    let mut remarked = Vec::new();
    if !created {
        let mut spec = ClusterSpec::load(&dirs.spec())?;
        remarked = remarks(&spec, request);
        match Client::connect(home, &request.name).await {
            Ok(client) => {
                remarked.extend(request.engine.remarks(&spec));
                return Ok(Up { outcome: UpOutcome::Attached, remarks: remarked, client });
            }
            Err(PlaygroundError::NotRunning(_)) => {}
            Err(error) => return Err(error),
        }
        let (revised, changed) = request.engine.revise(&mut spec)?;
        remarked.extend(revised);
        wait_for_ports(&spec, &dirs).await?;
        if changed {
            spec.save(&dirs.spec())?;
        }
    }
    remarked.extend(ClusterSpec::load(&dirs.spec())?.remark_on_versions());
    let outcome = if created { UpOutcome::Created } else { UpOutcome::Restarted };
    let client = start_supervisor(home, &request.name, program).await?;
    wait_listening(&client).await?;
    drop(launching);
    Ok(Up { outcome, remarks: remarked, client })
}

/// Checks that the ports of all nodes are free before any is started. Otherwise some nodes would run
/// and wait for the others.
async fn wait_for_ports(spec: &ClusterSpec, dirs: &ClusterDirs) -> Result<(), PlaygroundError> {
    // Nodes of a killed supervisor may still use them.
    supervisor::end_leftovers(dirs);
    let deadline = Instant::now() + LEFTOVER_TIMEOUT;
    loop {
        let mut ports = spec.nodes.iter().flat_map(NodeSpec::ports);
        match ports.find_map(ports::busy) {
            None => return Ok(()),
            Some(_) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Some(why) => {
                let text = format!("cluster {} is not started: {why}", spec.name);
                return Err(PlaygroundError::Refused(text));
            }
        }
    }
}

/// Creates the cluster unless it exists. Returns whether it did.
fn create(
    home: &Home,
    dirs: &ClusterDirs,
    request: &UpRequest,
    seed: Option<Seed<'_>>,
) -> Result<bool, PlaygroundError> {
    let _launcher = home.lock_ports()?;
    if dirs.exists() {
        if seed.is_none() {
            return Ok(false);
        }
        return Err(PlaygroundError::Refused(format!(
            "cluster {} exists, and only a new cluster can be created from a snapshot: choose \
             another name, or delete it with {}",
            request.name,
            advice::purge(&request.name)
        )));
    }
    let count = request.nodes.unwrap_or(NODES_DEFAULT);
    let mut taken = Vec::new();
    for name in home.cluster_names()? {
        // The ports of a cluster with a damaged plan are unknown; if they are in use, binding fails.
        if let Ok(spec) = ClusterSpec::load(&home.cluster(&name).spec()) {
            taken.push((spec.base_port, name));
        }
    }
    let held = ports::hold(request.base_port, count, &taken)?;
    let spec = ClusterSpec::new(&request.name, count, held.base, rand::random(), request.ephemeral);
    let mut spec = request.engine.plan(spec)?;
    spec.settings = request.settings;
    (spec.flags, spec.access) = (request.flags.clone(), request.access.clone());
    if spec.engine == Engine::Etcd && spec.settings.failover == Some(Failover::Fast) {
        let why = "etcd has no fast failover: leave that option out, or use --engine builtin";
        return Err(PlaygroundError::Usage(why.to_owned()));
    }
    for node in &spec.nodes {
        dirs.create_node(&node.name)?;
        // Left over if a cluster of this name was deleted incompletely.
        dirs.trash_data(&node.name)?;
    }
    if let Some(Err(error)) = seed.map(|seed| seed(&spec, dirs)) {
        // Without a plan no command would find these directories.
        return dirs.delete().and(Err(error));
    }
    if spec.access.tls {
        certificates::create(&spec, dirs)?;
    }
    if request.tied { lifetime::tie(dirs) } else { lifetime::untie(dirs) }?;
    spec.save(&dirs.spec())?;
    Ok(true)
}

/// Remarks about requested options that the existing cluster does not have.
fn remarks(spec: &ClusterSpec, request: &UpRequest) -> Vec<String> {
    let mut remarks = Vec::new();
    let (name, present) = (&spec.name, spec.nodes.len());
    if let Some(asked) = request.nodes.filter(|asked| *asked != present) {
        let resize = if asked > present { advice::grow_to } else { advice::shrink_to };
        remarks.push(format!(
            "cluster {name} has {} and keeps that number: {} changes it",
            ClusterSpec::count(present),
            resize(&asked.to_string(), name)
        ));
    }
    if let Some(asked) = request.base_port.filter(|asked| *asked != spec.base_port) {
        remarks.push(format!(
            "cluster {name} keeps its ports, which begin at {}, not at {asked}",
            spec.base_port
        ));
    }
    if (!request.settings.is_empty() && request.settings != spec.settings)
        || (!request.flags.is_empty() && request.flags != spec.flags)
        || (!request.access.is_empty() && request.access != spec.access)
    {
        remarks.push(format!(
            "cluster {name} keeps the settings it was created with: for others, choose another name, \
             or delete it with {}",
            advice::purge(name)
        ));
    }
    if request.ephemeral && !spec.ephemeral {
        remarks.push(format!("cluster {name} is not ephemeral: `down` will not delete it"));
    }
    remarks
}

async fn start_supervisor(
    home: &Home,
    name: &str,
    program: &Path,
) -> Result<Client, PlaygroundError> {
    let dirs = home.cluster(name);
    let log_path = dirs.supervisor_log();
    let log_start = logs::size(&log_path);
    let mut child = spawn_supervisor(home, name, program, &log_path)?;
    let deadline = Instant::now() + SUPERVISOR_TIMEOUT;
    loop {
        match Client::connect(home, name).await {
            Ok(client) => return Ok(client),
            Err(PlaygroundError::NotRunning(_) | PlaygroundError::Silent(_)) => {}
            Err(error) => return Err(error),
        }
        let ended = child.try_wait().map_err(PlaygroundError::file("wait for", program))?;
        // If another launcher was faster, its supervisor answers.
        if (ended.is_some() && !dirs.is_locked()) || Instant::now() >= deadline {
            let tail = logs::tail(&log_path, log_start, 20).unwrap_or_default();
            let said = last_message(&tail).unwrap_or_else(|| "it printed nothing".to_owned());
            return Err(PlaygroundError::Refused(format!(
                "the supervisor of cluster {name} did not start: {said} (see {})",
                log_path.display()
            )));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Starts the supervisor. It creates its own session, so that it outlives this terminal.
fn spawn_supervisor(
    home: &Home,
    name: &str,
    program: &Path,
    log_path: &Path,
) -> Result<Child, PlaygroundError> {
    let log = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(log_path)
        .map_err(PlaygroundError::file("open", log_path))?;
    let output = log.try_clone().map_err(PlaygroundError::file("open", log_path))?;
    Command::new(program)
        .args(["__supervise", name])
        .env("ETCD_TUI_HOME", home.path())
        .current_dir(home.path())
        .stdin(Stdio::null())
        .stdout(output)
        .stderr(log)
        .spawn()
        .map_err(PlaygroundError::file("run", program))
}

/// Waits a short time until every node listens on its ports or has ended.
async fn wait_listening(client: &Client) -> Result<(), PlaygroundError> {
    let deadline = Instant::now() + LISTEN_TIMEOUT;
    while Instant::now() < deadline {
        let view = client.view().await?;
        let starting = view.nodes.iter().filter(|node| node.state == NodeState::Starting);
        let mut urls = starting.flat_map(|node| [&node.client_url, &node.peer_url]);
        if urls.all(|url| is_listening(url)) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Connections to a loopback address succeed or fail at once.
fn is_listening(url: &str) -> bool {
    url.strip_prefix("http://").is_some_and(|address| std::net::TcpStream::connect(address).is_ok())
}

/// Waits until every node serves. The error gives the reason for each that does not.
pub async fn wait_ready(client: &Client) -> Result<ClusterView, PlaygroundError> {
    let view = wait_until(client, |view| !may_change(view)).await?;
    if view.all_running() { Ok(view) } else { Err(PlaygroundError::Refused(not_ready(&view))) }
}

/// Waits until the cluster has a quorum, or until waiting cannot help. Does not wait for nodes that are
/// down.
pub async fn wait_quorum(client: &Client) -> Result<ClusterView, PlaygroundError> {
    wait_until(client, |view| view.has_quorum() || !may_change(view)).await
}

async fn wait_until(
    client: &Client,
    done: impl Fn(&ClusterView) -> bool,
) -> Result<ClusterView, PlaygroundError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let view = client.view().await?;
        if done(&view) || Instant::now() >= deadline {
            return Ok(view);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Whether starting nodes can still become ready, which takes a quorum of running nodes.
fn may_change(view: &ClusterView) -> bool {
    let live = view.nodes.iter().filter(|node| node.state.is_live()).count();
    let starting = view.nodes.iter().any(|node| node.state == NodeState::Starting);
    starting && live >= quorum(view.nodes.len())
}

fn not_ready(view: &ClusterView) -> String {
    let has_ended = |node: &&NodeView| !node.state.is_live();
    let any_ended = view.nodes.iter().any(|node| has_ended(&node));
    // If nodes have ended, the others only wait for them.
    let waiting = view.nodes.iter().filter(|node| node.state != NodeState::Running);
    let waiting = waiting.filter(|node| !any_ended || has_ended(node));
    let sentences = waiting.map(|node| {
        let reason = node.why.clone().unwrap_or_else(|| {
            let tail = logs::tail(Path::new(&node.log_path), 0, 50).unwrap_or_default();
            let said = last_message(&tail).unwrap_or_else(|| "nothing".to_owned());
            format!("its last log line: {said}")
        });
        format!("{} is {}: {reason}", node.name, node.state.as_str())
    });
    let sentences: Vec<String> = sentences.collect();
    format!(
        "cluster {} is not ready: {} ({} shows more, {} stops it)",
        view.cluster,
        sentences.join("; "),
        advice::logs(&view.cluster),
        advice::down(&view.cluster)
    )
}

/// Stops a cluster, and deletes it if it is ephemeral or with `purge`. Returns what was done.
pub async fn down(
    home: &Home,
    name: &str,
    now: bool,
    purge: bool,
) -> Result<Vec<String>, PlaygroundError> {
    ClusterSpec::check_name(name)?;
    let dirs = home.cluster(name);
    if !dirs.exists() {
        return Err(PlaygroundError::UnknownCluster(name.to_owned()));
    }
    if purge && let Err(later @ PlaygroundError::LaterFormat(_)) = ClusterSpec::load(&dirs.spec()) {
        return Err(later);
    }
    let mut said = match connect_once_it_listens(home, name).await {
        Ok(client) => client.perform(Request::Down { now }).await?,
        Err(PlaygroundError::NotRunning(_)) => vec![format!("cluster {name} was not running")],
        Err(PlaygroundError::Silent(_) | PlaygroundError::Protocol(_)) if now => {
            supervisor::end_by_force(&dirs).map_err(PlaygroundError::UnprovenSupervisor)?;
            vec![format!("the supervisor of cluster {name} did not respond and was killed")]
        }
        Err(error) => return Err(error),
    };
    if !dirs.wait_unlocked(DOWN_TIMEOUT).await {
        return Err(PlaygroundError::Silent(name.to_owned()));
    }
    // A damaged plan must not prevent `purge`.
    let ephemeral = ClusterSpec::load(&dirs.spec()).is_ok_and(|spec| spec.ephemeral);
    if purge || ephemeral {
        let _launcher = home.lock_ports()?;
        dirs.delete()?;
        said.push(format!("the data of cluster {name} is deleted"));
    }
    Ok(said)
}

/// Retries for a moment: a new supervisor holds the lock before it listens.
async fn connect_once_it_listens(home: &Home, name: &str) -> Result<Client, PlaygroundError> {
    let deadline = Instant::now() + LISTEN_TIMEOUT;
    loop {
        match Client::connect(home, name).await {
            Err(PlaygroundError::Silent(_)) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            client => return client,
        }
    }
}

/// The state of a cluster, with or without a supervisor.
pub async fn view(home: &Home, name: &str) -> Result<ClusterView, PlaygroundError> {
    ClusterSpec::check_name(name)?;
    match Client::connect(home, name).await {
        Ok(client) => client.view().await,
        Err(PlaygroundError::NotRunning(_)) => stopped_view(home, name),
        Err(error) => Err(error),
    }
}

fn stopped_view(home: &Home, name: &str) -> Result<ClusterView, PlaygroundError> {
    let dirs = home.cluster(name);
    let spec = ClusterSpec::load(&dirs.spec())?;
    let known = supervisor::known_member_ids(&dirs);
    let mut nodes = Nodes::of(name);
    for node in &spec.nodes {
        nodes.enroll(Identity {
            name: node.name.clone(),
            client_url: node.client_url(),
            peer_url: node.peer_url(),
            log_path: dirs.log(&node.name).display().to_string(),
            member_id: known(&node.name),
        });
    }
    Ok(nodes.view(&spec, Duration::ZERO))
}

/// A row of `ls`.
#[derive(Clone, Debug, Serialize)]
#[allow(missing_docs, reason = "the fields are the columns of `ls`")]
pub struct Listed {
    pub cluster: String,
    pub engine: String,
    pub state: &'static str,
    pub health: Option<health::State>,
    pub reason: Option<String>,
    pub nodes: usize,
    pub running: usize,
    pub endpoints: Vec<String>,
    pub directory: String,
}

/// All clusters, sorted by name.
pub async fn list(home: &Home) -> Result<Vec<Listed>, PlaygroundError> {
    let mut listed = Vec::new();
    for name in home.cluster_names()? {
        let dirs = home.cluster(&name);
        let online = match Client::connect(home, &name).await {
            Ok(client) => client.view().await.ok(),
            Err(_) => None,
        };
        let state = match (&online, dirs.is_locked()) {
            (Some(_), _) => "running",
            (None, true) => "silent",
            (None, false) => "stopped",
        };
        let health = online.as_ref().map(|view| view.health);
        let reason = online.as_ref().map(|view| view.reason.clone());
        let view = match online {
            Some(view) => Ok(view),
            None => stopped_view(home, &name),
        };
        listed.push(match view {
            Ok(view) => Listed {
                state,
                health,
                reason,
                nodes: view.nodes.len(),
                running: view.nodes.iter().filter(|it| it.state == NodeState::Running).count(),
                endpoints: view.endpoints(),
                engine: view.engine,
                cluster: name,
                directory: dirs.path().display().to_string(),
            },
            Err(error) => Listed {
                engine: String::new(),
                state: match error {
                    PlaygroundError::LaterFormat(_) => "later-release",
                    _ => "damaged",
                },
                health: None,
                reason: None,
                nodes: 0,
                running: 0,
                endpoints: Vec::new(),
                cluster: name,
                directory: dirs.path().display().to_string(),
            },
        });
    }
    Ok(listed)
}

/// Moves the calling process to its own session, so that closing a terminal does not end it.
pub fn detach() {
    // Fails only if the process is the leader of a process group already.
    let _ = nix::unistd::setsid();
}

#[cfg(test)]
mod tests {
    use protocol::{
        Reply,
        request::{Call, Message},
    };

    use super::*;
    use crate::socket;

    fn request(name: &str) -> UpRequest {
        UpRequest { name: name.to_owned(), ..UpRequest::default() }
    }

    #[test]
    fn a_cluster_is_planned_once() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        let dirs = home.cluster("a");
        assert!(create(&home, &dirs, &request("a"), None).unwrap());
        let plan = ClusterSpec::load(&dirs.spec()).unwrap();
        assert!(!create(&home, &dirs, &request("a"), None).unwrap());
        assert_eq!(ClusterSpec::load(&dirs.spec()).unwrap(), plan);
        assert_eq!(plan.nodes.len(), NODES_DEFAULT);
    }

    #[test]
    fn stopped_clusters_keep_their_ports_and_tokens_differ() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        for name in ["a", "b"] {
            create(&home, &home.cluster(name), &request(name), None).unwrap();
        }
        let load = |name: &str| ClusterSpec::load(&home.cluster(name).spec()).unwrap();
        assert!(load("a").base_port.abs_diff(load("b").base_port) >= ports::BLOCK);
        home.cluster("a").delete().unwrap();
        let token = |name: &str| load(name).token.split_once('-').unwrap().1.to_owned();
        create(&home, &home.cluster("a"), &request("a"), None).unwrap();
        assert_ne!(token("a"), token("b"));
    }

    #[test]
    fn a_request_that_differs_from_the_cluster_is_remarked_on() {
        let spec = ClusterSpec::new("a", 3, 23790, 1, false);
        assert!(remarks(&spec, &request("a")).is_empty());
        let same = UpRequest { nodes: Some(3), base_port: Some(23790), ..request("a") };
        assert!(remarks(&spec, &same).is_empty());
        let other =
            UpRequest { nodes: Some(5), base_port: Some(24000), ephemeral: true, ..request("a") };
        let remarks = remarks(&spec, &other);
        assert_eq!(remarks.len(), 3);
        assert!(remarks[0].contains("`etcd-tui grow a --nodes 5`"), "{}", remarks[0]);
    }

    #[tokio::test]
    async fn a_supervisor_that_does_not_listen_yet_is_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        let dirs = home.cluster("a");
        create(&home, &dirs, &request("a"), None).unwrap();
        let lock = dirs.try_lock().unwrap();
        assert!(matches!(Client::connect(&home, "a").await, Err(PlaygroundError::Silent(_))));

        let supervisor = async {
            // When it is polled, `down` has found no supervisor.
            let listener = tokio::net::UnixListener::bind(dirs.socket().unwrap()).unwrap();
            let (read, mut write) = listener.accept().await.unwrap().0.into_split();
            let hello = Message::Hello { version: 4, newest: None, pid: 1 };
            socket::write_line(&mut write, &hello).await.unwrap();
            let call = socket::LineReader::new(read).next::<Call>().await.unwrap().unwrap();
            let result = Ok(Reply::Done(vec!["it is down".to_owned()]));
            socket::write_line(&mut write, &Message::Answer { id: call.id, result }).await.unwrap();
            drop(lock);
            call.request
        };
        let (said, asked) = tokio::time::timeout(DOWN_TIMEOUT / 4, async {
            tokio::join!(down(&home, "a", true, false), supervisor)
        })
        .await
        .expect("an end");
        assert_eq!(said.unwrap(), ["it is down"]);
        assert!(matches!(asked, Request::Down { now: true }));
    }

    #[tokio::test]
    async fn a_stopped_cluster_is_seen_as_stopped() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        create(&home, &home.cluster("a"), &request("a"), None).unwrap();
        let view = view(&home, "a").await.unwrap();
        assert!(view.nodes.iter().all(|node| node.state == NodeState::Stopped));
        assert_eq!(view.health, health::State::NoQuorum);
        let listed = list(&home).await.unwrap();
        assert_eq!((listed[0].state, listed[0].nodes), ("stopped", 3));
        assert!(matches!(
            super::view(&home, "b").await.unwrap_err(),
            PlaygroundError::UnknownCluster(_)
        ));
    }
}
