//! Guarantees of a cluster while its processes are killed, paused and replaced.
//!
//! Each scenario ends with three checks: writes succeed, no acknowledged write is missing or
//! changed, and all members have the same hash of the key space. Scenarios that apply to etcd also
//! run on etcd 3.4, which tests the scenario itself. They do not run on 3.5.1, which sometimes
//! loses writes on one member when it is killed under load (etcd issue 13766).

use crate::support::client::{Client, Member, Refusal};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::load::{self, Ack, Load};
use crate::support::tools::{self, Engine};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use tokio_stream::StreamExt as _;

/// Number of acknowledged writes that shows that writes succeed.
const SOME: usize = 200;

const WRITERS: usize = 8;

/// Timeout of a client whose member is stalled.
const GIVE_UP: std::time::Duration = std::time::Duration::from_millis(50);

fn on_etcd(scenario: fn(Engine)) {
    if tools::are_there([Engine::Etcd34.program()]) {
        scenario(Engine::Etcd34);
    }
}

/// Creates two tests for each scenario: one with our node, one with etcd.
macro_rules! on_ours_and_etcd {
    ($($scenario:ident),+ $(,)?) => {
        mod ours {
            $(#[test] fn $scenario() { super::$scenario(super::Engine::Ours); })+
        }
        mod etcd {
            $(#[test(Reference)] fn $scenario() { super::on_etcd(super::$scenario); })+
        }
    };
}

on_ours_and_etcd!(
    the_check_detects_every_kind_of_loss,
    the_leader_is_killed_under_load,
    all_are_killed_under_load,
    every_node_in_turn_is_killed_under_load,
    the_majority_is_down,
    a_dead_member_is_replaced,
    three_grow_to_five_through_learners,
    a_removed_member_stays_out,
    a_connection_outlives_a_stall,
    a_member_that_catches_up_applies_a_transaction_that_reads_the_past,
);

fn range_at(revision: i64) -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), revision, serializable: true, ..Default::default() }
}

/// Reads `k` at `revision` and writes it, in one transaction. Returns the revision that it read.
fn read_and_write(client: &Client, revision: i64) -> Result<i64, Refusal> {
    use pb::request_op::Request::{RequestPut, RequestRange};
    let put = pb::PutRequest { key: "k".into(), value: "txn".into(), ..Default::default() };
    let ops = [RequestRange(range_at(revision)), RequestPut(put)];
    let success = ops.map(|op| pb::RequestOp { request: Some(op) }).into();
    let request = pb::TxnRequest { success, ..Default::default() };
    match client.wait(KvClient::new(client.channel()).txn(request))?.responses.remove(0).response {
        Some(pb::response_op::Response::ResponseRange(range)) => Ok(range.kvs[0].mod_revision),
        other => panic!("{other:?}"),
    }
}

/// Such a member applies the entries together, so the old version is not in its store yet.
fn a_member_that_catches_up_applies_a_transaction_that_reads_the_past(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let (client, follower) = (cluster.client(cluster.leader()), cluster.follower());
    cluster.nodes[follower].kill();
    let old = client.put("k", "1").unwrap();
    client.put("k", "2").unwrap();
    assert_eq!(read_and_write(&client, old), Ok(old));
    cluster.restart(follower);
    cluster.catch_up();
    assert_eq!(cluster.client(follower).get("k", true).unwrap().unwrap(), "txn");
}

/// The deletions are small entries with large events, which overflow the watcher's outbox.
#[test]
fn a_watcher_on_a_lagging_member_skips_no_event_before_a_compaction() {
    let cluster = Cluster::start(Engine::Ours, 3, &[]);
    let (leader, lagging) = (cluster.client(cluster.leader()), cluster.follower());
    let (keys, value) = ((0..12).map(|n| format!("k{n}")), "v".repeat(1 << 20));
    keys.clone().for_each(|key| _ = leader.put(&key, &value).unwrap());
    let client = cluster.client(lagging);
    client.catch_up();
    let (key, range_end) = ("a".into(), "z".into());
    // The events of the puts fill the connection.
    let (mut seen, start_revision) = (1, 2);
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut watch = WatchClient::new(client.channel()).max_decoding_message_size(usize::MAX);
    let mut answers = client.wait(watch.watch(requests)).unwrap();
    let mut next = || client.block_on(answers.message()).unwrap().unwrap();
    assert!(next().created);
    eventually("the watcher is synced", || {
        let (_, page) = cluster.nodes[lagging].http("/metrics")?;
        page.contains("slow_watcher_total 0").then_some(()).ok_or(page)
    });

    cluster.nodes[lagging].pause();
    let mut kv = KvClient::new(leader.channel());
    for key in keys {
        leader
            .wait(kv.delete_range(pb::DeleteRangeRequest { key: key.into(), ..Default::default() }))
            .unwrap();
    }
    let revision = leader.put("y", "").unwrap();
    leader.wait(kv.compact(pb::CompactionRequest { revision, physical: false })).unwrap();
    leader.put("y", "").unwrap();
    cluster.nodes[lagging].resume();
    client.catch_up();
    client
        .wait(MaintenanceClient::new(client.channel()).defragment(pb::DefragmentRequest {}))
        .unwrap();
    while seen < revision {
        let answer = next();
        if answer.canceled {
            return assert_eq!(answer.compact_revision, revision);
        }
        for event in answer.events {
            seen += 1;
            assert_eq!(event.kv.unwrap().mod_revision, seen);
        }
    }
}

/// etcd's manual leaves NOSPACE by these calls, and does not wait for the compaction.
#[test]
fn a_defragmentation_frees_what_the_compaction_before_it_removes() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let (client, value) = (cluster.client(0), "v".repeat(1 << 20));
    let revision = (0..40).map(|_| client.put("k", &value).unwrap()).max().unwrap();
    let compaction = pb::CompactionRequest { revision, physical: false };
    client.wait(KvClient::new(client.channel()).compact(compaction)).unwrap();
    client
        .wait(MaintenanceClient::new(client.channel()).defragment(pb::DefragmentRequest {}))
        .unwrap();
    assert_eq!(client.status().unwrap().db_size >> 20, 1);
}

/// Every revision changes `k`, and the clients ask for those that are being applied.
#[test]
fn a_revision_can_be_read_and_hashed_as_soon_as_it_exists() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let check = |found: Result<i64, Refusal>, revision: i64| match found {
        Err(refusal) if refusal.code == tonic::Code::OutOfRange => {}
        found => assert_eq!(found, Ok(revision)),
    };
    let run = |client: Client| {
        for ahead in (0..6).cycle().take(90) {
            let next = client.put("k", "v").unwrap() + ahead;
            check(read_and_write(&client, next), next);
            check(client.range(range_at(next + 4)).map(|it| it.kvs[0].mod_revision), next + 4);
            let mut maintenance = MaintenanceClient::new(client.channel());
            let now = client.wait(maintenance.hash_kv(pb::HashKvRequest::default())).unwrap();
            assert_eq!(client.hash_kv(now.hash_revision).unwrap().0, now.hash);
        }
    };
    std::thread::scope(|scope| {
        for client in (0..WRITERS).map(|_| cluster.client(0)) {
            scope.spawn(move || run(client));
        }
    });
}

/// A member that was paused receives requests whose clients have given up. It must not treat them
/// as an attack: the other calls on the connection continue.
fn a_connection_outlives_a_stall(engine: Engine) {
    let cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    client.put("a", "1").unwrap();
    client.block_on(async {
        let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The stream of requests stays open.
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut watch = WatchClient::new(client.channel()).watch(requests).await.unwrap();
        assert!(watch.get_mut().message().await.unwrap().unwrap().created);
        cluster.nodes[0].pause();
        let mut given_up = tokio::task::JoinSet::new();
        for _ in 0..100 {
            let mut keys = KvClient::new(client.channel());
            let get = async move { keys.range(pb::RangeRequest::default()).await };
            given_up.spawn(tokio::time::timeout(GIVE_UP, get));
        }
        assert!(given_up.join_all().await.iter().all(Result::is_err));
        cluster.nodes[0].resume();
        let put = pb::PutRequest { key: "a".into(), value: "2".into(), ..Default::default() };
        KvClient::new(client.channel()).put(put).await.unwrap();
        let seen = watch.get_mut().message().await.unwrap().unwrap();
        assert_eq!(seen.events[0].kv.as_ref().unwrap().value, "2");
    });
}

/// Asserts that every running member has every acknowledged write, and that all hashes are equal.
#[track_caller]
fn assert_intact(cluster: &Cluster, acks: &[Ack]) {
    assert!(!acks.is_empty(), "nothing was written, so nothing was tested");
    let running = cluster.running();
    for index in &running {
        load::assert_kept(&cluster.client(*index), acks);
    }
    assert_equal_hashes(cluster, &running);
}

/// Fetches the hash of a revision that all members have reached.
fn assert_equal_hashes(cluster: &Cluster, members: &[usize]) {
    let hashes = eventually("hashes at one revision", || {
        let revision = cluster.client(members[0]).put("end of the test", "")?;
        members
            .iter()
            .map(|index| Ok(cluster.client(*index).hash_kv(revision)?))
            .collect::<Result<Vec<(u32, i64)>, String>>()
    });
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "hashes differ: {hashes:x?}");
}

/// The check must detect each kind of loss.
fn the_check_detects_every_kind_of_loss(engine: Engine) {
    let cluster = Cluster::start(engine, 1, &[]);
    let load = Load::start(&cluster.endpoints(), 2);
    load.wait_for(20);
    let acks = load.stop();
    let client = cluster.client(0);
    load::assert_kept(&client, &acks);
    let last = acks.last().expect("a write").clone();
    let forged = [
        Ack { key: format!("{}-lost", last.key), ..last.clone() },
        Ack { value: "changed".into(), ..last.clone() },
        Ack { revision: last.revision - 1, ..last.clone() },
        last.clone(),
    ];
    for ack in forged {
        let told: Vec<Ack> = acks.iter().cloned().chain([ack.clone()]).collect();
        assert!(load::loss(&client, &told).is_some(), "{ack:?} was not noticed");
    }
}

fn the_leader_is_killed_under_load(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    load.wait_for(SOME);
    assert_ne!(cluster.leader(), leader, "another leads now");
    cluster.restart(leader);
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

fn all_are_killed_under_load(engine: Engine) {
    // Snapshots are made and the log is truncated meanwhile.
    let flags = ["--snapshot-count=300", "--max-request-bytes=100000"];
    let mut cluster = Cluster::start(engine, 3, &flags);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    for _ in 0..2 {
        load.wait_for(2 * SOME);
        for index in 0..3 {
            cluster.nodes[index].kill();
        }
        for index in 0..3 {
            cluster.spawn(index);
        }
        for node in &mut cluster.nodes {
            node.wait_healthy();
        }
    }
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

fn every_node_in_turn_is_killed_under_load(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &["--snapshot-count=200"]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    for index in 0..3 {
        load.wait_for(SOME);
        cluster.nodes[index].kill();
        load.wait_for(SOME);
        cluster.restart(index);
    }
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

fn the_majority_is_down(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let acks = load.stop();
    let left = cluster.follower();
    load::assert_kept(&cluster.client(left), &acks);
    let down: Vec<usize> = (0..3).filter(|index| *index != left).collect();
    for index in &down {
        cluster.nodes[*index].kill();
    }
    let survivor = cluster.client(left);
    let known = &acks[0];
    for refused in
        [survivor.put("refused", "x").map(drop), survivor.get(&known.key, false).map(drop)]
    {
        let refusal = refused.expect_err("no quorum, no answer");
        assert_eq!(refusal.code, tonic::Code::Unavailable, "{refusal:?}");
        let texts = ["etcdserver: request timed out", "etcdserver: no leader"];
        assert!(texts.iter().any(|text| refusal.text.starts_with(text)), "{refusal:?}");
    }
    assert_eq!(survivor.get(&known.key, true), Ok(Some(known.value.clone())));
    let (status, body) = cluster.nodes[left].http("/health").expect("an answer");
    assert!(status == 503 && body.contains("\"false\""), "{status} {body}");
    for index in down {
        cluster.restart(index);
    }
    cluster.nodes[left].wait_healthy();
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let mut all = acks;
    all.extend(load.stop());
    assert_intact(&cluster, &all);
}

/// The value of `--initial-cluster` for a new member `name`.
fn initial_cluster(members: &[Member], name: &str) -> Vec<(String, String)> {
    let name_of = |member: &Member| match member.name.as_str() {
        "" => name.to_string(),
        known => known.to_string(),
    };
    members.iter().map(|member| (name_of(member), member.peer_url.clone())).collect()
}

/// Repeats a membership change until the cluster has been healthy for long enough to accept it.
fn changed<T>(what: &str, change: impl Fn() -> Result<T, crate::support::client::Refusal>) -> T {
    eventually(what, || Ok(change()?))
}

/// Adds a node as a learner, starts it and promotes it once it has caught up.
fn grow_by_one(cluster: &mut Cluster, client: &Client) -> usize {
    let index = cluster.add_node();
    let url = cluster.nodes[index].peer_url();
    let members = changed("a learner to be added", || client.add_member(&url, true));
    let learner = members.iter().find(|member| member.peer_url == url).expect("the learner").id;
    let name = cluster.nodes[index].name.clone();
    cluster.catch_up();
    cluster.join(index, &initial_cluster(&members, &name));
    eventually("the learner to be promoted", || {
        // Only the leader knows the progress of the learner; other members of etcd forward the
        // request.
        Ok(client.promote_member(learner)?)
    });
    cluster.nodes[index].wait_healthy();
    index
}

fn a_dead_member_is_replaced(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &["--snapshot-count=200"]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(2 * SOME);
    let dead = cluster.follower();
    let (id, _) = cluster.client(dead).leader().expect("a status");
    cluster.nodes[dead].kill();
    let client = cluster.client(cluster.leader());
    // The dead member is removed before the new one is added, so that a member that does not run
    // never increases the quorum.
    changed("the dead member to be removed", || client.remove_member(id));
    let index = cluster.add_node();
    let url = cluster.nodes[index].peer_url();
    let members = changed("a new member to be added", || client.add_member(&url, false));
    assert_eq!(members.len(), 3);
    let name = cluster.nodes[index].name.clone();
    cluster.catch_up();
    cluster.join(index, &initial_cluster(&members, &name));
    cluster.nodes[index].wait_healthy();
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

fn three_grow_to_five_through_learners(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &["--snapshot-count=200"]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(2 * SOME);
    for _ in 0..2 {
        let client = cluster.client(cluster.leader());
        grow_by_one(&mut cluster, &client);
    }
    cluster.catch_up();
    let members = cluster.client(0).members().expect("a list");
    assert_eq!(members.iter().filter(|member| !member.is_learner).count(), 5, "{members:?}");
    // Five members tolerate the loss of two, also if one of them is the leader.
    let leader = cluster.leader();
    cluster.nodes[leader].kill();
    let follower = cluster.follower();
    cluster.nodes[follower].kill();
    load.wait_for(SOME);
    cluster.restart(leader);
    cluster.restart(follower);
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

fn a_removed_member_stays_out(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let removed = cluster.follower();
    let (id, _) = cluster.client(removed).leader().expect("a status");
    let client = cluster.client(cluster.leader());
    changed("the member to be removed", || client.remove_member(id));
    cluster.nodes[removed].wait_exit();
    // Started again on its old data, it must not serve, and must log the reason.
    cluster.spawn(removed);
    let status = cluster.nodes[removed].wait_exit();
    let log = cluster.nodes[removed].log();
    assert!(log.contains("removed"), "{log}");
    if engine == Engine::Ours {
        assert_eq!(status.code(), Some(1));
    }
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

#[test]
fn the_last_voter_serves_after_a_kill_whichever_member_was_removed() {
    for removes_leader in [false, true] {
        let mut cluster = Cluster::start(Engine::Ours, 2, &["--strict-reconfig-check=false"]);
        let removed = if removes_leader { cluster.leader() } else { cluster.follower() };
        let client = cluster.client(removed);
        client.remove_member(client.leader().unwrap().0).unwrap();
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        cluster.restart(1 - removed);
        assert_eq!(cluster.client(1 - removed).members().unwrap().len(), 1);
    }
}

#[test]
fn a_member_follows_a_leader_that_was_added_while_it_was_down() {
    let flags =
        ["--strict-reconfig-check=false", "--snapshot-count=20", "--snapshot-catchup-entries=10"];
    let mut cluster = Cluster::start(Engine::Ours, 3, &flags);
    let absent = cluster.follower();
    cluster.nodes[absent].kill();
    let client = cluster.client(cluster.leader());
    let added = grow_by_one(&mut cluster, &client);
    let (target_id, _) = cluster.client(added).leader().unwrap();
    eventually("the added member to lead", || {
        let leader = cluster.client(cluster.leader());
        let mut maintenance = pb::maintenance_client::MaintenanceClient::new(leader.channel());
        Ok(leader.wait(maintenance.move_leader(pb::MoveLeaderRequest { target_id }))?)
    });
    (0..100).for_each(|number| _ = client.put("key", &number.to_string()).unwrap());
    cluster.restart(absent);
    assert_eq!(cluster.client(absent).get("key", false).unwrap().as_deref(), Some("99"));
    assert_eq!(cluster.leader(), added);
}

#[test]
fn members_dial_the_peer_url_of_an_update_without_a_restart() {
    let cluster = Cluster::start(Engine::Ours, 3, &[]);
    let (id, _) = cluster.client(cluster.follower()).leader().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let client = cluster.client(cluster.leader());
    let mut members = pb::cluster_client::ClusterClient::new(client.channel());
    let peer_ur_ls = vec![format!("http://{}", listener.local_addr().unwrap())];
    client.wait(members.member_update(pb::MemberUpdateRequest { id, peer_ur_ls })).unwrap();
    eventually("a connection to the new URL", || listener.accept().map_err(|it| it.to_string()));
}

/// The directory of the applied state is a cache and may be deleted while a node is down.
#[test]
fn a_wiped_state_directory_is_rebuilt() {
    let flags = ["--snapshot-count=200"];
    let mut cluster = Cluster::start(Engine::Ours, 3, &flags);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    for index in 0..3 {
        load.wait_for(2 * SOME);
        cluster.nodes[index].kill();
        let state = cluster.nodes[index].directory.join("member/state");
        assert!(state.is_dir(), "{} is where the state is", state.display());
        std::fs::remove_dir_all(&state).expect("a wiped state directory");
        cluster.restart(index);
    }
    load.wait_for(SOME);
    assert_intact(&cluster, &load.stop());
}

/// The members cannot copy the state from each other; each one rebuilds it from its log and
/// snapshots.
#[test]
fn all_state_directories_wiped_at_once_are_rebuilt() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &["--snapshot-count=200"]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(4 * SOME);
    let acks = load.stop();
    for node in &mut cluster.nodes {
        node.kill();
        std::fs::remove_dir_all(node.directory.join("member/state")).expect("a wiped directory");
    }
    for index in 0..3 {
        cluster.spawn(index);
    }
    for node in &mut cluster.nodes {
        node.wait_healthy();
    }
    assert_intact(&cluster, &acks);
}

#[test]
fn a_second_process_on_a_data_directory_is_refused() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    // A process with the same directory and name, but with different ports.
    let ports: Vec<_> = (0..2).map(|_| crate::support::ports::reserve()).collect();
    let (client, peer) = (
        format!("http://127.0.0.1:{}", ports[0].number),
        format!("http://127.0.0.1:{}", ports[1].number),
    );
    let output = cluster
        .command(0)
        .arg(format!("--listen-client-urls={client}"))
        .arg(format!("--advertise-client-urls={client}"))
        .arg(format!("--listen-peer-urls={peer}"))
        .output()
        .expect("a second process");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains(&cluster.nodes[0].pid().to_string()), "it names the holder: {said}");
    // The first process is not affected.
    assert_eq!(cluster.client(0).put("k", "v"), Ok(2));
}

#[test]
fn sigterm_hands_leadership_over_and_ends_with_success() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &[]);
    let load = Load::start(&cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let leader = cluster.leader();
    let status = cluster.nodes[leader].stop();
    assert_eq!(status.code(), Some(0), "{}", cluster.nodes[leader].log());
    load.wait_for(SOME);
    cluster.restart(leader);
    assert_intact(&cluster, &load.stop());
}

/// Any web page can make a browser send such a request.
/// Three members of which only the last still runs, with this election timeout. It has noticed the
/// end of the leader, whose index is returned.
fn a_lone_follower(election_ms: u32) -> (Cluster, usize) {
    let mut cluster = Cluster::prepare(Engine::Ours, 3, &[]);
    cluster.nodes[2].flags.push(format!("--election-timeout={election_ms}"));
    cluster.nodes[2].flags.push("--initial-election-tick-advance=false".into());
    (0..3).for_each(|index| cluster.spawn(index));
    cluster.nodes.iter_mut().for_each(|node| node.wait_healthy());
    // On a busy machine the last may have been elected. A leader that is stopped hands over.
    while cluster.leader() == 2 {
        cluster.nodes[2].stop();
        cluster.restart(2);
    }
    // With an entry on its way, the leader could return with a shorter log, and lose the election.
    cluster.wait_for_version();
    cluster.catch_up();
    let leader = cluster.leader();
    cluster.nodes[1 - leader].kill();
    cluster.nodes[leader].kill();
    eventually("a member without a leader", || match cluster.client(2).leader()? {
        (_, 0) => Ok(()),
        (_, leader) => Err(format!("it follows {leader:x}")),
    });
    (cluster, leader)
}

/// Opens a watch stream as `etcdctl watch` does.
async fn watch_with_leader(channel: tonic::transport::Channel) -> Result<(), tonic::Status> {
    let create = RequestUnion::CreateRequest(Default::default());
    let create = tokio_stream::once(pb::WatchRequest { request_union: Some(create) });
    let mut request = tonic::Request::new(create.chain(tokio_stream::pending()));
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    WatchClient::new(channel).watch(request).await.map(drop)
}

#[test]
fn a_call_that_requires_a_leader_waits_for_the_fast_failover() {
    let (mut cluster, leader) = a_lone_follower(50_000);
    let client = cluster.client(2);
    let mut watch = Box::pin(watch_with_leader(client.channel()));
    let early = client.block_on(async { tokio::time::timeout(10 * GIVE_UP, &mut watch).await });
    assert!(early.is_err(), "it did not wait: {early:?}");
    cluster.spawn(leader);
    client.block_on(watch).unwrap();
}

#[test]
fn a_call_that_requires_a_leader_is_refused_if_the_fast_failover_finds_none() {
    let (cluster, _) = a_lone_follower(2000);
    let client = cluster.client(2);
    let refusal = client.block_on(watch_with_leader(client.channel())).unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: no leader");
}

#[test]
fn the_peer_service_is_not_served_over_http1() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let answer = crate::support::http::request(
        cluster.nodes[0].peer_port(),
        "GET",
        "/etcdtuipeer.Peer/Members",
        "",
    );
    assert_eq!(answer.unwrap().0, 404);
}
