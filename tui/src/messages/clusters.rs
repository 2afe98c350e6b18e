//! The clusters that the program can open: those of this machine, and saved remote ones.

use crate::widgets::theme::ContextColor;
use health::State;

/// What can be shown in place of the session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The list of all clusters.
    Home,
    /// A cluster of this machine. Its nodes are started if none runs.
    Local(String),
    /// A remote cluster that is saved under this name.
    Context(String),
    /// A cluster that is created on this machine.
    New { name: String, nodes: usize },
    /// The course, on a cluster of its own.
    Learn,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterList {
    pub local: Vec<LocalCluster>,
    pub contexts: Vec<ContextSummary>,
    /// Why the list is not complete.
    pub problem: Option<String>,
}

/// A cluster of this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalCluster {
    pub name: String,
    pub engine: String,
    pub nodes: usize,
    pub state: LocalState,
    /// Why it has this state.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalState {
    Running(State),
    #[default]
    Stopped,
    /// Its supervisor runs and does not answer.
    Silent,
    /// Its files cannot be read.
    Damaged,
    /// A later release has written its files.
    LaterRelease,
}

/// A saved remote cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContextSummary {
    pub name: String,
    pub endpoints: Vec<String>,
    pub user: Option<String>,
    pub write: bool,
    pub color: Option<ContextColor>,
    /// Why it cannot be opened.
    pub problem: Option<String>,
}

/// The health of a remote cluster now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContextHealth {
    pub state: State,
    /// Whether the first answers are still awaited.
    pub connecting: bool,
    pub reason: String,
    /// The version of etcd, if a member reports it.
    pub version: Option<String>,
}

/// A saved remote cluster as the texts that a user edits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContextFields {
    pub name: String,
    pub endpoints: String,
    pub cacert: String,
    pub cert: String,
    pub key: String,
    pub user: String,
    pub password_from: String,
    pub color: String,
    pub write: String,
    pub separator: String,
    /// Where the texts come from, if the user has not typed them.
    pub origin: String,
}

/// The steps of a connection, in their order.
pub const TEST_STEPS: [&str; 6] = ["resolve", "TCP", "TLS", "gRPC", "login", "read"];

/// How far a connection to one endpoint comes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionTest {
    pub endpoint: String,
    /// The number of steps that succeeded, of [`TEST_STEPS`].
    pub passed: usize,
    /// Why the next step failed and what to do about it, or what the user may read.
    pub text: String,
    /// Whether the next step did not fail, but waits for a password.
    pub waits: bool,
}

impl ConnectionTest {
    /// The steps, each with a mark: `✓` succeeded, `✗` failed, `·` not made.
    pub fn steps(&self) -> Vec<(char, &'static str)> {
        let plain = ["http://", "unix://"].iter().any(|scheme| self.endpoint.starts_with(scheme));
        let mark = |(at, step): (usize, &&'static str)| match at {
            _ if plain && *step == "TLS" => ('·', *step),
            at if at < self.passed => ('✓', *step),
            at if at == self.passed && !self.waits => ('✗', *step),
            _ => ('·', *step),
        };
        TEST_STEPS.iter().enumerate().map(mark).collect()
    }

    /// The step that failed or waits.
    pub fn failed(&self) -> Option<&'static str> {
        TEST_STEPS.get(self.passed).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_was_not_made_did_not_succeed() {
        let marks = |endpoint: &str, passed, waits| {
            let text = String::new();
            let test = ConnectionTest { endpoint: endpoint.into(), passed, text, waits };
            test.steps().into_iter().map(|(mark, _)| mark).collect::<String>()
        };
        assert_eq!(marks("https://a:1", 6, false), "✓✓✓✓✓✓");
        assert_eq!(marks("http://a:1", 6, false), "✓✓·✓✓✓", "there is no TLS");
        assert_eq!(marks("https://a:1", 2, false), "✓✓✗···");
        assert_eq!(marks("https://a:1", 4, true), "✓✓✓✓··", "the password is not known");
    }
}
