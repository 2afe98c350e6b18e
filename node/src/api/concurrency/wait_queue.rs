//! The wait queue behind Lock and Campaign: keys under one prefix, ordered by create revision.

use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse,
};
use tokio::sync::oneshot;
use tonic::Status;

use super::for_client;
use super::loopback_client::{self, ClientTimeout, LoopbackClient, WatchProgress};
use crate::api::deadline;
use crate::rpc_errors;
use crate::util::turns;

/// TTL in seconds of leases that the server grants for a request, as for etcd's sessions.
const SESSION_TTL: i64 = 60;
/// Interval at which such a lease is renewed while its client waits.
const RENEWAL: Duration = Duration::from_secs(20);

/// What to enqueue for a client.
pub struct QueueRequest {
    pub name: Bytes,
    /// 0: the server grants a lease.
    pub lease: i64,
    pub value: Bytes,
    /// The error text if the lease expires while waiting.
    pub expired: &'static str,
}

/// A client's key in the queue.
#[derive(Clone)]
pub struct QueuedKey {
    caller: LoopbackClient,
    name: Bytes,
    pub key: Bytes,
    /// Its create revision.
    pub revision: i64,
    pub lease: i64,
    expired: &'static str,
    /// Header of the response to the transaction that created the key.
    pub header: Option<ResponseHeader>,
    /// Whether it was the first key as soon as it was created.
    first: bool,
    /// Whether the server granted the lease for this request.
    own_lease: bool,
    /// The value of an existing key: an earlier request with this lease created it.
    pub found: Option<Bytes>,
}

/// Creates a client's key in the queue and calls `then` with it; the invariant is in the module
/// documentation of [`super`].
///
/// This runs to its end even if the client cancels its request: a proposal cannot be withdrawn,
/// only undone once its outcome is known.
pub async fn run_queued<T, F>(
    caller: LoopbackClient,
    timeout: ClientTimeout,
    request: QueueRequest,
    then: impl FnOnce(QueuedKey) -> F + Send + 'static,
) -> Result<T, Status>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Status>> + Send,
{
    let (mut answer, answered) = oneshot::channel();
    turns::spawn("lock or campaign", async move {
        let queued = match QueuedKey::create(caller, request).await {
            Ok(queued) => queued,
            Err(error) => return drop(answer.send(Err(for_client(error)))),
        };
        let outcome = tokio::select! {
            biased;
            () = answer.closed() => Err(Status::cancelled("context canceled")),
            () = deadline::over(timeout) => Err(deadline::exceeded()),
            outcome = then(queued.clone()) => outcome,
            () = queued.caller.stopping() => {
                queued.remove().await;
                // With its code, so that the client asks another member.
                return drop(answer.send(Err(rpc_errors::stopped())));
            }
        };
        if outcome.is_err() {
            queued.remove().await;
            let _ = answer.send(outcome.map_err(for_client));
        } else if answer.send(outcome).is_err() {
            queued.remove().await;
        }
    });
    answered.await.unwrap_or_else(|_| Err(rpc_errors::stopped()))
}

impl QueuedKey {
    async fn create(caller: LoopbackClient, request: QueueRequest) -> Result<Self, Status> {
        let own_lease = request.lease == 0;
        let lease = if own_lease { caller.grant(SESSION_TTL).await? } else { request.lease };
        let key = own_key(&request.name, lease);
        let enqueue = enqueue(&request.name, &key, lease, request.value);
        let created = match caller.txn(enqueue).await {
            Ok(created) => created,
            Err(error) => {
                if own_lease {
                    // Also deletes the key that the transaction may have created.
                    let _ = caller.revoke(lease).await;
                }
                return Err(error);
            }
        };
        let revision = created.header.as_ref().map_or(0, |header| header.revision);
        let owner = range_at(&created, 1).and_then(|range| range.kvs.first());
        let before = range_at(&created, 0).and_then(|range| range.kvs.first());
        let revision = before.map_or(revision, |kv| kv.create_revision);
        Ok(Self {
            first: owner.is_none_or(|owner| owner.create_revision == revision),
            found: before.map(|kv| kv.value.clone()),
            header: created.header,
            name: request.name,
            expired: request.expired,
            caller,
            key,
            revision,
            lease,
            own_lease,
        })
    }

    /// Waits until no key is before this one. Returns the header of the response that showed it.
    pub async fn wait_until_first(&self) -> Result<Option<ResponseHeader>, Status> {
        if self.first {
            return Ok(self.header);
        }
        tokio::select! {
            done = self.wait_for_predecessors() => done?,
            error = self.keep_alive() => return Err(error),
        }
        // The lease may have expired meanwhile, and its key with it (etcd issue 11408).
        let own = RangeRequest { key: self.key.clone(), ..Default::default() };
        let seen = self.caller.range(own).await?;
        let held = seen.kvs.first().is_some_and(|kv| kv.create_revision == self.revision);
        if held { Ok(seen.header) } else { Err(Status::unknown(self.expired)) }
    }

    async fn wait_for_predecessors(&self) -> Result<(), Status> {
        loop {
            let before = loopback_client::predecessor(&self.name, self.revision);
            let seen = self.caller.range(before).await?;
            let Some(other) = seen.kvs.first() else { return Ok(()) };
            let next = seen.header.map_or(0, |header| header.revision) + 1;
            let mut events = self.caller.watch(other.key.clone(), Bytes::new(), next).await?;
            while let WatchProgress::Events(response) = events.next().await? {
                if response.events.iter().any(loopback_client::is_delete) {
                    break;
                }
            }
        }
    }

    /// Renews the lease if the server granted it; returns the error once that is not possible.
    async fn keep_alive(&self) -> Status {
        if !self.own_lease {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(RENEWAL).await;
            match self.caller.renew(self.lease).await {
                Ok(true) => {}
                Ok(false) => return Status::unknown(self.expired),
                // A new leader may be elected before the lease expires.
                Err(error) => tracing::debug!(%error, "a session's lease was not renewed"),
            }
        }
    }

    /// Deletes the key if this request created it.
    async fn remove(&self) {
        let left = if self.own_lease {
            self.caller.revoke(self.lease).await
        } else if self.found.is_some() {
            Ok(())
        } else {
            self.caller.txn(resignation(&self.key, self.revision)).await.map(drop)
        };
        if let Err(error) = left {
            tracing::warn!(%error, "a queued key was not deleted; it expires with its lease");
        }
    }
}

/// `<name>/<lease>`, with the lease in hexadecimal as Go formats it.
fn own_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// Creates the key unless it exists, and reads the first key of the queue.
fn enqueue(name: &[u8], key: &Bytes, lease: i64, value: Bytes) -> TxnRequest {
    let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
    let get = RangeRequest { key: key.clone(), ..Default::default() };
    let first = operation(Request::RequestRange(loopback_client::first_in_queue(name)));
    TxnRequest {
        compare: vec![created_at(key, 0)],
        success: vec![operation(Request::RequestPut(put)), first.clone()],
        failure: vec![operation(Request::RequestRange(get)), first],
    }
}

/// Deletes the key if it still has this create revision.
pub fn resignation(key: &Bytes, revision: i64) -> TxnRequest {
    let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    TxnRequest {
        compare: vec![created_at(key, revision)],
        success: vec![operation(Request::RequestDeleteRange(delete))],
        failure: Vec::new(),
    }
}

/// Sets the value of the key if it still has this create revision.
pub fn proclamation(key: &Bytes, revision: i64, lease: i64, value: Bytes) -> TxnRequest {
    // Without a lease in the request the key keeps its own.
    let ignore_lease = lease == 0;
    let put = PutRequest { key: key.clone(), value, lease, ignore_lease, ..Default::default() };
    TxnRequest {
        compare: vec![created_at(key, revision)],
        success: vec![operation(Request::RequestPut(put))],
        failure: Vec::new(),
    }
}

fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The response to the operation at `index`, if it was a range.
fn range_at(response: &TxnResponse, index: usize) -> Option<&RangeResponse> {
    match response.responses.get(index)?.response.as_ref()? {
        Response::ResponseRange(range) => Some(range),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_end_with_the_lease_in_hex() {
        assert_eq!(own_key(b"m", 0x23e4), "m/23e4");
        assert_eq!(own_key(b"", 1), "/1");
        assert_eq!(own_key(b"a/b", -5), "a/b/-5");
        assert_eq!(own_key(b"m", i64::MIN), "m/-8000000000000000");
    }
}
