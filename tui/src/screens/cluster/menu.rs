//! What can be done with the selected member, as a menu and as hints.
//!
//! Invariant: during a fault the advised step comes first, and no hint names another repair.

use operations::assessment::{Cause, Remedy};
use operations::cluster::member_row::MemberRow;
use operations::request::{PlanRequest, member_word};
use protocol::{NodeState, Role};

use super::member_table::MemberLine;
use super::{is_down, member_note};
use crate::cluster::shared::Shared;
use crate::commands::dialog::Menu;
use crate::commands::{Command, Entry};
use crate::keymap::action::Action;
use crate::widgets::theme::Tone;

/// The most useful first.
const ON_MEMBER: [Action; 10] = [
    Action::Start,
    Action::Kill,
    Action::Restart,
    Action::Replace,
    Action::MemberLogs,
    Action::Stop,
    Action::Pause,
    Action::MoveLeader,
    Action::Promote,
    Action::RemoveMember,
];

/// Whether it can be done to a member in this state, given write access.
fn fits(shared: &Shared, action: Action, row: &MemberRow) -> bool {
    let site = shared.cluster.site(&row.name);
    let has_process = row.process.is_some() && site.is_none_or(|site| !site.is_unreachable);
    let can_change_members = row.id.is_some() && !shared.cluster.has_lost_quorum();
    match action {
        Action::Start => {
            has_process
                && is_down(row)
                && !row.is_removed()
                && site.is_none_or(|site| site.start_refusal().is_none())
        }
        Action::Kill | Action::Stop | Action::Restart | Action::Pause => {
            has_process && !is_down(row)
        }
        Action::MemberLogs => has_process,
        Action::MoveLeader => row.role == Role::Follower && row.serves(true),
        Action::Promote => can_change_members && !shared.session.local && row.role == Role::Learner,
        Action::RemoveMember => can_change_members && !shared.session.local && !row.is_removed(),
        _ => can_change_members,
    }
}

pub fn hints(shared: &Shared, row: Option<&MemberRow>) -> Vec<Action> {
    let mut hints = Vec::from_iter(
        ON_MEMBER.into_iter().filter(|action| row.is_some_and(|row| fits(shared, *action, row))),
    );
    if row.and_then(|row| row.node.as_ref()).is_some_and(|node| node.state == NodeState::Paused) {
        hints.sort_by_key(|action| *action != Action::Pause);
    }
    if shared.plan.as_ref().is_some_and(|plan| plan.is_running) {
        hints.retain(|action| *action == Action::MemberLogs);
    }
    let mut first = 3;
    if let Some(fault) = shared.fault() {
        hints.retain(|action| {
            matches!(
                (action, fault.cause),
                (Action::MemberLogs, _) | (Action::Start, Cause::Stopped)
            )
        });
        hints.insert(0, Action::NextStep);
        first = 2;
    }
    let at = first.min(hints.len());
    hints.splice(at..at, [Action::Check, Action::Explain]);
    hints.push(Action::Picture);
    if shared.fault().is_none() {
        hints.push(if shared.session.local { Action::Load } else { Action::AddMember });
        hints.extend([Action::Backup, Action::FreeSpace, Action::DiskUsage]);
    }
    if !shared.cluster.certificates.is_empty() {
        hints.push(Action::Certificates);
    }
    hints
}

pub fn of_member(shared: &Shared, line: &MemberLine) -> Menu {
    let row = &line.row;
    let mut faults = shared.assessed.iter().flat_map(|assessed| &assessed.assessment.faults);
    let (tone, text) = match faults.find(|fault| fault.members.contains(&row.name)) {
        Some(fault) => (Tone::Warn, fault.why.clone()),
        None => member_note::state(shared, line),
    };
    let mut entries = Vec::new();
    if let Some(fault) = shared.fault() {
        let text = match &fault.remedy {
            Remedy::Run(request) => request.to_string(),
            Remedy::Manual(..) => "take the next step".to_owned(),
        };
        entries.push(Entry::new(text, "advised", Command::Act(Action::NextStep)));
    }
    entries.push(Entry::new("explain its metrics", "", Command::ExplainMember(row.name.clone())));
    for action in ON_MEMBER.into_iter().filter(|action| fits(shared, *action, row)) {
        entries.extend(
            action
                .describe()
                .map(|description| Entry::new(description.help, "", Command::Act(action))),
        );
        if action == Action::Replace
            && shared.session.has_hosts
            && row.pod().is_none()
            && let Some(id) = row.id
        {
            let request = PlanRequest::replace_elsewhere(member_word(&row.name, id));
            entries.push(Entry::new(
                "replace it with a member on another host",
                "",
                Command::Request(vec![request]),
            ));
        }
    }
    Menu { title: row.name.clone(), paragraphs: vec![(tone, text)], entries, ..Menu::default() }
}
