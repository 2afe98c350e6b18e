//! The test programs that can skip a test use `tests/support/harness.rs`, and lose no test by it.

use std::fs;

use super::{assert_none, root, sources};

/// Functions that skip a test. Under libtest it would count as passed.
const SKIPPING: &[&str] = &["are_there", "has_etcd37", "report_skipped"];

/// The names of the test programs of the root crate.
fn programs() -> Vec<String> {
    let paths = fs::read_dir(root().join("tests")).unwrap().map(|entry| entry.unwrap().path());
    let programs = paths.filter(|path| {
        path.extension().is_some_and(|it| it == "rs") || path.join("main.rs").is_file()
    });
    programs.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect()
}

#[test]
fn skipped_tests_are_counted_and_no_test_is_dropped() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let mut findings = Vec::new();
    for name in programs() {
        let entry = format!("{{ name = \"{name}\", harness = false }}");
        let files = sources(&format!("tests/{name}"));
        let has = |word: &str| files.iter().any(|file| file.mention(word).is_some());
        if !manifest.contains(&entry) {
            if SKIPPING.iter().any(|word| has(word)) {
                findings.push(format!(
                    "tests/{name} skips tests: it needs {entry} in Cargo.toml, and the lines that \
                     tests/support/harness.rs names"
                ));
            }
        } else if !has("extern crate test_attribute") {
            findings.push(format!("tests/{name} runs no test without the crate test_attribute"));
        } else if has("tokio::test") {
            findings.push(format!("tests/{name}: its harness drops #[tokio::test]; use block_on"));
        }
    }
    assert_none(findings);
}
