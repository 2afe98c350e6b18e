//! A network between members that drops all bytes for a while and keeps connections open.
//!
//! Users notice how long the first linearizable read takes after such a fault. The test asserts
//! what makes it fast, without a clock; `measure` prints the time.

use std::time::{Duration, Instant};

use crate::support::blackhole::Blackhole;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use tokio::task::JoinSet;

/// A cluster whose members reach each other through proxies.
struct Rig {
    cluster: Cluster,
    proxies: Vec<Blackhole>,
}

impl Rig {
    fn start(engine: Engine, count: usize, tls: bool) -> Rig {
        let mut cluster = Cluster::prepare(engine, count, &[]);
        let mut proxies = Vec::new();
        for node in &mut cluster.nodes {
            if tls {
                node.encrypt_peers();
            }
            let proxy = Blackhole::start(node.peer_port());
            node.advertise_peer_port(proxy.port());
            proxies.push(proxy);
        }
        cluster.introduce();
        for index in 0..count {
            cluster.spawn(index);
        }
        for node in &mut cluster.nodes {
            node.wait_healthy();
        }
        Rig { cluster, proxies }
    }
}

#[test]
fn a_hanging_handshake_does_not_delay_the_next_one() {
    let rig = Rig::start(Engine::Ours, 2, true);
    let leader = rig.cluster.leader();
    let proxy = &rig.proxies[leader];
    proxy.drop_bytes(true);
    // There is one other member, so there is one link. Its handshakes hang.
    eventually("a second connection while the first is open", || match proxy.begun_in_vain() {
        0 | 1 => Err("one at a time".to_owned()),
        _ => Ok(()),
    });
    proxy.drop_bytes(false);
    eventually("a linearizable read", || Ok(rig.cluster.client(leader).get("k", false)?));
}

/// Interval between two reads.
const READ_EVERY: Duration = Duration::from_millis(10);

/// The time until a linearizable read is answered that begins now or later.
fn time_to_read(cluster: &Cluster, index: usize) -> Duration {
    let client = cluster.client(index);
    let began = Instant::now();
    client.block_on(async {
        let mut reads = JoinSet::new();
        let mut next = tokio::time::interval(READ_EVERY);
        loop {
            tokio::select! {
                Some(answer) = reads.join_next() => if let Ok(Ok(_)) = answer { break },
                _ = next.tick() => {
                    let mut keys = KvClient::new(client.channel());
                    let request = RangeRequest { key: "k".into(), ..Default::default() };
                    reads.spawn(async move { keys.range(request).await });
                }
            }
        }
    });
    began.elapsed()
}

/// Prints how long the first linearizable read of a leader takes after its peer port was cut off.
/// `ETCD_TUI_PROGRAM` names an optimised build, `ETCD_TUI_ETCD37_DIR` an etcd to compare with.
#[test(Measurement)]
fn measure() {
    let engines = [Engine::Ours, Engine::Etcd37].into_iter().filter(|it| it.program().is_ok());
    for engine in engines {
        for tls in [false, true] {
            let rig = Rig::start(engine, 3, tls);
            for seconds in [1, 3, 5, 8] {
                let leader = rig.cluster.leader();
                rig.proxies[leader].drop_bytes(true);
                std::thread::sleep(Duration::from_secs(seconds));
                rig.proxies[leader].drop_bytes(false);
                let took = time_to_read(&rig.cluster, leader);
                println!("{engine}, TLS {tls}, cut of {seconds} s: {} ms", took.as_millis());
                // The next fault meets links that have been up for a while.
                std::thread::sleep(Duration::from_secs(6));
            }
        }
    }
}
