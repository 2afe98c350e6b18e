//! The commands for each kind, and what a shell makes of them.

use super::*;
use crate::perform::refusal;
use crate::shell::Shell;
use crate::{Ids, Member, Process, Runs};

const HOSTILE: &str = "a'\"; touch {mark}; $(touch {mark}) `touch {mark}`\n#";

pub fn site(runs: Runs) -> Site {
    let arguments = ["--name=a", "--data-dir=/data"].map(str::to_owned).into();
    let launch =
        Launch { program: "/bin/etcd".into(), arguments, user: "0".into(), ..Launch::default() };
    let process = Process { pid: Some(7), started: "900".into(), ..Process::default() };
    Site::new(Member { id: 1, name: "a".into(), ..Member::default() }, runs, launch, Some(process))
}

fn systemd() -> Runs {
    Runs::Systemd { unit: "etcd.service".into() }
}

#[tokio::test]
async fn a_member_is_frozen_while_its_owner_is_told_and_killed_even_if_that_fails() {
    let script = r#"sleep 600 & member=$!
        owner() { until grep -q '^State:.T' "/proc/$member/status"; do :; done; echo frozen; false; }
        kill_held "$member" owner || echo failed; wait "$member" || echo $?"#;
    assert_eq!(Shell::Here.run(script).await.unwrap(), b"frozen\nfailed\n137\n");
}

#[tokio::test]
async fn the_last_command_of_a_unit_is_read_as_it_is_written() {
    let unit = "ExecStart=/old\n# /a.conf\nExecStart=\nExecStart=/etcd \"a b\" \\\n# --no \\\n --key=%d/k $A \\\n\nUser=a\n";
    let script =
        format!("systemctl() {{ {}; }}; exec_start a", text::shell::printf(unit.as_bytes()));
    let said = String::from_utf8(Shell::Here.run(&script).await.unwrap()).unwrap();
    assert_eq!(said.trim(), "/etcd \"a b\"   --key=%d/k $A");
}

#[tokio::test]
async fn a_first_start_that_fails_restores_the_configuration_and_blocks_further_starts() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().display();
    let config = format!("name: a\ndata-dir: {root}\ninitial-cluster-state: new\n");
    std::fs::write(directory.path().join("config"), &config).unwrap();
    let start = Some(format!("cp {root}/config {root}/seen"));
    let mut site = Site { process: None, ..site(Runs::Commands { start, stop: None }) };
    site.launch.arguments = vec![format!("--config-file={root}/config")];
    (site.launch.config, site.launch.log) = (Some(config.clone()), Some(format!("{root}/log")));
    let join =
        script(&site, &Task::Join { work: "w".into(), member: 2, initial_cluster: "a=x".into() });
    let failed = Shell::Here.run(&format!("patience=0\n{}", join.join("\n"))).await;
    assert_eq!(failed, Err(crate::Error::Failed("it has not joined".into())));
    let read = |name| std::fs::read_to_string(directory.path().join(name)).ok();
    assert!(read("seen").unwrap().contains("existing") && read("member").is_some());
    assert_eq!((read("config"), read("config.etcd-tui-original")), (Some(config), None));
}

#[test]
fn nothing_is_done_to_the_process_or_the_data_of_another_member() {
    let ids = |member, cluster| Some(Ids { member, cluster, is_ours: false });
    let aside = Task::MoveAside { work: "w".into(), cluster: 9, member: 1 };
    let is_refused =
        |data, task: &Task| refusal(&Site { data, ..site(systemd()) }, task, &[2]).is_some();
    for task in [
        Task::Act(NodeAction::Kill),
        Task::Act(NodeAction::Restart),
        Task::Verify { cluster: 9 },
        aside.clone(),
    ] {
        assert!(!is_refused(ids(1, 9), &task), "{task:?}");
        assert!(is_refused(ids(2, 9), &task) && is_refused(ids(3, 8), &task), "{task:?}");
    }
    assert!(
        !is_refused(ids(3, 9), &aside) && !is_refused(None, &aside),
        "a former member, or no data"
    );
}

#[test]
fn secrets_are_run_but_not_shown() {
    let mut site = site(Runs::Commands { start: None, stop: None });
    site.launch.variables = ["ETCD_ROOT_PASSWORD", "PW", "ROOT_PW", "MYSQL_PWD", "DSN"]
        .map(|name| (name.into(), "hunter2".into()))
        .to_vec()
        .into();
    site.launch.arguments.push("--discovery-password=hunter2".into());
    let start = Task::Act(NodeAction::Start);
    assert_eq!(script(&site, &start).concat().matches("hunter2").count(), 6);
    assert!(!commands(&site, &start).concat().contains("hunter2"));
}

#[tokio::test]
async fn a_plain_process_gets_its_variables_unchanged_and_a_private_log() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log").display().to_string();
    let mut site = site(Runs::Commands { start: None, stop: None });
    site.launch.program = "/usr/bin/printenv".into();
    site.launch.arguments = ["ODD", "EMPTY", "PATH", "HOME"].map(String::from).into();
    site.launch.log = Some(log.clone());
    let odd = " a'\"\\ $(false) * %s \x1b é\n\n".repeat(3);
    for (name, value) in
        [("ODD", &*odd), ("OPTIND", "x"), ("1", "x"), ("EMPTY", ""), ("PATH", "/no")]
    {
        site.launch.set_variable(name, value);
    }
    let start = script(&site, &Task::Act(NodeAction::Start)).join("\n");
    let said = Shell::Here.run(&format!("{start}\nwait; stat -c %a {log}; cat {log}")).await;
    assert_eq!(String::from_utf8(said.unwrap()).unwrap(), format!("600\n{odd}\n\n/no\n"));
}

#[test]
fn a_container_gets_its_secrets_as_input() {
    let mut launch = Launch::default();
    for (name, value) in [("GOGC", "77"), ("DSN", "a b"), ("PEM", "a\nETCD_NAME=b")] {
        launch.set_variable(name, value);
    }
    let options = crate::lines::container_variables(&launch.variables);
    assert_eq!(options.words, "--env-file=/dev/stdin --env=GOGC=77");
    assert_eq!(options.input, "use_input 'DSN=a b'");
}

#[tokio::test]
async fn no_name_and_no_url_is_run_by_the_shell() {
    let directory = tempfile::tempdir().unwrap();
    let (root, mark) = (directory.path().display(), directory.path().join("mark"));
    let hostile = HOSTILE.replace("{mark}", mark.to_str().unwrap());
    // The user's own quotes do not help it, either.
    let own = Runs::Commands { start: Some("echo {name} \"{name}\" '{name}'".into()), stop: None };
    let mut site = Site { process: None, ..site(own) };
    site.member.peer_urls = vec![hostile.clone()];
    site.launch = Launch {
        program: "/bin/false".into(),
        arguments: vec![format!("--name={hostile}"), format!("--data-dir={root}/data")],
        variables: vec![("X".into(), hostile.clone())].into(),
        directory: root.to_string(),
        log: Some(format!("{root}/log")),
        ..site.launch
    };
    let work = || "w".to_owned();
    let tasks = [
        Task::Act(NodeAction::Start),
        Task::Join { work: work(), member: 2, initial_cluster: hostile.clone() },
        Task::NewCluster { work: work(), is_from_snapshot: false, cluster: 9 },
    ];
    for task in tasks {
        // They fail, since the program is no etcd.
        let _ = Shell::Here.run(&script(&site, &task).join("\n")).await;
    }
    assert!(std::fs::read_to_string(directory.path().join("log")).unwrap().contains("$(touch"));
    assert!(directory.path().join("data/w/force.log").exists() && !mark.exists());
}

#[tokio::test]
async fn a_manifest_gets_the_new_flags_in_the_place_of_the_old() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        "  - --initial-cluster=a=x\n  - --name=a\n  - --initial-cluster-token=t\n  image: 'etcd:1'",
    )
    .unwrap();
    let path = file.path().display();
    let edits = format!(
        "set_flag {path} initial-cluster --initial-cluster=b=y; set_image {path} etcd:1 etcd:2"
    );
    Shell::Here.run(&edits).await.unwrap();
    let edited = "  - --name=a\n  - --initial-cluster=b=y\n  - --initial-cluster-token=t\n  image: 'etcd:2'\n";
    assert_eq!(std::fs::read_to_string(file.path()).unwrap(), edited);
}

/// Commands that make the old data in `data`, each with the log directory of its member.
const LAYOUTS: [(&str, &str); 6] = [
    ("mkdir -p data/member/wal", "data/member/wal"),
    ("mkdir -p data/member/own/log", "data/member/own/log"),
    ("mkdir -p data/member fast/log", "fast/log"),
    ("mkdir -p data/member fast; ln -s \"$PWD/fast\" data/member/wal", "data/member/wal"),
    ("mkdir -p data big/wal; ln -s ../big data/member", "data/member/wal"),
    ("mkdir -p data/member fast; ln -s fast link", "link"),
];

#[tokio::test]
async fn a_swap_keeps_the_old_data_of_any_layout_wherever_it_is_interrupted() {
    for ((layout, wal), moves) in
        LAYOUTS.into_iter().flat_map(|it| (1..6).map(move |moves| (it, moves)))
    {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().display();
        let script = format!(
            r#"cd {root}; {layout}; data=$PWD/data wal=$PWD/{wal} work=$PWD/data/plan
            sync() {{ :; }}; etcd_pids() {{ :; }}
            mkdir -p data/member/snap "$work"; echo old | tee "$wal/0.wal" >data/member/snap/db
            can_rebuild "$data" "$wal" 1 >/dev/null
            copy_data "$data" "$wal" "$work/new"; rm -rf "$work/new/member/own"
            echo new | tee "$work/new/member/wal/0.wal" >"$work/new/member/snap/db"
            (left={moves}; mv() {{ command mv "$@"; [ $((left -= 1)) != 0 ] || exit 0; }}; swap_data "$data" "$wal" "$work")
            swap_data "$data" "$wal" "$work"
            cat "$wal/0.wal" data/member/snap/db; grep -rh old ."#
        );
        assert_eq!(
            Shell::Here.run(&script).await.map(|it| String::from_utf8(it).unwrap()),
            Ok("new\nnew\nold\nold\n".into()),
            "{layout}, {moves}"
        );
    }
}

#[tokio::test]
async fn the_preflight_names_what_a_host_lacks() {
    let directory = tempfile::tempdir().unwrap();
    let mut site = site(Runs::Commands { start: None, stop: None });
    site.launch.arguments[1] = format!("--data-dir={}/gone", directory.path().display());
    for (program, wal, bytes, cause) in [
        ("/bin/sh", "", 1 << 60, "MiB are needed"),
        ("/no/etcd", "", 1, "/no/etcd is missing"),
        ("/bin/sh", "/proc", 1, "is a mount point"),
    ] {
        site.launch.program = program.into();
        site.launch.variables = vec![("ETCD_WAL_DIR".into(), wal.into())].into();
        let error = crate::run(&site, &Task::Check(crate::Need::Rebuild { bytes }), None)
            .await
            .unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    site.launch.arguments.push("--peer-key-file=/no/key".into());
    let error = crate::run(&site, &Task::Check(crate::Need::Start), None).await.unwrap_err();
    assert!(error.to_string().contains("/no/key is gone"), "{error}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn the_stop_command_also_runs_without_a_process() {
    let own = Runs::Commands { start: Some("up".into()), stop: Some("down".into()) };
    let lines = script(
        &Site { process: None, ..site(own) },
        &Task::MoveAside { work: "w".into(), cluster: 9, member: 1 },
    );
    assert!(
        lines[1].starts_with("run_own_stop down")
            && lines[lines.len() - 1].starts_with("block_start"),
        "{lines:?}"
    );
}
