use protocol::call::{CallError, Fingerprint, KeyAction, WatchNote, WatchStep};
use protocol::clients::Mistake;

use super::*;
use crate::describe::used;

fn caller(name: &str, pid: u32) -> Caller {
    Caller { pid: Some(pid), name: name.into(), ..Caller::default() }
}

fn call(method: &str, at_ms: u64, keys: Vec<KeyUse>) -> Call {
    let (unix_us, took_us) = (at_ms * 1000, 500);
    Call { client: "a".into(), method: method.into(), unix_us, took_us, keys, ..Call::default() }
}

fn mistakes(members: &[&str], calls: impl IntoIterator<Item = Call>) -> Vec<Mistake> {
    let (mut ledger, mut now_us) = (Ledger::default(), 0);
    for member in members {
        ledger.connected(caller("a", 1), member, 0, |_| true);
    }
    for call in calls {
        now_us = call.unix_us;
        ledger.record(call);
    }
    ledger.views(Vec::new(), 3, now_us)[0].advice.iter().map(|it| it.mistake).collect()
}

const BOTH: [&str; 2] = ["n1", "n2"];

#[test]
fn processes_of_one_program_get_a_name_each_while_they_run() {
    let mut ledger = Ledger::default();
    let mut name = |name, pid| ledger.connected(caller(name, pid), "n1", 0, |pid| pid != 2);
    let names = [("svc", 1), ("svc", 2), ("svc", 3), ("svc", 1), ("leader", 4), ("a<>b c", 5)];
    let expected = ["svc", "svc-2", "svc-2", "svc", "client-leader", "a--b-c"];
    assert_eq!(names.map(|(wanted, pid)| name(wanted, pid)), expected);
}

#[test]
fn retries_are_a_storm_only_without_pauses() {
    let failed = |at_ms: u64| Call {
        error: Some(CallError { code: 14, text: "no".into() }),
        ..call("Put", at_ms, vec![used(KeyAction::Put, format!("/jobs/{at_ms}").as_bytes(), b"")])
    };
    assert_eq!(mistakes(&BOTH, (1..1500).map(failed)), [Mistake::RetriesWithoutPause]);
    // Fifty workers fail one after the other, and each of them waits a second.
    assert_eq!(mistakes(&BOTH, (0..500).map(|at| failed(1 + at / 50 * 1000 + at % 50))), []);
    assert_eq!(mistakes(&BOTH, (1..500).map(|at| failed(at * 100))), []);
    // A client with a quick rhythm keeps it.
    let rhythm =
        (1..300).map(|at| Call { error: failed(0).error.filter(|_| at > 20), ..failed(at * 10) });
    assert_eq!(mistakes(&BOTH, rhythm), []);
    // etcd's client tries two members, and then waits.
    assert_eq!(
        mistakes(
            &BOTH,
            (2..200).map(|at| Call { keys: Vec::new(), ..failed(at / 2 * 27 + at % 2) })
        ),
        []
    );
    // Many workers fail at the same moment, and each of them waits.
    assert_eq!(mistakes(&BOTH, (100..600).map(|at| failed(at / 100 * 1000))), []);
}

#[test]
fn each_mistake_is_named_from_its_calls() {
    let range = |at_ms, end: &[u8], result: u64| {
        let fingerprint = Some(Fingerprint::Hash(result as u32));
        call("Range", at_ms, vec![KeyUse { fingerprint, ..used(KeyAction::Get, b"/a", end) }])
    };
    let watch = |at_ms, require_leader| Call {
        watch: Some(WatchNote { number: at_ms, step: WatchStep::Created, without_puts: false }),
        require_leader,
        ..call("Watch", at_ms, vec![used(KeyAction::Watch, b"/a", b"")])
    };
    let grant = |at: u64| Call {
        lease: Some(LeaseId(at as i64)),
        ttl: Some(60),
        ..call("LeaseGrant", at * 200, vec![])
    };
    assert_eq!(mistakes(&["n1"], [range(1, b"", 1)]), [Mistake::OneEndpoint]);
    assert_eq!(mistakes(&BOTH, [range(1, b"/b", 1)]), [Mistake::RangeWithoutLimit]);
    assert_eq!(mistakes(&BOTH, (0..9).map(|at| range(at, b"", 1))), [Mistake::Polling]);
    assert_eq!(mistakes(&BOTH, (0..9).map(|at| range(at, b"", at))), []);
    assert_eq!(mistakes(&BOTH, [watch(1, false)]), [Mistake::WatchWithoutLeader]);
    assert_eq!(mistakes(&BOTH, (0..30).map(|at| watch(at * 200, true))), [Mistake::WatchesGrow]);
    assert_eq!(mistakes(&BOTH, (0..30).map(|at| watch(at, true))), []);
    assert_eq!(mistakes(&BOTH, (1..30).map(grant)), [Mistake::LeasesGrow]);
}

#[test]
fn the_ledger_has_a_limit_and_its_pages_show_what_is_missing() {
    let mut ledger = Ledger::default();
    for pid in 0..1000 {
        ledger.connected(caller(&format!("c{pid}"), pid), "n1", 0, |_| true);
    }
    assert_eq!(ledger.names().len(), CLIENTS_MAX + 1);
    for at in 0..20_000 {
        ledger.record(call("Put", at, vec![used(KeyAction::Put, &[b'k'; 5000], b"")]));
    }
    assert!(ledger.bytes <= CALL_BYTES_MAX && ledger.page(Some(0)).calls[0].seq > 1);
    let last: Vec<u64> = ledger.page(Some(19_998)).calls.iter().map(|call| call.seq).collect();
    assert_eq!(last, [19_999, 20_000]);
}
