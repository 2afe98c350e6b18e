//! Plans on real etcd are killed after each of their steps and run again, under a writer.

use std::collections::BTreeSet;

use crate::support::load::{self, Load};
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

/// Runs a plan again and again, each time for one more step. `between` runs after each kill.
fn step_by_step(staging: &Staging, words: &str, between: impl Fn()) -> usize {
    let mut ended = BTreeSet::new();
    let mut is_new = |line: &str| {
        line.starts_with('✓')
            && !line.contains("verify")
            && ended.insert(line.split(':').next().unwrap().to_owned())
    };
    while staging.crash(words, &mut is_new) {
        let led = (0..3)
            .filter_map(|index| staging.cluster.client(index).status().ok())
            .filter(|it| it.leader != 0);
        assert!(
            led.map(|it| it.header.unwrap().cluster_id).collect::<BTreeSet<_>>().len() <= 1,
            "two clusters"
        );
        between();
    }
    ended.len()
}

fn assert_whole(staging: &Staging, load: Load) {
    load.wait_for(5);
    let (acknowledged, client) = (load.stop(), |index| staging.cluster.client(index));
    (0..3).for_each(|index| load::assert_kept(&client(index), &acknowledged));
    let revision = client(0).put("last", "").unwrap();
    assert!(acknowledged.iter().all(|it| it.revision < revision));
    assert_eq!(
        client(0).members().unwrap().iter().map(|it| it.is_learner).collect::<Vec<_>>(),
        [false; 3]
    );
    let hash = |index| {
        client(index).catch_up();
        client(index).hash_kv(revision).unwrap()
    };
    assert_eq!([hash(1), hash(2)], [hash(0); 2]);
}

fn copies_aside(staging: &Staging, index: usize) -> usize {
    let plans = std::fs::read_dir(&staging.cluster.nodes[index].directory).unwrap().flatten();
    plans
        .filter(|it| {
            it.path().join("member/snap/db").exists() && it.path().join("member/wal").exists()
        })
        .count()
}

#[test]
fn a_replacement_survives_a_kill_after_each_step() {
    if !tools::has_etcd37() {
        return;
    }
    let staging = Staging::start(Machine::new(), Engine::Etcd37, &[]);
    let (leader, load) = (staging.cluster.leader(), Load::steady(&staging.cluster.endpoints()));
    assert_eq!(
        step_by_step(&staging, &format!("replace n{} --write", leader + 1), || load.wait_for(3)),
        8
    );
    assert_whole(&staging, load);
    assert_eq!(copies_aside(&staging, leader), 1);
}

#[test]
fn an_upgrade_survives_a_kill_after_each_step() {
    if !tools::are_there([Engine::Etcd34, Engine::Etcd35].map(Engine::program)) {
        return;
    }
    let staging = Staging::start(Machine::new(), Engine::Etcd34, &[]);
    let load = Load::steady(&staging.cluster.endpoints());
    let upgrade = format!("upgrade --write --to {}", Engine::Etcd35.program().unwrap().display());
    assert_eq!(step_by_step(&staging, &upgrade, || load.wait_for(3)), 5);
    assert_eq!(staging.column("version"), ["3.5.1"; 3]);
    assert_whole(&staging, load);
}

#[test]
fn a_recovery_survives_a_kill_after_each_step() {
    if !tools::has_etcd37() {
        return;
    }
    let mut staging = Staging::start(Machine::new(), Engine::Etcd37, &[]);
    // What the survivor acknowledges is in its log.
    let load = Load::steady(&staging.cluster.endpoints()[2..]);
    load.wait_for(20);
    staging.lose_two();
    assert_eq!(step_by_step(&staging, "recover --write --force", || {}), 9);
    assert_whole(&staging, load);
    assert_eq!(copies_aside(&staging, 2), 1);
}

#[test]
fn plans_that_the_previous_release_has_begun_are_finished() {
    let Some(previous) = tools::previous_release().filter(|_| tools::has_etcd37()) else { return };
    let mut machine = Machine::new();
    let today = std::mem::replace(&mut machine.program, previous.clone());
    let mut staging = Staging::start(machine, Engine::Etcd37, &[]);
    let load = Load::steady(&staging.cluster.endpoints()[2..]);
    load.wait_for(20);
    staging.lose_two();
    for (words, step) in
        [("recover --write --force", "✓ copy the data"), ("replace n1 --write", "✓ remove n1")]
    {
        staging.machine.program = previous.clone();
        assert!(staging.crash(words, |line| line.starts_with(step)));
        staging.machine.program = today.clone();
        staging.says(0, words, "resuming at step");
    }
    assert_whole(&staging, load);
}
