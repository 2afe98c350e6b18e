//! Draws the screen Learn: the pages, the text of the step with its conditions, and the live
//! timeline.
//!
//! The text is laid out into lines and shown from its newest part on, unless the reader scrolls.

use super::{LearnScreen, Stage};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use crate::widgets::timeline::{self, Show};
use protocol::Role;
use ratatui::layout::Rect;

const LIST_WIDTH: u16 = 30;
/// Below this width the list of pages is not drawn.
const LIST_FROM: u16 = 96;

struct Parts {
    list: Option<Rect>,
    text: Rect,
    timeline: Rect,
}

fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    // Borders, nodes and three requests; leader, faults and axis if there is room.
    let timeline_height = match body.height {
        0..=14 => 5.min(body.height),
        15..=19 => 6,
        20..=25 => 8,
        _ => 9,
    };
    let timeline = Rect { y: body.bottom() - timeline_height, height: timeline_height, ..body };
    let above = Rect { height: body.height - timeline_height, ..body };
    if body.width < LIST_FROM {
        return Parts { list: None, text: above, timeline };
    }
    let list = Rect { width: LIST_WIDTH, ..above };
    let text = Rect { x: above.x + LIST_WIDTH, width: above.width - LIST_WIDTH, ..above };
    Parts { list: Some(list), text, timeline }
}

/// A line of text, and the index of the answer that it belongs to.
struct Line {
    pieces: Vec<Piece>,
    answer: Option<usize>,
}

pub fn draw(learn: &LearnScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    if let Some(area) = parts.list {
        pages(learn, canvas, area);
    }
    page(learn, shared, canvas, parts.text);
    live_timeline(learn, shared, canvas, parts.timeline);
}

fn pages(learn: &LearnScreen, canvas: &mut Canvas<'_>, area: Rect) {
    let done = learn.pages.iter().filter(|page| learn.done.contains(&page.id)).count();
    let title = [
        (Tone::Title, "Course ".to_owned()),
        (Tone::Dim, format!("{done} of {} completed", learn.pages.len())),
    ];
    let inner = canvas.frame(area, &title, false);
    let rows = learn.pages.iter().enumerate().take(usize::from(inner.height));
    for (index, page) in rows {
        let y = inner.y + index as u16;
        let done = learn.done.contains(&page.id);
        let (mark, tone) = match (index == learn.page, done) {
            (true, _) => ("▸", Tone::Title),
            (false, true) => ("✓", Tone::Good),
            (false, false) => (" ", Tone::Dim),
        };
        let text = format!("{mark} {}", page.title);
        canvas.put(inner.x + 1, y, inner.width.saturating_sub(2), &text, tone);
    }
}

fn page(learn: &LearnScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let Some(current) = learn.current_page() else { return };
    let (lines, focus) = lines(learn, shared, usize::from(area.width.saturating_sub(4)));
    let mut title = vec![
        (Tone::Title, current.title.clone()),
        (Tone::Dim, format!("  page {} of {}", learn.page + 1, learn.pages.len())),
    ];
    if shared.session.knows_clusters {
        title.push((Tone::Dim, "  ~ your clusters".to_owned()));
    }
    let height = layout::inner_rows(area);
    let (first, most) = window(&lines, focus, height);
    let first = learn.scroll.map_or(first, |scroll| scroll.min(most));
    if first < most {
        title.push((Tone::Dim, "  ↓ more".to_owned()));
    }
    let inner = canvas.frame(area, &title, true);
    for (row, line) in lines.iter().skip(first).take(height).enumerate() {
        let y = inner.y + row as u16;
        canvas.line(inner.x + 1, y, inner.width.saturating_sub(2), &line.pieces);
        if let Some(answer) = line.answer {
            canvas.hit(Rect { y, height: 1, ..inner }, Hit::Row(answer));
        }
    }
}

/// The first line to show without scrolling, and the last one that scrolling reaches.
fn window(lines: &[Line], focus: usize, height: usize) -> (usize, usize) {
    let most = lines.len().saturating_sub(height);
    (most.min(focus), most)
}

/// The first line without scrolling, and the last one that scrolling reaches.
pub fn scroll_range(learn: &LearnScreen, shared: &Shared) -> (usize, usize) {
    let area = parts(shared.size).text;
    let (lines, focus) = lines(learn, shared, usize::from(area.width.saturating_sub(4)));
    window(&lines, focus, layout::inner_rows(area))
}

/// The lines of the step up to its present stage, and where the newest part begins.
fn lines(learn: &LearnScreen, shared: &Shared, width: usize) -> (Vec<Line>, usize) {
    let Some(step) = learn.current_step() else { return (Vec::new(), 0) };
    let mut lines = Vec::new();
    let mut focus = 0;
    prose(&mut lines, &step.text, width, Tone::Text);
    if let Some(question) = &step.question {
        lines.push(blank());
        prose(&mut lines, &question.text, width, Tone::Title);
        for (index, answer) in question.answers.iter().enumerate() {
            answer_lines(&mut lines, learn, index, answer, question.correct, width);
        }
        if learn.stage == Stage::Question {
            prose(
                &mut lines,
                "↑ ↓ choose, enter answers. Answers are not scored.",
                width,
                Tone::Dim,
            );
        }
    }
    if learn.stage != Stage::Question {
        lines.push(blank());
        focus = lines.len();
        if learn.stage == Stage::Action {
            actions(learn, shared, &mut lines, width);
        }
        for ((text, _), holds) in step.conditions.iter().zip(holding(learn, step.conditions.len()))
        {
            let (mark, tone) = if holds { ("✓", Tone::Good) } else { ("◌", Tone::Dim) };
            hanging(&mut lines, (tone, mark), text, width, Tone::Text, None);
        }
    }
    if learn.stage == Stage::Explanation {
        lines.push(blank());
        focus = lines.len();
        verdict(learn, &mut lines, width);
        prose(&mut lines, &learn.explanation, width, Tone::Text);
        lines.push(blank());
        after(learn, &mut lines, width);
    }
    (lines, focus)
}

/// For each condition, whether it holds. Those of an explained step stay marked.
fn holding(learn: &LearnScreen, count: usize) -> Vec<bool> {
    if learn.stage == Stage::Explanation {
        return vec![true; count];
    }
    let mut holding = learn.holding.clone();
    holding.resize(count, false);
    holding
}

fn answer_lines(
    lines: &mut Vec<Line>,
    learn: &LearnScreen,
    index: usize,
    answer: &str,
    correct: usize,
    width: usize,
) {
    let mine = learn.chosen == Some(index);
    let (mark, tone) = match learn.stage {
        Stage::Question if learn.cursor == index => ("▸", Tone::Selected),
        Stage::Question => (" ", Tone::Text),
        Stage::Action if mine => ("•", Tone::Accent),
        Stage::Action => (" ", Tone::Dim),
        Stage::Explanation if index == correct => ("✓", Tone::Good),
        Stage::Explanation if mine => ("✗", Tone::Bad),
        Stage::Explanation => (" ", Tone::Dim),
    };
    hanging(lines, (tone, mark), answer, width, tone, Some(index));
}

/// What the reader can do now.
fn actions(learn: &LearnScreen, shared: &Shared, lines: &mut Vec<Line>, width: usize) {
    let Some(step) = learn.current_step() else { return };
    if step.actions.is_empty() {
        return;
    }
    if learn.acted || shared.cluster.view.operation.is_some() {
        let drill = shared.drills.progress.as_ref().filter(|_| shared.drills.running.is_some());
        let text = match (&shared.cluster.view.operation, drill) {
            (Some(operation), _) => operation.to_string(),
            (None, Some(drill)) => {
                format!(
                    "The drill {} runs for {} s: press d to see it.",
                    drill.id,
                    drill.elapsed_ms / 1_000
                )
            }
            (None, None) => "Done; now watch.".to_owned(),
        };
        prose(lines, &text, width, Tone::Accent);
        return;
    }
    if learn.unprepared {
        prose(lines, "This page begins with three healthy members.", width, Tone::Warn);
        return hanging(lines, (Tone::Key, "n"), "repairs the cluster", width, Tone::Text, None);
    }
    let hint = step.hint.replace("{cluster}", &shared.session.title);
    hanging(lines, (Tone::Key, "n"), "does it for you", width, Tone::Text, None);
    hanging(lines, (Tone::Dim, "·"), &format!("or yourself: {hint}"), width, Tone::Dim, None);
}

fn verdict(learn: &LearnScreen, lines: &mut Vec<Line>, width: usize) {
    let question = learn.current_step().and_then(|step| step.question.as_ref());
    let (Some(question), Some(chosen)) = (question, learn.chosen) else { return };
    // Some steps only ask: there nothing happened that could have shown the answer.
    let happened = learn.current_step().is_some_and(|step| !step.actions.is_empty());
    if chosen == question.correct {
        let text = if happened { "That is what happened." } else { "Correct." };
        prose(lines, text, width, Tone::Good);
    } else {
        let text = format!("The answer is: {}.", question.answers[question.correct]);
        prose(lines, &text, width, Tone::Warn);
    }
}

fn after(learn: &LearnScreen, lines: &mut Vec<Line>, width: usize) {
    let Some(page) = learn.current_page() else { return };
    let text = if learn.step + 1 < page.steps.len() {
        "continues"
    } else if learn.page + 1 < learn.pages.len() {
        "turns the page"
    } else {
        "ends the course"
    };
    hanging(lines, (Tone::Key, "n"), text, width, Tone::Text, None);
}

fn blank() -> Line {
    Line { pieces: Vec::new(), answer: None }
}

fn prose(lines: &mut Vec<Line>, content: &str, width: usize, tone: Tone) {
    for (index, paragraph) in content.split('\n').enumerate() {
        if index > 0 {
            lines.push(blank());
        }
        for line in text::wrap(paragraph, width) {
            lines.push(Line { pieces: vec![(tone, line)], answer: None });
        }
    }
}

/// A mark, and text that is indented behind it.
fn hanging(
    lines: &mut Vec<Line>,
    mark: (Tone, &str),
    content: &str,
    width: usize,
    tone: Tone,
    answer: Option<usize>,
) {
    for (index, line) in text::wrap(content, width.saturating_sub(4)).into_iter().enumerate() {
        let head = if index == 0 { format!("  {} ", mark.1) } else { "    ".to_owned() };
        lines.push(Line { pieces: vec![(mark.0, head), (tone, line)], answer });
    }
}

/// The members in one line, and the live requests.
fn live_timeline(learn: &LearnScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let mut title = vec![(Tone::Title, "Live".to_owned())];
    if area.width > 70 {
        title.push((Tone::Dim, format!("  {}", timeline::LEGEND)));
    }
    let inner = canvas.frame(area, &title, false);
    if inner.height == 0 {
        return;
    }
    canvas.line(inner.x + 1, inner.y, inner.width.saturating_sub(2), &members(shared));
    let rest = Rect {
        x: inner.x + 1,
        y: inner.y + 1,
        width: inner.width.saturating_sub(2),
        height: inner.height - 1,
    };
    // One request in each column. A column of several would show the worst of them: with one of
    // three members cut off, most columns would show a failure.
    timeline::draw(canvas, rest, &learn.timeline(), Show::Newest(0));
}

fn members(shared: &Shared) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for row in shared.cluster.rows() {
        let (tone, text) = match (row.healthy(), row.role) {
            (true, _) if row.leaderless() => (Tone::Warn, format!("▲ {} has no leader", row.name)),
            (true, Role::Leader) => (Tone::Accent, format!("★ {} leads", row.name)),
            (true, Role::Learner) => (Tone::Text, format!("○ {} learns", row.name)),
            (true, Role::Follower) => (Tone::Good, format!("● {} follows", row.name)),
            (true, Role::Unknown) => (Tone::Warn, format!("▲ {}", row.name)),
            (false, _) => (Tone::Bad, format!("✗ {} {}", row.name, row.state_label())),
        };
        pieces.push((tone, text));
        pieces.push((Tone::Text, "   ".to_owned()));
    }
    pieces
}
