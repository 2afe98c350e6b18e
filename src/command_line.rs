//! The words of the command line, before clap reads them.
//!
//! Invariant: connection flags may precede the command, as in aliases for etcdctl. They are moved behind
//! it, and nothing else changes its place.

use std::ffi::OsString;
use std::sync::OnceLock;

use clap::Command;

static WORDS: OnceLock<Vec<OsString>> = OnceLock::new();

/// Reads the arguments of this process. `definition` has the command `get`.
pub fn read(definition: &Command) -> &'static [OsString] {
    WORDS.get_or_init(|| with_flags_behind(definition, std::env::args_os().collect()))
}

/// With the name of the program.
pub fn words() -> impl Iterator<Item = &'static OsString> {
    WORDS.get().into_iter().flatten()
}

/// How many words a flag has, with its value.
fn flag_length(definition: &Command, word: &str) -> Option<usize> {
    let mut flags =
        definition.find_subcommand("get")?.get_arguments().chain(definition.get_arguments());
    let (flag, has_value) = match word.strip_prefix("--") {
        Some(long) => {
            (flags.find(|flag| flag.get_long() == long.split('=').next())?, long.contains('='))
        }
        None => {
            let short = word.strip_prefix('-')?.chars().next()?;
            (flags.find(|flag| flag.get_short() == Some(short))?, word.len() > 2)
        }
    };
    let value_follows =
        flag.get_action().takes_values() && !flag.is_require_equals_set() && !has_value;
    Some(1 + usize::from(value_follows))
}

fn with_flags_behind(definition: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    let mut start = 1;
    while let Some(length) =
        words.get(start).and_then(|word| flag_length(definition, &word.to_string_lossy()))
    {
        start += length;
    }
    let (mut end, mut command) = (start, definition);
    while let Some(inner) = words.get(end).and_then(|word| command.find_subcommand(word)) {
        (end, command) = (end + 1, inner);
    }
    if start < words.len() {
        // An unknown word comes first too, so that the error names it.
        words[1..end.max(start + 1)].rotate_left(start - 1);
    }
    words
}

/// Whether the words are etcdctl's `watch KEY -- COMMAND`.
pub fn watch_has_command(definition: &Command, words: &[OsString]) -> bool {
    let Some(dashes) = words.iter().position(|word| word == "--") else { return false };
    let has_key = || {
        std::env::var_os("ETCDCTL_WATCH_KEY").is_some_and(|key| !key.is_empty())
            || definition.clone().try_get_matches_from(&words[..dashes]).is_ok()
    };
    dashes + 1 < words.len() && words[1] == "watch" && has_key()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str) -> Vec<OsString> {
        format!("etcd-tui {line}").split(' ').map(Into::into).collect()
    }

    #[test]
    fn flags_move_behind_the_command_with_their_values() {
        for (line, moved) in [
            (
                "--user get --cacert=a -w json put k -- -v",
                "put --user get --cacert=a -w json k -- -v",
            ),
            (
                "--insecure-skip-tls-verify snapshot save f",
                "snapshot save --insecure-skip-tls-verify f",
            ),
            ("--endpoints", "--endpoints"),
            ("--endpoints a txn", "txn --endpoints a"),
            ("--nonsense get k", "--nonsense get k"),
        ] {
            assert_eq!(with_flags_behind(&crate::cli::definition(), split(line)), split(moved));
        }
    }

    #[test]
    fn only_words_after_a_key_and_two_dashes_are_a_command() {
        for (line, expected) in [
            ("watch k -- run", true),
            ("watch k --prefix -- sh -c x", true),
            ("watch -- -k", false),
            ("get a -- b", false),
        ] {
            assert_eq!(
                watch_has_command(&crate::cli::definition(), &split(line)),
                expected,
                "{line}"
            );
        }
    }
}
