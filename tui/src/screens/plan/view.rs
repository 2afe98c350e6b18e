//! Draws a plan: the members, the steps, and the step under the cursor or what is left to the user.

use super::{OpenPlan, PlanScreen};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::screens::cluster::{cards_height, draw_cards, health_style};
use crate::widgets::canvas::{Canvas, Piece, paragraphs};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;
use operations::cluster::saved_plan::StepId;
use operations::plans::{Check, State, Status};
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// Rows of the list that stay visible, whatever else there is to say.
const STEPS_LEAST: usize = 3;
/// The narrowest column in which the text of a step is wrapped.
const WRAPPED_LEAST: usize = 24;
/// The indent of a text below the name of its step.
const BELOW: usize = 8;

pub fn draw(screen: &PlanScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let mut body = layout::frame(shared.size).body;
    let width = usize::from(body.width.saturating_sub(4));
    let Some(open) = &screen.open else {
        let title = screen.queue.request.as_ref().map_or("Plan".to_owned(), ToString::to_string);
        let inner = canvas.frame(body, &[(Tone::Title, title)], true);
        return canvas.lines(inner, &paragraphs(&[without_plan(screen, shared)], width));
    };
    let count = open.driver.runner().rows.len();
    let is_untouched = open.driver.is_untouched();
    let mut facts = paragraphs(&facts(screen, open, shared), width);
    let mut details = paragraphs(&details(open, shared, screen.shows_commands), width);
    // Before it runs, the plan itself matters most.
    let needed = if is_untouched { facts.len() + count + 1 } else { STEPS_LEAST.min(count) }
        + details.len()
        + 1;
    let cards = cards_height(shared);
    if cards > 0 && cards + needed <= layout::inner_rows(body) {
        draw_cards(shared, canvas, layout::take(&mut body, cards));
    }
    let mut title =
        vec![(Tone::Title, text::capitalized(&open.driver.plan().title(&shared.situation())))];
    title.extend(progress(open));
    let mut inner = canvas.frame(body, &title, true);
    let room = usize::from(inner.height).saturating_sub(STEPS_LEAST.min(count) + 1);
    if details.len() > room {
        details.truncate(room.saturating_sub(1));
        details.push((
            Tone::Dim,
            format!("… press {} to copy all commands", shared.key("Plan", Action::CopyCommand)),
        ));
    }
    facts.truncate(room.saturating_sub(details.len()));
    let gap = usize::from(
        !facts.is_empty() && facts.len() + count + details.len() + 2 <= inner.height.into(),
    );
    canvas.lines(layout::take(&mut inner, facts.len() + gap), &facts);
    let list = Rect {
        x: inner.x + 1,
        width: width as u16,
        height: inner.height.saturating_sub(details.len() as u16 + 1),
        ..inner
    };
    layout::take(&mut inner, draw_steps(open, shared, canvas, list) + 1);
    canvas.lines(inner, &details);
}

fn without_plan(screen: &PlanScreen, shared: &Shared) -> Piece {
    if let Some(path) = screen.queue.encrypted_key() {
        let text = format!(
            "{} is encrypted. Its passphrase is used once, and is not saved.",
            path.display()
        );
        return (Tone::Text, text);
    }
    let text = match (&screen.queue.failure, &screen.queue.request) {
        (Some(why), _) => return (Tone::Bad, format!("✗ {why}")),
        _ if screen.queue.is_empty() => "no plan is open",
        (_, Some(request)) if request.backup().is_some() && !shared.is_reconnecting => {
            "reading the backup …"
        }
        _ => "querying the members and their hosts …",
    };
    (Tone::Dim, text.to_owned())
}

/// What stands above the steps.
fn facts(screen: &PlanScreen, open: &OpenPlan, shared: &Shared) -> Vec<Piece> {
    let mut facts = Vec::new();
    if let Some(backup) =
        screen.queue.preparation.backup.as_ref().filter(|_| open.driver.is_untouched())
    {
        facts.extend(backup.doubt.iter().map(|doubt| (Tone::Bad, format!("▲ {doubt}"))));
        facts.extend(backup.notes.iter().map(|note| (Tone::Text, note.clone())));
    }
    facts.extend(
        screen
            .queue
            .later
            .iter()
            .map(|request| (Tone::Text, format!("A further plan follows: {request}"))),
    );
    if open.is_done() {
        return facts;
    }
    let warnings =
        open.driver.runner().findings().iter().filter(|finding| finding.status == Status::Warning);
    facts.extend(warnings.map(|finding| (Tone::Warn, format!("! {}", finding.text))));
    if !open.driver.is_busy() {
        facts.extend(
            open.driver
                .plan()
                .facts(&shared.situation())
                .into_iter()
                .map(|(level, text)| (level.into(), text)),
        );
    }
    facts
}

/// Returns the rows that it has used.
fn draw_steps(open: &OpenPlan, shared: &Shared, canvas: &mut Canvas<'_>, inner: Rect) -> usize {
    let width = usize::from(inner.width);
    let spare = usize::from(inner.height);
    let mut y = inner.y;
    let fits = |lines: &Vec<Vec<_>>| lines.iter().map(Vec::len).sum::<usize>() <= spare;
    let whole = [Shape::Beside(width), Shape::Below(width)].map(|it| step_lines(open, shared, it));
    let lines =
        whole.into_iter().find(fits).unwrap_or_else(|| step_lines(open, shared, Shape::Cut));
    let first = open.list.cursor.saturating_sub(spare / 2).min(lines.len().saturating_sub(spare));
    for (index, lines) in lines.iter().enumerate().skip(first).take(spare) {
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
    usize::from(y - inner.y)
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
    let names: Vec<String> = rows.iter().map(|row| row.step.label(&shared.situation())).collect();
    let widest = names.iter().map(|name| name.width()).max().unwrap_or(0);
    let lines = |index: usize| {
        let name = format!("{:>2}  {:<widest$}  ", index + 1, names[index]);
        let beside = 2 + name.width();
        let (tone, glyph, result) = state(open, index, shared);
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
    (0..rows.len()).map(lines).collect()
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
fn state(open: &OpenPlan, index: usize, shared: &Shared) -> (Tone, &'static str, String) {
    match &open.driver.runner().rows[index].state {
        State::Waiting => {
            let (tone, text) = outlook(open, index, shared);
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
fn details(open: &OpenPlan, shared: &Shared, shows_commands: bool) -> Vec<(Tone, String)> {
    let mut lines =
        if open.is_done() && !shows_commands { duties(open, shared) } else { Vec::new() };
    if let Some((name, value)) = open
        .driver
        .plan()
        .setting(&shared.situation())
        .filter(|_| !open.driver.is_busy() && !open.is_done())
    {
        lines.push((Tone::Text, format!("{name}: {value}  (press e to change it)")));
    }
    let Some(row) = open.driver.runner().rows.get(open.list.cursor) else { return lines };
    let number = open.list.cursor + 1;
    match &row.state {
        State::Skipped(why) => lines.push((Tone::Warn, format!("{number}: {why}"))),
        State::Waiting => {
            let (tone, text) = outlook(open, open.list.cursor, shared);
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
    if !shows_commands
        && (matches!(row.state, State::Done(_)) || !row.step.needs_user(&shared.situation()))
    {
        return lines;
    }
    let commands = row.commands(&shared.situation());
    let prompt = |command: &str| if command.starts_with(['#', ' ']) { "" } else { "$ " };
    lines.extend(
        commands.iter().map(|command| (Tone::Dim, format!("{}{command}", prompt(command)))),
    );
    lines
}

/// The result of a plan that is done, and what its steps have left to the user.
fn duties(open: &OpenPlan, shared: &Shared) -> Vec<Piece> {
    let result = open.driver.plan().result(&shared.situation());
    let mut lines = Vec::from_iter(result.into_iter().map(|text| (Tone::Text, text)));
    for (index, row) in
        open.driver.runner().rows.iter().enumerate().filter(|(index, _)| *index != open.list.cursor)
    {
        if let (State::Skipped(text), _)
        | (State::Done(text), StepId::UpdateContext | StepId::Retire(_)) =
            (&row.state, row.step.id())
        {
            lines.push((Tone::Warn, format!("{}: {text}", index + 1)));
        }
    }
    lines
}

/// The effect of a step on clients, before it runs.
fn outlook(open: &OpenPlan, index: usize, shared: &Shared) -> (Tone, String) {
    match open.driver.runner().outlook(index, &shared.situation()) {
        // The step that runs changes what the later ones would find.
        _ if open.driver.is_busy() => (Tone::Dim, String::new()),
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
