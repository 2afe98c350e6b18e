//! Checks complete histories: all requests and answers of all clients while faults are injected.
//!
//! The same scenarios run on etcd 3.4, which tests the checker: it must not report violations
//! there.

use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use crate::support::TIMEOUT;
use crate::support::cluster::Cluster;
use crate::support::tools::{self, Engine};
use drills::workload::{Monitor, Recording, RequestKind, Target, Workload, WorkloadOptions};
use history::{Report, Verdict};
use tokio::sync::oneshot;

macro_rules! on {
    ($name:ident, $kind:ident, $engine:expr, $($scenario:ident),+ $(,)?) => {
        mod $name {
            use super::{Engine, tools};
            $(#[test($kind)] fn $scenario() {
                if tools::are_there([$engine.program()]) {
                    super::$scenario($engine);
                }
            })+
        }
    };
}

on!(
    ours,
    Product,
    Engine::Ours,
    nothing_happens,
    the_leader_is_killed_twice,
    the_leader_is_paused,
    all_are_killed,
    the_leader_ends_gracefully,
);

on!(
    etcd,
    Reference,
    Engine::Etcd34,
    the_leader_is_killed_twice,
    the_leader_is_paused,
    all_are_killed
);

/// A workload in the background of a test.
struct Observed {
    monitor: Monitor,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Recording>,
}

impl Observed {
    fn start(cluster: &Cluster, seed: u64) -> Observed {
        let members: Vec<_> =
            cluster.nodes.iter().map(|node| (node.name.clone(), node.client_url())).collect();
        let (tell, told) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let target = |(name, url): &(String, String)| {
                    Target::new(name, url, client::Session::new(None)).unwrap()
                };
                let options = WorkloadOptions { seed, ..WorkloadOptions::default() };
                let targets = members.iter().map(target).collect();
                let workload = Workload::start(targets, options).await.expect("a load");
                tell.send(workload.monitor()).unwrap();
                // The receiver is gone only if the test has failed.
                let _ = stopped.await;
                workload.finish().await.expect("a healed cluster")
            })
        });
        Observed { monitor: told.recv().expect("a load"), stop, thread }
    }

    /// Waits for this number of further successful writes.
    fn wait_for(&self, more: usize) {
        let wanted = self.monitor.succeeded(RequestKind::Put) + more;
        let started = std::time::Instant::now();
        while self.monitor.succeeded(RequestKind::Put) < wanted {
            assert!(started.elapsed() < TIMEOUT, "writes do not go on");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn judge(self) -> (Report, Recording) {
        self.stop.send(()).expect("the load runs");
        let recording = self.thread.join().expect("a recording");
        let report = history::check(&recording.history);
        println!("{report}");
        for kind in recording.timeline.kinds() {
            let outage = recording.timeline.longest_outage(kind);
            println!("longest outage of {}: {outage} ms", recording.timeline.name(kind));
        }
        (report, recording)
    }

    /// Ends the workload and asserts that no guarantee was broken.
    #[track_caller]
    fn assert_safe(self) {
        let (report, recording) = self.judge();
        assert_eq!(report.verdict(), Verdict::Safe, "{report}");
        assert!(report.acknowledged_writes > 100, "{report}");
        assert!(report.linearizable_reads > 100, "{report}");
        assert!(report.serializable_reads > 100, "{report}");
        assert!(report.watch_events > 300, "every member's watch tells: {report}");
        assert!(report.keys_searched > 3, "{report}");
        assert_eq!(report.hashes, recording.history.hashes.len());
    }
}

fn nothing_happens(engine: Engine) {
    let cluster = Cluster::start(engine, 3, &[]);
    let observed = Observed::start(&cluster, 1);
    observed.wait_for(400);
    observed.assert_safe();
}

fn the_leader_is_killed_twice(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &["--snapshot-count=200"]);
    let observed = Observed::start(&cluster, 2);
    for _ in 0..2 {
        observed.wait_for(200);
        let leader = cluster.leader();
        cluster.nodes[leader].kill();
        observed.wait_for(200);
        cluster.restart(leader);
    }
    observed.wait_for(100);
    observed.assert_safe();
}

/// After the pause it still considers itself the leader, so stale reads would show here.
fn the_leader_is_paused(engine: Engine) {
    let cluster = Cluster::start(engine, 3, &[]);
    let observed = Observed::start(&cluster, 3);
    for _ in 0..2 {
        observed.wait_for(200);
        let leader = cluster.leader();
        cluster.nodes[leader].pause();
        observed.wait_for(200);
        cluster.nodes[leader].resume();
        observed.wait_for(100);
    }
    observed.assert_safe();
}

fn all_are_killed(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &["--snapshot-count=200"]);
    let observed = Observed::start(&cluster, 4);
    for _ in 0..2 {
        observed.wait_for(200);
        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in 0..3 {
            cluster.spawn(index);
        }
        for node in &mut cluster.nodes {
            node.wait_healthy();
        }
    }
    observed.wait_for(100);
    observed.assert_safe();
}

fn the_leader_ends_gracefully(engine: Engine) {
    let mut cluster = Cluster::start(engine, 3, &[]);
    let observed = Observed::start(&cluster, 5);
    observed.wait_for(200);
    let leader = cluster.leader();
    cluster.nodes[leader].stop();
    observed.wait_for(200);
    cluster.restart(leader);
    observed.wait_for(100);
    observed.assert_safe();
}
