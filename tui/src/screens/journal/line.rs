//! The columns of the journal.

use crate::cluster::shared::Shared;
use crate::widgets::table::{Column, Row};
use crate::widgets::theme::Tone;
use operations::journal::JournalEntry;
use operations::time;
use protocol::identity::Sameness;

/// An entry, the newest first.
#[derive(Debug)]
pub struct Line {
    pub entry: JournalEntry,
    time: String,
}

impl Line {
    pub fn new(entry: JournalEntry, shared: &Shared) -> Self {
        let offset = shared.session.utc_offset_s;
        let time = time::day_and_time(entry.unix_ms, shared.now.unix_ms, offset);
        Self { entry, time }
    }
}

impl Row for Line {
    type Id = String;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("TIME", |it| it.time.as_str().into()),
        Column::<Self>::text("CLUSTER", |it| it.entry.cluster.as_str().into())
            .priority(2)
            .flexible(10),
        Column::<Self>::text("WHAT", |it| it.entry.text.as_str().into()).flexible(20),
        Column::<Self>::number("KEYS", |it| Some(it.entry.keys as i64).filter(|keys| *keys > 0))
            .priority(1),
        Column::<Self>::text("UNDO", |it| state(&it.entry).1.into()).cell(|it| {
            let (tone, text) = state(&it.entry);
            (tone, text.to_owned())
        }),
    ];

    fn id(&self) -> String {
        self.entry.id.clone()
    }
}

/// Whether it was done, and whether it can be undone.
fn state(entry: &JournalEntry) -> (Tone, &'static str) {
    match (&entry.outcome, entry.undo_refusal()) {
        _ if entry.keys == 0 => (Tone::Dim, "–"),
        _ if entry.undone => (Tone::Dim, "undone"),
        (Some(outcome), _) if outcome.done + outcome.unknown == 0 => (Tone::Dim, "not done"),
        _ if matches!(entry.sameness, Some(Sameness::Other(_))) => (Tone::Dim, "other cluster"),
        (_, None) if entry.doubt().is_some() => (Tone::Warn, "U (cluster unknown)"),
        (None, None) => (Tone::Warn, "U (interrupted)"),
        (Some(outcome), None) if !outcome.is_complete() => (Tone::Warn, "U (partly done)"),
        (_, None) => (Tone::Good, "U"),
        (_, Some(_)) => (Tone::Dim, "not saved"),
    }
}
