//! `run` and the commands for test scripts, and that no cluster outlives its owner.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};

use crate::support::eventually;
use crate::support::machine::{Machine, is_alive, kill};
use crate::support::terminal::Terminal;
use nix::sys::signal::Signal;
use serde_json::Value;

/// `run` with these options and a shell script, in which `etcd-tui` is the program under test.
fn run(machine: &Machine, options: &[&str], script: &str) -> Command {
    let mut command = machine.command(&[&["run"], options, &["--", "sh", "-ec", script]].concat());
    command.env("PATH", "/usr/bin:/bin").current_dir(machine.home.path());
    command
}

/// The standard output of a script that has to succeed.
fn output(machine: &Machine, options: &[&str], script: &str) -> String {
    let output = run(machine, options, script).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts a script on one node, and returns when it has printed a line.
fn begin(machine: &Machine, script: &str) -> (Child, String) {
    let mut child = run(machine, &["-n", "1"], script).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    (child, line.trim().to_owned())
}

/// Reads the directory, because a command would delete abandoned clusters itself.
fn clusters(machine: &Machine) -> Vec<String> {
    playground::Home::new(machine.home.path()).cluster_names().unwrap()
}

/// The supervisor and the nodes of the only cluster, once they run.
fn processes(machine: &Machine) -> Vec<i64> {
    let name = eventually("a cluster", || clusters(machine).pop().ok_or("none".to_owned()));
    eventually("its nodes", || match machine.run(&["wait", "leader", "--cluster", &name]) {
        (0, _) => Ok(()),
        (_, said) => Err(said),
    });
    let nodes = machine.nodes(&name).into_iter().filter_map(|node| node["pid"].as_i64());
    nodes.chain([machine.supervisor(&name)]).collect()
}

fn await_nothing_left(machine: &Machine, pids: &[i64]) {
    eventually("the end", || {
        let alive: Vec<_> = pids.iter().filter(|pid| is_alive(**pid)).collect();
        let left = clusters(machine);
        (alive.is_empty() && left.is_empty()).then_some(()).ok_or(format!("{alive:?} {left:?}"))
    });
}

#[test]
fn the_command_gets_the_endpoints_and_gives_the_exit_code() {
    let machine = Machine::new();
    let script = "echo {endpoints} $ETCDCTL_ENDPOINTS ${ETCDCTL_USER-nobody}; exit 7";
    let done = run(&machine, &["-n", "1"], script).env("ETCDCTL_USER", "prod").output().unwrap();
    let said = String::from_utf8_lossy(&done.stdout);
    let words: Vec<&str> = said.split_whitespace().collect();
    assert!(words[0].starts_with("http://127.0.0.1:"), "{done:?}");
    assert_eq!((&words[1..], done.status.code()), (&[words[0], "nobody"][..], Some(7)));
    assert!(machine.fails(127, &["run", "-n", "1", "--", "./missing"]).contains("./missing"));
    machine.fails(125, &["run", "--from-snapshot", "missing.db", "--", "true"]);
    assert!(clusters(&machine).is_empty());
}

#[test]
fn commands_inside_address_the_cluster_of_the_run() {
    let machine = Machine::new();
    machine.ok(&["up", "-d", "-n", "1"]);
    let script = r#"
        echo '[{"key":"/app/x","value":"1"}]' > keys.json
        etcd-tui import keys.json
        etcd-tui wait value /app/x 1
        etcd-tui kill n1
        etcd-tui wait leader other than n1
        etcd-tui wait put works at n2
        etcd-tui wait healthy --timeout 0 2>&1 || echo "gave up with $?"
        etcd-tui logs n3 > /dev/null
        etcd-tui start all
        etcd-tui wait healthy
        etcd-tui env --json > env.json"#;
    let said = output(&machine, &[], script);
    assert!(said.contains("n1 exited") && said.contains("gave up with 1"), "{said}");
    let env = std::fs::read(machine.home.path().join("env.json")).unwrap();
    let env: Value = serde_json::from_slice(&env).unwrap();
    assert_eq!(env["endpoints"].as_array().unwrap().len(), 3);
    assert_eq!(machine.node("default", "n1")["state"], "running");
    machine.ok(&["wait", "no value /app/x", "--timeout", "0"]);
    assert!(machine.fails(2, &["wait", "leader", "changed"]).contains("only in a drill"));
}

#[test]
fn runs_side_by_side_have_clusters_of_their_own_and_get_their_signals() {
    let machine = Machine::new();
    let script = "trap 'exit 9' TERM; echo {endpoints}; while :; do sleep 0.1; done";
    let (one, other) = std::thread::scope(|scope| {
        let one = scope.spawn(|| begin(&machine, script));
        let other = begin(&machine, "echo {endpoints}; exec sleep 600");
        (one.join().unwrap(), other)
    });
    assert_ne!(one.1, other.1);
    for ((mut child, _), code) in [(one, 9), (other, 143)] {
        let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
        nix::sys::signal::kill(pid, Signal::SIGTERM).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(code));
    }
    assert!(clusters(&machine).is_empty());
}

#[test]
fn a_failure_after_the_end_of_the_cluster_is_explained() {
    let machine = Machine::new();
    let ran = run(&machine, &[], "etcd-tui down; exit 3").output().unwrap();
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.code() == Some(3) && said.contains("the cluster had stopped"), "{ran:?}");
}

#[test]
fn nothing_outlives_a_killed_run() {
    let machine = Machine::new();
    let (mut child, command) = begin(
        &machine,
        "orphan=$(sleep 600 > /dev/null & echo $!); sleep 600 & echo $$ $! $orphan; wait",
    );
    let pids = [processes(&machine), command.split(' ').map(|pid| pid.parse().unwrap()).collect()]
        .concat();
    kill(child.id().into());
    await_nothing_left(&machine, &pids);
    child.wait().unwrap();
}

#[test]
fn a_killed_run_whose_directory_was_deleted_ends() {
    let machine = Machine::new();
    let (mut child, _) = begin(&machine, "echo; exec sleep 600");
    let pids = processes(&machine);
    // Moved, because the nodes go on writing.
    let elsewhere = tempfile::tempdir_in(machine.home.path().parent().unwrap()).unwrap();
    let name = clusters(&machine).remove(0);
    std::fs::rename(machine.directory(&name), elsewhere.path().join("gone")).unwrap();
    kill(child.id().into());
    await_nothing_left(&machine, &pids);
    child.wait().unwrap();
}

#[test]
fn the_temporary_cluster_of_a_killed_drill_ends() {
    let machine = Machine::new();
    let mut drill = machine.command(&["drill", "run", "kill-majority", "--ci"]).spawn().unwrap();
    let pids = processes(&machine);
    drill.kill().unwrap();
    drill.wait().unwrap();
    await_nothing_left(&machine, &pids);
}

fn ephemeral_in_a_terminal(machine: &Machine) -> Terminal {
    let home = machine.home.path().to_str().unwrap();
    let variables = ["ETCD_TUI_HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"].map(|it| (it, home));
    let mut terminal = Terminal::run(36, 120, &variables, &["up", "e", "--ephemeral", "-n", "1"]);
    terminal.shows("n1");
    terminal
}

#[test]
fn an_ephemeral_cluster_ends_with_its_terminal_unless_the_user_leaves_it_running() {
    let machine = Machine::new();
    let terminal = ephemeral_in_a_terminal(&machine);
    let pids = processes(&machine);
    terminal.signal(Signal::SIGHUP);
    terminal.ends();
    await_nothing_left(&machine, &pids);

    let mut terminal = ephemeral_in_a_terminal(&machine);
    terminal.press("q");
    terminal.shows("Leave it running");
    terminal.press_until("\r", "keeps running");
    terminal.ends();
    assert!(!machine.directory("e").join("tied-to.json").exists());
    machine.ok(&["wait", "healthy", "--cluster", "e"]);
}

#[test]
fn a_detached_cluster_holds_no_descriptor_of_its_caller_and_down_stops_all() {
    let machine = Machine::new();
    // The output of the shell is also descriptor 7 of `up`.
    let script = "\"$0\" up a -d -n 1 --ephemeral 7>&1";
    let mut shell = Command::new("sh");
    let program = machine.command(&[]);
    shell.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell.args(["-c", script]).arg(&machine.program).stdout(Stdio::piped());
    let mut shell = shell.spawn().unwrap();
    assert!(shell.wait().unwrap().success());
    let mut pipe = shell.stdout.take().unwrap();
    let reader = std::thread::spawn(move || pipe.read_to_end(&mut Vec::new()));
    eventually("the pipe ends", || reader.is_finished().then_some(()).ok_or("open".to_owned()));

    machine.ok(&["up", "b", "-d", "-n", "1"]);
    let pids = [machine.supervisor("a"), machine.supervisor("b")];
    machine.ok(&["down", "--all"]);
    assert_eq!(clusters(&machine), ["b"]);
    machine.ok(&["down", "--all", "--purge"]);
    await_nothing_left(&machine, &pids);
}

#[test]
fn the_failover_of_a_run_is_that_of_etcd_unless_another_is_asked_for() {
    let machine = Machine::new();
    let options = ["-n", "1"];
    let flags = "cat $ETCD_TUI_HOME/clusters/$ETCD_TUI_CLUSTER/nodes/n1/argv.json";
    assert!(output(&machine, &options, flags).contains("--fast-failover=false"));
    let fast = [&options[..], &["--failover", "fast"]].concat();
    assert!(!output(&machine, &fast, flags).contains("--fast-failover"));
}

const PRODUCTION: &str = r#"
    nodes = 1
    tls = true
    seed = "keys.yaml"
    flags = { max-txn-ops = 7, bcrypt-cost = 4 }
    user = [{ name = "app", password = "it's: secret", read = ["/config/"], readwrite = ["/app/"] }]"#;

#[test]
fn a_cluster_gets_the_tls_users_keys_and_flags_of_the_file() {
    let machine = Machine::new();
    let write = |name, text| std::fs::write(machine.home.path().join(name), text).unwrap();
    write("etcd-tui.toml", PRODUCTION);
    write("keys.yaml", "/config/a: 1\n/secret/b: 2\n");
    // With --endpoints the program is a client like any other.
    let script = r#"
        etcd-tui export seen.json --prefix /config/ --endpoints {endpoints}
        etcd-tui export all.json --endpoints {endpoints} || true
        etcd-tui wait value /secret/b 2
        grep -q max-txn-ops=7 $ETCD_TUI_HOME/clusters/$ETCD_TUI_CLUSTER/nodes/n1/argv.json
        (unset ETCDCTL_ENDPOINTS; etcd-tui check --cluster $ETCD_TUI_CLUSTER || true) | grep 'the first expires'
        user=$ETCDCTL_USER
        unset ETCDCTL_USER
        eval "$(etcd-tui env)"
        test "$user" = "$ETCDCTL_USER"
        unset ETCDCTL_CERT ETCDCTL_KEY
        etcd-tui export none.json --endpoints {endpoints} || echo refused at {endpoints}"#;
    let said = output(&machine, &["--client-host", "127.0.0.2"], script);
    assert!(said.contains("refused at https://127.0.0.2:"), "{said}");
    for name in ["seen.json", "all.json"] {
        let keys = std::fs::read_to_string(machine.home.path().join(name)).unwrap();
        assert!(keys.contains("/config/a") && !keys.contains("/secret/"), "{name}: {keys}");
    }
}

#[test]
fn a_cluster_stays_only_if_it_has_got_its_keys() {
    let machine = Machine::new();
    let file = machine.home.path().join("keys.json");
    let up = ["up", "s", "-d", "-n", "1", "--seed", file.to_str().unwrap()];
    std::fs::write(&file, "[{").unwrap();
    assert!(machine.fails(1, &up).contains("cluster s is not created"));
    assert!(clusters(&machine).is_empty());
    std::fs::write(&file, r#"{"a": "1"}"#).unwrap();
    machine.ok(&up);
    assert!(!machine.directory("s").join("tied-to.json").exists());
    machine.ok(&["wait", "value a 1", "--timeout", "0", "--cluster", "s"]);
}

#[test]
fn a_shell_that_env_has_pointed_at_another_cluster_is_put_right() {
    let machine = Machine::new();
    machine.ok(&["up", "-d", "-n", "1"]);
    machine.ok(&["up", "safe", "-d", "-n", "1", "--tls", "--add-user", "app:pw"]);
    let safe: Value = serde_json::from_str(&machine.ok(&["env", "safe", "--json"])).unwrap();
    let in_that_shell = |arguments: &[&str], own: &[(&str, &str)]| {
        let set = safe["variables"].as_object().unwrap().iter();
        let mut command = machine.command(arguments);
        command.envs(set.map(|(name, value)| (name, value.as_str().unwrap())));
        let output = command.envs(own.iter().copied()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let unset = |own| in_that_shell(&["env"], own).matches("unset ").count();
    assert_eq!(unset(&[]), 5, "the API, three files and the user");
    assert_eq!(unset(&[("ETCDCTL_USER", "me:pw"), ("ETCDCTL_CACERT", "/etc/tls/ca.crt")]), 3);
    for command in [&["heal"][..], &["rolling-restart", "--dry-run"], &["pause", "n1"]] {
        assert!(in_that_shell(command, &[]).contains("add --cluster safe"), "{command:?}");
    }
    assert!(!in_that_shell(&["resume", "n1", "--cluster", "default"], &[]).contains("warning"));
    // The nodes' certificates are read with the cluster's own.
    assert!(machine.run(&["check", "safe"]).1.contains("the first expires"));
    machine.ok(&["stop", "all", "--cluster", "safe"]);
    assert!(!machine.ok(&["logs", "safe"]).contains("rejected connection"));
}
