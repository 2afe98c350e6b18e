//! The plans that can be opened: operations of several steps, on a page of their own.

use super::{Command, Entry};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use operations::plans::{MemberPlan, PlanKind};
use operations::request::{Growth, PlanRequest, Removal, Renewal};

const REPORT: &str = "write all checks to a file, without keys or values";

/// The plan for the member under the cursor that a key stands for.
pub fn for_member(action: Action, id: Option<u64>) -> Option<PlanKind> {
    Some(PlanKind::Members(match action {
        Action::AddMember => MemberPlan::Add,
        Action::Replace => return id.map(PlanKind::Replace),
        Action::RemoveMember => MemberPlan::Remove(id?),
        Action::Promote => MemberPlan::Promote(id?),
        Action::PeerUrls => MemberPlan::Move(id?),
        _ => return None,
    }))
}

fn entry(text: impl Into<String>, about: &str, kind: PlanKind) -> Entry {
    Entry::new(text, about, Command::OpenPlan(kind))
}

/// The palette's entries for the steps alone. Each opens a page that says what would happen.
pub fn entries(shared: &Shared) -> Vec<Entry> {
    let mut entries = vec![
        entry("compact", "remove old revisions", PlanKind::Compact(None)),
        entry("disarm", "clear the NOSPACE alarm", PlanKind::Disarm),
        entry("compare hashes", "whether all members have the same data", PlanKind::CompareHashes),
        entry("rolling restart", "restart the members one at a time", PlanKind::RollingRestart),
        entry("upgrade", "restart each member with a new etcd", PlanKind::Upgrade),
        of_request(PlanRequest::recover()),
    ];
    if !shared.session.local {
        entries.extend(
            [
                PlanRequest::restore(None),
                PlanRequest::Grow(Growth::default()),
                PlanRequest::Shrink(Removal::default()),
            ]
            .map(of_request),
        );
    }
    if !shared.session.local || !shared.cluster.certificates.is_empty() {
        entries.push(of_request(PlanRequest::Renew(Renewal::default())));
    }
    if shared.session.can_reconnect {
        entries.push(Entry::new("report FILE", REPORT, Command::Report(None)));
    }
    entries.extend(
        shared.cluster.saved_plans.iter().map(|it| entry("continue", &it.title, PlanKind::of(it))),
    );
    for row in shared.cluster.rows() {
        if let Some(id) = row.id {
            if !shared.session.local {
                let remove = MemberPlan::Remove(id);
                let text = format!("replace {}", row.name);
                let about = "remove it and add a new member";
                entries.push(entry(text, about, PlanKind::Replace(id)));
                let text = format!("remove {}", row.name);
                entries.push(entry(text, "remove it from the cluster", PlanKind::Members(remove)));
            }
            let text = format!("defragment {}", row.name);
            entries.push(entry(text, "give free pages back", PlanKind::Defragment(id)));
        }
    }
    entries
}

/// `compact REVISION`.
pub fn typed(word: &str, argument: &str) -> Option<Entry> {
    let revision = argument.replace(',', "").parse().ok().filter(|revision| *revision > 0)?;
    let kind = PlanKind::Compact(Some(revision));
    (word == "compact")
        .then(|| entry(format!("compact {revision}"), "remove the revisions before it", kind))
}

fn of_request(request: PlanRequest) -> Entry {
    let about = match request {
        PlanRequest::Act(..) => "act on these members",
        PlanRequest::Replace { .. } => "remove it and add a new member",
        PlanRequest::Grow(_) => "add voters",
        PlanRequest::Shrink(_) => "remove a member, and stop it",
        PlanRequest::Recover(_) => "get a lost quorum back",
        PlanRequest::Restore(_) => "roll the cluster back to a backup",
        PlanRequest::FreeSpace { .. } => "remove old revisions and give space back",
        PlanRequest::Renew(_) => "sign the certificates again",
        PlanRequest::RollingRestart(_) => "restart the members one at a time",
        PlanRequest::Upgrade(_) => "restart each member with a new etcd",
    };
    Entry::new(request.to_string(), about, Command::Request(vec![request]))
}

/// A command with the arguments that it has on the command line.
pub fn request(shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
    let line = format!("{word} {argument}");
    if word == "report" && shared.session.can_reconnect {
        return Some(Entry::new(line, REPORT, Command::Report(Some(argument.to_owned()))));
    }
    // The supervisor takes a selector or a number.
    let is_for_supervisor = shared.session.local
        && matches!(word, "replace" | "grow" | "shrink")
        && !argument.starts_with("--");
    if !PlanRequest::is_command(word) || is_for_supervisor {
        return None;
    }
    Some(match PlanRequest::parse(&line) {
        Ok(request) => of_request(request),
        Err(error) => Entry::new(line, "", Command::Nothing).refused(Some(error.to_string())),
    })
}

/// Completes the last word of such a command, if that is a file or a host.
pub fn completion(word: &str, arguments: &str) -> Option<Effect> {
    let mut words = arguments.rsplit(' ');
    let last = words.next()?.to_owned();
    match words.next().unwrap_or(word) {
        "--on" => Some(Effect::CompleteHost(last)),
        "restore" | "report" | "--ca-key" | "--crl" | "--snapshot" | "--identity" => {
            Some(Effect::CompleteFile(last))
        }
        _ => None,
    }
}
