//! An inherited variable never fails a command that can do without it.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use super::{Cluster, Engine, Site};

/// All of etcdctl's that the program reads, so that a new one is tested too.
fn variables() -> Vec<&'static str> {
    let lists = [
        include_str!("../../upgrades/interface/command-line.txt"),
        include_str!("../../upgrades/interface/variables.txt"),
    ];
    let words = lists.into_iter().flat_map(|list| list.split(['$', ' ', '\n']));
    words.filter(|word| word.starts_with("ETCDCTL_")).collect()
}

#[test]
fn unreadable_variables_fail_no_command() {
    let site = Site::start(Engine::Ours, 1, &Cluster::QUICK);
    let url = &site.cluster.endpoints()[0];
    // A login for these endpoints is meant to be used.
    let login = ["ETCDCTL_USER", "ETCDCTL_AUTH_JWT_TOKEN"];
    for (target, needed) in [
        (["--context", "prod"], &[][..]),
        (["--endpoints", url], &login),
        (["--cluster", url], &login),
    ] {
        for value in [&b"fields"[..], b"\xff", b"", b"0"] {
            for (line, start) in [
                ("put k v --write", "OK\n"),
                ("get k", "k\nv\n"),
                ("du --json", "{"),
                ("del k --write", "1\n"),
            ] {
                let mut command = site.machine.command(&line.split(' ').collect::<Vec<_>>());
                for name in variables().into_iter().chain(["ETCD_TUI_THEME", "ETCD_TUI_REFRESH"]) {
                    if !needed.contains(&name) {
                        command.env(name, OsStr::from_bytes(value));
                    }
                }
                let output = command.args(target).output().unwrap();
                assert!(output.status.success(), "{line} {target:?}: {output:?}");
                assert!(output.stdout.starts_with(start.as_bytes()), "{line}: {output:?}");
                let warnings = String::from_utf8_lossy(&output.stderr);
                assert_eq!(warnings.contains("ETCDCTL_DIAL_TIMEOUT"), !matches!(value, b"" | b"0"));
            }
        }
    }
    for flag in ["--dial-timeout=x", "--insecure-transport=x", "--write-out=fields", "--cacert=x"] {
        site.machine.fails(2, &["get", "k", "--endpoints", url, flag]);
    }
}

#[test]
fn an_unreadable_variable_does_not_turn_tls_off() {
    let site = Site::start(Engine::Ours, 1, &Cluster::QUICK);
    let address = site.cluster.endpoints()[0].replace("http://", "");
    for name in ["ETCDCTL_INSECURE_TRANSPORT", "ETCDCTL_CACERT"] {
        let mut put = site.machine.command(&["put", "k", "v", "--write", "--endpoints", &address]);
        assert!(!put.env(name, "no").output().unwrap().status.success());
    }
    assert_eq!(site.get("k"), None);
}
