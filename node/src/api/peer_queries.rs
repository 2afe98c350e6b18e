//! Fetches the hashes and versions of all other members at once.
//!
//! A member that does not answer is left out (hashes) or `None` (versions); there are no retries.
//! The caller decides what an incomplete result means.

use std::time::{Duration, Instant};

use proto::peer::{HashKvAnswer, HashKvAsk, MembersRequest};
use tonic::Status;

use super::Service;
use super::hash::{Coverage, HashError, Hashed, MemberHash, hash_kv};
use crate::consensus::handle::ConsensusError;
use crate::rpc_errors::to_status;
use crate::state::membership::version::Version;
use crate::state::mvcc::KvError;
use crate::storage::store::StoreError;
use crate::util::task;

/// How long a follower waits until it has applied the requested revision.
const CATCH_UP: Duration = Duration::from_secs(1);

fn no_hash(id: u64, why: &str) -> Option<MemberHash> {
    tracing::warn!(peer = %format!("{id:x}"), why, "cannot fetch hash from remote peer");
    None
}

impl Service {
    /// This member's hash of the key space at `revision` (0: the current one).
    pub async fn hash_here(&self, revision: i64, coverage: Coverage) -> Result<Hashed, Status> {
        let member = self.member.clone();
        let begin = Instant::now();
        let hashed = task::spawn_blocking(move || hash_kv(&member, revision, coverage)).await;
        self.member.metrics.hash_rev.observe(begin.elapsed());
        match hashed.map_err(|_| to_status(ConsensusError::Stopped))? {
            Ok(hashed) => Ok(hashed),
            Err(HashError::Revision(error)) => Err(to_status(error)),
            Err(HashError::Store(StoreError::Replaced)) => Err(to_status(KvError::Installing)),
            Err(HashError::Store(error)) => Err(Status::data_loss(error.to_string())),
        }
    }

    fn others(&self) -> Vec<u64> {
        let own = self.member.id();
        let state = self.member.state.read();
        state.members.iter().map(|member| member.id).filter(|id| *id != own).collect()
    }

    /// Hashes at `revision` of the other members that have it and answer in time.
    pub async fn hashes_of_others(&self, revision: i64) -> Vec<MemberHash> {
        let fetch = |id: u64| async move {
            let fetching = async {
                let mut client = self.peer(id).await?;
                let cluster_id = self.member.identity.cluster_id;
                client.hash_kv(HashKvAsk { cluster_id, revision }).await
            };
            let answer = match tokio::time::timeout(self.handle.timeout(), fetching).await {
                Ok(Ok(answer)) => answer.into_inner(),
                Ok(Err(status)) => return no_hash(id, status.message()),
                Err(_) => return no_hash(id, "it does not answer"),
            };
            if answer.none {
                return no_hash(id, "it does not have that revision");
            }
            Some(MemberHash {
                member: id,
                hash: answer.hash,
                compact_revision: answer.compact_revision,
                current_revision: answer.current_revision,
            })
        };
        let answers = futures::future::join_all(self.others().into_iter().map(fetch)).await;
        answers.into_iter().flatten().collect()
    }

    /// Handles another member's request for a hash.
    pub async fn answer_hash(&self, request: HashKvAsk) -> Result<HashKvAnswer, Status> {
        if request.cluster_id != self.member.identity.cluster_id {
            return Err(Status::failed_precondition("etcdserver: cluster ID mismatch"));
        }
        let mut applied = self.handle.watch_applied();
        let caught_up = async {
            while self.member.state.read().kv.revision() < request.revision {
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(CATCH_UP, caught_up).await;
        match self.hash_here(request.revision, Coverage::History).await {
            Ok(hashed) => Ok(HashKvAnswer {
                hash: hashed.hash,
                compact_revision: hashed.compact_revision,
                current_revision: hashed.current_revision,
                none: false,
            }),
            Err(status) if status.code() == tonic::Code::OutOfRange => {
                Ok(HashKvAnswer { none: true, ..HashKvAnswer::default() })
            }
            Err(status) => Err(status),
        }
    }

    /// The versions of the other members; `None` for one that does not answer.
    pub async fn versions_of_others(&self) -> Vec<Option<Version>> {
        let fetch = |id: u64| async move {
            let fetching = async {
                let mut client = self.peer(id).await?;
                Ok::<_, Status>(client.members(MembersRequest {}).await?.into_inner().version)
            };
            match tokio::time::timeout(self.handle.timeout(), fetching).await {
                Ok(Ok(version)) => Version::parse(&version),
                _ => None,
            }
        };
        futures::future::join_all(self.others().into_iter().map(fetch)).await
    }
}
