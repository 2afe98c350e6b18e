//! Compares what the program has with a recorded list in `interface/`.
//!
//! Invariant: a list only grows. `UPDATE_GOLDENS=1` adds lines to it and never removes one.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Fails if a line of the list `name` is not among those `found`, or one of them is not in the list.
#[track_caller]
pub fn assert_recorded(name: &str, found: &BTreeSet<String>) {
    let list = Path::new("tests/upgrades/interface").join(name);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(&list);
    let text = fs::read_to_string(&path).unwrap();
    let recorded: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let lines = |of: &mut dyn Iterator<Item = &String>| -> String {
        of.map(|line| format!("{line}\n")).collect()
    };
    let (lost, new) =
        (lines(&mut recorded.difference(found)), lines(&mut found.difference(&recorded)));
    assert!(lost.is_empty(), "scripts rely on these, so keep them, if only as aliases:\n{lost}");
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        fs::write(&path, lines(&mut found.iter())).unwrap();
        return;
    }
    assert!(
        new.is_empty(),
        "run this test with UPDATE_GOLDENS=1 to add these to {}:\n{new}",
        list.display()
    );
}
