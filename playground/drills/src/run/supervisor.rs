//! What a drill needs of its cluster: the supervisor of a local one, or what controls a remote one.

use std::fmt::Debug;

use client::{Failure, Wire};
use futures::future::BoxFuture;
use playground::Client;
use protocol::{ClusterEvent, ClusterView, Request};
use tokio::sync::mpsc;

use crate::workload::Target;

/// A call to etcd that can disrupt a cluster.
#[derive(Clone, Copy, Debug)]
pub enum MemberCall {
    Remove,
    Defragment,
    /// Make the member the leader.
    MoveLeader,
}

/// The errors are sentences.
pub trait Supervisor: Debug + Send + Sync {
    fn view(&self) -> BoxFuture<'_, Result<ClusterView, String>>;

    /// Answers when the request has taken effect.
    fn perform(&self, request: Request) -> BoxFuture<'_, Result<Vec<String>, String>>;

    /// The events after this number, if it has events.
    fn events(&self, since: u64) -> BoxFuture<'_, Option<mpsc::Receiver<ClusterEvent>>>;

    /// A connection to a client URL, as a user who may do everything.
    fn wire(&self, url: &str) -> Result<Wire, Failure>;

    /// Makes such a call as a plan, under its safety rules. `None` if the drill is to call etcd itself: a
    /// local cluster is there to show what etcd does.
    fn guarded(
        &self,
        _call: MemberCall,
        _member: u64,
    ) -> Option<BoxFuture<'_, Result<(), String>>> {
        None
    }

    fn target(&self, name: &str, url: &str) -> Result<Target, Failure> {
        Ok(Target { name: name.to_owned(), channel: self.wire(url)? })
    }
}

impl Supervisor for Client {
    fn view(&self) -> BoxFuture<'_, Result<ClusterView, String>> {
        Box::pin(async { Client::view(self).await.map_err(|error| error.to_string()) })
    }

    fn perform(&self, request: Request) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async { Client::perform(self, request).await.map_err(|error| error.to_string()) })
    }

    fn events(&self, since: u64) -> BoxFuture<'_, Option<mpsc::Receiver<ClusterEvent>>> {
        Box::pin(async move { self.subscribe(since).await.ok() })
    }

    fn wire(&self, url: &str) -> Result<Wire, Failure> {
        Ok(Wire::new(playground::probe::channel(url)?, self.session()))
    }
}
