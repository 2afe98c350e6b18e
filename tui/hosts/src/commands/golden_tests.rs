//! The scripts of every kind and task, as files in `golden` that reviewers and shellcheck read.
//! `UPDATE_GOLDENS=1` writes them anew.

use std::path::Path;

use super::*;
use crate::owner::Wrapper;
use crate::{Ids, Member, Need, Runs};

fn sites() -> Vec<(&'static str, Site)> {
    let site = |name, runs, change: &dyn Fn(&mut Launch)| {
        let mut site = super::tests::site(runs);
        site.member = Member { peer_urls: vec!["https://a:2380".into()], ..site.member };
        site.data = Some(Ids { member: 1, cluster: 9, is_ours: false });
        site.process.as_mut().unwrap().program = "/bin/etcd".into();
        change(&mut site.launch);
        (name, site)
    };
    let unit = || Runs::Systemd { unit: "etcd.service".into() };
    let mount = |it: &mut Launch| it.mounts = Some(vec![("/data".into(), "/srv/etcd".into())]);
    let (image, name) = (|| "etcd:3.6.5".to_owned(), || "etcd".to_owned());
    vec![
        site("unit", unit(), &|it| it.arguments.push("--initial-cluster=a=https://a:2380".into())),
        site("unit-with-container", unit(), &|it| {
            mount(it);
            it.owner.container = Some(("docker".into(), name()));
            it.owner.wrapper =
                Some(Wrapper { env_file: Some("/etc/etcd.env".into()), ..Wrapper::default() });
        }),
        site(
            "static-pod",
            Runs::StaticPod {
                manifest: "/k/manifests/etcd.yaml".into(),
                image: image(),
                is_editable: true,
            },
            &mount,
        ),
        site(
            "container",
            Runs::Container {
                engine: "docker".into(),
                name: name(),
                image: image(),
                network: "host".into(),
            },
            &|it| {
                mount(it);
                it.owner.run_options = vec![image()];
            },
        ),
        site(
            "commands",
            Runs::Commands { start: Some("up {name}".into()), stop: Some("down {name}".into()) },
            &|it| {
                it.arguments = vec!["--config-file=/etc/etcd.yaml".into()];
                it.config = Some("name: a\ndata-dir: /data\n".into());
            },
        ),
        site("plain", Runs::Commands { start: None, stop: None }, &|it| {
            it.log = Some("/log".into())
        }),
        in_pod(site(
            "pod",
            Runs::Pod {
                kubectl: vec!["--context=c".into()],
                name: name(),
                container: name(),
                node: "n".into(),
                obstacle: None,
            },
            &|_| (),
        )),
        site("k3s", Runs::K3s, &|_| ()),
        site("rke2", Runs::Rke2, &|_| ()),
    ]
}

fn in_pod((name, site): (&'static str, Site)) -> (&'static str, Site) {
    let pod = crate::PodState {
        phase: crate::PodPhase::Running,
        has_utility: true,
        ..Default::default()
    };
    (name, Site { pod: Some(pod), process: Some(Default::default()), ..site })
}

/// The scripts of all that is not refused.
fn scripts(site: &Site) -> Vec<(String, Vec<String>)> {
    let (manager, work) = (site.manager().unwrap(), || "etcd-tui-1".to_owned());
    let actions = NodeAction::ALL.into_iter().filter(|it| site.refusal(*it).is_none());
    let (mut tasks, mut needs): (Vec<_>, _) = (actions.map(Task::Act).collect(), vec![Need::Start]);
    let mut others = Vec::new();
    let last = Tail::Last { lines: 1000, follows: true };
    for (name, tail) in [("logs", last), ("logs since", Tail::Since(1_767_366_245))] {
        others.extend(log_script(site, None, tail).map(|it| (name, it)));
    }
    if site.rebuild_refusal().is_none() {
        tasks.extend([
            Task::MoveAside { work: work(), cluster: 9, member: 1 },
            Task::Join {
                work: work(),
                member: 2,
                initial_cluster: "a=https://a:2380,b=https://b:2380".into(),
            },
            Task::Prepare {
                work: work(),
                snapshot: Some("file".into()),
                revision: 5,
                root_password: None,
            },
            Task::Copy { work: work() },
            Task::NewCluster { work: work(), is_from_snapshot: false, cluster: 9 },
        ]);
        needs.extend([
            Need::Rebuild { bytes: 1 << 20 },
            Need::Defragment { bytes: 1 << 20 },
            Need::NewCluster { snapshot: None },
        ]);
        others.push(("examine", checks::examine(site)));
    }
    if site.upgrade_refusal().is_none() {
        let program = if site.launch.mounts.is_some() { "etcd:3.7.4" } else { "/new/etcd" };
        tasks.push(Task::Upgrade(program.into()));
        needs.push(Need::Upgrade { program: program.into(), drops_v2: true });
        others.extend(
            site.launch
                .mounts
                .is_none()
                .then(|| ("check the new version", check_script(site, program))),
        );
    }
    let tasks =
        tasks.iter().map(|task| (task.title("a"), manager.shown(site, task, script(site, task))));
    let needs = needs
        .iter()
        .map(|need| (format!("preflight: {need:?}"), checks::check(site, &*manager, need, 0)));
    tasks
        .chain(needs)
        .chain(others.into_iter().map(|(title, it)| (title.into(), vec![it])))
        .collect()
}

#[test]
fn the_scripts_are_those_in_the_golden_files() {
    for (name, site) in sites() {
        let mut text = "# shellcheck shell=sh disable=SC2016 # A user's command is expanded by its own shell.\n# Rendered by src/commands/golden_tests.rs. Each section is a script of its own.\n".to_owned();
        for (title, lines) in scripts(&site).into_iter().filter(|it| !it.1.is_empty()) {
            text += &format!("## {title}\n{}\n", lines.join("\n"));
        }
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("golden/{name}.sh"));
        if std::env::var_os("UPDATE_GOLDENS").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == text, "{name}.sh differs:\n{text}");
    }
}
