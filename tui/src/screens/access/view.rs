//! Draws the screen Access: the state of authentication, the matrix, and an answer.

use super::{AccessScreen, answer, authentication, failure_text};
use crate::cluster::shared::Shared;
use crate::messages::access::AuthFacts;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use answer::Answer;
use ratatui::layout::Rect;

/// Lines of the state of authentication, at most.
const STATUS_MOST: usize = 2;

#[derive(Clone, Copy, Debug)]
pub struct Parts {
    pub status: Rect,
    pub matrix: Rect,
    pub answer: Rect,
}

fn status(screen: &AccessScreen, shared: &Shared) -> Vec<Piece> {
    let (tone, text) = match (&screen.facts, &screen.failure) {
        (_, Some(failure)) => (Tone::Bad, failure_text(failure)),
        (Some(facts), None) => authentication::status(facts, shared.session.read_only),
        (None, None) => (Tone::Dim, "reading users and roles …".to_owned()),
    };
    let width = usize::from(shared.size.0).saturating_sub(2);
    text::wrap(&text, width).into_iter().take(STATUS_MOST).map(|line| (tone, line)).collect()
}

pub fn parts(screen: &AccessScreen, shared: &Shared) -> Parts {
    let body = layout::frame(shared.size).body;
    let above = (status(screen, shared).len() as u16).min(body.height);
    let rest = Rect { y: body.y + above, height: body.height - above, ..body };
    // The matrix takes what it needs, and leaves room for an answer.
    let wanted = (screen.matrix.rows.len() as u16).saturating_add(3).max(5);
    let most = rest.height - (rest.height * 2 / 5).clamp(6, 14).min(rest.height);
    let height = if screen.is_opened { 0 } else { wanted.min(most) };
    let matrix = Rect { height, ..rest };
    let answer = Rect { y: matrix.bottom(), height: rest.height - height, ..rest };
    Parts { status: Rect { height: above, ..body }, matrix, answer }
}

pub fn draw(screen: &AccessScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(screen, shared);
    for (row, (tone, line)) in status(screen, shared).into_iter().enumerate() {
        let y = parts.status.y + row as u16;
        canvas.put(parts.status.x + 1, y, parts.status.width.saturating_sub(2), &line, tone);
    }
    let Some(facts) = &screen.facts else { return };
    if parts.matrix.height > 2 {
        draw_matrix(screen, facts, canvas, parts.matrix);
    }
    draw_answer(screen, facts, canvas, parts.answer);
}

fn draw_matrix(screen: &AccessScreen, facts: &AuthFacts, canvas: &mut Canvas<'_>, area: Rect) {
    let mut title = vec![(Tone::Title, "Users, roles and permissions".to_owned())];
    let matrix = &screen.matrix;
    matrix.list.title(&mut title, matrix.rows.len(), usize::from(area.height.saturating_sub(3)));
    if !facts.is_complete {
        title.push((Tone::Dim, " that you may see".to_owned()));
    }
    let inner = canvas.frame(area, &title, true);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    matrix.draw(facts, canvas, inner);
    if matrix.rows.is_empty() {
        let empty = match (facts.is_complete, matrix.list.filter.is_empty()) {
            (_, false) => "nothing matches; esc clears the filter",
            (true, _) => "There are no users and no roles yet. Press n to add a user, or r a role.",
            (false, _) => "This session has no user, and only root may see others. L logs in.",
        };
        for (y, line) in (inner.y..inner.bottom()).zip(text::wrap(empty, inner.width.into())) {
            canvas.put(inner.x, y, inner.width, &line, Tone::Dim);
        }
    }
}

fn draw_answer(screen: &AccessScreen, facts: &AuthFacts, canvas: &mut Canvas<'_>, area: Rect) {
    let Answer { title, lines } = screen.answer(facts);
    let room = layout::inner_rows(area);
    let mut title = vec![(Tone::Title, title)];
    let first = screen.scroll.min(lines.len().saturating_sub(room));
    if lines.len() > room {
        let open = if screen.is_opened { "" } else { ", enter shows all" };
        title.push((
            Tone::Dim,
            format!(" {}/{}{open}", (first + room).min(lines.len()), lines.len()),
        ));
    }
    let inner = canvas.frame(area, &title, screen.is_opened);
    for (y, pieces) in (inner.y..inner.bottom()).zip(lines.iter().skip(first)) {
        canvas.line(inner.x + 1, y, inner.width.saturating_sub(2), pieces);
    }
    canvas.hit(area, Hit::Pane);
}
