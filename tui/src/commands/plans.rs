//! The plans that can be opened: operations of several steps, on a page of their own.

use super::{Command, Entry};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use operations::plans::{MemberPlan, PlanKind, RenewalOptions};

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
        entry("recover", "get a lost quorum back", PlanKind::Recover),
    ];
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

/// The repairs that need a host or a file, with the flags that they have on the command line.
pub fn repair(shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
    let list = |text: &str| {
        Vec::from_iter(text.split(',').filter(|item| !item.is_empty()).map(str::to_owned))
    };
    let (first, hosts) = argument.split_once("--on ").unwrap_or((argument, ""));
    let (first, hosts) = (first.trim(), list(hosts.trim()));
    let (about, kind) = match word {
        "grow" if first.is_empty() && !hosts.is_empty() => {
            ("add members on new hosts", PlanKind::Resize { hosts, leaving: Vec::new() })
        }
        "replace" if hosts.len() == 1 => {
            let leaving = vec![shared.cluster.row(first)?.id?];
            ("put its successor on a new host", PlanKind::Resize { hosts, leaving })
        }
        "shrink" if !shared.session.local => {
            let leaving = vec![shared.cluster.row(first.strip_prefix("--remove ")?)?.id?];
            ("remove it, and stop it", PlanKind::Resize { hosts: Vec::new(), leaving })
        }
        "restore" if !first.is_empty() => {
            let (backup, at) = match first.split_once(" --at ") {
                Some((backup, at)) => {
                    (backup.trim(), Some(at.trim_matches([' ', '"', '\'']).to_owned()))
                }
                None => (first, None),
            };
            (
                "roll the cluster back to this backup",
                PlanKind::Restore { backup: backup.into(), at, hosts },
            )
        }
        "renew" => {
            let (files, names) = first.split_once(" --san ").unwrap_or((first, ""));
            let key_files =
                files.strip_prefix("--ca-key ")?.split(" --ca-key ").map(Into::into).collect();
            (
                "sign the certificates again",
                PlanKind::Renew(RenewalOptions { key_files, names: list(names), days: None }),
            )
        }
        _ => return None,
    };
    Some(entry(format!("{word} {argument}"), about, kind))
}
