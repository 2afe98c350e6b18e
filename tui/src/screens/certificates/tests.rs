//! Tests of the page Certificates, and of the warnings on other screens.

use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::*;
use client::members::Member;
use operations::certificates::{Certificate, CertificateRole};
use operations::cluster::PollResult;

fn reading(scene: &Scene) -> Option<RequestId> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::ReadCertificates { id, .. } => Some(*id),
        _ => None,
    })
}

/// A healthy cluster whose server certificate has so many days left.
pub fn expiring(days: i64) -> Scene {
    let mut scene = Scene::remote(1, true);
    assert_eq!(reading(&scene), None, "nothing uses TLS");
    let peer = "https://10.0.0.1:2380".to_owned();
    let member =
        Member { peer_urls: vec![peer.clone()], ..scene.model.shared.cluster.members[0].clone() };
    scene.send(Msg::Poll(PollResult::Members { from: id(1), members: vec![member] })).round();
    let request = reading(&scene).expect("they are read without being asked for");
    let now_s = (scene.now.unix_ms / 1_000) as i64;
    let of = |role, place: &str, days: Option<i64>| Certificate {
        role,
        place: place.to_owned(),
        member: place.starts_with("https").then(|| "n1".to_owned()),
        subject: days.map(|_| "O=shop, CN=etcd".to_owned()),
        not_before: days.map(|_| now_s - 360 * 86_400),
        not_after: days.map(|days| now_s + days * 86_400),
        unread: days.is_none().then(|| "the port cannot be reached from here".to_owned()),
    };
    let found = vec![
        of(CertificateRole::Server, "https://10.0.0.1:2379", Some(days)),
        of(CertificateRole::Peer, &peer, None),
        of(CertificateRole::Client, "client.crt", Some(200)),
        of(CertificateRole::Authority, "ca.crt", Some(3_290)),
    ];
    scene.send(Msg::Poll(PollResult::Certificates(found)));
    scene.send(Msg::Reply(request, Ok(Reply::CertificatesRead)));
    scene
}

#[test]
fn five_days_left_is_said_on_every_screen() {
    assert!(!expiring(31).text().contains("expires"));
    let mut scene = expiring(5);
    assert!(scene.text().contains("the server certificate of n1"), "{}", scene.text());
    scene.press(&["2"]).send(Msg::Resize(80, 24));
    assert!(scene.text().contains("certificate expires in 5 days"), "{}", scene.text());
    assert!(expiring(-3).text().contains("certificate expired 3 days ago"));
}

#[test]
fn they_are_read_again_when_the_page_opens_and_not_with_each_poll() {
    let mut scene = expiring(5);
    assert_eq!(reading(scene.round()), None);
    scene.press(&["C"]);
    assert_eq!((scene.screen(), reading(&scene).is_some()), ("Certificates", true));
    assert_eq!(scene.press(&["esc"]).screen(), "Cluster");
}
