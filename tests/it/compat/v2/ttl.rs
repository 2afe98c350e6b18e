//! TTLs of keys and directories.

use super::http::open;
use super::{against_both, form, get, start};
use crate::support::eventually;
use crate::support::tools::Engine;

against_both!(
    watchers_are_notified_when_a_key_expires,
    an_expired_directory_removes_its_content,
    a_refresh_keeps_it_alive,
    it_expires_under_another_leader,
);

fn watchers_are_notified_when_a_key_expires(engine: Engine) {
    let cluster = start(engine, 1);
    // The answer has the time that is left, which is less if the write took a second.
    let set = eventually("an answer with the whole TTL", || {
        let set = form(&cluster, 0, "PUT", "/a", "value=1&ttl=2").json();
        if set["node"]["ttl"] == 2 { Ok(set) } else { Err(set.to_string()) }
    });
    let next = set["node"]["modifiedIndex"].as_u64().unwrap() + 1;
    let path = format!("/v2/keys/a?wait=true&waitIndex={next}");
    let mut watch = open(&cluster.nodes[0].client_url(), "GET", &path, &[], b"");
    let event = watch.line().unwrap();
    assert_eq!(event["action"], "expire");
    assert_eq!(event["node"]["createdIndex"], set["node"]["createdIndex"]);
    assert_eq!(event["node"]["value"], serde_json::Value::Null);
    assert_eq!(event["prevNode"]["value"], "1");
    assert_eq!(event["prevNode"]["expiration"], set["node"]["expiration"]);
    let gone = get(&cluster, 0, "/a").with_status(404);
    assert_eq!(gone.index(), event["node"]["modifiedIndex"].as_u64().unwrap());
}

fn an_expired_directory_removes_its_content(engine: Engine) {
    let cluster = start(engine, 1);
    form(&cluster, 0, "PUT", "/d", "dir=true&ttl=5").with_status(201);
    form(&cluster, 0, "PUT", "/d/a", "value=1").with_status(201);
    form(&cluster, 0, "PUT", "/stays", "value=1&ttl=1000");
    // Without a TTL again.
    form(&cluster, 0, "PUT", "/stays", "value=1");
    eventually("the end of the directory", || match get(&cluster, 0, "/d/a").status {
        404 => Ok(()),
        status => Err(status.to_string()),
    });
    assert_eq!(get(&cluster, 0, "/d").with_status(404).json()["cause"], "/d");
    assert_eq!(get(&cluster, 0, "/stays").json()["node"]["ttl"], serde_json::Value::Null);
}

fn a_refresh_keeps_it_alive(engine: Engine) {
    let cluster = start(engine, 1);
    form(&cluster, 0, "PUT", "/kept", "value=1&ttl=5");
    form(&cluster, 0, "PUT", "/short", "value=1&ttl=5");
    form(&cluster, 0, "PUT", "/kept", "refresh=true&ttl=1000").with_status(200);
    eventually("the end of the other key", || match get(&cluster, 0, "/short").status {
        404 => Ok(()),
        status => Err(status.to_string()),
    });
    let kept = get(&cluster, 0, "/kept").with_status(200).json();
    assert!(kept["node"]["ttl"].as_u64().unwrap() > 900, "{kept}");
}

fn it_expires_under_another_leader(engine: Engine) {
    let mut cluster = start(engine, 3);
    let leader = cluster.leader();
    form(&cluster, leader, "PUT", "/a", "value=1&ttl=3").with_status(201);
    cluster.nodes[leader].kill();
    let next = cluster.leader();
    eventually("the end of the key", || match get(&cluster, next, "/a").status {
        404 => Ok(()),
        status => Err(status.to_string()),
    });
}
