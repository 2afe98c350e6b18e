//! Lets plans work on the nodes of a local cluster, through its supervisor.
//!
//! Invariant: the supervisor starts and stops every node. All other tasks run the scripts that remote hosts
//! get, so that a rehearsal is the real procedure.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use hosts::{
    Claim, Condition, Control, Error, Exit, Launch, Member, Outcome, Process, Ran, RecentLog, Runs,
    Site, Task,
};
use playground::spec::{ClusterSpec, NodeSpec};
use playground::{Client, Home, PlaygroundError, engine, logs};
use protocol::request::HostTask;
use protocol::{LinkFault, NodeAction, NodeState, Request};

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A stack trace of etcd may follow the line with the cause.
const LOG_LINES: usize = 200;

pub struct LocalControl {
    home: Home,
    client: Client,
    /// The nodes that a plan is about to create.
    joining: Vec<String>,
    sites: Mutex<Vec<Site>>,
}

/// Follows the nodes of a running cluster, as long as the result is used.
pub async fn start(
    home: &Home,
    cluster: &str,
    joining: Vec<String>,
) -> Result<Arc<LocalControl>, PlaygroundError> {
    let client = Client::connect(home, cluster).await?;
    let control =
        Arc::new(LocalControl { home: home.clone(), client, joining, sites: Mutex::default() });
    control.look().await?;
    let weak = Arc::downgrade(&control);
    tokio::spawn(async move {
        while let Some(control) = weak.upgrade() {
            // The next task says that the supervisor has ended.
            let _ = control.look().await;
            drop(control);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    });
    Ok(control)
}

/// Linux marks the path of a program that was replaced while it runs.
fn own_program() -> String {
    std::env::current_exe()
        .unwrap_or_default()
        .to_string_lossy()
        .trim_end_matches(" (deleted)")
        .to_owned()
}

fn working_directory(pid: u32) -> Option<String> {
    Some(os::process::working_directory(pid)?.display().to_string())
}

impl LocalControl {
    async fn look(&self) -> Result<(), PlaygroundError> {
        let (view, dirs) = (self.client.view().await?, self.home.cluster(&self.client.cluster));
        let mut spec = ClusterSpec::load(&dirs.spec())?;
        while self.joining.iter().any(|name| spec.node(name).is_none()) {
            spec.enroll(spec.plan_joining()?);
        }
        let site = |node: &NodeSpec| {
            let mut arguments = engine::command::command(&spec, node, &dirs, 0, None).shown;
            let program =
                if spec.binary_of(node).is_some() { arguments.remove(0) } else { own_program() };
            let launch = Launch {
                program,
                arguments,
                user: nix::unistd::getuid().to_string(),
                // A flag of the user's may have a relative path.
                directory: view
                    .node(&node.name)
                    .and_then(|shown| working_directory(shown.pid?))
                    .unwrap_or_default(),
                ..Launch::default()
            };
            let (shown, data) =
                (view.node(&node.name), launch.wal_dir().and_then(|it| hosts::ids_in(&it)));
            let member = Member {
                id: shown.and_then(|it| it.member_id).or(data.map(|ids| ids.member)).unwrap_or(0),
                name: node.name.clone(),
                peer_urls: vec![node.peer_url()],
                client_urls: vec![node.client_url()],
                is_learner: false,
            };
            let process = shown.filter(|it| it.state.is_live()).map(|it| Process {
                pid: it.pid,
                is_paused: it.state == NodeState::Paused,
                ..Process::default()
            });
            let mut site = Site::new(
                member,
                Runs::Supervised { cluster: view.cluster.clone() },
                launch,
                process,
            );
            site.data = data;
            site
        };
        *self.sites.lock().unwrap_or_else(PoisonError::into_inner) =
            spec.nodes.iter().map(site).collect();
        Ok(())
    }

    async fn condition_with_log(&self, site: &Site) -> Result<Condition, PlaygroundError> {
        let mut condition =
            match hosts::run(site, &Task::ReadCondition { with_log: false }, None).await {
                Ok(Outcome::Condition(condition)) => condition,
                _ => Condition::default(),
            };
        let view = self.client.view().await?;
        condition.has_link_fault = view.links.iter().any(|link| {
            link.fault != LinkFault::Ok && (link.from == site.name || link.to == site.name)
        });
        if let Some(node) = view.node(&site.name).filter(|node| !node.state.is_live()) {
            let log = logs::tail(node.log_path.as_ref(), 0, LOG_LINES).unwrap_or_default();
            condition.exit = Exit::of(&log);
        }
        Ok(condition)
    }

    async fn carry_out(
        &self,
        site: &Site,
        task: Task,
        claim: Option<&Claim>,
    ) -> Result<Outcome, Error> {
        let (node, failed) =
            (|| site.name.clone(), |error: PlaygroundError| Error::Failed(error.to_string()));
        let (host, act) = (
            |task| Request::Host { node: node(), task },
            |action| Request::Act { action, selector: node() },
        );
        if matches!(task, Task::Act(NodeAction::Restart) | Task::Upgrade(_)) {
            site.start_refusal().map_or(Ok(()), |why| Err(Error::Refused(why)))?;
        }
        let requests = match task {
            Task::Act(NodeAction::Start) => vec![host(HostTask::Start)],
            Task::Act(NodeAction::Stop) => vec![host(HostTask::Stop)],
            Task::Act(action) => vec![act(action)],
            Task::MoveAside { .. } => vec![host(HostTask::Stop), host(HostTask::MoveAside)],
            Task::Forget => vec![host(HostTask::Stop), host(HostTask::Forget)],
            Task::Join { initial_cluster, .. } => vec![host(HostTask::Join(initial_cluster))],
            Task::Upgrade(program) => vec![
                Request::SetProgram { node: node(), program: program.into() },
                act(NodeAction::Restart),
            ],
            Task::NewCluster { .. } => {
                hosts::run(site, &task, claim).await?;
                vec![host(HostTask::Adopt)]
            }
            Task::ReadCondition { with_log: true } => {
                return self.condition_with_log(site).await.map(Outcome::Condition).map_err(failed);
            }
            Task::ReadRecentLog => {
                let view = self.client.view().await.map_err(failed)?;
                let path =
                    view.node(&site.name).map(|node| node.log_path.clone()).unwrap_or_default();
                let lines = logs::tail(path.as_ref(), 0, RecentLog::LINES)
                    .map_err(|error| Error::Failed(error.to_string()))?;
                return Ok(Outcome::RecentLog(RecentLog::of(&lines)));
            }
            Task::CheckProgram(_) if site.launch.is_ours() => {
                let why = "it runs the builtin engine: rehearse an upgrade on a cluster of `up --engine etcd`";
                return Err(Error::Refused(why.to_owned()));
            }
            _ => return hosts::run(site, &task, claim).await,
        };
        for request in requests {
            self.client.perform(request).await.map_err(failed)?;
        }
        self.look().await.map_err(failed).map(|()| Outcome::Done)
    }
}

impl Control for LocalControl {
    fn sites(&self) -> Vec<Site> {
        self.sites.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The supervisor knows them.
    fn expect(self: Arc<Self>, _members: Vec<Member>) {}

    fn directory(&self) -> Option<std::path::PathBuf> {
        Some(self.home.cluster(&self.client.cluster).path().to_owned())
    }

    fn inspect(self: Arc<Self>) -> BoxFuture<'static, Vec<Site>> {
        Box::pin(async move {
            let seen = self.look().await.map_err(|why| why.to_string());
            let mut sites = self.sites();
            sites.iter_mut().for_each(|site| site.seen = Some(seen.clone()));
            sites
        })
    }

    fn perform(
        self: Arc<Self>,
        name: String,
        task: Task,
        claim: Option<Claim>,
    ) -> BoxFuture<'static, Ran> {
        Box::pin(async move {
            let site = self.sites().into_iter().find(|site| site.name == name).unwrap_or_default();
            Ran {
                commands: hosts::commands(&site, &task),
                outcome: self.carry_out(&site, task, claim.as_ref()).await,
            }
        })
    }
}
