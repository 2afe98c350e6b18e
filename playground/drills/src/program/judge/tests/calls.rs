//! Calls for scripts. They are those of the instance `a` to the member `n1`, at revision 10.

use protocol::call::{CallError, KeyAction, KeyUse, LeaseId, WatchNote, WatchStep};

use super::*;

/// One key, or the keys below a name that ends with a slash.
pub fn span(key: &str) -> KeySpan {
    match key.strip_suffix('/') {
        Some(name) => KeySpan { key: key.into(), end: format!("{name}0").as_str().into() },
        None => KeySpan::of(key),
    }
}

pub fn call(method: &str) -> Call {
    Call {
        client: "a".into(),
        member: "n1".into(),
        method: method.into(),
        revision: 10,
        ..Call::default()
    }
}

fn with_key(mut call: Call, action: KeyAction, key: &str) -> Call {
    call.keys.push(KeyUse { action, span: span(key), ..KeyUse::default() });
    call
}

pub fn get(key: &str) -> Call {
    with_key(call("Range"), KeyAction::Get, key)
}

pub fn put(key: &str) -> Call {
    with_key(call("Put"), KeyAction::Put, key)
}

pub fn put_if(compared: &str, key: &str) -> Call {
    with_key(with_key(call("Txn"), KeyAction::Compare, compared), KeyAction::Put, key)
}

pub fn delete(key: &str) -> Call {
    with_key(call("DeleteRange"), KeyAction::Delete, key)
}

/// Grants a lease of 5 s, and puts the key with it.
pub fn register(key: &str, lease: i64) -> Vec<Call> {
    let mut put = put(key);
    put.keys[0].lease = Some(LeaseId(lease));
    vec![Call { method: "LeaseGrant".into(), ..renew(lease) }, put]
}

pub fn renew(lease: i64) -> Call {
    Call { lease: Some(LeaseId(lease)), ttl: Some(5), ..call("LeaseKeepAlive") }
}

pub fn lease_gone(lease: i64) -> Call {
    Call { ttl: Some(0), ..renew(lease) }
}

pub fn revoke(lease: i64) -> Call {
    Call { lease: Some(LeaseId(lease)), ..call("LeaseRevoke") }
}

fn watch_step(number: u64, step: WatchStep) -> Call {
    let watch = Some(WatchNote { number, step, without_puts: false });
    Call { watch, ..with_key(call("Watch"), KeyAction::Watch, "/c/") }
}

/// Watches `/c/` from a revision, or from now with 0.
pub fn watch(number: u64, from: i64) -> Call {
    let mut call = watch_step(number, WatchStep::Created);
    call.keys[0].revision = from;
    call
}

pub fn event(number: u64, revision: i64) -> Call {
    at(
        revision,
        watch_step(number, WatchStep::Events { count: 1, first: revision, last: revision }),
    )
}

pub fn closed(number: u64) -> Call {
    watch_step(number, WatchStep::Ended)
}

pub fn at(revision: i64, call: Call) -> Call {
    Call { revision, ..call }
}

pub fn via(member: &str, call: Call) -> Call {
    Call { member: member.into(), ..call }
}

pub fn by(instance: &str, call: Call) -> Call {
    Call { client: instance.into(), ..call }
}

pub fn failed(text: &str, call: Call) -> Call {
    Call { error: Some(CallError { code: 14, text: text.into() }), revision: 0, ..call }
}
