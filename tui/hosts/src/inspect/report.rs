//! What `report.sh` prints, as data.
//!
//! Pure. A line that cannot be read is left out.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::launch::{ONE_OFF, is_member};
use crate::{Ids, Launch, Process};

/// Variables that tie a process to the service manager or to the login that started it.
const NOT_INHERITED: [&str; 7] = [
    "NOTIFY_SOCKET",
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "SYSTEMD_EXEC_PID",
    "SSH_AUTH_SOCK",
    "SSH_CLIENT",
    "SSH_CONNECTION",
];

/// A path that the next report is to include.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Wanted {
    Script(String),
    File(String),
    Wal(String),
}

#[derive(Clone, Debug)]
pub struct Running {
    /// Whether it shares the network of the host, and its files.
    pub has_host_network: bool,
    pub has_host_files: bool,
    pub process: Process,
    pub lineage: Lineage,
    /// `None` for k3s.
    pub launch: Option<Launch>,
}

/// Where a member or a client of a container engine comes from.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// From its control group; `-` without one. A unit of a user's own systemd begins with `user:`.
    pub unit: String,
    /// Pid and command of the process, of the shells that wrap it, and of the ancestor above those.
    pub chain: Vec<(u32, Vec<String>)>,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Those of the clients of container engines.
    pub lineages: BTreeMap<u32, Lineage>,
    /// The programs that could not be asked: `systemctl`, or a container engine.
    pub failed: Vec<String>,
    pub has_systemd: bool,
    pub addresses: Vec<String>,
    pub processes: Vec<Running>,
    /// The output of `systemctl show`.
    pub units: Vec<String>,
    /// The engine, and what its `inspect` says of one container.
    pub containers: Vec<(String, serde_json::Value)>,
    paths: BTreeMap<Wanted, Vec<u8>>,
    /// All paths that were looked up.
    pub wanted: RefCell<BTreeSet<Wanted>>,
}

fn bytes(field: &str) -> Vec<u8> {
    field.strip_prefix(':').and_then(|it| STANDARD.decode(it).ok()).unwrap_or_default()
}

fn text(field: &str) -> String {
    String::from_utf8_lossy(&bytes(field)).into_owned()
}

impl Wanted {
    /// The line of the script that reports it.
    pub fn command(&self) -> String {
        let (function, path) = match self {
            Self::File(path) => ("file", path),
            Self::Script(path) => ("script", path),
            Self::Wal(path) => ("wal", path),
        };
        format!("{function} {} {}\n", text::shell::quote(path), STANDARD.encode(path))
    }
}

/// The target of a link in `/proc`.
fn link(field: &str) -> String {
    text(field).trim_end_matches('\n').trim_end_matches(" (deleted)").to_owned()
}

/// The ids at the beginning of a segment of etcd's log, or of ours.
pub fn ids(head: &[u8]) -> Option<Ids> {
    if head.starts_with(b"ETUI-WAL") {
        let number = |at: usize| Some(u64::from_le_bytes(head.get(at..at + 8)?.try_into().ok()?));
        return Some(Ids { cluster: number(32)?, member: number(40)?, is_ours: true });
    }
    let mut reader = etcd_log::Reader::default();
    reader.read_segment("0000000000000001-0000000000000001.wal", head, drop).ok()?;
    let log = reader.finish();
    Some(Ids { member: log.member_id?, cluster: log.cluster_id?, is_ours: false })
}

fn running(fields: &[&str]) -> Option<Running> {
    let [pid, state, _parent, started, network, files, texts @ ..] = fields else {
        return None;
    };
    let [status, command, variables, directory, program, log, head] = texts else { return None };
    let status = text(status);
    let user =
        status.lines().find_map(|line| line.strip_prefix("Uid:")?.split_whitespace().nth(1))?;
    let (command, variables, exe) = (text(command), text(variables), link(program));
    let mut arguments: Vec<String> = command.split_terminator('\0').map(str::to_owned).collect();
    let variables = variables.split('\0').filter_map(|it| it.split_once('='));
    let variables = variables.filter(|(name, _)| !NOT_INHERITED.contains(name));
    let named = (!arguments.is_empty() && *state != "Z").then(|| arguments.remove(0))?;
    let launch = Launch {
        program: if named.starts_with('/') { named.clone() } else { exe.clone() },
        arguments,
        variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        directory: link(directory),
        user: user.to_owned(),
        log: Some(link(log)).filter(|log| !log.is_empty()),
        ..Launch::default()
    };
    let is_wanted = is_member(&named, &launch.arguments) && launch.variable(ONE_OFF).is_none();
    let process = Process {
        pid: Some(pid.parse().ok()?),
        started: started.parse::<u64>().ok()?.to_string(),
        is_paused: *state == "T",
        ids: ids(&bytes(head)),
        program: exe,
    };
    (is_wanted || named.contains("k3s")).then(|| Running {
        // Without root, neither is known.
        has_host_network: *network == "y" || launch.directory.is_empty(),
        has_host_files: *files == "y",
        process,
        lineage: Lineage::default(),
        launch: is_wanted.then_some(launch),
    })
}

impl Running {
    /// Its word in `$known`.
    pub fn key(&self) -> String {
        format!("{}:{}", self.process.pid.unwrap_or(0), self.process.started)
    }
}

impl Report {
    /// `known` are the processes that the script was told to abbreviate.
    pub fn parse(output: &[u8], known: &[Running]) -> Self {
        let mut report = Self::default();
        for line in String::from_utf8_lossy(output).lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["addresses", all] => {
                    report.addresses = text(all).split_whitespace().map(str::to_owned).collect();
                }
                ["process", ref fields @ ..] => {
                    let lineage = fields
                        .first()
                        .and_then(|pid| report.lineages.remove(&pid.parse().ok()?))
                        .unwrap_or_default();
                    report.processes.extend(running(fields).map(|it| Running { lineage, ..it }));
                }
                ["known", key, state, _parent] => {
                    let before = known.iter().find(|it| it.key() == key).cloned();
                    report.processes.extend(before.map(|it| Running {
                        process: Process { is_paused: state == "T", ..it.process },
                        ..it
                    }));
                }
                ["ended", pid] => report.processes.retain(|it| it.process.pid != pid.parse().ok()),
                ["unit", shown] => {
                    report.units.extend(text(shown).split("\n\n").map(str::to_owned))
                }
                ["container", engine, json] => {
                    let json = text(json);
                    let lists = serde_json::Deserializer::from_str(&json).into_iter::<Vec<_>>();
                    report.containers.extend(
                        lists.map_while(Result::ok).flatten().map(|it| (engine.into(), it)),
                    );
                }
                ["lineage", pid, unit, ref chain @ ..] => {
                    let command =
                        |field| text(field).split_terminator('\0').map(str::to_owned).collect();
                    let chain = chain
                        .chunks_exact(2)
                        .map(|it| (it[0].parse().unwrap_or(0), command(it[1])))
                        .collect();
                    report
                        .lineages
                        .insert(pid.parse().unwrap_or(0), Lineage { unit: unit.into(), chain });
                }
                ["init", init] => report.has_systemd = init == "systemd",
                ["failed", "unit", _] => report.failed.push("systemctl".into()),
                ["failed", "container", engine, _] => report.failed.push(engine.into()),
                ["file", path, it] => {
                    drop(report.paths.insert(Wanted::File(text(path)), bytes(it)))
                }
                ["wal", path, it] => drop(report.paths.insert(Wanted::Wal(text(path)), bytes(it))),
                _ => {}
            }
        }
        report
    }

    fn get(&self, wanted: Wanted) -> Option<&Vec<u8>> {
        self.wanted.borrow_mut().insert(wanted.clone());
        self.paths.get(&wanted)
    }

    pub fn file(&self, path: &str) -> Option<String> {
        self.get(Wanted::File(path.to_owned())).map(|it| String::from_utf8_lossy(it).into_owned())
    }

    /// The text of a program, if it is a script.
    pub fn script(&self, path: &str) -> Option<String> {
        self.wanted.borrow_mut().insert(Wanted::Script(path.to_owned()));
        self.paths
            .get(&Wanted::File(path.to_owned()))
            .map(|it| String::from_utf8_lossy(it).into_owned())
    }

    pub fn ids_in(&self, wal_dir: &str) -> Option<Ids> {
        ids(self.get(Wanted::Wal(wal_dir.to_owned()))?)
    }
}
