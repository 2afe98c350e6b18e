//! The requests of the drill to the cluster: it reads keys, changes them, and plays the leader's rival.
//!
//! Invariant: values stay here. The record only says whether one is empty, text or binary.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::{Failure, FailureKind, Wire};
use proto::etcdserverpb::{self as pb, DeleteRangeRequest, PutRequest};
use proto::etcdserverpb::{kv_client::KvClient, lease_client::LeaseClient};
use proto::mvccpb::KeyValue;
use protocol::call::{Key, KeySpan};

use super::judge::record::{Event, Response, StoredKey, ValueKind};
use super::judge::{Change, LOOK_EVERY, MADE_UP_VALUE, Watched, rival};
use super::{Objection, Program};

/// Time limit of a request to a member.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The end of the drill's key in an empty range.
const PROBE_NAME: &str = "etcd-tui-drill";
/// It is put to get a new revision.
const SCRATCH_KEY: &str = "etcd-tui-drill/revision";
const RIVAL_TTL: i64 = 3600;

#[derive(Default)]
pub struct Rival {
    /// Set while it leads.
    lease: Option<i64>,
    /// The values that it may have to imitate, by key and lease. A paused leader's key expires first.
    values: BTreeMap<(Key, i64), Vec<u8>>,
}

fn stored(kv: &KeyValue) -> StoredKey {
    let value = if kv.value.is_empty() {
        ValueKind::Empty
    } else if kv.value.contains(&0) || str::from_utf8(&kv.value).is_err() {
        ValueKind::Binary
    } else {
        ValueKind::Text
    };
    StoredKey { lease: kv.lease, create_revision: kv.create_revision, value }
}

impl Program {
    /// Sends a request of the drill to the leader, and again while there is none or it changes.
    async fn send<T, F>(&self, request: impl Fn(Wire) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let began = Instant::now();
        loop {
            let view =
                self.supervisor.view().await.map_err(|error| Failure::local(error.to_string()))?;
            let answer = match view.running_leader() {
                Some(leader) => {
                    let channel = playground::probe::channel(&leader.client_url)?;
                    let wire = Wire::new(channel, self.supervisor.session());
                    client::within(TIMEOUT / 6, request(wire)).await
                }
                None => Err(Failure::new(FailureKind::NoLeader, "there is no leader")),
            };
            match answer {
                Err(failure)
                    if failure.kind.is_temporary() && !self.clock.is_over(began, TIMEOUT) =>
                {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                answer => return answer,
            }
        }
    }

    /// The first keys of a span, as the cluster has them.
    async fn read(&self, span: &KeySpan) -> Result<Vec<KeyValue>, Failure> {
        let (key, range_end) = (span.key.0.clone().into(), span.end.0.clone().into());
        let request = &pb::RangeRequest { key, range_end, limit: 20, ..Default::default() };
        let range = |wire| async move { KvClient::new(wire).range(request.clone()).await };
        Ok(self.send(range).await?.kvs)
    }

    pub(super) async fn read_all(&self, spans: Vec<KeySpan>) -> Result<Response, Objection> {
        let mut all = Vec::new();
        for span in spans {
            let found = self.read(&span).await?;
            for kv in found.iter().filter(|kv| kv.lease != 0) {
                self.rival
                    .lock()
                    .values
                    .insert((Key(kv.key.to_vec()), kv.lease), kv.value.to_vec());
            }
            all.push((span, found.iter().map(stored).collect()));
        }
        Ok(Response::Keys(all))
    }

    pub(super) async fn change_all(
        &self,
        ranges: Vec<Watched>,
        may_invent: bool,
    ) -> Result<Response, Objection> {
        let mut changes = Vec::new();
        for range in ranges {
            changes.push(self.change(range, may_invent).await?);
        }
        Ok(Response::Changes(changes))
    }

    /// Changes a key of a range, rather one that the program does not use by itself.
    async fn change(&self, of: Watched, may_invent: bool) -> Result<Change, Objection> {
        let keys = self.read(&of.span).await?;
        let (since, key) = {
            let judge = self.judge.lock();
            let calls = judge.case().calls();
            let recent = || calls.iter().rev().take(1000).flat_map(|call| &call.keys);
            let is_used = |key: &[u8]| {
                recent().any(|used| used.span.end.is_empty() && used.span.key.0 == key)
            };
            (calls.len(), keys.iter().min_by_key(|kv| (kv.lease != 0, is_used(&kv.key))))
        };
        let probe = Key([&of.span.key.0, PROBE_NAME.as_bytes()].concat());
        let probe = if of.span.contains(&probe) { probe } else { of.span.key.clone() };
        let request = &match key {
            Some(kv) => PutRequest {
                key: kv.key.clone(),
                ignore_value: true,
                ignore_lease: true,
                ..Default::default()
            },
            None if may_invent => PutRequest {
                key: probe.0.clone().into(),
                value: MADE_UP_VALUE.into(),
                ..Default::default()
            },
            None => PutRequest { key: SCRATCH_KEY.into(), ..Default::default() },
        };
        match self.send(|wire| async move { KvClient::new(wire).put(request.clone()).await }).await
        {
            Ok(answer) => {
                if key.is_none() && may_invent {
                    self.withdraw(&probe).await?;
                }
                let (is_assumed, revision) =
                    (key.is_none() && !may_invent, answer.header.unwrap_or_default().revision);
                let key = key.map_or(probe, |kv| Key(kv.key.to_vec()));
                Ok(Change { of, key, revision, since, is_assumed })
            }
            // The key was deleted just now.
            Err(_)
                if key.is_some()
                    && self.read(&KeySpan::of(Key(request.key.to_vec()))).await?.is_empty() =>
            {
                Box::pin(self.change(of, may_invent)).await
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Deletes a made-up value at once, so that a program which cannot parse it can start over.
    async fn withdraw(&self, probe: &Key) -> Result<(), Objection> {
        self.record(Event::Invented(probe.clone()));
        let request = &DeleteRangeRequest { key: probe.0.clone().into(), ..Default::default() };
        self.send(|wire| async move { KvClient::new(wire).delete_range(request.clone()).await })
            .await?;
        Ok(())
    }

    /// Ends the lease of each claim, and puts the rival's key in its place.
    pub(super) async fn install_rival(&self, claims: Vec<(Key, i64)>) -> Result<(), Objection> {
        let grant = pb::LeaseGrantRequest { ttl: RIVAL_TTL, id: 0 };
        let lease = self
            .send(|wire| async move { LeaseClient::new(wire).lease_grant(grant).await })
            .await?
            .id;
        self.rival.lock().lease = Some(lease);
        for claim in claims {
            let value = self.rival.lock().values.get(&claim).map(|held| rival::value(held));
            let (held_key, held_lease) = claim;
            let Some(value) = value else {
                return Err(Objection::Broken(format!("the drill has not read {held_key}")));
            };
            let key = rival::key(&held_key.0, held_lease, lease);
            let put = PutRequest {
                key: key.clone().into(),
                value: value.into(),
                lease,
                ..Default::default()
            };
            self.revoke(held_lease).await?;
            // Another instance may be quicker, and is a rival too.
            let target_union = Some(pb::compare::TargetUnion::Version(0));
            let request = &pb::TxnRequest {
                compare: vec![pb::Compare { key: key.into(), target_union, ..Default::default() }],
                success: vec![pb::RequestOp {
                    request: Some(pb::request_op::Request::RequestPut(put)),
                }],
                failure: Vec::new(),
            };
            self.send(|wire| async move { KvClient::new(wire).txn(request.clone()).await }).await?;
        }
        Ok(())
    }

    pub(super) async fn remove_rival(&self) -> Result<(), Objection> {
        let Some(lease) = self.rival.lock().lease.take() else { return Ok(()) };
        self.revoke(lease).await
    }

    async fn revoke(&self, id: i64) -> Result<(), Objection> {
        let revoke = pb::LeaseRevokeRequest { id };
        match self
            .send(|wire| async move { LeaseClient::new(wire).lease_revoke(revoke).await })
            .await
        {
            Err(failure) if failure.kind != FailureKind::NoSuchLease => Err(failure.into()),
            _ => Ok(()),
        }
    }
}
