//! Draws Home: the clusters, what is known of the selected one, and what else can be done.

use super::HomeScreen;
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::table::Look;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

/// What a new user looks for, with the keys of the keymap.
const STEPS: [(Action, &str, &str); 3] = [
    (Action::NewCluster, "n", "start a new cluster on this machine"),
    (Action::Connect, "c", "connect to an etcd that runs elsewhere"),
    (Action::Learn, "l", "learn what etcd does when members fail"),
];
const DETAIL_HEIGHT: u16 = 5;

pub struct Parts {
    pub list: Rect,
    detail: Rect,
    steps: Rect,
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let steps = (STEPS.len() as u16).min(body.height);
    let rest = body.height - steps;
    // A small terminal has only the list and the steps.
    let detail = if rest >= DETAIL_HEIGHT + 6 { DETAIL_HEIGHT } else { 0 };
    let list = Rect { height: rest - detail, ..body };
    let detail = Rect { y: list.bottom(), height: detail, ..body };
    Parts { list, detail, steps: Rect { y: detail.bottom(), height: steps, ..body } }
}

pub fn draw(screen: &HomeScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    let empty = match (&screen.list.problem, screen.listed) {
        (Some(problem), _) => problem.as_str(),
        (None, None) => "looking for clusters …",
        (None, Some(_)) => {
            "There are no clusters yet. Press n to start one here, or c to connect to one."
        }
    };
    let mut look = Look { title: "Clusters", empty, ..Look::default() };
    if let Some(problem) = screen.list.problem.as_ref().filter(|_| screen.table.current().is_some())
    {
        look.note.push((Tone::Bad, format!("  {problem}")));
    }
    screen.table.draw(canvas, parts.list, &look, shared.now);
    if let Some(row) = screen.table.current().filter(|_| parts.detail.height > 0) {
        let inner = canvas.frame(parts.detail, &[(Tone::Title, row.name.clone())], false);
        let width = usize::from(inner.width.saturating_sub(2));
        let mut lines = vec![(Tone::Text, text::fit(&row.detail, width))];
        lines.extend(text::wrap(&row.reason, width).into_iter().map(|line| (Tone::Dim, line)));
        for (y, (tone, line)) in (inner.y..inner.bottom()).zip(&lines) {
            canvas.put(inner.x + 1, y, width as u16, line, *tone);
        }
    }
    for (y, (action, key, about)) in (parts.steps.y..parts.steps.bottom()).zip(STEPS) {
        let line = Rect { y, height: 1, ..parts.steps };
        canvas.put(line.x + 1, y, 1, key, Tone::Key);
        canvas.put(line.x + 4, y, line.width.saturating_sub(4), about, Tone::Text);
        canvas.hit(line, Hit::Hint(action));
    }
}
