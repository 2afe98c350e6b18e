//! Members of the previous release and of this one form one cluster, through a whole rolling upgrade.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use serde_json::json;

use crate::support::cluster::Cluster;
use crate::support::load::{self, Load};
use crate::support::tools::Engine;
use crate::support::{eventually, http};

const FLAGS: [&str; 3] =
    ["--snapshot-count=20", "--snapshot-catchup-entries=10", "--bcrypt-cost=4"];
/// More writes than the flags keep for a follower.
const MISSED: usize = 150;
const INSTALLS: &str = "applying snapshot";

/// Stops a member, and starts it with `program` so far behind that it catches up by a snapshot.
///
/// A leader keeps the log after its newest snapshot for a while, however short the flags want it.
/// So the member stays away again until the leader has cut the log.
fn restart_behind(cluster: &mut Cluster, load: &Load, index: usize, program: Option<&Path>) {
    let installs = |cluster: &Cluster| cluster.nodes[index].log().matches(INSTALLS).count();
    let before = installs(cluster);
    eventually("a snapshot", || {
        miss_changes(cluster, load, index, program);
        (installs(cluster) > before).then_some(()).ok_or("the log was enough".to_owned())
    });
    assert_equal_hashes(cluster);
}

/// The member misses keys, and a lease, a user and a v2 key with the number of the round.
fn miss_changes(cluster: &mut Cluster, load: &Load, index: usize, program: Option<&Path>) {
    static ROUNDS: AtomicI64 = AtomicI64::new(1);
    let round = ROUNDS.fetch_add(1, Ordering::Relaxed);
    cluster.nodes[index].stop();
    load.wait_for(10);
    let other = cluster.leader();
    let (client, url) = (cluster.client(other), cluster.nodes[other].client_url());
    let grant = LeaseGrantRequest { id: round, ttl: 3600 };
    client.wait(LeaseClient::new(client.channel()).lease_grant(grant)).unwrap();
    let user = json!({"name": format!("user{round}"), "password": "secret"}).to_string();
    assert_eq!(http::send(&url, "POST", "/v3/auth/user/add", &[], &user).status, 200);
    let key = format!("/v2/keys/round{round}");
    assert_eq!(http::send(&url, "PUT", &format!("{key}?value=x"), &[], "").status, 201);
    load.wait_for(MISSED);

    cluster.nodes[index].program = program.map(Path::to_owned);
    cluster.restart(index);
    let (client, url) = (cluster.client(index), cluster.nodes[index].client_url());
    client.catch_up();

    let ask = || LeaseTimeToLiveRequest { id: round, keys: false };
    let lease = eventually("the lease", || {
        Ok(client.wait(LeaseClient::new(client.channel()).lease_time_to_live(ask()))?)
    });
    assert_eq!(lease.granted_ttl, 3600);
    let users = http::send(&url, "POST", "/v3/auth/user/list", &[], "{}").json();
    assert_eq!(users["users"].as_array().unwrap().len() as i64, round, "{users}");
    assert_eq!(http::send(&url, "GET", &key, &[], "").json()["node"]["value"], "x");
}

/// The corruption check compares these hashes between members of both releases.
fn assert_equal_hashes(cluster: &Cluster) {
    let revision = eventually("a put", || Ok(cluster.client(0).put("mark", "")?));
    cluster.catch_up();
    let hash = |index| cluster.client(index).hash_kv(revision).unwrap();
    assert_eq!([hash(1), hash(2)], [hash(0); 2]);
}

#[test]
fn a_cluster_is_upgraded_under_load_with_snapshots_in_both_directions() {
    let Some(previous) = crate::upgrades::previous_release() else { return };
    let mut cluster = Cluster::prepare(Engine::Ours, 3, &FLAGS);
    for index in 0..3 {
        cluster.nodes[index].program = Some(previous.clone());
        cluster.spawn(index);
    }
    cluster.nodes.iter_mut().for_each(|node| node.wait_healthy());
    let load = Load::start(&cluster.endpoints(), 3);
    load.wait_for(30);

    // Both others are old, so an old leader sends the snapshot.
    restart_behind(&mut cluster, &load, 0, None);
    // Meanwhile one old and one new member are the quorum.
    restart_behind(&mut cluster, &load, 1, None);
    // Both others are new, so a new leader sends the snapshot to an old member.
    restart_behind(&mut cluster, &load, 2, Some(&previous));
    // The old member must be able to start from it, and is needed for the quorum again.
    cluster.nodes[2].kill();
    cluster.restart(2);
    restart_behind(&mut cluster, &load, 0, None);
    restart_behind(&mut cluster, &load, 2, None);

    let acknowledged = load.stop();
    (0..3).for_each(|index| load::assert_kept(&cluster.client(index), &acknowledged));
}
