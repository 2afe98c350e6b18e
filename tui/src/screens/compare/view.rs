//! Draws the page Compare: the numbers, the keys that differ, and both values of the selected one.

use super::CompareScreen;
use crate::cluster::shared::{MASKED, Shared};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::table::{Column, Look, Row};
use crate::widgets::theme::Tone;
use operations::edits::{Difference, DifferentKey};
use ratatui::layout::Rect;

pub struct Parts {
    numbers: Rect,
    pub list: Rect,
    pub values: Rect,
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let numbers = Rect { height: 2.min(body.height), ..body };
    let below = (body.height * 2 / 5).min(16);
    let list = Rect { y: numbers.bottom(), height: body.height - numbers.height - below, ..body };
    Parts { numbers, list, values: Rect { y: list.bottom(), height: below, ..body } }
}

impl Row for DifferentKey {
    type Id = String;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("KEY", |it| it.name.as_str().into()).flexible(20).keeping_end(),
        Column::<Self>::text("IS", |it| describe(it.difference).1.into()).cell(|it| {
            let (tone, text) = describe(it.difference);
            (tone, text.to_owned())
        }),
    ];

    fn id(&self) -> String {
        self.name.clone()
    }
}

fn describe(difference: Difference) -> (Tone, &'static str) {
    match difference {
        Difference::OnlyHere => (Tone::Good, "only here"),
        Difference::OnlyThere => (Tone::Bad, "only there"),
        Difference::Changed => (Tone::Warn, "different"),
    }
}

pub fn draw(screen: &CompareScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = parts(shared.size);
    let (comparison, compared) = (&screen.comparison, &screen.compared);
    let name = |prefix: &[u8]| {
        if prefix.is_empty() { "all keys".to_owned() } else { text::escape(prefix) }
    };
    let there = name(&comparison.there);
    let there = match &comparison.cluster {
        Some(url) => format!("{there} on {}", text::printable(url)),
        None => there,
    };
    let sides: [Piece; 4] = [
        (Tone::Dim, " here ".to_owned()),
        (
            Tone::Title,
            name(&comparison.here)
                + if shared.session.file.is_some() { " in the backup" } else { "" },
        ),
        (Tone::Dim, "  there ".to_owned()),
        (Tone::Title, there),
    ];
    canvas.line(parts.numbers.x, parts.numbers.y, parts.numbers.width, &sides);
    let number = text::number;
    let numbers: [Piece; 5] = [
        (Tone::Good, format!(" only here {}", number(compared.only_here))),
        (Tone::Bad, format!("  only there {}", number(compared.only_there))),
        (Tone::Warn, format!("  different {}", number(compared.changed))),
        (Tone::Text, format!("  same {}", number(compared.same))),
        match (&compared.failure, compared.done) {
            (Some(failure), _) => (Tone::Bad, format!("  stopped early: {}", failure.text)),
            (None, true) if compared.partial => {
                (Tone::Warn, "  without keys that you may not read".to_owned())
            }
            (None, true) => (Tone::Dim, String::new()),
            (None, false) => (Tone::Dim, "  comparing …".to_owned()),
        },
    ];
    canvas.line(parts.numbers.x, parts.numbers.y + 1, parts.numbers.width, &numbers);
    let empty = match (&compared.failure, compared.done) {
        (Some(failure), _) => failure.text.as_str(),
        (None, true) if compared.partial => "the keys that you may read are the same",
        (None, true) => "there is no difference",
        (None, false) => "comparing …",
    };
    let look = Look { title: "Differences", empty, ..Look::default() };
    screen.table.draw(canvas, parts.list, &look, shared.now);
    let mut title = vec![(Tone::Title, "Value".to_owned())];
    if screen.table.current().is_some_and(|key| key.difference == Difference::Changed) {
        title.extend([(Tone::Good, "  + here".to_owned()), (Tone::Bad, "  - there".to_owned())]);
    }
    title.extend(screen.is_value_long.then(|| (Tone::Dim, "  the page keys scroll".to_owned())));
    let inner = canvas.frame(parts.values, &title, false);
    let Some(key) = screen.table.current() else { return };
    let is_secret = |prefix: &Vec<u8>| shared.masks(&[prefix, key.name.as_bytes()].concat());
    if is_secret(&comparison.here) || is_secret(&comparison.there) {
        canvas.put(inner.x + 1, inner.y, inner.width.saturating_sub(2), MASKED, Tone::Dim);
        return;
    }
    canvas.lines(inner, &screen.lines[screen.scroll..]);
}
