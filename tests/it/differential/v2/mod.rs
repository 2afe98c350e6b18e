//! The v2 keys: sends the same random requests to our node and to etcd 3.4, and compares statuses,
//! headers and bodies.
//!
//! Indexes in requests are relative to the initial index of each server.

mod generate;

use serde_json::Value;

use crate::compat::v2::{http, level};
use crate::differential::{both, different, from_environment, say, seeds};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::{self, Engine};
use generate::{Generator, Request, Step};
use http::Answer;

/// Default number of requests in a run.
const REQUESTS: u64 = 300;

const FORM: &str = "application/x-www-form-urlencoded";

/// Number of previous requests that are printed with a difference.
const SHOWN_BEFORE: usize = 8;

#[test]
fn as_etcd34_answers_v2() {
    if !tools::are_there([Engine::Ours.program(), Engine::Etcd34.program()]) {
        return;
    }
    let count = from_environment("ETCD_TUI_DIFFERENTIAL_REQUESTS").unwrap_or(REQUESTS);
    for seed in seeds() {
        say(&format!("v2 run with {}: seed {seed}, {count} requests\n", Engine::Etcd34));
        run(seed, count);
    }
}

fn run(seed: u64, count: u64) {
    let theirs = Server::start(Engine::Etcd34);
    let ours = Server::start(Engine::Ours);
    let mut generator = Generator::new(seed);
    let mut asked: Vec<Step> = Vec::new();
    for number in 0..count {
        let step = generator.next();
        let right = theirs.answer(&step);
        let answer = ours.answer(&step);
        generator.learn(theirs.index());
        if answer != right {
            let before = &asked[asked.len().saturating_sub(SHOWN_BEFORE)..];
            different(&format!(
                "seed {seed}, request {number} is answered differently\n\
                 before it: {before:?}\nrequest: {step:?}\n{}\n",
                both(Engine::Etcd34, &right, &answer)
            ));
        }
        asked.push(step);
    }
}

/// A server, and its initial index.
struct Server {
    cluster: Cluster,
    base: u64,
}

impl Server {
    fn start(engine: Engine) -> Server {
        let cluster = Cluster::start(engine, 1, &["--enable-v2=true"]);
        cluster.wait_for_version();
        let mut server = Server { cluster, base: 0 };
        server.base = server.index();
        server
    }

    /// The latest index, relative to the initial one.
    fn index(&self) -> u64 {
        let answer = http::request(&self.url(), "HEAD", "/v2/keys/nothing", &[], b"");
        answer.index() - self.base
    }

    fn url(&self) -> String {
        self.cluster.nodes[0].client_url()
    }

    fn answer(&self, step: &Step) -> String {
        match step {
            Step::Request(request) => format!("{:?}", self.ask(request)),
            Step::Wait(wait, write) => self.wait(wait, write),
            Step::Expire(key) => self.expire(key),
            Step::Shape(path) => {
                let answer = http::request(&self.url(), "GET", path, &[], b"");
                format!("{} {}", answer.status, shape(&answer.json()))
            }
        }
    }

    fn ask(&self, request: &Request) -> Answer {
        let (path, body) = (self.real(&request.path), self.real(&request.body));
        let headers = [("Content-Type", FORM)];
        let method = request.method;
        let answer = http::request(&self.url(), method, &path, &headers, body.as_bytes());
        let mut answer = level::level(answer, self.base);
        // Values are never numbers here, so a number in a comparison is an index.
        for (before, end) in [("[", " "), (" != ", "]")] {
            answer.body = level::renumber(&answer.body, before, end, self.base);
        }
        if method == "GET" && !path.contains("sorted=true") {
            answer.body = in_order(&answer.body);
        }
        // Go sends the length of short bodies only, and none for HEAD.
        answer.headers.remove("content-length");
        answer.headers.remove("transfer-encoding");
        answer
    }

    /// Replaces `{7}` by the initial index plus 7.
    fn real(&self, text: &str) -> String {
        let Some((before, rest)) = text.split_once('{') else { return text.to_owned() };
        let (number, after) = rest.split_once('}').expect("an index");
        let index = self.base + number.parse::<u64>().expect("a number");
        format!("{before}{index}{}", self.real(after))
    }

    /// Waits for the event of the write.
    fn wait(&self, wait: &Request, write: &Request) -> String {
        let waiting = http::open(&self.url(), wait.method, &self.real(&wait.path), &[], b"");
        let written = self.ask(write);
        let response = level::level(waiting.finish(), self.base);
        format!("{response:?}\n{written:?}")
    }

    /// Creates a key that expires.
    fn expire(&self, key: &str) -> String {
        let path = format!("/v2/keys{key}");
        let put = Request { method: "PUT", path: path.clone(), body: "value=x&ttl=1".into() };
        let put = self.ask(&put);
        let get = Request { method: "GET", path: path.clone(), body: String::new() };
        let gone = eventually("the end of a key", || {
            let answer = self.ask(&get);
            if answer.status == 200 { Err(format!("{answer:?}")) } else { Ok(answer) }
        });
        let past = format!("{path}?wait=true&waitIndex={}", self.base + self.index());
        let event = level::level(http::request(&self.url(), "GET", &past, &[], b""), self.base);
        format!("{put:?}\n{gone:?}\n{event:?}")
    }
}

/// Sorts lists of keys, because etcd returns them in any order unless one is requested.
fn in_order(body: &str) -> String {
    fn sort(node: &mut Value) {
        let Some(nodes) = node.get_mut("nodes").and_then(Value::as_array_mut) else { return };
        nodes.iter_mut().for_each(sort);
        nodes.sort_by_key(|node| node["key"].as_str().unwrap_or_default().to_owned());
    }
    let Ok(mut event) = serde_json::from_str::<Value>(body) else { return body.to_owned() };
    sort(&mut event["node"]);
    event.to_string()
}

/// The field names of a value, with the types of the fields.
fn shape(value: &Value) -> String {
    match value {
        Value::Object(rows) => {
            let rows = rows.iter().map(|(name, value)| format!("{name}: {}", shape(value)));
            format!("{{{}}}", rows.collect::<Vec<_>>().join(", "))
        }
        Value::Array(all) => format!("[{}]", all.first().map(shape).unwrap_or_default()),
        Value::String(_) => "text".into(),
        Value::Number(_) => "number".into(),
        Value::Bool(_) => "truth".into(),
        Value::Null => "null".into(),
    }
}
