//! The differential run: sends the same random requests, valid and invalid, to our node and to real
//! etcd, and compares every response.
//!
//! etcd's response is the expected one. Values that depend on the run (ids, terms, ports, remaining
//! time) are replaced first, see [`normalize`]; [`accepted`] lists the accepted differences with their
//! reasons. A run is a function of its seed, which is printed: `ETCD_TUI_DIFFERENTIAL_SEED=17 cargo
//! test --test it differential` repeats seed 17, and `random` in its place draws a new one.
//! `ETCD_TUI_DIFFERENTIAL_REQUESTS=20000` makes a run longer, and with `ETCD_TUI_DIFFERENTIAL_ALL=1`
//! a run continues after a difference.
//!
//! Behaviour that depends on time, such as expiring leases, is tested in the compatibility suite.

mod accepted;
mod generate;
mod generate_auth;
mod json_notation;
mod maintenance;
mod malformed;
mod normalize;
mod server;
mod sessions;
mod step;
mod users;
mod v2;
mod watching;
mod wire;

use std::io::Write as _;

use crate::differential::accepted::Reference;
use crate::differential::generate::Generator;
use crate::differential::json_notation::{Parser, Spelling};
use crate::differential::server::Server;
use crate::differential::step::Step;
use crate::differential::wire::Way;
use crate::support::tools::{self, Engine};

/// Default number of requests in a run.
const REQUESTS: u64 = 1_200;
/// The same for runs through the gateway or with users, whose requests take longer.
const REQUESTS_OF_OTHERS: u64 = 300;

/// Number of previous requests that are printed with a difference.
const SHOWN_BEFORE: usize = 6;

/// The requests of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// Keys, leases, watches, members and maintenance over gRPC.
    Grpc,
    /// The same through the JSON gateway, in all valid notations, and with malformed requests.
    Gateway,
    /// Users, roles and permissions, with requests of several users over gRPC and the gateway.
    Users,
}

impl Course {
    fn next(self, generator: &mut Generator) -> Step {
        match self {
            Course::Grpc => generator.next(),
            Course::Gateway => generator.next_by_gateway(),
            Course::Users => generator.next_with_users(),
        }
    }

    /// Requests at the end of a run, because they take seconds.
    fn last(self, generator: &Generator) -> Option<Step> {
        let goes_down = self == Course::Grpc && generator.reference.goes_down_in_order;
        goes_down.then_some(Step::Downgrades)
    }

    /// Both servers get the same requests.
    fn way(self, seed: u64, parser: Parser) -> Way {
        match self {
            Course::Grpc => Way::Grpc,
            Course::Gateway => Way::Gateway(Spelling::new(seed, parser)),
            Course::Users => Way::Either(Spelling::new(seed, parser)),
        }
    }
}

#[test]
fn as_etcd35_answers() {
    compare_with(Engine::Etcd35, Course::Grpc, REQUESTS);
}

#[test]
fn as_the_gateway_of_etcd35_answers() {
    compare_with(Engine::Etcd35, Course::Gateway, REQUESTS_OF_OTHERS);
}

#[test]
fn as_etcd35_answers_its_users() {
    compare_with(Engine::Etcd35, Course::Users, REQUESTS_OF_OTHERS);
}

#[test]
fn as_etcd37_answers() {
    compare_with_37(Course::Grpc, REQUESTS);
}

#[test]
fn as_the_gateway_of_etcd37_answers() {
    compare_with_37(Course::Gateway, REQUESTS_OF_OTHERS);
}

#[test]
fn as_etcd37_answers_its_users() {
    compare_with_37(Course::Users, REQUESTS_OF_OTHERS);
}

fn compare_with_37(course: Course, count: u64) {
    if tools::has_etcd37() {
        compare_with(Engine::Etcd37, course, count);
    }
}

fn compare_with(reference: Engine, course: Course, count: u64) {
    if !tools::are_there([Engine::Ours.program(), reference.program()]) {
        return;
    }
    let count = from_environment("ETCD_TUI_DIFFERENTIAL_REQUESTS").unwrap_or(count);
    for seed in seeds() {
        say(&format!("{course:?} run with {reference}: seed {seed}, {count} requests\n"));
        run(reference, course, seed, count);
    }
}

fn seeds() -> Vec<u64> {
    crate::support::seed("ETCD_TUI_DIFFERENTIAL_SEED").map_or(vec![1, 2, 3], |seed| vec![seed])
}

/// One run: new nodes, `count` random requests.
fn run(reference: Engine, course: Course, seed: u64, count: u64) {
    let parser = Reference::of(reference).parser;
    let mut ours = Server::start(Engine::Ours, course.way(seed, parser));
    let mut theirs = Server::start(reference, course.way(seed, parser));
    let mut generator = Generator::new(seed, reference);
    let mut asked: Vec<Step> = Vec::new();
    for number in 0..=count {
        let step = match number {
            number if number < count => course.next(&mut generator),
            _ => match course.last(&generator) {
                Some(step) => step,
                None => break,
            },
        };
        let right = theirs.answer(&step);
        let answer = ours.answer(&step);
        generator.learn(theirs.revision(), theirs.compacted());
        if answer != right && accepted::reason(reference, &step, &answer, &right).is_none() {
            let before = &asked[asked.len().saturating_sub(SHOWN_BEFORE)..];
            different(&format!(
                "seed {seed}, request {number} is answered differently\n\
                 before it: {before:?}\nrequest: {step:?}\n{}\n",
                both(reference, &right, &answer)
            ));
        }
        asked.push(step);
    }
}

/// Fails the test, or only prints the difference if all of a run are requested. After a difference
/// in the data, later differences mean nothing.
fn different(text: &str) {
    assert!(std::env::var_os("ETCD_TUI_DIFFERENTIAL_ALL").is_some(), "{text}");
    say(text);
}

/// Both responses, from the first difference on.
fn both(reference: Engine, right: &str, answer: &str) -> String {
    let same = right.chars().zip(answer.chars()).take_while(|(a, b)| a == b).count();
    let from = |text: &str| -> String { text.chars().skip(same.saturating_sub(200)).collect() };
    let cut = |text: String| -> String { text.chars().take(3_000).collect() };
    format!("{reference}: …{}\n\nours: …{}", cut(from(right)), cut(from(answer)))
}

fn from_environment(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is not a number: {value}")))
}

/// Written directly, because the test harness hides the output of tests that pass.
fn say(line: &str) {
    std::io::stderr().lock().write_all(line.as_bytes()).expect("standard error");
}
