//! Compaction: removes the history of keys before a revision.

use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::Maintenance;
use crate::plans::Situation;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Step, StepId};
use client::FailureKind;
use std::fmt;
use std::str::FromStr;

const HOUR_MS: u64 = 3_600_000;
const REVISIONS_KEPT: i64 = 1_000;
/// How long a cluster that gives no clear answer is asked.
const ANSWER_WITHIN_MS: u64 = 60_000;
/// Rounds of polling in which the members free nothing more. Then they have removed everything.
const ROUNDS_STILL: u32 = 3;

/// Which part of the history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// What was written in this time.
    LastMs(u64),
    /// The last revisions.
    Last(i64),
    /// This revision and all later ones.
    From(i64),
}

impl Keep {
    /// The last hour, if its revisions are known and are less than half of the history. History
    /// before `compacted` is gone already. Where space is short, none: a few versions may take all of it.
    pub fn default_for(seen: &Situation<'_>, compacted: i64) -> Self {
        if super::is_short(seen) {
            return Self::Last(0);
        }
        let history = seen.cluster.revision().unwrap_or(0) - compacted;
        let hour = Self::LastMs(HOUR_MS);
        match hour.revision(seen) {
            Ok(revision) if revision > compacted + history / 2 => hour,
            _ => Self::Last(REVISIONS_KEPT.min(history / 10)),
        }
    }

    /// The revision to compact to.
    pub fn revision(self, seen: &Situation<'_>) -> Result<i64, String> {
        let Some(current) = seen.cluster.revision() else {
            return Err("the revision of the cluster is not known".to_owned());
        };
        match self {
            Self::LastMs(ms) => {
                let then = seen.now.unix_ms.saturating_sub(ms);
                let unseen = "this machine does not know the revision at that time: give a number of revisions instead";
                seen.cluster.revision_times.at(then).ok_or_else(|| unseen.to_owned())
            }
            Self::Last(revisions) => Ok((current - revisions).max(0)),
            Self::From(revision) if revision > current => {
                Err(format!("the cluster is at revision {current}"))
            }
            Self::From(revision) => Ok(revision),
        }
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LastMs(ms) if ms % HOUR_MS == 0 => write!(f, "{}h", ms / HOUR_MS),
            Self::LastMs(ms) if ms % 60_000 == 0 => write!(f, "{}m", ms / 60_000),
            Self::LastMs(ms) => write!(f, "{}s", *ms as f64 / 1_000.0),
            Self::Last(revisions) => write!(f, "{revisions} revisions"),
            Self::From(revision) => write!(f, "from {revision}"),
        }
    }
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().replace(',', "");
        let number = |text: &str| text.trim().parse::<i64>().ok().filter(|number| *number >= 0);
        let time = || Some(Self::LastMs(text::parse::duration(&text).ok()?.as_millis() as u64));
        let keep = match text.strip_prefix("from") {
            Some(revision) => number(revision).map(Self::From),
            None => number(text.trim_end_matches("revisions")).map(Self::Last).or_else(time),
        };
        keep.ok_or_else(|| "write 1h, 30m, 1000 revisions, or from REVISION".to_owned())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Asking,
    /// The last request was lost.
    Lost,
    /// The cluster has agreed, and the members remove the old revisions.
    Removing,
}

#[derive(Debug)]
pub struct Compact {
    keep: Keep,
    phase: Phase,
    /// Fixed when the step starts.
    revision: i64,
    /// Bytes in use on all members: at the start, and at the last round.
    before: i64,
    last: i64,
    still: u32,
}

impl Compact {
    pub fn new(keep: Keep) -> Self {
        Self { keep, phase: Phase::default(), revision: 0, before: 0, last: 0, still: 0 }
    }

    fn ask(&self, progress: String) -> Next {
        let request = Maintenance::Compact { revision: self.revision };
        Next::Ask(request, progress)
    }

    /// Waits until the members use less. They count free pages only when they write, and a cluster
    /// that refuses writes does not write: asking again makes them.
    fn removing(&mut self, context: &Context<'_>) -> Next {
        let seen = context.seen;
        let now = in_use(seen);
        let falls = now < self.last - self.last / 100;
        self.still = if falls { 0 } else { self.still + 1 };
        self.last = now;
        let change = match now {
            0 => "no member reports the bytes in use".to_owned(),
            _ => format!("in use {} → {}", text::size(self.before), text::size(now)),
        };
        match self.still >= ROUNDS_STILL {
            true => Next::Done(change),
            false => self.ask(change),
        }
    }
}

/// Bytes in use on the members that answer, without their free pages.
fn in_use(seen: &Situation<'_>) -> i64 {
    seen.cluster.answers().filter_map(|status| status.db_in_use).max().unwrap_or(0)
}

impl Step for Compact {
    fn id(&self) -> StepId {
        StepId::Compact
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Compact(self.keep.revision(seen).unwrap_or(self.revision))]
    }

    fn title(&self, seen: &Situation<'_>) -> String {
        let revision = match self.revision {
            0 => self.keep.revision(seen).unwrap_or(0),
            started => started,
        };
        match revision {
            ..=0 => "compact history".to_owned(),
            _ => format!("compact history up to revision {}", text::number(revision as u64)),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if seen.cluster.leader().is_none() {
            return Check::Blocked("there is no leader, and compaction needs one".to_owned());
        }
        match self.keep.revision(seen) {
            Err(why) => Check::Blocked(why),
            Ok(0..=1) => Check::Done("there is no older history".to_owned()),
            Ok(_) => {
                let text = "all keys keep their values; older versions can no longer be read";
                Check::Ready(Consequence::new(Severity::Harmless, text))
            }
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let revision = self.keep.revision(seen).unwrap_or(self.revision);
        vec![Maintenance::Compact { revision }.etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let seen = context.seen;
        match event {
            Event::Started => {
                match self.keep.revision(seen) {
                    Ok(revision) => self.revision = revision,
                    Err(why) => return Next::Failed(why),
                }
                self.before = in_use(seen);
                self.last = self.before;
                self.still = 0;
                self.phase = Phase::Asking;
                self.ask("removes old revisions".to_owned())
            }
            Event::Answered(Ok(_)) => {
                self.phase = Phase::Removing;
                Next::Wait("the members remove old revisions".to_owned())
            }
            // Also if an earlier request was carried out and its answer was lost.
            Event::Answered(Err(failure)) if failure.kind == FailureKind::Compacted => {
                self.phase = Phase::Removing;
                Next::Wait("the members remove old revisions".to_owned())
            }
            Event::Answered(Err(failure)) if !failure.kind.is_temporary() => {
                Next::Failed(failure.text)
            }
            Event::Answered(Err(failure)) if self.phase == Phase::Removing => {
                Next::Wait(failure.text)
            }
            Event::Answered(Err(failure)) => {
                self.phase = Phase::Lost;
                Next::Wait(format!("{}; retrying", failure.text))
            }
            Event::Polled => match self.phase {
                Phase::Removing if context.awaiting => Next::Wait("removes old revisions".into()),
                Phase::Removing => self.removing(context),
                Phase::Lost if context.running_ms > ANSWER_WITHIN_MS => Next::Failed(
                    "the cluster does not respond: it is unknown whether the compaction has happened".into(),
                ),
                Phase::Lost if seen.cluster.leader().is_some() => {
                    self.phase = Phase::Asking;
                    self.ask("retrying".to_owned())
                }
                Phase::Lost => Next::Wait("waiting for a leader".to_owned()),
                Phase::Asking => Next::Wait("removes old revisions".to_owned()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_is_read_as_it_is_written() {
        for keep in [Keep::LastMs(HOUR_MS), Keep::LastMs(90 * 60_000), Keep::Last(5), Keep::From(7)]
        {
            assert_eq!(keep.to_string().parse(), Ok(keep));
        }
        assert_eq!("1m30s".parse::<Keep>().unwrap().to_string(), "90s");
        assert_eq!("1,000".parse(), Ok(Keep::Last(1_000)));
        for odd in ["", "h", "-1", "from", "1w", "99999999999999999h", "1 000 h 5"] {
            assert!(odd.parse::<Keep>().is_err(), "{odd}");
        }
    }
}
