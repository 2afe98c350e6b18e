//! Draws the page of an edit.

use super::{Edit, Stage};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece, fit_middle};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::edits::{EditOutcome, EditPreview, EditSource};
use ratatui::layout::Rect;

type Line = (Tone, String);

pub fn draw(edit: Option<&Edit>, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let title = match edit.map(|edit| (&edit.stage, &edit.request.title)) {
        Some((Stage::Planned(it), _)) => text::capitalized(&it.title),
        Some((Stage::Writing { preview, .. } | Stage::Ended { preview, .. }, _)) => {
            text::capitalized(&preview.title)
        }
        Some((_, title)) => text::capitalized(title),
        None => "Edit".to_owned(),
    };
    let inner = canvas.frame(body, &[(Tone::Title, title)], true);
    let Some(edit) = edit else {
        canvas.put(inner.x + 1, inner.y, inner.width, "no edit is in progress", Tone::Dim);
        return;
    };
    let room = usize::from(inner.width.saturating_sub(2));
    let mut y = inner.y;
    for (tone, line) in lines(edit, shared) {
        for part in text::wrap(&line, room) {
            if y < inner.bottom() {
                canvas.put(inner.x + 1, y, inner.width.saturating_sub(2), &part, tone);
                y += 1;
            }
        }
    }
    let rest = Rect { y, height: inner.bottom().saturating_sub(y), ..inner };
    match &edit.stage {
        Stage::Planned(preview) => planned(edit, preview, canvas, rest),
        Stage::Reading { done, total } => bar(*done, *total, canvas, rest),
        Stage::Writing { preview, done, .. } => bar(*done, preview.total(), canvas, rest),
        Stage::Refused(_) | Stage::Exported { .. } | Stage::Ended { .. } => {}
    }
}

/// How it is confirmed, and below that the first keys.
fn planned(edit: &Edit, preview: &EditPreview, canvas: &mut Canvas<'_>, rest: Rect) {
    let (x, width) = (rest.x + 1, rest.width.saturating_sub(2));
    let mut y = rest.y + 1;
    if y >= rest.bottom() || !preview.has_effect() {
        return;
    }
    match edit.word() {
        Some(word) => {
            let ask: [Piece; 3] = [
                (Tone::Text, "type ".to_owned()),
                (Tone::Key, word),
                (Tone::Text, " and press enter to do it: ".to_owned()),
            ];
            canvas.line(x, y, width, &ask);
            y += 1;
            if y < rest.bottom() {
                edit.typed.draw_line(canvas, Rect::new(x, y, width, 1));
            }
            if edit.mistyped && y + 1 < rest.bottom() {
                y += 1;
                canvas.put(x, y, width, "the text does not match: nothing was done", Tone::Bad);
            }
        }
        None => {
            let ask: [Piece; 2] =
                [(Tone::Key, "y".to_owned()), (Tone::Text, " confirms".to_owned())];
            canvas.line(x, y, width, &ask);
        }
    }
    y += 2;
    let height = usize::from(rest.bottom().saturating_sub(y));
    let more = preview.total().saturating_sub(preview.first.len() as u64);
    let all_fit = more == 0 && preview.first.len() <= height;
    let shown = if all_fit { height } else { height.saturating_sub(1) };
    for key in preview.first.iter().take(shown) {
        canvas.put(x, y, width, &fit_middle(key, width.into()), Tone::Dim);
        y += 1;
    }
    if !all_fit && y < rest.bottom() {
        let left = preview.total().saturating_sub(preview.first.len().min(shown) as u64);
        canvas.put(x, y, width, &format!("… and {} more", text::number(left)), Tone::Dim);
    }
}

/// Draws how much is done.
fn bar(done: u64, total: u64, canvas: &mut Canvas<'_>, rest: Rect) {
    let width = rest.width.saturating_sub(2).min(60);
    if total == 0 || rest.height < 2 {
        return;
    }
    let filled = (u64::from(width) * done.min(total) / total) as u16;
    let parts: [Piece; 2] = [
        (Tone::Good, "█".repeat(usize::from(filled))),
        (Tone::Dim, "░".repeat(usize::from(width - filled))),
    ];
    canvas.line(rest.x + 1, rest.y + 1, width, &parts);
}

fn lines(edit: &Edit, shared: &Shared) -> Vec<Line> {
    match &edit.stage {
        Stage::Reading { total: 0, .. } => {
            vec![(Tone::Text, "reading what is there …".to_owned())]
        }
        Stage::Reading { done, total } => {
            let (done, total) = (text::number(*done), text::number(*total));
            vec![(Tone::Text, format!("reading what is there: {done} of {total} keys"))]
        }
        Stage::Planned(preview) => {
            let mut lines =
                preview_lines(preview, matches!(edit.request.source, EditSource::Undo(_)));
            lines.extend(undo_line(edit, shared).filter(|_| preview.total() > 0));
            lines
        }
        Stage::Writing { preview, done, .. } if preview.is_watched && *done == preview.total() => {
            vec![(Tone::Text, format!("written; {}", EditPreview::WATCHING))]
        }
        Stage::Writing { preview, done, stopping } => {
            let (done, total) = (text::number(*done), text::number(preview.total()));
            let stop = match stopping {
                true => "stopping after the requests in flight …",
                false => "esc stops it; what is done can be undone then",
            };
            vec![(Tone::Text, format!("{done} of {total} keys")), (Tone::Dim, stop.to_owned())]
        }
        Stage::Refused(failure) => {
            vec![(Tone::Bad, failure.text.clone()), (Tone::Text, "Nothing was changed.".to_owned())]
        }
        Stage::Exported { .. } => Vec::new(),
        Stage::Ended { outcome, .. } => outcome_lines(outcome),
    }
}

fn preview_lines(preview: &EditPreview, is_undo: bool) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut line = |tone, text: String| lines.push((tone, text));
    let size = text::size(preview.bytes as i64);
    let verbs = match is_undo {
        true => ["brings back", "restores the earlier contents of", "deletes"],
        false => ["creates", "replaces", "deletes"],
    };
    let counts = [preview.created, preview.replaced, preview.deleted];
    let counts = counts.into_iter().zip(verbs).filter(|(count, _)| *count > 0);
    let counts: Vec<String> =
        counts.map(|(count, verb)| format!("{verb} {}", text::keys(count))).collect();
    match counts.is_empty() {
        true => line(Tone::Text, "There is nothing to change.".to_owned()),
        false => {
            let counts = text::capitalized(&counts.join(", "));
            line(Tone::Text, format!("{counts}; {size} in all."));
        }
    }
    if let Some(doubt) = preview.doubt() {
        line(Tone::Bad, format!("{}.", text::capitalized(doubt)));
    } else if let Some(undone) = &preview.undoes {
        line(Tone::Text, format!("The change was made on {}.", undone.cluster));
    }
    if preview.leased > 0 {
        line(Tone::Text, format!("With a lease: {}.", text::keys(preview.leased)));
    }
    if let Some(recent) = preview.recent.filter(|recent| *recent > 0) {
        line(Tone::Warn, format!("Written in the last minute: {}.", text::keys(recent)));
    }
    for caveat in preview.caveats() {
        line(Tone::Warn, format!("{}.", text::capitalized(&caveat)));
    }
    if preview.refused.count > 0 {
        let keys = text::keys(preview.refused.count);
        line(Tone::Warn, format!("Written since, and left alone: {keys}: {}", preview.refused));
    }
    if preview.partial {
        line(Tone::Warn, "Keys that you may not read are left out.".to_owned());
    }
    if preview.excerpt {
        line(Tone::Warn, format!("{}.", text::capitalized(EditPreview::EXCERPT)));
    }
    if preview.same > 0 {
        line(Tone::Dim, format!("Already so: {}.", text::keys(preview.same)));
    }
    if preview.of_kubernetes > 0 {
        let keys = text::keys(preview.of_kubernetes);
        line(Tone::Warn, format!("Objects of Kubernetes, changed without its API server: {keys}."));
    }
    lines
}

/// Whether and how it can be undone.
fn undo_line(edit: &Edit, shared: &Shared) -> Option<Line> {
    let saved = "What is there now has been saved";
    Some(match &edit.request.source {
        EditSource::Undo(_) => return None,
        EditSource::Copy { cluster: Some(other), .. }
        | EditSource::PutBack { into: Some(other), .. }
        | EditSource::Namespace { into: Some(other), .. } => {
            (Tone::Good, format!("{saved}: press U on {other} to put it back."))
        }
        _ if !shared.cluster.alarms.is_empty() => {
            (Tone::Warn, format!("{saved}, but cannot be put back while the alarm is raised."))
        }
        _ => (Tone::Good, format!("{saved}: press U to put it back.")),
    })
}

fn outcome_lines(outcome: &EditOutcome) -> Vec<Line> {
    let (done, total) = (text::number(outcome.done), text::number(outcome.total));
    let mut lines = vec![(Tone::Text, format!("Done for {done} of {total} keys."))];
    let mut line = |tone, text: String| lines.push((tone, text));
    if outcome.changed.count > 0 {
        let keys = text::keys(outcome.changed.count);
        line(Tone::Warn, format!("Written meanwhile, and left alone: {keys}: {}", outcome.changed));
    }
    if let Some(aftermath) = outcome.aftermath() {
        line(Tone::Bad, text::capitalized(&aftermath));
    }
    if outcome.unknown > 0 {
        let keys = text::keys(outcome.unknown);
        line(Tone::Bad, format!("No response, so it may or may not have been done: {keys}."));
    }
    if let Some(failure) = &outcome.failure {
        line(Tone::Bad, format!("It stopped early: {failure}"));
    } else if outcome.stopped {
        line(Tone::Text, "You stopped it.".to_owned());
    }
    if outcome.done + outcome.unknown > 0 {
        line(Tone::Good, "Press U to undo what was done.".to_owned());
    }
    lines
}
