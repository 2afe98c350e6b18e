//! What the assessment says about speed, as the first lines of the screen.
//!
//! Invariant: it judges nothing itself.

use operations::assessment::Severity;

use crate::cluster::shared::Shared;
use crate::commands::next_step;
use crate::screens::checks::severity_style;
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;

pub fn paragraphs(shared: &Shared) -> Vec<Piece> {
    let Some(assessed) = &shared.assessed else {
        return vec![(
            Tone::Dim,
            "Timing requests … (after any plan or drill that runs)".to_owned(),
        )];
    };
    let assessment = &assessed.assessment;
    let summary = assessment.speed.as_ref().map_or(assessment.headline(), |speed| &speed.summary);
    let at = text::clock(assessed.at.unix_ms, shared.session.utc_offset_s);
    let summary = format!("{at}  {summary}");
    let Some(fault) = shared.fault() else {
        let notes = assessment.speed.iter().flat_map(|speed| &speed.notes);
        let notes = notes.map(|note| (Tone::Text, format!("note: {note}")));
        return [(Tone::Text, summary)].into_iter().chain(notes.take(2)).collect();
    };
    let is_slow = assessment.speed.as_ref().is_none_or(|speed| !speed.faults.is_empty());
    let tone = severity_style(assessment.status().max(Severity::Warning)).0;
    vec![
        (if is_slow { tone } else { Tone::Text }, summary),
        (Tone::Text, format!("cause: {}", fault.why)),
        (Tone::Accent, format!("next: {}", next_step::text(fault))),
    ]
}
