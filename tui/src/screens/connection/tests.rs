//! Tests of the page Connection.

use crate::messages::clusters::{ClusterList, ContextFields, Place};
use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::{Reply, RequestId};
use crate::screens::home::tests::{home, listed};
use crate::testing::*;
use client::{Failure, FailureKind};
use operations::connection_test::ConnectionTest;

fn reading(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::ReadContext(id, _) => Some(*id),
        _ => None,
    }
}

fn saving(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::SaveContext { id, .. } => Some(*id),
        _ => None,
    }
}

fn testing(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::TestConnection(id, _) => Some(*id),
        _ => None,
    }
}

/// The form for a new connection, as a node of Kubernetes suggests it.
pub fn typing() -> Scene {
    let mut scene = home(ClusterList::default());
    scene.press(&["c"]);
    let fields = ContextFields {
        endpoints: "https://127.0.0.1:2379".into(),
        cacert: "/etc/kubernetes/pki/etcd/ca.crt".into(),
        origin: "/etc/kubernetes/pki/etcd".into(),
        ..ContextFields::default()
    };
    scene.answer(reading, Ok(Reply::Context(Box::new(fields))));
    scene
}

/// A test of which one endpoint fails.
pub fn tested() -> Scene {
    let mut scene = typing();
    scene.write("prod").press(&["ctrl-s"]);
    scene.answer(saving, Ok(Reply::ContextSaved));
    let test = |endpoint: &str, passed, text: &str| ConnectionTest {
        endpoint: endpoint.into(),
        passed,
        text: text.into(),
        waits: false,
    };
    let why = "TLS: no trusted CA signed the member's certificate; name the CA's file \
               with --cacert";
    let tests = vec![
        test("https://127.0.0.1:2379", 6, "all keys can be read"),
        test("https://10.0.0.2:2379", 2, why),
    ];
    scene.answer(testing, Ok(Reply::ConnectionTests(tests)));
    scene
}

#[test]
fn a_connection_is_saved_then_tested_then_opened() {
    let mut scene = typing();
    scene.press(&["ctrl-s"]);
    assert!(scene.text().contains("Name is missing") && scene.effects.is_empty());
    scene.write("q1").press(&["ctrl-s"]);
    let saved = scene.effects.iter().find_map(|effect| match effect {
        Effect::SaveContext { fields, replaces, .. } => Some((fields.clone(), replaces.clone())),
        _ => None,
    });
    let (fields, replaces) = saved.expect("it is saved");
    assert_eq!((fields.name.as_str(), replaces), ("q1", None));
    assert_eq!(fields.endpoints, "https://127.0.0.1:2379");
    scene.answer(saving, Err(Failure::new(FailureKind::Server, "the key is missing")));
    assert!(scene.text().contains("the key is missing"), "{}", scene.text());
    let mut scene = tested();
    assert!(scene.text().contains("1 of 2 addresses work"), "{}", scene.text());
    scene.press(&["enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::Visit(Place::Context("prod".into())))]);
}

#[test]
fn enter_goes_through_the_fields_and_saves_at_the_end() {
    let mut scene = typing();
    scene.write("x");
    for _ in 0..9 {
        scene.press(&["enter"]);
        assert_eq!(scene.effects, []);
    }
    scene.write("yes").press(&["enter", "enter", "enter"]);
    assert!(
        matches!(&scene.effects[..], [Effect::SaveContext { fields, .. }] if fields.write == "yes")
    );
}

#[test]
fn a_saved_connection_is_tested_and_edited_from_home() {
    let mut scene = listed();
    scene.press(&["down", "down", "t"]);
    assert!(
        scene
            .effects
            .iter()
            .any(|it| matches!(it, Effect::TestConnection(_, name) if name == "prod"))
    );
    scene.press(&["esc", "e"]);
    let name = Some("prod".to_owned());
    let reads = |effect: &Effect| matches!(effect, Effect::ReadContext(_, read) if *read == name);
    assert!(scene.effects.iter().any(reads), "{:?}", scene.effects);
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Home");
}

#[test]
fn after_a_failed_test_the_cursor_is_on_the_field_to_change() {
    let mut scene = tested();
    scene.press(&["e"]);
    scene.answer(reading, Ok(Reply::Context(Box::default())));
    let text = scene.text();
    assert!(text.contains("CA certificate that signed the members"), "{text}");
}

pub fn by_ssh() -> Scene {
    let mut scene = home(ClusterList::default());
    let fields = ContextFields {
        ssh_names: vec!["cp1".into(), "cp2".into(), "web".into()],
        ..ContextFields::default()
    };
    scene.press(&["c"]).answer(reading, Ok(Reply::Context(Box::new(fields))));
    scene.write("prod").press(&["tab", "right", "tab"]);
    scene
}

#[test]
fn a_host_is_chosen_from_the_suggestions_and_needs_no_address() {
    let mut scene = by_ssh();
    assert!(scene.press(&["ctrl-s"]).text().contains("Hosts is missing"));
    assert_eq!(scene.write("me@c").press(&["right", "right"]).effects, []);
    let [Effect::SaveContext { fields, .. }] = &scene.press(&["ctrl-s"]).effects[..] else {
        panic!()
    };
    assert_eq!((fields.reach_by, fields.ssh.as_str()), (super::ReachBy::Ssh, "me@cp2"));
}
