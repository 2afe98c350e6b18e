//! What the journal says about effects that write no entry of their own.

use super::effect::Effect;
use super::leases::LeaseRequest;
use super::supervisor::SupervisorCommand;
use protocol::Request;
use text::shell::quote;

/// What an effect changes, and the command that does the same. `None` if it changes nothing, or if it
/// writes an entry of its own.
pub fn describe(effect: &Effect, cluster: &str) -> Option<(String, String)> {
    let local = |words: String| {
        let command = format!("etcd-tui {words} --cluster {}", quote(cluster.as_bytes()));
        (words, command)
    };
    Some(match effect {
        Effect::Edit(..)
        | Effect::MakeEdit(_)
        | Effect::Access(..)
        | Effect::Maintain(..)
        | Effect::MoveLeader { .. } => {
            return None;
        }
        effect if !effect.writes() => return None,
        Effect::Leases(_, LeaseRequest::Revoke(leases)) => {
            let leases: Vec<String> = leases.iter().map(|lease| text::lease_id(*lease)).collect();
            // A negative id would be taken for a flag.
            let dashes = |lease: &str| if lease.starts_with('-') { "-- " } else { "" };
            let command =
                leases.iter().map(|it| format!("etcdctl lease revoke {}{it}", dashes(it)));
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
    use crate::testing::{act, link};
    use operations::edits::EditRequest;
    use operations::maintenance::Maintenance;
    use protocol::{LinkFault, NodeAction};

    #[test]
    fn every_effect_that_writes_has_a_text() {
        let perform = |requests| Effect::Supervisor(SupervisorCommand::Perform(requests));
        for (effect, text, command) in [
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
