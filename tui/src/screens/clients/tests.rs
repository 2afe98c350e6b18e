//! Tests of the screen Clients: when the supervisor is asked, what is shown, and which faults are sent.

use crate::messages::msg::Msg;
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::screens::links::tests::with_clients;
use crate::testing::*;
use protocol::Request;
use protocol::call::{Call, CallError, KeyAction, KeySpan, KeyUse, LeaseId};
use protocol::call_fault::CallFault;
use protocol::clients::*;

fn put(seq: u64, client: &str) -> Call {
    let span = KeySpan::of(format!("/jobs/{seq}").as_str());
    Call {
        seq,
        unix_us: START.unix_ms * 1_000 + seq * 81_000,
        took_us: 1_400,
        client: client.into(),
        member: "n1".into(),
        method: "Put".into(),
        keys: vec![KeyUse { action: KeyAction::Put, span, ..KeyUse::default() }],
        revision: 1_200 + seq as i64,
        sent_bytes: 48,
        ..Call::default()
    }
}

fn clients() -> ClientsView {
    let method = |method: &str, calls_per_second, errors| MethodView {
        method: method.into(),
        calls: 4_310,
        calls_per_second,
        errors,
        sent_bytes: 206_880,
        received_bytes: 120_680,
        latency_p50_us: 1_400,
        latency_p99_us: 12_000,
    };
    let span = KeySpan { key: "/jobs/".into(), end: "/jobs0".into() };
    let keys = vec!["/services/api/1".into()];
    let api = ClientView {
        name: "api".into(),
        pid: Some(5_120),
        program: Some("my-service".into()),
        connections: [("n1".into(), 1), ("n2".into(), 1)].into(),
        idle_ms: Some(20),
        methods: vec![method("LeaseKeepAlive", 0.4, 0), method("Put", 12.4, 1)],
        watches: vec![WatchView {
            span,
            member: "n2".into(),
            revision: 1_190,
            behind: 14,
            ..WatchView::default()
        }],
        watch_count: 1,
        leases: vec![LeaseView {
            id: LeaseId(0x694d_77aa_9e38_260f),
            ttl: 10,
            renewed_ms_ago: Some(2_100),
            keys,
        }],
        lease_count: 1,
        advice: vec![ClientAdvice {
            mistake: Mistake::WatchWithoutLeader,
            seen: "It watches /jobs/* without requiring a leader.".into(),
            fix: "Require a leader, so that the watch ends when its member is cut off.".into(),
        }],
        ..ClientView::default()
    };
    let other = ClientView { name: "rest-worker".into(), ..ClientView::default() };
    ClientsView { clients: vec![api, other], faults: Vec::new() }
}

fn report(scene: &mut Scene, calls: impl IntoIterator<Item = Call>) -> String {
    let report = (clients(), calls.into_iter().collect());
    scene.supervisor(SupervisorUpdate::Clients(Ok(report))).text()
}

/// Two clients, of which the first has lost an answer.
pub fn traced() -> Scene {
    let mut scene = with_clients(&["api", "rest-worker"]);
    scene.press(&["#"]);
    let error = Some(CallError { code: 14, text: "etcdserver: request timed out".into() });
    let lost = Call { error, fault: Some(CallFault::LoseAnswer), ..put(4, "api") };
    let calls = vec![put(1, "api"), put(2, "rest-worker"), put(3, "api"), lost];
    let faults = vec!["lose-answer --client api --times 2".parse().unwrap()];
    scene.supervisor(SupervisorUpdate::Clients(Ok((ClientsView { faults, ..clients() }, calls))));
    scene
}

fn fault(rule: &str) -> [Request; 1] {
    [Request::CallFault(rule.parse().unwrap())]
}

#[test]
fn the_supervisor_is_asked_only_while_the_screen_is_shown() {
    let mut scene = with_clients(&[]);
    assert_eq!(scene.press(&["#"]).commands(), [SupervisorCommand::FollowClients(true)]);
    assert_eq!(scene.round().commands(), []);
    assert_eq!(scene.press(&["1"]).commands(), [SupervisorCommand::FollowClients(false)]);
}

#[test]
fn an_empty_screen_says_what_is_missing() {
    let mut scene = Scene::local(3);
    assert_eq!(scene.press(&["#"]).commands(), []);
    assert!(scene.text().contains("etcd-tui up NAME --proxy"));
    assert!(scene.press(&["f"]).toast().contains("no proxies"));
    let mut scene = with_clients(&[]);
    scene.press(&["#"]).supervisor(SupervisorUpdate::Clients(Ok(Default::default())));
    assert!(
        scene.text().contains("etcd-tui env default") && scene.text().contains("ETCD_TUI_CLIENT=a")
    );
    assert_eq!(Scene::remote(3, false).press(&["#"]).screen(), "Cluster");
}

#[test]
fn old_figures_are_marked() {
    let mut scene = traced();
    scene.supervisor(SupervisorUpdate::Clients(Err("no answer".into())));
    assert!(scene.text().contains("cannot be read: no answer"));
}

#[test]
fn the_calls_are_those_of_the_selected_client_each_once_and_bounded() {
    let mut scene = traced();
    let text = report(&mut scene, [put(3, "api")]);
    assert!(text.matches("/jobs/3 ").count() == 1 && !text.contains("/jobs/2 "), "{text}");
    let text = scene.press(&["down"]).text();
    assert!(text.contains("/jobs/2 ") && !text.contains("/jobs/3 "), "{text}");
    let text = report(&mut scene, (10..2_000).map(|seq| put(seq, "api")));
    assert!(text.contains("/jobs/2 ") && text.contains("too many to show all"), "{text}");
    assert!(scene.press(&["up"]).text().contains("Calls 500 of api"));
}

#[test]
fn the_calls_stand_still_while_the_cursor_is_in_them() {
    let mut scene = traced();
    scene.press(&["enter", "down"]);
    assert!(!report(&mut scene, [put(5, "api")]).contains("/jobs/5"));
    scene.press(&["esc"]);
    assert!(report(&mut scene, []).contains("/jobs/5"));
}

#[test]
fn a_small_terminal_reaches_every_pane() {
    let mut scene = traced();
    scene.send(Msg::Resize(80, 24));
    for shown in
        ["(fault lose-answer)", "RECEIVED", "BEHIND", "/services/api/1", "Require a leader"]
    {
        assert!(scene.press(&["tab"]).text().contains(shown), "{}", scene.text());
    }
}

#[test]
fn a_chosen_fault_goes_to_the_selected_client() {
    let mut scene = traced();
    scene.press(&["down", "f", "down", "enter"]);
    assert_eq!(scene.requests(), fault("silence-watch --client rest-worker"));
    scene.press(&["f", "e"]).write("--times x").press(&["enter"]);
    assert!(scene.model.overlay.is_some() && scene.requests().is_empty());
    scene.press(&["backspace", "3", "enter"]);
    assert_eq!(scene.requests(), fault("lose-answer --client rest-worker --times 3"));
    assert_eq!(scene.press(&["f", "esc", "h"]).requests(), [Request::Heal]);
}

#[test]
fn the_palette_asks_before_a_fault() {
    let mut scene = traced();
    assert!(scene.press(&[":"]).write("client expire-l").press(&["enter"]).asks());
    assert_eq!(scene.press(&["y"]).requests(), fault("expire-leases --client api"));
    scene.press(&[":"]).write("client timeout --times 2").press(&["enter"]);
    assert!(scene.text().contains("for all clients"));
    assert_eq!(scene.press(&["y"]).requests(), fault("timeout --times 2"));
    scene.press(&[":"]).write("client timeout --client x").press(&["enter"]);
    assert!(scene.toast().contains("no client x"), "{}", scene.toast());
}
