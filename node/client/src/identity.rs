//! Finds out which cluster answers at an address, before anything else is sent there.
//!
//! Members advertise addresses that mean something else on this machine, and a tunnel or a restore
//! can put another cluster behind an address at any time. So each new connection is checked.
//!
//! Invariant: the first id that is shown is that of the session, for good. A password goes only to an
//! address that the user gave or that has shown this id.

use crate::deadline::Deadlines;
use crate::keys::PROBE_KEY;
use crate::watch::Watch;
use crate::{Credentials, Failure, FailureKind, Session, Wire, in_time};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{RangeRequest, ResponseHeader, StatusRequest, WatchCreateRequest};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// Includes the connection and its handshake.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// The cluster of a session.
pub struct Identity {
    id: OnceLock<u64>,
    pub credentials: Credentials,
    pub deadlines: Deadlines,
}

impl Identity {
    pub fn new(credentials: Credentials) -> Arc<Self> {
        let deadlines = Deadlines::new(credentials.request_timeout);
        Arc::new(Self { id: OnceLock::new(), credentials, deadlines })
    }

    pub fn id(&self) -> Option<u64> {
        self.id.get().copied()
    }

    /// Accepts the id that a member has shown, if it is that of the session.
    pub fn accept(&self, id: u64) -> Result<(), Failure> {
        if *self.id.get_or_init(|| id) == id {
            return Ok(());
        }
        let text = format!("another cluster responds at this address, with the id {id:x}");
        Err(Failure::new(FailureKind::OtherCluster, text))
    }

    /// Checks the cluster at `url`, over a connection of its own. `is_given` by the user, an endpoint
    /// that shows no id is accepted.
    pub async fn verify(self: Arc<Self>, url: String, is_given: bool) -> Result<(), Failure> {
        let anonymous = Wire::new(self.credentials.connector.channel(&url)?, Session::new(None));
        match self.ask(anonymous, is_given).await? {
            Some(id) => self.accept(id),
            None if is_given => Ok(()),
            None => {
                let text = "the member at this address does not show its cluster to this user";
                Err(Failure::new(FailureKind::Denied, text))
            }
        }
    }

    /// Every answer has the id. With authentication on, only the refusal of a watch has it for a client
    /// without a user; a learner and a proxy need a user for it.
    async fn ask(&self, anonymous: Wire, is_given: bool) -> Result<Option<u64>, Failure> {
        let asked = Instant::now();
        let shown = answered(self.by_status(anonymous.clone()).await)?;
        self.deadlines.measured(asked.elapsed());
        if shown.is_some() {
            return Ok(shown);
        }
        if let Ok(Some(id)) = answered(self.by_watch(anonymous.clone()).await) {
            return Ok(Some(id));
        }
        let session = &self.credentials.session;
        let user =
            anonymous.within(if is_given { session.clone() } else { session.without_password() });
        match answered(self.by_status(user.clone()).await)? {
            None => answered(self.by_read(user).await),
            shown => Ok(shown),
        }
    }

    async fn by_status(&self, wire: Wire) -> Result<Option<ResponseHeader>, Failure> {
        let mut client = MaintenanceClient::new(wire);
        Ok(self.deadlines.within(ANSWER_WITHIN, client.status(StatusRequest {})).await?.header)
    }

    async fn by_read(&self, wire: Wire) -> Result<Option<ResponseHeader>, Failure> {
        let read = RangeRequest { key: PROBE_KEY.into(), serializable: true, ..Default::default() };
        Ok(self.deadlines.within(ANSWER_WITHIN, KvClient::new(wire).range(read)).await?.header)
    }

    async fn by_watch(&self, wire: Wire) -> Result<Option<ResponseHeader>, Failure> {
        let create = WatchCreateRequest { key: PROBE_KEY.into(), ..Default::default() };
        let limit = self.deadlines.limit(ANSWER_WITHIN);
        Ok(in_time(limit, async { Watch::open(wire, vec![create], limit).await?.next().await })
            .await?
            .header)
    }
}

/// The id in an answer, and none in a refusal. It is an error if no member has answered.
fn answered(answer: Result<Option<ResponseHeader>, Failure>) -> Result<Option<u64>, Failure> {
    use FailureKind::{Address, Broken, LateHandshake, Refused, Route, Timeout, Tls};
    match answer {
        Ok(header) => Ok(header.map(|header| header.cluster_id).filter(|id| *id != 0)),
        Err(failure)
            if matches!(
                failure.kind,
                Address | Broken | LateHandshake | Refused | Route | Timeout | Tls
            ) =>
        {
            Err(failure)
        }
        Err(_) => Ok(None),
    }
}
