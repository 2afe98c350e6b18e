//! The metadata `hasleader`, with which a client leaves a member that is cut off.
//!
//! Invariant: as in etcd, every such call is refused while the member knows no leader, and a stream
//! that is open ends after three election timeouts without one.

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
    /// Refuses a call that requires a leader while there is none.
    pub(super) fn check_leader(&self, headers: &HeaderMap) -> Result<(), Status> {
        match requires_leader(headers) && self.handle.progress().leader.load(Relaxed) == 0 {
            true => Err(rpc_errors::no_leader()),
            false => Ok(()),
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
