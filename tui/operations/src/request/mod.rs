//! A request for a plan: what the command line runs, the terminal UI opens, and an assessment advises. Pure.
//!
//! Invariant: the words of a request that lacks nothing are parsed as that request.

mod arguments;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use protocol::NodeAction;

use crate::cluster::saved_plan::{Choices, SavedPlan};
pub use arguments::{
    BackupState, Beginning, Growth, History, NewVersion, Recovery, Removal, Renewal, Restoration,
    Successor,
};

#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum PlanRequest {
    /// With the names of the members.
    #[command(skip)]
    Act(NodeAction, Vec<String>),
    Replace {
        member: Option<String>,
        #[command(flatten)]
        successor: Successor,
    },
    Grow(Growth),
    Shrink(Removal),
    Recover(Recovery),
    Restore(Restoration),
    FreeSpace {
        #[command(flatten)]
        history: History,
        /// Whether it leaves out the members that are down.
        #[arg(long)]
        force: bool,
    },
    Renew(Renewal),
    RollingRestart(Beginning),
    Upgrade(NewVersion),
}

#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    request: PlanRequest,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    #[error("a quotation mark is not closed")]
    Quotes,
    #[error("{0}")]
    Arguments(String),
}

/// An argument that only the operator can give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Member,
    Hosts,
    Backup,
    CaKey,
}

/// The word that selects a member. The name of one that has never started is `member ID`.
pub fn member_word(name: &str, id: u64) -> String {
    if name.contains([' ', ',']) { format!("{id:x}") } else { name.to_owned() }
}

/// The items of a text that separates them by commas or spaces.
pub fn list(text: &str) -> Vec<String> {
    text.split([',', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl PlanRequest {
    pub fn replace(member: String, on: Vec<String>) -> Self {
        Self::Replace { member: Some(member), successor: Successor { on, needs_host: false } }
    }

    pub fn replace_elsewhere(member: String) -> Self {
        Self::Replace {
            member: Some(member),
            successor: Successor { on: Vec::new(), needs_host: true },
        }
    }

    pub fn remove(member: String) -> Self {
        Self::Shrink(Removal { remove: Some(member) })
    }

    pub fn recover() -> Self {
        Self::Recover(Recovery::default())
    }

    pub fn restore(file: Option<PathBuf>) -> Self {
        Self::Restore(Restoration { file, ..Restoration::default() })
    }

    /// The request that finishes a plan; `None` if only the terminal UI has such a plan.
    pub fn finishing(plan: &SavedPlan) -> Option<Self> {
        Some(match plan.choices.clone() {
            Choices::Replace(goal) => {
                Self::replace(member_word(&goal.name, goal.old.id), Vec::new())
            }
            Choices::Resize(goal) if goal.leaving.is_empty() => {
                Self::Grow(Growth { on: goal.hosts, promote: None })
            }
            Choices::Resize(goal) => {
                let members = Vec::from_iter(
                    goal.leaving.iter().map(|(name, old)| member_word(name, old.id)),
                )
                .join(",");
                if goal.hosts.is_empty() {
                    Self::remove(members)
                } else {
                    Self::replace(members, goal.hosts)
                }
            }
            Choices::Roll(rolling) if rolling.program.is_some() => {
                Self::Upgrade(NewVersion { to: rolling.program, ..NewVersion::default() })
            }
            Choices::Roll(_) => Self::RollingRestart(Beginning::default()),
            Choices::Recover(_) => Self::recover(),
            Choices::Member(_) => return None,
        })
    }

    /// Whether this is the first word of a request with flags.
    pub fn is_command(word: &str) -> bool {
        Self::has_subcommand(word)
    }

    /// Reads a line that is quoted as in a shell.
    pub fn parse(line: &str) -> Result<Self, ParseError> {
        let words = shell_words::split(line).map_err(|_| ParseError::Quotes)?;
        if let [verb, names] = &words[..]
            && let Some(action) = NodeAction::ALL.into_iter().find(|action| action.as_str() == verb)
        {
            return Ok(Self::Act(action, list(names)));
        }
        Line::try_parse_from(words).map(|line| line.request).map_err(|error| {
            let text = error.to_string();
            let cause =
                Vec::from_iter(text.lines().take_while(|line| !line.is_empty()).map(str::trim))
                    .join(" ");
            ParseError::Arguments(cause.trim_start_matches("error: ").to_owned())
        })
    }

    /// Its command without the flags that name the cluster. What is missing has a placeholder in capitals.
    pub fn words(&self) -> Vec<String> {
        let hosts = |hosts: &[String], are_needed: bool| match hosts {
            [] => are_needed.then(|| "HOST".to_owned()),
            hosts => Some(hosts.join(",")),
        };
        let words = match self {
            Self::Act(action, names) => Words::of(&[action.as_str(), &names.join(",")]),
            Self::Replace { member, successor } => {
                Words::of(&["replace", member.as_deref().unwrap_or("MEMBER")])
                    .flag("--on", hosts(&successor.on, successor.needs_host))
            }
            Self::Grow(Growth { on, promote }) => Words::of(&["grow"])
                .flag("--on", hosts(on, promote.is_none()))
                .flag("--promote", promote),
            Self::Shrink(Removal { remove }) => {
                Words::of(&["shrink", "--remove", remove.as_deref().unwrap_or("MEMBER")])
            }
            Self::Recover(Recovery { from, snapshot, state, beginning }) => Words::of(&["recover"])
                .flag("--from", from)
                .files("--snapshot", snapshot.as_slice())
                .state(state)
                .switch("--anew", beginning.anew),
            Self::Restore(Restoration { file, state, on, needs_hosts, beginning }) => {
                let file = file.as_deref().unwrap_or(Path::new("BACKUP")).to_string_lossy();
                Words::of(&["restore", &file])
                    .state(state)
                    .flag("--on", hosts(on, *needs_hosts))
                    .switch("--anew", beginning.anew)
            }
            Self::FreeSpace { history, force } => {
                Words::of(&["free-space"]).flag("--keep", &history.keep).switch("--force", *force)
            }
            Self::Renew(Renewal { ca_key, crl, san, days }) => Words::of(&["renew"])
                .flag("--ca-key", ca_key.is_empty().then_some("CA-KEY"))
                .files("--ca-key", ca_key)
                .files("--crl", crl)
                .flag("--san", hosts(san, false))
                .flag("--days", days),
            Self::RollingRestart(beginning) => {
                Words::of(&["rolling-restart"]).switch("--anew", beginning.anew)
            }
            Self::Upgrade(NewVersion { to, beginning }) => {
                Words::of(&["upgrade"]).flag("--to", to).switch("--anew", beginning.anew)
            }
        };
        words.0
    }

    /// The first argument that it lacks.
    pub fn missing(&self) -> Option<Missing> {
        match self {
            Self::Replace { member: None, .. } | Self::Shrink(Removal { remove: None }) => {
                Some(Missing::Member)
            }
            Self::Restore(Restoration { file: None, .. }) => Some(Missing::Backup),
            Self::Replace { successor: Successor { on, needs_host: true }, .. }
            | Self::Grow(Growth { on, promote: None })
            | Self::Restore(Restoration { on, needs_hosts: true, .. })
                if on.is_empty() =>
            {
                Some(Missing::Hosts)
            }
            Self::Renew(renewal) if renewal.ca_key.is_empty() => Some(Missing::CaKey),
            _ => None,
        }
    }

    /// Gives it that argument. Several hosts or keys are separated by commas.
    pub fn fill(&mut self, text: &str) {
        match self {
            Self::Replace { member: member @ None, .. }
            | Self::Shrink(Removal { remove: member @ None }) => *member = Some(text.to_owned()),
            Self::Restore(Restoration { file: file @ None, .. }) => *file = Some(text.into()),
            Self::Replace { successor: Successor { on, needs_host: are_needed }, .. }
            | Self::Restore(Restoration { on, needs_hosts: are_needed, .. }) => {
                *on = list(text);
                *are_needed = on.is_empty();
            }
            Self::Grow(growth) => growth.on = list(text),
            Self::Renew(renewal) => {
                renewal.ca_key = text.split(',').map(|file| file.trim().into()).collect()
            }
            _ => {}
        }
    }

    /// The selector or the ids of the members that it is about.
    pub fn selector(&self) -> Option<&str> {
        match self {
            Self::Replace { member, .. }
            | Self::Shrink(Removal { remove: member })
            | Self::Grow(Growth { promote: member, .. }) => member.as_deref(),
            _ => None,
        }
    }

    pub fn backup(&self) -> Option<(&Path, &BackupState)> {
        match self {
            Self::Recover(Recovery { snapshot: file, state, .. })
            | Self::Restore(Restoration { file, state, .. }) => Some((file.as_deref()?, state)),
            _ => None,
        }
    }

    /// Its paths on this machine.
    pub fn files_mut(&mut self) -> Vec<&mut PathBuf> {
        match self {
            Self::Recover(Recovery { snapshot: file, state, .. })
            | Self::Restore(Restoration { file, state, .. }) => {
                file.iter_mut().chain(&mut state.identity).collect()
            }
            Self::Renew(renewal) => renewal.ca_key.iter_mut().chain(&mut renewal.crl).collect(),
            _ => Vec::new(),
        }
    }

    pub fn is_anew(&self) -> bool {
        match self {
            Self::Recover(Recovery { beginning, .. })
            | Self::Restore(Restoration { beginning, .. })
            | Self::Upgrade(NewVersion { beginning, .. })
            | Self::RollingRestart(beginning) => beginning.anew,
            _ => false,
        }
    }
}

impl std::fmt::Display for PlanRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&Vec::from_iter(self.words().iter().map(text::shell::quote)).join(" "))
    }
}

struct Words(Vec<String>);

impl Words {
    fn of(words: &[&str]) -> Self {
        Self(words.iter().map(ToString::to_string).collect())
    }

    fn flag(mut self, name: &str, values: impl IntoIterator<Item = impl ToString>) -> Self {
        self.0.extend(values.into_iter().flat_map(|value| [name.to_owned(), value.to_string()]));
        self
    }

    fn files(self, name: &str, files: &[PathBuf]) -> Self {
        self.flag(name, files.iter().map(|file| file.display()))
    }

    fn switch(mut self, name: &str, is_on: bool) -> Self {
        self.0.extend(is_on.then(|| name.to_owned()));
        self
    }

    fn state(self, state: &BackupState) -> Self {
        self.flag("--at", &state.at).files("--identity", state.identity.as_slice())
    }
}
