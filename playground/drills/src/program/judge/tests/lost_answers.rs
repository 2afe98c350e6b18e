//! Writes whose answer is lost.

use protocol::call::Fingerprint::{self, Hash, Number};

use super::*;

fn write(key: &str, value: Fingerprint) -> Call {
    let mut call = put(key);
    call.keys[0].fingerprint = Some(value);
    call
}

fn order(job: u32) -> Call {
    write(&format!("/o/{job}"), Hash(job))
}

fn count(job: u32) -> Call {
    write("/n", Number(job))
}

/// A program that has done so many jobs, one each second. The answer to the next one is lost.
fn writer(jobs: u32, job: fn(u32) -> Call, reaction: Vec<Call>) -> Script {
    let mut script = Script::new(setup(), []);
    for number in 0..jobs {
        script.plan(1000, [job(number)]);
        script.pass(1000);
    }
    let action = ProgramAction::Need(Feature::Writes);
    script.assert(Question::Perform { action, is_optional: true }, "PASS it regularly writes");
    script.assert(Question::BeforeFault, "PASS");
    let timeout = at(10, failed("request timed out", job(jobs)));
    script.plan(1000, [Call { fault: Some(CallFault::LoseAnswer), ..timeout }]);
    script.plan(2000, reaction);
    script
}

#[test]
fn a_slow_kind_of_write_is_waited_for() {
    let mut script = Script::new(setup(), [put("/quick"), put("/slow")]);
    script.repeat(10, 300, put("/quick"));
    script.repeat(2, 3000, put("/slow"));
    script.assert(need(Feature::Writes), "PASS it regularly writes /quick, /slow");
}

#[test]
fn a_job_must_not_be_written_twice() {
    let both =
        |job, total| Call { keys: [order(job).keys, count(total).keys].concat(), ..call("Txn") };
    let counted_order =
        |job| Call { keys: [order(job).keys, count(job).keys].concat(), ..call("Txn") };
    for (mut script, answer) in [
        (writer(4, order, vec![order(4)]), "PASS its calls show no job that was done twice"),
        (writer(4, order, vec![get("/o/4"), order(5)]), "PASS"),
        (writer(4, order, vec![write("/o/5", Hash(4))]), "FAIL writes-twice: /o/4 …again as /o/5"),
        (writer(4, order, vec![order(5)]), "UNKNOWN after a timeout the program added to /o/*"),
        (writer(4, count, vec![count(4)]), "PASS"),
        (writer(4, count, vec![get("/n"), count(5)]), "UNKNOWN …compares /n with the jobs"),
        (writer(4, counted_order, vec![both(4, 5)]), "FAIL writes-twice: /n was raised"),
    ] {
        script.assert(
            perform(ProgramAction::LoseAnswers),
            "PASS 1 write applied and reported as a timeout",
        );
        script.assert(expect(Conduct::WritesOnce), answer);
    }
}

#[test]
fn only_a_steady_writer_without_a_successor_has_given_up() {
    let skipped = "SKIPPED no write after one whose response was lost";
    for (jobs, reaction, answer, has_remark) in [
        (
            4,
            vec![],
            "FAIL gives-up: after one lost response the program never wrote /o/* again",
            false,
        ),
        (4, vec![by("b", order(5))], skipped, false),
        (2, vec![], skipped, true),
    ] {
        let mut script = writer(jobs, order, reaction);
        script.assert(perform(ProgramAction::LoseAnswers), answer);
        assert!(script.orders.contains(&Order::LoseAnswer(Some("/o/".into()))));
        assert_eq!(script.remarks().contains("only when something has changed"), has_remark);
    }
}

#[test]
fn four_kinds_of_writes_are_tried_and_an_unused_fault_is_removed() {
    let mut script = Script::new(setup(), []);
    for (key, every_ms) in [("/a", 900), ("/b", 300), ("/c", 300), ("/d", 300), ("/e", 300)] {
        script.repeat(3, every_ms, put(key));
    }
    script.pass(3000);
    script.assert(perform(ProgramAction::LoseAnswers), "SKIPPED no write after");
    assert_eq!(script.remarks(), "No response was lost for /a.");
    assert_eq!(script.orders.iter().filter(|order| **order == Order::Heal).count(), 4);
}
