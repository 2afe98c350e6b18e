//! What the script of a trial has printed, and what that proves. Pure.
//!
//! Invariant: a failure that the trial itself may have caused is never a refutation.

use etcd_facts::log_line::LogLine;

use crate::{Environment, Error, Outcome};

/// Why a trial has not passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotPassed {
    /// The real thing would fail: the cause and the fix.
    Refuted(String),
    Untested(String),
}

/// A trial that has passed has notes about what it has left out.
pub type Verdict = Result<Vec<String>, NotPassed>;

impl From<Error> for NotPassed {
    fn from(error: Error) -> Self {
        Self::Untested(error.to_string())
    }
}

impl NotPassed {
    pub fn untested(why: &str) -> Self {
        Self::Untested(why.to_owned())
    }

    fn despite(self, doubts: &[String]) -> Self {
        match (self, doubts.first()) {
            (Self::Refuted(why), Some(doubt)) => {
                Self::Untested(format!("{doubt}, so this may not hold: {why}"))
            }
            (failure, _) => failure,
        }
    }
}

pub fn outcome(verdict: Verdict) -> Result<Outcome, Error> {
    match verdict {
        Ok(notes) => Ok(Outcome::Checked { notes, raises_revision: false }),
        Err(NotPassed::Untested(why)) => Ok(Outcome::Untested(text::printable(&why))),
        Err(NotPassed::Refuted(why)) => Err(Error::Failed(text::printable(&why))),
    }
}

/// The output of a trial without the secrets that its program has logged.
pub fn without_secrets(output: &str, variables: &Environment) -> String {
    let redact = |line: &str| match line.strip_prefix("log ") {
        Some(logged) => format!("log {}\n", variables.redact(logged)),
        None => format!("{line}\n"),
    };
    output.lines().map(redact).collect()
}

/// Reads the lines of `verdict.sh`. `own_signs` are texts by which a cause names the trial's own parts.
pub fn read(output: &str, own_signs: &[String]) -> Verdict {
    let (mut notes, mut doubts, mut log) = (Vec::new(), Vec::new(), Vec::new());
    for line in output.lines() {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "note" => notes.push(text::printable(rest)),
            "doubt" => doubts.push(text::printable(rest)),
            "log" if !rest.is_empty() => log.push(rest.to_owned()),
            "passed" => return Ok([notes, doubts].concat()),
            "untested" => return Err(NotPassed::untested(rest)),
            "refuted" => return Err(NotPassed::Refuted(rest.to_owned()).despite(&doubts)),
            "exited" => return Err(exited(rest, &log, own_signs).despite(&doubts)),
            _ => {}
        }
    }
    Err(NotPassed::untested("the trial has ended without a result"))
}

/// What the system and the launchers say if a second process lacks what the member alone would have.
const LIMITS: [&str; 10] = [
    "no space left",
    "quota exceeded",
    "out of memory",
    "cannot allocate memory",
    "resource temporarily unavailable",
    "address already in use",
    "nsenter: ",
    "ctr: ",
    "transient service",
    "connect to bus",
];
/// The statuses after a timeout or a signal from outside.
const KILLED: [&str; 4] = ["124", "137", "143", "255"];
/// The status with which systemd reports that it could not execute the program.
const NOT_EXECUTED: &str = "203";

fn exited(status: &str, log: &[String], own_signs: &[String]) -> NotPassed {
    let cause = match cause(log) {
        Some(cause) => cause,
        None if status == NOT_EXECUTED => "systemd cannot execute its program".to_owned(),
        None => format!("its program exits with the status {status}"),
    };
    let is_limit = LIMITS.iter().any(|sign| cause.to_lowercase().contains(sign))
        || own_signs.iter().any(|sign| cause.contains(sign));
    let cause = text::fit(&cause, 400).trim_end().to_owned();
    if is_limit || KILLED.contains(&status) {
        return NotPassed::Untested(format!("the trial could not run ({cause})"));
    }
    NotPassed::Refuted(format!(
        "a trial start has failed ({cause}), so it would not come back: correct its configuration or its program"
    ))
}

/// A stack trace or the usage may follow the line that matters.
fn cause(log: &[String]) -> Option<String> {
    let line = log.iter().find(|line| etcd_facts::exit::is_fatal(line)).or(log.last())?;
    let Some(LogLine { mut message, fields, .. }) = LogLine::parse(line) else {
        return Some(line.clone());
    };
    for (name, value) in fields {
        match name.as_str() {
            // etcd calls any failure of its start "discovery failed".
            "error" => return Some(value),
            "stacktrace" => {}
            _ => message += &format!(" {name}={value}"),
        }
    }
    Some(message)
}
