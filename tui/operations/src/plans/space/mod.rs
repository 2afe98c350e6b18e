//! Plans that free space: remove old revisions, give their pages back, and clear the alarms.
//!
//! The quota counts the size of the file. Compaction only makes room inside of it, and the file
//! shrinks when each member is defragmented.

mod compact;
mod defragment;
pub mod hashes;
mod writes;

use super::step::{Plan, Step};
use crate::cluster::member_row::MemberRow;
use crate::level::Level;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::{Argument, PlanError, Situation};
use compact::Compact;
pub use compact::Keep;
use defragment::Defragment;
pub use hashes::CompareHashes;
use health::rules::QUOTA_HIGH;
use protocol::Role;
use text::order::Order as _;
use writes::{Disarm, HasRoom, TestWrites, is_nospace};

/// The whole plan, or one of its steps alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceKind {
    FreeSpace,
    Compact(Option<i64>),
    Defragment(u64),
    Disarm,
}

#[derive(Debug)]
pub struct Space {
    kind: SpaceKind,
    keep: Keep,
    /// Revisions that can be read besides the current one, and keys, once they are known.
    history: Option<(i64, i64)>,
    /// Bytes in use when that was found out.
    in_use: i64,
    /// Whether space was short when the plan was opened.
    was_short: bool,
    /// Size of each member's database when the plan was opened.
    before: Vec<(u64, i64)>,
}

/// Whether the cluster is full, or nearly so.
fn is_short(seen: &Situation<'_>) -> bool {
    seen.cluster.alarms.iter().any(is_nospace)
        || seen.cluster.answers().any(|it| it.quota_percent().is_some_and(|it| it >= QUOTA_HIGH))
}

impl Space {
    pub fn new(seen: &Situation<'_>, kind: SpaceKind) -> Self {
        let size = |row: MemberRow| Some((row.id?, row.status?.db_size));
        let before = seen.cluster.rows().into_iter().filter_map(size).collect();
        let keep = match kind {
            SpaceKind::Compact(Some(revision)) => Keep::From(revision),
            SpaceKind::Compact(None)
            | SpaceKind::FreeSpace
            | SpaceKind::Defragment(_)
            | SpaceKind::Disarm => Keep::default_for(seen, 0),
        };
        Self { kind, keep, history: None, in_use: 0, was_short: is_short(seen), before }
    }

    /// Whether history is removed.
    fn compacts(&self) -> bool {
        matches!(self.kind, SpaceKind::FreeSpace | SpaceKind::Compact(_))
    }

    /// How much of what is in use is history. An estimate: all versions count the same, and each key
    /// may have been written only once.
    fn history(&self) -> Option<(Level, String)> {
        let (revisions, keys) = self.history?;
        let share = (revisions - keys).max(0) as f64 / revisions.max(1) as f64;
        let size = match (self.in_use as f64 * share) as i64 {
            0 => "its size is not known".to_owned(),
            old => format!("at least {} of {}", text::size(old), text::size(self.in_use)),
        };
        let text = format!(
            "History: {} of {}, {size}.",
            text::count_with_commas(revisions.max(0) as u64, "revision"),
            text::keys(keys.max(0) as u64),
        );
        Some((Level::Text, text))
    }

    /// What helps if the data in use is close to the quota.
    fn advice(&self, seen: &Situation<'_>) -> Option<&'static str> {
        let mut members = seen.cluster.answers();
        members.find(|it| it.quota.is_some_and(|quota| it.db_in_use > Some(quota / 10 * 9)))?;
        Some(match self.keep {
            Keep::Last(0) => {
                "Nearly full. If the steps do not change that, delete keys or raise --quota-backend-bytes."
            }
            _ => {
                "Nearly full. If the steps do not change that, run them again and keep 0 revisions."
            }
        })
    }

    /// That the cluster is full, or nearly so.
    fn trouble(&self, seen: &Situation<'_>) -> Option<(Level, String)> {
        let Some(alarm) = seen.cluster.alarms.iter().find(|alarm| is_nospace(alarm)) else {
            return Some((Level::Warn, self.advice(seen).filter(|_| self.compacts())?.to_owned()));
        };
        let name = seen.cluster.member_name(alarm.member);
        Some((Level::Bad, format!("Writes are refused: {name} has reached its quota.")))
    }

    /// The size of a member's database, before and now.
    fn size(&self, row: &MemberRow) -> (Level, String) {
        let Some(status) = row.status.as_ref().filter(|_| row.healthy()) else {
            let unknown = format!("{}: size unknown, it does not respond", row.name);
            return match self.was_short {
                true => (
                    Level::Warn,
                    format!("{unknown}; it may stop writes when it returns: free its space then"),
                ),
                false => (Level::Dim, unknown),
            };
        };
        let now = text::size(status.db_size);
        let before = self.before.iter().find(|(id, _)| row.id == Some(*id));
        let size = match before.map(|(_, before)| *before) {
            Some(before) if before - status.db_size > before / 20 => {
                let won = text::size(before - status.db_size);
                format!("{} → {now}, {won} freed", text::size(before))
            }
            _ => now,
        };
        let (level, quota) = match (status.quota, status.quota_percent()) {
            (Some(quota), Some(percent)) => {
                let level = if percent >= QUOTA_HIGH { Level::Warn } else { Level::Text };
                (level, format!("{percent} % of the quota of {}", text::size(quota)))
            }
            _ => (Level::Text, "quota unknown".to_owned()),
        };
        let in_use = status.db_in_use.map_or("?".to_owned(), text::size);
        (level, format!("{}: {size}, {in_use} in use; {quota}", row.name))
    }
}

impl Plan for Space {
    fn title(&self, seen: &Situation<'_>) -> String {
        let cluster = &seen.title;
        match self.kind {
            SpaceKind::Compact(_) => format!("Remove history of {cluster}"),
            SpaceKind::Defragment(id) => format!("Defragment {}", seen.cluster.member_name(id)),
            SpaceKind::Disarm => format!("Clear the alarm of {cluster}"),
            SpaceKind::FreeSpace => format!("Free space on {cluster}"),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let mut facts = Vec::from_iter(self.trouble(seen));
        let history = self.history().filter(|_| self.compacts());
        facts.extend(history);
        facts.extend(seen.cluster.rows().iter().map(|row| self.size(row)));
        if self.kind == SpaceKind::FreeSpace {
            let text = "`du` shows what takes the space.";
            facts.push((Level::Dim, text.to_owned()));
        }

        facts
    }

    fn result(&self, seen: &Situation<'_>) -> Vec<String> {
        let sizes = seen.cluster.rows().into_iter().map(|row| self.size(&row));
        self.trouble(seen).into_iter().chain(sizes).map(|(_, text)| text).collect()
    }

    /// Followers first, the leader last.
    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let compact = Compact::new(self.keep);
        match self.kind {
            SpaceKind::Compact(_) => return vec![Box::new(compact)],
            SpaceKind::Defragment(id) => return vec![Box::new(Defragment::new(id))],
            SpaceKind::Disarm => return vec![Box::new(Disarm), Box::new(TestWrites::default())],
            SpaceKind::FreeSpace => {}
        }
        let mut rows = seen.cluster.rows();
        rows.order_by_key(|row| row.role == Role::Leader);
        let mut steps: Vec<Box<dyn Step>> = vec![Box::new(compact)];
        for id in rows.into_iter().filter_map(|row| row.id) {
            steps.push(Box::new(Defragment::new(id)));
        }
        if seen.cluster.alarms.iter().any(is_nospace) {
            steps.push(Box::new(Disarm));
            steps.push(Box::new(TestWrites::default()));
        }
        if self.was_short && seen.cluster.answers().any(|status| status.quota.is_some()) {
            steps.push(Box::new(HasRoom));
        }
        steps
    }

    fn survey(&self) -> Option<Maintenance> {
        self.compacts().then_some(Maintenance::History)
    }

    fn surveyed(&mut self, seen: &Situation<'_>, answer: Answer) {
        let Answer::History { compacted, keys } = answer else { return };
        let revisions = seen.cluster.revision().unwrap_or(0) - compacted;
        self.history = Some((revisions, keys));

        self.in_use = seen.cluster.answers().filter_map(|it| it.db_in_use).max().unwrap_or(0);
        if !matches!(self.kind, SpaceKind::Compact(Some(_))) {
            self.keep = Keep::default_for(seen, compacted);
        }
    }

    fn is_any_order(&self) -> bool {
        true
    }

    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        self.compacts().then(|| ("history to keep", self.keep.to_string()))
    }

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        text.parse().map(Argument::Keep).map_err(PlanError::Invalid)
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        let Argument::Keep(keep) = argument else { return Err(PlanError::Unexpected) };
        keep.revision(seen).map_err(PlanError::Invalid)?;
        self.keep = keep;
        Ok(())
    }

    /// After a single step, the cluster may still be full.
    fn is_verified(&self) -> bool {
        self.kind == SpaceKind::FreeSpace
    }
}
