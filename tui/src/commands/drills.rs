//! Running a drill: why one is refused, and the question before it starts.

use super::dialog::Question;
use crate::cluster::shared::Shared;
use health::State;
use operations::cluster::quorum::Severity;
use protocol::drill::Placement;
use protocol::{ApplicationKind, DrillSummary};

/// Why the drill cannot be started now; `None` if it can.
pub fn refusal(shared: &Shared, card: &DrillSummary) -> Option<String> {
    if let Some(reason) = shared.supervisor_refusal() {
        return Some(reason);
    }
    if let Some(running) = &shared.drills.running {
        return Some(format!("{running} is still running: ! stops it"));
    }
    match &card.placement {
        Placement::Unavailable(reason) => return Some(format!("it would be skipped: {reason}")),
        Placement::OwnCluster(_) => return None,
        Placement::ThisCluster => {}
    }
    if shared.cluster.view.operation.is_some() {
        return Some("a membership change is in progress: wait until it is done".to_owned());
    }
    match shared.cluster.health().state {
        State::Healthy => None,
        _ => Some("a drill needs a healthy cluster: start all members first".to_owned()),
    }
}

/// Why the drill cannot run where the user was told that it runs. The place may have changed since
/// the question was opened, and a drill must not run on a cluster that was to be spared.
pub fn refusal_as_confirmed(shared: &Shared, id: &str, own_cluster: bool) -> Option<String> {
    let Some(card) = shared.drills.card(id) else { return Some(format!("unknown drill {id}")) };
    refusal(shared, card).or_else(|| match &card.placement {
        Placement::OwnCluster(why) if !own_cluster => {
            Some(format!("it cannot run on this cluster now: {why}"))
        }
        _ => None,
    })
}

pub fn question(
    shared: &Shared,
    id: &str,
    application: Option<ApplicationKind>,
    own_cluster: bool,
) -> Question {
    let here = &shared.session.title;
    let place = if own_cluster { "a cluster of its own" } else { here };
    let title = format!("Run {id} on {place}?");
    let Some(card) = shared.drills.card(id) else {
        return Question { title, lines: Vec::new(), severity: Severity::Harmless };
    };
    let mut lines = vec![card.hypothesis.clone()];
    let steps = card.steps.join(" → ");
    if own_cluster {
        if let Placement::OwnCluster(why) = &card.placement {
            lines.push(format!("Not on {here}: {why}."));
        }
        lines.push(format!(
            "A cluster of {} with the binaries of {here} is started for it, and removed \
             afterwards: {steps}.",
            text::count(card.nodes, "node")
        ));
    } else {
        lines.push(format!("On the cluster {here}, step by step: {steps}."));
    }
    if let Some(kind) = card.application.or(application) {
        lines.push(format!("The application {kind} uses it meanwhile, under application/."));
    }
    if !own_cluster {
        lines.push(
            "A small load writes under drill/ meanwhile; other keys are not touched. At the end, \
             or when ! stops it, all nodes are started and all links are healed."
                .to_owned(),
        );
    }
    if let Some(reason) = refusal_as_confirmed(shared, id, own_cluster) {
        lines.push(reason);
        return Question { title, lines, severity: Severity::Refused };
    }
    if own_cluster {
        return Question { title, lines, severity: Severity::Harmless };
    }
    lines.push("Other clients of this cluster are affected.".to_owned());
    Question { title, lines, severity: Severity::Narrow }
}
