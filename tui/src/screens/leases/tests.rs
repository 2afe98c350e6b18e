//! Tests of the screen.

use crate::messages::effect::Effect;
use crate::messages::leases::{Claim, LeaseContents, LeaseFacts, LeaseQuery, LeaseRequest, Queue};
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::*;
use client::{Failure, FailureKind};
use operations::cluster::PollResult;
use operations::edits::KeyEdit;

fn listing(effect: &Effect) -> Option<RequestId> {
    if let Effect::Leases(id, LeaseRequest::List) = effect { Some(*id) } else { None }
}

fn examining(effect: &Effect) -> Option<RequestId> {
    if let Effect::Leases(id, LeaseRequest::Examine(_)) = effect { Some(*id) } else { None }
}

fn asked(scene: &Scene) -> Vec<LeaseQuery> {
    let queries = |effect: &Effect| match effect {
        Effect::Leases(_, LeaseRequest::Examine(queries)) => Some(queries.clone()),
        _ => None,
    };
    scene.effects.iter().find_map(queries).unwrap_or_default()
}

/// The leases in the order of the list.
fn leases(scene: &Scene) -> Vec<i64> {
    scene.model.screens.leases.table.rows().iter().map(|row| row.lease).collect()
}

fn current(scene: &Scene) -> Option<i64> {
    scene.model.screens.leases.table.current().map(|row| row.lease)
}

/// The queue of a lock with these leases, the holder first.
fn lock(name: &str, leases: &[i64]) -> Queue {
    let claim = |lease: &i64| {
        let mut meta = key(&format!("{name}/{lease:x}"), 1_100 + lease);
        meta.lease = *lease;
        Claim { meta, value: Vec::new() }
    };
    Queue { name: name.into(), claims: leases.iter().map(claim).collect(), more: false }
}

pub fn facts(lease: i64, keys: &[&str], queues: Vec<Queue>, value: &str) -> LeaseFacts {
    let contents = LeaseContents {
        keys: keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
        key_count: keys.len(),
        queues,
        value: value.into(),
        is_denied: false,
    };
    LeaseFacts { lease, ttl_s: 8, granted_s: 10, contents: Some(contents) }
}

impl Scene {
    /// The screen Leases with a lock for which a client waits, a service, and another key.
    pub fn leases(&mut self) -> &mut Self {
        self.press(&["4"]);
        let leases = vec![0x10, 0x20, 0x30, 0x40];
        self.answer(listing, Ok(Reply::Leases { leases, of_readable_keys: false }));
        let queue = || vec![lock("deploy", &[0x30, 0x20])];
        let service = r#"{"Op":0,"Addr":"10.0.0.7:8080"}"#;
        let all = vec![
            facts(0x10, &["/app/session", "/app/status"], Vec::new(), "up"),
            facts(0x20, &["deploy/20"], queue(), ""),
            facts(0x30, &["deploy/30"], queue(), ""),
            facts(0x40, &["services/web/10.0.0.7:8080"], Vec::new(), service),
        ];
        self.answer(examining, Ok(Reply::LeaseFacts(all)))
    }
}

#[test]
fn a_stuck_lock_is_on_top_and_passes_on_when_its_lease_is_revoked() {
    let mut scene = Scene::remote(3, false);
    scene.leases();
    assert_eq!(leases(&scene), [0x30, 0x20, 0x40, 0x10]);
    scene.press(&["x"]);
    assert!(scene.asks());
    let text = format!("{:?}", scene.model.overlay);
    assert!(text.contains("The lock deploy goes to lease 20"), "{text}");
    scene.confirm();
    let revoke = |effect: &Effect| match effect {
        Effect::Leases(id, LeaseRequest::Revoke(leases)) if *leases == [0x30] => Some(*id),
        _ => None,
    };
    scene.answer(revoke, Ok(Reply::Written { revision: 1_300 }));
    assert_eq!(scene.toast(), "revoked 1 lease");
    assert_eq!(leases(&scene), [0x20, 0x40, 0x10]);
    assert!(scene.text().contains("deploy: held"), "{}", scene.text());
    assert!(scene.effects.iter().any(|effect| listing(effect).is_some()), "the list is read again");
}

#[test]
fn marked_leases_are_revoked_together_and_their_locks_go_to_others() {
    let mut scene = Scene::remote(3, false);
    scene.leases().press(&["space", "space", "x"]);
    let text = format!("{:?}", scene.model.overlay);
    assert!(text.contains("Revoke 2 leases?"), "{text}");
    assert!(text.contains("The lock deploy is free then"), "{text}");
}

#[test]
fn a_read_only_session_says_so_before_it_asks() {
    let mut scene = Scene::remote(3, true);
    scene.leases().press(&["x"]);
    assert!(scene.offers_write_access());
}

#[test]
fn of_many_leases_only_some_are_asked_about() {
    let mut scene = Scene::remote(3, true);
    scene.press(&["4"]);
    let leases: Vec<i64> = (1..=100_000).collect();
    scene.answer(listing, Ok(Reply::Leases { leases, of_readable_keys: false }));
    let visible = asked(&scene);
    assert!((20..40).contains(&visible.len()), "{}", visible.len());
    scene.press(&["end"]);
    assert_eq!(asked(&scene), [], "one request at a time");
    let answers = |queries: &[LeaseQuery]| {
        let answer = |query: &LeaseQuery| facts(query.lease, &["k"], Vec::new(), "");
        Ok(Reply::LeaseFacts(queries.iter().map(answer).collect()))
    };
    let id = scene.model.screens.leases.asking.expect("a request");
    scene.now = scene.now.plus_ms(500);
    scene.send(Msg::Reply(id, answers(&visible)));
    assert!(asked(&scene).iter().any(|query| query.lease == 100_000), "what is visible now");
    let mut most = 0;
    for _ in 0..100 {
        let queries = asked(&scene);
        most = most.max(queries.len());
        if !queries.is_empty() {
            scene.answer(examining, answers(&queries));
        }
        scene.now = scene.now.plus_ms(1_000);
        scene.send(Msg::Poll(PollResult::RoundEnded));
    }
    assert!(most <= 140, "{most}");
    let known = scene.model.screens.leases.known.len();
    assert!((4_900..5_300).contains(&known), "{known}");
}

#[test]
fn the_cursor_stays_on_its_lease_when_others_are_recognised() {
    let mut scene = Scene::remote(3, true);
    scene.leases().press(&["end"]);
    assert_eq!(current(&scene), Some(0x10));
    let new = facts(0x50, &["/zoo"], vec![lock("a", &[0x50])], "");
    scene.round().answer(examining, Ok(Reply::LeaseFacts(vec![new])));
    assert_eq!(current(&scene), Some(0x10));
    assert_eq!(leases(&scene)[0], 0x50);
}

#[test]
fn an_opened_waiter_leads_to_the_holder() {
    let mut scene = Scene::remote(3, false);
    scene.leases().press(&["down", "enter", "down", "x"]);
    let text = format!("{:?}", scene.model.overlay);
    assert!(text.contains("Revoke lease 30?"), "{text}");
    scene.press(&["esc", "enter"]);
    assert_eq!(scene.screen(), "Keys");
}

#[test]
fn a_user_without_the_permission_is_told_which_one() {
    let mut scene = Scene::remote(3, true);
    scene.press(&["4"]).answer(listing, Err(Failure::new(FailureKind::Denied, "denied")));
    let failure = scene.model.screens.leases.failure.clone().expect("a failure");
    assert!(super::failure_text(&failure).contains("permission to read all their keys"));
}

#[test]
fn resigning_deletes_only_the_key_of_the_holder() {
    let mut scene = Scene::remote(3, false);
    assert!(!scene.leases().press(&["down", "r"]).asks(), "this lease only waits");
    let text = format!("{:?}", scene.press(&["up", "r"]).model.overlay);
    assert!(text.contains("The lock deploy goes to lease 20"), "{text}");
    let delete = KeyEdit { key: "deploy/30".into(), expect: 1_100 + 0x30, new: None };
    assert_eq!(scene.press(&["right", "enter"]).edits(), [delete]);
    assert!(Scene::remote(3, true).leases().press(&["r"]).offers_write_access());
}

#[test]
fn an_opened_lease_that_has_ended_holds_no_lock() {
    let mut scene = Scene::remote(3, false);
    scene.leases().press(&["enter"]);
    assert!(scene.text().contains("holds it"));
    let rest = Reply::Leases { leases: vec![0x20], of_readable_keys: false };
    scene.press(&["4"]).answer(listing, Ok(rest));
    assert!(!scene.text().contains("holds it"), "{}", scene.text());
}
