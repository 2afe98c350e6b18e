//! The fuzzer's entry to `--config-file`. `tests/fuzz` compiles this file beside `etcd_flags`.

use crate::etcd_flags::parse;
use text::encoding::read_text;

/// Parses a configuration file, and returns whether it is accepted.
pub fn config_file(input: &[u8]) -> bool {
    let parsed = parse(&["--config-file=fuzz.yaml".to_owned()], [], |_| read_text(input));
    parsed.inspect_err(|error| assert!(!error.to_string().is_empty())).is_ok()
}

#[test]
fn the_corpus_is_replayed() {
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fuzz/corpus/config");
    let files: Vec<_> = std::fs::read_dir(corpus).unwrap().map(Result::unwrap).collect();
    assert!(!files.is_empty());
    for file in files {
        let name = file.file_name().into_string().unwrap();
        let accepted = config_file(&std::fs::read(file.path()).unwrap());
        assert_eq!(accepted, name.starts_with("accepted-"), "{name}");
    }
}
