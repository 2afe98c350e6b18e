//! The supervisor of a remote cluster: it answers the requests of a local one, through the members' hosts.
//!
//! It lives in the program that uses it, and nothing depends on it: a member runs on without it.
//!
//! Invariant: a request is refused as a whole before any member is touched.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::Credentials;
use futures::future::try_join_all;
use hosts::{Control as _, ControlKind, Fleet, Mirror, Site};
use parking_lot::Mutex;
use protocol::selector::{Eligible, Selector};
use protocol::view::Operation;
use protocol::{ClusterView, NodeAction, NodeState, NodeView, Refusal, Request, Role};
use text::order::Order as _;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::cluster::Cluster;
use crate::maintenance::member_list::Search;
use crate::observer::Observer;
use crate::plan_run::{Operator, PlanRun};
use crate::plans::{Argument, Consent, PlanError, PlanKind, READY_WITHIN_MS};
use crate::session::ClusterSession;
use crate::time::Clock;

/// How long the first look at the members may take.
const SURVEY_WITHIN: Duration = Duration::from_secs(12);

/// How long a started member is given to find a quorum, or to show that it ends again.
const SETTLES_WITHIN: Duration = Duration::from_secs(6);
const LOOK_EVERY: Duration = Duration::from_millis(500);
const PLAN_POLL_EVERY: Duration = Duration::from_millis(500);

pub struct Remote {
    pub fleet: Arc<Fleet>,
    /// Its journal and its means; the pool is that of the observer.
    pub context: ClusterSession,
    endpoints: Vec<String>,
    cluster: watch::Receiver<Cluster>,
    clock: Clock,
    operation: Mutex<Option<Operation>>,
    /// `None` until logs are wanted.
    mirrors: Mutex<Option<HashMap<String, Mirror>>>,
    _observing: JoinSet<()>,
}

/// The UI or a drill, which cannot prompt in the middle of a request.
struct Requester<'a> {
    remote: &'a Remote,
    title: Option<String>,
    outage: Option<&'a [String]>,
}

impl Operator for Requester<'_> {
    fn consent(&self) -> Consent {
        self.outage.map_or(Consent::None, |absent| Consent::OutageWithout(absent.to_vec()))
    }

    fn progress(&mut self, text: &str, _is_users_turn: bool) {
        if let Some(title) = self.title.clone() {
            *self.remote.operation.lock() = Some(Operation { title, step: text.to_owned() });
        }
    }
}

fn refuse(text: impl Into<String>) -> Refusal {
    Refusal { usage: false, text: text.into() }
}

async fn observe(mut observer: Observer, fleet: Arc<Fleet>, cluster: watch::Sender<Cluster>) {
    let mut changes = fleet.changes();
    let mut is_seeded = false;
    let answering =
        |it: &Cluster| it.endpoints.iter().map(|it| it.answers()).collect::<Vec<bool>>();
    loop {
        let before = answering(&observer.cluster);
        tokio::select! {
            _ = observer.next() => {}
            _ = changes.changed() => observer.take_sites(),
        }
        if observer.cluster.rounds > 1 && before != answering(&observer.cluster) {
            fleet.look_again();
        }
        if observer.cluster.unreachable().is_some()
            && observer.cluster.sites.is_empty()
            && !is_seeded
        {
            fleet.seed(&observer.cluster.given).await;
            observer.take_sites();
            is_seeded = true;
        }
        cluster.send_replace(observer.cluster.clone());
    }
}

impl Remote {
    /// Begins to poll members and hosts. `context` gets the observer's pool and the fleet.
    pub fn start(
        fleet: Arc<Fleet>,
        endpoints: Vec<String>,
        mut context: ClusterSession,
        every: Duration,
    ) -> Arc<Self> {
        // The memory of the hosts, which stands in for a missing one, is about to change.
        context.remember(&Cluster::default(), false);
        if context.saved_plans().is_empty() {
            fleet.settle_names();
        }
        let mut observer =
            Observer::start(endpoints.clone(), context.pool.credentials().clone(), every);
        observer.follows_any = true;
        observer.guards = Some(context.clone());
        observer.control_by(fleet.clone(), &context.cluster);
        context.pool = observer.pool.clone();
        context.means.control = Some(fleet.clone());
        fleet.await_sites(
            &context.saved_plans().iter().flat_map(|it| it.choices.names()).collect::<Vec<_>>(),
        );
        fleet.watch();
        let (sender, cluster) = watch::channel(observer.cluster.clone());
        let clock = observer.clock;
        let mut observing = JoinSet::new();
        observing.spawn(observe(observer, fleet.clone(), sender));
        let (operation, mirrors) = (Mutex::default(), Mutex::default());
        Arc::new(Self {
            fleet,
            context,
            endpoints,
            cluster,
            clock,
            operation,
            mirrors,
            _observing: observing,
        })
    }

    pub fn credentials(&self) -> &Credentials {
        self.context.pool.credentials()
    }

    /// Waits until each member and each host was asked once.
    pub async fn survey(&self) {
        let mut cluster = self.cluster.clone();
        let is_seen = |site: &Site| !site.is_watched() || site.seen.is_some();
        let are_seen = |it: &Cluster| it.sites.iter().all(is_seen);
        let is_done = |it: &Cluster| it.is_surveyed() && are_seen(it);
        let _ = timeout(SURVEY_WITHIN, async { drop(cluster.wait_for(is_done).await) }).await;
        // A host that is gone fails sooner. A busy one that was not waited for would count as gone.
        let _ =
            timeout(2 * hosts::host_timeout(), async { drop(cluster.wait_for(are_seen).await) })
                .await;
        self.context.remember(&self.cluster.borrow(), false);
    }

    /// If no known member responds: reads the member list on the hosts. The cluster may have grown since
    /// this machine last saw it.
    pub async fn search_members(&self) {
        let cluster = self.cluster();
        let is_recovering =
            self.context.saved_plans().iter().any(|plan| plan.choices.recovery().is_some());
        if !cluster.members.is_empty() || cluster.refusal().is_some() || is_recovering {
            return;
        }
        let mut wanted = cluster.witnesses();
        wanted.search = Search::Everywhere { snapshot: None };
        if self.context.inspect(wanted).await.has_quorum() {
            let mut changes = self.cluster.clone();
            let is_listed = |cluster: &Cluster| !cluster.members.is_empty();
            let _ = timeout(SURVEY_WITHIN, async { drop(changes.wait_for(is_listed).await) }).await;
            self.survey().await;
        }
    }

    /// Takes former members with these names into the view, and looks at their hosts.
    pub async fn await_members(&self, names: &[String]) {
        self.fleet.await_sites(names);
        self.fleet.watch();
        let sites = self.fleet.sites();
        let unseen = sites.iter().filter(|site| site.is_awaited && site.seen.is_none());
        // Hosts that are gone time out together. The sites keep the failures.
        let looks = Vec::from_iter(unseen.map(|site| self.fleet.look(&site.name, false)));
        futures::future::join_all(looks).await;
    }

    /// The cluster as last observed.
    pub fn cluster(&self) -> Cluster {
        let mut cluster = self.cluster.borrow().clone();
        cluster.sites = self.fleet.sites();
        cluster.view = cluster.view_of_hosts(&self.context.cluster);
        cluster.view.operation.clone_from(&self.operation.lock());
        if let Some(mirrors) = &mut *self.mirrors.lock() {
            for node in &mut cluster.view.nodes {
                if !mirrors.contains_key(&node.name) {
                    mirrors.extend(
                        self.fleet.mirror(&node.name).ok().map(|it| (node.name.clone(), it)),
                    );
                }
                node.log_path = mirrors.get(&node.name).map(Mirror::path).unwrap_or_default();
            }
        }
        cluster
    }

    pub fn view(&self) -> ClusterView {
        self.cluster().judged_view()
    }

    /// From now on, each node of a view has the path of a copy of its log.
    pub fn mirror_logs(&self) {
        self.mirrors.lock().get_or_insert_default();
    }

    /// The nodes that an action would be applied to, if it can be applied to all of them.
    pub fn select(&self, action: NodeAction, selector: &str) -> Result<Vec<NodeView>, Refusal> {
        let view = self.view();
        let names = Selector::parse_for(selector, &view.nodes)?
            .resolve(&view, Eligible::for_action(action))?;
        let mut nodes: Vec<NodeView> =
            view.nodes.into_iter().filter(|it| names.contains(&it.name)).collect();
        nodes.order_by_key(|node| node.role == Role::Leader);
        for node in &nodes {
            let state = node.state.as_str();
            let misfit = match (action, node.state) {
                // The start script of a chart may add it again.
                (NodeAction::Start | NodeAction::Restart, NodeState::Removed)
                    if node.pod().is_none() =>
                {
                    "it was removed from the cluster: replace it".to_owned()
                }
                // The kubelet starts a crashed pod again, and a wipe stops it itself.
                (NodeAction::Stop, NodeState::Exited | NodeState::Removed)
                | (NodeAction::Wipe, _)
                    if node.pod().is_some() =>
                {
                    String::new()
                }
                (NodeAction::Start | NodeAction::Wipe, it) if it.is_live() => {
                    format!("it is {state}")
                }
                (NodeAction::Kill | NodeAction::Stop | NodeAction::Pause, it) if !it.is_live() => {
                    format!("it is {state}")
                }
                (NodeAction::Resume, it) if it != NodeState::Paused => format!("it is {state}"),
                _ => String::new(),
            };
            if let Some(why) =
                node.refusal(action.as_str()).or(Some(&misfit).filter(|it| !it.is_empty()))
            {
                return Err(refuse(format!("cannot {} {}: {why}", action.as_str(), node.name)));
            }
        }
        Ok(nodes)
    }

    /// Answers when the request has taken effect, with a sentence for each node.
    /// With `outage`, the user has accepted that writes stop, knowing these voters to be absent.
    pub async fn perform(
        &self,
        request: Request,
        outage: Option<&[String]>,
    ) -> Result<Vec<String>, Refusal> {
        let mut said = Vec::new();
        match request {
            Request::Act { action, selector } => {
                let mut requester = Requester { remote: self, title: None, outage };
                said = self.act(action, &self.select(action, &selector)?, &mut requester).await?;
            }
            Request::Replace { selector } => {
                let view = self.view();
                for name in
                    Selector::parse_for(&selector, &view.nodes)?.resolve(&view, Eligible::Any)?
                {
                    said.push(
                        self.replace(view.node(&name).unwrap_or(&NodeView::default())).await?,
                    );
                }
            }
            _ => return Err(refuse("only the supervisor of a local cluster does that")),
        }
        Ok(said)
    }

    /// Follows what this supervisor observes.
    pub fn observer(&self) -> Observer {
        Observer::mirror(self.cluster.clone(), self.context.pool.clone(), self.clock)
    }

    /// The plan of an action on these nodes.
    pub async fn action(
        &self,
        action: NodeAction,
        nodes: &[NodeView],
    ) -> Result<PlanRun, PlanError> {
        let kind = PlanKind::Act(action, nodes.iter().map(|node| node.name.clone()).collect());
        PlanRun::new(self.observer(), self.context.clone(), &kind, None).await
    }

    /// Runs that plan. The lock is held until started members serve.
    pub async fn act(
        &self,
        action: NodeAction,
        nodes: &[NodeView],
        operator: &mut dyn Operator,
    ) -> Result<Vec<String>, Refusal> {
        let mut plan = self.action(action, nodes).await.map_err(|why| refuse(why.to_string()))?;
        let acted = async {
            let mut said = Vec::new();
            while let Some(index) = plan.run_step(operator).await {
                if let Some(step) = plan.shortfall() {
                    return Err(refuse(format!("cannot {}: {}", step.title, step.text)));
                }
                let done =
                    if action == NodeAction::Restart { &nodes[index..=index] } else { nodes };
                said.extend(
                    try_join_all(done.iter().map(|node| self.outcome(action, node))).await?,
                );
            }
            Ok(said)
        };
        let acted = acted.await;
        plan.close().await;
        acted
    }

    async fn outcome(&self, action: NodeAction, node: &NodeView) -> Result<String, Refusal> {
        let name = &node.name;
        let was = if node.role == Role::Leader { " (it was the leader)" } else { "" };
        let is_pod = self
            .cluster()
            .site(name)
            .and_then(|it| it.runs.as_ref())
            .is_some_and(|it| it.kind() == ControlKind::Pod);
        Ok(match action {
            NodeAction::Kill if is_pod => {
                format!("{name} is killed{was}; Kubernetes starts it again")
            }
            NodeAction::Kill => format!("{name} is killed{was}"),
            NodeAction::Stop => format!("{name} is stopped{was}"),
            NodeAction::Pause => format!("{name} is paused{was}"),
            NodeAction::Resume => format!("{name} is resumed"),
            NodeAction::Wipe if is_pod => format!(
                "{name} is stopped, and its data is moved aside, to etcd-tui-wiped-TIME on its volume"
            ),
            NodeAction::Wipe => {
                format!("the data of {name} is moved aside, to etcd-tui-wiped in its directory")
            }
            NodeAction::Start | NodeAction::Restart => self.await_ready(name).await?,
        })
    }

    /// Waits until a member that was started serves, or runs while no quorum is possible.
    async fn await_ready(&self, name: &str) -> Result<String, Refusal> {
        let (began, mut changes) = (Instant::now(), self.cluster.clone());
        let first_round = self.cluster.borrow().rounds + 1;
        let mut limit = hosts::host_timeout();
        while began.elapsed() < limit {
            let site = self.fleet.look(name, false).await.map_err(|why| refuse(why.to_string()))?;
            if let Some(pod) = &site.pod {
                limit = limit.max(Duration::from_millis(READY_WITHIN_MS));
                pod.failure_to_start(began.elapsed()).map_or(Ok(()), |why| Err(refuse(why)))?;
            }
            let cluster = self.cluster();
            // An alarm fails the usual readiness probes.
            let is_ready =
                site.pod.as_ref().is_none_or(|pod| pod.is_ready || !cluster.alarms.is_empty());
            let row = cluster
                .row(name)
                .filter(|row| row.failure.is_none() && cluster.rounds > first_round);
            let running =
                cluster.nodes().iter().filter(|node| node.state == NodeState::Running).count();
            let is_slow_to_appear = site
                .runs
                .as_ref()
                .is_some_and(|it| matches!(it.kind(), ControlKind::Pod | ControlKind::StaticPod));
            match (&site.process, began.elapsed() > SETTLES_WITHIN) {
                (Some(_), _)
                    if is_ready && row.is_some_and(|row| row.serves(true) && !row.leaderless()) =>
                {
                    return Ok(format!("{name} is ready"));
                }
                (Some(_), true) if running < cluster.voters().quorum() => {
                    return Ok(format!("{name} runs, and waits for a quorum"));
                }
                (None, true) if !is_slow_to_appear && !site.launch.owner.is_starting => {
                    let cause = site.cause.as_deref().unwrap_or("see its log");
                    return Err(refuse(format!("{name} has exited after its start: {cause}")));
                }
                _ => drop(
                    timeout(LOOK_EVERY, async {
                        drop(changes.wait_for(|it| it.rounds > cluster.rounds).await)
                    })
                    .await,
                ),
            }
        }
        if let Some(trouble) =
            self.cluster().site(name).and_then(|site| site.pod.as_ref()?.trouble())
        {
            return Err(refuse(format!(
                "{} s after its start, the pod of {name} {trouble}: see its log",
                limit.as_secs()
            )));
        }
        Err(refuse(format!(
            "{name} does not serve {} s after its start: {}",
            limit.as_secs(),
            self.cluster().site(name).and_then(|it| it.cause.as_deref()).unwrap_or("see its log")
        )))
    }

    /// A plan on this cluster, with an observer of its own. With `is_anew`, one that was interrupted
    /// does not go on.
    pub async fn plan(
        &self,
        kind: &PlanKind,
        argument: Option<Argument>,
        is_anew: bool,
    ) -> Result<PlanRun, PlanError> {
        // A recovery searches in its own steps.
        if *kind != PlanKind::Recover {
            self.search_members().await;
        }
        let mut observer =
            Observer::start(self.endpoints.clone(), self.credentials().clone(), PLAN_POLL_EVERY);
        observer.guards = Some(self.context.clone());
        observer.control_by(self.fleet.clone(), &self.context.cluster);
        PlanRun::open(observer, self.context.clone(), kind, argument, is_anew).await
    }

    async fn replace(&self, node: &NodeView) -> Result<String, Refusal> {
        let name = &node.name;
        if let Some(why) = node.refusal("replace") {
            return Err(refuse(format!("cannot replace {name}: {why}")));
        }
        let kind = PlanKind::Replace(node.member_id.unwrap_or(0));
        self.run(&kind, format!("replacing {name}")).await.map(|()| format!("{name} is replaced"))
    }

    /// Runs a plan to its end, and accepts no risk.
    pub async fn run(&self, kind: &PlanKind, title: String) -> Result<(), Refusal> {
        let mut plan = self.plan(kind, None, false).await.map_err(|why| refuse(why.to_string()))?;
        plan.run(&mut Requester { remote: self, title: Some(title), outage: None }).await;
        *self.operation.lock() = None;
        plan.shortfall()
            .map_or(Ok(()), |step| Err(refuse(format!("{}: {}", step.label, step.text))))
    }
}
