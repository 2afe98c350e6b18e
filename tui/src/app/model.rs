//! The state of the UI. [`update`](super::update) is its only writer, [`view`](super::view) reads
//! it.

use super::help::Help;
use super::palette::Palette;
use crate::cluster::shared::{SessionInfo, Shared};
use crate::commands::Outbox;
use crate::commands::dialog::{Confirm, Menu, Prompt};
use crate::keymap::action::Action;
use crate::keymap::{Keymap, Mode};
use crate::messages::effect::Effect;
use crate::messages::msg::RequestId;
use crate::screens::{Screen, Screens};
use crate::widgets::theme::Tone;
use operations::time::Now;
use std::collections::HashMap;
use text::order::Order as _;

/// What lies over the screen: at most one of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Overlay {
    Help(Help),
    Palette(Palette),
    Confirm(Confirm),
    Prompt(Prompt),
    Menu(Menu),
}

/// A message that is shown for a few seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Toast {
    pub tone: Tone,
    pub text: String,
    pub until: Now,
}

#[derive(Debug, Default)]
pub struct Model {
    pub shared: Shared,
    pub screens: Screens,
    /// The index of the screen that is shown.
    pub current: usize,
    /// The screens from which the current page was opened, the nearest last.
    pub opened_from: Vec<usize>,
    pub overlay: Option<Overlay>,
    pub toast: Option<Toast>,
    pub(super) assessing: super::assessing::Assessing,
    pub(super) reconnection: super::reconnecting::Reconnection,
    /// Those that wait for an argument from the prompt.
    pub(super) requests: Vec<operations::request::PlanRequest>,
    /// The edits under way that a command began, with their titles.
    pub edits: HashMap<RequestId, String>,
    /// An edit of Kubernetes' keys whose name the user has just typed.
    pub confirmed: Option<Effect>,
    /// What the screens have asked for and is not executed yet.
    pub out: Outbox,
    /// Whether the terminal has the mouse, so that it can select text.
    pub mouse_released: bool,
    /// The commands run last from the palette, the latest first.
    pub recent_commands: Vec<String>,
    /// When ctrl-c was last pressed.
    pub interrupted: Option<Now>,
}

impl Model {
    pub fn new(session: SessionInfo, size: (u16, u16)) -> Self {
        let shared = Shared { session, size, ..Shared::default() };
        let mut model = Self { shared, ..Self::default() };
        model.shared.keymap = Keymap::builtin(&model.titles());
        model
    }

    /// The titles of all screens.
    pub fn titles(&self) -> Vec<&'static str> {
        self.screens.all().iter().map(|screen| screen.title()).collect()
    }

    /// The screen that is shown.
    pub fn screen(&self) -> &dyn Screen {
        self.screens.all()[self.current]
    }

    /// The screens of the header with their numbers, in the order of the keyboard: 1 to 9, 0, others.
    pub fn numbered(&self) -> Vec<(u8, &dyn Screen)> {
        let numbered = |screen: &'_ dyn Screen| screen.number();
        let screens = self.screens.all().into_iter();
        let mut screens: Vec<(u8, &dyn Screen)> =
            screens.filter_map(|screen| Some((numbered(screen)?, screen))).collect();
        screens.order_by_key(|(number, _)| (*number > 9, *number == 0, *number));
        screens
    }

    /// Why this session does not have a screen; `None` if it has.
    pub fn absence(&self, screen: &dyn Screen) -> Option<String> {
        match screen.needs_cluster() && !self.shared.session.has_cluster() {
            true => Some("open a cluster first".to_owned()),
            false => screen.absence(&self.shared),
        }
    }

    /// Whether its tab leaves this session for the course, which has a cluster of its own.
    pub fn leads_to_course(&self, screen: &dyn Screen) -> bool {
        screen.title() == "Learn"
            && self.shared.session.knows_clusters
            && self.absence(screen).is_some()
    }

    /// Whether an action that is the same on all screens is of use in this session.
    pub fn offers(&self, action: Action) -> bool {
        let session = &self.shared.session;
        match action {
            Action::StopDrill => !self.shared.drills.catalogue.is_empty(),
            Action::Home => session.knows_clusters,
            Action::ShowPlan => self.screens.plan.absence(&self.shared).is_none(),
            Action::Undo => session.has_cluster(),
            _ => true,
        }
    }

    /// The screens of the header that this session has.
    pub fn present(&self) -> impl Iterator<Item = (u8, &dyn Screen)> {
        let present = |screen: &dyn Screen| self.absence(screen).is_none();
        self.numbered().into_iter().filter(move |(_, screen)| present(*screen))
    }

    /// The index of the screen with this title, in any case.
    pub fn index_of(&self, title: &str) -> Option<usize> {
        self.screens.all().iter().position(|it| it.title().eq_ignore_ascii_case(title))
    }

    /// The mode in which keys are looked up.
    pub fn mode(&self) -> Mode {
        match &self.overlay {
            Some(Overlay::Help(help)) if help.typing => Mode::Prompt,
            Some(Overlay::Help(_)) => Mode::Help,
            Some(Overlay::Palette(_)) => Mode::Palette,
            Some(Overlay::Confirm(confirm)) if confirm.typed.is_some() => Mode::Prompt,
            Some(Overlay::Confirm(_)) => Mode::Confirm,
            Some(Overlay::Prompt(_)) => Mode::Prompt,
            Some(Overlay::Menu(_)) => Mode::Menu,
            None => {
                let screen = self.screen();
                screen.editing().unwrap_or(Mode::Screen(screen.title()))
            }
        }
    }

    /// Whether the screen shows something that changes with time alone.
    pub fn ages(&self) -> bool {
        self.toast.is_some() || self.screen().ages()
    }
}
