//! Tests of the screen.

use crate::messages::access::{
    AccessRequest, AuthChange, AuthFacts, Identity, Permission, PermissionKind, Secret,
};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::*;
use client::key_range::KeyRange;
use client::{Failure, FailureKind};

fn permission(kind: PermissionKind, range: &str) -> Permission {
    Permission::new(kind, &KeyRange::parse(range).expect("a range"))
}

/// Four users and three roles. The session is one of root, or authentication is off.
pub fn team(enabled: bool) -> AuthFacts {
    let roles = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    AuthFacts {
        identity: Identity { user: enabled.then(|| "root".to_owned()), enabled: Some(enabled) },
        revision: Some(7),
        users: [
            ("alice".to_owned(), roles(&["app"])),
            ("bob".to_owned(), roles(&[])),
            ("ci".to_owned(), roles(&["deploy"])),
            ("root".to_owned(), roles(&["root"])),
        ]
        .into(),
        roles: [
            ("app".to_owned(), vec![permission(PermissionKind::ReadWrite, "/app/*")]),
            ("deploy".to_owned(), vec![permission(PermissionKind::Read, "/app/config/*")]),
            ("ops".to_owned(), vec![permission(PermissionKind::ReadWrite, "/team-7/*")]),
        ]
        .into(),
        is_complete: true,
    }
}

/// What alice may see.
pub fn alone() -> AuthFacts {
    let mut facts = team(true);
    facts.identity.user = Some("alice".to_owned());
    facts.users.retain(|user, _| user == "alice");
    facts.roles.retain(|role, _| role == "app");
    facts.is_complete = false;
    facts
}

fn reading(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Access(id, AccessRequest::Read { .. }) => Some(*id),
        _ => None,
    }
}

/// What was sent to be done, with its id.
fn asked(scene: &Scene) -> Option<(RequestId, AccessRequest)> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::Access(_, AccessRequest::Read { .. } | AccessRequest::Identify) => None,
        Effect::Access(id, request) => Some((*id, request.clone())),
        _ => None,
    })
}

/// The changes that were sent, which are answered with success.
fn changes(scene: &mut Scene) -> Vec<AuthChange> {
    let Some((id, AccessRequest::Change { changes, .. })) = asked(scene) else {
        panic!("no change: {:?}", scene.effects)
    };
    scene.send(Msg::Reply(id, Ok(Reply::Maintained)));
    changes
}

impl Scene {
    /// The screen Access with these users and roles.
    pub fn access(&mut self, facts: AuthFacts) -> &mut Self {
        self.send(Msg::Identity(facts.identity.clone()));
        self.press(&["5"]).answer(reading, Ok(Reply::Access(facts)))
    }
}

#[test]
fn a_typed_key_is_answered_with_who_may_use_it_and_why() {
    let mut scene = Scene::remote(3, true);
    scene.access(team(true)).press(&["a"]).write("/app/config/limits");
    let text = scene.text();
    assert!(text.contains("role app: /app/*") && text.contains("role deploy"), "{text}");
    scene.press(&["enter", "esc"]).press(&["down"]);
    assert!(scene.text().contains("What alice may do"), "{}", scene.text());
}

#[test]
fn a_key_of_the_tree_can_be_asked_about() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["down", "a"]).answer(reading, Ok(Reply::Access(team(true))));
    assert_eq!(scene.screen(), "Access");
    assert!(scene.text().contains("Who can read or write /app/*"), "{}", scene.text());
}

#[test]
fn enabling_authentication_takes_a_password_twice_and_never_shows_it() {
    let mut scene = Scene::remote(3, false);
    scene.access(team(false)).press(&["A"]).write("pa55word");
    assert!(scene.text().contains("••••••••") && !scene.text().contains("pa55"));
    scene.press(&["enter"]).write("pa55wort").press(&["enter"]);
    assert!(scene.text().contains("does not match"), "{}", scene.text());
    scene.press(&["backspace"]).write("d").press(&["enter"]);
    let text = scene.text();
    assert!(text.contains("alice, bob, ci") && text.contains("refused from then on"), "{text}");
    assert_eq!(asked(&scene), None, "nothing is done before the question is answered");
    scene.press(&["right", "enter"]);
    let (id, request) = asked(&scene).expect("a request");
    assert_eq!(request, AccessRequest::Enable(Secret("pa55word".into())));
    scene.send(Msg::Identity(team(true).identity)).send(Msg::Reply(id, Ok(Reply::Maintained)));
    let keeps =
        |effect: &Effect| matches!(effect, Effect::KeepLogin { user, .. } if user == "root");
    assert!(scene.effects.iter().any(keeps), "the next session logs in: {:?}", scene.effects);
    assert!(scene.text().contains("as root"), "{}", scene.text());
}

#[test]
fn a_role_is_granted_after_saying_what_its_user_gains_and_taken_back_by_undo() {
    let mut scene = Scene::remote(3, false);
    scene.access(team(true)).press(&["down", "down", "right", "space"]);
    assert!(scene.text().contains("bob can then read and write /app/*."), "{}", scene.text());
    scene.press(&["y"]);
    let (user, role) = ("bob".to_owned(), "app".to_owned());
    let grant = AuthChange::GrantRole { user: user.clone(), role: role.clone() };
    assert_eq!(changes(&mut scene), [grant]);
    assert_eq!(scene.toast(), "done: grant the role app to bob; press U to undo it");
    scene.press(&["U"]);
    assert!(scene.text().contains("bob can no longer"), "{}", scene.text());
    scene.press(&["y"]);
    assert_eq!(changes(&mut scene), [AuthChange::RevokeRole { user, role }]);
    scene.press(&["U"]);
    assert_eq!(scene.toast(), "nothing that was done here can be undone");
}

#[test]
fn a_new_role_gets_its_permission_next() {
    let mut scene = Scene::remote(3, false);
    scene.access(team(true)).press(&["r"]).write("web").press(&["enter", "y"]);
    assert_eq!(changes(&mut scene), [AuthChange::AddRole("web".into())]);
    scene.press(&["p"]).write("/web/*").press(&["enter", "y"]);
    let permission = permission(PermissionKind::ReadWrite, "/web/*");
    assert_eq!(
        changes(&mut scene),
        [AuthChange::GrantPermission { role: "web".into(), permission }]
    );
}

#[test]
fn who_is_not_root_sees_what_is_known_of_himself() {
    let mut scene = Scene::remote(3, false);
    scene.access(alone());
    let text = scene.text();
    assert!(text.contains("You are alice. Only root may see other users"), "{text}");
    assert!(text.contains("role app"), "{text}");
    scene.press(&["n"]);
    assert!(scene.toast().contains("only a user with the role root"), "{}", scene.toast());
}

#[test]
fn a_session_without_a_user_can_log_in_even_if_it_only_reads() {
    let mut scene = Scene::remote(3, true);
    let identity = Identity { user: None, enabled: Some(true) };
    scene.access(AuthFacts { identity, ..AuthFacts::default() });
    assert!(scene.text().contains("L logs in"), "{}", scene.text());
    scene.press(&["L"]).write("alice").press(&["enter"]).write("pw").press(&["enter"]);
    let (id, request) = asked(&scene).expect("a request");
    assert_eq!(
        request,
        AccessRequest::LogIn { user: "alice".into(), password: Secret("pw".into()) }
    );
    let refused = Failure::new(FailureKind::Login, "login refused: wrong password");
    scene.send(Msg::Reply(id, Err(refused)));
    assert!(scene.toast().contains("login refused"), "{}", scene.toast());
}

#[test]
fn users_are_read_again_only_when_the_auth_revision_has_changed() {
    let mut scene = Scene::remote(3, true);
    scene.access(team(true));
    let mut known = None;
    for _ in 0..6 {
        scene.round();
        known = known.or(scene.effects.iter().find_map(|effect| match effect {
            Effect::Access(_, AccessRequest::Read { known }) => *known,
            _ => None,
        }));
    }
    assert_eq!(known, Some((true, 7)));
}
