//! Columns of a list: their values, by which rows are filtered and sorted, and their cells.

use super::Row;
use super::query::{Kind, Known};
use crate::widgets::theme::Tone;
use operations::time::Now;
use std::borrow::Cow;

/// The value of a cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// There is none, or it is not known.
    None,
    Text(Cow<'a, str>),
    /// A number, a size in bytes, or a time in milliseconds.
    Number(i64),
}

/// How a cell is drawn, if not as its value.
type Cell<R> = fn(&R) -> (Tone, String);

enum Get<R> {
    Text(for<'a> fn(&'a R) -> Cow<'a, str>),
    Number(fn(&R) -> Option<i64>),
    Size(fn(&R) -> Option<i64>),
    Duration(fn(&R) -> Option<i64>),
    Since(fn(&R) -> Option<Now>),
    Until(fn(&R) -> Option<Now>),
}

pub struct Column<R> {
    pub(super) title: &'static str,
    get: Get<R>,
    /// The column with the highest number is dropped first, and 0 never.
    pub(super) priority: u8,
    /// The width to which its cells are cut before a column is dropped; 0 if they are not cut.
    pub(super) least: u16,
    pub(super) always: bool,
    pub(super) keeps_end: bool,
    cell: Option<Cell<R>>,
}

impl<R> std::fmt::Debug for Column<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.title)
    }
}

impl<R> Column<R> {
    const fn new(title: &'static str, get: Get<R>) -> Self {
        Self { title, get, priority: 0, least: 0, always: false, keeps_end: false, cell: None }
    }

    /// Text; an empty one counts as no value.
    pub const fn text(title: &'static str, get: for<'a> fn(&'a R) -> Cow<'a, str>) -> Self {
        Self::new(title, Get::Text(get))
    }

    pub const fn number(title: &'static str, get: fn(&R) -> Option<i64>) -> Self {
        Self::new(title, Get::Number(get))
    }

    /// A size in bytes.
    pub const fn size(title: &'static str, get: fn(&R) -> Option<i64>) -> Self {
        Self::new(title, Get::Size(get))
    }

    /// A time that does not pass, in milliseconds.
    pub const fn duration(title: &'static str, get: fn(&R) -> Option<i64>) -> Self {
        Self::new(title, Get::Duration(get))
    }

    /// The time since an instant: an age.
    #[allow(dead_code, reason = "no list has such a column yet")]
    pub const fn since(title: &'static str, get: fn(&R) -> Option<Now>) -> Self {
        Self::new(title, Get::Since(get))
    }

    /// The time until an instant: what is left.
    pub const fn until(title: &'static str, get: fn(&R) -> Option<Now>) -> Self {
        Self::new(title, Get::Until(get))
    }

    /// In a narrow terminal, the columns with the highest priority number are dropped first.
    pub const fn priority(mut self, priority: u8) -> Self {
        self.priority = priority;
        self
    }

    /// Its cells are cut to `least` columns before other columns are dropped.
    pub const fn flexible(mut self, least: u16) -> Self {
        self.least = least;
        self
    }

    /// Its cells are cut in the middle, because they differ at their end.
    pub const fn keeping_end(mut self) -> Self {
        self.keeps_end = true;
        self
    }

    /// Shown for rows with a [note](Row::note) as well.
    pub const fn always(mut self) -> Self {
        self.always = true;
        self
    }

    /// Draws the cell in another way than by its value.
    pub const fn cell(mut self, cell: fn(&R) -> (Tone, String)) -> Self {
        self.cell = Some(cell);
        self
    }

    pub(super) fn is_right(&self) -> bool {
        !matches!(self.get, Get::Text(_))
    }

    pub(super) fn value<'a>(&self, row: &'a R, now: Now) -> Value<'a> {
        let number = |value: Option<i64>| value.map_or(Value::None, Value::Number);
        match self.get {
            Get::Text(get) => match get(row) {
                text if text.is_empty() => Value::None,
                text => Value::Text(text),
            },
            Get::Number(get) | Get::Size(get) | Get::Duration(get) => number(get(row)),
            Get::Since(get) => number(get(row).map(|at| now.since(at) as i64)),
            Get::Until(get) => number(get(row).map(|at| at.since(now) as i64)),
        }
    }

    pub(super) fn known(&self) -> Known {
        let (kind, passes) = match self.get {
            Get::Text(_) => (Kind::Text, false),
            Get::Number(_) => (Kind::Number, false),
            Get::Size(_) => (Kind::Size, false),
            Get::Duration(_) => (Kind::Time, false),
            Get::Since(_) | Get::Until(_) => (Kind::Time, true),
        };
        Known { name: self.title.to_lowercase().replace(' ', "-"), kind, passes }
    }
}

impl<R: Row> Column<R> {
    pub(super) fn draw(&self, row: &R, now: Now) -> (Tone, String) {
        if let Some(cell) = self.cell {
            return cell(row);
        }
        let text = match (self.value(row, now), &self.get) {
            (Value::None, _) => return (Tone::Dim, "–".to_owned()),
            (Value::Text(text), _) => text::printable(&text),
            (Value::Number(number), Get::Size(_)) => text::size(number),
            (Value::Number(number), Get::Number(_)) => {
                let sign = if number < 0 { "-" } else { "" };
                format!("{sign}{}", text::number(number.unsigned_abs()))
            }
            (Value::Number(ms), _) => text::duration(ms.max(0) as u64 / 1_000),
        };
        (Tone::Text, text)
    }
}
