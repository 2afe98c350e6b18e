//! The drawing surface for one frame: styled text, boxes and clickable areas.

use crate::widgets::hit::{Area, Hit, Hits};
use crate::widgets::theme::{Theme, Tone};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::widgets::{Block, Clear, Widget};
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

/// A part of a line with one tone.
pub type Piece = (Tone, String);

pub struct Canvas<'a> {
    pub buffer: &'a mut Buffer,
    pub theme: &'a Theme,
    pub hits: Hits,
    /// The place of the terminal's cursor, if text is being edited.
    pub cursor: Option<(u16, u16)>,
}

impl Canvas<'_> {
    /// Writes text, cut to `width` columns. Returns the columns used.
    pub fn put(&mut self, x: u16, y: u16, width: u16, content: &str, tone: Tone) -> u16 {
        let area = self.buffer.area;
        if y >= area.bottom() || x >= area.right() || width == 0 {
            return 0;
        }
        let width = width.min(area.right() - x);
        let shown = text::fit(content, usize::from(width));
        let used = shown.width() as u16;
        self.buffer.set_string(x, y, shown, self.theme.style(tone));
        used
    }

    /// Writes pieces one after the other. Returns the columns used.
    pub fn line(&mut self, x: u16, y: u16, width: u16, pieces: &[Piece]) -> u16 {
        let mut used = 0;
        for (tone, content) in pieces {
            if used >= width {
                break;
            }
            used += self.put(x + used, y, width - used, content, *tone);
        }
        used
    }

    /// Writes as many lines as fit, with a margin on both sides.
    pub fn lines(&mut self, area: Rect, lines: &[Piece]) {
        for (row, (tone, line)) in area.rows().zip(lines) {
            self.put(row.x + 1, row.y, row.width.saturating_sub(2), line, *tone);
        }
    }

    /// Gives an area the style of a tone and keeps its text.
    pub fn tint(&mut self, area: Rect, tone: Tone) {
        let area = area.intersection(self.buffer.area);
        self.buffer.set_style(area, self.theme.style(tone));
    }

    /// Draws a box with a title. Returns the area inside.
    pub fn frame(&mut self, area: Rect, title: &[Piece], focus: bool) -> Rect {
        let area = area.intersection(self.buffer.area);
        if area.width < 2 || area.height < 2 {
            return Rect::new(area.x, area.y, 0, 0);
        }
        let tone = if focus { Tone::BorderFocus } else { Tone::Border };
        let block = Block::bordered().border_style(self.theme.style(tone));
        let inner = block.inner(area);
        block.render(area, self.buffer);
        if !title.is_empty() && area.width > 6 {
            let mut pieces = vec![(Tone::Border, " ".to_owned())];
            pieces.extend(title.iter().cloned());
            pieces.push((Tone::Border, " ".to_owned()));
            self.line(area.x + 1, area.y, area.width - 2, &pieces);
        }
        inner
    }

    /// Draws a box that hides what is below it. Returns the area inside.
    pub fn window(&mut self, area: Rect, title: &[Piece]) -> Rect {
        let area = area.intersection(self.buffer.area);
        Clear.render(area, self.buffer);
        self.tint(area, Tone::Text);
        self.frame(area, title, true)
    }

    pub fn hit(&mut self, area: Rect, hit: Hit) {
        self.hits.add(Area { x: area.x, y: area.y, width: area.width, height: area.height, hit });
    }
}

/// Wraps each text to this width.
pub fn paragraphs(lines: &[(Tone, String)], width: usize) -> Vec<Piece> {
    let wrapped = |(tone, line): &(Tone, String)| {
        let tone = *tone;
        text::wrap(line, width).into_iter().map(move |part| (tone, part))
    };
    lines.iter().flat_map(wrapped).collect()
}

/// Cuts the middle out of a name: names of one kind differ at their end.
pub fn fit_middle(name: &str, width: usize) -> String {
    if name.width() <= width {
        return name.to_owned();
    }
    let ends = name.grapheme_indices(true).rev().map(|(at, _)| &name[at..]);
    let end = ends.take_while(|end| end.width() <= width * 3 / 5).last().unwrap_or_default();
    text::fit(name, width - end.width()) + end
}
