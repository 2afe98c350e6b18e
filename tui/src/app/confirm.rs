//! The question dialog: its keys, and how it is drawn.

use super::model::{Model, Overlay};
use crate::cluster::shared::Shared;
use crate::commands::Command;
use crate::commands::dialog::Confirm;
use crate::keymap::action::Action;
use crate::keymap::key::{Code, Key};
use crate::messages::msg::Msg;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use client::Failure;
use operations::cluster::quorum::Severity;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

impl Model {
    fn name_key(&mut self, key: Key, action: Option<Action>) {
        let Some(Overlay::Confirm(Confirm { typed: Some(typed), buttons, .. })) = &mut self.overlay
        else {
            return;
        };
        match action {
            Some(Action::Submit) if typed.input.text().trim() == typed.name => {
                let last = buttons.len() - 1;
                self.press_button(last);
            }
            Some(Action::Submit) => typed.is_mistyped = true,
            Some(Action::Cancel) => self.cancel_question(),
            _ => {
                typed.is_mistyped = false;
                typed.input.press(key);
            }
        }
    }

    fn cancel_question(&mut self) {
        if let Some(Overlay::Confirm(Confirm { holds: Some(id), .. })) = self.overlay.take() {
            self.route(Msg::Reply(id, Err(Failure::local("it was not confirmed"))));
        }
    }

    pub(super) fn confirm_key(&mut self, key: Key, action: Option<Action>) {
        let Some(Overlay::Confirm(confirm)) = &mut self.overlay else { return };
        let hidden =
            text_lines(confirm, &self.shared).len().saturating_sub(text_rows(&self.shared));
        match key.code {
            Code::Down | Code::PageDown if hidden > 0 => {
                return confirm.scroll = (confirm.scroll + 1).min(hidden);
            }
            Code::Up | Code::PageUp if hidden > 0 => {
                return confirm.scroll = confirm.scroll.saturating_sub(1);
            }
            _ => {}
        }
        if confirm.typed.is_some() {
            return self.name_key(key, action);
        }
        let count = confirm.buttons.len();
        let accepts = confirm.accepts_answer(self.shared.now);
        match action {
            Some(Action::Submit | Action::Yes) if !accepts => {}
            Some(Action::Left) => confirm.focus = (confirm.focus + count - 1) % count,
            Some(Action::Right) => confirm.focus = (confirm.focus + 1) % count,
            Some(Action::Submit) => {
                let focus = confirm.focus;
                self.press_button(focus);
            }
            // `y` does it, whatever button has the focus.
            Some(Action::Yes) => {
                let does_it = |(_, command): &(String, Command)| *command != Command::Nothing;
                if let Some(index) = confirm.buttons.iter().position(does_it) {
                    self.press_button(index);
                }
            }
            Some(Action::Cancel) => self.overlay = None,
            Some(Action::Interrupt) => self.interrupt(),
            _ => {}
        }
    }

    pub(super) fn click_button(&mut self, index: usize) {
        let now = self.shared.now;
        if let Some(Overlay::Confirm(confirm)) = &mut self.overlay
            && confirm.typed.is_none()
            && confirm.accepts_answer(now)
        {
            self.press_button(index);
        }
    }

    fn press_button(&mut self, index: usize) {
        let Some(Overlay::Confirm(confirm)) = &self.overlay else { return };
        if let Some((_, command)) = confirm.buttons.get(index).cloned() {
            self.overlay = None;
            self.out.run(command);
        }
    }
}

/// The most rows that the text may take, so that the answer stays in view.
fn text_rows(shared: &Shared) -> usize {
    usize::from(shared.size.1).saturating_sub(8)
}

fn text_lines(confirm: &Confirm, shared: &Shared) -> Vec<(Tone, String)> {
    let question = confirm.subject.question(shared);
    let room = usize::from(layout::dialog_width(shared.size).saturating_sub(4));
    let mut lines: Vec<(Tone, String)> = Vec::new();
    let last = question.lines.len().saturating_sub(1);
    // The prompt of a plan begins with the loss, and other questions end with their consequence.
    let is_of_plan =
        matches!(confirm.buttons.last(), Some((_, crate::commands::Command::ConfirmStep(_))));
    for (index, paragraph) in question.lines.iter().enumerate() {
        let tone = match question.severity {
            _ if is_of_plan && index == 0 => Tone::Warn,
            _ if is_of_plan || index != last || last == 0 => Tone::Text,
            Severity::Harmless if !shared.cluster.has_quorum() => Tone::Text,
            Severity::Harmless => Tone::Good,
            Severity::Narrow => Tone::Warn,
            Severity::Outage | Severity::Refused => Tone::Bad,
        };
        let mark = if index == last && question.severity >= Severity::Outage { "▲ " } else { "" };
        let wrapped = text::wrap(&format!("{mark}{paragraph}"), room);
        lines.extend(wrapped.into_iter().map(|line| (tone, line)));
    }
    lines
}

pub fn draw(confirm: &Confirm, shared: &Shared, canvas: &mut Canvas<'_>) {
    let question = confirm.subject.question(shared);
    let width = layout::dialog_width(shared.size);
    let room = usize::from(width.saturating_sub(4));
    let mut lines = text_lines(confirm, shared);
    let hidden = lines.len().saturating_sub(text_rows(shared));
    lines.drain(..confirm.scroll.min(hidden));
    lines.truncate(text_rows(shared));
    if confirm.scroll < hidden {
        lines.push((
            Tone::Warn,
            format!("↓ {} below", text::count(hidden - confirm.scroll, "more line")),
        ));
    } else if confirm.typed.is_some() {
        lines.push((Tone::Text, String::new()));
    }
    if let Some(typed) = &confirm.typed {
        let ask = format!("type {} and press enter to do it; esc cancels", typed.name);
        lines.extend(text::wrap(&ask, room).into_iter().map(|line| (Tone::Key, line)));
    }
    let rows = if confirm.typed.is_some() { vec![Vec::new()] } else { buttons(confirm, room) };
    let height = lines.len() as u16 + rows.len() as u16 + 5;
    let area = layout::centred(shared.size, width, height);
    let inner = canvas.window(area, &[(Tone::Title, question.title)]);
    let mut y = inner.y + 1;
    for (tone, line) in &lines {
        canvas.put(inner.x + 1, y, inner.width.saturating_sub(2), line, *tone);
        y += 1;
    }
    if let Some(typed) = confirm.typed.as_ref().filter(|_| y + 1 < inner.bottom()) {
        let line = Rect::new(inner.x + 1, y, inner.width.saturating_sub(2), 1);
        typed.input.draw_line(canvas, line);
        if typed.is_mistyped {
            canvas.put(
                line.x,
                y + 1,
                line.width,
                "the text does not match: nothing was done",
                Tone::Bad,
            );
        }
    }
    y += 1;
    for row in rows {
        let mut x = inner.x + 1;
        for index in row {
            let label = format!("[ {} ]", confirm.buttons[index].0);
            let tone = if index == confirm.focus { Tone::ButtonOn } else { Tone::Button };
            let used = canvas.put(x, y, inner.right().saturating_sub(x), &label, tone);
            canvas.hit(Rect::new(x, y, used, 1), Hit::Button(index));
            x += used + 2;
        }
        y += 1;
    }
}

/// The buttons of each line.
fn buttons(confirm: &Confirm, room: usize) -> Vec<Vec<usize>> {
    let mut rows: Vec<Vec<usize>> = vec![Vec::new()];
    let mut used = 0;
    for (index, (label, _)) in confirm.buttons.iter().enumerate() {
        let width = label.width() + 6;
        if used + width > room + 2 && used > 0 {
            rows.push(Vec::new());
            used = 0;
        }
        used += width;
        if let Some(row) = rows.last_mut() {
            row.push(index);
        }
    }
    rows
}
