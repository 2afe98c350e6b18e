//! The operator lock, which lets one plan at a time disrupt a cluster.
//!
//! It has two parts, and an operator takes all that it can reach: a [`Marker`] on each member's host,
//! which needs no quorum, and a leased key in the cluster, which needs no access to the hosts.
//!
//! Invariant: an operator who finds any part taken releases all of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use client::keys::kv;
use client::{Failure, Pool, within};
use futures::future::join_all;
use hosts::{Claim, Holder, LOCK_EXPIRES_AFTER, LOCK_RENEWED_EVERY, Marker, Site};
use parking_lot::Mutex;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

pub(super) const KEY: &[u8] = b"/etcd-tui/lock";
const RESPONDS_WITHIN: Duration = Duration::from_secs(3);

/// The tokens that this process holds.
static HELD: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

/// What a lock excludes. Only a recovery excludes starts, which otherwise help a cluster in trouble.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    Start(Vec<String>),
    #[default]
    Disruption,
    Recovery,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRequest {
    pub scope: Scope,
    /// The title of the plan.
    pub purpose: String,
    /// Whether the key is worth trying.
    pub has_quorum: bool,
}

/// The parts that are held.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The members whose hosts are locked.
    pub hosts: Vec<String>,
    pub key: KeyState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyState {
    Held,
    /// Not needed, or the cluster refuses it: it is full, or this user lacks the permission.
    Waived,
    /// The cluster has not responded.
    #[default]
    Missing,
}

impl Scope {
    /// The keys on the host of a member, which `place` identifies.
    pub fn keys(&self, name: &str, place: &str) -> Vec<String> {
        let kinds: &[&str] = match self {
            Self::Start(names) if names.iter().any(|it| it == name) => &["start"],
            Self::Start(_) => &[],
            Self::Disruption => &["disrupt"],
            Self::Recovery => &["disrupt", "start"],
        };
        kinds.iter().map(|kind| format!("{kind} {place}")).collect()
    }
}

/// The value of the key.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    holder: String,
    token: u64,
    /// Equal for processes that see each other's pids.
    machine: Option<String>,
    pid: u32,
}

fn machine() -> Option<String> {
    Some(format!("{} {}", os::process::pid_space()?, nix::unistd::getuid()))
}

impl Record {
    /// Whether its holder is proven to be gone, so that the lease need not expire first.
    fn is_abandoned(&self) -> bool {
        let is_gone = if self.pid == std::process::id() {
            !HELD.lock().contains(&self.token)
        } else {
            os::process::has_ended(self.pid)
        };
        is_gone && self.machine.is_some() && self.machine == machine()
    }
}

/// The lock from its first taking to its release.
struct Tenure {
    claim: Claim,
    markers: BTreeMap<String, Marker>,
    lease: Option<(i64, JoinSet<()>)>,
}

impl Drop for Tenure {
    fn drop(&mut self) {
        HELD.lock().remove(&self.claim.token);
    }
}

/// One operator's handle on the lock.
#[derive(Clone, Default)]
pub struct Lock(Arc<tokio::sync::Mutex<Option<Tenure>>>);

impl Lock {
    pub async fn claim(&self) -> Option<Claim> {
        self.0.lock().await.as_ref().map(|tenure| tenure.claim.clone())
    }

    /// Takes the parts that are missing, and confirms the others. `title` names the cluster.
    pub async fn take(
        &self,
        pool: &Arc<Pool>,
        sites: &[Site],
        title: &str,
        request: &LockRequest,
    ) -> Result<Coverage, Holder> {
        let mut held = self.0.lock().await;
        let tenure = held.get_or_insert_with(|| Tenure::new(&request.purpose));
        let is_needed =
            !matches!(request.scope, Scope::Start(_)) && !sites.iter().any(Site::is_local);
        let taken = async {
            let hosts = tenure.mark(sites, title, &request.scope).await?;
            let key = match (is_needed, request.has_quorum) {
                (false, _) => KeyState::Waived,
                (true, false) => KeyState::Missing,
                (true, true) => match tenure.take_key(pool).await {
                    Ok(taken) => taken?,
                    Err(failure)
                        if failure.kind.is_temporary() || failure.kind.may_have_applied() =>
                    {
                        KeyState::Missing
                    }
                    Err(_) => KeyState::Waived,
                },
            };
            Ok(Coverage { hosts, key })
        };
        let taken = taken.await;
        if let Some(tenure) = held.take_if(|_| taken.is_err()) {
            tenure.release(pool).await;
        }
        taken
    }

    pub async fn release(&self, pool: &Pool) {
        if let Some(tenure) = self.0.lock().await.take() {
            tenure.release(pool).await;
        }
    }
}

impl Tenure {
    fn new(purpose: &str) -> Self {
        let (token, pid) = (RandomState::new().hash_one(()), std::process::id());
        HELD.lock().insert(token);
        let uid = nix::unistd::getuid();
        let user =
            nix::unistd::User::from_uid(uid).ok().flatten().map_or(uid.to_string(), |it| it.name);
        let host = nix::sys::utsname::uname().map(|it| it.nodename().display().to_string());
        let holder = format!("{user}@{} (pid {pid}: {purpose})", host.unwrap_or_default());
        Self {
            claim: Claim { token, keys: Vec::new(), holder },
            markers: BTreeMap::new(),
            lease: None,
        }
    }

    /// Returns the members whose hosts are locked. Without any, this machine is.
    async fn mark(
        &mut self,
        sites: &[Site],
        title: &str,
        scope: &Scope,
    ) -> Result<Vec<String>, Holder> {
        let keys = |site: &Site| scope.keys(&site.name, &site.member.peer_urls.join(","));

        let reached = || sites.iter().filter(|site| site.has_shell() && !keys(site).is_empty());
        let mut hosts: BTreeMap<String, &Site> =
            reached().map(|site| (site.shell_name(), site)).collect();
        self.claim.keys = sites.iter().flat_map(keys).collect();
        let here = Site::default();
        if hosts.is_empty() {
            self.claim.keys = vec![format!("context {title} {}", matches!(scope, Scope::Start(_)))];
            hosts.insert(String::new(), &here);
        }
        self.markers.retain(|_, marker| marker.is_alive());
        hosts.retain(|host, _| !self.markers.contains_key(host));
        let started = join_all(hosts.values().map(|site| Marker::start(site, &self.claim))).await;
        for (host, marker) in hosts.into_keys().zip(started) {
            match marker {
                Ok(marker) => drop(self.markers.insert(host, marker)),
                Err(hosts::Error::Locked(holder)) => return Err(holder),
                // The coverage shows the gap.
                Err(_) => {}
            }
        }
        let locked = reached().filter(|site| self.markers.contains_key(&site.shell_name()));
        Ok(locked.map(|site| site.name.clone()).collect())
    }

    async fn take_key(&mut self, pool: &Arc<Pool>) -> Result<Result<KeyState, Holder>, Failure> {
        let read = RangeRequest { key: KEY.into(), ..Default::default() };
        let found = pool.within(RESPONDS_WITHIN, kv(pool.any()?).range(read)).await?.kvs.pop();
        // A key without a lease was imported or copied, and would never expire.
        if let Some(found) = found.as_ref().filter(|it| it.lease != 0) {
            let record: Record = serde_json::from_slice(&found.value).unwrap_or_default();
            if record.token == self.claim.token
                && self.lease.as_ref().is_some_and(|it| it.0 == found.lease)
            {
                return Ok(Ok(KeyState::Held));
            }
            if record.token != self.claim.token
                && !record.is_abandoned()
                && !has_expired(pool, found.lease).await
            {
                return Ok(Err(Holder {
                    name: text::printable(&record.holder),
                    is_finishing: false,
                }));
            }
        }
        let grant = LeaseGrantRequest { id: 0, ttl: LOCK_EXPIRES_AFTER.as_secs() as i64 };
        let lease = pool
            .within(RESPONDS_WITHIN, LeaseClient::new(pool.any()?).lease_grant(grant))
            .await?
            .id;
        self.lease.insert((lease, JoinSet::new())).1.spawn(renew(pool.clone(), lease));
        let Claim { holder, token, .. } = self.claim.clone();
        let record = Record { holder, token, machine: machine(), pid: std::process::id() };
        let value = serde_json::to_vec(&record).unwrap_or_default().into();
        let put =
            Request::RequestPut(PutRequest { key: KEY.into(), value, lease, ..Default::default() });
        let unchanged = Compare {
            key: KEY.into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(found.map_or(0, |it| it.mod_revision))),
            ..Compare::default()
        };
        let swap = TxnRequest {
            compare: vec![unchanged],
            success: vec![RequestOp { request: Some(put) }],
            failure: Vec::new(),
        };
        let is_ours = pool.within(RESPONDS_WITHIN, kv(pool.any()?).txn(swap)).await?.succeeded;
        Ok(Ok(if is_ours { KeyState::Held } else { KeyState::Missing }))
    }

    async fn release(mut self, pool: &Pool) {
        self.markers.clear();
        let Some((id, _)) = self.lease.take() else { return };
        // The best endpoint may be the member that was just stopped. If all fail, the lease expires.
        let revoke = |(_, wire)| {
            Box::pin(async move {
                within(
                    RESPONDS_WITHIN / 3,
                    LeaseClient::new(wire).lease_revoke(LeaseRevokeRequest { id }),
                )
                .await
            })
        };
        let calls: Vec<_> = pool.best().into_iter().map(revoke).collect();
        if !calls.is_empty() {
            let _ = futures::future::select_ok(calls).await;
        }
    }
}

/// Under the alarm CORRUPT, etcd revokes no lease, so the key outlives it.
async fn has_expired(pool: &Pool, id: i64) -> bool {
    let Ok(wire) = pool.any() else { return false };
    let request = LeaseTimeToLiveRequest { id, keys: false };
    pool.within(RESPONDS_WITHIN, LeaseClient::new(wire).lease_time_to_live(request))
        .await
        .is_ok_and(|lease| lease.ttl < 0)
}

/// A lease that has expired nevertheless is noticed before the next request.
async fn renew(pool: Arc<Pool>, id: i64) {
    loop {
        tokio::time::sleep(LOCK_RENEWED_EVERY).await;
        let once = async {
            let request = futures::stream::iter([LeaseKeepAliveRequest { id }]);
            Ok(LeaseClient::new(pool.any()?)
                .lease_keep_alive(request)
                .await?
                .into_inner()
                .message()
                .await?)
        };
        let _ = client::in_time(RESPONDS_WITHIN, once).await;
    }
}
