//! Clickable areas of a frame.
//!
//! Drawing records what each area stands for. A click is looked up in the areas of the last frame,
//! and the reducer receives their meaning instead of coordinates.

use crate::keymap::action::Action;

/// What a place on the screen stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hit {
    /// A tab of the header, by the screen's number.
    Tab(u8),
    /// A hint in the bottom bar.
    Hint(Action),
    /// A row of the current screen's list, by index.
    Row(usize),
    /// The head of a column of that list.
    Column(usize),
    /// A pane that scrolls and has no cursor: the value pane, the event feed.
    Pane,
    /// A cell of the link matrix: row and column.
    Cell(u8, u8),
    /// One of several panes of a screen, by index: a click gives it the focus.
    Focus(usize),
    /// A button of the open dialog.
    Button(usize),
    /// A row of the command palette.
    Entry(usize),
    Nothing,
}

/// An area in cells, and what it stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Area {
    pub x: u16,
    pub y: u16,
    pub width: u16,
    pub height: u16,
    pub hit: Hit,
}

/// The clickable areas of one frame; later ones lie on top.
#[derive(Clone, Debug, Default)]
pub struct Hits {
    areas: Vec<Area>,
}

impl Hits {
    pub fn add(&mut self, area: Area) {
        self.areas.push(area);
    }

    pub fn at(&self, x: u16, y: u16) -> Hit {
        self.areas
            .iter()
            .rev()
            .find(|a| {
                (a.x..a.x.saturating_add(a.width)).contains(&x)
                    && (a.y..a.y.saturating_add(a.height)).contains(&y)
            })
            .map_or(Hit::Nothing, |a| a.hit)
    }
}
