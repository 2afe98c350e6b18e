//! The v2 API with the authentication of v3: only root may use it. Tested on our node only, because
//! etcd 3.4 has separate users for v2 and accepts everybody while there are none.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::http::{Answer, open, request};
use super::{form, start};
use crate::compat::auth_wire::{disable, set_up};
use crate::support::tools::Engine;

#[test]
fn v2_is_for_root_while_authentication_is_on() {
    super::run(Engine::Ours, only_for_root);
}

fn only_for_root(engine: Engine) {
    let cluster = start(engine, 1);
    let url = cluster.nodes[0].client_url();
    form(&cluster, 0, "PUT", "/a", "value=1").with_status(201);
    let mut watcher = open(&url, "GET", "/v2/keys/a?wait=true&stream=true", &[], b"");
    form(&cluster, 0, "PUT", "/a", "value=2");
    assert_eq!(watcher.line().unwrap()["node"]["value"], "2");
    set_up(&cluster.client(0));

    let ask = |credentials: &str, method: &str, path: &str, body: &[u8]| -> Answer {
        let authorization = format!("Basic {}", STANDARD.encode(credentials));
        let mut headers = vec![("Content-Type", "application/x-www-form-urlencoded")];
        if !credentials.is_empty() {
            headers.push(("Authorization", authorization.as_str()));
        }
        request(&url, method, path, &headers, body)
    };
    let cases = [
        ("GET", "/v2/keys/a", ""),
        ("GET", "/v2/keys/a?wait=true", ""),
        ("PUT", "/v2/keys/a", "value=3"),
        ("DELETE", "/v2/keys/a", ""),
        ("GET", "/v2/members", ""),
        ("DELETE", "/v2/members/1", ""),
        ("GET", "/v2/machines", ""),
        ("GET", "/v2/stats/self", ""),
        ("GET", "/v2/stats/store", ""),
    ];
    for credentials in ["", "alice:pw", "root:wrong", "nobody:pw", "root"] {
        for (method, path, body) in cases {
            let answer = ask(credentials, method, path, body.as_bytes()).with_status(401);
            let told = answer.json();
            if path.starts_with("/v2/keys") {
                assert_eq!((&told["errorCode"], &told["cause"]), (&110.into(), &REFUSED.into()));
            } else {
                assert_eq!(told["message"], REFUSED, "{path}");
            }
        }
    }
    let value = ask("root:pw", "GET", "/v2/keys/a", b"").with_status(200).json();
    assert_eq!(value["node"]["value"], "2");
    ask("root:pw", "PUT", "/v2/keys/a", b"value=3").with_status(200);
    assert_eq!(watcher.line(), None, "a watcher without credentials ends");
    ask("root:pw", "GET", "/v2/members", b"").with_status(200);
    ask("root:pw", "DELETE", "/v2/members/1", b"").with_status(404);
    disable(&cluster.client(0));
    ask("", "PUT", "/v2/keys/a", b"value=4").with_status(200);
}

const REFUSED: &str = "Insufficient credentials";
