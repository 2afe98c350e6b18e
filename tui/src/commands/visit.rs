//! The question before a screen leads to another cluster.
//!
//! Invariant: it says how to come back.

use super::{ClusterCommand, Command};
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::messages::clusters::Place;
use operations::cluster::quorum::Severity;

pub fn ask_to_visit(shared: &Shared, place: Place, button: &str, purpose: String) -> Command {
    let here = &shared.session.title;
    let lines = vec![
        purpose,
        format!(
            "All tabs then show that cluster. The cluster {here} keeps running, with all its keys."
        ),
        format!("To come back, press ~ and choose {here}."),
    ];
    let question = Question { title: format!("{button}?"), lines, severity: Severity::Harmless };
    let visit = Command::Clusters(ClusterCommand::Visit(place));
    Command::Ask(Confirm::cancel_or(Subject::Fixed(question), button.to_owned(), visit))
}
