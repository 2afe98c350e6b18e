//! The application `lock`: a distributed lock and the resource that it protects.
//!
//! Three clients compete for the lock ([`QueueEntry`]). The holder reads a number from the [`Register`],
//! works for a while, and writes the number plus one. The register is outside the cluster, like a disk or
//! a database, so the cluster cannot prevent a write. A client that is paused while it works (by a garbage
//! collection or a suspended virtual machine) writes after its lease has expired. Checking the lease right
//! before the write would make this less likely, but not impossible.
//!
//! With fencing, every access carries the token of the turn, and the register rejects older tokens than the
//! newest it has seen. This includes reads: otherwise a new holder that has only read could lose its update
//! to the old holder.
//!
//! # Invariant
//! The checker ([`Lock`]) does not rely on the register, but compares the tokens itself.

use std::time::Duration;

use super::client::{
    ApplicationClient, ClientEffect, ClientEvent, Numbers, ResourceAnswer, earlier,
};
use super::holders::{Holders, Tenure};
use super::notes::Notes;
use super::queue::{QueueChange, QueueEntry};
use super::{Checker, ClientLine, Inspect};

/// The clients.
pub const NAMES: [&str; 3] = ["a", "b", "c"];
const TTL_SECONDS: i64 = 2;
/// Time between reading and writing the register.
const WORK: Duration = Duration::from_millis(400);
/// Pause of a client after its turn.
const REST: Duration = Duration::from_millis(200);

/// A report of a client, or an access to the register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockReport {
    Waits { behind: String },
    Acquired(Tenure),
    Renewed { until: Duration },
    Read { token: i64 },
    Write { token: i64, value: u64 },
    Released,
    Lost,
}

/// A client that takes the lock repeatedly.
pub struct Contender {
    place: QueueEntry,
    numbers: Numbers,
    work: Option<Work>,
}

struct Work {
    token: i64,
    value: u64,
    done: Duration,
}

impl Contender {
    pub fn new(prefix: &str, name: &str, first_number: u64) -> Self {
        Self {
            place: QueueEntry::new(&format!("{prefix}lock/"), name, TTL_SECONDS),
            numbers: Numbers::from(first_number),
            work: None,
        }
    }
}

impl ApplicationClient<LockReport> for Contender {
    fn on(&mut self, event: ClientEvent, now: Duration) -> Vec<ClientEffect<LockReport>> {
        let mut out = Vec::new();
        // The result is written before the client handles the event, as after a pause.
        if let Some(work) = self.work.take_if(|work| now >= work.done) {
            out.push(ClientEffect::Report(LockReport::Write {
                token: work.token,
                value: work.value,
            }));
        }
        match event {
            ClientEvent::Resource(ResourceAnswer::Value(value)) => {
                self.work = self.place.token().map(|token| Work {
                    token,
                    value: value + 1,
                    done: now + WORK,
                });
            }
            ClientEvent::Resource(ResourceAnswer::Written | ResourceAnswer::Refused { .. }) => {
                out.push(ClientEffect::Report(LockReport::Released));
                self.place.leave(now, now + REST);
            }
            _ => {}
        }
        match self.place.on(&event, now, &mut self.numbers, &mut out) {
            QueueChange::Nothing => {}
            QueueChange::Waits { behind } => {
                out.push(ClientEffect::Report(LockReport::Waits { behind }))
            }
            QueueChange::First { token, until } => {
                out.push(ClientEffect::Report(LockReport::Acquired(Tenure { token, until })));
                out.push(ClientEffect::Report(LockReport::Read { token }));
            }
            QueueChange::Renewed { until } => {
                out.push(ClientEffect::Report(LockReport::Renewed { until }))
            }
            QueueChange::Lost => {
                self.work = None;
                out.push(ClientEffect::Report(LockReport::Lost));
            }
        }
        out
    }

    fn wake(&self) -> Option<Duration> {
        earlier(self.place.wake(), self.work.as_ref().map(|work| work.done))
    }
}

/// The resource that the lock protects.
pub trait Register: Send {
    fn read(&mut self, token: i64) -> ResourceAnswer;
    fn write(&mut self, token: i64, value: u64) -> ResourceAnswer;
}

/// Accepts every access.
#[derive(Debug, Default)]
pub struct Unfenced {
    value: u64,
}

impl Register for Unfenced {
    fn read(&mut self, _: i64) -> ResourceAnswer {
        ResourceAnswer::Value(self.value)
    }

    fn write(&mut self, _: i64, value: u64) -> ResourceAnswer {
        self.value = value;
        ResourceAnswer::Written
    }
}

/// Rejects older tokens than the newest.
#[derive(Debug, Default)]
pub struct Fenced {
    value: u64,
    newest: i64,
}

impl Fenced {
    fn admit(&mut self, token: i64) -> Result<(), ResourceAnswer> {
        if token < self.newest {
            return Err(ResourceAnswer::Refused { newest: self.newest });
        }
        self.newest = token;
        Ok(())
    }
}

impl Register for Fenced {
    fn read(&mut self, token: i64) -> ResourceAnswer {
        self.admit(token).map_or_else(|refused| refused, |()| ResourceAnswer::Value(self.value))
    }

    fn write(&mut self, token: i64, value: u64) -> ResourceAnswer {
        self.admit(token).map_or_else(
            |refused| refused,
            |()| {
                self.value = value;
                ResourceAnswer::Written
            },
        )
    }
}

/// The checker of the lock, with the register.
pub struct Lock {
    fenced: bool,
    names: Vec<String>,
    register: Box<dyn Register>,
    notes: Notes,
    tenures: Holders,
    clients: Vec<ClientStatus>,
    /// The newest token that was used.
    newest: i64,
    /// Number of accepted writes.
    writes: u64,
    stale: u64,
    refused: u64,
    lost: u64,
    /// The last write.
    last: String,
    /// Number of writes when the cluster was restored.
    settling: Option<u64>,
}

#[derive(Clone, Default)]
struct ClientStatus {
    text: String,
    /// Number of accepted writes when this client read the register.
    read_at: u64,
    /// Whether its write in this turn was rejected.
    is_rejected: bool,
}

impl Lock {
    pub fn new(fenced: bool) -> Self {
        let register: Box<dyn Register> = match fenced {
            true => Box::<Fenced>::default(),
            false => Box::<Unfenced>::default(),
        };
        Self::guarding(register, fenced)
    }

    /// A lock for a register. `fenced` says that the register must reject old tokens.
    pub fn guarding(register: Box<dyn Register>, fenced: bool) -> Self {
        Self {
            fenced,
            names: NAMES.map(str::to_string).to_vec(),
            register,
            notes: Notes::default(),
            tenures: Holders::new(NAMES.len()),
            clients: vec![ClientStatus::default(); NAMES.len()],
            newest: 0,
            writes: 0,
            stale: 0,
            refused: 0,
            lost: 0,
            last: "never written".into(),
            settling: None,
        }
    }

    fn acquired(&mut self, who: usize, turn: Tenure, now: Duration) {
        let name = self.names[who].clone();
        let others = self.tenures.assumed_holders();
        if let Some(wrong) = self.tenures.begin(who, turn, now) {
            self.notes.violation(now, wrong.sentence(&name, &self.names));
        }
        let token = turn.token;
        match others.iter().find(|other| **other != who) {
            Some(other) => {
                let other = &self.names[*other];
                let text = format!(
                    "two holders: {name} has the lock with token {token}, and {other} has not \
                     noticed that it lost it"
                );
                self.notes.notable(now, text);
            }
            None => self.notes.line(now, format!("{name} has the lock, token {token}")),
        }
        self.clients[who].is_rejected = false;
        self.clients[who].text = format!("has the lock, token {token}");
    }

    fn wrote(&mut self, who: usize, token: i64, value: u64, now: Duration) -> ResourceAnswer {
        let name = self.names[who].clone();
        let answer = self.register.write(token, value);
        if answer != ResourceAnswer::Written {
            self.refused += 1;
            let text = format!(
                "the write of {name} with token {token} was rejected: token {} is newer",
                self.newest
            );
            self.clients[who].is_rejected = true;
            self.clients[who].text = format!("was rejected: token {token} is outdated");
            self.notes.notable(now, text);
            return answer;
        }
        let overwritten = self.writes - self.clients[who].read_at;
        self.writes += 1;
        self.last = format!("{value}, by {name} with token {token}");
        self.notes.line(now, format!("{name} wrote {value} with token {token}"));
        if token < self.newest {
            self.stale += 1;
            let text = format!(
                "{name} wrote with token {token} after token {} had been used",
                self.newest
            );
            self.bad(now, text);
        }
        if overwritten > 0 {
            self.lost += overwritten;
            let text = format!("{name} overwrote {overwritten} updates that it had not read");
            self.bad(now, text);
        }
        self.newest = self.newest.max(token);
        answer
    }

    /// A violation if the register uses fencing; without it, an expected event.
    fn bad(&mut self, now: Duration, text: String) {
        match self.fenced {
            true => self.notes.violation(now, text),
            false => self.notes.notable(now, text),
        }
    }
}

impl Checker for Lock {
    type Report = LockReport;

    fn on_report(&mut self, who: usize, told: LockReport, now: Duration) -> Option<ClientEvent> {
        match told {
            LockReport::Waits { behind } => {
                self.clients[who].text = format!("waits behind {behind}")
            }
            LockReport::Acquired(turn) => self.acquired(who, turn, now),
            LockReport::Renewed { until } => self.tenures.renew(who, until),
            LockReport::Read { token } => {
                let answer = self.register.read(token);
                self.newest = self.newest.max(token);
                self.clients[who].read_at = self.writes;
                return Some(ClientEvent::Resource(answer));
            }
            LockReport::Write { token, value } => {
                return Some(ClientEvent::Resource(self.wrote(who, token, value, now)));
            }
            LockReport::Released => {
                self.tenures.end(who);
                if !self.clients[who].is_rejected {
                    self.clients[who].text = "pauses before its next turn".into();
                }
            }
            LockReport::Lost => {
                self.tenures.end(who);
                self.clients[who].text = "lost its lease".into();
                let name = self.names[who].clone();
                self.notes.line(now, format!("{name} lost its lease"));
            }
        }
        None
    }
}

impl Inspect for Lock {
    fn facts(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("holders", self.tenures.assumed_holders().len() as u64),
            ("turns", self.tenures.begun),
            ("writes", self.writes),
            ("stale-writes", self.stale),
            ("refused-writes", self.refused),
            ("lost-updates", self.lost),
        ]
    }

    fn peaks(&self) -> Vec<(&'static str, u64)> {
        vec![("holders", self.tenures.most)]
    }

    fn client(&self, who: usize) -> ClientLine {
        let seen = self.clients.get(who).map(|seen| seen.text.clone());
        ClientLine { active: self.tenures.turn(who).is_some(), text: seen.unwrap_or_default() }
    }

    fn outside(&self) -> Option<String> {
        let guard = match self.fenced {
            true => format!("rejects tokens below {}", self.newest),
            false => "accepts every write".into(),
        };
        Some(format!("resource: {}; {guard}", self.last))
    }

    fn who(&self, role: &str) -> Option<Vec<usize>> {
        let newest = || self.tenures.assumed_holders().pop().into_iter().collect();
        (role == "holder").then(newest)
    }

    fn ended(&mut self, who: usize, now: Duration) {
        self.tenures.end(who);
        self.clients[who].text.clear();
        let name = self.names[who].clone();
        self.notes.notable(now, format!("{name} crashed"));
    }

    fn settle(&mut self, _: &[bool]) {
        self.settling = Some(self.writes);
    }

    fn unmet(&self, _: Duration) -> Option<String> {
        let handed_on = self.settling.is_none_or(|before| self.writes > before);
        (!handed_on)
            .then(|| "no client got the lock and wrote after the cluster was restored".into())
    }

    fn notes(&self) -> &Notes {
        &self.notes
    }

    fn notes_mut(&mut self) -> &mut Notes {
        &mut self.notes
    }
}
