//! Users, roles and permissions as one matrix. The columns are roles; the upper rows are the users who
//! have them, the lower rows the key ranges that they permit.

use super::rights::is_root;
use crate::keymap::action::Action;
use crate::messages::access::{AuthFacts, Permission, PermissionKind, ROOT};
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// Columns of a role, with the gap before the next one.
const ROLE_LEAST: usize = 6;
const ROLE_MOST: usize = 18;
const LABEL_LEAST: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    User(String),
    /// Separates users and keys.
    Heading,
    /// The range of a permission, whoever has it.
    Keys(Permission),
}

impl Row {
    fn label(&self) -> String {
        match self {
            Self::User(user) => text::printable(user),
            Self::Heading => "KEYS".to_owned(),
            Self::Keys(permission) => permission.range().to_string(),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Keys(a), Self::Keys(b)) => a.is_same_range(b),
            (a, b) => a == b,
        }
    }
}

#[derive(Debug, Default)]
pub struct Matrix {
    pub rows: Vec<Row>,
    pub roles: Vec<String>,
    pub list: List,
    /// The index of the role under the cursor.
    pub column: usize,
}

impl Matrix {
    /// Takes users and roles as they are now. The cursor stays where it is.
    pub fn fill(&mut self, facts: &AuthFacts) {
        let (row, role) = (self.row().cloned(), self.role().map(str::to_owned));
        let passes = |name: &str| text::passes(name, &self.list.filter);
        let mut users: Vec<&String> = facts.users.keys().collect();
        // Who may do everything comes first.
        users.order_by_key(|user| !is_root(facts, user));
        let users = users
            .into_iter()
            .filter(|user| passes(user) || facts.users[*user].iter().any(|role| passes(role)));
        let mut rows: Vec<Row> = users.cloned().map(Row::User).collect();
        let mut ranges: Vec<&Permission> = Vec::new();
        for permission in facts.roles.values().flatten() {
            if !ranges.iter().any(|it| it.is_same_range(permission)) {
                ranges.push(permission);
            }
        }
        ranges.retain(|it| passes(&it.range().to_string()));
        ranges.order_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
        if !ranges.is_empty() {
            rows.push(Row::Heading);
            rows.extend(ranges.into_iter().cloned().map(Row::Keys));
        }
        self.rows = rows;
        let others = facts.roles.keys().filter(|role| *role != ROOT).cloned();
        self.roles = [ROOT.to_owned()].into_iter().chain(others).collect();
        if let Some(row) = row {
            self.select(&row);
        }
        if let Some(role) = role {
            self.select_role(&role);
        }
        self.list.clamp(self.rows.len());
        self.leave_heading(self.list.cursor);
    }

    pub fn row(&self) -> Option<&Row> {
        self.rows.get(self.list.cursor)
    }

    pub fn role(&self) -> Option<&str> {
        self.roles.get(self.column).map(String::as_str)
    }

    pub fn select(&mut self, row: &Row) {
        if let Some(at) = self.rows.iter().position(|it| it.is_same(row)) {
            self.list.cursor = at;
        }
    }

    pub fn select_role(&mut self, role: &str) {
        let at = self.roles.iter().position(|it| it == role);
        self.column = at.unwrap_or(self.column).min(self.roles.len().saturating_sub(1));
    }

    pub fn act(&mut self, action: Action, page: usize) {
        let before = self.list.cursor;
        match action {
            Action::Left => self.column = self.column.saturating_sub(1),
            Action::Right => {
                self.column = (self.column + 1).min(self.roles.len().saturating_sub(1))
            }
            _ => {
                self.list.act(action, self.rows.len(), page);
            }
        }
        self.leave_heading(before);
    }

    pub fn step(&mut self, lines: i64) {
        let before = self.list.cursor;
        self.list.step(lines, self.rows.len());
        self.leave_heading(before);
    }

    /// The heading is passed over. There are rows below it, and possibly none above.
    fn leave_heading(&mut self, before: usize) {
        if self.row() == Some(&Row::Heading) {
            let upwards = before > self.list.cursor && self.list.cursor > 0;
            self.list.step(if upwards { -1 } else { 1 }, self.rows.len());
        }
    }

    /// The width of the labels, and that of each role.
    fn widths(&self, width: usize) -> (usize, Vec<usize>) {
        let widest = self.rows.iter().map(|row| row.label().width()).max().unwrap_or(0);
        let label = (widest + 2).clamp(LABEL_LEAST, (width * 2 / 5).max(LABEL_LEAST));
        let role = |role: &String| (role.width() + 2).clamp(ROLE_LEAST, ROLE_MOST);
        (label, self.roles.iter().map(role).collect())
    }

    pub fn draw(&self, facts: &AuthFacts, canvas: &mut Canvas<'_>, area: Rect) {
        if area.height < 2 || self.rows.is_empty() {
            return;
        }
        let (label, widths) = self.widths(usize::from(area.width));
        // Scrolled as little as possible so that the column under the cursor is visible.
        let room = usize::from(area.width).saturating_sub(label);
        let fits = |first: &usize| widths[*first..=self.column].iter().sum::<usize>() <= room;
        let first = (0..self.column).find(fits).unwrap_or(self.column);
        let mut columns: Vec<(usize, u16, u16)> = Vec::new();
        let mut x = area.x + label as u16;
        for (role, width) in widths.iter().enumerate().skip(first) {
            let width = (*width as u16).min(area.right().saturating_sub(x));
            if width < 4 {
                break;
            }
            columns.push((role, x, width));
            x += width;
        }
        self.draw_heads(canvas, area, &columns, first > 0, columns.len() + first < widths.len());
        let body = Rect { y: area.y + 1, height: area.height - 1, ..area };
        let top = self.list.first_visible(self.rows.len(), usize::from(body.height));
        for (index, row) in self.rows.iter().enumerate().skip(top).take(body.height.into()) {
            let line = Rect { y: body.y + (index - top) as u16, height: 1, ..body };
            let selected = index == self.list.cursor;
            let tone = match row {
                Row::Heading => Tone::Dim,
                _ if selected => Tone::Title,
                _ => Tone::Text,
            };
            canvas.put(line.x, line.y, label as u16 - 1, &row.label(), tone);
            if *row == Row::Heading {
                continue;
            }
            for (role, x, width) in &columns {
                let (tone, cell) = cell(facts, row, &self.roles[*role]);
                canvas.put(*x, line.y, *width, cell, tone);
                if selected && *role == self.column {
                    let cell = Rect { x: x.saturating_sub(1), width: 4, ..line };
                    canvas.tint(cell.intersection(line), Tone::Selected);
                }
            }
            canvas.hit(line, Hit::Row(index));
        }
    }

    fn draw_heads(
        &self,
        canvas: &mut Canvas<'_>,
        area: Rect,
        columns: &[(usize, u16, u16)],
        more_left: bool,
        more_right: bool,
    ) {
        let users = if more_left { "USERS  ◂" } else { "USERS" };
        canvas.put(area.x, area.y, area.width, users, Tone::Dim);
        for (role, x, width) in columns {
            let tone = if *role == self.column { Tone::Title } else { Tone::Dim };
            canvas.put(*x, area.y, width - 1, &text::printable(&self.roles[*role]), tone);
            canvas.hit(Rect { x: *x, y: area.y, width: *width, height: 1 }, Hit::Column(*role));
        }
        if more_right {
            canvas.put(area.right() - 1, area.y, 1, "▸", Tone::Dim);
        }
    }
}

/// Whether a user has a role, or what the role permits for a range.
fn cell(facts: &AuthFacts, row: &Row, role: &str) -> (Tone, &'static str) {
    let none = (Tone::Dim, "·");
    match row {
        Row::Heading => (Tone::Dim, ""),
        Row::User(user) => match facts.users.get(user) {
            Some(roles) if roles.iter().any(|it| it == role) => (Tone::Good, "✓"),
            _ => none,
        },
        Row::Keys(_) if role == ROOT => (Tone::Dim, "rw"),
        Row::Keys(like) => match facts.permission(role, like).map(|it| it.kind) {
            Some(PermissionKind::Read) => (Tone::Text, "r"),
            Some(PermissionKind::Write) => (Tone::Text, "w"),
            Some(PermissionKind::ReadWrite) => (Tone::Text, "rw"),
            None => none,
        },
    }
}
