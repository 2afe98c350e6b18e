//! The rules of `ARCHITECTURE.md` that a program can check: which crate may import which, which pure
//! module must not know of clocks and sockets, and how long files and functions may be.
//!
//! The checks read source text and know Rust only as rustfmt writes it: a block ends with a
//! brace at the indentation it began with. Comments do not count as mentions, test modules
//! do not count as length. A folder that is named here but missing is a failure, because a
//! check that reads nothing passes for ever.

mod crates;
mod layers;

use std::fs;
use std::path::{Path, PathBuf};

use crates::MAY_IMPORT;

/// Longest file without its tests.
const FILE_LINES_MAX: usize = 600;

/// Longest function.
const FUNCTION_LINES_MAX: usize = 70;

/// Where sources are.
const SOURCES: &[&str] = &[
    "src",
    "node/backup-store/src",
    "node/bbolt/src",
    "node/client/src",
    "node/etcd-facts/src",
    "node/etcd-log/src",
    "node/text/src",
    "node/net/src",
    "node/os/src",
    "node/src",
    "node/proto/src",
    "node/state/src",
    "node/proxy/src",
    "playground/src",
    "playground/advice/src",
    "playground/bench/src",
    "playground/drills/src",
    "node/health/src",
    "playground/history/src",
    "playground/links/src",
    "playground/protocol/src",
    "tui/src",
    "tui/hosts/src",
    "tui/operations/src",
    "tests",
];

const WORKSPACE_CRATES: &[&str] = &[
    "advice",
    "backup-store",
    "bbolt",
    "bench",
    "client",
    "client-proxy",
    "drills",
    "etcd_facts",
    "etcd_log",
    "health",
    "history",
    "hosts",
    "link-proxies",
    "net",
    "node",
    "operations",
    "os",
    "playground",
    "proto",
    "protocol",
    "state",
    "text",
    "proxy",
    "tui",
    "etcd-tui",
];

/// Packages that belong to the command line and to nothing below it.
const ROOT_ONLY: &[&str] = &["anyhow", "clap", "directories", "tracing-subscriber"];

/// Pure modules and what they must not mention.
const MUST_NOT_MENTION: &[(&[&str], &[&str])] = &[
    (
        &[
            "node/state/src",
            "node/backup-store/src/format",
            "node/backup-store/src/follow/recorder",
        ],
        &["tokio", "tonic", "Instant::now", "SystemTime::now", "rand::"],
    ),
    (
        &[
            "tui/operations/src/episodes/episode",
            "tui/operations/src/episodes/member_log",
            "tui/operations/src/episodes/merge",
            "tui/operations/src/episodes/reader",
            "tui/operations/src/episodes/report",
        ],
        &["tokio", "std::fs", "Instant::now", "Timestamp::now"],
    ),
    // Their harness would silently drop such a test.
    (&["tests/it"], &["tokio::test"]),
    // Tasks of clients are measured: `turns::spawn`.
    (&["node/src/api"], &["tokio::spawn", "task::spawn"]),
    (&["node/proxy/src/balancer"], &["tokio", "tonic", "Instant::now", "rand::"]),
    (
        &["node/src/consensus/core", "node/src/consensus/router", "node/src/consensus/read_gate"],
        &["tokio", "std::fs", "tonic"],
    ),
    (
        &[
            "playground/links/src/link_stream",
            "playground/links/src/http_head",
            "playground/src/link_selector",
        ],
        &["tokio", "Instant::now", "rand::", "std::net"],
    ),
    (
        &[
            "playground/drills/src/applications/client",
            "playground/drills/src/applications/configuration",
            "playground/drills/src/applications/discovery",
            "playground/drills/src/applications/election",
            "playground/drills/src/applications/key_follower",
            "playground/drills/src/applications/lock",
            "playground/drills/src/applications/notes",
            "playground/drills/src/applications/queue",
            "playground/drills/src/applications/session",
            "playground/drills/src/applications/holders",
        ],
        &["tokio", "tonic", "Instant::now", "SystemTime::now", "rand::"],
    ),
    (
        &["playground/drills/src/program/judge"],
        &[
            "async",
            "tokio",
            "tonic",
            "Mutex",
            "Clock",
            "Instant",
            "SystemTime",
            "UNIX_EPOCH",
            "std::fs",
            "playground::",
        ],
    ),
    (
        &[
            "playground/bench/src/comparison",
            "playground/bench/src/keys",
            "playground/bench/src/latency",
            "playground/bench/src/recorder",
            "playground/bench/src/report",
            "playground/bench/src/schedule",
            "playground/bench/src/table",
        ],
        &["tokio", "tonic", "Instant::now", "std::fs"],
    ),
    (
        &["node/health/src", "playground/protocol/src"],
        &["tokio", "Instant::now", "SystemTime::now", "std::fs"],
    ),
    (
        &[
            "tui/src/app/model",
            "tui/src/app/update",
            "tui/src/app/view",
            "tui/src/cluster",
            "tui/operations/src/cluster",
            "tui/operations/src/plans",
            "tui/src/commands",
            "tui/src/screens",
            "tui/src/widgets",
        ],
        &["tokio", "tonic", "crossterm"],
    ),
    (
        &[
            "node/client/src/key_range",
            "tui/src/terminal/decoder",
            "node/text/src",
            "tui/src/values",
        ],
        &["tokio", "tonic", "crossterm", "Instant::now"],
    ),
];

/// The only place that knows which store holds the applied state.
const SLED_PLACE: &str = "node/src/storage";

/// The only place that knows the operating system of this machine.
const OS_PLACE: &str = "node/os/src";

/// These write scripts for managed hosts, which run Linux. They may name `/proc`, and do not read files.
const HOST_SCRIPTS: &[&str] = &[
    "tui/hosts/src/access.rs",
    "tui/hosts/src/commands",
    "tui/hosts/src/kube/identity.rs",
    "tui/hosts/src/kube/manifests.rs",
    "tui/hosts/src/kube/observation.rs",
    "tui/hosts/src/trial",
];

/// A source file, its lines, and where they are.
struct Source {
    path: String,
    text: String,
}

impl Source {
    /// Numbered lines without test modules.
    fn lines(&self) -> Vec<(usize, &str)> {
        let lines: Vec<&str> = self.text.lines().collect();
        let mut kept = Vec::new();
        let mut at = 0;
        while at < lines.len() {
            let next = lines.get(at + 1).copied().unwrap_or_default();
            let opens_tests = lines[at] == "#[cfg(test)]"
                && next.trim_start_matches("pub ").starts_with("mod ")
                && next.ends_with('{');
            if opens_tests {
                let length = lines[at..].iter().position(|line| *line == "}");
                at += length.map_or(lines.len(), |length| length + 1);
            } else {
                kept.push((at + 1, lines[at]));
                at += 1;
            }
        }
        kept
    }

    /// The first line outside comments and test modules that mentions `word`.
    fn mention(&self, word: &str) -> Option<usize> {
        let code = |line: &str| line.split("//").next().unwrap_or_default().to_string();
        self.lines().into_iter().find(|(_, line)| has_word(&code(line), word)).map(|(at, _)| at)
    }

    /// Functions with the line they begin at and their length.
    fn functions(&self) -> Vec<(usize, usize)> {
        let lines = self.lines();
        let mut found = Vec::new();
        for (start, (number, line)) in lines.iter().enumerate() {
            if !begins_function(line) {
                continue;
            }
            let indent = &line[..line.len() - line.trim_start().len()];
            let ends = |line: &str| line.strip_prefix(indent).is_some_and(|rest| rest == "}");
            let is_declaration = |line: &str| line.starts_with(indent) && line.ends_with(';');
            for (last, (_, line)) in lines.iter().enumerate().skip(start) {
                let closed = line.ends_with('}') && last == start;
                if closed || (is_declaration(line) && is_sibling(line, indent)) {
                    break;
                }
                if ends(line) {
                    found.push((*number, last - start + 1));
                    break;
                }
            }
        }
        found
    }
}

/// Whether the line stands at exactly this indentation.
fn is_sibling(line: &str, indent: &str) -> bool {
    line.strip_prefix(indent).is_some_and(|rest| !rest.starts_with(' '))
}

fn begins_function(line: &str) -> bool {
    let mut rest = line.trim_start();
    if let Some(after) = rest.strip_prefix("pub(") {
        rest = after.split_once(") ").map_or("", |(_, rest)| rest);
    }
    loop {
        let modifier =
            ["pub ", "const ", "async ", "extern \"C\" "].iter().find_map(|m| rest.strip_prefix(m));
        match modifier {
            Some(after) => rest = after,
            None => return rest.starts_with("fn "),
        }
    }
}

/// Whether `word` stands in `code` and is not the end of a longer name.
fn has_word(code: &str, word: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    code.match_indices(word).any(|(at, _)| {
        let before = code[..at].chars().next_back();
        let after = code[at + word.len()..].chars().next();
        !before.is_some_and(is_name) && (word.ends_with(':') || !after.is_some_and(is_name))
    })
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The module at `place`: `place.rs`, everything under `place/`, or both.
fn sources(place: &str) -> Vec<Source> {
    let mut paths = Vec::new();
    let file = root().join(format!("{place}.rs"));
    if file.is_file() {
        paths.push(file);
    }
    if root().join(place).is_dir() {
        collect(&root().join(place), &mut paths);
    }
    assert!(!paths.is_empty(), "{place} is to be checked, but there is no such module");
    paths.sort();
    paths.iter().map(|path| read(path)).collect()
}

fn collect(directory: &Path, paths: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a source folder") {
        let path = entry.expect("an entry of a source folder").path();
        if path.is_dir() {
            collect(&path, paths);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            paths.push(path);
        }
    }
}

fn read(path: &Path) -> Source {
    let text = fs::read_to_string(path).expect("a source file");
    let path = path.strip_prefix(root()).expect("a path below the root").display().to_string();
    Source { path, text }
}

/// Whether the whole file is compiled for tests only.
fn is_test_file(path: &str) -> bool {
    let name = Path::new(path).file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let of_tests = |part: &str| matches!(part, "tests" | "testing" | "testscripts");
    path.split('/').any(of_tests) || of_tests(&name) || name.ends_with("_tests")
}

/// Lines of code, comments and tests excluded, that have `text` in them. Commands are defined in the
/// crate `advice`.
pub fn literals_with(text: &str) -> Vec<String> {
    let places = SOURCES.iter().filter(|place| !["tests", "playground/advice/src"].contains(place));
    let sources = places.flat_map(|place| sources(place)).filter(|it| !is_test_file(&it.path));
    let mut found = Vec::new();
    for source in sources.filter(|source| source.path != "src/tidy.rs") {
        let lines = source.lines().into_iter();
        let code = lines.filter(|(_, line)| !line.trim_start().starts_with("//"));
        let hits = code.filter(|(_, line)| line.contains(text));
        found.extend(hits.map(|(at, line)| format!("{}:{at}: {}", source.path, line.trim())));
    }
    found
}

#[track_caller]
fn assert_none(findings: Vec<String>) {
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

/// Names in the dependency tables of a `Cargo.toml`, tests' excluded.
fn dependencies(manifest: &str) -> Vec<String> {
    let path = root().join(manifest).join("Cargo.toml");
    let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let mut in_table = false;
    let mut names = Vec::new();
    for line in text.lines() {
        if line.starts_with('[') {
            in_table = matches!(line, "[dependencies]" | "[build-dependencies]");
        } else if in_table && let Some((name, _)) = line.split_once(['.', '=']) {
            names.push(name.trim().to_string());
        }
    }
    names
}

#[test]
fn crates_depend_downwards_only() {
    let mut findings = Vec::new();
    for (manifest, allowed) in MAY_IMPORT {
        let dependencies = dependencies(manifest);
        assert!(!dependencies.is_empty(), "{manifest} has dependencies");
        for name in dependencies.iter().map(String::as_str) {
            if WORKSPACE_CRATES.contains(&name) && !allowed.contains(&name) {
                findings.push(format!("{manifest}/Cargo.toml: must not depend on {name}"));
            }
            // Requests have one parser, which the terminal UI uses too.
            let parses_requests = name == "clap" && manifest == &"tui/operations";
            if ROOT_ONLY.contains(&name) && !parses_requests {
                findings.push(format!("{manifest}/Cargo.toml: {name} belongs to the root crate"));
            }
        }
    }
    assert_none(findings);
}

#[test]
fn the_number_of_packages_grows_only_on_purpose() {
    /// Each of them is part of the wait for a first build.
    const PACKAGES_MAX: usize = 600;
    let count = include_str!("../Cargo.lock").matches("[[package]]").count();
    assert!(count <= PACKAGES_MAX, "{count} packages: look for duplicates with `cargo tree -d`");
}

#[test]
fn pure_modules_stay_pure() {
    let mut findings = Vec::new();
    for (places, words) in MUST_NOT_MENTION {
        for source in places.iter().flat_map(|place| sources(place)) {
            if is_test_file(&source.path) {
                continue;
            }
            for word in *words {
                if let Some(line) = source.mention(word) {
                    findings.push(format!("{}:{line}: must not mention {word}", source.path));
                }
            }
        }
    }
    assert_none(findings);
}

#[test]
fn one_module_uses_sled() {
    assert!(sources(SLED_PLACE).iter().any(|source| source.mention("sled").is_some()));
    // The log filter of the root crate names crates as text; that is no use of them.
    let elsewhere = SOURCES.iter().flat_map(|place| sources(place)).filter(|source| {
        !source.path.starts_with(SLED_PLACE)
            && !["src/tidy.rs", "src/logging/mod.rs"].contains(&&*source.path)
    });
    let mentions = elsewhere.filter_map(|source| {
        source.mention("sled").map(|line| format!("{}:{line}: mentions sled", source.path))
    });
    assert_none(mentions.collect());
}

/// The first sign that a file depends on the operating system of this machine.
fn system_dependence(source: &Source) -> Option<String> {
    let writes_scripts = HOST_SCRIPTS.iter().any(|place| source.path.starts_with(place));
    let files = if writes_scripts { "fs::" } else { "/proc" };
    [files, "target_os", "target_vendor", "os::linux"].iter().find_map(|word| {
        Some(format!("{}:{}: {word} belongs in {OS_PLACE}", source.path, source.mention(word)?))
    })
}

#[test]
fn one_crate_knows_the_operating_system() {
    assert!(sources(OS_PLACE).iter().any(|source| source.mention("/proc").is_some()));
    let places = SOURCES.iter().chain(&["playground/client-proxy/src"]);
    let others = places.filter(|place| **place != OS_PLACE).flat_map(|place| sources(place));
    let product =
        others.filter(|source| !is_test_file(&source.path) && source.path != "src/tidy.rs");
    assert_none(product.filter_map(|source| system_dependence(&source)).collect());
}

#[test]
fn every_module_opens_with_its_essay() {
    let without = SOURCES
        .iter()
        .flat_map(|place| sources(place))
        .filter(|source| !is_test_file(&source.path) || source.path.starts_with("tests/"))
        .filter(|source| !source.text.starts_with("//!"))
        .map(|source| format!("{}: does not open with //! what it is", source.path));
    assert_none(without.collect());
}

#[test]
fn files_and_functions_are_short() {
    let mut findings = Vec::new();
    for source in SOURCES.iter().flat_map(|place| sources(place)) {
        if is_test_file(&source.path) {
            continue;
        }
        let lines = source.lines().len();
        if lines > FILE_LINES_MAX {
            findings.push(format!("{}: {lines} lines of at most {FILE_LINES_MAX}", source.path));
        }
        let long = source.functions().into_iter().filter(|(_, lines)| *lines > FUNCTION_LINES_MAX);
        findings.extend(long.map(|(at, lines)| {
            format!(
                "{}:{at}: a function of {lines} lines, at most {FUNCTION_LINES_MAX}",
                source.path
            )
        }));
    }
    assert_none(findings);
}

/// The checks above are worth what these readings of source text are worth.
mod reading {
    use super::*;

    fn source(text: &str) -> Source {
        Source { path: "x.rs".into(), text: text.into() }
    }

    #[test]
    fn comments_and_tests_are_ignored() {
        let text = "//! tokio\nuse a; // tokio\n#[cfg(test)]\nmod tests {\n    use tokio;\n}\n";
        assert_eq!(source(text).mention("tokio"), None);
        assert_eq!(source(&format!("{text}use tokio::net;\n")).mention("tokio"), Some(7));
    }

    #[test]
    fn a_dependence_on_the_system_is_noticed() {
        let lines =
            [r#"read("/proc/stat")"#, r#"#[cfg(target_os = "linux")]"#, r#"get("/process")"#];
        assert_eq!(
            lines.map(|line| system_dependence(&source(line)).is_some()),
            [true, true, false]
        );
    }

    #[test]
    fn a_word_is_not_part_of_a_longer_one() {
        assert!(has_word("rand::rng()", "rand::") && !has_word("operand::new()", "rand::"));
        assert!(has_word("use tonic;", "tonic") && !has_word("use tonic_prost;", "tonic"));
        assert!(has_word("std::time::Instant::now()", "Instant::now"));
    }

    #[test]
    fn functions_are_measured_from_name_to_brace() {
        let text = "impl A {\n    pub(crate) async fn a(\n        b: u8,\n    ) {\n        c(|| {\n        });\n    }\n\n    fn d() {}\n}\ntrait T {\n    fn e(\n        &self,\n    );\n\n    fn f() {\n    }\n}\n";
        assert_eq!(source(text).functions(), [(2, 6), (16, 2)]);
    }

    #[test]
    fn the_dependency_tables_are_read() {
        let names = dependencies("tui");
        assert!(names.contains(&"proto".to_string()) && !names.contains(&"tempfile".to_string()));
    }
}
