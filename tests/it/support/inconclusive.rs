//! Reads from the JSON reports of a `drill run` whether the machine was too busy for a verdict.
//!
//! # Invariant
//! A run in which any drill has found a fault is never inconclusive.

use std::path::Path;

use serde_json::{Value, json};

/// Why the run whose reports are in this directory may be repeated.
pub fn cause(directory: &Path) -> Option<String> {
    let mut reports = Vec::new();
    for entry in directory.read_dir().ok()? {
        let path = entry.ok()?.path();
        if path.extension().is_some_and(|ending| ending == "json") {
            reports.push(serde_json::from_slice(&std::fs::read(path).ok()?).ok()?);
        }
    }
    cause_in(&reports)
}

fn cause_in(reports: &[Value]) -> Option<String> {
    let mut causes = Vec::new();
    for report in reports {
        // Without a user's program, a row is undecided only if the drill itself was stalled.
        let was_stalled =
            report["table"].as_array()?.iter().any(|row| row["undecided"].is_string());
        match report["verdict"].as_str()? {
            "PASS" | "SKIPPED" => {}
            "UNKNOWN" if was_stalled && report["program"].is_null() => {
                causes.push(report["why"].as_str()?)
            }
            _ => return None,
        }
    }
    if causes.is_empty() { None } else { Some(causes.join("; ")) }
}

#[test]
fn only_a_stalled_drill_beside_passing_ones_is_repeated() {
    let stalled = json!({"verdict": "UNKNOWN", "why": "busy", "table": [{"undecided": "busy"}]});
    for (verdict, is_repeated) in [
        ("PASS", true),
        ("SKIPPED", true),
        ("UNSAFE", false),
        ("FAIL", false),
        ("ABORTED", false),
        ("UNKNOWN", false),
    ] {
        let reports = [stalled.clone(), json!({"verdict": verdict, "why": "UNKNOWN", "table": []})];
        assert_eq!(cause_in(&reports).is_some(), is_repeated, "{verdict}");
        assert_eq!(cause_in(&reports[1..]), None, "{verdict}");
    }
}
