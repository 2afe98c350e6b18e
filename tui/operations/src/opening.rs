//! Turns a request into plans. [`prepare`] reads what it names, and [`resolve`] is pure.
//!
//! Invariant: the command line and the terminal UI get the same plans and warnings for the same request.

use client::Failure;
use protocol::selector::{Eligible, Selector};
use protocol::{ClusterView, NodeState, NodeView, Refusal, Role};

use crate::assessment::{Cause, assess};
use crate::cluster::Cluster;
use crate::cluster::saved_plan::{Choices, Replacement};
use crate::inventory::{Depth, Inventory, gather};
use crate::plans::{Argument, MemberPlan, NodePlan, PlanKind};
use crate::request::{Growth, PlanRequest, Recovery};
use crate::session::{Backup, CaFiles, ClusterSession, OtherCluster};

/// What was read for a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preparation {
    pub backup: Option<Backup>,
    /// Whether members of a cluster with a quorum have moved, which needs only a change of the member list.
    pub has_new_addresses: bool,
    pub ca_files: CaFiles,
}

/// A plan with the choice that replaces its own.
pub type Opening = (PlanKind, Option<Argument>);

fn may_have_new_addresses(request: &PlanRequest, polled: &Inventory) -> bool {
    matches!(request, PlanRequest::Recover(Recovery { from: None, snapshot: None, .. }))
        && polled.polls.has_quorum
        && polled.sites().any(hosts::Site::is_configured_elsewhere)
}

/// Whether [`prepare`] has anything to read.
pub fn needs_preparation(request: &PlanRequest, polled: &Inventory) -> bool {
    request.backup().is_some()
        || matches!(request, PlanRequest::Renew(_))
        || may_have_new_addresses(request, polled)
}

pub async fn prepare(
    session: &ClusterSession,
    request: &PlanRequest,
    polled: Inventory,
) -> Result<Preparation, Failure> {
    let mut preparation = Preparation::default();
    if let Some((place, state)) = request.backup() {
        let unpack = session
            .means
            .unpack_backup
            .as_ref()
            .ok_or_else(|| Failure::local("this session cannot read backups"))?;
        let known_as = session.means.known_as.clone();
        // Empty hosts are no cluster that a backup could be of.
        let is_new_site = matches!(request, PlanRequest::Restore(restore) if !restore.on.is_empty())
            && !known_as.identity.is_saved_context()
            && polled.polls.statuses().all(|status| status.revision <= 1);
        let cluster = OtherCluster {
            endpoints: session.pool.endpoints(),
            credentials: session.pool.credentials().clone(),
            known_as,
        };
        preparation.backup =
            Some(unpack(place.to_owned(), state.clone(), (!is_new_site).then_some(cluster)).await?);
    }
    if may_have_new_addresses(request, &polled) {
        let faults = assess(&gather(session, polled, Depth::Quick).await).faults;
        preparation.has_new_addresses =
            faults.iter().any(|fault| fault.cause == Cause::AddressChanged);
    }
    if let PlanRequest::Renew(renewal) = request.clone() {
        let (sender, read) = tokio::sync::oneshot::channel();
        // A pipe may never be written, and the runtime would wait for a blocking task of its own at the exit.
        std::thread::spawn(move || drop(sender.send(CaFiles::read(&renewal))));
        preparation.ca_files = read.await.map_err(|error| Failure::local(error.to_string()))?;
    }
    Ok(preparation)
}

fn usage(text: impl Into<String>) -> Refusal {
    Refusal { usage: true, text: text.into() }
}

/// The plans, which run one after the other.
pub fn resolve(
    request: &PlanRequest,
    title: &str,
    cluster: &Cluster,
    preparation: &Preparation,
) -> Result<Vec<Opening>, Refusal> {
    let members =
        request.selector().map_or(Ok(Vec::new()), |selector| select(title, cluster, selector))?;
    let ids = Vec::from_iter(members.iter().map(|node| node.member_id.unwrap_or(0)));
    // A member that was added with etcdctl has an id, and no node.
    let are_nodes =
        members.iter().all(|node| cluster.site(&node.name).is_some_and(hosts::Site::is_local));
    let names = Vec::from_iter(members.into_iter().map(|node| node.name));
    let backup = preparation.backup.clone();
    let mut argument = None;
    let kinds = match request.clone() {
        PlanRequest::Act(action, names) => vec![PlanKind::Act(action, names)],
        PlanRequest::Replace { successor, .. } => match successor.on.len() {
            0 if are_nodes => {
                names.into_iter().map(|name| PlanKind::Nodes(NodePlan::Replace(name))).collect()
            }
            0 => ids.into_iter().map(PlanKind::Replace).collect(),
            count if count == ids.len() => {
                vec![PlanKind::Resize { hosts: successor.on, leaving: ids }]
            }
            _ => return Err(usage("--on needs one host for each member that is replaced")),
        },
        PlanRequest::Grow(Growth { promote: Some(_), .. }) => {
            ids.into_iter().map(|id| PlanKind::Members(MemberPlan::Promote(id))).collect()
        }
        PlanRequest::Grow(growth) => {
            vec![PlanKind::Resize { hosts: growth.on, leaving: Vec::new() }]
        }
        PlanRequest::Shrink(_) if are_nodes => vec![PlanKind::Nodes(NodePlan::Remove(names))],
        PlanRequest::Shrink(_) => vec![PlanKind::Resize { hosts: Vec::new(), leaving: ids }],
        PlanRequest::Recover(_) if preparation.has_new_addresses => vec![PlanKind::Readdress],
        PlanRequest::Recover(Recovery { from: member, .. }) => {
            if member.is_some() || backup.is_some() {
                argument = Some(Argument::Source { backup, member });
            }
            vec![PlanKind::Recover]
        }
        PlanRequest::Restore(restore) => {
            let backup = backup
                .ok_or_else(|| usage("name the snapshot file or the backup store to restore"))?;
            vec![PlanKind::Restore { backup, hosts: restore.on }]
        }
        PlanRequest::FreeSpace { history, .. } => {
            let keep = history.keep.as_deref().map(str::parse).transpose();
            argument = keep.map_err(|why| usage(format!("--keep: {why}")))?.map(Argument::Keep);
            vec![PlanKind::FreeSpace]
        }
        PlanRequest::Renew(renewal) => {
            vec![PlanKind::Renew(Box::new(renewal), preparation.ca_files.clone())]
        }
        PlanRequest::RollingRestart(_) => vec![PlanKind::RollingRestart],
        PlanRequest::Upgrade(version) => {
            argument = version.to.map(Argument::Program);
            vec![PlanKind::Upgrade]
        }
    };
    Ok(kinds.into_iter().map(|kind| (kind, argument.clone())).collect())
}

/// Finds members by a selector, or by their ids: one that has never started has no name.
fn select(title: &str, cluster: &Cluster, selector: &str) -> Result<Vec<NodeView>, Refusal> {
    if let Some(failure) = cluster.unreachable() {
        return Err(Refusal { usage: false, text: format!("cannot reach {title}: {failure}") });
    }
    let node = |name: &str, member_id, state, role| NodeView {
        member_id,
        host: Some(Default::default()),
        ..NodeView::new(name, state, role)
    };
    let nodes =
        cluster.rows().into_iter().map(|row| node(&row.name, row.id, NodeState::Running, row.role));
    let mut view =
        ClusterView { cluster: title.to_owned(), nodes: nodes.collect(), ..Default::default() };
    // An interrupted replacement may have removed the member that it is about.
    for saved in &cluster.saved_plans {
        let leaving = match saved.choices.clone() {
            Choices::Replace(Replacement { name, old, .. }) => vec![(name, old)],
            Choices::Resize(resizing) => resizing.leaving,
            _ => continue,
        };
        for (name, old) in leaving {
            if view.node(&name).is_none() {
                view.nodes.push(node(&name, Some(old.id), NodeState::Removed, Role::Unknown));
            }
        }
    }
    let by_id = |word: &str| {
        view.nodes
            .iter()
            .find(|node| node.member_id.is_some_and(|id| format!("{id:x}") == word))
            .cloned()
    };
    if let Some(nodes) = selector.split(',').map(by_id).collect() {
        return Ok(nodes);
    }
    let names = Selector::parse_for(selector, &view.nodes)?.resolve(&view, Eligible::Any)?;
    Ok(names.iter().filter_map(|name| view.node(name).cloned()).collect())
}
