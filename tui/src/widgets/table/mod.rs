//! A list of resources with columns: filter, sorting, marks, cursor and drawing.
//!
//! A resource says what it is and which columns it has. Everything else is the same on all screens:
//!
//! ```text
//! impl Row for Lease {
//!     type Id = i64;
//!     const COLUMNS: &'static [Column<Self>] = &[
//!         Column::<Self>::text("LEASE", |it| text::member_id(it.id as u64).into()),
//!         Column::<Self>::until("TTL", |it| Some(it.expires)).priority(1),
//!         Column::<Self>::number("KEYS", |it| Some(it.keys)).priority(2),
//!         Column::<Self>::text("FOR", |it| it.purpose.as_str().into()).flexible(12),
//!     ];
//!     fn id(&self) -> i64 {
//!         self.id
//!     }
//! }
//! ```
//!
//! A screen keeps a `Table<Lease>`, calls [`Table::set`] when the data has changed and
//! [`Table::draw`] to draw it, and returns it from `Screen::table`. Then the application moves the
//! cursor, marks, sorts and filters, and passes only other actions on. [`Table::chosen`] is what an
//! action is about. A column's title in lower case is its name in filters: `ttl<30s keys>1`.
//!
//! Rows are filtered and sorted when they, the filter or the order change. A frame costs as much as
//! there are rows on the screen.

mod column;
pub mod query;
#[cfg(test)]
mod tests;
mod view;

use crate::keymap::action::Action;
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
pub use column::{Column, Value};
use operations::time::Now;
use query::{Known, Query};
use ratatui::layout::Rect;
use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;
use text::order::Order as _;
pub use view::Look;

/// A resource that is shown as a row.
pub trait Row: Debug + Sized + 'static {
    /// What cursor and marks stay on when rows change.
    type Id: Eq + Hash + Clone + Debug;

    const COLUMNS: &'static [Column<Self>];

    fn id(&self) -> Self::Id;

    /// A text in place of all columns that are not [`Column::always`], such as why a member does not
    /// answer.
    fn note(&self) -> Option<String> {
        None
    }
}

#[derive(Debug)]
pub struct Table<R: Row> {
    rows: Vec<R>,
    /// The rows that pass the filter, in the order shown.
    shown: Vec<usize>,
    list: List,
    marks: HashSet<R::Id>,
    /// Where a range of marks begins.
    anchor: Option<R::Id>,
    query: Query,
    /// The column by which the rows are sorted, and whether in reverse.
    order: Option<(usize, bool)>,
    /// The columns that have a value in any row.
    columns: Vec<usize>,
}

impl<R: Row> Default for Table<R> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            shown: Vec::new(),
            list: List::default(),
            marks: HashSet::new(),
            anchor: None,
            query: Query::default(),
            order: None,
            columns: Vec::new(),
        }
    }
}

impl<R: Row> Table<R> {
    /// Takes the rows as they are now. Cursor and marks stay on their items; the marks of items that
    /// are gone are removed.
    pub fn set(&mut self, rows: Vec<R>, now: Now) {
        let current = self.current().map(Row::id);
        self.rows = rows;
        let has_values = |column: &usize| {
            let column = &R::COLUMNS[*column];
            self.rows.iter().any(|row| column.value(row, now) != Value::None)
        };
        self.columns = (0..R::COLUMNS.len()).filter(has_values).collect();
        if !self.marks.is_empty() {
            let mut marks = std::mem::take(&mut self.marks);
            let ids = self.rows.iter().map(Row::id);
            self.marks = ids.filter(|id| marks.remove(id)).collect();
        }
        self.arrange(current, now);
    }

    /// Takes the rows of another list. Only the order stays, and the cursor is on the first row.
    pub fn replace(&mut self, rows: Vec<R>, now: Now) {
        *self = Self { order: self.order, ..Self::default() };
        self.set(rows, now);
    }

    /// All rows, in the order in which they were given.
    pub fn rows(&self) -> &[R] {
        &self.rows
    }

    /// The row under the cursor.
    pub fn current(&self) -> Option<&R> {
        self.rows.get(*self.shown.get(self.list.cursor)?)
    }

    /// The rows that pass the filter, in their order, and whether each is marked.
    pub fn shown(&self) -> impl Iterator<Item = (&R, bool)> {
        self.shown.iter().map(|at| (&self.rows[*at], self.marks.contains(&self.rows[*at].id())))
    }

    /// Whether the cursor is on the first row, or there is none.
    pub fn is_at_top(&self) -> bool {
        self.list.cursor == 0
    }

    /// The rows that are visible in a table that is drawn into `area`.
    pub fn visible(&self, area: Rect) -> impl Iterator<Item = &R> {
        let height = view::body_height(area);
        let first = self.list.first_visible(self.shown.len(), height);
        self.shown.iter().skip(first).take(height).map(|at| &self.rows[*at])
    }

    /// The marked rows, whether the filter shows them or not.
    pub fn marked(&self) -> impl Iterator<Item = &R> {
        self.rows.iter().filter(|row| !self.marks.is_empty() && self.marks.contains(&row.id()))
    }

    /// What an action is about: the marked rows, or else the one under the cursor.
    pub fn chosen(&self) -> Vec<&R> {
        match self.marks.is_empty() {
            true => self.current().into_iter().collect(),
            false => self.marked().collect(),
        }
    }

    /// Puts the cursor on an item. If the filter hides it, the filter is cleared.
    pub fn select(&mut self, id: &R::Id, now: Now) -> bool {
        if !self.rows.iter().any(|row| row.id() == *id) {
            return false;
        }
        if !self.shown.iter().any(|at| self.rows[*at].id() == *id) {
            self.query = Query::default();
        }
        self.arrange(Some(id.clone()), now);
        true
    }

    /// Filters and sorts, and puts the cursor on an item.
    fn arrange(&mut self, current: Option<R::Id>, now: Now) {
        let (rows, query) = (&self.rows, &self.query);
        let value = |row: usize, column: usize| R::COLUMNS[column].value(&rows[row], now);
        let mut shown: Vec<usize> = match query.is_empty() {
            true => (0..rows.len()).collect(),
            false => (0..rows.len())
                .filter(|at| query.matches(R::COLUMNS.len(), |column| value(*at, column)))
                .collect(),
        };
        if let Some((column, reverse)) = self.order {
            let mut keys: Vec<(SortKey, usize)> =
                shown.iter().map(|at| (SortKey::of(value(*at, column)), *at)).collect();
            // Rows without a value come last in either order.
            keys.order_by(|(a, _), (b, _)| match (a, b) {
                (SortKey::None, _) | (_, SortKey::None) => a.cmp(b),
                _ if reverse => b.cmp(a),
                _ => a.cmp(b),
            });
            shown = keys.into_iter().map(|(_, at)| at).collect();
        }
        self.shown = shown;
        let found = current
            .and_then(|id| self.shown.iter().position(|at| self.rows[*at].id() == id))
            .unwrap_or(self.list.cursor);
        // The row stays at its place on the screen.
        let offset = (self.list.offset + found).saturating_sub(self.list.cursor);
        (self.list.cursor, self.list.offset) = (found, offset);
        self.list.clamp(self.shown.len());
    }

    fn rearrange(&mut self, now: Now) {
        self.arrange(self.current().map(Row::id), now);
    }

    fn mark(&mut self) {
        let Some(id) = self.current().map(Row::id) else { return };
        if !self.marks.remove(&id) {
            self.marks.insert(id.clone());
        }
        self.anchor = Some(id);
        self.list.step(1, self.shown.len());
    }

    /// Marks the rows from the last marked one to the cursor.
    fn mark_range(&mut self) {
        let at = |id: &R::Id| self.shown.iter().position(|at| self.rows[*at].id() == *id);
        let from = self.anchor.as_ref().and_then(at).unwrap_or(self.list.cursor);
        let (first, last) = (from.min(self.list.cursor), from.max(self.list.cursor));
        let range = self.shown.iter().take(last + 1).skip(first);
        let ids: Vec<R::Id> = range.map(|at| self.rows[*at].id()).collect();
        self.marks.extend(ids);
        self.anchor = self.current().map(Row::id);
    }

    /// Marks all rows that are shown, or none if they are marked already.
    fn mark_all(&mut self) {
        let ids: HashSet<R::Id> = self.shown.iter().map(|at| self.rows[*at].id()).collect();
        match ids.is_subset(&self.marks) {
            true => self.marks.retain(|id| !ids.contains(id)),
            false => self.marks.extend(ids),
        }
    }

    /// Sorts by the next column that has values; after the last one, the rows are as given.
    fn sort_next(&mut self, now: Now) {
        let from = self.order.map_or(0, |(column, _)| column + 1);
        let next = self.columns.iter().find(|column| **column >= from);
        self.order = next.map(|column| (*column, false));
        self.rearrange(now);
    }

    fn clear_filter(&mut self, now: Now) {
        self.query = Query::default();
        self.rearrange(now);
    }
}

/// What the application does with the list of a screen, whatever its rows are.
pub trait Tabular {
    /// Moves, marks, sorts, or clears filter and marks. Returns `false` for any other action. `area`
    /// is where the table is drawn.
    fn act(&mut self, action: Action, area: Rect, now: Now) -> bool;

    /// The filter as it was typed.
    fn filter(&self) -> &str;

    /// Time has passed: filters again if the filter depends on it, as `ttl<30s` does.
    fn tick(&mut self, now: Now);

    /// What a filter can name.
    fn filter_hint(&self) -> String;

    /// Filters the rows. After a mistake, which is returned, the rows stay as they are.
    fn set_filter(&mut self, text: &str, now: Now) -> Result<(), String>;

    /// The text with the name of a column completed; `None` if no column begins with its last word.
    fn complete(&self, text: &str) -> Option<String>;

    /// Moves the cursor down, or up if negative.
    fn step(&mut self, lines: i64, area: Rect);

    /// Puts the cursor on a row or sorts by a column. Returns whether the row under the cursor was
    /// clicked again, which opens it.
    fn click(&mut self, hit: Hit, now: Now) -> bool;
}

impl<R: Row> Tabular for Table<R> {
    fn act(&mut self, action: Action, area: Rect, now: Now) -> bool {
        let height = view::body_height(area);
        let rows = self.shown.len();
        match action {
            Action::Mark => self.mark(),
            Action::MarkRange => self.mark_range(),
            Action::MarkAll => self.mark_all(),
            Action::Sort => self.sort_next(now),
            Action::SortReverse => {
                let (column, reverse) = self.order.unwrap_or((0, false));
                self.order = Some((column, !reverse));
                self.rearrange(now);
            }
            Action::Back if !self.query.is_empty() => self.clear_filter(now),
            Action::Back if !self.marks.is_empty() => self.marks.clear(),
            _ if !self.list.act(action, rows, height.saturating_sub(1)) => return false,
            _ => {}
        }
        self.list.follow_cursor(self.shown.len(), height);
        true
    }

    fn filter(&self) -> &str {
        self.query.text()
    }

    fn tick(&mut self, now: Now) {
        if self.query.depends_on_time() {
            self.rearrange(now);
        }
    }

    fn filter_hint(&self) -> String {
        let names: Vec<String> = R::COLUMNS.iter().map(|column| column.known().example()).collect();
        format!("text  !not  ~regex  {}", names.join("  "))
    }

    fn set_filter(&mut self, text: &str, now: Now) -> Result<(), String> {
        let known: Vec<Known> = R::COLUMNS.iter().map(Column::known).collect();
        self.query = Query::parse(text, &known)?;
        self.rearrange(now);
        Ok(())
    }

    fn complete(&self, text: &str) -> Option<String> {
        let begins = text.rfind([' ', '!']).map_or(0, |at| at + 1);
        let (before, word) = text.split_at(begins);
        let names = R::COLUMNS.iter().map(|column| column.known().name);
        let name = names.into_iter().find(|name| !word.is_empty() && name.starts_with(word))?;
        Some(format!("{before}{name}"))
    }

    fn step(&mut self, lines: i64, area: Rect) {
        self.list.step(lines, self.shown.len());
        self.list.follow_cursor(self.shown.len(), view::body_height(area));
    }

    fn click(&mut self, hit: Hit, now: Now) -> bool {
        match hit {
            Hit::Row(index) if index < self.shown.len() => {
                return std::mem::replace(&mut self.list.cursor, index) == index;
            }
            Hit::Column(column) => {
                self.order = match self.order {
                    Some((current, false)) if current == column => Some((column, true)),
                    Some((current, true)) if current == column => None,
                    _ => Some((column, false)),
                };
                self.rearrange(now);
            }
            _ => {}
        }
        false
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    Number(i64),
    Text((String, u64, String)),
    None,
}

impl SortKey {
    fn of(value: Value<'_>) -> Self {
        match value {
            Value::None => Self::None,
            Value::Number(number) => Self::Number(number),
            Value::Text(text) => Self::Text(text::natural(&text)),
        }
    }
}
