//! Tests of the link matrix: what is asked, refused and sent.

use crate::testing::*;
use protocol::Request;
use protocol::{Capability, LinkFault, LinkView, NodeFault};

/// A local cluster whose links can be cut.
pub fn linked(nodes: usize) -> Scene {
    let mut scene = Scene::local(nodes);
    let able = |name: &str, available| Capability {
        name: name.into(),
        available,
        reason: if available { String::new() } else { "etcd does not support it".into() },
    };
    let capabilities = vec![able("link", true), able("proc.pause", true), able("clock", false)];
    scene.view(|view| view.capabilities = capabilities);
    links(&mut scene, nodes, &[]);
    scene.press(&["8"]);
    scene
}

/// Three nodes behind proxies that have seen these clients.
pub fn with_clients(clients: &[&str]) -> Scene {
    let mut scene = linked(3);
    let link = |(from, to): (&str, &str)| LinkView {
        from: from.into(),
        to: to.into(),
        fault: LinkFault::Ok,
        bytes_per_second: 420,
        connections: 1,
    };
    let pairs = clients.iter().flat_map(|client| ["n1", "n2", "n3"].map(|node| (*client, node)));
    scene.view(|view| {
        view.clients = Some(clients.iter().map(ToString::to_string).collect());
        view.client_links = pairs.flat_map(|(a, b)| [(a, b), (b, a)]).map(link).collect();
    });
    scene
}

/// Reports every link of a cluster, some of them in another state than ok.
pub fn links(scene: &mut Scene, nodes: usize, faults: &[(usize, usize, LinkFault)]) {
    let state = |from, to| {
        let fault = faults.iter().find(|(f, t, _)| (*f, *t) == (from, to));
        fault.map_or(LinkFault::Ok, |(.., state)| *state)
    };
    let pairs = (1..=nodes).flat_map(|a| (1..=nodes).map(move |b| (a, b))).filter(|(a, b)| a != b);
    let all = pairs.map(|(from, to)| LinkView {
        from: format!("n{from}"),
        to: format!("n{to}"),
        fault: state(from, to),
        bytes_per_second: 1_234,
        connections: 3,
    });
    scene.view(|view| view.links = all.collect());
}

#[test]
fn without_the_capability_the_screen_is_absent_with_a_reason() {
    let mut scene = Scene::local(3);
    scene.press(&["8"]);
    assert_eq!(scene.screen(), "Cluster");
    assert!(scene.toast().contains("does not offer"), "{}", scene.toast());
    let mut scene = Scene::remote(3, false);
    scene.press(&["8"]);
    assert!(scene.toast().contains("started here"), "{}", scene.toast());
}

#[test]
fn freezing_a_link_needs_an_answer_and_healing_none() {
    let mut scene = linked(3);
    scene.press(&["right", "f"]);
    assert!(scene.commands().is_empty(), "it asks first");
    scene.press(&["right", "enter"]);
    assert_eq!(scene.requests(), [link("n1", "n2", LinkFault::Freeze)]);
    scene.press(&["x", "o"]);
    let both = [link("n1", "n2", LinkFault::Ok), link("n2", "n1", LinkFault::Ok)];
    assert_eq!(scene.requests(), both);
    scene.press(&["h"]);
    assert_eq!(scene.requests(), [Request::Heal]);
}

#[test]
fn a_typed_delay_is_checked_and_sent_without_a_question() {
    let mut scene = linked(3);
    scene.press(&["down", "d", "end"]).write("x").press(&["enter"]);
    assert!(
        scene.model.overlay.is_some() && scene.commands().is_empty(),
        "`50±10x` is not a delay"
    );
    scene.press(&["backspace", "enter"]);
    let state = LinkFault::Delay { ms: 50, jitter_ms: 10 };
    assert_eq!(scene.requests(), [link("n2", "n1", state)]);
}

#[test]
fn isolating_cuts_all_links_of_the_node_in_both_directions() {
    let mut scene = linked(3);
    scene.press(&["down", "i", "right", "enter"]);
    let sent = scene.requests();
    assert_eq!(sent.len(), 4);
    for other in ["n1", "n3"] {
        assert!(sent.contains(&link("n2", other, LinkFault::Freeze)));
        assert!(sent.contains(&link(other, "n2", LinkFault::Freeze)));
    }
}

#[test]
fn a_partition_needs_two_sides_of_known_nodes() {
    for wrong in ["", "n1", "n1|", "n1|n9", "n1,n2|n2,n3"] {
        let mut scene = linked(3);
        scene.press(&["p"]);
        for _ in 0..20 {
            scene.press(&["backspace"]);
        }
        scene.write(wrong).press(&["enter"]);
        assert!(scene.commands().is_empty(), "{wrong}");
    }
    let mut scene = linked(3);
    scene.press(&["p", "enter", "right", "enter"]);
    assert_eq!(scene.requests().len(), 4);
}

#[test]
fn the_palette_lists_node_faults_with_the_reason_of_a_refusal() {
    let scene = linked(3);
    let found = crate::app::palette::matching(&scene.model, "fault n2 clock");
    assert_eq!(found[0].refused.as_deref(), Some("etcd does not support it"));
    let mut scene = linked(3);
    scene.press(&[":"]).write("fault n2 slow").press(&["enter", "right", "enter"]);
    let fault = NodeFault::Slow { percent: 50 };
    assert_eq!(scene.requests(), [Request::Fault { selector: "n2".into(), fault }]);
}

#[test]
fn a_client_has_a_row_for_each_direction_and_does_not_count_for_the_quorum() {
    let mut scene = with_clients(&["b"]);
    scene.press(&["end", "right"]).view(|view| view.clients = Some(vec!["a".into(), "b".into()]));
    assert!(scene.press(&["f"]).text().contains("the quorum is not affected"));
    assert_eq!(scene.press(&["y"]).requests(), [link("n2", "b", LinkFault::Freeze)]);
    assert_eq!(scene.press(&["up", "o"]).requests(), [link("b", "n2", LinkFault::Ok)]);
    assert_eq!(scene.press(&["down", "i", "y"]).requests().len(), 6);
}

#[test]
fn typed_links_take_the_names_of_clients() {
    let typed = |text: &str| {
        let mut scene = with_clients(&["a", "rest-leader"]);
        scene.press(&[":"]).write(text).press(&["enter"]);
        if scene.asks() {
            scene.press(&["y"]);
        }
        (scene.requests(), scene.toast().to_owned())
    };
    let both = |client, fault| -> Vec<Request> {
        ["n1", "n2", "n3"]
            .iter()
            .flat_map(|node| [link(client, node, fault), link(node, client, fault)])
            .collect()
    };
    assert_eq!(
        typed("link a<>all delay 200").0,
        both("a", LinkFault::Delay { ms: 200, jitter_ms: 0 })
    );
    assert_eq!(typed("isolate a").0, both("a", LinkFault::Freeze));
    assert_eq!(typed("link rest-leader<>rest reset").0, both("rest-leader", LinkFault::Reset));
    assert_eq!(typed("partition a,n1|rest-leader,n2").0.len(), 6);
    assert!(typed("link a>rest-leader freeze").1.contains("no links to each other"));
    assert!(typed("isolate c").1.contains("the clients are a, rest-leader"));
}
