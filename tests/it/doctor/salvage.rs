//! Data at rest: what is saved is verified, and etcd serves from a salvage what it had served before.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use super::{is_there, killed, stamps, text};
use crate::support::cluster::Cluster;
use crate::support::machine::Machine;
use crate::support::tools::Engine;

const PAGE: usize = 4096;

pub struct Lone {
    pub machine: Machine,
    pub cluster: Cluster,
    pub directory: PathBuf,
}

impl Lone {
    pub fn start(engine: Engine) -> Self {
        let cluster = Cluster::start(
            engine,
            1,
            &[Cluster::QUICK[0], Cluster::QUICK[1], "--snapshot-count=20"],
        );
        Self { machine: Machine::new(), directory: cluster.nodes[0].directory.clone(), cluster }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.machine.home.path().join(name)
    }

    pub fn write(&self, numbers: std::ops::Range<u32>) {
        let client = self.cluster.client(0);
        for number in numbers {
            client
                .put(&format!("k{}", number % 50), &format!("value-{number}-{:300}", ""))
                .unwrap();
        }
    }

    pub fn keys(&self) -> Vec<KeyValue> {
        self.cluster
            .client(0)
            .range(RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() })
            .unwrap()
            .kvs
    }

    /// Starts etcd on a snapshot.
    pub fn restore(&mut self, engine: Engine, file: &Path) {
        fs::remove_dir_all(&self.directory).unwrap();
        let etcdutl = engine.program().unwrap().with_file_name("etcdutl");
        let restored = Command::new(etcdutl)
            .args(["snapshot", "restore", text(file)])
            .args(self.cluster.restore_flags(0))
            .output()
            .unwrap();
        assert!(restored.status.success(), "{restored:?}");
        self.cluster.restart(0);
    }

    /// Salvages the directory, which is refused without the flag and stays as it is.
    fn salvage(&self, code: i32) -> String {
        let (file, [mut before, mut after]) = (self.path("salvaged.db"), Default::default());
        let _ = fs::remove_file(&file);
        let export =
            ["snapshot", "export", text(&file), "--data-dir", text(&self.directory), "--salvage"];
        stamps(&self.directory, &mut before);
        assert!(self.machine.fails(1, &export[..5]).contains("--salvage") && !file.exists());
        assert!(self.machine.run(&["doctor", text(&self.directory)]).1.contains("--salvage"));
        let said = self.machine.fails(code, &export);
        stamps(&self.directory, &mut after);
        assert_eq!(before, after);
        said
    }

    /// Overwrites every page that has this text with zeros, also stale copies.
    fn damage(&self, needle: &str) {
        use std::os::unix::fs::FileExt as _;
        let path = self.directory.join("member/snap/db");
        let file = fs::File::options().write(true).open(&path).unwrap();
        for (number, page) in fs::read(&path).unwrap().chunks(PAGE).take(256).enumerate() {
            if page.windows(needle.len()).any(|it| it == needle.as_bytes()) {
                file.write_all_at(&[0; PAGE], (number * PAGE) as u64).unwrap();
            }
        }
    }
}

fn etcd_starts_on_what_is_salvaged(engine: Engine) {
    if !is_there(engine) {
        return;
    }
    let mut lone = Lone::start(engine);
    let file = lone.path("salvaged.db");
    // Only the first log has the whole history. The others lose a page in the middle, and the last one.
    for (first, lost) in [(0, None), (100, Some("value-160-")), (200, Some("value-299-"))] {
        lone.write(first..first + 100);
        let served = lone.keys();
        lone.cluster.nodes[0].stop();
        lost.map_or_else(
            || fs::write(lone.directory.join("member/snap/db"), "").unwrap(),
            |it| lone.damage(it),
        );
        lone.salvage(0);
        lone.restore(engine, &file);
        assert_eq!(lone.keys(), served, "{lost:?}");
    }
    lone.write(300..301);
    lone.cluster.nodes[0].stop();
    lone.damage("value-270-");
    let said = lone.salvage(3);
    assert!(said.contains("the revisions 2") && said.contains("back from its deletion"), "{said}");
    lone.restore(engine, &file);
    assert_eq!(lone.keys().len(), 50);
    // The log of a restored cluster begins at entry 1 too.
    lone.write(301..302);
    lone.cluster.nodes[0].stop();
    fs::remove_file(lone.directory.join("member/snap/db")).unwrap();
    lone.salvage(3);
}

#[test]
fn etcd_3_5_starts_on_what_is_salvaged() {
    etcd_starts_on_what_is_salvaged(Engine::Etcd35);
}

#[test]
fn etcd_3_7_starts_on_what_is_salvaged() {
    etcd_starts_on_what_is_salvaged(Engine::Etcd37);
}

#[test]
fn a_damaged_database_neither_replaces_a_snapshot_nor_enters_a_pipe() {
    if !is_there(Engine::Etcd35) {
        return;
    }
    let lone = Lone::start(Engine::Etcd35);
    lone.write(0..100);
    let (file, url) = (lone.path("latest.db"), lone.cluster.nodes[0].client_url());
    let save = |to: &str| {
        lone.machine.command(&["snapshot", "save", to, "--endpoints", &url]).output().unwrap()
    };
    let good = save("-").stdout;
    fs::write(&file, &good).unwrap();
    lone.machine.ok(&["snapshot", "status", text(&file)]);
    lone.damage("value-20-");
    for output in ["-", text(&file)].map(save) {
        assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    }
    assert!(fs::read(&file).unwrap() == good && !lone.path("latest.db.part").exists());

    fs::write(&file, [&good[..good.len() - 32], &[0; 32]].concat()).unwrap();
    let get = ["get", "k1", "--snapshot", text(&file), "--salvage"];
    assert!(lone.machine.fails(1, &get[..4]).contains("--salvage"));
    assert!(matches!(lone.machine.run(&get), (3, said) if said.contains("value-51-")));
}

#[test]
fn every_reader_takes_a_directory_and_its_archive() {
    for engine in [Engine::Ours, Engine::Etcd35].into_iter().filter(|it| is_there(*it)) {
        let (machine, (_cluster, directory)) = (Machine::new(), killed(engine));
        let path = |name: &str| machine.home.path().join(name);
        assert!(
            Command::new("tar")
                .args(["cSf", text(&path("a.tar")), "-C", text(&directory), "member"])
                .status()
                .unwrap()
                .success()
        );
        for (name, source) in [("d", directory), ("a", path("a.tar"))] {
            let source = text(&source);
            assert_eq!(machine.ok(&["get", "key-21", "--snapshot", source]), "key-21\nvalue\n");
            assert!(machine.ok(&["snapshot", "status", source]).contains(", 13, 12, "));
            assert!(
                machine
                    .ok(&["snapshot", "restore", source, "--data-dir", text(&path(name))])
                    .contains("revision 13")
            );
            machine.ok(&["doctor", source]);
            machine.ok(&["du", source]);
            machine.ok(&["up", name, "-d", "-n", "1", "--from-snapshot", source]);
            machine.ok(&["stop", "all", "--cluster", name]);
            machine.ok(&["restore", source, "--cluster", name]);
        }
    }
}
