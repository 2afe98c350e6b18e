//! Divides the tests of the product among the three tiers of `docs/testing.md`.
//!
//! # Invariant
//! Each test is in exactly one suite. A test that no list here names runs in CI, and not in `cargo test`.

/// The first tier, by whole names. These tests need no other program.
const QUICK: &str = include_str!("../quick.txt");

/// The parts of the third tier, each with the beginnings of its names.
const WEEKLY: [(&str, &[&str]); 3] = [
    (
        "server",
        &[
            "clients::",
            "compat::memory_limit::",
            "compat::v2::",
            "differential::",
            "histories::",
            "proxies::",
            "tls::clients::",
            "tls::peers::",
        ],
    ),
    ("drills", &["bench::", "drills::", "programs::"]),
    ("launcher", &["engines::etcd_", "links::", "portable::", "terminal::metrics_of_etcd"]),
];

/// Those of them that CI runs, as a sample or because they guard stored data.
const SAMPLE: &[&str] = &[
    "clients::etcdctl::etcdctl35",
    "compat::v2::survival::",
    "differential::as_etcd37_answers_its_users",
    "drills::a_recovery",
    "histories::ours::the_leader_is_killed_twice",
    "programs::drills::a_lost_registration_is_named",
    "programs::proxy::",
];

pub const OF_PRODUCT: &str = "quick,ci,server,drills,launcher";

pub fn is_quick(name: &str) -> bool {
    QUICK.lines().any(|line| line == name)
}

/// The suite of a test of the product.
pub fn of(name: &str) -> &'static str {
    let is_among = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
    if is_quick(name) {
        "quick"
    } else if name.contains("::ours_with_etcdctl34::") {
        "server"
    } else if is_among(SAMPLE) {
        "ci"
    } else {
        WEEKLY.iter().find(|(_, starts)| is_among(starts)).map_or("ci", |(suite, _)| suite)
    }
}

#[test]
fn no_listed_name_is_outdated() {
    let tests = inventory::iter::<super::harness::Test>;
    for start in WEEKLY.iter().flat_map(|(_, starts)| *starts).chain(SAMPLE) {
        assert!(tests().any(|test| test.name().starts_with(start)), "no test begins with {start}");
    }
    for name in QUICK.lines() {
        assert!(tests().any(|test| test.name() == name), "there is no test {name}");
    }
}
