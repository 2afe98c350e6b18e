//! What a trial makes of units, configurations and failures. Real programs run in `tests/it/hosts`.

use super::next::NextStart;
use super::*;
use crate::Launch;
use crate::managers::Launcher;
use crate::owner::Wrapper;

fn launch(arguments: &str) -> Launch {
    let arguments = arguments.split(' ').map(str::to_owned).collect();
    Launch {
        program: "/bin/etcd".into(),
        arguments,
        user: "etcd".into(),
        directory: "/".into(),
        ..Launch::default()
    }
}

fn next(launcher: Launcher) -> NextStart {
    let launch = launch("--data-dir=/data --listen-peer-urls=https://10.0.0.1:2380");
    NextStart {
        pid: 7,
        launch,
        launcher,
        is_assumed: false,
        caveats: Vec::new(),
        sandbox: unit::Sandbox {
            credentials: "/run/credentials/e.service".into(),
            ..Default::default()
        },
    }
}

fn apply(next: &mut NextStart, argv: &str, written: &str, variables: &str) {
    let shown = format!(
        "ExecStart={{ path=/bin/etcd ; argv[]={argv} ; ignore_errors=no }}\nEnvironment=A=1 \"B=b b\""
    );
    unit::apply("e.service", &[&shown, written, "PATH=/bin", "", "", variables].join("\0"), next)
        .unwrap();
}

#[test]
fn a_unit_is_read_by_the_rules_of_systemd() {
    let mut next = next(Launcher::TransientUnit);
    next.launch.set_variable("ETCD_GONE", "1");
    let written = "ExecStart=/old\nExecStart=\nExecStart=/bin/etcd --name %H \\\n# no\n '--j={\"a\": 1}' $MORE $UNSET --b=${B}$$\n\
        ProtectSystem=strict\nRuntimeDirectory=e\nExecStopPost=/bin/wipe\nLoadCredential=k:/etc/k";
    let variables = "# A=\"3\nA = 2 \nMORE=\"--x\n --y='1 2'\"\nexport C=1\nJ={\"a\": 1}\r\n";
    apply(
        &mut next,
        "/bin/etcd --name h --j={\"a\": 1} $MORE $UNSET --b=${B}$$",
        written,
        variables,
    );
    assert_eq!(
        next.launch.arguments,
        ["--name", "h", "--j={\"a\": 1}", "--x", "--y=1 2", "--b=b b$"]
    );
    assert_eq!(
        ["A", "J", "C", "ETCD_GONE"].map(|name| next.launch.variable(name)),
        [Some("2"), Some("{\"a\": 1}"), None, None]
    );
    assert_eq!(
        next.sandbox.properties,
        ["ProtectSystem=strict", "ReadWritePaths=-/run/e", "LoadCredential=k:/etc/k"]
    );
    assert_eq!(next.sandbox.credential_source("/run/credentials/e.service/k"), Some("/etc/k"));
}

#[test]
fn a_wrapper_gets_the_variables_on_disk_that_it_does_not_set() {
    let mut next = next(Launcher::TransientUnit);
    next.launch.owner.wrapper = Some(Wrapper { passes_variables: true, ..Wrapper::default() });
    next.launch.set_variable("ETCD_OWN", "own");
    apply(&mut next, "sh -c ETCD_OWN=own etcd", "", "ETCD_OWN=file\nETCD_NEW=1");
    assert_eq!(
        ["ETCD_OWN", "ETCD_NEW"].map(|name| next.launch.variable(name)),
        [Some("own"), Some("1")]
    );
    assert!(next.is_assumed);
}

#[test]
fn nothing_of_the_member_remains_in_any_form_of_configuration() {
    let names = [
        "name",
        "data-dir",
        "wal-dir",
        "log-outputs",
        "initial-cluster",
        "discovery",
        "discovery-srv",
        "discovery-endpoints",
        "listen-metrics-urls",
        "listen-client-http-urls",
        "listen-peer-urls",
        "listen-client-urls",
        "advertise-client-urls",
        "enable-distributed-tracing",
    ];
    let variables =
        names.map(|name| (crate::launch::variable_of(name), "REAL".to_owned())).to_vec().into();
    let with_config = |text: String| Launch { config: Some(text), ..launch("--config-file=/REAL") };
    for real in [
        launch(&names.map(|name| format!("-{name} REAL")).join(" ")),
        Launch { variables, ..launch("--pre-vote") },
        with_config(names.map(|name| format!("{name}:\n  REAL\n")).concat()),
    ] {
        let trial = private::launch(&real, "/scratch").unwrap();
        let trial = format!("{trial:?} {:?}", trial.variables.expose());
        assert!(!trial.contains("REAL"), "{trial}");
    }
    for text in
        ["{wal-dir: /REAL}", "  wal-dir: /REAL", "Wal-Dir: /REAL", "a: &a {wal-dir: /REAL}\n<<: *a"]
    {
        let trial = private::launch(&with_config(text.into()), "/scratch");
        assert!(matches!(trial, Err(NotPassed::Untested(_))), "{trial:?}");
    }
}

#[test]
fn only_a_failure_that_the_real_start_shares_refutes() {
    for (output, is_refuted) in [
        ("log flag provided but not defined: -x\nlog Usage:\nexited 2", true),
        ("refuted full\ndoubt later", true),
        ("doubt a script may repair it\nlog broken\nexited 1", false),
        ("log open /scratch/data: permission denied\nexited 1", false),
        ("log No space left on device\nexited 1", false),
        ("exited 137", false),
        ("log passed", false),
    ] {
        let failure = verdict::read(output, &["/scratch/data".into()]).unwrap_err();
        assert_eq!(matches!(failure, NotPassed::Refuted(_)), is_refuted, "{output}");
    }
}

/// `UPDATE_GOLDENS=1` writes the files anew.
#[test]
fn the_scripts_are_those_in_the_golden_files() {
    for (name, launcher, kind) in [
        ("plain", Launcher::Detached, StartKind::Join),
        ("commands", Launcher::SameUser, StartKind::Upgrade("/new/etcd".into())),
        ("unit", Launcher::TransientUnit, StartKind::Restart),
        ("container", Launcher::SameContainer, StartKind::Restart),
        ("image", Launcher::Image("etcd:3.7.4".into()), StartKind::Upgrade("etcd:3.7.4".into())),
    ] {
        let (site, mut next) = (Site::default(), next(launcher));
        next.launch.set_variable("DSN", "secret");
        let script = start::Trial::new(&site, &next, &kind, "1").unwrap().script().join("\n");
        let text = format!(
            "# shellcheck shell=sh disable=SC2034,SC2154 # It shares variables with src/trial/start.sh.\n{script}\n"
        );
        let path = format!("{}/golden/trial-{name}.sh", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE_GOLDENS").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == text, "{path} differs:\n{text}");
    }
}

#[test]
fn settings_that_a_trial_hides_are_read_as_etcd_reads_them() {
    let clients = "listen-client-urls: http://10.0.0.1:2379,https://10.0.0.1:2379";
    for (line, is_refuted) in [
        ("force-new-cluster: yes", true),
        ("force-new-cluster: On", true),
        ("force-new-cluster: no", false),
        ("listen-metrics-urls: http://0.0.0.0:2379", true),
        ("listen-metrics-urls: http://127.0.0.1:2379", false),
    ] {
        let mut next = next(Launcher::TransientUnit);
        next.launch.config = Some(format!("{clients}\n{line}\n"));
        let lines = replaced::checks(&Site::default(), &next, &StartKind::Restart);
        assert_eq!(!lines.is_empty(), is_refuted, "{line}");
    }
}
