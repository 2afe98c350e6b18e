//! The questions whether to revoke leases or to resign: what is deleted, and who gets the locks.

use super::purpose::{Kind, kind};
use crate::commands::Command;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::messages::leases::{LeaseContents, Queue};
use client::{Failure, FailureKind};
use operations::cluster::quorum::Severity;
use operations::edits::{EditRequest, KeyEdit};

/// Locks that are named.
const QUEUES_NAMED: usize = 4;
const HOLDER_GOES_ON: &str =
    "The client that had it keeps running: make sure that it has stopped its work.";

pub fn question(revoked: &[(i64, &LeaseContents)]) -> Command {
    let leases: Vec<i64> = revoked.iter().map(|(lease, _)| *lease).collect();
    let queues = revoked
        .iter()
        .flat_map(|(lease, contents)| contents.queues.iter().map(move |queue| (*lease, queue)));
    let mut lines = vec![deleted(revoked)];
    lines.extend(queues.clone().take(QUEUES_NAMED).map(|(lease, it)| outcome(lease, &leases, it)));
    let more = queues.clone().count().saturating_sub(QUEUES_NAMED);
    if more > 0 {
        lines.push(format!("It also concerns {}.", text::count(more, "other lock or election")));
    }
    let holds = |(lease, queue): (i64, &Queue)| holder(queue) == Some(lease);
    if queues.clone().any(holds) {
        lines.push(HOLDER_GOES_ON.to_owned());
    }
    let title = match leases[..] {
        [lease] => format!("Revoke lease {}?", text::lease_id(lease)),
        _ => format!("Revoke {}?", text::count(leases.len(), "lease")),
    };
    let question = Question { title, lines, severity: Severity::Narrow };
    let revoke = Command::RevokeLeases(leases);
    Command::Ask(Confirm::cancel_or(Subject::Fixed(question), "Revoke".to_owned(), revoke))
}

/// The question whether to delete the key by which `lease` holds a lock or leads; `None` if it has
/// none. The key of a waiting candidate is never deleted: its client would later believe that it leads.
pub fn resign_question(lease: i64, contents: &LeaseContents) -> Option<Command> {
    let queue = contents.queues.iter().find(|queue| holder(queue) == Some(lease))?;
    let (meta, name) = (&queue.claims.first()?.meta, text::escape(&queue.name));
    let lines = vec![
        format!("This key is deleted, and its lease stays: {}", text::escape(&meta.key)),
        outcome(lease, &[lease], queue),
        HOLDER_GOES_ON.to_owned(),
    ];
    let question = Question { title: format!("Resign {name}?"), lines, severity: Severity::Narrow };
    let delete = KeyEdit { key: meta.key.clone(), expect: meta.mod_revision, new: None };
    let resign = Command::Edit(EditRequest::keys(format!("resign {name}"), vec![delete]));
    Some(Command::Ask(Confirm::cancel_or(Subject::Fixed(question), "Resign".to_owned(), resign)))
}

fn holder(queue: &Queue) -> Option<i64> {
    queue.claims.first().map(|claim| claim.meta.lease)
}

fn deleted(revoked: &[(i64, &LeaseContents)]) -> String {
    if revoked.iter().any(|(_, contents)| contents.is_denied) {
        return "Its keys are deleted; this user may not read them.".to_owned();
    }
    let count: usize = revoked.iter().map(|(_, contents)| contents.key_count).sum();
    let first = revoked.iter().find_map(|(_, contents)| contents.keys.first());
    match (count, first) {
        (0, _) | (_, None) => "No keys are deleted.".to_owned(),
        (1, Some(first)) => format!("This key is deleted: {}", text::escape(first)),
        (count, Some(first)) => {
            let count = text::number(count as u64);
            format!("{count} keys are deleted, the first is {}", text::escape(first))
        }
    }
}

/// What the revocation of a lease means for a lock or an election that it takes part in.
fn outcome(lease: i64, revoked: &[i64], queue: &Queue) -> String {
    let name = text::escape(&queue.name);
    let is_lock = kind(queue) == Kind::Lock;
    let next = queue.claims.iter().find(|claim| !revoked.contains(&claim.meta.lease));
    match (holder(queue), next) {
        (Some(holder), _) if holder != lease => {
            let what = if is_lock { "lock" } else { "election" };
            format!(
                "Lease {} leaves the queue of the {what} {name}; lease {} has it.",
                text::lease_id(lease),
                text::lease_id(holder)
            )
        }
        (_, None) if is_lock => format!("The lock {name} is free then: no client waits for it."),
        (_, None) => {
            format!("The election {name} has no leader then: there is no other candidate.")
        }
        (_, Some(next)) if is_lock => {
            let next = next.meta.lease;
            format!(
                "The lock {name} goes to lease {}, which has waited longest.",
                text::lease_id(next)
            )
        }
        (_, Some(next)) => {
            let value = text::readable(&next.value);
            format!(
                "{value} (lease {}) becomes the leader of {name}.",
                text::lease_id(next.meta.lease)
            )
        }
    }
}

pub fn failure(failure: &Failure) -> String {
    match failure.kind {
        kind if kind.may_have_applied() => {
            "no response: it may be revoked or not, the list will show it".to_owned()
        }
        FailureKind::Denied => {
            "not revoked: that takes the permission to write all keys of the lease".to_owned()
        }
        _ => format!("not revoked: {}", failure.text),
    }
}
