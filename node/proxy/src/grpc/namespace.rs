//! `--namespace`: presents the keys below a prefix as the whole key space.
//!
//! The prefix is added to all keys in requests and removed from all keys in responses. A range up
//! to the end of the key space ends at the end of the prefix. Names of locks and elections are
//! keys, too. Users, roles, and operations on the whole cluster (compaction, snapshots, leases) are
//! not affected.
//!
//! Invariant: no key outside the prefix is read, written or returned, and clients see what they
//! would see in a cluster that contains only the keys below the prefix.
//!
//! Pure. Messages without keys are not decoded.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::response_op::Response as Outcome;
use proto::mvccpb::KeyValue;
use proto::v3electionpb as election;
use proto::v3lockpb as lock;
use tonic::Status;

use super::methods;
use node::rpc_errors::to_status;
use node::rpc_errors::unreadable;
use node::state::mvcc::KvError;

/// The key prefix; empty if no namespace is used.
#[derive(Clone, Debug)]
pub struct Namespace {
    prefix: Bytes,
}

impl Namespace {
    /// The namespace with this prefix.
    pub fn new(prefix: &str) -> Self {
        Self { prefix: Bytes::copy_from_slice(prefix.as_bytes()) }
    }

    /// Converts a client's request for the member.
    pub fn request(&self, path: &str, message: Bytes) -> Result<Bytes, Status> {
        if self.prefix.is_empty() {
            return Ok(message);
        }
        match path {
            methods::RANGE | methods::RANGE_STREAM => {
                rewrite(message, |request: &mut pb::RangeRequest| {
                    self.span(&mut request.key, &mut request.range_end)
                })
            }
            methods::PUT => {
                rewrite(message, |request: &mut pb::PutRequest| self.key(&mut request.key))
            }
            methods::DELETE_RANGE => rewrite(message, |request: &mut pb::DeleteRangeRequest| {
                self.span(&mut request.key, &mut request.range_end)
            }),
            methods::TXN => rewrite(message, |request| self.txn(request)),
            methods::WATCH => rewrite(message, |request| self.watch(request)),
            methods::LOCK => rewrite(message, |request: &mut lock::LockRequest| {
                self.add_prefix(&mut request.name);
                Ok(())
            }),
            methods::UNLOCK => rewrite(message, |request: &mut lock::UnlockRequest| {
                self.add_prefix(&mut request.key);
                Ok(())
            }),
            methods::CAMPAIGN => rewrite(message, |request: &mut election::CampaignRequest| {
                self.add_prefix(&mut request.name);
                Ok(())
            }),
            methods::PROCLAIM => rewrite(message, |request: &mut election::ProclaimRequest| {
                self.leader(&mut request.leader);
                Ok(())
            }),
            methods::LEADER | methods::OBSERVE => {
                rewrite(message, |request: &mut election::LeaderRequest| {
                    self.add_prefix(&mut request.name);
                    Ok(())
                })
            }
            methods::RESIGN => rewrite(message, |request: &mut election::ResignRequest| {
                self.leader(&mut request.leader);
                Ok(())
            }),
            _ => Ok(message),
        }
    }

    /// Converts a member's response for the client.
    pub fn response(&self, path: &str, message: Bytes) -> Result<Bytes, Status> {
        if self.prefix.is_empty() {
            return Ok(message);
        }
        match path {
            methods::RANGE => rewrite(message, |response: &mut pb::RangeResponse| {
                response.kvs.iter_mut().for_each(|kv| self.strip_pair(kv));
                Ok(())
            }),
            methods::RANGE_STREAM => rewrite(message, |part: &mut pb::RangeStreamResponse| {
                let kvs = part.range_response.iter_mut().flat_map(|range| &mut range.kvs);
                kvs.for_each(|kv| self.strip_pair(kv));
                Ok(())
            }),
            methods::PUT => rewrite(message, |response: &mut pb::PutResponse| {
                response.prev_kv.iter_mut().for_each(|kv| self.strip_pair(kv));
                Ok(())
            }),
            methods::DELETE_RANGE => rewrite(message, |response: &mut pb::DeleteRangeResponse| {
                response.prev_kvs.iter_mut().for_each(|kv| self.strip_pair(kv));
                Ok(())
            }),
            methods::TXN => rewrite(message, |response: &mut pb::TxnResponse| {
                self.strip_txn(response);
                Ok(())
            }),
            methods::WATCH => rewrite(message, |response: &mut pb::WatchResponse| {
                for event in &mut response.events {
                    event.kv.iter_mut().for_each(|kv| self.strip_pair(kv));
                    event.prev_kv.iter_mut().for_each(|kv| self.strip_pair(kv));
                }
                Ok(())
            }),
            methods::TIME_TO_LIVE => {
                rewrite(message, |response: &mut pb::LeaseTimeToLiveResponse| {
                    response.keys.retain(|key| key.starts_with(&self.prefix));
                    response.keys.iter_mut().for_each(|key| self.strip(key));
                    Ok(())
                })
            }
            methods::LOCK => rewrite(message, |response: &mut lock::LockResponse| {
                self.strip(&mut response.key);
                Ok(())
            }),
            methods::CAMPAIGN => rewrite(message, |response: &mut election::CampaignResponse| {
                if let Some(leader) = &mut response.leader {
                    self.strip(&mut leader.name);
                    self.strip(&mut leader.key);
                }
                Ok(())
            }),
            methods::LEADER | methods::OBSERVE => {
                rewrite(message, |response: &mut election::LeaderResponse| {
                    response.kv.iter_mut().for_each(|kv| self.strip_pair(kv));
                    Ok(())
                })
            }
            _ => Ok(message),
        }
    }

    /// Adds the prefix to a key. An empty key is an error: it would become the prefix itself.
    fn key(&self, key: &mut Bytes) -> Result<(), Status> {
        if key.is_empty() {
            return Err(to_status(KvError::EmptyKey));
        }
        self.add_prefix(key);
        Ok(())
    }

    fn add_prefix(&self, name: &mut Bytes) {
        *name = [&self.prefix[..], &name[..]].concat().into();
    }

    /// Adds the prefix to a range, or to a single key if `end` is empty.
    fn span(&self, key: &mut Bytes, end: &mut Bytes) -> Result<(), Status> {
        self.key(key)?;
        self.end(end);
        Ok(())
    }

    fn end(&self, end: &mut Bytes) {
        match &end[..] {
            b"" => {}
            b"\0" => *end = self.end_of_all(),
            _ => self.add_prefix(end),
        }
    }

    /// The first key after the namespace; "\0", the end of the key space, if there is none.
    fn end_of_all(&self) -> Bytes {
        let mut end = self.prefix.to_vec();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return end.into();
            }
        }
        Bytes::from_static(b"\0")
    }

    fn txn(&self, request: &mut pb::TxnRequest) -> Result<(), Status> {
        for compare in &mut request.compare {
            self.span(&mut compare.key, &mut compare.range_end)?;
        }
        for operation in request.success.iter_mut().chain(&mut request.failure) {
            match &mut operation.request {
                Some(Operation::RequestRange(range)) => {
                    self.span(&mut range.key, &mut range.range_end)?;
                }
                Some(Operation::RequestPut(put)) => self.key(&mut put.key)?,
                Some(Operation::RequestDeleteRange(delete)) => {
                    self.span(&mut delete.key, &mut delete.range_end)?;
                }
                Some(Operation::RequestTxn(txn)) => self.txn(txn)?,
                None => {}
            }
        }
        Ok(())
    }

    /// In a watch request an empty key means the first key.
    fn watch(&self, request: &mut pb::WatchRequest) -> Result<(), Status> {
        if let Some(pb::watch_request::RequestUnion::CreateRequest(create)) =
            &mut request.request_union
        {
            if create.key.is_empty() {
                create.key = Bytes::from_static(b"\0");
            }
            self.add_prefix(&mut create.key);
            self.end(&mut create.range_end);
        }
        Ok(())
    }

    fn leader(&self, leader: &mut Option<election::LeaderKey>) {
        if let Some(leader) = leader {
            self.add_prefix(&mut leader.name);
            self.add_prefix(&mut leader.key);
        }
    }

    fn strip(&self, key: &mut Bytes) {
        if key.starts_with(&self.prefix) {
            *key = key.slice(self.prefix.len()..);
        }
    }

    fn strip_pair(&self, kv: &mut KeyValue) {
        self.strip(&mut kv.key);
    }

    fn strip_txn(&self, response: &mut pb::TxnResponse) {
        for outcome in &mut response.responses {
            match &mut outcome.response {
                Some(Outcome::ResponseRange(range)) => {
                    range.kvs.iter_mut().for_each(|kv| self.strip_pair(kv));
                }
                Some(Outcome::ResponsePut(put)) => {
                    put.prev_kv.iter_mut().for_each(|kv| self.strip_pair(kv));
                }
                Some(Outcome::ResponseDeleteRange(delete)) => {
                    delete.prev_kvs.iter_mut().for_each(|kv| self.strip_pair(kv));
                }
                Some(Outcome::ResponseTxn(txn)) => self.strip_txn(txn),
                None => {}
            }
        }
    }
}

fn rewrite<M: Message + Default>(
    message: Bytes,
    change: impl FnOnce(&mut M) -> Result<(), Status>,
) -> Result<Bytes, Status> {
    let mut decoded = M::decode(message).map_err(unreadable)?;
    change(&mut decoded)?;
    Ok(decoded.encode_to_vec().into())
}

#[cfg(test)]
#[path = "namespace_tests.rs"]
mod tests;
