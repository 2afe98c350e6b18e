//! A verdict about a program needs its proofs: small programs in `sh`, each of which lacks one.

use super::drills::{run, sh};
use crate::support::machine::Machine;

/// `call PATH JSON` calls the member `$at`, and `watch KEY` prints the messages of a watch. Keys are in
/// base64: `YQ==` is `a`, and `Yg==` is `b`.
const FUNCTIONS: &str = r#"
    all=$(echo "$ETCDCTL_ENDPOINTS" | tr , ' '); at=${all%% *}
    call() { curl -sfN "$at/v3/$1" -d "$2"; }
    read_key() { call kv/range "{\"key\":\"$1\"}"; }
    watch() { call watch "{\"create_request\":{\"key\":\"$1\"}}"; }
"#;

#[track_caller]
fn assert_verdict(options: &[&str], script: &str, code: i32, part: &str) -> Machine {
    let machine = Machine::new();
    let (actual, said) = run(&machine, options, &sh(&format!("{FUNCTIONS}{script}")));
    assert!(actual == code && said.contains(part), "exit code {actual}: {said}");
    machine
}

#[test(Timed)]
fn a_registry_that_gives_up_fails_although_it_is_calm() {
    let script = r#"for attempt in 1 2; do
        call lease/grant '{"ID":1,"TTL":6}' && call kv/put '{"key":"YQ==","lease":1}'
        while call lease/keepalive '{"ID":1}' | grep TTL; do sleep 0.3; done
    done; sleep 600"#;
    assert_verdict(&["calls-refused", "--patience=3s"], script, 1, "gives-up: ");
}

#[test(Timed)]
fn reads_do_not_stand_in_for_a_dead_watch() {
    let script = "watch YQ== & while :; do read_key YQ==; sleep 0.3; done";
    assert_verdict(&["watch-compacted", "--patience=3s"], script, 1, "no live watch");
}

#[test(Timed)]
fn a_busy_loop_after_the_fault_fails() {
    let script = r#"watch YQ== > events & until grep -q compact_revision events; do sleep 0.1; done
        watch YQ== & call 'kv/range?[1-999999]' '{"key":"YQ==","serializable":true}' > /dev/null"#;
    assert_verdict(&["watch-compacted", "--patience=4s"], script, 1, "busy-loop");
}

#[test(Timed)]
fn the_member_of_every_watch_is_hit() {
    let script = r#"(at=${all##* }; watch Yg==) &
        while :; do for at in ${all% *}; do read_key YQ==; watch YQ==; sleep 0.2; done; done"#;
    let options = ["member-dies", "--patience=5s"];
    let machine = assert_verdict(&options, script, 1, "its watch of b was closed");
    let report = std::fs::read_to_string(machine.home.path().join("member-dies.md")).unwrap();
    let kills: Vec<&str> =
        report.lines().filter(|it| it.contains("its member is killed")).collect();
    let names_its_node = |row: &&str| {
        row.split("kill ").nth(1).is_some_and(|it| it.contains(&format!("{} is killed", &it[..2])))
    };
    assert!(kills.len() == 2 && kills.iter().all(names_its_node), "{report}");
}

#[test(Timed)]
fn logins_are_no_working_calls() {
    let logins = r#"while sleep 0.3; do
        call auth/authenticate "{\"name\":\"app\",\"password\":\"${ETCDCTL_USER#*:}\"}"
    done"#;
    let options = ["token-expired", "--patience=2s"];
    assert_verdict(&options, logins, 3, "no call except logins");
    assert_verdict(&options, &format!("read_key YQ==; {logins}"), 4, "no regular calls");
}

#[test(Timed)]
fn a_watch_that_works_does_not_hide_a_dead_one_of_the_same_range() {
    let script = r#"(at=${all##* }; watch YQ==) &
        while :; do for at in ${all% *}; do read_key YQ==; watch YQ==; sleep 0.2; done; done"#;
    assert_verdict(&["member-dies"], script, 1, "1 of its 2 watches of a");
}

#[test(Timed)]
fn calls_that_still_go_to_a_hung_member_do_not_pass() {
    let script = r#"exec python3 -c '
import itertools, select, socket, sys, time
request = b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}"
for it in itertools.cycle([socket.create_connection(url[7:].split(":")) for url in sys.argv[1:]]):
    it.send(request)
    time.sleep(0.2)
    if select.select([it], [], [], 0.2)[0]:
        it.recv(65536)' $all"#;
    let options =
        ["member-hangs", "--patience=3s", "--ready=test $(etcd-tui trace --recent | wc -l) -gt 15"];
    assert_verdict(&options, script, 3, "still sends calls on a silent connection");
}

#[test(Timed)]
fn a_program_that_rejects_foreign_values_is_not_blamed() {
    let script = r#"while :; do for at in $all; do read_key YQ==; watch YQ==; sleep 0.2; done; done > seen &
        until grep -q value seen; do sleep 0.1; done"#;
    assert_verdict(&["member-dies"], script, 0, "its watches work");
    assert_verdict(&["cluster-restored"], script, 3, "--seed FILE");
}

#[test(Timed)]
fn an_exit_at_the_restore_is_not_excused_by_the_made_up_value() {
    assert_verdict(&["cluster-restored", "--patience=4s"], "watch YQ==", 1, "ends: ");
}

#[test(Timed)]
fn only_a_check_decides_about_a_counter() {
    let script = r#"for n in $(seq 9999); do
        read_key YQ==; call kv/put "{\"key\":\"YQ==\",\"value\":\"$(printf "$n" | base64)\"}"; sleep 0.2
    done"#;
    assert_verdict(&["answer-lost", "--patience=5s"], script, 3, "a --check that compares a");
    assert_verdict(&["answer-lost", "--patience=5s", "--check=true"], script, 0, "your check");
}

#[test(Timed)]
fn a_lock_that_is_held_for_a_moment_is_tested() {
    let script = r#"while sleep 0.5; do
        id=$((${id:-$$000} + 1)); call lease/grant "{\"ID\":$id,\"TTL\":3}"
        call kv/txn "{\"compare\":[{\"key\":\"YQ==\",\"version\":0}],
            \"success\":[{\"request_put\":{\"key\":\"YQ==\",\"lease\":$id}}]}" |
            grep succeeded && call kv/put '{"key":"Yg=="}'
        call lease/revoke "{\"ID\":$id}"
    done"#;
    assert_verdict(&["leader-paused"], script, 1, "stale-leader");
}
