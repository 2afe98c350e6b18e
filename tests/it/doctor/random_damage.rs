//! Seeded damage to a directory of real etcd, judged against the keys that it served. `DAMAGE_SEED`
//! chooses other damage.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use node::backup::examination::{MemberFiles, Unconfirmed};
use node::backup::rebuild::{Rebuilt, rebuild};
use node::backup::salvage::{Evidence, salvage};
use node::backup::{Error, Progress, rows};
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, kv_client::KvClient};
use proto::mvccpb::KeyValue;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

use super::salvage::Lone;
use super::{is_there, text};
use crate::support::etcdctl::Etcdctl;
use crate::support::tools::{Ctl, Engine};

const ROUNDS: usize = 150;
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

fn write(lone: &Lone, dice: &mut StdRng, count: usize) {
    let client = lone.cluster.client(0);
    for _ in 0..count {
        let key = format!("k{}", dice.random_range(0..40));
        if dice.random_bool(0.1) {
            let request = DeleteRangeRequest { key: key.into(), ..Default::default() };
            client.wait(KvClient::new(client.channel()).delete_range(request)).unwrap();
        } else {
            client
                .put(
                    &key,
                    &format!("{:016x}", dice.random::<u64>()).repeat(dice.random_range(5..120)),
                )
                .unwrap();
        }
    }
}

/// Returns what it has done.
fn damage(bytes: &mut Vec<u8>, used: usize, dice: &mut StdRng) -> String {
    let (at, kind) = (dice.random_range(0..used), dice.random_range(0..7));
    let mut zero = |at: usize, size: usize| {
        bytes.iter_mut().skip(at / size * size).take(size).for_each(|byte| *byte = 0)
    };
    match kind {
        0 | 1 => zero(at, 512),
        2 | 3 => zero(at, 4096),
        4 => zero(0, 8192),
        5 => bytes.truncate(at / 4096 * 4096),
        _ => bytes.iter_mut().skip(at).take(24).for_each(|byte| *byte = dice.random()),
    }
    format!("kind {kind} at {at} of {used}")
}

/// The keys that differ, except for those that the result names as unconfirmed.
fn wrong_keys(mut result: Rebuilt, served: &[KeyValue], file: &Path) -> Vec<bytes::Bytes> {
    let (mut bytes, mut found, progress) = (Vec::new(), BTreeMap::new(), &Progress::default());
    result.write(&mut bytes, progress).unwrap();
    fs::write(file, bytes).unwrap();
    rows::read::<Error>(file, progress, &mut |row| {
        if row.is_deletion {
            found.remove(&row.pair.key)
        } else {
            found.insert(row.pair.key.clone(), row.pair)
        };
        Ok(())
    })
    .unwrap();
    let is_named = |pair: &KeyValue| {
        result.findings.unconfirmed.iter().any(
            |part| matches!(part, Unconfirmed::Keys { until, .. } if pair.mod_revision <= *until),
        )
    };
    let mut wrong = Vec::new();
    for pair in served {
        if found
            .remove(&pair.key)
            .is_none_or(|other| other.value != pair.value && !is_named(&other))
        {
            wrong.push(pair.key.clone());
        }
    }
    wrong.into_iter().chain(found.into_keys()).collect()
}

fn no_wrong_result_is_called_complete(lone: &mut Lone, dice: &mut StdRng) {
    let served = lone.keys();
    lone.cluster.nodes[0].stop();
    let member = MemberFiles {
        wal: lone.directory.join("member/wal"),
        snap: lone.directory.join("member/snap"),
    };
    let paths = [member.snap.join("db"), member.wal.join(SEGMENT)];
    // Without most of the zeros that etcd has allocated.
    let whole = paths
        .each_ref()
        .map(|path| fs::read(path).unwrap().into_iter().take(640 << 10).collect::<Vec<u8>>());
    let used = whole.each_ref().map(|bytes| bytes.iter().rposition(|byte| *byte != 0).unwrap());
    let (mut complete, progress, out) = (0, &Progress::default(), lone.path("out.db"));
    for round in (0..=ROUNDS).rev() {
        let (mut files, mut done) = (whole.clone(), Vec::new());
        for _ in 0..round.min(dice.random_range(1..=2)) {
            let file = dice.random_range(0..2);
            // A log whose last page is zeros looks like one that ended there.
            done.push((file, damage(&mut files[file], used[file] - file * 8192, dice)));
        }
        paths.iter().zip(files).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        let exported = rebuild(&paths[0], Some(&member), progress)
            .ok()
            .filter(|result| result.tail.gap.is_none() && result.findings.flaws.is_empty());
        let salvaged = salvage(&paths[0], Evidence::Log(&member), progress)
            .ok()
            .filter(|(_, losses)| losses.is_empty());
        assert!(round > 0 || exported.is_some() && salvaged.is_some(), "the intact directory");
        complete += usize::from(salvaged.is_some());
        for (how, result) in [("export", exported), ("salvage", salvaged.map(|(result, _)| result))]
        {
            let wrong = result.map(|result| wrong_keys(result, &served, &out)).unwrap_or_default();
            assert!(wrong.is_empty(), "{how} after {done:?}: {wrong:?}");
        }
    }
    assert!(complete > ROUNDS / 5, "only {complete} results are complete");
}

#[test]
fn a_result_without_losses_has_the_keys_that_etcd_served() {
    if !is_there(Engine::Etcd37) {
        return;
    }
    let dice = &mut StdRng::seed_from_u64(crate::support::seed("DAMAGE_SEED").unwrap_or(1));
    let mut lone = Lone::start(Engine::Etcd37);
    write(&lone, dice, 80);
    no_wrong_result_is_called_complete(&mut lone, dice);
    // After a restore, the log does not go back to the first write.
    lone.restore(Engine::Etcd37, &lone.path("out.db"));
    write(&lone, dice, 50);
    let client = lone.cluster.client(0);
    let revision = client.put("k0", "compacted").unwrap() - 10;
    client
        .wait(
            KvClient::new(client.channel()).compact(CompactionRequest { revision, physical: true }),
        )
        .unwrap();
    drop(client);
    write(&lone, dice, 50);
    no_wrong_result_is_called_complete(&mut lone, dice);
}

#[test]
fn doctor_status_and_export_agree_on_a_changed_value_and_an_empty_segment() {
    if !is_there(Engine::Etcd35) {
        return;
    }
    let mut lone = Lone::start(Engine::Etcd35);
    lone.write(0..30);
    lone.cluster.nodes[0].stop();
    let (directory, database) = (text(&lone.directory), lone.directory.join("member/snap/db"));
    let all_say = |cause: &str| {
        let (code, doctor) = lone.machine.run(&["doctor", directory]);
        assert!(
            code == 3 && doctor.contains(cause) && !doctor.contains("does not start"),
            "{doctor}"
        );
        assert!(lone.machine.fails(1, &["snapshot", "status", directory]).contains(cause));
        assert!(
            lone.machine
                .fails(
                    1,
                    &["snapshot", "export", text(&lone.path("x.db")), "--data-dir", directory]
                )
                .contains(cause)
        );
    };
    let (name, mut bytes) = ("0000000000000001-0000000000001000.wal", fs::read(&database).unwrap());
    let segment = lone.directory.join("member/wal").join(name);
    fs::write(&segment, "").unwrap();
    all_say(name);
    fs::remove_file(segment).unwrap();
    while let Some(at) = bytes.windows(9).take(1 << 20).position(|part| part == b"value-20-") {
        bytes[at] = b'V';
    }
    fs::write(database, bytes).unwrap();
    all_say("differs from the log in 1 record");
    assert!(
        lone.machine
            .ok(&["get", "k20", "--snapshot", directory, "--salvage"])
            .contains("value-20-")
    );
}

#[test]
fn refused_writes_are_no_damage_and_lost_ones_are() {
    if !is_there(Engine::Etcd37) {
        return;
    }
    let mut lone = Lone::start(Engine::Etcd37);
    let ctl = Etcdctl::new(Ctl::V35, &lone.cluster.endpoints());
    let keys = ["a", "b", "c", "d", "e", "f"];
    let _ = keys.map(|key| ctl.ok(&["put", key, "old"]));
    ctl.ok(&["snapshot", "save", text(&lone.path("old.db"))]);
    lone.cluster.nodes[0].stop();
    lone.restore(Engine::Etcd37, &lone.path("old.db"));
    for key in &keys[..5] {
        ctl.run_with(&["txn"], format!("mod(\"{key}\") = \"1\"\n\nput {key} old\n\n\n").as_bytes())
            .ok();
    }
    ctl.ok(&["put", "f", "new"]);
    lone.cluster.nodes[0].stop();
    let directory = lone.directory.clone();
    lone.machine.ok(&["doctor", text(&directory)]);

    // The database gets the index of a deletion, and not its record.
    let (path, marker) = (directory.join("member/snap/db"), b"consistent_index");
    for deletion in [&["del", "a"][..], &["del", "b", "--prefix"]] {
        let mut stale = fs::read(&path).unwrap();
        lone.cluster.restart(0);
        ctl.ok(deletion);
        let index = lone.cluster.client(0).status().unwrap().raft_index;
        lone.cluster.nodes[0].stop();
        let whole = fs::read(&path).unwrap();
        for at in 0..stale.len().min(1 << 20) {
            if stale[at..].starts_with(marker) {
                stale[at + marker.len()..][..8].copy_from_slice(&index.to_be_bytes());
            }
        }
        fs::write(&path, stale).unwrap();
        let (code, said) = lone.machine.run(&["doctor", text(&directory)]);
        assert!(code == 3 && said.contains("lacks its write"), "{said}");
        fs::write(&path, whole).unwrap();
    }
}
