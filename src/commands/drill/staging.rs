//! The remote cluster of a drill.
//!
//! Invariant: a context that is saved as read-only is refused, whatever the flags say.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::{Failure, Wire};
use drills::run::{MemberCall, Supervisor};
use futures::future::BoxFuture;
use operations::plans::{MemberPlan, PlanKind};
use operations::remote::Remote;
use playground::PlaygroundError;
use protocol::{ClusterEvent, ClusterView, NodeAction, Request};
use tokio::sync::mpsc;

use crate::commands::target::Found;
use crate::contexts::{Connection, Contexts};

/// A drill measures elections, which take a second or two.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// With the members that the drill has taken down. It accepts only an outage that it has caused alone.
struct Staging(Arc<Remote>, Mutex<Vec<String>>);

impl std::fmt::Debug for Staging {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.context.cluster)
    }
}

pub async fn open(
    name: &str,
    write: bool,
    is_same_cluster: bool,
) -> anyhow::Result<Arc<dyn Supervisor>> {
    let refusal = match (Contexts::open()?.load(name)?.write, write) {
        (false, _) => format!(
            "{name} is saved as read-only: drills run only on a context that was added with --write"
        ),
        (true, false) => format!("drills kill and replace members of {name}: --write allows it"),
        (true, true) => {
            let mut connection = Connection::of_context(name).await?;
            if is_same_cluster {
                connection.doubt = None;
            }
            let found = Found::from(connection);
            found.announce()?;
            let remote = found.controlled(POLL_EVERY).await?;
            remote.mirror_logs();
            return Ok(Arc::new(Staging(remote, Mutex::default())));
        }
    };
    Err(PlaygroundError::Usage(refusal).into())
}

impl Supervisor for Staging {
    fn view(&self) -> BoxFuture<'_, Result<ClusterView, String>> {
        Box::pin(std::future::ready(Ok(self.0.view())))
    }

    fn perform(&self, request: Request) -> BoxFuture<'_, Result<Vec<String>, String>> {
        let mut down = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        if let Request::Act { selector, .. } | Request::Replace { selector } = &request {
            down.retain(|name| !selector.split(',').any(|it| it == name));
            if matches!(
                request,
                Request::Act {
                    action: NodeAction::Kill
                        | NodeAction::Stop
                        | NodeAction::Pause
                        | NodeAction::Wipe,
                    ..
                }
            ) {
                down.extend(selector.split(',').map(str::to_owned));
            }
        }
        let down = down.clone();
        // As with a supervisor, a request goes on if the drill is interrupted.
        let remote = self.0.clone();
        let done = tokio::spawn(async move {
            remote.perform(request, Some(&down)).await.map_err(|why| why.text)
        });
        Box::pin(async { done.await.unwrap_or_else(|error| Err(error.to_string())) })
    }

    fn guarded(&self, call: MemberCall, member: u64) -> Option<BoxFuture<'_, Result<(), String>>> {
        let (kind, title) = match call {
            MemberCall::Remove => {
                (PlanKind::Members(MemberPlan::Remove(member)), "removing a member")
            }
            MemberCall::MoveLeader => (PlanKind::MoveLeader(member), "moving leadership"),
            MemberCall::Defragment => (PlanKind::Defragment(member), "defragmenting a member"),
        };
        Some(Box::pin(
            async move { self.0.run(&kind, title.to_owned()).await.map_err(|why| why.text) },
        ))
    }

    fn events(&self, _since: u64) -> BoxFuture<'_, Option<mpsc::Receiver<ClusterEvent>>> {
        Box::pin(std::future::ready(None))
    }

    fn wire(&self, url: &str) -> Result<Wire, Failure> {
        self.0.context.pool.own_wire(url)
    }
}
