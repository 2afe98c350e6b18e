//! The value pane: the value of the key under the cursor.
//!
//! At most one read of each kind is under way. When it ends and the cursor has moved, the next one
//! is for the row that the cursor is on then. So a held arrow key causes no queue.

use super::tree::RowKind;
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::values::{Document, Form, Needle};
use crate::widgets::canvas::fit_middle;
use crate::widgets::layout;
use client::Failure;
use client::keys::KeyMeta;
use operations::time::Now;
use ratatui::layout::Rect;

/// Rows that are visible above a text that was found.
const ROWS_ABOVE_SOUGHT: usize = 3;

#[derive(Clone, Debug, Default)]
pub struct ValuePane {
    /// The key that it shows or waits for.
    pub key: Option<Vec<u8>>,
    /// The revision that is read; 0 for the present one.
    pub revision: i64,
    pub reading: Option<RequestId>,
    pub found: Option<(KeyMeta, Vec<u8>)>,
    /// Whether the key does not exist any more.
    pub gone: bool,
    pub failure: Option<Failure>,
    /// The form that the user has chosen. Values to which it does not apply are decoded.
    pub form: Form,
    pub document: Document,
    /// The width for which the document was made.
    pub columns: usize,
    pub scroll: usize,
    /// The text for which values are searched.
    pub sought: Option<Needle>,
    /// Where it was found last.
    pub found_row: Option<usize>,
    pub reading_lease: Option<RequestId>,
    /// Seconds left and seconds granted, and when that was true.
    pub lease: Option<(i64, i64, Now)>,
}

/// Lines of the metadata: fewer in a low pane, so that the value is visible as well.
pub fn metadata_lines(area: Rect) -> usize {
    if layout::inner_rows(area) >= 10 { 5 } else { 2 }
}

fn value_columns(area: Rect) -> usize {
    usize::from(area.width.saturating_sub(4)).max(1)
}

/// A whole key, unless that would take more than a third of the pane.
pub fn name_lines(key: &[u8], area: Rect) -> Vec<String> {
    let columns = value_columns(area);
    let name = fit_middle(&text::escape(key), columns * (layout::inner_rows(area) / 3).max(1));
    text::chop(&name, columns).into_iter().map(str::to_owned).collect()
}

impl ValuePane {
    /// Lines of the pane that hold the value, below the metadata.
    pub fn value_rows(&self, area: Rect) -> usize {
        let further =
            name_lines(self.key.as_deref().unwrap_or_default(), area).len().saturating_sub(1);
        layout::inner_rows(area).saturating_sub(metadata_lines(area) + further)
    }

    /// Shows the row under the cursor in an area of this size.
    pub fn follow(&mut self, shared: &Shared, out: &mut Outbox, row: Option<&RowKind>, area: Rect) {
        if self.columns != value_columns(area) {
            self.columns = value_columns(area);
            self.lay_out();
            self.scroll(0, area);
        }
        let (form, columns, revision) = (self.form, self.columns, self.revision);
        match row {
            Some(RowKind::Key(meta))
                if self.key.as_ref() != Some(&meta.key) && self.reading.is_none() =>
            {
                let key = Some(meta.key.clone());
                let sought = self.sought.take();
                *self = Self { key, form, columns, revision, sought, ..Self::default() };
                self.read(shared, out);
            }
            Some(RowKind::Directory { .. }) if self.key.is_some() => {
                *self = Self { form, columns, revision, ..Self::default() };
            }
            _ => {}
        }
        self.scroll(0, area);
    }

    /// Reads the content again. The old content stays until the answer arrives.
    pub fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        let serializable = shared.reads_serializable();
        if let Some(key) = &self.key
            && self.reading.is_none()
        {
            let id = out.next_id();
            self.reading = Some(id);
            let (key, revision) = (key.clone(), self.revision);
            out.send(Effect::Get { id, key, revision, serializable });
        }
    }

    /// Takes the reply to a request of the pane; returns any other.
    pub fn on_reply(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Result<Reply, Failure>> {
        if self.reading == Some(id) {
            self.reading = None;
            self.on_value(shared, out, outcome);
        } else if self.reading_lease == Some(id) {
            self.reading_lease = None;
            if let Ok(Reply::Lease { ttl_s, granted_s }) = outcome {
                self.lease = Some((ttl_s, granted_s, shared.now));
            }
        } else {
            return Some(outcome);
        }
        None
    }

    fn on_value(&mut self, shared: &Shared, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        let mut lease = 0;
        match outcome {
            Ok(Reply::Value { found, .. }) => {
                self.gone = found.is_none();
                self.failure = None;
                if let Some((meta, bytes)) = found {
                    lease = meta.lease;
                    if self.found.as_ref().is_none_or(|(old, _)| *old != meta) {
                        let is_new = self.found.is_none();
                        self.found = Some((meta, bytes));
                        self.lay_out();
                        if is_new {
                            self.show_sought();
                        }
                    }
                }
            }
            Ok(_) => {}
            Err(failure) => self.failure = Some(failure),
        }
        if lease == 0 {
            self.lease = None;
        } else {
            self.read_lease(shared, out, lease);
        }
    }

    /// Scrolls to the next row with the text that the user searches for, or to the first one again.
    pub fn show_sought(&mut self) -> Option<usize> {
        let needle = self.sought.as_ref()?;
        let after = self.found_row.map_or(0, |row| row + 1);
        self.found_row = [after, 0]
            .into_iter()
            .find_map(|from| self.document.find(from, |row| needle.columns(row).is_some()));
        self.scroll = self.found_row?.saturating_sub(ROWS_ABOVE_SOUGHT);
        self.found_row
    }

    /// Reads the time to live, which only the leader knows.
    fn read_lease(&mut self, shared: &Shared, out: &mut Outbox, lease: i64) {
        if self.reading_lease.is_none() && !shared.reads_serializable() {
            let id = out.next_id();
            self.reading_lease = Some(id);
            out.send(Effect::Lease { id, lease });
        }
    }

    /// Keys were written or deleted.
    pub fn on_changes(&mut self, shared: &Shared, out: &mut Outbox, keys: &[Vec<u8>]) {
        if self.key.as_ref().is_some_and(|key| keys.contains(key)) {
            self.read(shared, out);
        }
    }

    /// Once a second: repeats a failed read, and reads the lease, which may have been renewed.
    pub fn refresh(&mut self, shared: &Shared, out: &mut Outbox) {
        let lease = self.found.as_ref().map_or(0, |(meta, _)| meta.lease);
        if lease != 0 && !self.gone && shared.cluster.rounds.is_multiple_of(3) {
            self.read_lease(shared, out, lease);
        }
        if self.failure.is_some() {
            self.read(shared, out);
        }
    }

    /// Shows the value in the next form that applies to it.
    pub fn next_form(&mut self, area: Rect) {
        if self.found.is_none() {
            return;
        }
        self.form = self.document.next_form();
        self.lay_out();
        self.scroll(i64::MIN, area);
    }

    fn lay_out(&mut self) {
        if let Some((_, bytes)) = &self.found {
            self.document = Document::new(bytes, self.form, self.columns);
        }
    }

    pub fn scroll(&mut self, lines: i64, area: Rect) {
        let wanted = (self.scroll as i64).saturating_add(lines).max(0) as usize;
        // There may be fewer rows.
        self.document.load(wanted.saturating_add(self.value_rows(area)));
        self.scroll = wanted.min(self.document.rows().len().saturating_sub(self.value_rows(area)));
    }
}
