//! The division of the terminal into header, body and hints. Each screen divides its body itself.

use ratatui::layout::Rect;

/// The smallest terminal, in columns and rows.
pub const LEAST: (u16, u16) = (40, 12);

/// Whether only a message fits.
pub fn is_too_small((width, height): (u16, u16)) -> bool {
    width < LEAST.0 || height < LEAST.1
}

#[derive(Clone, Copy, Debug)]
pub struct Frame {
    pub header: Rect,
    pub body: Rect,
    pub hints: Rect,
}

pub fn frame(size: (u16, u16)) -> Frame {
    let (width, height) = size;
    Frame {
        header: Rect::new(0, 0, width, 2.min(height)),
        body: Rect::new(0, 2.min(height), width, height.saturating_sub(3)),
        hints: Rect::new(0, height.saturating_sub(1), width, 1.min(height)),
    }
}

/// Cuts rows off the top of an area.
pub fn take(area: &mut Rect, rows: usize) -> Rect {
    let height = rows.min(area.height.into()) as u16;
    let taken = Rect { height, ..*area };
    *area = Rect { y: taken.bottom(), height: area.height - height, ..*area };
    taken
}

/// The rows inside a box.
pub fn inner_rows(area: Rect) -> usize {
    usize::from(area.height.saturating_sub(2))
}

/// An area in the middle of the terminal.
pub fn centred(size: (u16, u16), width: u16, height: u16) -> Rect {
    let (width, height) = (width.min(size.0), height.min(size.1));
    Rect::new((size.0 - width) / 2, (size.1 - height) / 2, width, height)
}

/// In a narrow terminal a dialog covers whole rows, so that no stumps of text stand beside it.
pub fn dialog_width((width, _): (u16, u16)) -> u16 {
    if width <= 84 { width } else { 76 }
}
