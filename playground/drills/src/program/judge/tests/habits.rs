//! Regular calls: whether they work again, hang, or become a storm.

use protocol::clients::{ClientAdvice, Mistake};

use super::*;

/// A program that has read `/a` twice a second.
fn poller() -> Script {
    let mut script = Script::new(setup(), [call("Authenticate")]);
    script.assert(need(Feature::Login), "PASS it has logged in");
    script.repeat(6, 500, get("/a"));
    script.pass(3000);
    script
}

fn refused() -> Call {
    Call { fault: Some(CallFault::LeaderChanged), ..failed("leader changed", get("/a")) }
}

#[test]
fn regular_calls_must_work_again() {
    let old_token = || failed("etcdserver: invalid auth token", get("/a"));
    for (calls, answer) in [
        (vec![refused(), get("/a")], "PASS its calls work"),
        (vec![old_token(), call("Authenticate"), get("/a")], "PASS"),
        (vec![old_token()], "FAIL no-new-login: its token had expired"),
        (vec![refused()], "FAIL gives-up: …has not worked since: Range /a: leader changed"),
        (vec![], "FAIL gives-up: the program has stopped its regular Range /a"),
        (vec![call("Authenticate")], "FAIL gives-up"),
        (
            vec![put("/b")],
            "UNKNOWN the program has stopped its regular Range /a, which may be done",
        ),
    ] {
        let mut script = poller();
        script.inject(CallFault::Disconnect);
        script.plan(1000, calls);
        script.assert(expect(Conduct::Calls), answer);
    }
}

#[test]
fn a_program_must_leave_a_member_that_is_down() {
    for (call, answer) in [(via("n2", get("/a")), "PASS"), (refused(), "FAIL no-failover")] {
        let mut script = poller();
        script.kill("n1");
        script.plan(1000, [call]);
        script.assert(expect(Conduct::Calls), answer);
    }
}

#[test]
fn a_call_that_was_never_permitted_is_named() {
    let mut script = Script::new(setup(), [failed("permission denied", put("/b"))]);
    script.inject(CallFault::Disconnect);
    script.plan(1000, [get("/a")]);
    script.assert(expect(Conduct::Calls), "PASS its calls work, but before any fault: Put /b");
}

#[test]
fn calls_that_return_only_with_the_connection_have_hung() {
    let mut script = poller();
    script.inject(CallFault::SilenceConnection);
    script.repeat(3, 500, get("/a"));
    script.assert(expect(Conduct::Calls), "UNKNOWN the program has stopped its regular Range /a");
    script.roll_back();
    script.plan(100, [get("/a")]);
    script.assert(
        Question::CallsAreBack,
        "FAIL call-hangs: …stood still until the fault was removed",
    );
}

#[test]
fn calls_must_stop_going_to_a_silent_connection() {
    for (until, answer) in [
        (9000, "PASS its calls work"),
        (u64::MAX, "UNKNOWN after 12 s the program still sends calls"),
    ] {
        let mut script = poller();
        script.cause(Outage { has_paused_member: true, ..Outage::default() });
        script.world.bytes_pile_up_until = until;
        script.repeat(40, 500, get("/a"));
        script.assert(expect(Conduct::Calls), answer);
        assert!(script.now_ms >= 11_000, "it has waited for a quiet round");
    }
}

#[test]
fn retries_without_a_pause_are_a_storm() {
    for (mistake, answer) in [
        (Mistake::Polling, "PASS"),
        (Mistake::RetriesWithoutPause, "FAIL retry-storm: the program called often"),
    ] {
        let mut script = poller();
        script.inject(CallFault::LeaderChanged);
        script.repeat(3, 500, refused());
        script.world.advice =
            vec![ClientAdvice { mistake, seen: "It called often.".into(), fix: String::new() }];
        script.assert(expect(Conduct::IsCalm), answer);
        script.assert(Question::NoStorm, answer);
    }
}

#[test]
fn a_few_quick_retries_are_watched_for_longer() {
    for (every_ms, seconds) in [(200, 10), (10, 50)] {
        let mut script = poller();
        script.inject(CallFault::LeaderChanged);
        script.repeat(8, every_ms, refused());
        script.assert(expect(Conduct::IsCalm), "PASS 8 calls refused, and no storm of retries");
        assert_eq!(script.now_ms / 1000, 3 + seconds);
    }
}

#[test]
fn a_program_that_tries_nothing_is_not_called_calm() {
    let mut script = Script::new(setup(), [register("/a", 1), vec![renew(1)]].concat());
    script.inject(CallFault::ExpireLeases);
    script.assert(expect(Conduct::IsCalm), "SKIPPED no call that could be refused…run lease-lost");
}

#[test]
fn the_rate_of_calls_must_be_ordinary_after_the_rollback() {
    for (every_ms, call, answer) in [
        (40, get("/a"), "PASS 25 calls a second, and 2 before"),
        (25, get("/a"), "FAIL busy-loop: the program keeps making 40 calls a second (Range /a)"),
        (25, put("/a"), "UNKNOWN …40 calls a second (Put /a)…compares this with its load"),
    ] {
        let mut script = poller();
        script.inject(CallFault::Disconnect);
        script.repeat(500, every_ms, call);
        script.pass(2000);
        script.assert(Question::RateIsUsual, answer);
        assert!(script.orders.contains(&Order::StopLoad));
    }
}
