//! Draws the page Connection: its fields, and below them help or the result of the test.

use super::{ConnectionScreen, FIELDS, Kind, ReachBy, Stage, WAYS};
use crate::cluster::shared::Shared;
use crate::screens::Screen;
use crate::widgets::canvas::{Canvas, Piece, paragraphs};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::connection_test::ConnectionTest;
use ratatui::layout::Rect;

/// The fields that are shown beside a test: the name, and how it is reached.
const FIELDS_TESTED: usize = 3;
/// The rows that the help keeps in a low terminal, with its frame.
const HELP_LEAST: u16 = 4;
/// The width of the labels.
const LABELS: u16 = 16;

pub fn draw(screen: &ConnectionScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    // The result of a test needs the room more than fields that are not typed into.
    let fields = if screen.editing().is_some() { screen.shown().len() } else { FIELDS_TESTED };
    let height =
        (fields as u16 + 2).min(body.height.saturating_sub(HELP_LEAST.max(body.height / 3)));
    let form = Rect { height, ..body };
    let below = Rect { y: form.bottom(), height: body.height - height, ..body };
    draw_form(screen, canvas, form);
    let (title, lines) = match &screen.stage {
        Stage::Testing(_) => ("Test", vec![vec![(Tone::Dim, "testing …".to_owned())]]),
        Stage::Tested(tests) => ("Test", results(tests, below.width)),
        Stage::Failed(problem) => ("Test", failure(problem, below.width)),
        Stage::Saving(_) => ("Test", vec![vec![(Tone::Dim, "connecting …".to_owned())]]),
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
    let shown = screen.shown();
    let first = shown.iter().filter(|at| **at <= screen.at).count().saturating_sub(rows);
    if typing && first + rows < shown.len() {
        canvas.put(inner.x + 1, inner.bottom(), LABELS, " ↓ more ", Tone::Dim);
    }
    for (row, at) in shown.into_iter().skip(first).take(rows).enumerate() {
        let y = inner.y + row as u16;
        let (field, input) = (&FIELDS[at], &screen.inputs[at]);
        let has_cursor = typing && at == screen.at;
        let tone = if has_cursor { Tone::Key } else { Tone::Dim };
        canvas.put(inner.x + 1, y, LABELS, field.label, tone);
        let x = inner.x + 1 + LABELS;
        let line = Rect::new(x, y, inner.right().saturating_sub(x + 1), 1);
        if field.kind == Kind::Way {
            canvas.line(line.x, y, line.width, &WAYS.map(|way| choice(way, screen.reach_by)));
            continue;
        }
        if input.is_empty() {
            let is_found =
                screen.reach_by != ReachBy::Urls && matches!(field.kind, Kind::Urls | Kind::Pem);
            canvas.put(
                line.x,
                y,
                line.width,
                if is_found { "as found there" } else { field.empty },
                Tone::Dim,
            );
        }
        match has_cursor {
            true => input.draw_line(canvas, line),
            false => {
                canvas.put(line.x, y, line.width, &input.text(), Tone::Text);
            }
        }
    }
}

fn choice(way: ReachBy, chosen: ReachBy) -> Piece {
    let name = match way {
        ReachBy::Urls => "URLs",
        ReachBy::Ssh => "ssh",
        ReachBy::Kubectl => "kubectl",
    };
    if way == chosen {
        (Tone::Accent, format!("(•) {name}  "))
    } else {
        (Tone::Text, format!("( ) {name}  "))
    }
}

/// A test asks nothing, unlike the opening.
fn failure(problem: &str, width: u16) -> Vec<Vec<Piece>> {
    let texts = [
        (Tone::Bad, format!("✗ {}", in_fields(problem))),
        (
            Tone::Text,
            "It is saved. e changes it. enter opens it, and asks for what a login needs."
                .to_owned(),
        ),
    ];
    paragraphs(&texts, usize::from(width.saturating_sub(4)))
        .into_iter()
        .map(|line| vec![line])
        .collect()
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
    match (FIELDS[screen.at].kind, &screen.suggestions().1[..]) {
        (Kind::Pem | Kind::Store, _) => add(
            Tone::Accent,
            &format!("Press right to complete the path. {}", screen.files.join("  ")),
        ),
        (_, []) => {}
        (_, names) => {
            add(Tone::Accent, &format!("Press right for: {}", text::printable(&names.join("  "))))
        }
    }
    if !screen.first.origin.is_empty() {
        add(Tone::Dim, &format!("Filled in from {}.", screen.first.origin));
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
        ("--read-key allows", "\"May read key\" allows"),
        ("in --endpoints", "under Addresses"),
        ("--endpoints takes", "Addresses takes"),
    ];
    fields.iter().fold(text.to_owned(), |text, (flag, field)| text.replace(flag, field))
}
