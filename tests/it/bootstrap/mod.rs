//! Bootstrap with real processes: static list, discovery service, DNS, joining, and settings from
//! flags, files and the environment. Where possible, etcd takes part as a discovery service or as
//! an initial member, so that the protocol is proven to be etcd's.

mod article;
mod discovery;
mod dns;
mod settings;
mod static_members;

use crate::support::node::Node;
use crate::support::tools::Engine;

/// A temporary directory on disk.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Members `n1`, `n2`, … that do not run yet.
fn members(engine: Engine, root: &tempfile::TempDir, count: usize) -> Vec<Node> {
    (1..=count).map(|number| Node::new(engine, root.path(), &format!("n{number}"))).collect()
}

/// Asserts that all members are healthy, are in the member list with their names, and have the same
/// data.
#[track_caller]
fn assert_one_cluster(members: &mut [Node]) {
    for member in members.iter_mut() {
        member.wait_healthy();
    }
    members[0].client().put("written by", "the first").unwrap();
    for member in members.iter() {
        let read = member.client().get("written by", false).unwrap();
        assert_eq!(read.as_deref(), Some("the first"), "{}", member.name);
    }
    let mut expected: Vec<(String, String)> =
        members.iter().map(|member| (member.name.clone(), member.peer_url())).collect();
    expected.sort();
    crate::support::eventually("all members under their names", || {
        let listed = members[0].client().members()?;
        let mut listed: Vec<(String, String)> =
            listed.into_iter().map(|member| (member.name, member.peer_url)).collect();
        listed.sort();
        if listed == expected { Ok(()) } else { Err(format!("{listed:?}")) }
    });
}

/// `name=url,name=url`
fn listed(members: &[Node]) -> String {
    let pairs: Vec<String> =
        members.iter().map(|member| format!("{}={}", member.name, member.peer_url())).collect();
    pairs.join(",")
}
