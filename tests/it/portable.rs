//! The program as it works on other systems than Linux: through the portable code of the crate `os`, without
//! `/proc`, and with few open files.
//!
//! Invariant: the program sees only `/proc/self/exe`, for which the standard library has a call on macOS.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use age::secrecy::ExposeSecret as _;
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

use crate::support::eventually;
use crate::support::machine::{Machine, is_alive, kill};
use crate::support::terminal::Terminal;
use crate::support::tools::{self, Engine};

/// The options of `ulimit` for a limit that the program cannot raise, and for one that it can.
const HARD_LIMIT: &str = "-n 256";
const SOFT_LIMIT: &str = "-Sn 256";

/// A machine whose program starts in the state directory, after these lines of shell and through `launcher`.
fn wrapped(lines: &str, launcher: &str) -> Machine {
    let mut machine = Machine::new();
    let program = text::shell::quote(machine.program.to_str().unwrap());
    let script = format!(
        "#!/bin/sh -e\ncd \"$ETCD_TUI_HOME\"\nexport TMPDIR=\"$PWD\"\n{lines}\nexec {launcher} {program} \"$@\"\n"
    );
    machine.program = machine.home.path().join("wrapper");
    // A file that this process writes may still be open in the child of another test, and then does not run.
    let mut writer = Command::new("sh");
    writer.args(["-c", r#"printf %s "$0" >"$1""#, &script]).arg(&machine.program);
    assert!(writer.status().unwrap().success());
    fs::set_permissions(&machine.program, fs::Permissions::from_mode(0o700)).unwrap();
    machine
}

/// `None` if the test is skipped. SIGHUP is ignored, as below `nohup`.
fn portable(limit: &str) -> Option<Machine> {
    let hide = "mount -t tmpfs none /proc";
    let namespace = match Command::new("unshare").args(["--mount", "sh", "-c", hide]).output() {
        Ok(output) if output.status.success() => Ok(PathBuf::new()),
        _ => Err("mount namespaces need root".to_owned()),
    };
    if !tools::are_there([namespace]) {
        return None;
    }
    Some(wrapped(
        &format!("export {}=1; ulimit {limit}; trap '' HUP", os::PORTABLE_VARIABLE),
        &format!(
            r#"unshare --mount sh -ec '{hide}; mkdir /proc/self; ln -s "$0" /proc/self/exe; exec "$0" "$@"'"#
        ),
    ))
}

/// Runs a command line, and expects this exit code and this text in its output.
#[track_caller]
fn expect(machine: &Machine, line: &str, code: i32, text: &str) {
    let (status, said) = machine.run(&line.split(' ').collect::<Vec<_>>());
    assert!(status == code && said.contains(text), "`{line}` exited with {status}: {said}");
}

fn node_pids(machine: &Machine, cluster: &str) -> Vec<i64> {
    machine.nodes(cluster).iter().filter_map(|node| node["pid"].as_i64()).collect()
}

fn await_end(pids: &[i64]) {
    assert!(!pids.is_empty());
    eventually("the processes end", || match pids.iter().find(|pid| is_alive(**pid)) {
        Some(pid) => Err(format!("{pid} runs")),
        None => Ok(()),
    });
}

fn await_temporary_files(machine: &Machine, count: usize) {
    eventually("the temporary files", || {
        let mut find = Command::new("find");
        let found = find.arg(machine.home.path()).args(["-name", ".etcd-tui-*"]).output().unwrap();
        let found = String::from_utf8(found.stdout).unwrap();
        if found.lines().count() == count { Ok(()) } else { Err(found) }
    });
}

/// Starts a script below `run`, and returns the words of its first line.
fn begin_run(machine: &Machine, script: &str) -> (Child, Vec<String>) {
    let run = machine.command(&["run", "-n", "1", "--", "sh", "-ec", script]);
    // The tests may have a terminal, on which the program has no process group of its own.
    let mut detached = Command::new("setsid");
    detached.arg(run.get_program()).args(run.get_args());
    detached.envs(run.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut child = detached.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    (child, line.split_whitespace().map(str::to_owned).collect())
}

#[test]
fn the_local_examples_of_the_readme_work() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    for (line, text) in [
        ("up -d --nodes 3", "healthy"),
        ("env", "ETCDCTL_ENDPOINTS"),
        ("kill leader", "is killed"),
        ("wait leader", ""),
        ("put greeting hello", "OK"),
        ("get greeting", "hello"),
        ("start all", "is ready"),
        ("wait healthy", ""),
        ("attach --frame 120x36 cluster", "n3"),
        ("connect --cluster default --frame 120x36 keys", "greeting"),
        ("learn default --frame 120x36 learn", "Learn"),
        ("check", "OK"),
        ("du", "greeting"),
        ("snapshot save backup.db --cluster default", "Snapshot saved"),
        ("open backup.db --frame 120x36 keys", "greeting"),
    ] {
        expect(&machine, line, 0, text);
    }
    let pids = node_pids(&machine, "default");
    machine.ok(&["down"]);
    await_end(&pids);
}

#[test(Timed)]
fn the_drill_of_the_readme_passes() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    expect(&machine, "drill run kill-leader --ci", 0, "PASS");
}

#[test]
fn what_needs_linux_is_skipped_or_refused() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    for drill in
        ["--suite client -- true", "kill-leader -- true", "kill-leader --check true", "recover"]
    {
        expect(&machine, &format!("drill run --ci {drill}"), 4, "needs Linux");
    }
}

#[test]
fn backups_and_archives_are_read_and_leave_no_temporary_file() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    let identity = age::pq::Identity::generate();
    fs::write(machine.home.path().join("key"), identity.to_string().expose_secret()).unwrap();
    for line in [
        "up -d -n 1",
        "put greeting hello",
        "backup default --to plain",
        &format!("backup default --to secret --encrypt-to {}", identity.to_public()),
        "del greeting",
        "put-back greeting --snapshot secret --identity key --cluster default --write",
    ] {
        expect(&machine, line, 0, "");
    }
    expect(&machine, "get greeting", 0, "hello");
    let snapshot = machine.command(&["snapshot", "save", "-", "--cluster", "default"]).output();
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&snapshot.unwrap().stdout).unwrap();
    let packed = packed.finish().unwrap();
    fs::write(machine.home.path().join("db.gz"), &packed).unwrap();
    machine.ok(&["down"]);
    for source in ["plain", "db.gz", "clusters/default/nodes/n1/data"] {
        expect(&machine, &format!("get greeting --snapshot {source}"), 0, "hello");
    }
    await_temporary_files(&machine, 0);

    // A pipe that stays open keeps the reader in the middle of its copy.
    let path = machine.home.path().join("pipe");
    nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut pipe = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut reader = machine.command(&["snapshot", "status", "pipe"]).spawn().unwrap();
    std::io::copy(&mut flate2::read::GzDecoder::new(&packed[..]), &mut pipe).unwrap();
    await_temporary_files(&machine, 1);
    reader.kill().unwrap();
    reader.wait().unwrap();
    await_temporary_files(&machine, 0);
}

#[test]
fn plans_work_or_are_refused_before_any_change() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    machine.ok(&["up", "-d"]);
    let before = machine.node("default", "n2");
    expect(&machine, "replace n2", 0, "");
    assert_ne!(machine.node("default", "n2")["member_id"], before["member_id"]);
    let pids = node_pids(&machine, "default");
    expect(&machine, "rolling-restart default --write", 0, "untested");
    await_end(&pids);

    machine.ok(&["kill", "n2,n3"]);
    let survivor = node_pids(&machine, "default");
    expect(&machine, "recover default --write", 1, "`recover` on a local cluster needs Linux");
    assert_eq!(node_pids(&machine, "default"), survivor);
}

#[test]
fn a_supervisor_that_hangs_is_named_by_its_pid() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    expect(&machine, "up -d --nodes 1", 0, "healthy");
    let (nodes, supervisor) = (node_pids(&machine, "default"), machine.supervisor("default"));
    signal::kill(Pid::from_raw(supervisor as i32), Signal::SIGSTOP).unwrap();
    let (status, said) = machine.run(&["down", "--now"]);
    kill(supervisor);
    assert!(status == 1 && said.contains(&format!("kill -9 {supervisor}")), "{said}");
    await_end(&nodes);
}

#[test]
fn a_paused_etcd_ends_with_a_killed_supervisor() {
    let Some(machine) = portable(HARD_LIMIT) else { return };
    if !tools::has_etcd37() {
        return;
    }
    let etcd = Engine::Etcd37.program().unwrap();
    machine.ok(&["up", "-d", "-n", "1", "--engine", "etcd", "--etcd-bin", etcd.to_str().unwrap()]);
    expect(&machine, "fault n1 disk-full", 1, "needs Linux");
    let url = machine.node("default", "n1")["client_url"].as_str().unwrap().to_owned();
    expect(&machine, &format!("context add here {url} --control commands"), 1, "needs Linux");
    machine.ok(&["pause", "n1"]);
    let pids = node_pids(&machine, "default");
    kill(machine.supervisor("default"));
    await_end(&pids);
}

#[test]
fn run_passes_on_signals_and_the_limit_and_leaves_nothing_behind() {
    let Some(machine) = portable(SOFT_LIMIT) else { return };
    let script = r#"test ! -e /proc/1; kill -HUP $$; trap 'exit 9' TERM
        sleep 600 & echo $(etcd-tui put a b) $(ulimit -n) $ETCD_TUI_CLUSTER $$ $!; wait"#;
    for (ending, code) in [(Signal::SIGTERM, Some(9)), (Signal::SIGKILL, None)] {
        let (mut run, words) = begin_run(&machine, script);
        let mut pids = node_pids(&machine, &words[2]);
        pids.push(machine.supervisor(&words[2]));
        pids.extend(words[3..].iter().map(|pid| pid.parse::<i64>().unwrap()));
        signal::kill(Pid::from_raw(run.id().cast_signed()), ending).unwrap();
        assert_eq!(run.wait().unwrap().code(), code);
        assert_eq!(words[..2], ["OK", "256"]);
        await_end(&pids);
        assert!(!machine.directory(&words[2]).exists());
    }
}

/// This one has `/proc`.
#[test]
fn the_command_of_run_reads_the_terminal_and_gets_ctrl_c() {
    let machine = Machine::new();
    let home = machine.home.path().to_str().unwrap();
    let names = ["ETCD_TUI_HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", os::PORTABLE_VARIABLE];
    let script =
        "trap 'exit 9' INT; echo ready; read word; echo got $word; while :; do sleep 0.1; done";
    let arguments = ["run", "-n", "1", "--", "sh", "-c", script];
    let mut terminal = Terminal::run(24, 80, &names.map(|name| (name, home)), &arguments);
    terminal.shows("ready");
    terminal.press("keys\r");
    terminal.shows("got keys");
    terminal.press("\x03");
    assert_eq!(terminal.ends(), 9);
}

/// This one takes Linux's own code.
#[test]
fn a_member_raises_the_soft_limit_of_open_files_and_a_command_does_not_inherit_that() {
    let machine = wrapped(&format!("ulimit {SOFT_LIMIT}"), "");
    machine.ok(&["up", "-d", "-n", "1"]);
    let node = machine.node("default", "n1");
    let address = node["client_url"].as_str().unwrap().trim_start_matches("http://");
    let mut open = Vec::new();
    for number in 1..=130 {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(8))).unwrap();
        stream.write_all(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").unwrap();
        let mut line = String::new();
        let read = BufReader::new(&stream).read_line(&mut line);
        assert!(line.contains("200"), "connection {number}: {read:?} {line}");
        open.push(stream);
    }
    assert_eq!(machine.ok(&["run", "-n", "1", "--", "sh", "-c", "ulimit -n"]), "256\n");
}
