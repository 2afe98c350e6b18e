//! Faults of the calls of clients, and how they are written.
//!
//! Invariant: the text of a rule parses to the same rule.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{UsageError, call::Key};

/// A fault of calls.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "`about` explains each")]
pub enum CallFault {
    LoseAnswer,
    SilenceWatch,
    CompactWatch,
    ExpireLeases,
    ExpireTokens,
    Disconnect,
    SilenceConnection,
    NoLeader,
    LeaderChanged,
    Timeout,
    TooManyRequests,
    NoSpace,
}

impl CallFault {
    /// Every fault.
    pub const ALL: [Self; 12] = [
        Self::LoseAnswer,
        Self::SilenceWatch,
        Self::CompactWatch,
        Self::ExpireLeases,
        Self::ExpireTokens,
        Self::Disconnect,
        Self::SilenceConnection,
        Self::NoLeader,
        Self::LeaderChanged,
        Self::Timeout,
        Self::TooManyRequests,
        Self::NoSpace,
    ];

    /// The name on the command line and in drill files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::LoseAnswer => "lose-answer",
            Self::SilenceWatch => "silence-watch",
            Self::CompactWatch => "compact-watch",
            Self::ExpireLeases => "expire-leases",
            Self::ExpireTokens => "expire-tokens",
            Self::Disconnect => "disconnect",
            Self::SilenceConnection => "silence-connection",
            Self::NoLeader => "no-leader",
            Self::LeaderChanged => "leader-changed",
            Self::Timeout => "timeout",
            Self::TooManyRequests => "too-many-requests",
            Self::NoSpace => "no-space",
        }
    }

    /// What it does, for the help.
    pub fn about(self) -> &'static str {
        match self {
            Self::LoseAnswer => "A write is applied, and the client gets a timeout",
            Self::SilenceWatch => "The watch streams that are open now deliver nothing",
            Self::CompactWatch => "Watches are held while their revision is compacted",
            Self::ExpireLeases => "The leases of the client expire now",
            Self::ExpireTokens => "The tokens of the client's user expire now",
            Self::Disconnect => "The connections of the client are closed now",
            Self::SilenceConnection => "The connections that are open now pass nothing",
            Self::NoLeader => "Calls that require a leader, and renewals of leases, are refused",
            Self::LeaderChanged => "Linearizable reads are refused",
            Self::Timeout => "Writes and linearizable reads time out and are not applied",
            Self::TooManyRequests => "Writes are refused",
            Self::NoSpace => "Puts and new leases are refused",
        }
    }

    /// Whether it hits calls as they arrive. The others act on what exists now.
    pub fn hits_calls(self) -> bool {
        !matches!(
            self,
            Self::SilenceWatch
                | Self::CompactWatch
                | Self::ExpireLeases
                | Self::ExpireTokens
                | Self::Disconnect
                | Self::SilenceConnection
        )
    }
}

impl fmt::Display for CallFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for CallFault {
    type Err = UsageError;

    fn from_str(text: &str) -> Result<Self, UsageError> {
        Self::ALL.into_iter().find(|fault| fault.as_str() == text).ok_or_else(|| {
            let known = Self::ALL.map(Self::as_str).join(", ");
            UsageError(format!("{text:?} is not a fault of calls: use {known}"))
        })
    }
}

/// A fault and the calls that it applies to. `None` selects all.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CallRule {
    /// The fault.
    pub fault: CallFault,
    /// The name of a client.
    pub client: Option<String>,
    /// The name of a method, in any case.
    pub method: Option<String>,
    /// The beginning of a key.
    pub prefix: Option<Key>,
    /// Selects the nodes that the calls go to.
    pub at: Option<String>,
    /// How many calls it still hits.
    pub times: Option<u64>,
}

impl CallRule {
    /// The fault for all calls.
    pub fn new(fault: CallFault) -> Self {
        Self { fault, client: None, method: None, prefix: None, at: None, times: None }
    }

    /// Checks that the fault has a use for each option.
    pub fn check(&self) -> Result<(), UsageError> {
        use CallFault::{Disconnect, ExpireLeases, ExpireTokens, SilenceConnection};
        let fault = self.fault;
        let unused = [
            ("--method", self.method.is_some() && !fault.hits_calls()),
            ("--times", self.times.is_some() && !fault.hits_calls()),
            (
                "--prefix",
                self.prefix.is_some()
                    && matches!(fault, ExpireTokens | Disconnect | SilenceConnection),
            ),
            ("--at", self.at.is_some() && matches!(fault, ExpireTokens | ExpireLeases)),
        ];
        match unused.into_iter().find(|(_, is_unused)| *is_unused) {
            Some((flag, _)) => Err(UsageError(format!("{fault} takes no {flag}: leave it out"))),
            None if self.times == Some(0) => Err(UsageError("--times must be at least 1".into())),
            None => Ok(()),
        }
    }

    /// Whether it is for this client.
    pub fn has_client(&self, client: &str) -> bool {
        self.client.as_ref().is_none_or(|name| name == client)
    }

    /// Whether it is for this member. `at` must consist of names.
    pub fn has_member(&self, member: &str) -> bool {
        self.at.as_ref().is_none_or(|names| names.split(',').any(|name| name == member))
    }
}

impl fmt::Display for CallRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fault.fmt(f)?;
        let options = [
            ("client", self.client.clone()),
            ("method", self.method.clone()),
            ("prefix", self.prefix.as_ref().map(|key| key.to_string().replace(' ', "\\x20"))),
            ("at", self.at.clone()),
            ("times", self.times.map(|times| times.to_string())),
        ];
        let mut given = options.into_iter().filter_map(|(flag, value)| Some((flag, value?)));
        given.try_for_each(|(flag, value)| write!(f, " --{flag} {value}"))
    }
}

impl FromStr for CallRule {
    type Err = UsageError;

    /// Reads `lose-answer --client a --times 3`.
    fn from_str(text: &str) -> Result<Self, UsageError> {
        let mut words = text.split_whitespace();
        let mut rule = Self::new(words.next().unwrap_or_default().parse()?);
        let wrong = || {
            UsageError(format!(
                "{text:?}: the options are --client NAME, --method NAME, --prefix KEY, --at NODES \
                 and --times N"
            ))
        };
        while let Some(flag) = words.next() {
            let value = words.next().ok_or_else(wrong)?;
            match flag {
                "--client" => rule.client = Some(value.to_owned()),
                "--method" => rule.method = Some(value.to_owned()),
                "--prefix" => rule.prefix = Some(Key(text::unescape(value).map_err(UsageError)?)),
                "--at" => rule.at = Some(value.to_owned()),
                "--times" => rule.times = Some(value.parse().map_err(|_| wrong())?),
                _ => return Err(wrong()),
            }
        }
        rule.check().map(|()| rule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_printed_as_they_are_written() {
        let whole = r"timeout --client a --method Put --prefix /a\x20b --at n1,n2 --times 3";
        for text in CallFault::ALL.map(CallFault::as_str).into_iter().chain([whole]) {
            let rule: CallRule = text.parse().unwrap();
            assert_eq!(rule.to_string(), text);
            assert_eq!(serde_json::to_value(rule.fault).unwrap(), rule.fault.as_str());
        }
    }

    #[test]
    fn options_without_an_effect_are_refused() {
        for text in ["", "timeout --times", "timeout --times 0", "expire-leases --method Put"] {
            assert!(text.parse::<CallRule>().is_err(), "{text}");
        }
    }
}
