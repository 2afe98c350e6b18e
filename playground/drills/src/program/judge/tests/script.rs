//! Writes a record in virtual time, in place of the shell. A test plans the calls and sets what is observed.
//!
//! Invariant: every answer that a test checks also comes from a replay of the record's text.

use std::collections::BTreeMap;

use protocol::clients::ClientAdvice;

use super::*;

/// What the shell observes. Times are milliseconds since the start.
#[derive(Default)]
pub struct World {
    pub keys: BTreeMap<Key, StoredKey>,
    /// The revision of the drill's changes.
    pub revision: i64,
    pub exits: Vec<Exit>,
    pub ready: Option<Ending>,
    pub advice: Vec<ClientAdvice>,
    pub leaderless_until: u64,
    pub busy_until: u64,
    pub still_until: u64,
    pub bytes_pile_up_until: u64,
    /// The calls that are under way when an instance is paused.
    pub calls_at_pause: Vec<Call>,
    /// The calls of an instance that is started anew, one each second.
    pub calls_at_start: Vec<Call>,
}

pub struct Script {
    pub world: World,
    pub now_ms: u64,
    pub orders: Vec<Order>,
    judge: Judge,
    record: Record,
    planned: Vec<Call>,
    last_seq: u64,
}

pub fn setup() -> Setup {
    Setup {
        drill: "test".into(),
        instances: vec!["a".into()],
        patience: PATIENCE,
        is_of_suite: true,
        ..Setup::default()
    }
}

pub fn perform(action: ProgramAction) -> Question {
    Question::Perform { action, is_optional: false }
}

pub fn need(feature: Feature) -> Question {
    perform(ProgramAction::Need(feature))
}

pub fn expect(conduct: Conduct) -> Question {
    Question::Expect { conduct, within: PATIENCE }
}

pub fn ending(code: i32) -> Ending {
    Ending { how: format!("exit code {code}"), is_success: code == 0, cannot_run: code == 127 }
}

pub fn exit(code: i32) -> Exit {
    Exit { instance: "a".into(), ending: ending(code), was_deposed: false }
}

/// Asserts that the text begins with the pattern, in which `…` stands for any words.
#[track_caller]
pub fn assert_like(text: &str, pattern: &str) {
    let mut parts = pattern.split('…');
    let mut rest = text.strip_prefix(parts.next().unwrap());
    for part in parts {
        rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
    }
    assert!(rest.is_some(), "\n     got: {text}\nexpected: {pattern}");
}

impl Script {
    /// A program that has made these calls.
    pub fn new(setup: Setup, calls: impl IntoIterator<Item = Call>) -> Self {
        let mut script = Self {
            world: World::default(),
            now_ms: 0,
            orders: Vec::new(),
            judge: Judge::new(setup.clone()),
            record: Record { setup, entries: Vec::new() },
            planned: Vec::new(),
            last_seq: 0,
        };
        script.plan(0, calls);
        script.pass(0);
        script
    }

    pub fn case(&self) -> &Case {
        self.judge.case()
    }

    pub fn bugs(&self) -> Vec<Bug> {
        self.case().report.findings.iter().map(|finding| finding.bug).collect()
    }

    pub fn doubts(&self) -> String {
        self.case().report.undecided.join("\n")
    }

    pub fn remarks(&self) -> String {
        self.case().report.remarks.join("\n")
    }

    pub fn store(&mut self, key: &str, lease: i64, value: ValueKind) {
        let create_revision = 10 + self.world.keys.len() as i64;
        self.world.keys.insert(key.into(), StoredKey { lease, create_revision, value });
    }

    pub fn plan(&mut self, after_ms: u64, calls: impl IntoIterator<Item = Call>) {
        let unix_us = (self.now_ms + after_ms) * 1000;
        self.planned.extend(calls.into_iter().map(|call| Call { unix_us, ..call }));
        self.planned.sort_by_key(|call| call.unix_us);
    }

    pub fn repeat(&mut self, times: u64, every_ms: u64, call: Call) {
        for time in 1..=times {
            self.plan(time * every_ms, [call.clone()]);
        }
    }

    /// Lets time pass, and records the calls that were planned for it.
    pub fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        let due = self.planned.partition_point(|call| call.unix_us <= self.now_ms * 1000);
        let mut calls: Vec<Call> = self.planned.drain(..due).collect();
        for call in &mut calls {
            self.last_seq += 1;
            call.seq = self.last_seq;
        }
        if !calls.is_empty() {
            self.record(Event::Calls(calls));
        }
    }

    pub fn record(&mut self, event: Event) -> Option<Reply> {
        let (run_ms, still_ms) = (self.now_ms, self.now_ms.min(self.world.still_until));
        let lost_ms = run_ms.min(self.world.busy_until).max(still_ms);
        let entry = Entry(Moment { unix_us: run_ms * 1000, run_ms, lost_ms, still_ms }, event);
        self.record.entries.push(entry.clone());
        self.judge.observe(entry)
    }

    pub fn inject(&mut self, fault: CallFault) {
        self.ask(Question::BeforeFault).unwrap();
        self.record(Event::Fault(Fault::Calls(CallRule::new(fault))));
    }

    pub fn cause(&mut self, outage: Outage) {
        self.ask(Question::BeforeFault).unwrap();
        self.record(Event::Outage(outage));
        self.record(Event::Fault(Fault::Other));
    }

    pub fn kill(&mut self, member: &str) {
        self.cause(Outage { members: vec![member.into()], ..Outage::default() });
    }

    pub fn roll_back(&mut self) {
        self.record(Event::Outage(Outage::default()));
        self.ask(Question::Release).unwrap();
    }

    fn ask(&mut self, question: Question) -> Answer {
        self.record(Event::StepBegan);
        let mut event = Event::Asked(question);
        for _ in 0..10_000 {
            match self.record(event).unwrap() {
                Reply::Answer(answer) => return answer,
                Reply::Order(order) => event = Event::Got(self.carry_out(order)),
            }
        }
        panic!("{question:?} gets no answer");
    }

    /// Asks, and compares the answer with a pattern of [`assert_like`].
    #[track_caller]
    pub fn assert(&mut self, question: Question, pattern: &str) {
        let answer = self.ask(question);
        let text = match &answer {
            Ok(said) => format!("PASS {said}"),
            Err(Objection::Fail(finding)) => {
                format!("FAIL {}: {}", finding.bug.name(), finding.what)
            }
            Err(doubt @ Objection::Undecided { .. }) => format!("UNKNOWN {doubt}"),
            Err(Objection::Skip(why)) => format!("SKIPPED {why}"),
            Err(Objection::Broken(why)) => format!("ABORTED {why}"),
        };
        assert_like(&text, pattern);
        let mut again = replay(Record::parse(&self.record.to_text().unwrap()).unwrap());
        assert_eq!(again.answers.pop(), Some((question, Some(answer))));
        assert_eq!(again.report, self.case().report());
    }

    fn carry_out(&mut self, order: Order) -> Response {
        self.orders.push(order.clone());
        if let Order::Look { after } | Order::Exits { after } = order {
            self.pass(after.as_millis() as u64);
        }
        let world = &self.world;
        match order {
            Order::Look { .. } => Response::Look(Look {
                leaderless: (self.now_ms < world.leaderless_until).then(|| "no quorum".into()),
                exits: world.exits.clone(),
                ready: world.ready.clone(),
            }),
            Order::Exits { .. } => Response::Exits(world.exits.clone()),
            Order::Read(spans) => {
                let read = |span: &KeySpan| {
                    let found = world.keys.iter().filter(|(key, _)| span.contains(key));
                    (span.clone(), found.map(|(_, stored)| stored.clone()).collect())
                };
                Response::Keys(spans.iter().map(read).collect())
            }
            Order::Change { ranges, may_invent } => Response::Changes(
                ranges.into_iter().map(|range| self.change(range, may_invent)).collect(),
            ),
            Order::Advice => Response::Advice(world.advice.clone()),
            Order::Unread => {
                Response::Unread(vec![((1, 2), self.now_ms.min(world.bytes_pile_up_until) as u32)])
            }
            Order::Output(name) => Response::Output(Some(format!("output of {name}"))),
            Order::Act(action, instance) => {
                match action {
                    ClientAction::Crash => self.planned.clear(),
                    ClientAction::Start => {
                        for (second, call) in (1..).zip(world.calls_at_start.clone()) {
                            self.plan(1000 * second, [call]);
                        }
                    }
                    ClientAction::Pause => self.plan(0, world.calls_at_pause.clone()),
                    ClientAction::Resume => {}
                }
                self.pass(0);
                Response::Acted(format!("{action:?} {instance}"))
            }
            Order::Release => Response::Released { has_started_any: false },
            _ => Response::Done,
        }
    }

    fn change(&mut self, of: Watched, may_invent: bool) -> Change {
        let (key, is_empty) =
            (Key::from("/c/k"), !self.world.keys.keys().any(|key| of.span.contains(key)));
        if is_empty && may_invent {
            self.record(Event::Invented(key.clone()));
        }
        let (revision, since) = (self.world.revision, self.case().calls().len());
        Change { of, key, revision, since, is_assumed: is_empty && !may_invent }
    }
}
