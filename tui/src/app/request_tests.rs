//! Tests of the ways to a request, and of the connection after it.

use client::certificates::CaKey;
use operations::opening::Preparation;
use operations::request::PlanRequest;
use operations::session::Backup;

use crate::messages::effect::{Effect, Remembrance};
use crate::messages::msg::{Msg, Reply};
use crate::testing::{Scene, url};

#[test]
fn each_repair_asks_for_what_it_lacks_and_completes_that() {
    for (word, label, completion) in [
        ("restore", "backup:", Effect::CompleteFile("x".into())),
        ("renew", "key of the CA:", Effect::CompleteFile("x".into())),
        ("renew --days 30", "key of the CA:", Effect::CompleteFile("x".into())),
        ("grow", "new hosts:", Effect::CompleteHost("x".into())),
    ] {
        let mut scene = Scene::context(true);
        assert!(scene.command(word).press(&["enter"]).text().contains(label), "{}", scene.text());
        assert_eq!(scene.write("x").press(&["tab"]).effects, [completion]);
        assert_eq!(scene.press(&["enter"]).screen(), "Plan");
    }
    assert!(Scene::context(false).command("renew --san a/b").toast().contains("write a host name"));
    assert!(Scene::context(false).command("shrink --remove n9").text().contains("✗"));
}

#[test]
fn a_restore_warns_of_the_backup_of_another_cluster() {
    let mut scene = Scene::context(false);
    let line = "restore store --at '10 min ago' --identity key";
    let [Effect::Prepare(id, request, _)] = &scene.command(line).effects.clone()[..] else {
        panic!("{}", scene.text())
    };
    assert_eq!(PlanRequest::parse(line).as_ref(), Ok(request));
    let backup = Some(Backup { doubt: Some("it is of staging".into()), ..Backup::default() });
    scene.send(Msg::Reply(
        *id,
        Ok(Reply::Prepared(Preparation { backup, ..Preparation::default() })),
    ));
    assert!(scene.text().contains("▲ it is of staging"), "{}", scene.text());
}

#[test]
fn a_renewal_asks_for_the_passphrase_until_it_is_right_and_never_shows_it() {
    let prepared = |pem: &str| {
        let mut preparation = Preparation::default();
        preparation.ca_files.keys.push(CaKey::new("ca.key".as_ref(), pem.into()));
        Ok(Reply::Prepared(preparation))
    };
    let mut scene = Scene::context(false);
    let [Effect::Prepare(id, ..)] = scene.command("renew --ca-key ca.key").effects[..] else {
        panic!()
    };
    scene.send(Msg::Reply(id, prepared("-----BEGIN ENCRYPTED PRIVATE KEY-----")));
    for (reply, text) in [
        (Err(client::Failure::local("it is wrong")), "it is wrong"),
        (prepared(""), "sign the certificates again"),
    ] {
        let shown = scene.write("sesame ").text();
        assert!(shown.contains("passphrase:") && !shown.contains("sesame"), "{shown}");
        let [Effect::Decrypt(id, _, typed)] = &scene.press(&["enter"]).effects.clone()[..] else {
            panic!()
        };
        assert_eq!(typed.0, "sesame ");
        scene.send(Msg::Reply(*id, reply));
        assert!(scene.text().contains(text), "{}", scene.text());
    }
}

#[test]
fn a_new_connection_waits_for_an_editor_and_a_plan_waits_for_it() {
    let mut scene = Scene::context(false);
    assert_eq!(scene.press(&["i", "r"]).effects, [Effect::Reconnect(Remembrance::Keep)]);
    assert!(!scene.keys().press(&["n"]).model.can_change_connection());
    assert!(scene.press(&["esc"]).model.can_change_connection());
    assert!(scene.command("compare hashes").text().contains("querying the members"));
    scene.send(Msg::Reconnected(Ok(vec![url(2)])));
    assert!(
        scene.effects.contains(&Effect::Poll(vec![url(2)]))
            && scene.model.shared.cluster.members.is_empty()
    );
    assert!(
        scene.effects.iter().any(|effect| matches!(effect, Effect::List(..))),
        "the keys below the page are read again"
    );
}

#[test]
fn the_help_runs_what_it_lists() {
    let mut scene = Scene::local(3);
    scene.press(&["2", "?", "/"]).write("SIGKILL").press(&["enter", "enter"]);
    assert!(scene.text().contains("Kill n1?"), "{}", scene.text());
}

#[test]
fn a_narrow_footer_has_the_actions_of_its_screen() {
    let mut scene = Scene::local(3);
    scene.model.shared.size = (80, 24);
    assert!(
        scene.text().contains("\n X kill  r restart  R replace  i checks  enter menu"),
        "{}",
        scene.text()
    );
    assert!(scene.keys().text().contains("\n e edit  n new  d delete"));
}
