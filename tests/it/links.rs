//! Faults of the links between members: our node and etcd, behind the same proxies.
//!
//! Clients write all the time. Each scenario ends with healed links; then every member must have
//! every acknowledged write, and all hashes must be equal. `ETCD_TUI_LINK_CYCLES` is the number of
//! random faults. A few are enough to detect a proxy that loses bytes, because members stop when
//! they detect that.

use std::time::Duration;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::load::{self, Load};
use crate::support::machine::Machine;
use crate::support::node::Node;
use crate::support::tools::{self, Engine};
use link_proxies::LinkProxies;
use protocol::LinkFault;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const WRITERS: usize = 4;
/// Number of acknowledged writes that shows that writes succeed.
const SOME: usize = 50;

/// Three members, each behind its own proxy.
struct Rig {
    cluster: Cluster,
    proxies: LinkProxies,
}

impl Rig {
    fn start(engine: Engine) -> Rig {
        Rig::start_with(engine, |_| {})
    }

    fn start_with(engine: Engine, prepare: impl Fn(&mut Node)) -> Rig {
        let flags: &[&str] = if engine == Engine::Ours { &[] } else { &["--pre-vote"] };
        let mut cluster = Cluster::prepare(engine, 3, flags);
        let proxies = LinkProxies::start().unwrap();
        for node in &mut cluster.nodes {
            proxies.open(&node.name, node.peer_port(), 0).unwrap();
            let port = proxies.proxy_port(&node.name).unwrap();
            node.go_through(engine, &format!("http://127.0.0.1:{port}"));
            prepare(node);
        }
        cluster.introduce();
        for index in 0..3 {
            cluster.spawn(index);
        }
        for node in &mut cluster.nodes {
            node.wait_healthy();
        }
        let rig = Rig { cluster, proxies };
        // Without traffic through the proxies, faults of links would have no effect.
        eventually("bytes on every link", || {
            let mut pairs = rig.pairs(|_, _| true).into_iter();
            match pairs.find(|(from, to)| !rig.proxies.has_seen(from, to)) {
                Some((from, to)) => Err(format!("nothing has gone from {from} to {to}")),
                None => Ok(()),
            }
        });
        rig
    }

    fn name(&self, index: usize) -> &str {
        &self.cluster.nodes[index].name
    }

    fn pairs(&self, wanted: impl Fn(&str, &str) -> bool) -> Vec<(String, String)> {
        let names = || self.cluster.nodes.iter().map(|node| node.name.clone());
        let pairs = names().flat_map(|from| names().map(move |to| (from.clone(), to)));
        pairs.filter(|(from, to)| from != to && wanted(from, to)).collect()
    }

    fn freeze(&self, wanted: impl Fn(&str, &str) -> bool) {
        self.set(LinkFault::Freeze, wanted);
    }

    fn set(&self, fault: LinkFault, wanted: impl Fn(&str, &str) -> bool) {
        let pairs = self.pairs(wanted);
        self.proxies.set(pairs.iter().map(|(from, to)| (&**from, &**to)), fault);
    }

    /// Waits until the other members follow another leader than `old`.
    fn wait_replaced(&self, old: usize) {
        let id = self.cluster.client(old).status().unwrap().header.unwrap().member_id;
        eventually("another leader", || {
            for index in (0..3).filter(|index| *index != old) {
                let (_, leader) = self.cluster.client(index).leader()?;
                if leader == 0 || leader == id {
                    return Err(format!("{} follows {leader:x}", self.name(index)));
                }
            }
            Ok(())
        });
    }

    fn client(&self, index: usize) -> Client {
        self.cluster.client(index)
    }

    /// Heals all links, and asserts that no acknowledged write is missing and all hashes are equal.
    fn assert_intact(mut self, load: Load) {
        self.proxies.heal();
        load.wait_for(SOME);
        let acks = load.stop();
        for node in &mut self.cluster.nodes {
            node.wait_healthy();
        }
        let hashes = eventually("hashes at one revision", || {
            let revision = self.client(0).put("end of the test", "")?;
            let hash = |index| Ok(self.client(index).hash_kv(revision)?);
            (0..3).map(hash).collect::<Result<Vec<(u32, i64)>, String>>()
        });
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "hashes differ: {hashes:x?}");
        for index in 0..3 {
            load::assert_kept(&self.client(index), &acks);
        }
    }
}

fn an_isolated_leader_is_replaced(engine: Engine) {
    let rig = Rig::start(engine);
    rig.client(0).put("before", "x").unwrap();
    let load = Load::start(&rig.cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let old = rig.cluster.leader();
    rig.freeze(|from, to| from == rig.name(old) || to == rig.name(old));
    rig.wait_replaced(old);
    load.wait_for(SOME);
    assert!(rig.client(old).put("on the wrong side", "x").is_err());
    let read = |serializable| rig.client(old).get("before", serializable);
    assert!(read(false).is_err(), "a linearizable read needs a majority");
    assert_eq!(read(true).unwrap().as_deref(), Some("x"));
    rig.assert_intact(load);
}

fn a_leader_that_is_cut_off_in_one_direction_is_replaced(engine: Engine) {
    let rig = Rig::start(engine);
    let load = Load::start(&rig.cluster.endpoints(), WRITERS);
    for mute in [true, false] {
        load.wait_for(SOME);
        let old = rig.cluster.leader();
        rig.freeze(|from, to| if mute { from == rig.name(old) } else { to == rig.name(old) });
        rig.wait_replaced(old);
        load.wait_for(SOME);
        rig.proxies.heal();
        eventually("the old leader as a follower", || {
            let back = rig.client(old).status()?;
            let term = rig.client((old + 1) % 3).status()?.raft_term;
            match back.leader != back.header.map_or(0, |header| header.member_id) {
                true if back.raft_term == term => Ok(()),
                _ => Err(format!("it is in term {}, others in {term}", back.raft_term)),
            }
        });
    }
    rig.assert_intact(load);
}

fn a_follower_that_receives_nothing_does_not_disturb_the_cluster(engine: Engine) {
    let rig = Rig::start(engine);
    let load = Load::start(&rig.cluster.endpoints(), WRITERS);
    load.wait_for(SOME);
    let (leader, deaf) = (rig.cluster.leader(), rig.cluster.follower());
    let client = rig.client(deaf);
    let renewal = tokio_stream::once(proto::etcdserverpb::LeaseKeepAliveRequest { id: 1 });
    let mut request =
        tonic::Request::new(tokio_stream::StreamExt::chain(renewal, tokio_stream::pending()));
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut leases = proto::etcdserverpb::lease_client::LeaseClient::new(client.channel());
    let mut renewals = client.wait(leases.lease_keep_alive(request)).unwrap();
    rig.freeze(|from, to| from == rig.name(leader) && to == rig.name(deaf));
    eventually("a follower without a leader", || match rig.client(deaf).leader()? {
        (_, 0) => Ok(()),
        (_, leader) => Err(format!("it follows {leader:x}")),
    });
    load.wait_for(SOME);
    // A call that requires a leader is refused at once. Others wait for their deadline.
    let mut request = tonic::Request::new(proto::etcdserverpb::RangeRequest {
        key: "k".into(),
        ..Default::default()
    });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let refusal =
        client.wait(proto::etcdserverpb::kv_client::KvClient::new(client.channel()).range(request));
    assert_eq!(refusal.unwrap_err().text, "etcdserver: no leader");
    // A stream that requires one ends.
    let end = client.wait(async {
        let limit = Duration::from_secs(60);
        while tokio::time::timeout(limit, renewals.message()).await.unwrap()?.is_some() {}
        Ok(tonic::Response::new(()))
    });
    assert_eq!(end.unwrap_err().text, "etcdserver: no leader");
    assert!(rig.client(deaf).put("unheard", "x").is_err());
    rig.assert_intact(load);
}

/// The proxies cannot read encrypted messages, but they can delay them and close the connections.
fn a_leader_whose_peers_speak_tls_is_cut_off(engine: Engine) {
    let rig = Rig::start_with(engine, Node::encrypt_peers);
    let load = Load::start(&rig.cluster.endpoints(), WRITERS);
    for fault in [LinkFault::Freeze, LinkFault::Reset] {
        load.wait_for(SOME);
        let old = rig.cluster.leader();
        rig.set(fault, |from, to| from == rig.name(old) || to == rig.name(old));
        rig.wait_replaced(old);
        load.wait_for(SOME);
        assert!(rig.client(old).put("on the wrong side", "x").is_err(), "{fault}");
        rig.proxies.heal();
        eventually("the old leader as a follower", || match rig.client(old).leader()? {
            (_, 0) => Err("it knows no leader".to_owned()),
            _ => Ok(()),
        });
    }
    rig.assert_intact(load);
}

/// An entry is committed only after it has passed the slow link.
fn a_slow_link_delays_every_write(engine: Engine) {
    let rig = Rig::start(engine);
    let leader = rig.cluster.leader();
    rig.client(leader).put("before", "x").unwrap();
    let delay = Duration::from_millis(80);
    rig.set("delay 80".parse().unwrap(), |from, _| from == rig.name(leader));
    for _ in 0..5 {
        let began = std::time::Instant::now();
        rig.client(leader).put("slow", "x").unwrap();
        assert!(began.elapsed() >= delay, "{:?}", began.elapsed());
    }
}

fn links_are_cut_and_healed_at_random(engine: Engine) {
    let cycles: usize = std::env::var("ETCD_TUI_LINK_CYCLES")
        .map_or(4, |text| text.parse().expect("ETCD_TUI_LINK_CYCLES is a number"));
    let seed = crate::support::seed("ETCD_TUI_LINK_SEED").unwrap_or(1);
    eprintln!("{cycles} cycles of cuts on {engine} with seed {seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let rig = Rig::start(engine);
    let load = Load::start(&rig.cluster.endpoints(), WRITERS);
    let faults = ["freeze", "freeze", "freeze", "reset", "delay 30±30", "rate 20", "flap 50/150"];
    for _ in 0..cycles {
        for _ in 0..random.random_range(1..=3) {
            let fault: LinkFault = faults[random.random_range(0..faults.len())].parse().unwrap();
            let chosen = rig.pairs(|_, _| true).into_iter().filter(|_| random.random_bool(0.4));
            let chosen: Vec<(String, String)> = chosen.collect();
            rig.proxies.set(chosen.iter().map(|(from, to)| (&**from, &**to)), fault);
            // The random duration of the fault, not a wait for a condition.
            let milliseconds = random.random_range(0..1200) * random.random_range(0..2);
            std::thread::sleep(Duration::from_millis(milliseconds));
        }
        rig.proxies.heal();
        // Sometimes the next fault follows at once.
        if random.random_bool(0.5) {
            load.wait_for(SOME);
        }
    }
    rig.assert_intact(load);
}

macro_rules! on_engines {
    ($($module:ident = $engine:ident: $($scenario:ident),+;)+) => {
        $(mod $module {
            $(#[test]
            fn $scenario() {
                let engine = super::Engine::$engine;
                if super::tools::are_there([engine.program()]) {
                    super::$scenario(engine);
                }
            })+
        })+
    };
}

on_engines! {
    ours = Ours: an_isolated_leader_is_replaced, a_leader_that_is_cut_off_in_one_direction_is_replaced,
        a_follower_that_receives_nothing_does_not_disturb_the_cluster, links_are_cut_and_healed_at_random,
        a_leader_whose_peers_speak_tls_is_cut_off, a_slow_link_delays_every_write;
    etcd34 = Etcd34: an_isolated_leader_is_replaced, a_leader_that_is_cut_off_in_one_direction_is_replaced,
        a_follower_that_receives_nothing_does_not_disturb_the_cluster, links_are_cut_and_healed_at_random,
        a_slow_link_delays_every_write;
    etcd35 = Etcd35: links_are_cut_and_healed_at_random, a_leader_whose_peers_speak_tls_is_cut_off;
}

/// The program with its own state directory.
struct Told(Machine);

impl Told {
    fn ok(&self, line: &str) -> String {
        self.0.ok(&line.split(' ').collect::<Vec<_>>())
    }

    fn fails(&self, status: i32, line: &str) -> String {
        self.0.fails(status, &line.split(' ').collect::<Vec<_>>())
    }

    fn links(&self) -> Vec<serde_json::Value> {
        self.0.ps("default")["links"].as_array().unwrap().clone()
    }

    /// Links with a fault, as `n1>n2 fault`.
    fn faults(&self) -> Vec<String> {
        let text = |link: &serde_json::Value| {
            let name = |key: &str| link[key].as_str().unwrap().to_owned();
            format!("{}>{} {}", name("from"), name("to"), link["fault"])
        };
        let links = self.links();
        links.iter().filter(|link| link["fault"] != "ok").map(text).collect()
    }
}

#[test]
fn commands_change_links_and_the_views_show_it() {
    let machine = Told(Machine::new());
    for (line, word) in [
        ("link n1 freeze", "quotes"),
        ("link n1>n2 melt", "unknown link fault"),
        ("link n1>x freeze", "selects no node"),
        ("partition n1", "two sides"),
        ("bridge n1 n2", "via"),
        ("link rest>rest freeze", "one side"),
    ] {
        assert!(machine.fails(2, line).contains(word), "{line}");
    }
    machine.ok("up -n 3 -d");
    assert_eq!(machine.links().len(), 6);
    assert_eq!(machine.ok("link n1>n2 delay 5±2"), "link n1>n2 delayed by 5±2 ms\n");
    assert!(machine.fails(1, "link n2>n1 delay 5 --cluster other").contains("other"));
    assert!(machine.fails(1, "link n1>n1 freeze").contains("no link to itself"));
    assert!(machine.fails(1, "isolate n9").contains("no node n9"));
    machine.ok("restart n2");
    let delayed = "n1>n2 {\"jitter_ms\":2,\"ms\":5}";
    let faults = machine.faults();
    assert_eq!(faults.len(), 1, "a restart takes no fault away: {faults:?}");
    assert_eq!(faults[0].replace("{\"delay\":", "").replace("}}", "}"), delayed);
    machine.ok("partition n1|n2,n3");
    let cut = ["n1>n2 \"freeze\"", "n1>n3 \"freeze\"", "n2>n1 \"freeze\"", "n3>n1 \"freeze\""];
    assert_eq!(machine.faults(), cut);
    assert!(machine.ok("ps").contains("link n3>n1: frozen\n"));
    assert!(machine.ok("heal").contains("links healed: n1>n2, n1>n3, n2>n1, n3>n1"));
    assert!(machine.ok("heal").contains("no link has a fault"));
    // A new node has a proxy from its first start.
    machine.ok("grow -n 4");
    assert_eq!(machine.links().len(), 12);
    machine.ok("bridge n1 n2,n4 via n3");
    assert_eq!(machine.faults().len(), 4);
    machine.ok("heal");
    machine.ok("shrink -n 3");
    assert_eq!(machine.links().len(), 6);
}
