//! Every cluster drill passes. The harness makes a test of each; `programs` runs the client drills.

use crate::support::harness;
use crate::support::machine::Machine;

pub fn ids() -> impl Iterator<Item = String> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/drills")).unwrap();
    files.filter_map(|file| Some(file.unwrap().file_name().to_str()?.strip_suffix(".toml")?.into()))
}

pub fn passes(id: &str) {
    let (status, said) = Machine::new().run(&["drill", "run", id, "--seed", "1"]);
    // The verdict follows the table, and CI shows only the first lines of a failure.
    let (table, verdict) = said.split_once("\n\n").unwrap_or(("", &said));
    let attempt = if harness::is_repetition() { "repetition" } else { "first attempt" };
    assert!(
        status == 0 && said.contains("\nPASS: "),
        "{attempt}, exit code {status}: {verdict}{table}"
    );
}
