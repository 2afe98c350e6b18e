//! The journal: what was changed from this program, for the user to look up and to undo.

use super::edits::EditOutcome;
use super::effect::Effect;
use super::leases::LeaseRequest;
use super::supervisor::SupervisorCommand;
use crate::text::shell::quote;
use protocol::Request;
use serde::{Deserialize, Serialize};

/// A change of a cluster. On disk it is a line of JSON; when it has ended, it is written again with
/// its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JournalEntry {
    /// Unique, and sorted by time.
    pub id: String,
    pub unix_ms: u64,
    /// The name of the cluster in the session.
    pub cluster: String,
    /// What was done: `delete /app/config`.
    pub text: String,
    /// The command that does the same.
    pub command: String,
    /// How many keys it changes; 0 for what changes no keys.
    pub keys: u64,
    /// The revision of the cluster before.
    pub revision: i64,
    /// The entry that it undoes.
    pub undoes: Option<String>,
    /// `None` until it has ended, and for ever if the program was killed.
    pub outcome: Option<EditOutcome>,
    /// Whether the replaced contents are still saved.
    #[serde(skip)]
    pub saved: bool,
    /// Whether a later entry has undone it.
    #[serde(skip)]
    pub undone: bool,
}

impl JournalEntry {
    /// Why it cannot be undone; `None` if it can.
    pub fn undo_refusal(&self) -> Option<&'static str> {
        match self {
            Self { keys: 0, .. } => Some("only changes of keys can be undone"),
            Self { outcome: Some(it), .. } if it.done + it.unknown == 0 => {
                Some("it changed nothing")
            }
            Self { undone: true, .. } => Some("this is undone already"),
            Self { saved: false, .. } => Some("what it replaced is not saved any more"),
            _ => None,
        }
    }
}

/// What an effect changes, and the command that does the same. `None` if it changes nothing, or if it
/// writes an entry of its own.
pub fn describe(effect: &Effect, cluster: &str) -> Option<(String, String)> {
    let local = |words: String| {
        let command = format!("etcd-tui {words} --cluster {}", quote(cluster.as_bytes()));
        (words, command)
    };
    Some(match effect {
        Effect::Edit(..) | Effect::MakeEdit(_) | Effect::Access(..) | Effect::Maintain(..) => {
            return None;
        }
        effect if !effect.writes() => return None,
        Effect::MoveLeader { name, endpoint, target } => (
            format!("make {name} the leader"),
            format!("etcdctl --endpoints={} move-leader {target:x}", quote(endpoint.as_bytes())),
        ),
        Effect::Leases(_, LeaseRequest::Revoke(leases)) => {
            let leases: Vec<String> = leases.iter().map(|lease| format!("{lease:x}")).collect();
            let command = leases.iter().map(|lease| format!("etcdctl lease revoke {lease}"));
            let commands: Vec<String> = command.collect();
            (format!("revoke lease {}", leases.join(", ")), commands.join(" && "))
        }
        Effect::StartLiveRequests => (
            "the course writes /etcd-tui/learn ten times a second".to_owned(),
            "etcdctl put /etcd-tui/learn 1".to_owned(),
        ),
        Effect::Supervisor(SupervisorCommand::Perform(requests)) => {
            let requests: Vec<(String, String)> =
                requests.iter().map(|request| local(words(request))).collect();
            let (texts, commands): (Vec<String>, Vec<String>) = requests.into_iter().unzip();
            (texts.join(", "), commands.join(" && "))
        }
        Effect::Supervisor(SupervisorCommand::StartDrill { id, .. }) => {
            local(format!("drill run {id}"))
        }
        Effect::Supervisor(SupervisorCommand::StopDrill) => {
            ("stop the drill, and roll it back".to_owned(), String::new())
        }
        Effect::Supervisor(SupervisorCommand::StartLoad) => {
            local("bench mixed --rate 1000 --keys 100 --duration 15m".to_owned())
        }
        Effect::Supervisor(SupervisorCommand::StopLoad) => {
            ("stop the load, and delete its keys".to_owned(), String::new())
        }
        // Known by its name alone.
        other => (name(&format!("{other:?}")), String::new()),
    })
}

/// The name of a variant in words: `DefragmentMember { … }` is `defragment member`.
fn name(debug: &str) -> String {
    let end = debug.find(|c: char| !c.is_alphanumeric()).unwrap_or(debug.len());
    let mut words = String::new();
    for c in debug[..end].chars() {
        if c.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.extend(c.to_lowercase());
    }
    words
}

/// A request to the supervisor as on the command line.
fn words(request: &Request) -> String {
    match request {
        Request::Act { action, selector } => format!("{} {selector}", action.as_str()),
        Request::Fault { selector, fault } => format!("fault {selector} {fault}"),
        Request::Replace { selector } => format!("replace {selector}"),
        Request::Grow { nodes: Some(nodes) } => format!("grow --nodes {nodes}"),
        Request::Shrink { nodes: Some(nodes) } => format!("shrink --nodes {nodes}"),
        Request::Link { from, to, fault } => format!("link '{from}>{to}' {fault}"),
        other => name(&format!("{other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::access::AccessRequest;
    use crate::messages::edits::EditRequest;
    use crate::messages::maintenance::Maintenance;
    use crate::testing::{act, link};
    use protocol::{LinkFault, NodeAction};

    #[test]
    fn every_effect_that_writes_has_a_text() {
        let perform = |requests| Effect::Supervisor(SupervisorCommand::Perform(requests));
        let leader = Effect::MoveLeader { name: "n2".into(), endpoint: "u".into(), target: 255 };
        for (effect, text, command) in [
            (leader, "make n2 the leader", "etcdctl --endpoints=u move-leader ff"),
            (
                perform(vec![act(NodeAction::Kill, "n1,n2")]),
                "kill n1,n2",
                "etcd-tui kill n1,n2 --cluster 'my lab'",
            ),
            (
                perform(vec![Request::Heal, link("a", "b", LinkFault::Freeze)]),
                "heal, link 'a>b' freeze",
                "etcd-tui heal --cluster 'my lab' && etcd-tui link 'a>b' freeze --cluster 'my lab'",
            ),
        ] {
            let described = describe(&effect, "my lab");
            assert_eq!(described, Some((text.to_owned(), command.to_owned())));
        }
        assert_eq!(describe(&Effect::PollNow, ""), None);
        for recorded in [
            Effect::Edit(1, EditRequest::undo_last()),
            Effect::Maintain(1, Maintenance::Compact { revision: 7 }),
            Effect::Access(1, AccessRequest::Disable),
        ] {
            assert_eq!(describe(&recorded, ""), None, "it writes an entry of its own");
        }
        assert_eq!(name("DefragmentMember { endpoint: 1 }"), "defragment member");
    }
}
