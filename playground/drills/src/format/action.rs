//! The steps of a drill: `kill leader`, `await healthy within 20s`.
//!
//! Selectors of nodes are resolved when the step runs. `{name}` stands for the nodes that an earlier
//! step has named with `as`.
//!
//! # Invariant
//! The text of an action parses to the same action.

use crate::format::program::is_instance;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use protocol::call_fault::CallRule;
use protocol::{LinkFault, NodeAction, NodeFault};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::condition::Condition;
use super::program::{Conduct, ProgramAction};
use super::recovery::RecoveryAction;
use crate::applications::run::ClientAction;

/// Whole milliseconds, such as `500ms`, `1.5s` or `1m30s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "String")]
pub struct Span(pub Duration);

impl Span {
    /// Whole milliseconds.
    pub fn millis(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a duration of up to 1h: write 500ms, 3s or 2m");
        let is_possible = |time: &Duration| {
            *time <= Duration::from_secs(3_600) && time.subsec_nanos().is_multiple_of(1_000_000)
        };
        text::parse::duration(text).ok().filter(is_possible).map(Self).ok_or_else(wrong)
    }
}

/// Implemented by hand, so that the error for a number explains how to write a duration.
impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Span;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration in quotes, such as \"500ms\", \"3s\" or \"2m\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Span, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_str(Text)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.millis() {
            millis if millis % 60_000 == 0 && millis > 0 => write!(f, "{}m", millis / 60_000),
            millis if millis % 1_000 == 0 => write!(f, "{}s", millis / 1_000),
            millis => write!(f, "{millis}ms"),
        }
    }
}

impl From<Span> for String {
    fn from(span: Span) -> Self {
        span.to_string()
    }
}

/// A step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Action {
    Act {
        action: NodeAction,
        nodes: String,
    },
    Replace(String),
    Grow(usize),
    Shrink(usize),
    /// Transfers leadership to another member.
    MoveLeader,
    /// Adds a member without starting a node for it.
    MemberAdd(String),
    MemberRemove(String),
    /// Puts `count` values of `bytes` bytes.
    Fill {
        count: usize,
        bytes: usize,
    },
    Put {
        key: String,
        value: String,
    },
    DeleteAll,
    Compact,
    Defragment,
    Disarm,
    /// Sets the fault of every link from some nodes to others, and back if `from` ends in `<`.
    Link {
        from: String,
        to: String,
        fault: LinkFault,
    },
    /// Freezes all links between two sides.
    Partition {
        left: String,
        right: String,
    },
    Isolate(String),
    /// Freezes all links between two sides that both still reach a third.
    Bridge {
        one: String,
        other: String,
        via: String,
    },
    Heal,
    Fault {
        nodes: String,
        fault: NodeFault,
    },
    Recovery(RecoveryAction),
    /// An action on clients of the application: names, a role, or `all`.
    Client {
        action: ClientAction,
        clients: String,
    },
    /// A fault of the calls of the user's program.
    CallFault(CallRule),
    Program(ProgramAction),
    /// Runs a line of `sh`.
    Run(String),
    /// Selects nodes for later steps.
    Pick(String),
    Wait(Span),
    /// Shows a sentence to the user.
    Say(String),
    Await {
        condition: Condition,
        within: Span,
    },
    Check(Condition),
}

const WORDS: &str = "kill|stop|start|restart|pause|resume|wipe NODES, replace NODES, grow N, \
                     shrink N, move-leader, member-add URL|NODE, member-remove NODES, fill COUNT SIZE, \
                     put KEY VALUE, delete-all, compact, defragment, disarm, link A>B FAULT, \
                     partition A|B, isolate NODES, bridge A B via C, heal, fault NODES FAULT, backup, \
                     restore [bump N], recover, autopilot on|off, bootstrap NODES new|existing TOKEN, \
                     client pause|resume|crash|start CLIENTS, client FAULT [OPTIONS], \
                     need leases|watches|writes|login|leadership, touch, lose-answers, take-over, outlast, \
                     run COMMAND, pick NODES, wait TIME, say TEXT, \
                     await CONDITION within TIME, check CONDITION";

impl Action {
    /// Whether it changes the cluster; the timeline shows it as a fault.
    pub fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Pick(_)
                | Self::Wait(_)
                | Self::Say(_)
                | Self::Await { .. }
                | Self::Check(_)
                | Self::Run(_)
                | Self::Program(
                    ProgramAction::Need(_) | ProgramAction::Touch | ProgramAction::Outlast
                )
        )
    }

    /// Whether it has a meaning only with the user's program.
    pub fn needs_program(&self) -> bool {
        matches!(self, Self::CallFault(_) | Self::Program(_))
            || self.conduct().is_some()
            || self.selectors().iter().any(|it| *it == "program" || it.split(',').any(is_instance))
    }

    /// What it expects of the user's program.
    pub fn conduct(&self) -> Option<Conduct> {
        match self {
            Self::Check(Condition::Program(conduct))
            | Self::Await { condition: Condition::Program(conduct), .. } => Some(*conduct),
            _ => None,
        }
    }

    /// The required capability.
    pub fn capability(&self) -> Option<&'static str> {
        match self {
            Self::Act { action: NodeAction::Pause | NodeAction::Resume, .. } => Some("proc.pause"),
            Self::Act { action: NodeAction::Restart, .. } => None,
            Self::Act { .. } => Some("proc.kill"),
            Self::Link { .. } | Self::Partition { .. } | Self::Isolate(_) | Self::Bridge { .. } => {
                Some("link")
            }
            Self::Recovery(recovery) => recovery.capability(),
            Self::Fault { fault, .. } => fault.capability(),
            _ => None,
        }
    }

    /// The selector of its nodes.
    pub fn nodes(&self) -> Option<&str> {
        match self {
            Self::Act { nodes, .. }
            | Self::Replace(nodes)
            | Self::MemberRemove(nodes)
            | Self::Isolate(nodes)
            | Self::Pick(nodes)
            | Self::Fault { nodes, .. } => Some(nodes),
            Self::Recovery(recovery) => recovery.nodes(),
            _ => None,
        }
    }

    /// All its selectors, so that they are checked when the file is read.
    pub fn selectors(&self) -> Vec<&str> {
        match self {
            Self::Link { from, to, .. } => vec![from.trim_end_matches('<'), to],
            Self::CallFault(rule) => rule.at.as_deref().into_iter().collect(),
            Self::Partition { left, right } => vec![left, right],
            Self::Bridge { one, other, via } => vec![one, other, via],
            Self::Await { condition, .. } | Self::Check(condition) => {
                condition.nodes().into_iter().collect()
            }
            other => other.nodes().into_iter().collect(),
        }
    }
}

impl FromStr for Action {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unknown = || format!("{text:?} is not a step; steps are: {WORDS}");
        let text = text.trim();
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        let rest = rest.trim();
        let needs = |what: &str| -> Result<String, String> {
            match rest {
                "" => Err(format!("{word:?} needs {what}, as in the list: {WORDS}")),
                rest => Ok(rest.to_string()),
            }
        };
        let number = || -> Result<usize, String> {
            rest.parse().map_err(|_| format!("{text:?}: {word} needs a number of nodes"))
        };
        if let Some(action) = NodeAction::ALL.into_iter().find(|it| it.as_str() == word) {
            return Ok(Self::Act { action, nodes: needs("nodes")? });
        }
        if let Some(recovery) = RecoveryAction::parse(word, rest) {
            return recovery.map(Self::Recovery);
        }
        if let Some(action) = ProgramAction::parse(text) {
            return Ok(Self::Program(action));
        }
        let bare = |action: Self| if rest.is_empty() { Ok(action) } else { Err(unknown()) };
        match word {
            "pick" => Ok(Self::Pick(needs("nodes")?)),
            "client" => client(rest, text),
            "run" => Ok(Self::Run(needs("a command")?)),
            "replace" => Ok(Self::Replace(needs("nodes")?)),
            "grow" => Ok(Self::Grow(number()?)),
            "shrink" => Ok(Self::Shrink(number()?)),
            "move-leader" => bare(Self::MoveLeader),
            "member-add" => Ok(Self::MemberAdd(needs("a peer URL")?)),
            "member-remove" => Ok(Self::MemberRemove(needs("nodes")?)),
            "fill" => fill(rest).ok_or_else(|| format!("{text:?}: write `fill 10 1000000`")),
            "put" => match rest.split_once(' ') {
                Some((key, value)) => Ok(Self::Put { key: key.into(), value: value.into() }),
                None => Err(format!("{text:?}: put needs a key and a value")),
            },
            "delete-all" => bare(Self::DeleteAll),
            "compact" => bare(Self::Compact),
            "defragment" => bare(Self::Defragment),
            "disarm" => bare(Self::Disarm),
            "link" | "partition" | "isolate" | "bridge" | "heal" | "fault" => {
                broken(word, rest, text)
            }
            "wait" => Ok(Self::Wait(needs("a time")?.parse()?)),
            "say" => Ok(Self::Say(needs("a sentence")?)),
            "check" => Ok(Self::Check(rest.parse()?)),
            "await" => {
                let (condition, within) = rest.rsplit_once(" within ").ok_or_else(|| {
                    format!("{text:?}: await needs a limit, as in `await healthy within 20s`")
                })?;
                Ok(Self::Await { condition: condition.parse()?, within: within.parse()? })
            }
            _ => Err(unknown()),
        }
    }
}

/// Parses steps about links and faults.
fn broken(word: &str, rest: &str, text: &str) -> Result<Action, String> {
    let wrong = |example: &str| format!("{text:?}: write it as in `{example}`");
    let ends = |text: &str, by: char| -> Option<(String, String)> {
        let (left, right) = text.split_once(by)?;
        let (left, right) = (left.trim(), right.trim());
        (!left.is_empty() && !right.is_empty()).then(|| (left.into(), right.into()))
    };
    match word {
        "link" => {
            let example = || wrong("link {leader}>{rest} freeze");
            let (from, rest) = ends(rest, '>').ok_or_else(example)?;
            let all_but = rest.strip_prefix("not ");
            let (to, fault) = ends(all_but.unwrap_or(&rest), ' ').ok_or_else(example)?;
            let to = if all_but.is_some() { format!("not {to}") } else { to };
            let fault = fault.parse::<LinkFault>().map_err(|error| error.to_string())?;
            Ok(Action::Link { from, to, fault })
        }
        "partition" => {
            let (left, right) = ends(rest, '|').ok_or_else(|| wrong("partition leader|n3"))?;
            Ok(Action::Partition { left, right })
        }
        "isolate" if !rest.is_empty() => Ok(Action::Isolate(rest.into())),
        "bridge" => match rest.split_whitespace().collect::<Vec<_>>()[..] {
            [one, other, "via", via] => {
                Ok(Action::Bridge { one: one.into(), other: other.into(), via: via.into() })
            }
            _ => Err(wrong("bridge leader {far} via {middle}")),
        },
        "heal" if rest.is_empty() => Ok(Action::Heal),
        "fault" => {
            let example = || wrong("fault leader disk-full");
            let (nodes, fault) = ends(rest, ' ').ok_or_else(example)?;
            let fault = fault.parse::<NodeFault>().map_err(|error| error.to_string())?;
            Ok(Action::Fault { nodes, fault })
        }
        _ => Err(wrong("isolate leader")),
    }
}

/// Parses a step about clients, or a fault of their calls.
fn client(rest: &str, text: &str) -> Result<Action, String> {
    let (word, clients) = rest.split_once(' ').unwrap_or((rest, ""));
    match ClientAction::ALL.into_iter().find(|(known, _)| *known == word) {
        Some(_) if clients.is_empty() => {
            Err(format!("{text:?}: write it as in `client pause holder`"))
        }
        Some((_, action)) => Ok(Action::Client { action, clients: clients.trim().into() }),
        None => rest
            .parse()
            .map(Action::CallFault)
            .map_err(|why| format!("{why}; or write it as in `client pause holder`")),
    }
}

fn fill(rest: &str) -> Option<Action> {
    let (count, bytes) = rest.split_once(' ')?;
    Some(Action::Fill {
        count: count.parse().ok()?,
        bytes: text::parse::size(bytes).ok()?.try_into().ok()?,
    })
}

impl TryFrom<String> for Action {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Action> for String {
    fn from(action: Action) -> Self {
        action.to_string()
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Act { action, nodes } => write!(f, "{} {nodes}", action.as_str()),
            Self::Pick(nodes) => write!(f, "pick {nodes}"),
            Self::Replace(nodes) => write!(f, "replace {nodes}"),
            Self::Grow(count) => write!(f, "grow {count}"),
            Self::Shrink(count) => write!(f, "shrink {count}"),
            Self::MoveLeader => f.write_str("move-leader"),
            Self::MemberAdd(url) => write!(f, "member-add {url}"),
            Self::MemberRemove(nodes) => write!(f, "member-remove {nodes}"),
            Self::Fill { count, bytes } => write!(f, "fill {count} {bytes}"),
            Self::Put { key, value } => write!(f, "put {key} {value}"),
            Self::DeleteAll => f.write_str("delete-all"),
            Self::Compact => f.write_str("compact"),
            Self::Defragment => f.write_str("defragment"),
            Self::Disarm => f.write_str("disarm"),
            Self::Link { from, to, fault } => write!(f, "link {from}>{to} {fault}"),
            Self::Partition { left, right } => write!(f, "partition {left}|{right}"),
            Self::Isolate(nodes) => write!(f, "isolate {nodes}"),
            Self::Bridge { one, other, via } => write!(f, "bridge {one} {other} via {via}"),
            Self::Heal => f.write_str("heal"),
            Self::Recovery(recovery) => recovery.fmt(f),
            Self::Fault { nodes, fault } => write!(f, "fault {nodes} {fault}"),
            Self::Client { action, clients } => write!(f, "client {} {clients}", action.as_str()),
            Self::CallFault(rule) => write!(f, "client {rule}"),
            Self::Program(action) => action.fmt(f),
            Self::Run(line) => write!(f, "run {line}"),
            Self::Wait(span) => write!(f, "wait {span}"),
            Self::Say(text) => write!(f, "say {text}"),
            Self::Await { condition, within } => write!(f, "await {condition} within {within}"),
            Self::Check(condition) => write!(f, "check {condition}"),
        }
    }
}

#[cfg(test)]
#[path = "action_tests.rs"]
mod tests;
