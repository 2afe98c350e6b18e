//! Draws the screen Leases.

use super::{LeasesScreen, failure_text};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::table::Look;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

/// Where the list is drawn.
pub fn area(shared: &Shared) -> Rect {
    layout::frame(shared.size).body
}

pub fn draw(screen: &LeasesScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    if let Some(detail) = &screen.detail {
        let known = screen.known.get(&detail.lease);
        return detail.draw(known, &screen.revisions, shared, canvas, area(shared));
    }
    let empty = empty_text(screen);
    let look = Look { title: "Leases", note: note(screen), empty: &empty, ..Look::default() };
    screen.table.draw(canvas, area(shared), &look, shared.now);
}

fn note(screen: &LeasesScreen) -> Vec<Piece> {
    let (all, known) = (screen.leases.len(), screen.known.len());
    let mut note = Vec::new();
    if screen.of_readable_keys {
        note.push((Tone::Dim, " of the keys this user may read".to_owned()));
    }
    if known < all {
        let known = text::number(known as u64);
        note.push((Tone::Dim, format!(", keys read of {known}")));
    }
    if let Some(failure) = screen.failure.as_ref().filter(|_| all > 0) {
        note.push((Tone::Bad, format!("  {}", failure_text(failure))));
    }
    note
}

fn empty_text(screen: &LeasesScreen) -> String {
    match &screen.failure {
        Some(failure) => failure_text(failure),
        None if screen.listed_at.is_none() => "reading …".to_owned(),
        None if screen.of_readable_keys => {
            "No key that this user may read has a lease. Only users who may read all keys with leases \
             see all of them."
                .to_owned()
        }
        None => "There are no leases. Locks, elections and registered services have one each: \
                 `etcdctl lock NAME` creates one."
            .to_owned(),
    }
}
