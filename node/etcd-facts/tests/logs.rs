//! The reader of logs on what real etcd has written. `record.py` makes the files.

use std::collections::BTreeMap;

use etcd_facts::exit::{Exit, ExitKind};
use etcd_facts::log_line::bare;

/// The lines below each heading.
fn cases(text: &str) -> BTreeMap<&str, Vec<String>> {
    let sections = text.trim_start_matches("== ").split("\n== ").map(str::lines);
    sections
        .filter_map(|mut lines| {
            Some((lines.next()?, lines.map(|line| bare(line).into_owned()).collect()))
        })
        .collect()
}

fn present_failure(log: &[String]) -> Option<ExitKind> {
    Exit::of(log)
        .filter(|exit| !exit.is_of_earlier_run && exit.kind != ExitKind::Unclear)
        .map(|exit| exit.kind)
}

#[test]
fn each_failure_is_recognised_in_each_version_and_format_and_only_in_its_own_run() {
    let files: Vec<_> = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/logs"))
        .unwrap()
        .flatten()
        .collect();
    assert!(files.len() >= 20);
    for file in files {
        let text = std::fs::read_to_string(file.path()).unwrap();
        let logs = cases(&text);
        for (case, expected) in [
            ("stopped", None),
            ("damaged-log", Some(ExitKind::DamagedData)),
            ("damaged-database", Some(ExitKind::DamagedData)),
            ("unknown-flag", Some(ExitKind::Fatal)),
            ("missing-certificate", Some(ExitKind::Fatal)),
        ] {
            let log = [&logs["stopped"][..], &logs[case]].concat();
            assert_eq!(present_failure(&log), expected, "{case} in {file:?}");
            assert_eq!(
                present_failure(&[log, logs["repaired"].clone()].concat()),
                None,
                "{case} in {file:?}, repaired"
            );
        }
    }
}
