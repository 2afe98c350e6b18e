//! The next step of the assessment as a text and as a command.
//!
//! Invariant: it opens a plan, a menu or a question, and only a start happens at once.

use operations::assessment::{Choice, Fault, Remedy};
use operations::cluster::quorum::{MemberAction, Severity};
use operations::request::PlanRequest;

use super::dialog::{Confirm, Menu, Question, Subject};
use super::operation::Operation;
use super::typed::on_nodes;
use super::{ClusterCommand, Command, Entry, Outbox};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::messages::effect::Remembrance;
use crate::widgets::theme::Tone;

pub fn text(fault: &Fault) -> String {
    match &fault.remedy {
        Remedy::Run(request) => request.to_string(),
        Remedy::Manual(step, Some(request)) => format!("{step}; then {request}"),
        Remedy::Manual(step, None) => step.clone(),
    }
}

pub fn take(shared: &Shared, out: &mut Outbox) {
    match (shared.fault(), &shared.plan) {
        (None, Some(_)) => out.run(Command::Act(Action::ShowPlan)),
        (None, None) => out.notify(Tone::Text, "no fault is known now"),
        (Some(fault), _) => out.run(match &fault.remedy {
            Remedy::Run(request) => command(shared, request.clone()),
            Remedy::Manual(step, then) => {
                Command::Menu(menu(shared, step, then.as_ref(), &fault.choices))
            }
        }),
    }
}

/// The supervisor of a local cluster does these, as for their own keys.
fn command(shared: &Shared, request: PlanRequest) -> Command {
    match request {
        PlanRequest::Act(action, names) if shared.session.local => {
            Command::Operate(on_nodes(action, names))
        }
        PlanRequest::Replace { member: Some(name), .. } if shared.session.local => {
            Command::Operate(Operation::Member(MemberAction::Replace, name))
        }
        request => Command::Request(vec![request]),
    }
}

fn menu(shared: &Shared, step: &str, then: Option<&PlanRequest>, choices: &[Choice]) -> Menu {
    let session = &shared.session;
    let mut entries = Vec::from_iter(then.map(|request| {
        Entry::new(format!("go on with {request}"), "", command(shared, request.clone()))
    }));
    // Without advice, no choice is the one that enter makes.
    entries.push(Entry::new("check again", "", Command::Act(Action::CheckAgain)));
    for choice in choices {
        let (text, command) = match choice {
            Choice::Run(text, requests) => (text.as_str(), Command::Request(requests.clone())),
            Choice::MoveLeader(name) => {
                let operation = Operation::Member(MemberAction::MoveLeader, name.clone());
                entries.push(Entry::new(
                    format!("make {name} the leader"),
                    "",
                    Command::Operate(operation),
                ));
                continue;
            }
            _ if session.local => continue,
            Choice::ChangeConnection if session.is_saved_context => (
                "change the hosts or the login of this connection",
                Command::Clusters(ClusterCommand::Reroute(session.title.clone())),
            ),
            Choice::ChangeConnection => {
                ("connect in another way", Command::Clusters(ClusterCommand::Edit(None)))
            }
            Choice::AcceptCluster => ("accept this cluster as it is", ask_to_accept(shared)),
        };
        entries.push(Entry::new(text, "", command));
    }
    Menu {
        title: "Next step".to_owned(),
        paragraphs: vec![(Tone::Text, text::capitalized(&format!("{step}.")))],
        entries,
        ..Menu::default()
    }
}

fn ask_to_accept(shared: &Shared) -> Command {
    let question = Question {
        title: format!("Accept this cluster as {}?", shared.session.title),
        lines: vec!["The members and the revision that were seen here before are forgotten, so no check warns of the difference again. The cluster is not changed.".to_owned()],
        severity: Severity::Narrow,
    };
    let confirm = Confirm::cancel_or(
        Subject::Fixed(question),
        String::new(),
        Command::Reconnect(Remembrance::Forget),
    );
    Command::Ask(confirm.typing(shared.session.typed_name()))
}
