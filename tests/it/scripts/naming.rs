//! Every command, with every way to name a cluster.

use std::collections::BTreeSet;

use crate::support::machine::Machine;
use crate::support::ports;

const ANY_CLUSTER: &str = "get k, put k v, del k, watch k, undo, export k.json, import k.json, diff --revision 1, \
    put-back k --revision 1, connect --frame 120x36 cluster, ps, logs, check, report, du, bench put, free-space, \
    rolling-restart, upgrade --to x, recover, kill n1, start n1, stop n1, restart n1, pause n1, resume n1, \
    replace n1, wipe n1, snapshot save s.db, backup --to store, open s.db --frame 120x36 keys, trace, \
    grow --on h, shrink --remove n1, restore s.db, renew";
const ONLY_LOCAL: &str = "attach, env, down, login --user a:b, wait healthy, \
    clients, client lose-answer, partition n1|rest, isolate n1, heal, fault n1 none, link n1>n2 ok, \
    bridge n1 n2 via n3, app run lock";
/// They create a local cluster of any name.
const CREATING: &str = "up, learn";
const NO_CLUSTER: &str = "ls, context, config, completions bash, man, doctor d, run, bench compare, \
    snapshot status s.db, snapshot restore s.db, drill list, drill rollback, app list";

/// The exit code and all output. `ssh` and `kubectl` only fail, and variables are empty.
fn run(machine: &Machine, line: &str) -> (i32, String) {
    let mut command = machine.command(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(machine.home.path()).env("PATH", machine.home.path());
    command.envs(
        ["CACERT", "CERT", "KEY", "USER", "ENDPOINTS"].map(|it| (format!("ETCDCTL_{it}"), "")),
    );
    let output = command.output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn every_command_takes_every_name_or_says_why_not() {
    let (machine, port) = (&Machine::new(), ports::reserve());
    let address = format!("127.0.0.1:{}", port.number);
    machine.ok(&["context", "add", "far-away", &address]);
    for program in ["ssh", "kubectl"].map(|it| machine.home.path().join(it)) {
        std::os::unix::fs::symlink("/bin/false", program).unwrap();
    }
    let check = |way: &str, signs: [&str; 2]| {
        let each = |commands: &str, is_right: &dyn Fn(i32, &str) -> bool| {
            for command in commands.split(", ") {
                let (code, said) = run(machine, &format!("{command} {way}"));
                assert!(is_right(code, &said), "{command} {way}: {code}: {said}");
            }
        };
        each(ANY_CLUSTER, &|_, said| {
            (signs.iter().any(|it| said.contains(it)) || said.contains("cannot read s.db"))
                && !said.contains("local clusters only")
                && !said.contains("Usage")
        });
        each(ONLY_LOCAL, &|code, said| code != 0 && said.contains("is for local clusters only: "));
        each(NO_CLUSTER, &|code, said| code == 2 && said.contains("` takes no --"));
        each("drill run kill-leader", &|code, said| code == 2 && said.contains("--write"));
        if way != "--cluster far-away" {
            each(CREATING, &|code, said| code == 2 && said.contains("local clusters only"));
        }
    };
    std::thread::scope(|scope| {
        let (check, address) = (&check, &*address);
        for way in ["--cluster far-away", "--context far-away"] {
            scope.spawn(move || check(way, ["far-away", address]));
        }
        for flag in ["--cluster", "--endpoints"] {
            scope.spawn(move || check(&format!("{flag} {address}"), [address; 2]));
        }
    });
    check("--ssh localhost", ["ssh", "route"]);
    check("--kube none", ["kubectl", "route"]);
}

#[test]
fn the_table_has_every_command() {
    let help = Machine::new().ok(&["--help"]);
    let listed: BTreeSet<_> =
        help.lines().filter_map(|it| it.strip_prefix("  ")?.split(' ').next()).collect();
    let table = [ANY_CLUSTER, ONLY_LOCAL, CREATING, NO_CLUSTER, "node, gateway, grpc-proxy"];
    assert_eq!(
        listed,
        table.iter().flat_map(|it| it.split(", ")).filter_map(|it| it.split(' ').next()).collect()
    );
}

#[test]
fn a_name_of_two_clusters_never_chooses_one_silently() {
    let (machine, port) = (&Machine::new(), ports::reserve());
    machine.ok(&["up", "c", "-d", "-n", "1"]);
    machine.ok(&["context", "add", "c", &format!("127.0.0.1:{}", port.number)]);
    for command in ["check", "report", "du", "free-space", "recover"] {
        let (code, said) = run(machine, &format!("{command} c"));
        assert!(
            code >= 2 && said.contains("write --cluster c or --context c"),
            "{command}: {said}"
        );
    }
    for line in ["rolling-restart c --dry-run", "upgrade c --to x --dry-run"] {
        let (_, said) = run(machine, line);
        assert!(said.contains("using the local one"), "{line}: {said}");
    }
    for line in [
        "ps c",
        "logs c",
        "put k v --cluster c",
        "connect --cluster c --frame 120x36 keys",
        "snapshot save s.db --cluster c",
        "kill n1 --cluster c",
    ] {
        let (code, said) = run(machine, line);
        assert!(code == 0 && said.contains("using the local one"), "{line}: {said}");
    }
}

#[test]
fn a_wrong_guess_names_the_command() {
    for guess in ["status", "members"] {
        assert!(Machine::new().fails(2, &[guess]).contains("'ps'"));
    }
}
