//! Leased keys.

use super::*;

/// A program that kept `/web/1` alive until its lease was ended.
fn expired(setup: Setup) -> Script {
    let mut script = Script::new(setup, []);
    script.plan(4000, [register("/web/1", 1), vec![renew(1)]].concat());
    script.assert(Question::Settle, "PASS");
    script.assert(need(Feature::Leases), "PASS it keeps /web/1 alive");
    script.inject(CallFault::ExpireLeases);
    script
}

#[test]
fn only_a_lease_that_is_renewed_is_judged() {
    for (later, answer) in [
        (vec![renew(1)], "PASS it keeps /a alive"),
        (vec![], "SKIPPED no renewal of a lease"),
        (vec![revoke(1)], "SKIPPED only leases that it revoked itself"),
    ] {
        let mut script = Script::new(setup(), register("/a", 1));
        script.plan(4000, later);
        script.assert(need(Feature::Leases), answer);
    }
}

#[test]
fn a_lease_that_is_renewed_late_counts_too() {
    let mut script =
        Script::new(setup(), [register("/a", 1), register("/b", 2), vec![renew(1)]].concat());
    script.plan(4000, [renew(2)]);
    script.assert(need(Feature::Leases), "PASS it keeps /a, /b alive");
    script.assert(perform(ProgramAction::Outlast), "PASS 40 s passed");
}

#[test]
fn a_key_is_back_if_it_exists_with_a_lease_and_is_renewed() {
    let not_kept =
        "FAIL lease-not-renewed: the program put /web/1 again, but did not keep it alive";
    for (instance, stored_lease, renewed, answer) in [
        ("a", 2, 2, "PASS it keeps /web/* alive"),
        ("b", 2, 2, "PASS it keeps /web/* alive"),
        ("a", 2, 3, not_kept),
        ("a", 0, 2, not_kept),
    ] {
        let mut script = expired(setup());
        let calls = [register("/web/2", 2), vec![renew(renewed)]].concat();
        script.plan(1000, calls.into_iter().map(|call| by(instance, call)));
        script.store("/web/2", stored_lease, ValueKind::Text);
        script.assert(expect(Conduct::HasKeys), answer);
    }
}

#[test]
fn the_calls_say_why_a_key_is_not_back() {
    for (calls, answer) in [
        (vec![], "FAIL lease-not-renewed: the program stopped renewing…(waited 15 s)"),
        (vec![lease_gone(1)], "FAIL lease-not-replaced: …never put /web/1 again (waited 16 s)"),
        (
            vec![lease_gone(1), failed("down", call("LeaseGrant"))],
            "FAIL gives-up: …1 failed attempt",
        ),
        (vec![failed("invalid auth token", renew(1))], "FAIL no-new-login"),
        (vec![revoke(1)], "UNKNOWN the program removed /web/1 itself"),
        (vec![lease_gone(1), revoke(1)], "FAIL lease-not-replaced"),
    ] {
        let mut script = expired(setup());
        script.plan(1000, calls);
        script.assert(expect(Conduct::HasKeys), answer);
    }
}

#[test]
fn a_doubt_makes_the_verdict_unknown_unless_there_is_a_check() {
    for has_check in [false, true] {
        let mut script = expired(Setup { has_check, ..setup() });
        script.plan(1000, [delete("/web/1")]);
        script.assert(
            expect(Conduct::HasKeys),
            "UNKNOWN …a --check that tests whether the service works",
        );
        assert_eq!((script.bugs(), script.doubts().is_empty()), (vec![], has_check));
    }
}

#[test]
fn a_restart_and_a_long_fault_give_the_program_more_time() {
    let mut restarted = expired(Setup { restarts: true, ..setup() });
    restarted.assert(expect(Conduct::HasKeys), "FAIL …(waited 19 s)");
    for (fault_ms, answer) in [(7000, "FAIL …(waited 22 s)"), (100_000, "FAIL …(waited 55 s)")]
    {
        let mut script = expired(setup());
        script.pass(fault_ms);
        script.roll_back();
        script.assert(Question::KeysAreBack, answer);
    }
}

#[test]
fn a_finding_shows_the_first_and_the_last_calls_about_it() {
    let mut script = expired(setup());
    script.repeat(10, 1000, lease_gone(1));
    script.repeat(10, 1000, get("/other"));
    script.assert(expect(Conduct::HasKeys), "FAIL lease-not-replaced");
    let Finding { calls, fix, .. } = &script.case().report.findings[0];
    assert_like(&calls[0], " -5.…TTL 5 s");
    assert_like(&calls[1], " +1.00s a > n1  LeaseKeepAlive …the lease is gone");
    assert_eq!((calls.len(), calls[5].as_str()), (9, "… 3 more"));
    assert_eq!(fix, Bug::LeaseNotReplaced.fix());
}

#[test]
fn calls_during_a_read_are_kept_and_cause_no_second_read() {
    let mut script = expired(setup());
    script.record(Event::Asked(Question::KeysAreBack));
    script.record(Event::Calls(register("/web/2", 2)));
    let reply = script.record(Event::Got(Response::Keys(vec![(span("/web/1"), vec![])])));
    assert!(matches!(reply, Some(Reply::Order(Order::Look { .. }))));
    assert_eq!(script.case().calls().len(), 5);
}
