//! Draws the page Connection: its fields, and below them help or the result of the test.

use super::{ConnectionScreen, FIELDS, Stage};
use crate::cluster::shared::Shared;
use crate::screens::Screen;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::connection_test::ConnectionTest;
use ratatui::layout::Rect;

/// The fields that are shown beside a test: name and addresses.
const FIELDS_TESTED: usize = 2;
/// The width of the labels.
const LABELS: u16 = 16;

pub fn draw(screen: &ConnectionScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    // The result of a test needs the room more than fields that are not typed into.
    let fields = if screen.editing().is_some() { FIELDS.len() } else { FIELDS_TESTED };
    let height = (fields as u16 + 2).min(body.height);
    let form = Rect { height, ..body };
    let below = Rect { y: form.bottom(), height: body.height - height, ..body };
    draw_form(screen, canvas, form);
    let (title, lines) = match &screen.stage {
        Stage::Testing(_) => ("Test", vec![vec![(Tone::Dim, "testing …".to_owned())]]),
        Stage::Tested(tests) => ("Test", results(tests, below.width)),
        Stage::Failed(problem) => ("Test", vec![vec![(Tone::Bad, problem.clone())]]),
        _ => (FIELDS[screen.at].label, help(screen, below.width)),
    };
    let inner = canvas.frame(below, &[(Tone::Title, title.to_owned())], false);
    for (y, line) in (inner.y..inner.bottom()).zip(&lines) {
        canvas.line(inner.x + 1, y, inner.width.saturating_sub(2), line);
    }
}

fn draw_form(screen: &ConnectionScreen, canvas: &mut Canvas<'_>, area: Rect) {
    let title = match &screen.saved {
        Some(name) => format!("Connection {name}"),
        None => "Connect to a cluster".to_owned(),
    };
    let typing = screen.stage == Stage::Typing;
    let inner = canvas.frame(area, &[(Tone::Title, title)], typing);
    let rows = usize::from(inner.height);
    // The field with the cursor stays visible in a low terminal.
    let first = (screen.at + 1).saturating_sub(rows);
    for (row, at) in (first..FIELDS.len()).take(rows).enumerate() {
        let y = inner.y + row as u16;
        let (field, input) = (&FIELDS[at], &screen.inputs[at]);
        let has_cursor = typing && at == screen.at;
        let tone = if has_cursor { Tone::Key } else { Tone::Dim };
        canvas.put(inner.x + 1, y, LABELS, field.label, tone);
        let x = inner.x + 1 + LABELS;
        let line = Rect::new(x, y, inner.right().saturating_sub(x + 1), 1);
        if input.is_empty() {
            canvas.put(line.x, y, line.width, field.empty, Tone::Dim);
        }
        match has_cursor {
            true => input.draw_line(canvas, line),
            false => {
                canvas.put(line.x, y, line.width, &input.text(), Tone::Text);
            }
        }
    }
}

/// What is wrong, or what the field is for.
fn help(screen: &ConnectionScreen, width: u16) -> Vec<Vec<Piece>> {
    if screen.reading.is_some() {
        return vec![vec![(Tone::Dim, "reading …".to_owned())]];
    }
    let width = usize::from(width.saturating_sub(4));
    let mut lines = Vec::new();
    let mut add = |tone, text: &str| {
        lines.extend(text::wrap(text, width).into_iter().map(|line| vec![(tone, line)]));
    };
    if let Some(problem) = &screen.problem {
        add(Tone::Bad, problem);
    }
    add(Tone::Text, FIELDS[screen.at].help);
    if !screen.origin.is_empty() {
        add(Tone::Dim, &format!("Filled in from {}.", screen.origin));
    }
    lines
}

/// The verdict, then each endpoint, those that fail first.
fn results(tests: &[ConnectionTest], width: u16) -> Vec<Vec<Piece>> {
    let works = tests.iter().filter(|test| test.failed().is_none() || test.waits).count();
    let verdict = match works {
        0 => (Tone::Bad, "✗ It does not work yet. e changes the connection.".to_owned()),
        _ if works == tests.len() => (Tone::Good, "✓ It works. enter opens it.".to_owned()),
        _ => (Tone::Warn, format!("▲ {works} of {} addresses work. enter opens it.", tests.len())),
    };
    let mut lines = vec![vec![verdict]];
    let (failed, passed): (Vec<_>, Vec<_>) =
        tests.iter().partition(|test| test.failed().is_some() && !test.waits);
    for test in failed.into_iter().chain(passed) {
        lines.push(vec![(Tone::Text, test.endpoint.clone())]);
        lines.push(test.steps().into_iter().map(step).collect());
        let wrapped = text::wrap(&in_fields(&test.text), usize::from(width.saturating_sub(6)));
        lines.extend(wrapped.into_iter().map(|line| vec![(Tone::Text, format!("  {line}"))]));
    }
    lines
}

fn step((mark, name): (char, &str)) -> Piece {
    let tone = match mark {
        '✓' => Tone::Good,
        '✗' => Tone::Bad,
        _ => Tone::Dim,
    };
    (tone, format!("  {mark} {name}"))
}

/// Advice that names flags of the command line, with the fields of this page in their place.
fn in_fields(text: &str) -> String {
    let fields = [
        ("with --cacert", "under CA certificate"),
        ("--cert and --key", "a certificate and its key"),
        ("in --endpoints", "under Addresses"),
        ("--endpoints takes", "Addresses takes"),
    ];
    fields.iter().fold(text.to_owned(), |text, (flag, field)| text.replace(flag, field))
}
