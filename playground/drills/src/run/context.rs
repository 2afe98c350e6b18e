//! The context of the steps of a drill: the cluster, connections to its members, its state at the
//! beginning, and the nodes that steps have named. No lock is held across an await.

use super::Supervisor;
use crate::program::{Program, Shell, judge::Case};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use playground::logs;
use protocol::selector::{Eligible, Selector};
use protocol::{ClusterView, NodeState, NodeView};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::applications::Application;
use crate::format::{Drill, WorkloadSettings};
use crate::workload::{Clock, Target};

/// The state of the cluster at the beginning of the drill.
#[derive(Clone, Debug, Default)]
pub struct InitialState {
    pub leader: Option<String>,
    pub term: u64,
    pub nodes: usize,
    pub members: Vec<String>,
    pub cluster_id: Option<u64>,
    pub member_ids: BTreeMap<String, u64>,
    /// Size of each node's log file.
    pub log_ends: BTreeMap<String, u64>,
}

/// The context of a drill.
pub struct Context {
    pub client: Arc<dyn Supervisor>,
    /// For all time limits.
    pub clock: Clock,
    /// Time limit of a request.
    pub timeout: Duration,
    /// What precedes the keys that steps and conditions name.
    pub key_prefix: &'static str,
    pub beginning: InitialState,
    /// The nodes behind the names that steps have assigned.
    pub aliases: Mutex<BTreeMap<String, Vec<String>>>,
    /// The highest revision that a step has received.
    pub revision: Mutex<i64>,
    /// The application that uses the cluster in addition to the load.
    pub uses: OnceLock<Application>,
    pub program: OnceLock<Arc<Program>>,
    /// `None` on a remote cluster.
    pub shell: Option<Shell>,
    targets: Mutex<BTreeMap<String, Target>>,
    random: Mutex<StdRng>,
}

impl Context {
    /// Records the state of a cluster that is ready.
    pub fn new(client: Arc<dyn Supervisor>, drill: &Drill, view: &ClusterView, seed: u64) -> Self {
        let size = |node: &NodeView| (node.name.clone(), logs::size(Path::new(&node.log_path)));
        let id = |node: &NodeView| Some((node.name.clone(), node.member_id?));
        let beginning = InitialState {
            leader: view.running_leader().map(|node| node.name.clone()),
            term: view.term(),
            nodes: view.nodes.len(),
            members: members(view),
            cluster_id: view.running_leader().and_then(|node| node.cluster_id),
            member_ids: view.nodes.iter().filter_map(id).collect(),
            log_ends: view.nodes.iter().map(size).collect(),
        };
        Self {
            clock: Clock::start(),
            timeout: drill.workload.timeout.0,
            key_prefix: if drill.real_keys { "" } else { super::member_api::PREFIX },
            beginning,
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            ..Self::without_drill(client)
        }
    }

    /// For conditions about the user's own keys, and about the whole logs.
    pub fn without_drill(client: Arc<dyn Supervisor>) -> Self {
        Self {
            client,
            clock: Clock::default(),
            timeout: WorkloadSettings::default().timeout.0,
            key_prefix: "",
            beginning: InitialState::default(),
            aliases: Mutex::default(),
            revision: Mutex::default(),
            uses: OnceLock::new(),
            program: OnceLock::new(),
            shell: None,
            targets: Mutex::default(),
            random: Mutex::new(StdRng::seed_from_u64(0)),
        }
    }

    /// A connection to a member, which is kept.
    pub fn target(&self, node: &NodeView) -> Result<Target, String> {
        if let Some(target) = self.targets.lock().get(&node.name) {
            return Ok(target.clone());
        }
        let target =
            self.client.target(&node.name, &node.client_url).map_err(|it| it.to_string())?;
        self.targets.lock().insert(node.name.clone(), target.clone());
        Ok(target)
    }

    /// Remembers the revision of a write.
    pub fn note_revision(&self, revision: i64) {
        let mut known = self.revision.lock();
        *known = revision.max(*known);
    }

    /// The running application.
    pub fn application(&self) -> Result<&Application, String> {
        self.uses.get().ok_or_else(|| "no application is running".into())
    }

    /// The current state of the cluster.
    pub async fn view(&self) -> Result<ClusterView, String> {
        super::reports::view(&*self.client, &self.clock, &self.beginning).await
    }

    /// Replaces names such as `{victim}` by their nodes.
    pub fn substitute(&self, text: &str) -> String {
        self.aliases.lock().iter().fold(text.to_string(), |text, (name, nodes)| {
            text.replace(&format!("{{{name}}}"), &nodes.join(","))
        })
    }

    /// Resolves a selector in the current state.
    pub fn names(
        &self,
        text: &str,
        view: &ClusterView,
        eligible: Eligible,
    ) -> Result<Vec<String>, String> {
        let text = self.substitute(text);
        let select = |text: &str, eligible| {
            let selector = Selector::parse_for(text, &view.nodes).map_err(|error| error.0)?;
            selector.resolve(view, eligible).map_err(|refusal| refusal.text)
        };
        if text == "program" {
            let member = self.program.get().and_then(|program| program.case(Case::member));
            return member
                .map(|it| vec![it])
                .ok_or_else(|| "the program has called no member".into());
        }
        if text.split(',').all(|name| view.clients.iter().flatten().any(|it| it == name)) {
            return Ok(text.split(',').map(str::to_owned).collect());
        }
        if text == "random" {
            let running = |node: &&NodeView| node.state == NodeState::Running;
            let nodes: Vec<&NodeView> = view.nodes.iter().filter(running).collect();
            if nodes.is_empty() {
                return Err("no node is running".into());
            }
            let at = self.random.lock().random_range(0..nodes.len());
            return Ok(vec![nodes[at].name.clone()]);
        }
        if let Some(clients) = text.strip_prefix("client:") {
            let members = self.application()?.members(clients)?;
            let none = || format!("no client {clients} is bound to one member");
            return (!members.is_empty()).then_some(members).ok_or_else(none);
        }
        if let Some(list) = text.strip_prefix("not ") {
            let without = select(list, Eligible::Any)?;
            let all = view.nodes.iter().map(|node| node.name.clone());
            return Ok(all.filter(|name| !without.contains(name)).collect());
        }
        select(&text, eligible)
    }

    /// A line with this text that the node has logged since the drill began.
    pub fn logged(&self, node: &NodeView, text: &str) -> Option<String> {
        let since = self.beginning.log_ends.get(&node.name).copied().unwrap_or(0);
        let lines = logs::tail(Path::new(&node.log_path), since, usize::MAX).ok()?;
        lines.into_iter().find(|line| line.contains(text))
    }
}

/// One line for each member: name, state, role and id.
pub fn members(view: &ClusterView) -> Vec<String> {
    let line = |node: &NodeView| {
        let id = node.member_id.map_or_else(|| "-".to_owned(), |id| format!("{id:x}"));
        format!("{} {} {} {id}", node.name, node.state.as_str(), node.role.as_str())
    };
    view.nodes.iter().map(line).collect()
}
