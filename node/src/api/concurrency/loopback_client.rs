//! In-process client with which the Lock and Election services send requests on behalf of their
//! caller, with the caller's credentials.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseRevokeRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use proto::mvccpb::{Event, event::EventType};
use tokio_stream::StreamExt as _;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status, Streaming};

use crate::api::route::Loopback;
use crate::api::{Service, deadline};

/// Sends requests to this member's own services with the credentials of one client request.
#[derive(Clone)]
pub struct LoopbackClient {
    loopback: Loopback,
    metadata: MetadataMap,
    extensions: Extensions,
}

/// The timeout of the client's own request. It does not apply to the requests made on its behalf.
pub type ClientTimeout = Option<Duration>;

impl LoopbackClient {
    /// Splits a client's request into a client with its credentials, its timeout, and its message.
    pub fn of<T>(service: &Service, request: Request<T>) -> (Self, ClientTimeout, T) {
        let (metadata, extensions, message) = request.into_parts();
        let timeout =
            metadata.get(deadline::HEADER).and_then(|value| deadline::parse(value.to_str().ok()?));
        let caller = Self { loopback: Loopback::within(service.clone()), metadata, extensions };
        (caller, timeout, message)
    }

    /// Completes when the member begins to stop.
    pub fn stopping(&self) -> BoxFuture<'static, ()> {
        self.loopback.service.stopping()
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), self.extensions.clone(), message)
    }

    fn kv(&self) -> KvClient<Loopback> {
        // The services limit the size of their responses themselves.
        KvClient::new(self.loopback.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Runs a transaction.
    pub async fn txn(&self, txn: TxnRequest) -> Result<TxnResponse, Status> {
        Ok(self.kv().txn(self.request(txn)).await?.into_inner())
    }

    /// Deletes one key.
    pub async fn delete(&self, key: Bytes) -> Result<DeleteRangeResponse, Status> {
        let request = DeleteRangeRequest { key, ..Default::default() };
        Ok(self.kv().delete_range(self.request(request)).await?.into_inner())
    }

    /// A linearizable read.
    pub async fn range(&self, range: RangeRequest) -> Result<RangeResponse, Status> {
        Ok(self.kv().range(self.request(range)).await?.into_inner())
    }

    /// Grants a lease whose ID the server chooses.
    pub async fn grant(&self, ttl: i64) -> Result<i64, Status> {
        let mut client = LeaseClient::new(self.loopback.clone());
        let request = self.request(LeaseGrantRequest { ttl, id: 0 });
        Ok(client.lease_grant(request).await?.into_inner().id)
    }

    /// Revokes a lease, which deletes its keys.
    pub async fn revoke(&self, id: i64) -> Result<(), Status> {
        let mut client = LeaseClient::new(self.loopback.clone());
        client.lease_revoke(self.request(LeaseRevokeRequest { id })).await.map(drop)
    }

    /// Renews a lease once; false if it no longer exists.
    pub async fn renew(&self, id: i64) -> Result<bool, Status> {
        let mut client = LeaseClient::new(self.loopback.clone());
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
        let mut answers = client.lease_keep_alive(self.request(requests)).await?.into_inner();
        Ok(answers.message().await?.is_some_and(|answer| answer.ttl > 0))
    }

    /// Watches a key, or the range up to `range_end`, from `revision` on.
    pub async fn watch(
        &self,
        key: Bytes,
        range_end: Bytes,
        revision: i64,
    ) -> Result<Events, Status> {
        let create =
            WatchCreateRequest { key, range_end, start_revision: revision, ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The request stream stays open: a later etcd ends the watch with it.
        let requests = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut client =
            WatchClient::new(self.loopback.clone()).max_decoding_message_size(usize::MAX);
        let responses = client.watch(self.request(requests)).await?.into_inner();
        Ok(Events { responses })
    }
}

/// The events of a watch.
pub struct Events {
    responses: Streaming<WatchResponse>,
}

/// Result of waiting on a watch.
pub enum WatchProgress {
    /// A response with at least one event.
    Events(WatchResponse),
    /// The watched revision was compacted; the current state has to be read again.
    Compacted,
}

impl Events {
    /// Waits for the next events.
    pub async fn next(&mut self) -> Result<WatchProgress, Status> {
        loop {
            let Some(response) = self.responses.message().await? else {
                return Err(Status::unavailable("etcdserver: watch stream closed"));
            };
            if response.compact_revision > 0 {
                return Ok(WatchProgress::Compacted);
            }
            if response.canceled {
                return Err(Status::unknown(response.cancel_reason));
            }
            if !response.events.is_empty() {
                return Ok(WatchProgress::Events(response));
            }
        }
    }
}

/// Whether the event deletes its key.
pub fn is_delete(event: &Event) -> bool {
    event.r#type() == EventType::Delete
}

/// The keys of a wait queue: all that begin with `<name>/`.
pub fn queue_range(name: &[u8]) -> (Bytes, Bytes) {
    let prefix = [name, b"/"].concat();
    // '0' follows '/'.
    let end = [name, b"0"].concat();
    (prefix.into(), end.into())
}

/// Reads the key with the lowest create revision: the holder of the lock, or the leader.
pub fn first_in_queue(name: &[u8]) -> RangeRequest {
    let (key, range_end) = queue_range(name);
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..Default::default()
    }
}

/// Reads the predecessor of the key created at `revision`.
pub fn predecessor(name: &[u8], revision: i64) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Descend as i32,
        max_create_revision: revision - 1,
        ..first_in_queue(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_holds_the_keys_below_its_name() {
        let (from, to) = queue_range(b"m");
        let within = |key: &[u8]| from[..] <= *key && *key < to[..];
        assert!(within(b"m/") && within(b"m/7") && within(b"m/\xff\xff"));
        assert!(!within(b"m") && !within(b"m.") && !within(b"m0") && !within(b"mm/7"));
        let (from, to) = queue_range(b"");
        assert_eq!((&from[..], &to[..]), (&b"/"[..], &b"0"[..]));
    }
}
