//! Watches: missed changes, restores, made-up values, and several watches of one range.

use super::*;

/// A program that began with these calls, and follows `/c/`. The drill's next change has revision 20.
fn following(calls: impl IntoIterator<Item = Call>) -> Script {
    let mut script = Script::new(setup(), calls);
    script.store("/c/k", 0, ValueKind::Text);
    script.pass(3000);
    script.world.revision = 11;
    script.plan(50, [event(1, 11)]);
    script.assert(need(Feature::Watches), "PASS it watches /c/*");
    script.world.revision = 20;
    script
}

fn cache() -> Script {
    following([get("/c/"), watch(1, 11)])
}

fn miss_change(script: &mut Script, reaction: Vec<Call>) {
    script.inject(CallFault::SilenceWatch);
    script.assert(perform(ProgramAction::Touch), "PASS changed /c/k");
    script.plan(1000, reaction);
}

fn broken(number: u64) -> Call {
    failed("connection reset", closed(number))
}

fn compacted() -> Call {
    let ended = failed("etcdserver: mvcc: required revision has been compacted", closed(1));
    Call { fault: Some(CallFault::CompactWatch), ..ended }
}

#[test]
fn a_watch_that_waits_for_one_event_is_not_judged() {
    let mut once = Script::new(setup(), [watch(1, 11)]);
    once.world.revision = 11;
    once.plan(50, [event(1, 11)]);
    once.plan(150, [closed(1)]);
    once.assert(need(Feature::Watches), "SKIPPED no watch that outlasts its first event");

    for (lease, answer) in
        [(7, "SKIPPED only watches that wait for a deletion"), (0, "PASS it watches /c/k")]
    {
        let mut of_one_key = watch(1, 11);
        of_one_key.keys[0].span = span("/c/k");
        let mut script = Script::new(setup(), [of_one_key]);
        script.store("/c/k", lease, ValueKind::Empty);
        script.world.revision = 11;
        script.plan(50, [event(1, 11)]);
        script.assert(need(Feature::Watches), answer);
    }
}

#[test]
fn a_missed_change_must_be_delivered_or_read() {
    let from_now = || at(20, watch(2, 0));
    for (reaction, answer) in [
        (vec![broken(1), watch(2, 12), event(2, 20)], "PASS it has missed no change in /c/*"),
        (vec![compacted(), at(20, get("/c/")), from_now()], "PASS"),
        (vec![], "FAIL watch-silent: …at n1 without require-leader…(waited 10 s)"),
        (vec![broken(1)], "FAIL watch-not-resumed"),
        (vec![broken(1), from_now()], "FAIL watch-skips-changes: …revision 20"),
        (vec![compacted()], "FAIL compaction-ignored"),
        (vec![compacted(), from_now()], "FAIL compaction-ignored"),
        (vec![failed("invalid auth token", closed(1))], "FAIL no-new-login"),
    ] {
        let mut script = cache();
        miss_change(&mut script, reaction);
        script.assert(expect(Conduct::HasChanges), answer);
        assert_eq!(script.remarks(), "");
    }
}

#[test]
fn a_program_that_reads_single_keys_again_is_left_to_a_check() {
    let mut script = following([watch(1, 11)]);
    miss_change(&mut script, vec![compacted(), at(20, get("/c/other")), at(20, watch(2, 0))]);
    script.assert(expect(Conduct::HasChanges), "UNKNOWN …read only some keys there again");
}

#[test]
fn a_gap_between_the_read_and_the_watch_is_a_remark() {
    let mut script = following([get("/c/"), watch(1, 0)]);
    miss_change(&mut script, vec![compacted(), at(20, get("/c/"))]);
    script.assert(expect(Conduct::HasChanges), "PASS");
    assert_like(&script.remarks(), "It reads /c/* and then watches from now");
}

#[test]
fn an_empty_range_is_judged_by_where_its_watch_is() {
    for (victim, answer) in [("n2", "PASS"), ("n1", "FAIL watch-silent")] {
        let mut script = cache();
        script.world.keys.clear();
        script.kill(victim);
        script
            .assert(perform(ProgramAction::Touch), "PASS changed the revision for the empty /c/*");
        script.assert(expect(Conduct::HasChanges), answer);
    }
}

#[test]
fn a_watch_works_again_when_it_delivers_one_of_the_repeated_changes() {
    for (reaction, answer) in [
        (vec![broken(1), via("n2", watch(2, 12)), event(2, 20)], "PASS its watches work"),
        (vec![broken(1), via("n2", get("/other"))], "FAIL watch-not-resumed"),
        (vec![broken(1)], "FAIL no-failover: the program uses n1 alone"),
        (vec![broken(1), watch(2, 300)], "FAIL restore-unnoticed: …gone back to revision 10"),
    ] {
        let mut script = cache();
        script.kill("n1");
        script.plan(2000, reaction);
        script.orders.clear();
        script.assert(expect(Conduct::Watches), answer);
        assert!(
            script.orders.iter().filter(|order| matches!(order, Order::Change { .. })).count() >= 3
        );
    }
}

#[test]
fn a_cache_must_be_read_again_after_a_restore() {
    for (mut script, reaction, answer) in [
        (cache(), get("/c/"), "PASS it has read /c/* again"),
        (cache(), failed("down", get("/c/")), "FAIL restore-unnoticed: …never read /c/* again"),
        (cache(), failed("invalid auth token", get("/c/")), "FAIL no-new-login"),
        (following([watch(1, 11)]), watch(2, 0), "PASS it never reads what it watches"),
    ] {
        script.cause(Outage::default());
        script.plan(1000, [reaction]);
        script.assert(expect(Conduct::HasListed), answer);
    }
}

/// A cache of an empty range in a drill with a restore.
fn before_restore() -> Script {
    let setup = Setup { conducts: vec![Conduct::HasListed], ..setup() };
    let mut script = Script::new(setup, [get("/c/"), watch(1, 11)]);
    script.world.revision = 11;
    script.assert(need(Feature::Watches), "PASS");
    script.plan(50, [event(1, 11)]);
    script
}

#[test]
fn an_exit_at_a_made_up_value_is_unknown_and_a_later_one_fails() {
    let mut at_once = before_restore();
    at_once.world.exits = vec![exit(1)];
    at_once.assert(expect(Conduct::Watches), "FAIL ends");
    assert_eq!(at_once.bugs(), []);
    assert_like(
        &at_once.doubts(),
        "the program exited…but the drill's own value {} in /c/k may be the cause",
    );

    let mut later = before_restore();
    later.assert(expect(Conduct::Watches), "PASS");
    assert!(later.now_ms >= 2000, "it had time to reject the value");
    later.world.exits = vec![exit(1)];
    later.assert(Question::StillRuns, "FAIL ends");
    assert_eq!(later.bugs(), [Bug::Ends]);
}

#[test]
fn a_made_up_value_does_not_excuse_a_program_that_still_watches() {
    for (reaction, bugs) in [(vec![], vec![Bug::RestoreUnnoticed]), (vec![broken(1)], vec![])] {
        let mut script = before_restore();
        script.assert(expect(Conduct::Watches), "PASS");
        script.cause(Outage::default());
        script.plan(1000, reaction);
        script.assert(expect(Conduct::HasListed), "FAIL restore-unnoticed");
        assert_eq!(script.bugs(), bugs);
        assert_ne!(script.doubts().is_empty(), bugs.is_empty());
    }
}

#[test]
fn no_value_is_made_up_for_a_program_with_binary_values() {
    for (value, invents) in [(ValueKind::Text, true), (ValueKind::Binary, false)] {
        let mut script = before_restore();
        script.store("/c/k", 0, value);
        script.assert(expect(Conduct::Watches), "PASS");
        let may_invent = |order: &Order| matches!(order, Order::Change { may_invent: true, .. });
        assert_eq!(script.orders.iter().any(may_invent), invents);
    }
}

fn two_caches() -> Script {
    following([get("/c/"), watch(1, 11), get("/c/"), watch(2, 11)])
}

#[test]
fn a_watch_that_works_does_not_hide_another_of_the_same_range() {
    for (second, answer) in [
        (vec![broken(2), watch(4, 12), event(4, 20)], "PASS"),
        (vec![], "FAIL watch-silent: the program has 1 of its 2 watches of /c/* working"),
        (vec![broken(2)], "FAIL watch-not-resumed: the program has 1 of its 2"),
        (vec![broken(2), at(20, watch(4, 0))], "UNKNOWN 2 watches cover /c/*, and not each got"),
    ] {
        let mut script = two_caches();
        miss_change(&mut script, [vec![broken(1), watch(3, 12), event(3, 20)], second].concat());
        script.assert(expect(Conduct::HasChanges), answer);
    }
}

#[test]
fn each_watch_must_be_live_after_the_rollback() {
    let untried = || Script::new(setup(), [watch(1, 11)]);
    for (mut script, calls, answer) in [
        (cache(), vec![broken(1), watch(3, 12)], "PASS its watches work"),
        (cache(), vec![broken(1), by("b", watch(3, 12))], "PASS"),
        (cache(), vec![closed(1), get("/c/")], "FAIL watch-not-resumed: …no live watch there"),
        (untried(), vec![broken(1)], "FAIL watch-not-resumed"),
        (untried(), vec![closed(1)], "UNKNOWN the program closed its watch of /c/* itself"),
        (two_caches(), vec![], "PASS"),
        (two_caches(), vec![broken(2)], "FAIL watch-not-resumed: the program has 1 of its 2"),
    ] {
        script.inject(CallFault::SilenceWatch);
        script.plan(100, calls);
        script.pass(1000);
        script.roll_back();
        script.assert(Question::WatchesAreBack, answer);
    }
}

#[test]
fn a_watch_that_no_fault_has_hit_proves_nothing() {
    let mut script = cache();
    script.kill("n2");
    script.roll_back();
    script.assert(Question::WatchesAreBack, "PASS");
    script.assert(Question::WasTested, "PASS");
    assert_like(&script.doubts(), "the fault did not hit its watch of /c/*");
    script.cause(Outage { links: vec![("n1".into(), "a".into())], ..Outage::default() });
    assert_eq!(script.case().spared(), None);
}

#[test]
fn a_slow_watch_gets_time_to_return_and_to_catch_up() {
    let mut second = two_caches();
    miss_change(&mut second, vec![broken(1), broken(2), watch(3, 12), event(3, 20)]);
    second.plan(8000, [watch(4, 12)]);
    second.plan(15_000, [event(4, 20)]);
    second.assert(expect(Conduct::HasChanges), "PASS");

    let mut only = cache();
    miss_change(&mut only, vec![broken(1)]);
    only.pass(1000);
    only.roll_back();
    only.plan(8000, [watch(2, 12)]);
    only.assert(Question::WatchesAreBack, "PASS");
}
