//! What the entry functions of the fuzzer (`tests/fuzz`) share.
//!
//! An entry function takes any bytes, and returns whether its parser accepted them. It panics only if
//! the parser has a fault. It computes checksums itself, because a fuzzer cannot guess them.

/// Stands between the parts of an input. Unlike a length, it stays right when bytes are inserted.
const SEPARATOR: &[u8] = b"\n--\n";

/// The parts of an input: the first byte of each, which says what to do with it, and the others.
pub(crate) fn parts(mut input: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, rest) = input.split_first()?;
        let length =
            (0..rest.len()).find(|at| rest[*at] == b'\n' && rest[*at..].starts_with(SEPARATOR));
        let (part, rest) = rest.split_at(length.unwrap_or(rest.len()));
        input = rest.get(SEPARATOR.len()..).unwrap_or_default();
        Some((*tag, part))
    })
}

/// Gives `entry` every input of the target's corpus. The name of a file says whether it is accepted.
#[cfg(test)]
pub(crate) fn replay(target: &str, entry: fn(&[u8]) -> bool) {
    let corpus = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus");
    let mut outcomes = std::collections::BTreeSet::new();
    for file in std::fs::read_dir(corpus.join(target)).expect("a corpus") {
        let file = file.expect("a file of the corpus");
        let name = file.file_name().to_string_lossy().into_owned();
        println!("{name}");
        let accepted = entry(&std::fs::read(file.path()).expect("an input"));
        assert_eq!(accepted, name.starts_with("accepted-"), "{target}/{name}");
        outcomes.insert(accepted);
    }
    assert_eq!(outcomes.len(), 2, "the corpus has accepted and refused inputs");
}
