//! Tests of the screen.

use crate::cluster::assessed::Assessed;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::*;
use client::metrics::{Histogram, MetricsPage, Requests};
use client::{Failure, FailureKind};
use health::rules::{Metric, RULES};
use operations::assessment::{Assessment, Cause, Choice, Severity, Speed};
use operations::inventory::Check;

/// A histogram of so many observations, each group a little below its time in seconds.
fn histogram(groups: &[(f64, f64)]) -> Histogram {
    let mut histogram = Histogram::default();
    for (count, seconds) in groups {
        for power in 0..14 {
            let bound = 0.001 * f64::from(1 << power);
            histogram.add(bound, if bound >= *seconds { *count } else { 0.0 });
        }
        histogram.add(f64::INFINITY, *count);
    }
    histogram
}

/// What a member reports after this many seconds of 100 writes each. Since a time, syncing its log takes
/// longer than 2 ms.
fn page(node: usize, seconds: u64, slow: Option<(u64, f64)>) -> MetricsPage {
    let done = seconds as f64 * 100.0;
    let (since, sync_s) = slow.unwrap_or((seconds, 0.002));
    let fast = since.min(seconds) as f64 * 100.0;
    let writes = [(fast, 0.003), (done - fast, sync_s * 1.5)];
    let round_trips = (1..=3).filter(|peer| *peer != node);
    let round_trips =
        round_trips.map(|peer| (format!("{:x}", id(peer)), histogram(&[(done, 0.001)])));
    MetricsPage {
        connected_peers: Vec::new(),
        compact_revision: None,
        compactions_begun: None,
        compactions_ended: None,
        auth_revision: None,
        member: Some(id(node)),
        leads: Some(if node == 1 { 1.0 } else { 0.0 }),
        writes: histogram(if node == 1 { &writes } else { &[] }),
        disk_sync: histogram(&[(fast, 0.002), (done - fast, sync_s)]),
        backend_commit: histogram(&[(seconds as f64 * 10.0, 0.004)]),
        round_trips: round_trips.collect(),
        snapshots_to: Vec::new(),
        requests: [("etcdserverpb.KV/Put".to_owned(), Requests { all: done, failed: 0.0 })].into(),
        committed: Some(5_000.0 + done),
        applied: Some(5_000.0 + done),
        pending: Some(3.0),
        failed: Some(0.0),
        leader_changes: Some(1.0),
        slow_applies: Some(0.0),
        quota: Some(2_147_483_648.0),
        database: Some(26_345_472.0),
        in_use: Some(24_000_000.0),
        memory: Some(88_000_000.0),
        started: None,
        watchers: Some(12.0),
        received: Some(done * 640.0),
        sent: Some(done * 90.0),
        ..MetricsPage::default()
    }
}

fn asked(scene: &Scene) -> Vec<(RequestId, String)> {
    let asked = |effect: &Effect| match effect {
        Effect::ReadMetrics(id, url) => Some((*id, url.clone())),
        _ => None,
    };
    scene.effects.iter().filter_map(asked).collect()
}

/// Answers the requests for pages that are in the last effects.
fn answer(scene: &mut Scene, answer: impl Fn(usize) -> Result<MetricsPage, Failure>) {
    for (request, at) in asked(scene) {
        let node = (1..=9).find(|node| url(*node) == at).expect("a member's URL");
        let outcome = answer(node).map(|page| Reply::Metrics(Box::new(page)));
        scene.send(Msg::Reply(request, outcome));
    }
}

/// The screen after a minute. In its second half, syncing the leader's log took this long. Where `n3`
/// serves its page is not known.
pub fn measured(sync_s: f64) -> Scene {
    let mut scene = Scene::remote(3, true);
    scene.press(&["6"]);
    for second in 0..30 {
        answer(&mut scene, |node| match node {
            1 => Ok(page(1, second * 2, Some((30, sync_s)))),
            2 => Ok(page(2, second * 2, None)),
            _ => Err(Failure::new(FailureKind::Refused, "HTTP status 404 Not Found")),
        });
        scene.round().round();
    }
    scene.model.shared.assessed = Some(Assessed {
        assessment: assessment(&scene, sync_s),
        at: scene.now,
        is_outdated: false,
    });
    scene
}

fn assessment(scene: &Scene, sync_s: f64) -> Assessment {
    let mut speed =
        Speed { summary: "writes take under 4 ms (measured for 2 s)".into(), ..Speed::default() };
    if sync_s >= 0.1 {
        let why = "n1 is the leader, and its disk takes 100 ms for a sync".to_owned();
        let step =
            "find what else uses the disk of n1, or move etcd's data to a faster disk of its own";
        let mut fault = Cause::SlowDisk.by_hand(&["n1".into()], why, step, None);
        fault.choices.push(Choice::MoveLeader("n2".into()));
        speed.summary = "writes take 150 ms at all members (measured for 10 s)".into();
        speed.faults.push(fault);
    }
    let mut assessment =
        Assessment { health: scene.model.shared.cluster.health(), ..Assessment::default() };
    assessment.add(Check::Quorum.fine("all serve"));
    for fault in &speed.faults {
        assessment.add(Check::Metrics.with_fault(Severity::Warning, fault.clone()));
    }
    Assessment { speed: Some(speed), ..assessment }
}

#[test]
fn pages_are_read_every_two_seconds_while_the_screen_is_shown() {
    let mut scene = Scene::remote(3, true);
    scene.round();
    assert_eq!(asked(&scene), [], "another screen is shown");
    scene.press(&["6"]);
    let urls: Vec<String> = asked(&scene).into_iter().map(|(_, url)| url).collect();
    assert_eq!(urls, [url(1), url(2), url(3)]);
    answer(&mut scene, |node| Ok(page(node, 0, None)));
    scene.round();
    assert_eq!(asked(&scene), []);
    scene.round();
    assert_eq!(asked(&scene).len(), 3);
    scene.round().round();
    assert_eq!(asked(&scene), [], "the last requests are not answered yet");
    scene.press(&["1"]).round().round();
    assert_eq!(asked(&scene), []);
}

#[test]
fn the_reason_for_slow_writes_is_on_the_screen_without_a_key() {
    let mut scene = measured(0.1);
    let text = scene.text();
    assert!(text.contains("writes take 150 ms"), "{text}");
    assert!(text.contains("cause: n1 is the leader, and its disk"), "{text}");
    assert!(text.contains("n1  Disk sync p99"), "the reason is selected: {text}");
    let text = scene.press(&["n"]).text();
    assert!(text.contains("make n2 the leader"), "{text}");
}

#[test]
fn the_screen_has_no_verdict_of_its_own_and_asks_for_one() {
    let mut scene = measured(0.1);
    scene.model.shared.assessed = None;
    let text = scene.text();
    assert!(text.contains("Timing requests") && !text.contains("cause"), "{text}");
    let asks = |scene: &mut Scene| {
        (0..10).any(|_| {
            scene.round().effects.iter().any(|effect| matches!(effect, Effect::Gather(..)))
        })
    };
    let mut scene = Scene::local(3);
    assert!(!asks(scene.press(&["1"])), "a local cluster is left to its load");
    assert!(asks(scene.press(&["6"])));
}

#[test]
fn a_page_that_cannot_be_read_makes_its_member_unknown_and_says_why() {
    let mut scene = measured(0.002);
    let text = scene.text();
    assert!(text.contains("n3: its metrics are unknown: HTTP status 404"), "{text}");
    let row = scene.model.shared.cluster.row("n3").expect("a member");
    let source = scene.model.screens.metrics.source(&scene.model.shared, &row).expect("its page");
    assert!(RULES.iter().all(|rule| source.readings.value(rule.metric).is_none()));
    scene.press(&["right", "right", "enter"]);
    let text = scene.text();
    assert!(text.contains("--metrics-urls"), "{text}");
    assert!(!text.contains("it is healthy"), "{text}");
}

#[test]
fn a_page_elsewhere_belongs_to_the_member_that_it_names() {
    let mut scene = Scene::remote(3, true);
    let elsewhere = "http://127.0.0.1:2381".to_owned();
    scene.model.shared.session.metrics_urls = vec![elsewhere.clone()];
    scene.press(&["6"]);
    for (request, at) in asked(&scene) {
        let outcome = match at == elsewhere {
            true => Ok(Reply::Metrics(Box::new(page(3, 0, None)))),
            false => Err(refused()),
        };
        scene.send(Msg::Reply(request, outcome));
    }
    let metrics = &scene.model.screens.metrics;
    let row = scene.model.shared.cluster.row("n3").expect("a member");
    let found = metrics.source(&scene.model.shared, &row).expect("its page");
    assert_eq!(found.readings.value(Metric::Watchers), Some(12.0));
    scene.round().round();
    let urls: Vec<String> = asked(&scene).into_iter().map(|(_, url)| url).collect();
    assert_eq!(urls, [elsewhere, url(1), url(2)], "not at its client URL any more");
}

#[test]
fn the_screen_cluster_opens_the_explanation_of_its_member() {
    let mut scene = measured(0.1);
    // The menu would begin with the advised step.
    scene.model.shared.assessed = None;
    scene.press(&["1", "enter", "enter"]);
    assert_eq!(scene.screen(), "Metrics");
    let text = scene.text();
    assert!(text.contains("Syncing its log to disk takes"), "{text}");
    assert!(text.contains("etcdHighFsyncDurations"), "{text}");
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Cluster");
    scene.press(&["6", "enter", "esc"]);
    assert!(scene.text().contains("ALARM"), "back to the table");
    scene.press(&[":"]).write("explain n2").press(&["enter"]);
    assert!(scene.text().contains("It is healthy"), "{}", scene.text());
}

/// What the screens Cluster and Metrics say comes from the same facts.
#[test]
fn a_member_that_does_not_serve_is_never_well() {
    let mut scene = measured(0.002);
    assert!(scene.text().contains("● healthy"));
    scene.press(&[":"]).write("explain n2").press(&["enter"]);
    assert!(scene.text().contains("It is healthy"), "{}", scene.text());
    scene.report(2, Err(refused()));
    let text = scene.text();
    assert!(text.contains("It does not respond any more (connection refused)"), "{text}");
    assert!(!text.contains("It is healthy"), "{text}");
}
