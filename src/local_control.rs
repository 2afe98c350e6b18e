//! Lets plans work on the nodes of a local cluster, through its supervisor.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use hosts::{Control, Error, Launch, Member, Outcome, Process, Ran, Runs, Site, Task};
use playground::spec::ClusterSpec;
use playground::{Client, Home, PlaygroundError, engine};
use protocol::{NodeAction, NodeState, NodeView, Request};

const LOOK_EVERY: Duration = Duration::from_millis(500);

pub struct LocalControl {
    home: Home,
    client: Client,
    sites: Mutex<Vec<Site>>,
}

/// Follows the nodes of a running cluster, as long as the result is used.
pub async fn start(home: &Home, cluster: &str) -> Result<Arc<LocalControl>, PlaygroundError> {
    let client = Client::connect(home, cluster).await?;
    let control = Arc::new(LocalControl { home: home.clone(), client, sites: Mutex::default() });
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

impl LocalControl {
    async fn look(&self) -> Result<(), PlaygroundError> {
        let (view, dirs) = (self.client.view().await?, self.home.cluster(&self.client.cluster));
        let spec = ClusterSpec::load(&dirs.spec())?;
        let site = |node: &NodeView| {
            let mut words =
                engine::command::command(&spec, spec.node(&node.name)?, &dirs, 0, None).shown;
            let program = words.drain(..1).collect();
            let member = Member {
                id: node.member_id.unwrap_or(0),
                name: node.name.clone(),
                peer_urls: vec![node.peer_url.clone()],
                client_urls: vec![node.client_url.clone()],
                is_learner: false,
            };
            let is_paused = node.state == NodeState::Paused;
            let process =
                node.pid.map(|pid| Process { pid: Some(pid), is_paused, ..Process::default() });
            let runs = Runs::Supervised { cluster: view.cluster.clone() };
            Some(Site::new(
                member,
                runs,
                Launch { program, arguments: words, ..Launch::default() },
                process,
            ))
        };
        *self.sites.lock().unwrap_or_else(PoisonError::into_inner) =
            view.nodes.iter().filter_map(site).collect();
        Ok(())
    }

    async fn carry_out(&self, site: &Site, task: Task) -> Result<Outcome, Error> {
        let (node, failed) =
            (site.name.clone(), |error: PlaygroundError| Error::Failed(error.to_string()));
        let action = match task {
            Task::Act(action) => action,
            Task::CheckProgram(_) if site.launch.program == "node" => {
                let why = "it runs the builtin engine: rehearse an upgrade on a cluster of `up --engine etcd`";
                return Err(Error::Refused(why.to_owned()));
            }
            Task::CheckProgram(program) => return hosts::check_program_here(site, &program).await,
            Task::Upgrade(program) => {
                self.client
                    .perform(Request::SetProgram { node: node.clone(), program: program.into() })
                    .await
                    .map_err(failed)?;
                NodeAction::Restart
            }
            _ => {
                return Err(Error::Refused(
                    "the supervisor of a local cluster has its own way".to_owned(),
                ));
            }
        };
        self.client.act(action, &node).await.map_err(failed)?;
        self.look().await.map_err(failed).map(|()| Outcome::Done)
    }
}

impl Control for LocalControl {
    fn sites(&self) -> Vec<Site> {
        self.sites.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The supervisor knows them.
    fn expect(self: Arc<Self>, _members: Vec<Member>) {}

    fn perform(self: Arc<Self>, name: String, task: Task) -> BoxFuture<'static, Ran> {
        Box::pin(async move {
            let site = self.sites().into_iter().find(|site| site.name == name).unwrap_or_default();
            Ran {
                commands: hosts::commands(&site, &task),
                outcome: self.carry_out(&site, task).await,
            }
        })
    }
}
