//! Tests: `assets/flags.md` matches the parser, and the parser has exactly etcd's flags.
//!
//! To write the file again:
//! `ETCD_TUI_WRITE_FLAGS=1 cargo test -p etcd-tui --bin etcd-tui etcd_flags::document`.

use std::collections::BTreeSet;

use super::groups::{SECTIONS, internal, legacy, tuning};
use super::table::{self, Flag, Kind};
use super::testing::options;

/// Flags that etcd does not have.
const OWN: [&str; 5] =
    ["fast-failover", "peer-proxy", "die-with-parent", "fault-file", "owner-token-file"];

/// Flags without effect, besides those of [`tuning`].
const ACCEPTED: &[&str] = &[
    "client-cert-file",
    "client-key-file",
    "discovery-fallback",
    "experimental-enable-lease-checkpoint-persist",
    "experimental-txn-mode-write-with-shared-buffer",
    "logger",
    "socket-reuse-address",
    "v2-deprecation",
];

/// Flags accepted only with their default: the flag, a value that is refused, the reason.
const REFUSED: &[(&str, &str, &str)] = &[
    (
        "experimental-enable-v2v3",
        "/v2",
        "v2 keys are not emulated on v3 keys; etcd removed this in 3.6, too.",
    ),
    ("proxy", "on", "etcd removed the v2 proxy in 3.6. Use `gateway` or `grpc-proxy`."),
];

const INTRODUCTION: &str = "# The flags of a member

`etcd-tui node` accepts every flag of etcd 3.4 to 3.7, including those that 3.7 removed:

* **works**: it has the effect that its row states, which is etcd's unless the row says otherwise;
* **accepted**: the value is checked but has no effect, because the part of etcd that it tunes does
  not exist here or tunes itself. Command lines written for etcd still work;
* **refused**: only the default value is accepted.

Each flag `--a-b` also has the variable `ETCD_A_B`, and etcd's key in a `--config-file`.
";

/// The column `here` of a flag. An earlier name has that of the present one.
fn effect(flag: &Flag) -> &'static str {
    let renamed = legacy::RENAMED.iter().find(|(old, _)| *old == flag.name);
    let name = renamed.map_or(flag.name, |(_, new)| *new);
    let is_tuning = tuning::SECTION.flags.iter().any(|other| other.name == name);
    if REFUSED.iter().any(|(refused, _, _)| *refused == name) {
        "refused"
    } else if is_tuning || ACCEPTED.contains(&name) || legacy::is_ignored(name) {
        "accepted"
    } else {
        "works"
    }
}

/// The description of a flag.
fn about(flag: &Flag) -> String {
    let renamed = legacy::RENAMED.iter().find(|(old, _)| *old == flag.name);
    let refused = REFUSED.iter().find(|(name, _, _)| *name == flag.name);
    match (renamed, refused) {
        (Some((_, new)), _) => format!("Now `--{new}`."),
        (_, Some((_, _, why))) => (*why).to_owned(),
        _ if legacy::is_ignored(flag.name) => "Ignored with a warning, as in etcd.".to_owned(),
        _ => match flag.name {
            "debug" => "Now `--log-level=debug`.".to_owned(),
            "v2-deprecation" => {
                "v2 keys remain available; `--enable-v2=false` disables them.".to_owned()
            }
            _ => flag.about.replace('|', "\\|").replace('<', "&lt;"),
        },
    }
}

fn document() -> String {
    let mut out = String::from(INTRODUCTION);
    for section in SECTIONS {
        if section.flags.iter().any(|flag| internal::SECTION.flags[0].name == flag.name) {
            // Only the supervisor sets these.
            continue;
        }
        let title = if section.title.is_empty() { "Earlier names" } else { section.title };
        out.push_str(&format!("\n## {title}\n\n| flag | default | here | |\n|---|---|---|---|\n"));
        for flag in section.flags {
            let default = match flag.default {
                "" => String::new(),
                default => format!("`{default}`"),
            };
            let (name, effect, about) = (flag.name, effect(flag), about(flag));
            out.push_str(&format!("| `--{name}` | {default} | {effect} | {about} |\n"));
        }
    }
    out.push_str(&super::proxies::document::tables());
    out
}

#[test]
fn the_table_in_the_documents_is_the_one_of_the_parser() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/assets/flags.md");
    if std::env::var_os("ETCD_TUI_WRITE_FLAGS").is_some() {
        std::fs::write(path, document()).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap();
    assert_eq!(written, document(), "ETCD_TUI_WRITE_FLAGS=1 writes it again");
}

#[test]
fn every_flag_of_etcd_is_known_and_no_other() {
    let etcd: BTreeSet<&str> = etcd_facts::FLAGS.split_whitespace().chain(OWN).collect();
    let ours: BTreeSet<&str> = table::flags().map(|flag| flag.name).collect();
    let unknown: Vec<_> = etcd.difference(&ours).collect();
    assert!(unknown.is_empty(), "not known: {unknown:?}");
    let invented: Vec<_> = ours.difference(&etcd).collect();
    assert!(invented.is_empty(), "not etcd's: {invented:?}");
}

#[test]
fn documented_effects_match_the_parser() {
    let names = ACCEPTED.iter().chain(REFUSED.iter().map(|(name, _, _)| name));
    for name in names.chain(&OWN) {
        assert!(table::find(name).is_some(), "{name}");
    }
    for (name, value, _) in REFUSED {
        let default = table::find(name).unwrap().default;
        options(&[&format!("--{name}={default}")]).expect(name);
        assert_eq!(options(&[&format!("--{name}={value}")]).unwrap_err().exit_code(), 1, "{name}");
    }
    for flag in table::flags().filter(|flag| effect(flag) == "accepted") {
        let value = if flag.kind == Kind::Boolean { "true" } else { flag.default };
        options(&[&format!("--{}={value}", flag.name), NEEDED_GATE]).expect(flag.name);
    }
}

/// etcd refuses `LeaseCheckpointPersist` without it.
const NEEDED_GATE: &str = "--feature-gates=LeaseCheckpoint=true";

/// Flags that count only beside another one, which is set in both command lines of the comparison.
fn companion(name: &str) -> &'static [&'static str] {
    match name {
        "discovery-proxy" => &["--discovery=http://127.0.0.1:1/a"],
        "discovery-srv-name" => &["--discovery-srv=example.com"],
        "discovery" | "discovery-srv" => &[],
        "log-rotation-config-json" => &["--enable-log-rotation", "--log-outputs=file"],
        _ if name.starts_with("discovery-") => {
            &["--discovery-token=t", "--discovery-endpoints=127.0.0.1:1", "--discovery-user=a:b"]
        }
        _ if name.contains("distributed-tracing-") => &["--enable-distributed-tracing"],
        _ => &[],
    }
}

#[test]
fn every_flag_that_works_changes_the_options_or_refuses_a_value() {
    let is_setting = |flag: &&Flag| !["config-file", "version"].contains(&flag.name);
    for flag in table::flags().filter(|flag| effect(flag) == "works").filter(is_setting) {
        let value = match (flag.kind, flag.default) {
            (Kind::Boolean, "true") => "false",
            (Kind::Boolean, _) => "true",
            (Kind::Number, _) => "17",
            (Kind::Duration, _) => "17s",
            (Kind::Text | Kind::List, _) => "other",
        };
        let (others, word) = (companion(flag.name), format!("--{}={value}", flag.name));
        let before = options(others).expect(flag.name);
        if let Ok(mut after) = options(&[others, &[word.as_str()]].concat()) {
            after.warnings.clone_from(&before.warnings);
            assert_ne!(after, before, "{word}");
        }
    }
}
