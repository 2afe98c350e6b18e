//! The effects on the open cluster as a whole: its inventory, its backup store, and a new connection to it.
//!
//! Invariant: the inventory of a cluster with hosts is taken by the same call as that of `check`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use client::Credentials;
use client::Failure;
use operations::cluster::Cluster;
use operations::inventory::{Depth, gather};
use operations::maintenance::Maintenance;
use operations::opening::{Preparation, prepare};
use operations::remote::Remote;
use operations::session::KnownAs;
use operations::survey::survey;

use super::clusters::{Answer, reply};
use super::{Executor, files, stop};
use crate::messages::access::Secret;
use crate::messages::clusters::StoreState;
use crate::messages::effect::{Effect, Remembrance, StoreRequest};
use crate::messages::msg::{Msg, Reply};
use crate::messages::supervisor::SupervisorLink;

/// After that, the lock expires by itself.
const UNLOCKS_WITHIN: Duration = Duration::from_secs(2);
const CLEANS_UP_WITHIN: Duration = Duration::from_secs(15);

/// What the program does for the remote cluster of a session.
pub trait OpenCluster: Send + Sync {
    fn reconnect(&self) -> Answer<Reached>;

    /// For the session that follows a look at a file or a backup.
    fn keep_write_access(&self, may_write: bool);

    /// Makes this its backup store, and returns the place as it is saved.
    fn keep_store(&self, typed: String) -> Answer<PathBuf>;

    fn read_store(&self, place: PathBuf, cluster_id: Option<u64>) -> Answer<StoreState>;

    fn back_up(&self, place: PathBuf) -> Answer<()>;

    fn report(&self, file: PathBuf) -> Answer<()>;
}

/// A connection to a remote cluster. [`Session`](crate::Session) explains the fields.
pub struct Reached {
    pub endpoints: Vec<String>,
    pub credentials: Credentials,
    pub known_as: KnownAs,
    pub supervisor: Option<SupervisorLink>,
    pub remote: Option<Arc<Remote>>,
}

impl Executor {
    /// Returns any other effect.
    pub(super) fn use_cluster(&mut self, effect: Effect) -> Option<Effect> {
        let messages = self.messages.clone();
        match (effect, self.options.open_cluster.clone()) {
            (Effect::Gather(id, polled), _) => {
                let session = self.edits.clone();
                let remote = self.options.remote.clone();
                stop(&mut self.gathering);
                self.gathering = Some(self.tasks.spawn(async move {
                    let inventory = Box::new(match remote {
                        Some(remote) => {
                            survey(
                                remote.observer(),
                                &remote.context,
                                Some(&remote),
                                Depth::Full,
                                Vec::new(),
                            )
                            .await
                            .1
                        }
                        None => gather(&session, *polled, Depth::Full).await,
                    });
                    // Fails only when the session has ended.
                    let _ = messages.send(Msg::Reply(id, Ok(Reply::Inventory(inventory)))).await;
                }));
            }
            (Effect::StopGathering, _) => stop(&mut self.gathering),
            (Effect::ExpectMembers(members), _) => self.edits.expect_members(&members),
            (Effect::Prepare(id, request, polled), _) => {
                let session = self.edits.clone();
                self.request(id, async move {
                    prepare(&session, &request, *polled).await.map(Reply::Prepared)
                });
            }
            (Effect::Decrypt(id, preparation, passphrase), _) => {
                self.request(id, decrypt(*preparation, passphrase))
            }
            (Effect::Store(id, StoreRequest::Keep(typed)), Some(open)) => {
                self.request(id, reply(open.keep_store(typed), Reply::StoreKept))
            }
            (Effect::Store(id, StoreRequest::Read(place)), Some(open)) => {
                let cluster_id = Some(self.pool.cluster_id()).filter(|id| *id != 0);
                self.request(
                    id,
                    reply(open.read_store(place, cluster_id), |state| {
                        Reply::Store(Box::new(state))
                    }),
                );
            }
            (Effect::Store(id, StoreRequest::BackUp(place)), Some(open)) => {
                self.request(id, reply(open.back_up(place), |()| Reply::FileSaved))
            }
            (Effect::Report(file), Some(open)) => {
                self.tasks.spawn(async move {
                    let written = open.report(files::in_home(&file)).await;
                    // Fails only when the session has ended.
                    let _ = messages.send(Msg::Reported(written.map(|()| file))).await;
                });
            }
            (other, _) => return Some(other),
        }
        None
    }

    pub fn reconnect(
        &self,
        cluster: &Cluster,
        remembrance: Remembrance,
    ) -> Option<Answer<Reached>> {
        match remembrance {
            Remembrance::Forget => self.edits.forget(),
            Remembrance::Replace => self.edits.remember(cluster, true),
            Remembrance::Keep => {}
        }
        Some(self.options.open_cluster.as_ref()?.reconnect())
    }

    pub fn keep_write_access(&self, may_write: bool) {
        if let Some(cluster) = &self.options.open_cluster {
            cluster.keep_write_access(may_write);
        }
    }

    /// A script that has begun goes on by itself, and `check` names what is left.
    pub async fn clean_up(&self, request: Maintenance) {
        let _ = tokio::time::timeout(CLEANS_UP_WITHIN, self.edits.clone().maintain(request)).await;
    }

    /// Releases the lock of a plan that the session leaves.
    pub async fn unlock(&self) {
        let _ =
            tokio::time::timeout(UNLOCKS_WITHIN, self.edits.clone().maintain(Maintenance::Unlock))
                .await;
    }
}

async fn decrypt(mut preparation: Preparation, passphrase: Secret) -> Result<Reply, Failure> {
    match preparation.ca_files.decrypt(&passphrase.0).await {
        Ok(()) => Ok(Reply::Prepared(preparation)),
        Err(error) => Err(Failure::local(error.to_string())),
    }
}
