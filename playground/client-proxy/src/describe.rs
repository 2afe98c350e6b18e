//! Reads the messages of a call into its record. Pure.
//!
//! Invariant: values become fingerprints, and a password goes to [`Asked::login`] only.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use bytes::Bytes;
use client::User;
use prost::Message;
use proto::etcdserverpb::{self as pb, request_op::Request, response_op::Response};
use proto::{v3electionpb as election, v3lockpb as lock};
use protocol::call::{Call, Fingerprint, Key, KeyAction, KeySpan, KeyUse, LeaseId};

/// Longer keys are cut.
const KEY_BYTES_MAX: usize = 1024;
/// Keys of a transaction that are recorded.
const KEYS_MAX: usize = 16;

/// What a call needs of the cluster. That decides which errors etcd can give to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Need {
    /// The member alone answers it.
    #[default]
    Nothing,
    Read,
    Renewal,
    /// A write that frees space.
    Removal,
    Write,
}

/// What is needed to read the answer.
#[derive(Default)]
pub struct Asked {
    pub need: Need,
    pub login: Option<User>,
    transaction: Option<Box<pb::TxnRequest>>,
}

fn read<M: Message + Default>(message: &Bytes) -> M {
    M::decode(message.clone()).unwrap_or_default()
}

fn key(bytes: &[u8]) -> Key {
    Key(bytes[..bytes.len().min(KEY_BYTES_MAX)].to_vec())
}

pub fn used(action: KeyAction, first: &[u8], end: &[u8]) -> KeyUse {
    KeyUse { action, span: KeySpan { key: key(first), end: key(end) }, ..KeyUse::default() }
}

fn lease(id: i64) -> Option<LeaseId> {
    (id != 0).then_some(LeaseId(id))
}

fn hash(of: impl Hash, salt: u32) -> Fingerprint {
    let mut hasher = DefaultHasher::new();
    (salt, of).hash(&mut hasher);
    Fingerprint::Hash(hasher.finish() as u32)
}

fn put(request: &pb::PutRequest, salt: u32) -> KeyUse {
    let short = str::from_utf8(&request.value).ok().filter(|text| text.len() < 20);
    let fingerprint = match short.and_then(|text| text.parse::<i64>().ok()) {
        Some(number) => Fingerprint::Number(salt.wrapping_add(number as u32)),
        None => hash(&request.value, salt),
    };
    let (lease, fingerprint) = (lease(request.lease), Some(fingerprint));
    KeyUse { lease, fingerprint, ..used(KeyAction::Put, &request.key, b"") }
}

fn get(request: &pb::RangeRequest) -> KeyUse {
    let action = if request.count_only { KeyAction::Count } else { KeyAction::Get };
    let (revision, limit) = (request.revision.max(0), request.limit.max(0));
    KeyUse { revision, limit, ..used(action, &request.key, &request.range_end) }
}

fn got(get: &mut KeyUse, answer: &pb::RangeResponse, salt: u32) {
    let latest = answer.kvs.iter().map(|kv| kv.mod_revision).max();
    get.fingerprint = Some(hash((answer.count, latest), salt));
    get.last = answer.kvs.last().filter(|_| answer.more).map(|kv| key(&kv.key));
}

/// Adds the comparisons, and the operations that were carried out. Without an answer these are those
/// for success.
fn transaction(
    request: &pb::TxnRequest,
    answer: Option<&pb::TxnResponse>,
    salt: u32,
    keys: &mut Vec<KeyUse>,
) {
    let compared = request.compare.iter().take(KEYS_MAX / 2);
    keys.extend(compared.map(|it| used(KeyAction::Compare, &it.key, &it.range_end)));
    let has_failed = answer.is_some_and(|answer| !answer.succeeded);
    let operations = if has_failed { &request.failure } else { &request.success };
    for (at, operation) in operations.iter().enumerate().take(KEYS_MAX) {
        let result = answer.and_then(|answer| answer.responses.get(at)?.response.as_ref());
        match (&operation.request, result) {
            (Some(Request::RequestRange(range)), result) => {
                let mut used = get(range);
                if let Some(Response::ResponseRange(answer)) = result {
                    got(&mut used, answer, salt);
                }
                keys.push(used);
            }
            (Some(Request::RequestPut(request)), _) => keys.push(put(request, salt)),
            (Some(Request::RequestDeleteRange(it)), _) => {
                keys.push(used(KeyAction::Delete, &it.key, &it.range_end));
            }
            (Some(Request::RequestTxn(inner)), Some(Response::ResponseTxn(answer))) => {
                transaction(inner, Some(answer), salt, keys);
            }
            (Some(Request::RequestTxn(inner)), _) => transaction(inner, None, salt, keys),
            (None, _) => {}
        }
    }
    keys.truncate(KEYS_MAX);
}

/// Fills in what a request says.
pub fn request(call: &mut Call, message: &Bytes, salt: u32) -> Asked {
    let mut asked = Asked::default();
    let held = |name: &[u8], id| KeyUse { lease: lease(id), ..used(KeyAction::Put, name, b"") };
    match call.method.as_str() {
        "Range" | "RangeStream" => {
            let range: pb::RangeRequest = read(message);
            asked.need = if range.serializable { Need::Nothing } else { Need::Read };
            call.keys.push(get(&range));
        }
        "Put" => call.keys.push(put(&read(message), salt)),
        "DeleteRange" => {
            let it: pb::DeleteRangeRequest = read(message);
            call.keys.push(used(KeyAction::Delete, &it.key, &it.range_end));
        }
        "Txn" => {
            let request = asked.transaction.insert(read(message));
            transaction(request, None, salt, &mut call.keys);
            asked.need = Need::Read;
        }
        "LeaseGrant" => asked.need = Need::Write,
        "LeaseRevoke" | "LeaseTimeToLive" => {
            // The id is the first field of both.
            call.lease = lease(read::<pb::LeaseRevokeRequest>(message).id);
            asked.need = if call.method == "LeaseRevoke" { Need::Removal } else { Need::Renewal };
        }
        "Compact" => asked.need = Need::Removal,
        "Lock" | "Campaign" => {
            // Name and lease are the first fields of both.
            let it: lock::LockRequest = read(message);
            call.keys.push(held(&it.name, it.lease));
        }
        "Unlock" => {
            call.keys.push(used(KeyAction::Delete, &read::<lock::UnlockRequest>(message).key, b""));
        }
        "Proclaim" | "Resign" => {
            let leader = read::<election::ResignRequest>(message).leader.unwrap_or_default();
            call.keys.push(match call.method == "Resign" {
                true => used(KeyAction::Delete, &leader.key, b""),
                false => held(&leader.key, leader.lease),
            });
        }
        "Leader" | "Observe" => {
            let name = read::<election::LeaderRequest>(message).name;
            call.keys.push(used(KeyAction::Get, &name, b""));
        }
        "Authenticate" => {
            let pb::AuthenticateRequest { name, password } = read(message);
            asked.login = Some(User { name, password });
        }
        _ => {}
    }
    for used in call.keys.iter().filter(|used| used.is_write()) {
        let adds = used.action == KeyAction::Put || asked.need == Need::Write;
        asked.need = if adds { Need::Write } else { Need::Removal };
    }
    asked
}

/// Fills in what an answer says.
pub fn answer(call: &mut Call, asked: &Asked, message: &Bytes, salt: u32) {
    // The header is the first field of all answers; this type has no other field.
    let header = read::<pb::CompactionResponse>(message).header;
    call.revision = header.map_or(0, |header| header.revision);
    match (call.method.as_str(), &asked.transaction, call.keys.first_mut()) {
        ("Range", _, Some(get)) => got(get, &read(message), salt),
        (_, Some(request), _) => {
            let answer: pb::TxnResponse = read(message);
            call.keys.clear();
            call.succeeded = Some(answer.succeeded);
            transaction(request, Some(&answer), salt, &mut call.keys);
        }
        ("LeaseGrant" | "LeaseKeepAlive" | "LeaseTimeToLive", ..) => {
            // Id and time to live are the second and third field of all three.
            let it: pb::LeaseKeepAliveResponse = read(message);
            (call.lease, call.ttl) = (lease(it.id), Some(it.ttl.max(0)));
        }
        ("Lock", _, Some(put)) => put.span.key = key(&read::<lock::LockResponse>(message).key),
        ("Campaign", _, Some(put)) => {
            let leader = read::<election::CampaignResponse>(message).leader.unwrap_or_default();
            put.span.key = key(&leader.key);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(method: &str, request: &impl Message, reply: &impl Message) -> (Call, Need) {
        let mut call = Call { method: method.into(), ..Call::default() };
        let asked = super::request(&mut call, &request.encode_to_vec().into(), 7);
        answer(&mut call, &asked, &reply.encode_to_vec().into(), 7);
        (call, asked.need)
    }

    #[test]
    fn a_transaction_shows_the_branch_that_was_carried_out() {
        let one = |request| vec![pb::RequestOp { request: Some(request) }];
        let put = pb::PutRequest { key: "/l".into(), lease: 0x1f, ..Default::default() };
        let request = pb::TxnRequest {
            compare: vec![pb::Compare { key: "/l".into(), ..Default::default() }],
            success: one(Request::RequestPut(put)),
            failure: one(Request::RequestRange(pb::RangeRequest {
                key: "/l".into(),
                ..Default::default()
            })),
        };
        for (succeeded, summary) in [
            (true, "Txn if /l, put /l with lease 1f: ok"),
            (false, "Txn if /l, get /l: the comparison is false"),
        ] {
            let (call, need) =
                call("Txn", &request, &pb::TxnResponse { succeeded, ..Default::default() });
            assert_eq!((call.summary().as_str(), need), (summary, Need::Write));
        }
    }

    #[test]
    fn passwords_tokens_and_values_are_not_recorded() {
        let login = pb::AuthenticateRequest { name: "app".into(), password: "secret".into() };
        let token = pb::AuthenticateResponse { token: "secret".into(), ..Default::default() };
        let put = pb::PutRequest { key: "k".into(), value: "secret".into(), ..Default::default() };
        let calls = [call("Authenticate", &login, &token).0, call("Put", &put, &()).0];
        assert!(!serde_json::to_string(&calls).unwrap().contains("secret"));
    }
}
