//! Draws a plan: why, the steps, and the step under the cursor with its effect and its command.

use super::OpenPlan;
use crate::cluster::shared::Shared;
use crate::screens::cluster::health_style;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;
use operations::plans::{Check, Row, State, Status};
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// Rows of the list that stay visible, whatever else there is to say.
const STEPS_LEAST: usize = 3;
/// The same for the lines about one step.
const DETAILS_LEAST: usize = 10;
/// The narrowest column in which the text of a step is wrapped.
const WRAPPED_LEAST: usize = 24;
/// The indent of a text below the name of its step.
const BELOW: usize = 8;

pub fn draw(open: &OpenPlan, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let rows = &open.driver.runner().rows;
    let mut title = vec![(Tone::Title, open.driver.plan().title(&shared.situation()))];
    title.extend(progress(open));
    let inner = canvas.frame(body, &title, true);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let width = usize::from(inner.width);
    let facts = open.driver.plan().facts(&shared.situation()).into_iter();
    let mut facts: Vec<Piece> = facts.map(|(level, text)| (level.into(), text)).collect();
    let warnings = open.driver.runner().findings().iter().filter(|it| it.status == Status::Warning);
    facts.extend(warnings.map(|it| (Tone::Warn, format!("! {}", it.text))));
    let facts = paragraphs(&facts, width);
    let mut details = paragraphs(&details(open, shared), width);
    let height = usize::from(inner.height);
    // A long script does not push the steps out of view.
    let room = height.saturating_sub(facts.len() + rows.len() + 2).max(DETAILS_LEAST);
    if details.len() > room {
        details.truncate(room - 1);
        details.push((Tone::Dim, "… press c to copy all commands".to_owned()));
    }
    // Each part is followed by an empty line if there is room.
    let spaced = |lines: usize| lines + usize::from(lines > 0 && height > 16);
    let steps = rows.len().min(height.saturating_sub(details.len() + 1).max(STEPS_LEAST));
    let facts_height = height.saturating_sub(steps + details.len() + 1).min(facts.len());
    let mut y = inner.y;
    for (tone, line) in facts.iter().take(facts_height) {
        canvas.put(inner.x, y, inner.width, line, *tone);
        y += 1;
    }
    y += (spaced(facts_height) - facts_height) as u16;
    let spare = usize::from(inner.bottom().saturating_sub(y)).saturating_sub(details.len() + 1);
    let fits = |lines: &Vec<Vec<_>>| lines.iter().map(Vec::len).sum::<usize>() <= spare;
    let whole = [Shape::Beside(width), Shape::Below(width)].map(|it| step_lines(open, shared, it));
    let lines =
        whole.into_iter().find(fits).unwrap_or_else(|| step_lines(open, shared, Shape::Cut));
    let first = open.list.first_visible(rows.len(), steps);
    for (index, lines) in lines.iter().enumerate().skip(first).take(steps) {
        for pieces in lines.iter().take(usize::from(inner.bottom().saturating_sub(y))) {
            let line = Rect { y, height: 1, ..inner };
            canvas.line(line.x, y, line.width, pieces);
            canvas.hit(line, Hit::Row(index));
            if index == open.list.cursor {
                canvas.tint(line, Tone::Selected);
            }
            y += 1;
        }
    }
    y += 1;
    for (tone, line) in details {
        if y < inner.bottom() {
            canvas.put(inner.x, y, inner.width, &line, tone);
        }
        y += 1;
    }
}

/// Where the text of a step stands: wrapped to a width beside its name or below it, or cut.
#[derive(Clone, Copy)]
enum Shape {
    Beside(usize),
    Below(usize),
    Cut,
}

/// The lines of each step.
fn step_lines(open: &OpenPlan, shared: &Shared, shape: Shape) -> Vec<Vec<Vec<Piece>>> {
    let rows = &open.driver.runner().rows;
    let names: Vec<String> = rows.iter().map(|row| row.step.title(&shared.situation())).collect();
    let widest = names.iter().map(|name| name.width()).max().unwrap_or(0);
    let lines = |(index, row): (usize, &Row)| {
        let name = format!("{:>2}  {:<widest$}  ", index + 1, names[index]);
        let beside = 2 + name.width();
        let (tone, glyph, result) = state(row, shared);
        let (indent, parts) = match shape {
            Shape::Beside(width) | Shape::Below(width) if beside + result.width() <= width => {
                (beside, vec![result])
            }
            Shape::Beside(width) if width >= beside + WRAPPED_LEAST => {
                (beside, text::wrap(&result, width - beside))
            }
            Shape::Beside(width) | Shape::Below(width) => {
                let parts = text::wrap(&result, width.saturating_sub(BELOW).max(1));
                (BELOW, [vec![String::new()], parts].concat())
            }
            Shape::Cut => (beside, vec![result]),
        };
        let mut parts = parts.into_iter();
        let first = vec![
            (tone, format!(" {glyph}")),
            (Tone::Text, name),
            (tone, parts.next().unwrap_or_default()),
        ];
        let rest = parts.map(|part| vec![(Tone::Text, " ".repeat(indent)), (tone, part)]);
        std::iter::once(first).chain(rest).collect()
    };
    rows.iter().enumerate().map(lines).collect()
}

/// How far it is, for the title.
fn progress(open: &OpenPlan) -> Option<Piece> {
    let runner = open.driver.runner();
    let text = match (runner.running(), runner.next()) {
        (Some(_), _) if open.driver.is_stopping() => " · stops after this step",
        (Some(_), _) => " · running",
        (None, None) if runner.rows.iter().any(|row| matches!(row.state, State::Skipped(_))) => {
            " · done, with steps left out"
        }
        (None, None) => " · done",
        (None, Some(_)) => return None,
    };
    Some((Tone::Accent, text.to_owned()))
}

/// Colour, symbol and result of a step.
fn state(row: &Row, shared: &Shared) -> (Tone, &'static str, String) {
    match &row.state {
        State::Waiting => {
            let (tone, text) = outlook(row, shared);
            (tone, "·", text)
        }
        State::Running(since, progress) => {
            let seconds = text::duration(shared.now.since(*since) / 1_000);
            (Tone::Accent, "▸", format!("{seconds}  {progress}"))
        }
        State::Done(result) => (Tone::Good, "✓", result.clone()),
        State::Failed(why) => (Tone::Bad, "✗", why.clone()),
        State::Skipped(why) => (Tone::Dim, "–", why.clone()),
    }
}

/// What is to be said about the step under the cursor, and the setting.
fn details(open: &OpenPlan, shared: &Shared) -> Vec<(Tone, String)> {
    let mut lines = Vec::new();
    if let Some((name, value)) = open.driver.plan().setting(&shared.situation()) {
        lines.push((Tone::Text, format!("{name}: {value}  (press e to change it)")));
    }
    let Some(row) = open.driver.runner().rows.get(open.list.cursor) else { return lines };
    let number = open.list.cursor + 1;
    match &row.state {
        State::Skipped(why) => lines.push((Tone::Warn, format!("{number}: {why}"))),
        State::Waiting => {
            let (tone, text) = outlook(row, shared);
            lines.push((tone, format!("{number}: {text}")));
        }
        State::Running(_, progress) => lines.push((Tone::Accent, format!("{number}: {progress}"))),
        State::Done(result) => lines.push((Tone::Good, format!("{number}: {result}"))),
        State::Failed(why) => {
            lines.push((Tone::Bad, format!("{number}: {why}")));
            let health = shared.cluster.health();
            let (tone, glyph) = health_style(health.state);
            let label = shared.cluster.health_label();
            lines.push((tone, format!("the cluster now: {glyph} {label}, {}", health.reason)));
            lines.push((Tone::Text, "Press enter to try again, or s to skip this step".to_owned()));
        }
    }
    if let Some(refusal) = shared.session.write_refusal().filter(|_| row.step.writes()) {
        lines.push((Tone::Warn, refusal.to_owned()));
    }
    let commands = row.commands(&shared.situation());
    let prompt = |command: &str| if command.starts_with(['#', ' ']) { "" } else { "$ " };
    lines.extend(
        commands.iter().map(|command| (Tone::Dim, format!("{}{command}", prompt(command)))),
    );
    lines
}

/// The effect of a step on clients, before it runs.
fn outlook(row: &Row, shared: &Shared) -> (Tone, String) {
    match row.step.check(&shared.situation()) {
        Check::Ready(effect) => {
            let tone = match effect.severity {
                Severity::Harmless => Tone::Text,
                Severity::Narrow => Tone::Warn,
                Severity::Outage | Severity::Refused => Tone::Bad,
            };
            (tone, effect.sentence)
        }
        Check::Done(why) => (Tone::Dim, why),
        Check::Blocked(why) | Check::LeftOut(why) => (Tone::Warn, why),
    }
}

fn paragraphs(lines: &[(Tone, String)], width: usize) -> Vec<Piece> {
    let wrapped = |(tone, line): &(Tone, String)| {
        let tone = *tone;
        text::wrap(line, width).into_iter().map(move |part| (tone, part))
    };
    lines.iter().flat_map(wrapped).collect()
}
