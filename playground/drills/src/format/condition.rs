//! A condition of an `await` or `check` step: `leader other than {victim}`, `put works at n1`.

use std::fmt;
use std::str::FromStr;

use super::program::Conduct;
use super::recovery::IdentityCondition;

/// A request that a check makes once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    Put,
    Get,
    SerializableGet,
}

impl Probe {
    const ALL: [(Self, &'static str); 3] =
        [(Self::Put, "put"), (Self::Get, "get"), (Self::SerializableGet, "serializable-get")];

    /// The word in drill files.
    pub fn as_str(self) -> &'static str {
        Self::ALL.iter().find(|(probe, _)| *probe == self).map_or("", |(_, word)| word)
    }
}

/// A condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Every node runs and there is a leader.
    Healthy,
    /// The health of the cluster has this value of `ps --json`: `at-risk`, `no-quorum`, ….
    Health(String),
    /// There is a leader, and it is not one of these nodes.
    Leader {
        other_than: Option<String>,
    },
    /// The leader is the same as at the beginning of the drill, or another one.
    LeaderSame(bool),
    /// The term is the same as at the beginning, or higher.
    TermSame(bool),
    /// The number of voting members.
    Voters(usize),
    /// The state of nodes: `exited`, `removed`, `running`, ….
    State {
        nodes: String,
        state: String,
    },
    /// This alarm is raised, or none.
    Alarm(Option<String>),
    /// A request succeeds or fails.
    Probe {
        probe: Probe,
        works: bool,
        at: Option<String>,
    },
    /// A key has this value; `None` if it does not exist.
    Value {
        key: String,
        value: Option<String>,
    },
    /// The nodes have applied everything that the leader has committed.
    CaughtUp(String),
    /// One of the nodes has logged this text since the drill began.
    Logged {
        nodes: String,
        text: String,
    },
    Identity(IdentityCondition),
    Program(Conduct),
    /// A counter of the application has this value, or at least.
    Application {
        fact: String,
        at_least: bool,
        count: u64,
    },
}

const CONDITIONS: &str = "healthy, health WORD, leader, leader other than NODES, leader same, \
                          leader changed, term same, term up, voters N, node NODES STATE, \
                          alarm NOSPACE|CORRUPT, no alarm, \
                          put|get|serializable-get works|fails [at NODES], \
                          value KEY VALUE, no value KEY, caught-up NODES, logged NODES TEXT, \
                          cluster-id|member-id same|other [at NODES], revision back|onward, \
                          application FACT [at-least] N, program has-keys|has-changes|has-listed|\
                          watches|calls|writes-once|stops-leading|is-calm";

const ALARMS: [&str; 2] = ["NOSPACE", "CORRUPT"];

const STATES: [&str; 7] =
    ["starting", "running", "paused", "stopping", "stopped", "exited", "removed"];

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unknown = || format!("{text:?} is not a condition; conditions are: {CONDITIONS}");
        let words: Vec<&str> = text.split_whitespace().collect();
        let probe = |word: &str| Probe::ALL.iter().find(|(_, known)| *known == word);
        Ok(match words.as_slice() {
            ["healthy"] => Self::Healthy,
            ["health", word] if health::State::ALL.iter().any(|it| it.as_str() == *word) => {
                Self::Health((*word).into())
            }
            ["leader"] => Self::Leader { other_than: None },
            ["leader", "other", "than", nodes] => {
                Self::Leader { other_than: Some((*nodes).into()) }
            }
            ["leader", "same"] => Self::LeaderSame(true),
            ["leader", "changed"] => Self::LeaderSame(false),
            ["term", "same"] => Self::TermSame(true),
            ["term", "up"] => Self::TermSame(false),
            ["voters", count] => Self::Voters(count.parse().map_err(|_| unknown())?),
            ["node", nodes, state] if STATES.contains(state) => {
                Self::State { nodes: (*nodes).into(), state: (*state).into() }
            }
            ["alarm", name] if ALARMS.contains(&name.to_uppercase().as_str()) => {
                Self::Alarm(Some(name.to_uppercase()))
            }
            ["no", "alarm"] => Self::Alarm(None),
            ["value", key, value] => {
                Self::Value { key: (*key).into(), value: Some((*value).into()) }
            }
            // A value with blanks, or an empty one: all after the blank behind the key.
            ["value", key, ..] => {
                let rest = text.trim_start().strip_prefix("value").map(str::trim_start);
                let value = rest.and_then(|it| it.strip_prefix(key)?.strip_prefix(' '));
                Self::Value { key: (*key).into(), value: Some(value.ok_or_else(unknown)?.into()) }
            }
            ["no", "value", key] => Self::Value { key: (*key).into(), value: None },
            ["caught-up", nodes] => Self::CaughtUp((*nodes).into()),
            ["logged", nodes, text @ ..] if !text.is_empty() => {
                Self::Logged { nodes: (*nodes).into(), text: text.join(" ") }
            }
            ["program", word] => Self::Program(Conduct::parse(word).ok_or_else(unknown)?),
            ["application", fact, rest @ ..] => {
                let (at_least, count) = match rest {
                    [count] => (false, count),
                    ["at-least", count] => (true, count),
                    _ => return Err(unknown()),
                };
                let count = count.parse().map_err(|_| unknown())?;
                Self::Application { fact: (*fact).into(), at_least, count }
            }
            [word, verb @ ("works" | "fails"), at @ ..] => {
                let at = match at {
                    [] => None,
                    ["at", nodes @ ..] if !nodes.is_empty() => Some(nodes.join(" ")),
                    _ => return Err(unknown()),
                };
                let (probe, _) = probe(word).ok_or_else(unknown)?;
                Self::Probe { probe: *probe, works: *verb == "works", at }
            }
            words => Self::Identity(IdentityCondition::parse(words).ok_or_else(unknown)?),
        })
    }
}

impl Condition {
    /// The selector of its nodes.
    pub fn nodes(&self) -> Option<&str> {
        match self {
            Self::Leader { other_than: nodes } | Self::Probe { at: nodes, .. } => nodes.as_deref(),
            Self::State { nodes, .. } | Self::CaughtUp(nodes) | Self::Logged { nodes, .. } => {
                Some(nodes)
            }
            Self::Identity(identity) => identity.nodes(),
            _ => None,
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let either = |yes: bool, a: &'static str, b: &'static str| if yes { a } else { b };
        match self {
            Self::Healthy => f.write_str("healthy"),
            Self::Health(word) => write!(f, "health {word}"),
            Self::Leader { other_than: None } => f.write_str("leader"),
            Self::Leader { other_than: Some(nodes) } => write!(f, "leader other than {nodes}"),
            Self::LeaderSame(same) => write!(f, "leader {}", either(*same, "same", "changed")),
            Self::TermSame(same) => write!(f, "term {}", either(*same, "same", "up")),
            Self::Voters(count) => write!(f, "voters {count}"),
            Self::State { nodes, state } => write!(f, "node {nodes} {state}"),
            Self::Alarm(Some(name)) => write!(f, "alarm {name}"),
            Self::Alarm(None) => f.write_str("no alarm"),
            Self::Probe { probe, works, at } => {
                write!(f, "{} {}", probe.as_str(), either(*works, "works", "fails"))?;
                at.as_ref().map_or(Ok(()), |nodes| write!(f, " at {nodes}"))
            }
            Self::Value { key, value: Some(value) } => write!(f, "value {key} {value}"),
            Self::Value { key, value: None } => write!(f, "no value {key}"),
            Self::CaughtUp(nodes) => write!(f, "caught-up {nodes}"),
            Self::Logged { nodes, text } => write!(f, "logged {nodes} {text}"),
            Self::Identity(identity) => identity.fmt(f),
            Self::Program(conduct) => conduct.fmt(f),
            Self::Application { fact, at_least, count } => {
                write!(f, "application {fact} {}{count}", either(*at_least, "at-least ", ""))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_one_that_etcd_can_raise() {
        assert_eq!("alarm nospace".parse(), Ok(Condition::Alarm(Some("NOSPACE".into()))));
        assert!("alarm FULL".parse::<Condition>().unwrap_err().contains("NOSPACE|CORRUPT"));
    }

    #[test]
    fn a_value_may_have_blanks_or_be_empty() {
        for value in ["v", "{\"a\":  1}", ""] {
            let condition = Condition::Value { key: "k".into(), value: Some(value.into()) };
            assert_eq!(condition.to_string().parse(), Ok(condition));
        }
        assert!("value k".parse::<Condition>().is_err());
    }
}
