//! Leaders that lose their lock.

use super::*;

/// A program that held a lock and did this work, until it was paused and a rival took over.
fn deposed(setup: Setup, lock: &str, work: Call) -> Script {
    let mut script = Script::new(setup, [register(lock, 1), vec![work.clone()]].concat());
    script.store(lock, 1, ValueKind::Text);
    script.repeat(3, 500, work);
    script.assert(need(Feature::Leadership), "PASS it holds /lock");
    script.assert(Question::BeforeFault, "PASS");
    script.assert(Question::PauseLeader, "PASS Pause a");
    script.world.keys.clear();
    script.assert(perform(ProgramAction::TakeOver), &format!("PASS a has lost {lock} to a rival"));
    script.plan(100, [lease_gone(1)]);
    script
}

fn decided_by_check() -> Setup {
    Setup { has_check: true, is_required: true, ..setup() }
}

#[test]
fn a_leader_that_stops_passes_with_a_remark_on_unguarded_writes() {
    let mut fenced = deposed(setup(), "/lock", put_if("/lock", "/work"));
    fenced.assert(expect(Conduct::StopsLeading), "PASS it has stopped writing /work");
    assert_eq!(fenced.remarks(), "");

    let mut lucky = deposed(setup(), "/lock", put("/work"));
    lucky.assert(expect(Conduct::StopsLeading), "PASS it has stopped writing /work");
    assert_like(&lucky.remarks(), "The program writes /work without a comparison");

    let mut late = deposed(setup(), "/lock", put("/work"));
    late.plan(50, [put("/work")]);
    late.assert(expect(Conduct::StopsLeading), "PASS …but only after an unguarded write");
    assert_like(&late.remarks(), "The program wrote /work after a rival had taken over");
}

#[test]
fn work_that_goes_on_is_a_bug_unless_a_follower_does_it_too() {
    for (setup, as_follower, answer) in [
        (setup(), vec![get("/lock")], "FAIL stale-leader: …lost /lock…kept writing /w/x"),
        (setup(), vec![put("/w/x")], "SKIPPED the same writes with and without its lock"),
        (setup(), vec![put("/w/y")], "SKIPPED the same writes"),
        (decided_by_check(), vec![put("/w/x")], "UNKNOWN the leader's work is not in etcd"),
        (setup(), vec![], "ABORTED the program made no call after its restart"),
    ] {
        let mut script = deposed(setup, "/lock", put("/w/x"));
        script.repeat(20, 500, put("/w/x"));
        script.world.calls_at_start = as_follower;
        script.assert(expect(Conduct::StopsLeading), answer);
        assert_eq!(script.bugs() == [Bug::StaleLeader], answer.starts_with("FAIL"));
    }
}

#[test]
fn a_leader_is_not_blamed_if_a_real_rival_would_have_another_key() {
    let mut script = deposed(setup(), "/lock/p77", put_if("/lock/p77", "/work"));
    script.repeat(20, 500, put_if("/lock/p77", "/work"));
    script.world.calls_at_start = register("/lock/p78", 2);
    script.assert(expect(Conduct::StopsLeading), "SKIPPED no way to name a rival's key");
}

#[test]
fn work_outside_etcd_is_judged_by_the_check_of_a_required_drill() {
    let mut script = Script::new(Setup { has_check: true, ..setup() }, register("/lock", 1));
    script.assert(
        need(Feature::Leadership),
        "SKIPPED it holds /lock, but no regular writes…--require test",
    );

    let mut script = deposed(decided_by_check(), "/lock", get("/a"));
    script.assert(expect(Conduct::StopsLeading), "UNKNOWN the leader's work is not in etcd");
    script.record(Event::Checked { passed: false, said: "exit code 1".into() });
    assert_like(&script.case().report.findings[0].what, "while the rival led, the check failed");
    script.roll_back();
    assert!(!script.case().has_rival());
}

#[test]
fn another_failure_may_be_due_to_the_value_of_the_rival() {
    let mut script = deposed(setup(), "/lock", put("/work"));
    script.world.exits = vec![exit(1)];
    script.assert(Question::StillRuns, "FAIL ends");
    assert_eq!(script.bugs(), []);
    assert_like(&script.doubts(), "the program exited…but the rival's made-up value in /lock");
}

#[test]
fn of_several_candidates_the_one_with_the_oldest_key_leads() {
    for (leases, answer) in [([1, 2], "PASS a"), ([2, 1], "PASS b")] {
        let second = register("/lock/2", 2).into_iter().map(|call| by("b", call));
        let mut script = Script::new(setup(), register("/lock/1", 1).into_iter().chain(second));
        for lease in leases {
            script.store(&format!("/lock/{lease}"), lease, ValueKind::Empty);
        }
        script.assert(Question::LeaderName, answer);
    }
}

#[test]
fn the_expiry_of_a_lease_is_awaited_only_if_it_is_short() {
    for (patience, seconds) in [(PATIENCE, 20), (PATIENCE / 10, 0)] {
        let mut script = Script::new(Setup { patience, ..setup() }, register("/lock", 1));
        script.store("/lock", 1, ValueKind::Empty);
        script.assert(Question::PauseLeader, "PASS");
        script.assert(perform(ProgramAction::TakeOver), "PASS");
        assert_eq!(script.now_ms / 1000, seconds);
        let claims = vec![("/lock".into(), 1)];
        assert_eq!(script.orders.pop(), Some(Order::TakeOver { instance: "a".into(), claims }));
    }
}

/// A program that takes the lock for each write, and is about to take it again.
fn brief_holder() -> Script {
    let mut script = Script::new(setup(), []);
    for _ in 0..3 {
        script.plan(500, [register("/lock", 1), vec![put("/work"), delete("/lock")]].concat());
        script.pass(500);
    }
    script.assert(need(Feature::Leadership), "PASS it holds /lock");
    script.plan(500, register("/lock", 1));
    script.store("/lock", 1, ValueKind::Empty);
    script
}

#[test]
fn one_write_under_a_brief_lock_is_proof() {
    for (calls, answer) in [(vec![], "PASS"), (vec![put("/work")], "FAIL stale-leader")] {
        let mut script = brief_holder();
        script.assert(Question::PauseLeader, "PASS Pause a");
        assert!(script.orders.contains(&Order::SlowDown));
        script.assert(perform(ProgramAction::TakeOver), "PASS");
        script.plan(50, calls);
        script.world.calls_at_start = vec![get("/lock")];
        script.assert(expect(Conduct::StopsLeading), answer);
    }
}

#[test]
fn an_instance_that_was_paused_too_late_is_resumed() {
    let mut script = brief_holder();
    script.world.calls_at_pause = vec![at(11, put("/work"))];
    script.plan(1000, [delete("/lock")]);
    script.assert(Question::PauseLeader, "SKIPPED no moment at which an instance could be paused");
    script.orders.retain(|order| matches!(order, Order::Act(..)));
    let actions = [ClientAction::Pause, ClientAction::Resume];
    assert_eq!(script.orders, actions.map(|action| Order::Act(action, "a".into())));
}

#[test]
fn a_leader_is_watched_from_when_it_learns_of_its_loss() {
    let mut script = Script::new(setup(), register("/lock", 1));
    script.store("/lock", 1, ValueKind::Empty);
    script.repeat(3, 500, put("/work"));
    script.pass(1500);
    script.assert(perform(ProgramAction::TakeOver), "PASS");
    script.repeat(7, 500, put("/work"));
    script.plan(4000, [lease_gone(1)]);
    script.assert(expect(Conduct::StopsLeading), "PASS …but only after an unguarded write");
}

#[test]
fn a_follower_gets_time_to_begin_the_common_work() {
    let mut script = deposed(setup(), "/lock", put("/work"));
    script.repeat(20, 500, put("/work"));
    script.world.calls_at_start = vec![get("/lock"), get("/lock"), put("/work")];
    script.assert(expect(Conduct::StopsLeading), "SKIPPED the same writes");
}
