//! The hint bar: the most useful keys now, generated from the keymap.

use super::model::{Model, Overlay};
use crate::keymap::action::Action;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// These stand at the right, after the screen's own.
const EVERYWHERE: [Action; 3] = [Action::Palette, Action::Help, Action::Quit];
/// So many actions of a screen come before the list of all clusters.
const BEFORE_HOME: usize = 6;

/// The actions to show, most useful first.
fn actions(model: &Model) -> Vec<Action> {
    match &model.overlay {
        Some(Overlay::Confirm(_)) => {
            return vec![Action::Yes, Action::Cancel, Action::Submit, Action::Right];
        }
        Some(Overlay::Palette(_)) => return vec![Action::Submit, Action::Complete, Action::Cancel],
        Some(Overlay::Menu(_)) => {
            return vec![Action::Submit, Action::Down, Action::Up, Action::Cancel];
        }
        Some(Overlay::Help(help)) if !help.typing => {
            return vec![Action::Submit, Action::Down, Action::Up, Action::Filter, Action::Cancel];
        }
        Some(Overlay::Help(_) | Overlay::Prompt(_)) => return Vec::new(),
        None => {}
    }
    let screen = model.screen();
    let mut actions = screen.hints(&model.shared);
    if screen.number().is_some() && model.offers(Action::Home) {
        actions.insert(BEFORE_HOME.min(actions.len()), Action::Home);
    }
    if model.shared.plan.is_some() && screen.title() != "Plan" {
        actions.insert(0, Action::ShowPlan);
    }
    actions
}

struct Hint {
    action: Action,
    key: String,
    text: String,
}

impl Hint {
    fn of(model: &Model, action: Action) -> Option<Self> {
        let key = model.shared.keymap.key_for(model.mode(), action)?.to_string();
        let text = match (&model.overlay, action) {
            (Some(Overlay::Confirm(confirm)), Action::Submit) if confirm.typed.is_none() => {
                format!("[ {} ]", confirm.buttons.get(confirm.focus)?.0)
            }
            (Some(Overlay::Confirm(_)), Action::Right) => "next button".to_owned(),
            (Some(Overlay::Help(_) | Overlay::Menu(_) | Overlay::Palette(_)), Action::Submit) => {
                "run".to_owned()
            }
            (None, Action::Explain) if model.screen().title() == "Cluster" => "menu".to_owned(),
            _ => action.describe()?.hint.to_owned(),
        };
        Some(Self { action, key, text })
    }

    /// With the gap after it.
    fn width(&self) -> u16 {
        (self.key.width() + self.text.width() + 3) as u16
    }
}

fn draw_from(canvas: &mut Canvas<'_>, mut row: Rect, hints: &[Hint]) {
    for hint in hints {
        let Some(rest) = row.width.checked_sub(hint.width()) else { break };
        let width = canvas.line(
            row.x + 1,
            row.y,
            row.width,
            &[(Tone::Key, hint.key.clone()), (Tone::Text, format!(" {}", hint.text))],
        );
        canvas.hit(Rect { x: row.x + 1, width, ..row }, Hit::Hint(hint.action));
        row = Rect { x: row.x + hint.width(), width: rest, ..row };
    }
}

pub fn draw(model: &Model, canvas: &mut Canvas<'_>) {
    let row = layout::frame(model.shared.size).hints;
    let hints = |actions: &[Action]| {
        Vec::from_iter(actions.iter().filter_map(|action| Hint::of(model, *action)))
    };
    let everywhere = hints(if row.width < 80 { &[Action::Help] } else { &EVERYWHERE });
    let width = everywhere.iter().map(Hint::width).sum::<u16>().min(row.width);
    draw_from(canvas, Rect { width: row.width - width, ..row }, &hints(&actions(model)));
    draw_from(canvas, Rect { x: row.right() - width, width, ..row }, &everywhere);
}
