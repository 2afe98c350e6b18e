//! The calls of a backup, except the watch and the snapshot.
//!
//! Invariant: only an endpoint that the user gave can lead to another cluster.

use std::time::Duration;

use client::keys::{PROBE_KEY, kv};
use client::{Credentials, Failure, FailureKind, Pool, Session, Wire};
use futures::{StreamExt as _, stream::FuturesUnordered};
use proto::etcdserverpb::{
    AuthStatusRequest, LeaseTimeToLiveRequest, RangeRequest, ResponseHeader,
};
use proto::etcdserverpb::{StatusRequest, maintenance_client::MaintenanceClient};
use proto::etcdserverpb::{auth_client::AuthClient, lease_client::LeaseClient};

pub const RESPONSE_WITHIN: Duration = Duration::from_secs(3);
/// Includes the route, the handshake and the login.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(10);

pub struct Cluster {
    pub pool: Pool,
    given: Vec<String>,
}

impl Cluster {
    pub fn new(endpoints: &[String], credentials: &Credentials) -> Self {
        let pool = Pool::new(credentials.clone());
        pool.set_endpoints(endpoints);
        Self { pool, given: endpoints.to_vec() }
    }

    /// A linearizable read, which a hung or cut-off member fails.
    pub async fn probe(&self, wire: Wire, limit: Duration) -> Result<ResponseHeader, Failure> {
        let read =
            RangeRequest { key: PROBE_KEY.into(), count_only: true, ..RangeRequest::default() };
        let header = self.pool.within(limit, kv(wire).range(read)).await?.header;
        header.ok_or_else(|| Failure::new(FailureKind::NotEtcd, "the response has no header"))
    }

    /// The first member that passes a probe. The one that has `failed` last starts late.
    pub async fn connect(&self, failed: &str) -> Result<(String, Wire, ResponseHeader), Failure> {
        let ask = async |url: String| {
            if url == failed {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            let wire = self.pool.channel(&url);
            (
                url,
                async {
                    Ok::<_, Failure>((wire.clone()?, self.probe(wire?, CONNECT_WITHIN).await?))
                }
                .await,
            )
        };
        let mut urls = self.pool.endpoints();
        let (mut responses, mut failures) =
            (urls.iter().cloned().map(ask).collect::<FuturesUnordered<_>>(), Vec::new());
        while let Some((url, response)) = responses.next().await {
            match response {
                Ok((wire, header)) => return Ok((url, wire, header)),
                Err(failure) if self.given.contains(&url) => {
                    failures.push(Failure::new(failure.kind, format!("{url}: {failure}")))
                }
                Err(_) => {}
            }
        }
        if failures.iter().any(|it| it.kind == FailureKind::OtherCluster) {
            self.pool.forget_cluster();
            urls.clone_from(&self.given);
        } else if failures.iter().any(|it| it.kind == FailureKind::Timeout) {
            // A restored cluster holds requests with an old token, and a connection may be dead without a reset.
            self.pool.credentials().session.forget_token();
            self.pool.set_endpoints(&[]);
        }
        self.pool.set_endpoints(&self.given);
        self.pool.set_endpoints(&urls);
        Err(failures
            .into_iter()
            .min_by_key(|it| (it.kind.is_temporary(), it.text.clone()))
            .unwrap_or_else(client::pool::no_endpoint))
    }

    /// Adds the other voters as endpoints.
    pub async fn learn_members(&self, url: &str) {
        if let Ok(members) = client::members::member_list(&self.pool, url).await {
            let others = members.into_iter().filter(|it| !it.learner).flat_map(|it| it.client_urls);
            // Data that the user reads over TLS is never read without.
            let is_safe = |it: &String| {
                it.split(':').next() == url.split(':').next() || it.starts_with("https:")
            };
            let others = others.filter(|it| !self.given.contains(it) && is_safe(it));
            self.pool.set_endpoints(&self.given.iter().cloned().chain(others).collect::<Vec<_>>());
        }
    }

    pub async fn database_bytes(&self, wire: Wire) -> Option<u64> {
        let status = self
            .pool
            .within(RESPONSE_WITHIN, MaintenanceClient::new(wire).status(StatusRequest {}))
            .await;
        status.ok()?.db_size_in_use.try_into().ok()
    }

    pub async fn granted_ttl(&self, wire: Wire, id: i64) -> Result<i64, Failure> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        Ok(self
            .pool
            .within(RESPONSE_WITHIN, LeaseClient::new(wire).lease_time_to_live(request))
            .await?
            .granted_ttl)
    }

    /// Turning authentication on does not change the revision of users and roles.
    pub async fn needs_user(&self, url: &str) -> bool {
        let Ok(wire) = self.pool.channel(url) else { return false };
        self.probe(wire.within(Session::new(None)), RESPONSE_WITHIN)
            .await
            .is_err_and(|it| it.kind.is_about_rights())
    }

    /// The revision of users and roles from `/metrics`, which unlike the Auth service adds no raft entry.
    pub async fn auth_metric(&self, url: &str) -> Option<u64> {
        Some(client::metrics::read(&self.pool, url).await.ok()?.auth_revision? as u64)
    }

    /// From etcd 3.5 on.
    pub async fn auth_status(&self, url: &str) -> Result<u64, Failure> {
        let mut auth = AuthClient::new(self.pool.channel(url)?);
        Ok(self
            .pool
            .within(RESPONSE_WITHIN, auth.auth_status(AuthStatusRequest {}))
            .await?
            .auth_revision)
    }
}
