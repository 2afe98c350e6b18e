//! Whether the faults have hit, and the user's check.

use super::*;

#[test]
fn each_lease_must_be_hit_at_its_own_member() {
    let calls = [register("/a", 1), register("/b", 2), vec![renew(1), via("n2", renew(2))]];
    let mut script = Script::new(Setup { needs_leases: true, ..setup() }, calls.concat());
    script.inject(CallFault::SilenceWatch);
    assert_eq!(script.case().spared().unwrap(), "the lease of /a, the lease of /b");
    assert_eq!(script.case().member().unwrap(), "n1");
    script.kill("n1");
    assert_eq!(script.case().spared().unwrap(), "the lease of /b");
    assert_eq!(script.case().member().unwrap(), "n2");
    script.inject(CallFault::ExpireLeases);
    assert_eq!(script.case().spared(), None);
}

#[test]
fn a_fault_that_was_meant_for_the_program_and_missed_it_is_unknown() {
    let of_user = || Setup { is_of_suite: false, ..setup() };
    for (setup, victim, first_call, is_unknown) in [
        (setup(), "n1", get("/a"), false),
        (setup(), "n2", failed("leader changed", get("/a")), false),
        (setup(), "n2", get("/a"), true),
        (Setup { has_check: true, ..setup() }, "n2", get("/a"), true),
        (of_user(), "n2", get("/a"), false),
        (Setup { has_call_fault: true, ..of_user() }, "n2", get("/a"), true),
    ] {
        let mut script = Script::new(setup, [get("/a")]);
        script.kill(victim);
        script.plan(100, [first_call, get("/a")]);
        script.assert(expect(Conduct::Calls), "PASS");
        script.assert(Question::WasTested, "PASS");
        assert_eq!(script.doubts().starts_with("the fault did not hit the program"), is_unknown);
    }
}

#[test]
fn a_check_that_fails_is_a_finding() {
    let mut script = Script::new(setup(), []);
    script.record(Event::Checked { passed: true, said: "exit code 0".into() });
    assert_eq!(script.bugs(), []);
    script.record(Event::Checked { passed: false, said: "exit code 1; 4 jobs".into() });
    assert_eq!(script.bugs(), [Bug::CheckFails]);
    assert_eq!(script.case().report.findings[0].what, "the check failed with exit code 1; 4 jobs");
}
