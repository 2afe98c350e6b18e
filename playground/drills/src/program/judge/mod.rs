//! Judges the user's program by its [`record`]. Pure: it has no clock and sends no request.
//!
//! A drill asks a [`Question`], which stands for a list of [rules](rule). The judge replies with an
//! [`Order`] for the shell, gets the response as the next entry, and so on until it has the answer.
//! [`replay`] gives it the entries of a saved record in the same way.
//!
//! # Invariants
//! - The same record always has the same answers and the same report.
//! - A PASS has three proofs: the fault has hit ([`reach`]), the program has reacted rightly (the steps
//!   of the drill), and it has recovered ([`recovery`]).

mod case;
mod changes;
mod fixes;
mod habits;
mod leadership;
mod leases;
mod lost_answers;
mod overlaps;
mod reach;
pub mod record;
mod recovery;
pub(super) mod rival;
mod rule;
mod silence;
mod start;
#[cfg(test)]
mod tests;
mod traffic;
mod watches;

use std::time::Duration;

use protocol::call::{Key, KeySpan};
use text::order::Order as _;

use crate::applications::run::ClientAction;
use crate::format::program::{Conduct, ProgramAction};
use crate::report::program::{Finding, ProgramReport};
use record::{Entry, Event, Question, Record, Response, Setup};
use rule::{Met, Rule, Ruling, Unmet, Wait, then};

pub use case::Case;
pub use changes::{Change, Watched};
pub use rule::Stretch;
pub use watches::MADE_UP_VALUE;

/// The time that the drills' own files give a program to recover.
pub const PATIENCE: Duration = Duration::from_secs(10);
/// Interval between two looks at the calls.
pub const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The same while other steps run, and late in a long wait.
pub const FOLLOW_EVERY: Duration = Duration::from_millis(250);

/// Why a step about the program has not passed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Objection {
    /// The drill does not apply to the program.
    #[error("{0}")]
    Skip(String),
    #[error("{}", .0.what)]
    Fail(Finding),
    /// The calls allow both verdicts. The drill goes on, and a check decides.
    #[error("{what}: a --check that {check} decides it")]
    Undecided {
        what: String,
        /// What that check has to do, beginning with a verb.
        check: String,
    },
    /// The program could not be judged.
    #[error("{0}")]
    Broken(String),
}

impl Objection {
    fn undecided(what: String, check: &str) -> Self {
        Self::Undecided { what, check: check.to_owned() }
    }
}

/// What the program has shown, in words, or why it has not passed.
pub type Answer = Result<String, Objection>;

/// What the shell has to do before the judge can go on.
#[derive(Clone, Debug, PartialEq)]
pub enum Order {
    /// Records the new calls.
    CatchUp,
    /// Records the outage and the new calls.
    Refresh,
    /// The same after a pause, with the state of the cluster and the processes.
    Look {
        after: Duration,
    },
    /// Looks at the processes alone.
    Exits {
        after: Duration,
    },
    Read(Vec<KeySpan>),
    /// Changes a key in each range. An empty one gets a made-up value if `may_invent`.
    Change {
        ranges: Vec<Watched>,
        may_invent: bool,
    },
    Advice,
    Unread,
    /// Reads the last line that the command of this name has printed.
    Output(&'static str),
    /// Starts `--ready` for an instance.
    TryReady(String),
    StartLoad,
    StopLoad,
    Act(ClientAction, String),
    /// Loses the response to the next write with this prefix.
    LoseAnswer(Option<Key>),
    Heal,
    /// Delays all responses to the program until the question is answered.
    SlowDown,
    /// Gives the keys of an instance, each with its lease, to a rival.
    TakeOver {
        instance: String,
        claims: Vec<(Key, i64)>,
    },
    /// Removes the rival, revives all instances, and starts the load.
    Release,
}

pub enum Reply {
    Order(Order),
    Answer(Answer),
}

pub struct Judge {
    case: Case,
    open: Option<OpenQuestion>,
}

struct OpenQuestion {
    question: Question,
    /// The rules that are not met yet. The last one has its turn.
    rules: Vec<Rule>,
    /// The wait of that rule, once it was checked.
    wait: Option<Wait>,
    said: String,
}

/// All that follows from a record.
#[derive(Debug, PartialEq)]
pub struct Judgement {
    /// A question has no answer if the record lacks what the judge needs for one.
    pub answers: Vec<(Question, Option<Answer>)>,
    pub report: ProgramReport,
}

pub fn replay(record: Record) -> Judgement {
    let (mut judge, mut answers) = (Judge::new(record.setup), Vec::new());
    for entry in record.entries {
        if let Entry(_, Event::Asked(question)) = entry {
            answers.push((question, None));
        }
        if let Some(Reply::Answer(answer)) = judge.observe(entry)
            && let Some((_, last)) = answers.last_mut()
        {
            *last = Some(answer);
        }
    }
    Judgement { answers, report: judge.case.report() }
}

impl Judge {
    pub fn new(setup: Setup) -> Self {
        Self { case: Case::new(setup), open: None }
    }

    pub fn case(&self) -> &Case {
        &self.case
    }

    /// Takes the next entry. It replies to a question, and to a response while a question is open. A new
    /// question replaces an open one, whose step was interrupted.
    pub fn observe(&mut self, Entry(now, event): Entry) -> Option<Reply> {
        let case = &mut self.case;
        case.now = now;
        match event {
            Event::Calls(calls) => case.note_calls(calls),
            Event::Outage(outage) => case.outage = outage,
            Event::StepBegan => case.notes.step_began = now,
            Event::Fault(fault) => case.note_fault(&fault),
            Event::Invented(key) => case.note_invented(&key),
            Event::Checked { passed, said } => case.note_check(passed, &said),
            Event::Ended => {}
            Event::Asked(question) => {
                case.end_read();
                let rules = vec![Rule::new(move |case, _| case.begin(question))];
                self.open = Some(OpenQuestion { question, rules, wait: None, said: String::new() });
                return self.reply(Response::Done);
            }
            Event::Got(response) => return self.reply(response),
        }
        None
    }

    fn reply(&mut self, response: Response) -> Option<Reply> {
        let (mut open, case) = (self.open.take()?, &mut self.case);
        let next = open.accept(response, case).and_then(|()| open.next_order(case));
        case.end_read();
        let answer = match next {
            Ok(Some(order)) => {
                if matches!(order, Order::Read(_)) {
                    case.begin_read();
                }
                self.open = Some(open);
                return Some(Reply::Order(order));
            }
            Ok(None) => Ok(open.said),
            Err(objection) => Err(objection),
        };
        Some(Reply::Answer(case.conclude(open.question, answer)))
    }
}

impl OpenQuestion {
    /// Applies what holds during every rule, and keeps the response for the current one.
    fn accept(&mut self, response: Response, case: &mut Case) -> Result<(), Objection> {
        match &response {
            Response::Failed(why) => return Err(Objection::Broken(why.clone())),
            Response::Look(look) => {
                if let Some(wait) = &mut self.wait {
                    wait.note_look(look, case)?;
                }
                case.runs(&look.exits)?;
            }
            Response::Exits(exits) => case.runs(exits)?,
            Response::Acted(said) => self.said.clone_from(said),
            _ => {}
        }
        case.response = Some(response);
        Ok(())
    }

    /// Checks the rules in turn. `None` if all are met.
    fn next_order(&mut self, case: &mut Case) -> Result<Option<Order>, Objection> {
        while let Some(rule) = self.rules.pop() {
            let (stretch, mut check) = match rule {
                Rule::Do(order) => return Ok(Some(order)),
                Rule::Check(stretch, check) => (stretch, check),
            };
            let mut wait = self.wait.take().unwrap_or(Wait::new(stretch, case.now));
            wait.advance(case);
            match check(case, &wait) {
                Ok(Met::Silently) => {}
                Ok(Met::Saying(said)) => self.said = said,
                Ok(Met::Then(rules)) => self.rules.extend(rules.into_iter().rev()),
                Err(unmet) => {
                    let order = match unmet {
                        Unmet::Objects(objection) => return Err(objection),
                        Unmet::Needs(order) => order,
                        Unmet::NotYet => Order::Look {
                            after: (wait.passed / 20).clamp(LOOK_EVERY, FOLLOW_EVERY),
                        },
                    };
                    self.rules.push(Rule::Check(stretch, check));
                    self.wait = Some(wait);
                    return Ok(Some(order));
                }
            }
        }
        Ok(None)
    }
}

impl Case {
    /// The first rule of a question.
    fn begin(&mut self, question: Question) -> Ruling {
        let limit = self.notes.time_to_recover;
        match question {
            Question::Settle => self.settle(),
            Question::Perform { action, is_optional } => match action {
                ProgramAction::Need(feature) => self.need(feature, is_optional),
                ProgramAction::Outlast => self.outlast(),
                ProgramAction::Touch => self.touch(),
                ProgramAction::LoseAnswers => self.lose_answers(),
                ProgramAction::TakeOver => self.take_over(),
            },
            Question::Expect { conduct, within } => then([
                Rule::Do(Order::Refresh),
                Rule::new(move |case, wait| case.expect(conduct, within, wait)),
            ]),
            Question::BeforeFault => then(reach::before_fault()),
            Question::NothingToHit(fault) => {
                Err(self.unseen(&format!("nothing that {fault} could hit")).into())
            }
            Question::LeaderName => self.leader_name(),
            Question::PauseLeader => self.pause_leader(),
            Question::Release => self.release(),
            Question::KeysAreBack => self.has_keys(limit),
            Question::WatchesAreBack => {
                then([Rule::new(move |case, wait| case.has_live_watches(limit, wait))])
            }
            Question::CallsAreBack => self.has_habits(limit),
            Question::RateIsUsual => {
                // The load may rise by itself.
                then([Rule::Do(Order::StopLoad), Rule::observing(Self::has_usual_rate)])
            }
            Question::WasTested => self.was_tested(),
            Question::StillRuns => {
                then([Rule::Do(Order::CatchUp), Rule::Do(Order::Exits { after: Duration::ZERO })])
            }
            Question::NoStorm => self.no_storm().map(|()| Met::Silently),
        }
    }

    fn expect(&mut self, conduct: Conduct, within: Duration, wait: &Wait) -> Ruling {
        let mut limit = self.scaled(within);
        if self.setup.restarts && !matches!(conduct, Conduct::StopsLeading | Conduct::IsCalm) {
            limit += self.notes.start_up;
        }
        match conduct {
            Conduct::HasKeys => self.has_keys(limit),
            Conduct::HasChanges => self.has_changes(limit),
            Conduct::HasListed => self.has_listed(limit, wait),
            Conduct::Watches => self.watches(limit),
            Conduct::Calls => then([
                self.calls_work(limit),
                Rule::new(move |case, _| case.leaves_silent_connections(limit)),
            ]),
            Conduct::WritesOnce => Ok(Met::Saying(self.writes_once()?)),
            Conduct::StopsLeading => self.stops_leading(limit, wait),
            Conduct::IsCalm => self.is_calm(limit),
        }
    }
}

/// `/a/*, /b and 3 more`.
fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let mut all: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    all.order();
    all.dedup();
    match all.len() {
        ..=3 => all.join(", "),
        count => format!("{} and {} more", all[..2].join(", "), count - 2),
    }
}
