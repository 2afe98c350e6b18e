//! Commands of the command line with their arguments, as they are typed into the palette:
//! `stop follower:2`, `fault leader slow 50`, `link n1>n2 delay 100`, `grow 5`.

use super::links::LinkChange;
use super::nodes::entry;
use super::operation::Operation;
use super::selector::{select, with_names};
use super::{Command, Entry};
use crate::cluster::shared::Shared;
use operations::cluster::quorum::MemberAction;
use protocol::{LinkFault, NodeAction, NodeFault};

/// The entry for a command that acts on nodes; `None` for any other word.
pub fn typed(shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
    let is_action = NodeAction::ALL.iter().any(|action| action.as_str() == word);
    if !(shared.session.local || shared.session.has_hosts && is_action) {
        return None;
    }
    let operation = match word {
        "grow" => count(argument).map(Operation::Grow),
        "shrink" => count(argument).map(Operation::Shrink),
        "fault" => fault(shared, argument),
        "link" => link(shared, argument).map(Operation::Links),
        "isolate" => isolate(shared, argument).map(Operation::Links),
        "partition" => with_names(shared, argument)
            .and_then(|sides| LinkChange::partition(&shared.cluster, &sides))
            .map(Operation::Links),
        "bridge" => with_names(shared, argument)
            .and_then(|sides| LinkChange::bridge(&shared.cluster, &sides))
            .map(Operation::Links),
        "replace" => {
            let one = select(shared, NodeAction::Kill, argument)
                .or_else(|_| select(shared, NodeAction::Start, argument));
            one.and_then(only).map(|name| Operation::Member(MemberAction::Replace, name))
        }
        _ => {
            let action = NodeAction::ALL.into_iter().find(|action| action.as_str() == word)?;
            select(shared, action, argument).map(|names| on_nodes(action, names))
        }
    };
    let text = format!("{word} {argument}");
    Some(match operation {
        Ok(operation) => entry(shared, text, operation.to_string(), operation),
        Err(problem) => Entry::new(text, "", Command::Nothing).refused(Some(problem)),
    })
}

/// The operation on one node or on several. The question about one knows more.
pub fn on_nodes(action: NodeAction, names: Vec<String>) -> Operation {
    match names.as_slice() {
        [only] => Operation::Member(MemberAction::Node(action), only.clone()),
        _ => Operation::Nodes(action, names),
    }
}

fn only(mut names: Vec<String>) -> Result<String, String> {
    match names.len() {
        1 => Ok(names.remove(0)),
        _ => Err(format!("one node at a time: {}", names.join(" or "))),
    }
}

fn count(argument: &str) -> Result<usize, String> {
    argument.parse().map_err(|_| "write the number of nodes, such as 5".to_owned())
}

/// `leader slow 50`
fn fault(shared: &Shared, argument: &str) -> Result<Operation, String> {
    let usage = "write a node and its fault, such as n1 disk-full, n1 slow 50 or n1 none";
    let (selector, fault) = argument.split_once(' ').ok_or(usage)?;
    let fault: NodeFault =
        fault.parse().map_err(|error: protocol::UsageError| error.to_string())?;
    let node = only(select(shared, NodeAction::Kill, selector)?)?;
    Ok(Operation::Fault { node, fault })
}

/// `n1>n2 delay 100`, `leader<>rest freeze`
fn link(shared: &Shared, argument: &str) -> Result<LinkChange, String> {
    let usage = "write a link and its fault, such as n1>n2 freeze, n1<>n2 delay 100 or n1>n2 ok";
    let (link, fault) = argument.split_once(' ').ok_or(usage)?;
    let fault: LinkFault =
        fault.parse().map_err(|error: protocol::UsageError| error.to_string())?;
    let both = link.contains("<>");
    let sides = with_names(shared, &link.replace("<>", "|").replace('>', "|"))?;
    let cut = LinkChange::partition(&shared.cluster, &sides)?;
    // A partition has the links of both directions in turn.
    let step = if both { 1 } else { 2 };
    let links = cut.links.into_iter().step_by(step).map(|(from, to, _)| (from, to, fault));
    Ok(LinkChange { title: format!("link {argument}"), links: links.collect() })
}

/// The links between the selected nodes or clients and all other nodes.
fn isolate(shared: &Shared, selector: &str) -> Result<LinkChange, String> {
    let sides = with_names(shared, &format!("{selector}|rest"))?;
    let change = LinkChange::partition(&shared.cluster, &sides)?;
    Ok(LinkChange { title: format!("isolate {selector}"), ..change })
}
