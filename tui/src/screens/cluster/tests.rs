//! Keys of the screen Cluster.

use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::testing::{Scene, act};
use protocol::NodeAction;

#[test]
fn an_action_applies_to_the_member_that_is_shown_under_the_cursor() {
    let mut scene = Scene::local(3);
    scene.press(&["O", "home", "X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n3")]);
    scene.press(&["/"]).write("role=leader").press(&["enter", "X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n1")]);
}

#[test]
fn marked_members_are_killed_together_and_not_replaced_together() {
    let mut scene = Scene::local(5);
    scene.press(&["down", "space", "space", "R"]);
    assert!(scene.toast().contains("one member at a time") && !scene.asks());
    scene.press(&["X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n2,n3")]);
}

#[test]
fn one_key_starts_and_stops_the_load_of_a_local_cluster() {
    let mut scene = Scene::local(3);
    assert_eq!(scene.press(&["b"]).commands(), [SupervisorCommand::StartLoad]);
    scene.supervisor(SupervisorUpdate::Load(Some("998 calls/s".into())));
    assert!(scene.text().contains("998 calls/s"));
    assert_eq!(scene.press(&["b"]).commands(), [SupervisorCommand::StopLoad]);
    assert!(!scene.supervisor(SupervisorUpdate::Load(None)).text().contains("calls/s"));
    assert_eq!(Scene::remote(3, false).press(&["b"]).effects, []);
}
