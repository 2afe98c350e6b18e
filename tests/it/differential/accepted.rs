//! Accepted differences from etcd, each with its reason.
//!
//! An entry names the versions of etcd it applies to, and matches as narrowly as possible. Requests
//! that would leave different data behind are never generated, because all later responses would
//! differ too; see [`Reference`].

use prost::Message as _;
use proto::etcdserverpb as pb;

use crate::differential::json_notation::Parser;
use crate::differential::server::OTHER_URL;
use crate::differential::step::Step;
use crate::differential::users::Users;
use crate::support::tools::Engine;

/// The version of etcd in a comparison, which decides about the requests that may be generated.
///
/// Never generated: a transaction that deletes without an end (`range_end` of one zero byte) and
/// puts. etcd overlooks that the delete covers the put; our node refuses a duplicate key. With
/// `ignore_value` etcd would not find the key while it applies the transaction, and panic.
pub struct Reference {
    /// etcd 3.5.1 panics on an unknown sort order or target.
    pub survives_unknown_sort: bool,
    /// etcd 3.5.1 lets a watch start at a negative revision; 3.6 cancels it as compacted.
    pub refuses_negative_watches: bool,
    /// etcd 3.5.1 drops deletes at exactly the compacted revision.
    pub keeps_last_deletes: bool,
    /// etcd 3.5.1 accepts permissions for an empty range.
    pub refuses_empty_permissions: bool,
    /// etcd 3.5.1 requires no permission for moving the leader, has other texts for some errors,
    /// and checks tokens while authentication is off.
    pub checks_all_permissions: bool,
    /// Before etcd 3.6 the gateway's path for the hash of the keys belonged to another method.
    pub has_hashkv_path: bool,
    /// etcd 3.5.1 does not answer requests that start or cancel a downgrade.
    pub goes_down_in_order: bool,
    /// How its gateway parses JSON.
    pub parser: Parser,
}

impl Reference {
    pub fn of(engine: Engine) -> Reference {
        let is_36 = engine == Engine::Etcd37;
        Reference {
            survives_unknown_sort: is_36,
            refuses_negative_watches: is_36,
            keeps_last_deletes: is_36,
            refuses_empty_permissions: is_36,
            checks_all_permissions: is_36,
            has_hashkv_path: is_36,
            goes_down_in_order: is_36,
            parser: if is_36 { Parser::Lenient } else { Parser::Strict },
        }
    }
}

/// An accepted difference.
struct Accepted {
    reason: &'static str,
    is_it: fn(Engine, &Step, ours: &str, theirs: &str) -> bool,
}

const COMPACTED: &str = "mvcc: required revision has been compacted";

const ACCEPTED: &[Accepted] = &[
    Accepted {
        reason: "etcd 3.7 leaves out the leases of keys that are read without their values",
        is_it: |engine, _, ours, theirs| {
            engine == Engine::Etcd37
                && ours != theirs
                && without_leases(ours) == without_leases(theirs)
                && (theirs.contains("value: b\"\", lease: 0") || is_json_of_keys(theirs))
        },
    },
    Accepted {
        reason: "etcd 3.5.1 has no hash of its compacted revision, unlike later versions",
        is_it: |engine, step, ours, theirs| {
            engine == Engine::Etcd35 && has_hash(step, ours) && theirs.contains(COMPACTED)
        },
    },
    Accepted {
        reason: "etcd 3.6 keeps the hashes of the last ten compactions; our node keeps only that of \
                 the last one",
        is_it: |engine, step, ours, theirs| {
            engine == Engine::Etcd37 && has_hash(step, theirs) && ours.contains(COMPACTED)
        },
    },
    Accepted {
        reason: "etcd 3.6 and our node parse JSON differently than etcd 3.5: 1e2 and 1.0 are \
                 integers, base64 needs no padding, has two alphabets and no line ends, and bytes \
                 are not a list",
        is_it: |engine, step, ours, theirs| {
            let [ours, theirs] =
                [ours, theirs].map(|answer| answer.contains("refused by the parser"));
            engine == Engine::Etcd35 && matches!(step, Step::Malformed(_)) && ours != theirs
        },
    },
    Accepted {
        reason: "a much too large body is not read completely, so the error states another size",
        is_it: |_, _, ours, theirs| {
            let large = "grpc: received message larger than max";
            ours.contains(large) && theirs.contains(large)
        },
    },
    Accepted {
        reason: "our node checks the permission before the size of a write",
        is_it: |_, _, ours, theirs| {
            let denied = ours.contains("permission denied") || has_no_user(ours);
            denied && theirs.contains("etcdserver: request is too large")
        },
    },
    Accepted {
        reason: "our node reads only 64 KiB of a request without a user, and so finds no other error",
        is_it: |_, step, ours, theirs| {
            let bytes = match inner(step) {
                Step::Put(put) => put.encoded_len(),
                Step::Txn(txn) => txn.encoded_len(),
                _ => 0,
            };
            bytes > 64 << 10 && has_no_user(ours) && theirs.starts_with("refused")
        },
    },
    Accepted {
        reason: "our node does not reveal in a login that the user has no password",
        is_it: |_, _, ours, theirs| {
            theirs.contains("password was given for no password user")
                && ours.contains("authentication failed, invalid user ID or password")
        },
    },
    Accepted {
        reason: "as in releases after 3.6.6, the status of a member requires any authenticated \
                 user instead of root, and the status of authentication requires none",
        is_it: |_, step, ours, theirs| {
            let refused = theirs.starts_with("refused");
            match inner(step) {
                Step::Status if refused => theirs.contains("permission denied"),
                // Before etcd 3.6 this required no permission.
                Step::Status => has_no_user(ours),
                Step::Users(Users::Status) => refused && !ours.starts_with("refused"),
                _ => false,
            }
        },
    },
    Accepted {
        reason: "as in releases after 3.6.6, the TTL of a lease requires an authenticated user",
        is_it: |_, step, ours, theirs| {
            matches!(inner(step), Step::TimeToLive(_)) && has_no_user(ours) && !has_no_user(theirs)
        },
    },
    Accepted {
        reason: "an empty transaction requires an authenticated user, unlike in etcd",
        is_it: |_, step, ours, theirs| {
            let empty = |txn: &pb::TxnRequest| {
                txn.compare.is_empty() && txn.success.is_empty() && txn.failure.is_empty()
            };
            matches!(inner(step), Step::Txn(txn) if empty(txn))
                && has_no_user(ours)
                && theirs.starts_with("TxnResponse")
        },
    },
    Accepted {
        reason: "for a watch with two errors our node reports the missing permission; etcd 3.5.1 \
                 assigns an id to a denied watch, and has one reason for all errors",
        is_it: |_, step, ours, theirs| {
            matches!(inner(step), Step::WatchOnce(_))
                && ours.starts_with("(true, true, -1, 0)")
                && theirs.starts_with("(true, true, ")
        },
    },
    Accepted {
        reason: "in etcd, changing the URLs of a learner makes it a voter without a promotion; \
                 in our node it remains a learner (etcd issue 21736)",
        is_it: |_, step, ours, theirs| {
            let moved = |is_learner: bool| {
                format!("[\"{OTHER_URL}\"], client_ur_ls: [], is_learner: {is_learner}")
            };
            matches!(inner(step), Step::Learner)
                && ours.replace(&moved(true), &moved(false)) == theirs
        },
    },
    Accepted {
        reason: "etcd 3.5 returns the cluster version with three numbers, and refuses to cancel a \
                 downgrade if there is none",
        is_it: |engine, step, ours, theirs| {
            let short = theirs.replace("own.0", "own");
            let nothing = theirs.contains("no inflight downgrade job");
            engine == Engine::Etcd35
                && matches!(inner(step), Step::Downgrade(..))
                && (ours == short || nothing && ours.starts_with("DowngradeResponse"))
        },
    },
    Accepted {
        reason: "for a transaction with two errors, etcd 3.5 checks all puts before the ranges; \
                 etcd 3.6 and our node check the operations in order",
        is_it: |engine, step, ours, theirs| {
            let put = ["etcdserver: key not found", "etcdserver: requested lease not found"];
            engine == Engine::Etcd35
                && contains_txn(step)
                && put.iter().any(|text| theirs.contains(text))
                && ours.contains("etcdserver: mvcc: required revision")
        },
    },
    Accepted {
        reason: "for a put in a transaction that lacks its key and its lease, etcd 3.5 reports the \
                 key; etcd 3.7 and our node report the lease",
        is_it: |engine, step, ours, theirs| {
            engine == Engine::Etcd35
                && contains_txn(step)
                && theirs.contains("etcdserver: key not found")
                && ours.contains("etcdserver: requested lease not found")
        },
    },
];

/// The request, regardless of its user.
fn inner(step: &Step) -> &Step {
    match step {
        Step::As(_, step) => step,
        step => step,
    }
}

/// An error because the request has no user.
fn has_no_user(answer: &str) -> bool {
    ["user name is empty", "invalid auth token"].iter().any(|text| answer.contains(text))
}

fn contains_txn(step: &Step) -> bool {
    match inner(step) {
        Step::Txn(_) => true,
        Step::NoSpace(asks) => asks.iter().any(contains_txn),
        _ => false,
    }
}

/// The response is the hash of a requested revision.
fn has_hash(step: &Step, answer: &str) -> bool {
    matches!(step, Step::HashKv(at) if *at > 0) && answer.starts_with("(Some")
}

/// The gateway's response to a range without values.
fn is_json_of_keys(answer: &str) -> bool {
    answer.contains("\"mod_revision\"") && !answer.contains("\"value\"")
}

/// The answer without the ids of leases, of gRPC (`lease: 2`) or of the gateway (`"lease":"2",`).
fn without_leases(answer: &str) -> String {
    let text = without_numbers_after(answer, "\"lease\":\"").replace("\"lease\":\"\",", "");
    without_numbers_after(&text, "lease: ")
}

fn without_numbers_after(text: &str, name: &str) -> String {
    let is_digit = |byte: char| byte == '-' || byte.is_ascii_digit();
    let mut parts = text.split(name);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + name + part.trim_start_matches(is_digit))
}

/// The reason why this difference is accepted.
pub fn reason(engine: Engine, step: &Step, ours: &str, theirs: &str) -> Option<&'static str> {
    let accepted = ACCEPTED.iter().find(|entry| (entry.is_it)(engine, step, ours, theirs));
    accepted.map(|entry| entry.reason)
}
