//! Every cluster drill passes. The harness makes a test of each; `programs` runs the client drills.

use crate::support::machine::Machine;

pub fn ids() -> impl Iterator<Item = String> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/drills")).unwrap();
    files.filter_map(|file| Some(file.unwrap().file_name().to_str()?.strip_suffix(".toml")?.into()))
}

pub fn passes(id: &str) {
    let said = Machine::new().ok(&["drill", "run", id, "--seed", "1"]);
    assert!(said.contains("\nPASS: "), "{said}");
}
