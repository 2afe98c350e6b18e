//! The options that fit a drill to a service, on the command line and in `etcd-tui.toml`.

use std::fs;

use super::drills::{IDLE, run, sh};
use crate::support::machine::Machine;

/// It gets ready at the third look, and calls etcd only when its load asks for that.
const SERVICE: &str = r#"
. "$1"; cp "$1" filled
until [ "$(wc -l < looks)" -ge 3 ]; do sleep 0.1; done
mkfifo "$requests"
while :; do cat "$requests"; curl -s "http://$first/v3/kv/put" -d '{"key":"YQ=="}'; done
"#;

const FILE: &str = r#"
[drill]
suite = "client"
skip = ["lease-lost", "watch-compacted", "watch-isolated", "member-dies", "token-expired",
    "cluster-restored", "leader-paused", "calls-refused"]
require = ["answer-lost"]
command = ["sh", "service.sh", "{config}"]
template = "service.conf"
ready = "echo >> looks; test -p {directory}/requests"
load = "echo > {directory}/requests"
check = "echo $ETCD_TUI_DRILL > checked"
"#;

#[test(Timed)]
fn a_file_describes_a_service_and_starts_it_only_if_it_is_named() {
    let machine = Machine::new();
    let path = |name: &str| machine.home.path().join(name);
    let template =
        "all={host-ports}\nfirst={first-host}:{first-port}\nrequests={directory}/requests\n";
    for (name, text) in
        [("service.sh", SERVICE), ("etcd-tui.toml", FILE), ("service.conf", template)]
    {
        fs::write(path(name), text).unwrap();
    }
    for program in [Vec::new(), sh("true")] {
        let (code, said) = run(&machine, &["--suite=client"], &program);
        assert!(code == 2 && said.contains("add --file etcd-tui.toml"), "{said}");
    }
    assert!(!path("looks").exists() && !path("filled").exists());

    let (code, said) = run(&machine, &["--file=etcd-tui.toml"], &[]);
    assert!(code == 0 && said.starts_with("PASS     answer-lost"), "{said}");
    assert_eq!(fs::read_to_string(path("checked")).unwrap(), "answer-lost\n");
    let filled = fs::read_to_string(path("filled")).unwrap();
    assert!(filled.matches("127.0.0.1:").count() == 4 && !filled.contains("http"), "{filled}");
}

#[test(Timed)]
fn a_required_drill_that_does_not_apply_is_unknown() {
    let options = ["lease-lost", "--require=lease-lost", "--patience=1s"];
    let (code, said) = run(&Machine::new(), &options, &sh(IDLE));
    assert!(code == 3 && said.contains("it is required, but did not apply: no key"), "{said}");
}

#[test(Timed)]
fn options_that_cannot_work_are_named() {
    let machine = Machine::new();
    for (option, expected, part) in [
        ("--skip=lease-lots", 2, "unknown drill"),
        ("--require=long-outage", 2, "not among the drills"),
        ("--template=service.conf", 2, "put {config}"),
        ("--ready=no-such-command", 3, "--ready did not succeed"),
        ("--load=no-such-command", 3, "--load cannot be run"),
    ] {
        let (code, said) = run(&machine, &["--suite=client", option], &sh(IDLE));
        assert!(code == expected && said.contains(part), "{option}: {said}");
    }
}
