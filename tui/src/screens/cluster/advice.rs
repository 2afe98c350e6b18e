//! The advice below the health: the plan that runs, or the first fault with its step.
//!
//! Invariant: no other part of the screen advises a repair while this does.

use operations::assessment::{Remedy, Severity};

use crate::cluster::shared::Shared;
use crate::commands::next_step;
use crate::keymap::action::Action;
use crate::screens::checks::severity_style;
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;

/// Empty if no fault is known.
pub fn paragraphs(shared: &Shared) -> Vec<Piece> {
    let key = |action| shared.key("Cluster", action);
    let Some((assessed, fault)) = shared.assessed.as_ref().zip(shared.fault()) else {
        return Vec::from_iter(shared.plan.as_ref().map(|plan| {
            (
                Tone::Accent,
                format!(
                    "{}: step {}; press {} to see it",
                    plan.title,
                    plan.step,
                    key(Action::ShowPlan)
                ),
            )
        }));
    };
    let cause = format!("cause: {}", fault.why);
    let step = format!("next: {}", next_step::text(fault));
    if assessed.is_outdated {
        return vec![(Tone::Dim, cause), (Tone::Dim, format!("{step} (checking again …)"))];
    }
    let purpose = if matches!(fault.remedy, Remedy::Run(_)) { "" } else { " to go on" };
    let tone = severity_style(assessed.assessment.status().max(Severity::Warning)).0;
    vec![
        (tone, cause),
        (Tone::Accent, format!("{step} (press {}{purpose})", key(Action::NextStep))),
    ]
}

/// The checks that could not be made.
pub fn unchecked(shared: &Shared) -> Option<Piece> {
    let unknown = shared
        .assessed
        .as_ref()?
        .assessment
        .findings
        .iter()
        .filter(|finding| finding.severity == Severity::Unknown);
    let mut names = Vec::from_iter(unknown.map(|finding| finding.check.name()));
    names.dedup();
    (!names.is_empty()).then(|| {
        (
            Tone::Dim,
            format!(
                "not checked: {}; press {} to see why",
                names.join(", "),
                shared.key("Cluster", Action::Check)
            ),
        )
    })
}
