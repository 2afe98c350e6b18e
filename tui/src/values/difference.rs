//! Two values, line by line.
//!
//! Invariant: they are compared as they are shown: JSON one field a line, and what is not text as a hex dump.

use text::diff::{self, Line};

use super::{Document, Form};
use crate::widgets::theme::Tone;

/// Only the beginning of longer values is compared.
const LINES_MOST: usize = 10_000;
/// For eight bytes in a line.
const HEX_COLUMNS: usize = 50;
/// Equal lines above the first difference.
const CONTEXT: usize = 3;

/// The row to show first.
pub fn beginning(rows: &[(Tone, String)]) -> usize {
    rows.iter().position(|(tone, _)| *tone != Tone::Text).unwrap_or(0).saturating_sub(CONTEXT)
}

/// The differences in rows of at most `columns`. With one value only, its lines.
pub fn lines(old: Option<&Vec<u8>>, new: Option<&Vec<u8>>, columns: usize) -> Vec<(Tone, String)> {
    let values = [old, new].into_iter().flatten();
    let is_binary = |value: &Vec<u8>| Document::new(value, Form::Decoded, 1).extension() == "bin";
    let form = if values.clone().any(is_binary) { Form::Hex } else { Form::Decoded };
    let is_pair = values.count() == 2;
    let decoded = |value: Option<&Vec<u8>>| value.map_or_else(Vec::new, |it| decode(it, form));
    let (old, new) = (decoded(old), decoded(new));
    let mut rows = Vec::new();
    for line in diff::compare(&old, &new) {
        let (tone, sign, line) = match line {
            Line::Removed(at) if !is_pair => (Tone::Text, "  ", &old[at]),
            Line::Added(at) if !is_pair => (Tone::Text, "  ", &new[at]),
            Line::Same { new: at, .. } => (Tone::Text, "  ", &new[at]),
            Line::Removed(at) => (Tone::Bad, "- ", &old[at]),
            Line::Added(at) => (Tone::Good, "+ ", &new[at]),
        };
        for part in text::chop(line, columns.saturating_sub(2).max(1)) {
            rows.push((tone, format!("{sign}{part}")));
        }
    }
    rows
}

/// The lines of a value, formatted: one field a line.
fn decode(value: &[u8], form: Form) -> Vec<String> {
    let columns = if form == Form::Hex { HEX_COLUMNS } else { usize::MAX };
    let mut document = Document::new(value, form, columns);
    document.load(LINES_MOST);
    let lines = document.rows().iter().take(LINES_MOST);
    lines.map(|pieces| pieces.iter().map(|(_, text)| text.as_str()).collect()).collect()
}
