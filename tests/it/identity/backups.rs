//! A backup store knows its cluster.

use super::{Twins, compact, get};

#[test]
fn the_store_of_a_twin_is_not_continued_and_not_taken_for_a_backup() {
    let twins = Twins::start();
    twins.ok("backup staging --to store");
    for _before_and_after_a_compaction in 0..2 {
        twins.says(1, "backup prod --to store", "it is a backup of staging");
        twins.says(1, "backup prod --to store --follow", "--force");
        twins.says(
            1,
            "check prod --backup store --skip metrics",
            "a backup of another cluster, staging",
        );
        compact(&twins.prod);
    }
    let store = twins.machine.home.path().join("store");
    let put_back = format!("put-back / --snapshot {} --context prod --write", store.display());
    let mut terminal = twins.terminal(&put_back);
    terminal.shows("Type prod to continue");
    terminal.press("no\r");
    assert_eq!((terminal.ends(), get(&twins.prod, "/staging")), (2, None));
    twins.says(0, &put_back, "a backup of another cluster, staging");
    twins.ok("backup prod --to store --force");
    twins.ok("backup prod --to store");
}

#[test]
fn a_cluster_is_recognised_by_its_keys_at_any_address() {
    let mut twins = Twins::start();
    twins.ok("backup prod --to store");
    compact(&twins.prod);
    twins.swap();
    twins.says(1, "check prod --backup store --skip metrics", "may be another cluster");
    for line in
        ["put-back / --snapshot store --context staging --write", "backup staging --to store"]
    {
        let said = twins.ok(line);
        assert!(!said.contains("another cluster"), "{said}");
    }
}

#[test]
fn a_second_context_at_the_same_address_checks_the_backup_without_comparing_keys() {
    let twins = Twins::start();
    twins.ok("backup prod --to store");
    twins.ok("del / --prefix --context prod --write --force");
    compact(&twins.prod);
    twins.ok(&format!("context add monitor {}", twins.prod.client_url()));
    twins.says(0, "check monitor --backup store --skip metrics", "its latest state");
}
