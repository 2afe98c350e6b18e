//! The backup store against real clusters.

mod control_plane;
mod mock_s3;
mod put_back;
mod random;
mod s3;
mod s3_settings;
mod unattended;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::etcdctl::{Etcdctl, Running};
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::terminal::Terminal;
use crate::support::tools::{self, Ctl, Engine};

const SAVED: &str = "saved and verified";

/// A cluster, which is saved as the context `prod`. Commands run in the home directory.
struct Lab {
    machine: Machine,
    cluster: Cluster,
    store: &'static str,
    variables: Vec<(&'static str, String)>,
}

impl Lab {
    fn start(engine: Engine, count: usize, flags: &[&str]) -> Option<Self> {
        tools::are_there([engine.program(), Ctl::V35.program()]).then_some(())?;
        let flags = [flags, if count == 1 { &Cluster::QUICK[..] } else { &[] }].concat();
        let lab = Self {
            machine: Machine::new(),
            cluster: Cluster::start(engine, count, &flags),
            store: "store",
            variables: Vec::new(),
        };
        lab.run(0, &format!("context add prod {}", lab.cluster.endpoints().join(",")));
        Some(lab)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.machine.home.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self
            .machine
            .command(&line.replace("STORE", self.store).split_whitespace().collect::<Vec<_>>());
        // The caller's own AWS set-up must not be used.
        for (name, _) in std::env::vars()
            .filter(|(name, _)| name.starts_with("AWS_") && name != "AWS_EC2_METADATA_DISABLED")
        {
            command.env_remove(name);
        }
        command.env("HOME", self.path(""));
        command.current_dir(self.path("")).envs(self.variables.clone());
        command
    }

    /// Standard output, then standard error.
    #[track_caller]
    fn run(&self, code: i32, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        said
    }

    #[track_caller]
    fn says(&self, code: i32, line: &str, text: &str) {
        let said = self.run(code, line);
        assert!(said.contains(text), "{line}: {said}");
    }

    fn follow(&self, flags: &str) -> Running {
        Running::start(self.command(&format!("backup prod --to STORE --follow {flags}")))
    }

    fn ctl(&self, line: &str) -> String {
        Etcdctl::new(Ctl::V35, &self.cluster.endpoints()).ok(&line.split(' ').collect::<Vec<_>>())
    }

    fn status(&self) -> Value {
        serde_json::from_str(&self.run(0, "snapshot status STORE --json")).unwrap()
    }

    /// Waits until the store has all earlier writes. Returns its last time.
    fn covered(&self) -> jiff::Timestamp {
        let (now, mut first) = (jiff::Timestamp::now().as_millisecond(), None);
        eventually("the backup", || {
            let status = self.status();
            let until = status["covered"].as_array().unwrap().last().unwrap()["until"]["unix_ms"]
                .as_i64()
                .unwrap();
            // The first probe may have been under way.
            (until > now && until > *first.get_or_insert(until))
                .then(|| jiff::Timestamp::from_millisecond(until).unwrap())
                .ok_or(status.to_string())
        })
    }

    /// Writes the file `key`, and returns the flag that encrypts to it.
    fn new_key(&self) -> String {
        let key = age::pq::Identity::generate();
        fs::write(self.path("key"), key.to_string().expose_secret()).unwrap();
        format!("--encrypt-to {}", key.to_public())
    }

    /// Starts a stopped single member on a state of the store, with etcd's own tool.
    fn restore(&self, cluster: &mut Cluster, at: &str) {
        let _ =
            (fs::remove_file(self.path("at.db")), fs::remove_dir_all(&cluster.nodes[0].directory));
        self.run(0, &format!("snapshot export at.db --snapshot STORE --at {at}"));
        let tool = cluster
            .engine
            .program()
            .unwrap()
            .with_file_name(if cluster.engine == Engine::Etcd34 { "etcdctl" } else { "etcdutl" });
        let restored = Command::new(tool)
            .args(["snapshot", "restore"])
            .arg(self.path("at.db"))
            .args(cluster.restore_flags(0))
            .output()
            .unwrap();
        assert!(restored.status.success(), "{restored:?}");
        cluster.restart(0);
    }
}

fn stop(mut backup: Running) {
    backup.interrupt();
    backup.until("stopped at revision");
    assert_eq!(backup.wait(), 0);
}

#[test]
fn every_reader_takes_a_time_of_a_store() {
    let Some(lab) = Lab::start(Engine::Ours, 1, &[]) else { return };
    let mut backup = lab.follow("");
    backup.until(SAVED);
    lab.says(1, "backup prod --to STORE", "another backup is writing");
    lab.ctl("put /app/a precious");
    lab.cluster.wait_for_version();
    let index = lab.cluster.client(0).status().unwrap().raft_index;
    let at = format!("STORE --at {}", lab.covered());
    assert_eq!(lab.cluster.client(0).status().unwrap().raft_index, index);
    lab.ctl("del /app/ --prefix");
    lab.covered();
    lab.ctl("compact 3");
    stop(backup);
    for file in fs::read_dir(lab.path("store")).unwrap() {
        assert_eq!(file.unwrap().metadata().unwrap().permissions().mode() & 0o077, 0);
    }
    lab.says(0, &format!("get /app/a --snapshot {at}"), "precious\nstore: revision 2, as of ");
    lab.says(0, &format!("du {at}"), "1 key");
    lab.says(0, &format!("snapshot restore {at}"), "revision 2, to");
    lab.says(1, "diff --cluster prod --snapshot STORE --revision 2", "- /app/a");
    lab.says(1, "export k.json --snapshot STORE --at 2020-01-01T00:00Z", "the nearest is");
    for line in
        ["get k", "export k.json", "diff --revision 1", "put-back k --revision 1", "recover", "du"]
    {
        lab.says(2, &format!("{line} --cluster prod --at 03:12"), "--at");
    }
    lab.run(0, &format!("up copy -d -n 1 --from-snapshot {at}"));
    lab.says(0, "get /app/a --cluster copy", "precious");
    for line in ["backup copy", "open STORE --frame 80x20 time"] {
        assert!(
            lab.command(line)
                .env("ETCDCTL_INSECURE_TRANSPORT", "junk")
                .output()
                .unwrap()
                .status
                .success(),
            "{line}"
        );
    }
    lab.says(1, "backup prod", "--to DIR");
    let check = "check prod --skip metrics --backup STORE";
    lab.says(0, check, "revision 3");
    lab.says(1, &format!("{check} --backup-age 1ms"), "check that the backup runs");
    lab.says(1, &check.replace("prod", "copy"), "another cluster");

    let (home, store) = (lab.path(""), lab.path("store"));
    let variables = ["ETCD_TUI_HOME", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR"]
        .map(|it| (it, home.to_str().unwrap()));
    let mut terminal = Terminal::run(
        30,
        120,
        &variables,
        &["open", store.to_str().unwrap(), "--cluster", "prod", "--write"],
    );
    terminal.shows("before deleting 1 key: /app/a");
    terminal.press("d=");
    terminal.shows("/app/a  only here");
    terminal.press("*u");
    terminal.shows("back 1 key from a snapshot into prod");
    terminal.shows("type prod");
    terminal.press("prod\r");
    eventually("the key", || {
        Some(lab.ctl("get /app/a")).filter(|it| it.contains("precious")).ok_or(String::new())
    });
    terminal.signal(nix::sys::signal::Signal::SIGTERM);
    terminal.ends();
    lab.says(0, &format!("put-back /app/ --cluster prod --write --snapshot {at}"), "1 unchanged");

    lab.run(0, "snapshot save plain.db --cluster prod");
    lab.says(0, "snapshot status plain.db --at 3", ", 3, 0, ");
    lab.says(1, "snapshot status plain.db --at 2", "from 3 to 4");
    for _ in 0..2 {
        lab.run(0, "backup prod --to cron");
    }
    lab.says(0, "get /app/a --snapshot cron --at 4", "precious");
    fs::remove_file(store.join("snapshot-000001.db")).unwrap();
    lab.says(1, check, "snapshot-000001.db is missing");
}

#[test]
fn a_missed_compaction_a_restore_and_another_cluster_are_gaps() {
    let Some(mut lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let mut backup = lab.follow("");
    backup.until(SAVED);
    stop(backup);
    let _ = ["put a 1", "put a 2", "put a 3", "compact 4"].map(|it| lab.ctl(it));
    let mut backup = lab.follow("");
    backup.until("missed changes were compacted");
    backup.until(SAVED);
    lab.ctl("put a old");
    lab.covered();
    drop(backup);
    lab.says(1, "get a --snapshot STORE --at 3", "is in a gap (missed changes were compacted)");

    // The same cluster id, and a higher revision than before.
    let mut cluster = std::mem::replace(&mut lab.cluster, Cluster::prepare(Engine::Etcd35, 1, &[]));
    cluster.nodes[0].kill();
    lab.restore(&mut cluster, "4");
    lab.cluster = cluster;
    let _ = ["put a new", "put b new"].map(|it| lab.ctl(it));
    let mut backup = lab.follow("");
    backup.until("the cluster was restored");
    backup.until(SAVED);

    let node = &mut lab.cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(&node.directory).unwrap();
    let mut command = lab.cluster.command(0);
    command.arg("--initial-cluster-token=other");
    lab.cluster.nodes[0].spawn_as(command);
    backup.until("another cluster responded");
    backup.until(SAVED);
    lab.says(1, "get a --snapshot STORE --at 1", "--at 1@4");
    lab.says(0, "get a --snapshot STORE --at 5@2", "old");
}

#[test]
fn a_change_of_users_takes_a_snapshot_and_a_lost_token_is_renewed() {
    let Some(mut lab) = Lab::start(Engine::Etcd34, 1, &["--bcrypt-cost=4"]) else { return };
    let _ = ["user add root:pw", "user grant-role root root", "auth enable"].map(|it| lab.ctl(it));
    lab.says(1, "backup prod --to STORE --follow", "--user");
    let mut backup = lab.follow("--user root:pw");
    backup.until(SAVED);
    lab.cluster.nodes[0].stop();
    lab.cluster.spawn(0);
    backup.until("following");
    lab.ctl("--user root:pw user add late:pw");
    backup.until("equals the previous one");
    assert_eq!(lab.status()["snapshots"][1]["reason"], "users or roles have changed");
    lab.says(1, "backup prod --to other --follow --user late:pw", "the role root");
}

#[test]
fn an_encrypted_store_is_verified_without_its_key_and_read_only_with_it() {
    let Some(lab) = Lab::start(Engine::Etcd35, 1, &[]) else { return };
    let flags = format!("{} --snapshot-every 2s", lab.new_key());
    let mut backup = lab.follow(&flags);
    backup.until(SAVED);
    lab.ctl("put a hunter2");
    backup.until("equals the previous one");
    lab.covered();
    stop(backup);
    lab.follow(&flags).until("not compared");
    for file in fs::read_dir(lab.path("store")).unwrap() {
        assert!(
            !String::from_utf8_lossy(&fs::read(file.unwrap().path()).unwrap()).contains("hunter2")
        );
    }
    lab.says(0, "snapshot status STORE", "not compared");
    assert!(!lab.run(0, "snapshot status STORE --identity key").contains("not compared"));
    lab.says(1, "backup prod --to STORE", "--encrypt-to");
    lab.says(1, "get a --snapshot STORE", "--identity");
    lab.says(0, "get a --snapshot STORE --identity key", "hunter2");
    lab.new_key();
    lab.says(1, "get a --snapshot STORE --identity key", "another key");
}
