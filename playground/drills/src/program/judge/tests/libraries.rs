//! The records of programs on released libraries get the verdicts of `tests/libraries/expected.toml`.
//!
//! `tests/libraries/README.md` says how to record them again.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;

const BYTES_MAX: usize = 48 * 1024;

fn files(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

/// A PASS needs an answer to every question, up to the last proof.
fn verdict(Judgement { answers, report }: &Judgement) -> &'static str {
    if answers.iter().any(|(_, answer)| matches!(answer, None | Some(Err(Objection::Broken(_))))) {
        "ABORTED"
    } else if !report.findings.is_empty() {
        "FAIL"
    } else if !report.undecided.is_empty() {
        "UNKNOWN"
    } else if answers.iter().any(|answer| matches!(answer, (Question::WasTested, Some(Ok(_))))) {
        "PASS"
    } else {
        "SKIPPED"
    }
}

#[test]
fn records_of_real_libraries_get_their_known_verdicts() {
    let libraries = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/libraries");
    let known: toml::Table =
        fs::read_to_string(libraries.join("expected.toml")).unwrap().parse().unwrap();
    let mut verdicts = Vec::new();
    for directory in files(&libraries.join("records")) {
        let program = directory.file_name().unwrap().to_str().unwrap();
        for file in files(&directory) {
            let text = fs::read_to_string(&file).unwrap();
            assert!(text.len() <= BYTES_MAX, "{file:?} is too large to keep");
            let record = Record::parse(&text).unwrap_or_else(|error| panic!("{file:?}: {error}"));
            let expected = known[program]["drills"][&record.setup.drill].as_str();
            let judgement = replay(record);
            assert_eq!(Some(verdict(&judgement)), expected, "{file:?}: {judgement:#?}");
            verdicts.push(verdict(&judgement));
        }
    }
    assert!(verdicts.contains(&"PASS") && verdicts.contains(&"FAIL"), "{verdicts:?}");
}
