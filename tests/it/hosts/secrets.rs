//! Marked secrets in a member's environment reach no command line, no output and no file.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use super::lab::Lab;
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

const MARK: &str = "planted-";
const SECRETS: [(&str, &str); 4] = [
    ("ETCD_ROOT_PASSWORD", "planted-password"),
    ("ETCD_BACKUP_TARGET", "s3://planted-target"),
    ("AWS_SECRET_ACCESS_KEY", "planted-key"),
    ("DSN", "planted-dsn"),
];

/// Puts programs into `directory` that record their arguments in `arguments`, and then run the real
/// ones. A look at the process list would miss those that are replaced within a millisecond.
fn record_launchers(directory: &Path) {
    for name in ["env", "setsid", "setpriv", "timeout", "nsenter"] {
        let (file, at) = (directory.join(name), directory.display());
        let script = format!(
            "#!/bin/sh\necho {name} \"$@\" >>{at}/arguments\nexec /usr/bin/{name} \"$@\"\n"
        );
        std::fs::write(&file, script).unwrap();
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
}

fn marked_files(directory: &Path) -> Vec<String> {
    let mut grep = Command::new("grep");
    let found = grep
        .args(["-rls", "--exclude=*.wal", "--exclude=*.tmp", MARK])
        .arg(directory)
        .output()
        .unwrap();
    String::from_utf8(found.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn every_plan_keeps_the_secrets_of_a_plain_process_and_passes_them_on() {
    if !tools::are_there([Engine::Etcd34, Engine::Etcd35].map(Engine::program)) {
        return;
    }
    let staging = Staging::start(Machine::new(), Engine::Etcd34, &SECRETS);
    let (home, launchers) = (staging.machine.home.path(), tempfile::tempdir().unwrap());
    record_launchers(launchers.path());
    let run = |words: &str| {
        let mut command = staging.machine.command(&Vec::from_iter(words.split(' ')));
        let path = format!("{}:/usr/bin:/bin", launchers.path().display());
        let output =
            command.arg("--context=staging").env("PATH", path).current_dir(home).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() && !said.contains(MARK), "{words}: {said}");
    };
    let plan = |words: &str| {
        run(&format!("{words} --force --dry-run"));
        run(&format!("{words} --force --write"));
    };
    run("logs n1");
    plan(&format!("upgrade --to={}", Engine::Etcd35.program().unwrap().display()));
    run("snapshot save saved.db");
    for words in [
        "stop n1",
        "start n1",
        "rolling-restart",
        "replace n2",
        "restore saved.db",
        "kill n1,n2",
        "wipe n1,n2",
        "recover",
        "free-space",
    ] {
        plan(words);
    }
    run("logs n1");
    run("ps --json");

    let arguments = std::fs::read_to_string(launchers.path().join("arguments")).unwrap();
    assert!(arguments.contains("etcd-tui-trial") && arguments.contains("--version"));
    assert_eq!(arguments.lines().find(|line| line.contains(MARK)), None);
    for pid in staging.column("pid") {
        let variables = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
        assert!(
            SECRETS.iter().all(|(name, value)| variables.contains(&format!("{name}={value}\0")))
        );
    }
    for node in &staging.cluster.nodes {
        assert_eq!(marked_files(&node.directory), [""; 0]);
    }
    let stored = marked_files(home);
    assert!(stored.len() == 1 && stored[0].contains("/hosts/"), "{stored:?}");
    assert_eq!(std::fs::metadata(&stored[0]).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn the_secrets_of_a_unit_are_not_stored_and_a_failed_trial_does_not_quote_them() {
    let Some(lab) = Lab::start("systemd") else { return };
    for (name, value) in SECRETS {
        lab.on(2, &format!("echo {name}={value} >>/etc/lab.env"));
    }
    let mut said = lab.says(0, "context add prod --ssh cp1 --read-key", "saved prod");
    said += &lab.says(0, "replace cp2 --context prod --write", "the same data");
    said += &lab.says(0, "logs cp2 --context prod", "ETCD_ROOT_PASSWORD=(hidden)");
    lab.on(2, "echo ETCD_AUTH_TOKEN=jwt,sign-method=HS256,priv-key=planted-path >>/etc/lab.env");
    said += &lab.says(1, "rolling-restart prod --dry-run", "a trial start has failed");
    assert!(!said.contains(MARK), "{said}");
    assert_eq!(marked_files(lab.machine.home.path()), [""; 0]);
}

#[test]
fn a_password_that_was_written_into_a_context_is_not_listed() {
    let machine = Machine::new();
    let directory = machine.home.path().join("etcd-tui/contexts");
    std::fs::create_dir_all(&directory).unwrap();
    let context = "endpoints = ['http://127.0.0.1:1']\nuser = 'alice:planted-password'\n";
    std::fs::write(directory.join("prod.toml"), context).unwrap();
    for said in [machine.ok(&["context", "list"]), machine.ok(&["context", "list", "--json"])] {
        assert!(said.contains("alice") && !said.contains(MARK), "{said}");
    }
}
