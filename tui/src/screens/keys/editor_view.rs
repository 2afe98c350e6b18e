//! Draws the editor: key, value and, after a conflict, the value that is stored now.

use super::editor::Editor;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::text_input::TextInput;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

pub fn draw(editor: &Editor, size: (u16, u16), canvas: &mut Canvas<'_>) {
    let (width, height) = size;
    let area = layout::centred(size, width.saturating_sub(4).min(110), height.saturating_sub(4));
    let title: Vec<Piece> = if editor.creating {
        vec![(Tone::Title, "New key".to_owned())]
    } else {
        vec![
            (Tone::Title, "Edit".to_owned()),
            (Tone::Dim, format!(" replaces revision {}", editor.expect)),
        ]
    };
    let inner = canvas.window(area, &title);
    if inner.height < 5 || inner.width < 12 {
        return;
    }
    let (left, room) = (inner.x + 1, inner.width - 2);
    let used = canvas.put(left, inner.y, room, "key    ", Tone::Dim);
    let key_area = Rect::new(left + used, inner.y, room.saturating_sub(used), 1);
    if editor.creating && !editor.in_value {
        editor.key.draw_line(canvas, key_area);
    } else {
        canvas.put(key_area.x, key_area.y, key_area.width, &editor.key.text(), Tone::Text);
    }
    let mut y = inner.y + 1;
    let notice = match (&editor.problem, editor.saving) {
        (_, Some(_)) => vec![(Tone::Dim, "saving …".to_owned())],
        (Some(problem), None) => text::wrap(problem, usize::from(room))
            .into_iter()
            .map(|line| (Tone::Bad, line))
            .collect(),
        (None, None) => vec![(Tone::Dim, note(editor))],
    };
    for (tone, line) in notice.iter().take(3) {
        canvas.put(left, y, room, line, *tone);
        y += 1;
    }
    let rest = inner.bottom().saturating_sub(y);
    let theirs = editor
        .theirs
        .as_ref()
        .map_or(0, |lines| (lines.len() + 1).min(usize::from(rest / 2)) as u16);
    value(canvas, Rect::new(left, y, room, rest - theirs), &editor.value, editor.in_value);
    if let Some(lines) = &editor.theirs
        && theirs > 0
    {
        let top = inner.bottom() - theirs;
        let label = match editor.theirs_from {
            0 => "stored now:".to_owned(),
            equal => format!("stored now, from line {}:", equal + 1),
        };
        canvas.put(left, top, room, &label, Tone::Warn);
        for (row, line) in lines.iter().take(usize::from(theirs) - 1).enumerate() {
            canvas.put(left, top + 1 + row as u16, room, line, Tone::Dim);
        }
    }
}

/// How the text differs from the stored value.
fn note(editor: &Editor) -> String {
    match editor.draft.packing() {
        Some(packing) => format!("stored as {packing}, and encoded again when it is saved"),
        None if editor.draft.is_escaped => {
            "bytes that are not text are written as \\xNN".to_owned()
        }
        None => "^O opens the text in your own editor".to_owned(),
    }
}

/// Draws the lines of the value around the cursor.
fn value(canvas: &mut Canvas<'_>, area: Rect, input: &TextInput, focus: bool) {
    let height = usize::from(area.height);
    if height == 0 {
        return;
    }
    let first = (input.row + 1).saturating_sub(height);
    // All lines scroll sideways with the cursor's line, so that columns stay aligned.
    let room = usize::from(area.width).saturating_sub(1);
    let text_of = |characters: &[char]| expand(&characters.iter().collect::<String>());
    let column = text_of(&input.lines[input.row][..input.column]).width();
    let shift = column.saturating_sub(room);
    for (row, line) in input.lines.iter().enumerate().skip(first).take(height) {
        let y = area.y + (row - first) as u16;
        let shown = text_of(line);
        canvas.put(area.x, y, area.width, text::skip_columns(&shown, shift), Tone::Text);
        if focus && row == input.row {
            canvas.cursor = Some((area.x + (column - shift) as u16, y));
        }
    }
}

fn expand(line: &str) -> String {
    line.replace('\t', "    ")
}
