//! The metadata `hasleader`, with which a client leaves a member that is cut off.
//!
//! Invariant: as in etcd, every such call is refused while the member knows no leader, and a stream
//! that is open ends after three election timeouts without one.
//!
//! The fast failover gives up a leader an election timeout before etcd would, just when that leader's
//! clients arrive from their broken connections. Their calls wait for the election.

use std::sync::atomic::Ordering::Relaxed;

use http::HeaderMap;
use tonic::{Request, Status};

use super::Service;
use crate::rpc_errors;

const LEADERLESS_ELECTIONS: u32 = 3;

fn requires_leader(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value == "true")
}

impl Service {
    /// Whether a call requires a leader, and there is none.
    pub(super) fn lacks_leader(&self, headers: &HeaderMap) -> bool {
        requires_leader(headers) && self.handle.progress().leader.load(Relaxed) == 0
    }

    /// Waits for a leader while one is expected. Fails if there is none then.
    pub(super) async fn await_leader(&self) -> Result<(), Status> {
        let mut leadership = self.handle.watch_leadership();
        match leadership.wait_for(|now| !now.expects_leader).await {
            Ok(now) if now.leader != 0 => Ok(()),
            _ => Err(rpc_errors::no_leader()),
        }
    }

    /// Completes with the error that ends a stream; never if the stream requires no leader.
    pub(super) fn leader_lost<T>(
        &self,
        request: &Request<T>,
    ) -> impl Future<Output = Status> + use<T> {
        let is_required = requires_leader(request.metadata().as_ref());
        let mut leadership = self.handle.watch_leadership();
        let timeout = self.member.config.timing.election * LEADERLESS_ELECTIONS;
        async move {
            if !is_required {
                return std::future::pending().await;
            }
            while leadership.wait_for(|now| now.leader == 0).await.is_ok() {
                let back = leadership.wait_for(|now| now.leader != 0);
                if tokio::time::timeout(timeout, back).await.is_err() {
                    break;
                }
            }
            rpc_errors::no_leader()
        }
    }
}
