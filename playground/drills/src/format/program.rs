//! The steps and conditions about the user's program.

use std::fmt;

use serde::{Deserialize, Serialize};

pub const INSTANCES_MAX: usize = 9;

/// Whether this can be the name of an instance.
pub fn is_instance(name: &str) -> bool {
    matches!(name.as_bytes(), [letter] if (b'a'..b'a' + INSTANCES_MAX as u8).contains(letter))
}

/// What a program must do for a drill to apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Feature {
    Leases,
    Watches,
    Writes,
    Login,
    Leadership,
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramAction {
    /// Skips the drill unless the program has the feature.
    Need(Feature),
    /// Changes a key in each range that it watches.
    Touch,
    /// Applies some of its writes, and answers them with a timeout.
    LoseAnswers,
    /// Ends the lease of its leader, and gives the leader's key to a rival.
    TakeOver,
    /// Waits for longer than its leases and retries last.
    Outlast,
}

/// What the calls of a program must show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conduct {
    /// Its leased keys exist, and it renews them.
    HasKeys,
    /// It has learnt of the changes of `touch`.
    HasChanges,
    /// It has read the ranges that it watches again since the last fault began.
    HasListed,
    /// It learns of new changes.
    Watches,
    /// Its regular calls work.
    Calls,
    WritesOnce,
    StopsLeading,
    /// It pauses between retries.
    IsCalm,
}

const ACTIONS: [(ProgramAction, &str); 9] = [
    (ProgramAction::Need(Feature::Leases), "need leases"),
    (ProgramAction::Need(Feature::Watches), "need watches"),
    (ProgramAction::Need(Feature::Writes), "need writes"),
    (ProgramAction::Need(Feature::Login), "need login"),
    (ProgramAction::Need(Feature::Leadership), "need leadership"),
    (ProgramAction::Touch, "touch"),
    (ProgramAction::LoseAnswers, "lose-answers"),
    (ProgramAction::TakeOver, "take-over"),
    (ProgramAction::Outlast, "outlast"),
];

const CONDUCTS: [(Conduct, &str); 8] = [
    (Conduct::HasKeys, "has-keys"),
    (Conduct::HasChanges, "has-changes"),
    (Conduct::HasListed, "has-listed"),
    (Conduct::Watches, "watches"),
    (Conduct::Calls, "calls"),
    (Conduct::WritesOnce, "writes-once"),
    (Conduct::StopsLeading, "stops-leading"),
    (Conduct::IsCalm, "is-calm"),
];

fn parse<T: Copy>(table: &[(T, &str)], words: &str) -> Option<T> {
    let is_it = |known: &str| known.split(' ').eq(words.split_whitespace());
    table.iter().find(|(_, known)| is_it(known)).map(|(it, _)| *it)
}

fn words<T: PartialEq>(table: &[(T, &'static str)], it: &T) -> &'static str {
    table.iter().find(|(known, _)| known == it).map_or("", |(_, words)| words)
}

impl ProgramAction {
    pub fn parse(text: &str) -> Option<Self> {
        parse(&ACTIONS, text)
    }
}

impl Conduct {
    pub fn parse(word: &str) -> Option<Self> {
        parse(&CONDUCTS, word)
    }
}

impl fmt::Display for ProgramAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(words(&ACTIONS, self))
    }
}

impl fmt::Display for Conduct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "program {}", words(&CONDUCTS, self))
    }
}
