//! The entries of the palette: screens, what the screens offer, and every action that has a key.

use crate::app::model::Model;
use crate::app::write_mode;
use crate::commands::operation::Operation;
use crate::commands::{Command, Entry};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::messages::effect::Outcome;
use crate::screens::tab_key;
use crate::widgets::theme::Theme;
use operations::cluster::quorum::MemberAction;
use protocol::NodeAction;
use text::order::Order as _;

/// All commands, in the order in which an empty line lists them.
pub fn entries(model: &Model) -> Vec<Entry> {
    let mut list: Vec<Entry> = Vec::new();
    for (number, screen) in model.present() {
        let (text, about) =
            (screen.title().to_lowercase(), format!("show screen {}", tab_key(number)));
        list.push(Entry::new(text, about, Command::Show(screen.title())));
    }
    let has_cluster = model.shared.session.has_cluster();
    let all = model.screens.all().into_iter();
    let usable = all.filter(|screen| has_cluster || !screen.needs_cluster());
    let mut of_screens: Vec<Entry> =
        usable.flat_map(|screen| screen.entries(&model.shared)).collect();
    // Commands that end in a placeholder such as `KEY` come first: there are few of them.
    of_screens.order_by_key(|entry| !entry.text.ends_with(|c: char| c.is_ascii_uppercase()));
    list.extend(of_screens);
    list.extend(write_mode::entry(model));
    if let Some(name) = model.shared.session.file.as_ref().and_then(|file| file.beside.as_ref()) {
        let about = "close this file and show the cluster again";
        list.push(Entry::new(format!("back to {name}"), about, Command::Quit(Outcome::CloseFile)));
    }
    if model.shared.session.local {
        let about = "stop the cluster, or leave it running";
        list.push(Entry::new("down", about, Command::Act(Action::Quit)));
    }
    list.extend(Theme::NAMES.map(|name| {
        let about = "draw with other colours until you quit";
        Entry::new(format!("theme {name}"), about, Command::UseTheme(name))
    }));
    for entry in of_keys(model) {
        // A screen may offer the same under a better name.
        let on_screen = matches!(entry.command, Command::ActOn(..));
        let is_known =
            |known: &Entry| known.text == entry.text || on_screen && known.command == entry.command;
        if !list.iter().any(is_known) {
            list.push(entry);
        }
    }
    list
}

/// The actions of the keymap: those of the current screen first.
fn of_keys(model: &Model) -> Vec<Entry> {
    let current = model.screen();
    let shared = &model.shared;
    let others = model.present().map(|(_, screen)| screen);
    let screens = [current].into_iter().chain(others.filter(|it| it.title() != current.title()));
    let mut list = Vec::new();
    for screen in screens {
        let title = screen.title();
        for (_, action) in model.shared.keymap.listing(Mode::Screen(title)) {
            if screen.offers(shared, action) {
                let place = format!(" ({title})");
                list.extend(of_action(action, &place, Command::ActOn(title, action)));
            }
        }
    }
    for (_, action) in model.shared.keymap.listing(Mode::Global) {
        if model.offers(action) {
            list.extend(of_action(action, "", Command::Act(action)));
        }
    }
    list
}

fn of_action(action: Action, place: &str, command: Command) -> Option<Entry> {
    let moves = matches!(
        action,
        Action::Up
            | Action::Down
            | Action::Left
            | Action::Right
            | Action::PageUp
            | Action::PageDown
            | Action::First
            | Action::Last
            | Action::Open
            | Action::Unfold
            | Action::Close
            | Action::Back
            | Action::NextPane
            | Action::PreviousPane
            | Action::Screen(_)
            | Action::Palette
            | Action::Restore
            | Action::Interrupt
    );
    let description = action.describe().filter(|_| !moves)?;
    let text = description.name.replace('-', " ");
    Some(Entry::new(text, format!("{}{place}", description.help), command))
}

/// The keys that do the same as a command.
pub fn keys(model: &Model, command: &Command) -> Option<String> {
    let (title, action) = match command {
        Command::Show(title) => {
            let (number, _) = model.numbered().into_iter().find(|(_, it)| it.title() == *title)?;
            return Some(tab_key(number).to_string());
        }
        Command::Act(action) => (model.screen().title(), *action),
        Command::ActOn(title, action) => (*title, *action),
        Command::ShowKeys(_) => ("Keys", Action::Jump),
        Command::FindKeys(_) => ("Keys", Action::Filter),
        Command::CreateKey(_) => ("Keys", Action::New),
        Command::Operate(Operation::Heal) => ("Links", Action::Heal),
        Command::Operate(Operation::Member(action, _)) => ("Cluster", key_action(*action)),
        _ => return None,
    };
    let key = model.shared.keymap.key_for(Mode::Screen(title), action)?.to_string();
    if title == model.screen().title() {
        return Some(key);
    }
    let screens = model.numbered();
    let (number, _) = screens.into_iter().find(|(_, screen)| screen.title() == title)?;
    Some(format!("{} {key}", tab_key(number)))
}

/// The action that a key has for the member under the cursor.
fn key_action(action: MemberAction) -> Action {
    match action {
        MemberAction::Node(NodeAction::Kill) => Action::Kill,
        MemberAction::Node(NodeAction::Stop) => Action::Stop,
        MemberAction::Node(NodeAction::Start) => Action::Start,
        MemberAction::Node(NodeAction::Restart) => Action::Restart,
        MemberAction::Node(NodeAction::Pause | NodeAction::Resume) => Action::Pause,
        MemberAction::Node(NodeAction::Wipe) => Action::Wipe,
        MemberAction::Replace => Action::Replace,
        MemberAction::MoveLeader => Action::MoveLeader,
    }
}
