//! The start of a program, its exits, and the time that it gets.

use super::*;

#[test]
fn a_program_has_settled_when_it_begins_nothing_new() {
    for (later, seconds) in
        [(vec![], 2), (vec![get("/a/y")], 2), (vec![put("/b/x")], 4), (register("/b/x", 1), 7)]
    {
        let mut script = Script::new(setup(), [get("/a/x")]);
        script.plan(2000, later);
        script.assert(Question::Settle, "PASS");
        assert_eq!(script.now_ms / 1000, seconds);
    }
}

#[test]
fn a_required_drill_waits_for_an_idle_program() {
    let mut script = Script::new(Setup { is_required: true, ..setup() }, [get("/a")]);
    script.plan(20_000, [watch(1, 0)]);
    script.assert(Question::Settle, "PASS");
    assert_eq!(script.now_ms / 1000, 22);
}

#[test]
fn a_program_without_calls_cannot_be_judged() {
    for (has_load, calls, rest) in [
        (false, vec![], "in 30 s: if it calls etcd only on request…ETCDCTL_ENDPOINTS"),
        (true, vec![], "in 30 s: check that --load reaches it (last output: \"output of load\")"),
        (false, vec![call("Authenticate")], "except logins in 30 s…inside its library"),
    ] {
        let mut script = Script::new(Setup { has_load, ..setup() }, calls);
        script.assert(Question::Settle, &format!("ABORTED the program made no call {rest}"));
    }
}

#[test]
fn the_load_starts_only_after_ready_has_succeeded() {
    for (code, is_repeated, answer) in [
        (Some(0), false, "PASS"),
        (Some(1), true, "ABORTED --ready did not succeed in 120 s (exit code 1: output of ready)"),
        (Some(127), false, "ABORTED --ready did not succeed in 0 s (exit code 127"),
        (None, false, "ABORTED --ready did not succeed in 120 s (it is still running"),
    ] {
        let mut script = Script::new(Setup { has_ready: true, ..setup() }, [get("/a")]);
        script.world.ready = code.map(ending);
        script.assert(Question::Settle, answer);
        let attempts = script.orders.iter().filter(|order| matches!(order, Order::TryReady(_)));
        assert_eq!(attempts.count() > 1, is_repeated);
        assert_eq!(script.orders.contains(&Order::StartLoad), code == Some(0));
    }
}

#[test]
fn a_missing_feature_skips_the_drill_with_the_time_of_observation() {
    for (feature, seen) in [
        (Feature::Leases, "no key with a lease in 5 s"),
        (Feature::Watches, "no watch in 5 s"),
        (Feature::Writes, "no regular writes in 5 s"),
        (Feature::Login, "no login in 2 s"),
        (Feature::Leadership, "no lock and no election in 5 s"),
    ] {
        Script::new(setup(), [get("/a")])
            .assert(need(feature), &format!("SKIPPED {seen} and 1 call (Range)."));
    }
    let mut script = Script::new(Setup { is_required: true, ..setup() }, []);
    let action = ProgramAction::Need(Feature::Watches);
    script.assert(Question::Perform { action, is_optional: true }, "SKIPPED no watch in 0 s");
    script.assert(perform(action), "SKIPPED no watch in 30 s");
}

#[test]
fn a_step_with_nothing_to_judge_is_skipped() {
    for (question, why) in [
        (expect(Conduct::HasKeys), "no key that it keeps alive"),
        (expect(Conduct::HasChanges), "no key that the program watches was changed"),
        (expect(Conduct::HasListed), "no watch"),
        (expect(Conduct::Watches), "no watch"),
        (expect(Conduct::Calls), "no regular calls"),
        (expect(Conduct::WritesOnce), "no response was lost"),
        (expect(Conduct::StopsLeading), "no leader was deposed"),
        (expect(Conduct::IsCalm), "no call that could be refused"),
        (perform(ProgramAction::Touch), "no watch"),
        (perform(ProgramAction::TakeOver), "no instance of the program leads"),
        (Question::NothingToHit(CallFault::Disconnect), "nothing that disconnect could hit"),
        (Question::WatchesAreBack, "no watch"),
        (Question::CallsAreBack, "no regular calls"),
    ] {
        let mut script = Script::new(setup(), []);
        script.assert(question, &format!("SKIPPED {why}"));
        script.assert(Question::WasTested, "SKIPPED no watch, no leased key and no regular calls");
    }
}

#[test]
fn a_feature_is_sought_again_if_the_program_was_still_starting() {
    let mut script = Script::new(setup(), [get("/a")]);
    script.plan(1000, [register("/one", 1), vec![renew(1)]].concat());
    script.plan(2000, [register("/two", 2), vec![renew(2)]].concat());
    script.assert(need(Feature::Leases), "PASS it keeps /one, /two alive");
}

#[test]
fn an_exit_is_a_bug_unless_the_program_is_restarted_or_was_deposed() {
    let restarted = || Setup { restarts: true, ..setup() };
    let two = Setup { instances: vec!["a".into(), "b".into()], ..setup() };
    for (setup, exit, answer) in [
        (setup(), exit(0), "FAIL ends: the program exited with exit code 0"),
        (two, exit(1), "FAIL ends: instance a exited with exit code 1"),
        (restarted(), exit(127), "FAIL ends"),
        (restarted(), exit(1), "PASS"),
        (setup(), Exit { was_deposed: true, ..exit(1) }, "PASS"),
    ] {
        let mut script = Script::new(setup, [get("/a")]);
        script.world.exits = vec![exit];
        for question in [Question::Settle, perform(ProgramAction::Outlast), Question::StillRuns] {
            script.assert(question, answer);
        }
        assert_eq!(script.bugs().len(), usize::from(answer != "PASS"), "a bug is reported once");
    }
}

#[test]
fn time_counts_while_the_machine_runs_and_the_cluster_has_a_leader() {
    let idle = World::default;
    for (world, patience, answer) in [
        (idle(), 10, "SKIPPED no watch in 5 s"),
        (idle(), 20, "SKIPPED no watch in 10 s"),
        (World { busy_until: 3000, ..idle() }, 10, "SKIPPED no watch in 8 s"),
        (World { busy_until: u64::MAX, ..idle() }, 10, "SKIPPED no watch in 20 s"),
        (World { still_until: 70_000, ..idle() }, 10, "SKIPPED no watch in 75 s"),
        (World { leaderless_until: 40_500, ..idle() }, 10, "SKIPPED no watch in 45 s"),
        (
            World { leaderless_until: 61_000, ..idle() },
            10,
            "ABORTED the program cannot be judged: no quorum",
        ),
    ] {
        let mut script =
            Script::new(Setup { patience: Duration::from_secs(patience), ..setup() }, []);
        script.world = world;
        script.assert(need(Feature::Watches), answer);
    }
}

#[test]
fn a_busy_machine_prolongs_each_kind_of_wait_up_to_its_own_limit() {
    for (question, answer, seconds) in [
        (Question::Settle, "ABORTED", 30 + 30),
        (need(Feature::Writes), "SKIPPED", 2 * 5),
        (perform(ProgramAction::Outlast), "PASS 35 s passed", 35),
    ] {
        let mut script = Script::new(setup(), []);
        script.world.busy_until = u64::MAX;
        script.assert(question, answer);
        assert_eq!(script.now_ms / 1000, seconds);
    }
}

#[test]
fn an_order_that_fails_or_has_no_response_is_never_a_pass() {
    let asked = || Event::Asked(Question::StillRuns);
    let events = [asked(), asked(), Event::Got(Response::Failed("no supervisor".into()))];
    let entries = events.map(|event| Entry(Moment::default(), event)).into();
    let broken = Err(Objection::Broken("no supervisor".into()));
    assert_eq!(
        replay(Record { setup: setup(), entries }).answers,
        [(Question::StillRuns, None), (Question::StillRuns, Some(broken))]
    );
}

#[test]
fn a_damaged_record_is_refused_with_its_line() {
    let head = Record { setup: setup(), entries: Vec::new() }.to_text().unwrap();
    assert_eq!(Record::parse("").unwrap_err().line, 1);
    assert_eq!(Record::parse(&(head + "[[1,2,3")).unwrap_err().line, 2);
}
