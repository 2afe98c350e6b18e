//! `undo` changes only the cluster that an entry is of.

use std::fs;

use serde_json::Value;

use super::{Twins, compact, get};

fn last_entry(twins: &Twins, cluster: &str) -> Value {
    let listed = twins.ok(&format!("undo --list --json --cluster {cluster}"));
    serde_json::from_str::<Vec<Value>>(&listed).unwrap().pop().unwrap()
}

/// Leaves the entries as release 0.3.0 wrote them.
fn remove_identities(twins: &Twins) {
    for file in fs::read_dir(twins.machine.home.path().join("journal")).unwrap() {
        let file = file.unwrap().path();
        if file.extension().is_some_and(|extension| extension == "jsonl") {
            let mut lines = String::new();
            for line in fs::read_to_string(&file).unwrap().trim().lines() {
                let mut entry: Value = serde_json::from_str(line).unwrap();
                entry.as_object_mut().unwrap().remove("identity");
                lines += &format!("\n{entry}");
            }
            fs::write(file, lines).unwrap();
        }
    }
}

#[test]
fn the_change_of_a_twin_is_listed_and_never_undone() {
    for is_of_earlier_release in [false, true] {
        let twins = Twins::start();
        twins.ok("put /prod typo --context prod --write");
        twins.ok("del /staging --context staging --write");
        if is_of_earlier_release {
            remove_identities(&twins);
        }
        twins.says(0, "undo --context prod --write", "this change was made on prod");
        assert_eq!(
            (get(&twins.prod, "/prod"), get(&twins.prod, "/staging")),
            (Some("prod".into()), None)
        );
        let listed = twins.says(0, "undo --list --context prod", "CLUSTER");
        let foreign = listed.lines().find(|line| line.ends_with("another cluster")).unwrap();
        let id = foreign.split(' ').next().unwrap();
        twins.says(
            1,
            &format!("undo {id} --same-cluster --context prod --write"),
            "made on staging",
        );
        twins.ok(&format!("undo --endpoints {} --write", twins.staging.client_url()));
        assert_eq!(get(&twins.staging, "/staging"), Some("staging".into()));
    }
}

#[test]
fn without_the_history_only_an_entry_from_elsewhere_needs_a_confirmation() {
    let twins = Twins::start();
    twins.ok("del /prod --context prod --write");
    compact(&twins.prod);
    compact(&twins.staging);
    let entry = last_entry(&twins, "staging");
    assert!(entry["cluster"] == "prod" && entry["same_cluster"].is_null(), "{entry}");
    twins.says(2, "undo --context staging --write", "may be another cluster");
    twins.says(2, "undo --context staging --write --same-cluster", entry["id"].as_str().unwrap());
    assert_eq!(get(&twins.staging, "/prod"), None);
    twins.ok(&format!("undo --endpoints {} --write", twins.prod.client_url()));

    twins.ok(&format!("context add alias {} --write", twins.prod.client_url()));
    twins.ok("del /prod --context prod --write");
    compact(&twins.prod);
    let entry = last_entry(&twins, "alias");
    twins.ok(&format!(
        "undo {} --same-cluster --context alias --write",
        entry["id"].as_str().unwrap()
    ));

    twins.ok("del /prod --context prod --write");
    compact(&twins.prod);
    let mut terminal = twins.terminal("connect alias");
    terminal.shows("1 of 1 voters");
    terminal.press("U");
    terminal.shows("may be another cluster");
    terminal.shows("type alias and press enter");
    terminal.press("alias\r");
    terminal.shows("done (1 key)");
    assert_eq!(get(&twins.prod, "/prod"), Some("prod".into()));
}

#[test]
fn a_twin_at_the_same_address_is_noticed_by_its_history() {
    let mut twins = Twins::start();
    twins.ok("del /prod --context prod --write");
    twins.swap();
    twins.says(2, "undo --context prod --write", "the histories of their keys differ");
    assert_eq!(get(&twins.prod, "/prod"), None);
    twins.ok("undo --context staging --write");
    assert_eq!(get(&twins.staging, "/prod"), Some("prod".into()));
}
