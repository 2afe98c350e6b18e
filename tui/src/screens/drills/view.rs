//! Draws the screen Drills: catalogue and description, the running drill, and the report.

use super::{DrillsScreen, Pane, application_view, verdict_style};
use crate::cluster::shared::Shared;
use crate::commands::drills::refusal;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::table::Look;
use crate::widgets::theme::Tone;
use crate::widgets::timeline::{self, Show};
use crate::widgets::{layout, markdown};
use protocol::DrillSummary;
use protocol::application::ApplicationReport;
use protocol::drill::{DrillPhase, DrillProgress, Placement, StepState};
use ratatui::layout::Rect;

/// Below this width the description is under the list.
const SIDE_BY_SIDE: u16 = 90;
const LIST_WIDTH: u16 = 40;
/// How much of the timeline is visible while a drill runs.
const SHOWN_MS: u64 = 12_000;

/// The areas of the catalogue and of the description.
pub fn halves(size: (u16, u16)) -> (Rect, Rect) {
    let body = layout::frame(size).body;
    if body.width >= SIDE_BY_SIDE {
        let list = Rect { width: LIST_WIDTH, ..body };
        return (list, Rect { x: body.x + LIST_WIDTH, width: body.width - LIST_WIDTH, ..body });
    }
    let height = (body.height / 3).max(4).min(body.height);
    let list = Rect { height, ..body };
    (list, Rect { y: list.bottom(), height: body.height - height, ..body })
}

pub fn draw(screen: &DrillsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    match screen.pane {
        Pane::Catalogue => {
            let (list, description_area) = halves(shared.size);
            catalogue(screen, shared, canvas, list);
            description(screen, shared, canvas, description_area);
        }
        Pane::Run => run(screen, shared, canvas),
        Pane::Report => report(screen, shared, canvas),
    }
}

fn catalogue(screen: &DrillsScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let running = shared.drills.running.as_ref();
    let note = running.map(|id| (Tone::Warn, format!("  {id} runs, tab shows it")));
    let look = Look { title: "Drills", note: note.into_iter().collect(), ..Look::default() };
    screen.catalogue.draw(canvas, area, &look, shared.now);
}

fn description(screen: &DrillsScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let Some(card) = screen.card(shared) else {
        canvas.frame(area, &[], false);
        return;
    };
    let title = [
        (Tone::Title, card.id.clone()),
        (Tone::Dim, format!("  {}, {}", card.level.as_str(), text::count(card.nodes, "member"))),
    ];
    let lines = description_lines(screen, shared, card, usize::from(area.width.saturating_sub(4)));
    scrolled(canvas, area, title.to_vec(), &lines, screen.scroll, false);
}

fn description_lines(
    screen: &DrillsScreen,
    shared: &Shared,
    card: &DrillSummary,
    width: usize,
) -> Vec<Vec<Piece>> {
    let mut lines = Vec::new();
    let heading = |lines: &mut Vec<Vec<Piece>>, text: &str| {
        lines.push(Vec::new());
        lines.push(vec![(Tone::Dim, text.to_owned())]);
    };
    if let Some(reason) = refusal(shared, card) {
        wrapped(&mut lines, "✗ ", &reason, width, Tone::Warn);
    } else {
        let enter = (Tone::Key, "enter".to_owned());
        if let Placement::OwnCluster(why) = &card.placement {
            let nodes = text::count(card.nodes, "node");
            let text = format!(" runs it on a cluster of its own, {nodes}");
            lines.push(vec![enter, (Tone::Text, text)]);
            wrapped(&mut lines, "not on this one: ", why, width, Tone::Dim);
        } else {
            lines.push(vec![enter, (Tone::Text, " runs it".to_owned())]);
        }
    }
    if let Some(kind) = card.application.or(screen.application) {
        wrapped(&mut lines, "with ", &format!("{kind}: {}", kind.about()), width, Tone::Accent);
    }
    heading(&mut lines, "Hypothesis");
    wrapped(&mut lines, "", &card.hypothesis, width, Tone::Title);
    heading(&mut lines, "Steps");
    for (index, step) in card.steps.iter().enumerate() {
        wrapped(&mut lines, &format!("{:>2} ", index + 1), step, width, Tone::Text);
    }
    if !card.expected.is_empty() {
        heading(&mut lines, "Expected");
        for (subject, expectation) in &card.expected {
            wrapped(&mut lines, &format!("{subject:<18} "), expectation, width, Tone::Text);
        }
    }
    heading(&mut lines, "What it teaches");
    wrapped(&mut lines, "", &card.teaches, width, Tone::Text);
    if let Some(docs) = &card.docs {
        heading(&mut lines, "More");
        wrapped(&mut lines, "", docs, width, Tone::Dim);
    }
    lines
}

/// Adds wrapped text behind a head; further lines are indented as far.
fn wrapped(lines: &mut Vec<Vec<Piece>>, head: &str, content: &str, width: usize, tone: Tone) {
    let indent = head.chars().count();
    let room = width.saturating_sub(indent).max(1);
    for (index, line) in text::wrap(content.trim(), room).into_iter().enumerate() {
        let head = if index == 0 { head.to_owned() } else { " ".repeat(indent) };
        lines.push(vec![(Tone::Dim, head), (tone, line)]);
    }
}

/// Draws lines in a frame, from line `scroll` on.
fn scrolled(
    canvas: &mut Canvas<'_>,
    area: Rect,
    mut title: Vec<Piece>,
    lines: &[Vec<Piece>],
    scroll: usize,
    focus: bool,
) {
    let room = layout::inner_rows(area);
    let most = lines.len().saturating_sub(room);
    let first = scroll.min(most);
    if most > 0 {
        let last = (first + room).min(lines.len());
        title.push((Tone::Dim, format!("  {last}/{} ↓", lines.len())));
    }
    let inner = canvas.frame(area, &title, focus);
    for (row, pieces) in lines.iter().skip(first).take(room).enumerate() {
        canvas.line(inner.x + 1, inner.y + row as u16, inner.width.saturating_sub(2), pieces);
    }
}

/// How far the text of the current pane can be scrolled.
pub fn scroll_most(screen: &DrillsScreen, shared: &Shared) -> usize {
    let (area, lines) = match screen.pane {
        Pane::Catalogue => {
            let (_, area) = halves(shared.size);
            let width = usize::from(area.width.saturating_sub(4));
            let lines = |card| description_lines(screen, shared, card, width).len();
            (area, screen.card(shared).map_or(0, lines))
        }
        Pane::Report => {
            let body = layout::frame(shared.size).body;
            let width = usize::from(body.width.saturating_sub(4));
            let report = shared.drills.report.as_ref();
            (body, report.map_or(0, |report| markdown::lines(&report.report, width).len()))
        }
        Pane::Run => return shared.drills.progress.as_ref().map_or(0, |it| it.feed.len()),
    };
    lines.saturating_sub(layout::inner_rows(area))
}

fn report(screen: &DrillsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let Some(report) = &shared.drills.report else { return };
    let lines = markdown::lines(&report.report, usize::from(body.width.saturating_sub(4)));
    let (mark, tone) = verdict_style(report.verdict);
    let title = vec![
        (Tone::Title, format!("Report {} ", report.id)),
        (tone, format!("{mark} {}", report.verdict.as_str())),
    ];
    scrolled(canvas, body, title, &lines, screen.scroll, true);
}

/// Steps and events, and the timeline below them.
fn run(screen: &DrillsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let body = layout::frame(shared.size).body;
    let Some(progress) = &shared.drills.progress else { return };
    let wanted = timeline::height(&progress.timeline) + 2;
    let height = wanted.clamp(6, (body.height * 3 / 5).max(6)).min(body.height);
    let below = Rect { y: body.bottom() - height, height, ..body };
    let above = Rect { height: body.height - height, ..body };
    let (left, right) = match above.width >= SIDE_BY_SIDE {
        true => {
            let half = above.width * 55 / 100;
            let right = Rect { x: above.x + half, width: above.width - half, ..above };
            (Rect { width: half, ..above }, Some(right))
        }
        false => (above, None),
    };
    let (left, right) = match &progress.application {
        Some(report) => application(report, canvas, left, right),
        None => (left, right),
    };
    steps(shared, progress, canvas, left);
    if let Some(area) = right {
        events(screen.scroll, progress, canvas, area);
    }
    draw_timeline(shared, progress, canvas, below);
}

fn draw_timeline(shared: &Shared, progress: &DrillProgress, canvas: &mut Canvas<'_>, area: Rect) {
    let mut title = vec![(Tone::Title, "Timeline".to_owned())];
    if progress.own_cluster {
        title.push((Tone::Accent, format!("  {}", progress.cluster)));
    }
    let picture = &progress.timeline;
    let all = picture.series.len();
    let shown = timeline::fitting(picture, layout::inner_rows(area) as u16);
    if shown < all {
        title.push((Tone::Dim, format!("  {shown} of {all} rows")));
    }
    if area.width > 70 {
        title.push((Tone::Dim, format!("  {}", timeline::LEGEND)));
    }
    let inner = canvas.frame(area, &title, false);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let show = if shared.drills.running.is_some() { Show::Newest(SHOWN_MS) } else { Show::Whole };
    timeline::draw(canvas, inner, picture, show);
}

/// Draws the application above the events or, without room for events, below the steps. Returns the
/// areas that are left for steps and events.
fn application(
    report: &ApplicationReport,
    canvas: &mut Canvas<'_>,
    steps: Rect,
    events: Option<Rect>,
) -> (Rect, Option<Rect>) {
    let within = events.unwrap_or(steps);
    // At least four rows are left.
    let height =
        application_view::height(report, within.width).min(within.height.saturating_sub(4));
    if height < 3 {
        return (steps, events);
    }
    match events {
        Some(area) => {
            application_view::draw(report, canvas, Rect { height, ..area });
            let rest = Rect { y: area.y + height, height: area.height - height, ..area };
            (steps, Some(rest))
        }
        None => {
            let rest = steps.height - height;
            application_view::draw(report, canvas, Rect { y: steps.y + rest, height, ..steps });
            (Rect { height: rest, ..steps }, None)
        }
    }
}

fn phase_label(progress: &DrillProgress) -> &'static str {
    match progress.phase {
        DrillPhase::Preflight if progress.own_cluster => "starts a cluster of its own",
        DrillPhase::Preflight => "checks the cluster",
        DrillPhase::WarmUp => "warms up",
        DrillPhase::Steps => "runs",
        DrillPhase::Rollback => "rolls back",
        DrillPhase::Settle => "waits until the cluster has settled",
        DrillPhase::Checks => "checks the history",
        DrillPhase::Done => "done",
    }
}

fn steps(shared: &Shared, progress: &DrillProgress, canvas: &mut Canvas<'_>, area: Rect) {
    let seconds = progress.elapsed_ms / 1_000;
    let mut title = vec![(Tone::Title, progress.title.clone())];
    title.push(match (&shared.drills.report, shared.drills.stopping) {
        (Some(report), _) => {
            let (mark, tone) = verdict_style(report.verdict);
            (tone, format!("  {mark} {}", report.verdict.as_str()))
        }
        (None, true) => (Tone::Warn, "  stopping".to_owned()),
        (None, false) => (Tone::Accent, format!("  {} {seconds} s", phase_label(progress))),
    });
    let inner = canvas.frame(area, &title, true);
    let width = usize::from(inner.width.saturating_sub(2));
    let room = usize::from(inner.height);
    let (lines, current) = step_lines(shared, progress, width);
    // The current step stays visible. When the drill has ended, the reason does.
    let first = match shared.drills.report {
        Some(_) => 0,
        None => (current + 2).saturating_sub(room).min(lines.len().saturating_sub(room)),
    };
    for (row, pieces) in lines.iter().skip(first).take(room).enumerate() {
        canvas.line(inner.x + 1, inner.y + row as u16, width as u16, pieces);
    }
}

/// One line for each step, and the index of the current one.
fn step_lines(shared: &Shared, progress: &DrillProgress, width: usize) -> (Vec<Vec<Piece>>, usize) {
    let mut lines = Vec::new();
    if let Some(report) = &shared.drills.report {
        let (_, tone) = verdict_style(report.verdict);
        wrapped(&mut lines, "", &report.why, width, tone);
        lines.push(vec![(Tone::Key, "enter".to_owned()), (Tone::Text, " report".to_owned())]);
    }
    let mut current = 0;
    for step in &progress.steps {
        let (mark, tone, text) = match step.state {
            StepState::Waiting => ("◌", Tone::Dim, Tone::Dim),
            StepState::Running => ("▸", Tone::Accent, Tone::Title),
            StepState::Done => ("✓", Tone::Good, Tone::Text),
            StepState::Failed => ("✗", Tone::Bad, Tone::Bad),
        };
        if step.state != StepState::Waiting {
            current = lines.len();
        }
        let at = step.started_ms.map_or_else(|| " ".repeat(9), seconds);
        lines.push(vec![
            (tone, format!("{mark} ")),
            (Tone::Dim, format!("{at}  ")),
            (text, step.text.clone()),
        ]);
        if step.state == StepState::Failed && !step.result.is_empty() {
            wrapped(&mut lines, "            ", &step.result, width, Tone::Bad);
        }
    }
    (lines, current)
}

/// `  2.0 s`, aligned.
fn seconds(ms: u64) -> String {
    format!("{:>5}.{} s", ms / 1_000, ms % 1_000 / 100)
}

fn events(scroll: usize, progress: &DrillProgress, canvas: &mut Canvas<'_>, area: Rect) {
    let inner = canvas.frame(area, &[(Tone::Title, "Events".to_owned())], false);
    let newest = progress.feed.iter().rev().skip(scroll);
    for (row, event) in newest.take(usize::from(inner.height)).enumerate() {
        let at = (Tone::Dim, format!("{}  ", seconds(event.at_ms)));
        let pieces = [at, (Tone::Text, event.text.clone())];
        canvas.line(inner.x + 1, inner.y + row as u16, inner.width.saturating_sub(2), &pieces);
    }
}
