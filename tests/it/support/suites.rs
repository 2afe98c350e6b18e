//! Divides the tests of the product between `cargo test` and the suite `slow`. CI runs both.
//!
//! # Invariant
//! Each top-level module keeps a test in `cargo test`, and each name here selects a test.

/// The beginnings of the names of slow tests. Timed tests are slow too.
const SLOW: &[&str] = &[
    "backups::random::",
    "backups::unattended::an_old_store",
    "bench::",
    "clients::",
    "differential::",
    "doctor::random_damage::",
    "engines::etcd_",
    "faults::ours::",
    "histories::",
    "hosts::",
    "links::",
    "plans::",
    "scripts::etcd37::",
    "terminal::metrics_of_etcd",
    "upgrades::remote::a_restart",
    "upgrades::rolling::",
];

/// The slow tests that `cargo test` runs nevertheless, so that it uses each feature once.
const KEPT: &[&str] = &[
    "bench::calls_are_counted",
    "clients::etcdctl::etcdctl35",
    "differential::as_etcd37_answers_its_users",
    "drills::a_drill_that_kills_the_leader_passes",
    "faults::ours::the_leader_is_killed_under_load",
    "histories::ours::the_leader_is_killed_twice",
    "hosts::here::a_quorum_comes_back_by_a_start",
    "hosts::here::an_upgrade_is_rehearsed",
    "hosts::ssh::no_learner_is_added",
    "links::commands_change_links",
    "plans::rehearsal::",
    "plans::saved::a_plan_that_cannot_be_saved",
    "programs::drills::a_lost_registration_is_named",
];

/// The suite of a test of the product.
pub fn of(name: &str, is_timed: bool) -> &'static str {
    let is_among = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
    if (is_timed || is_among(SLOW)) && !is_among(KEPT) { "slow" } else { "product" }
}

#[test]
fn every_module_keeps_a_test_and_no_name_is_outdated() {
    let tests = inventory::iter::<super::harness::Test>;
    for start in SLOW.iter().chain(KEPT) {
        assert!(tests().any(|test| test.name().starts_with(start)), "no test begins with {start}");
    }
    let module = |name: &'static str| name.split("::").next();
    let kept: Vec<_> = tests()
        .filter(|test| test.kind.suite(test.name()) == "product")
        .map(|test| module(test.name()))
        .collect();
    for test in tests() {
        assert!(kept.contains(&module(test.name())), "keep a test beside {}", test.name());
    }
}
