//! Chooses the theme: the one that the user has named, or else one for the terminal's background.
//!
//! Invariant: without an answer of the terminal, `auto` uses the terminal's own colours. The terminal is asked
//! once in a process, and what the user chooses in a session holds for those that follow.

use crate::widgets::theme::{ContextColor, Theme, ThemeError};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The name of the setting that leaves the choice to the background.
pub const AUTO: &str = "auto";

/// What outlives a session.
struct Known {
    chosen: Option<&'static str>,
    was_asked: bool,
    background: Option<[u8; 3]>,
}

fn known() -> MutexGuard<'static, Known> {
    static KNOWN: Mutex<Known> =
        Mutex::new(Known { chosen: None, was_asked: false, background: None });
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many colours the terminal has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Depth {
    Sixteen,
    Indexed,
    True,
}

impl Depth {
    fn of(variable: impl Fn(&str) -> Option<String>) -> Self {
        let term = variable("TERM").unwrap_or_default();
        match variable("COLORTERM").as_deref() {
            // GNU screen answers out of order, and the console of Linux prints the question.
            _ if variable("STY").is_some() || term == "linux" || term == "dumb" => Self::Sixteen,
            Some("truecolor" | "24bit") => Self::True,
            _ if ["xterm-kitty", "xterm-ghostty", "alacritty", "foot"].contains(&&*term) => {
                Self::True
            }
            _ if term.contains("256color") => Self::Indexed,
            _ => Self::Sixteen,
        }
    }
}

pub struct Colors {
    setting: String,
    context: Option<ContextColor>,
    depth: Depth,
    pub theme: Theme,
}

impl Colors {
    pub fn new(setting: Option<&str>, context: Option<ContextColor>) -> Result<Self, ThemeError> {
        let setting = known().chosen.or(setting).unwrap_or(AUTO).to_owned();
        let depth = Depth::of(|name| std::env::var(name).ok());
        let theme = theme(&setting, known().background, depth)?.with_context(context);
        Ok(Self { setting, context, depth, theme })
    }

    /// Whether the terminal is to be asked for its background now.
    pub fn takes_turn_to_ask(&self) -> bool {
        self.setting == AUTO
            && self.depth != Depth::Sixteen
            && !std::mem::replace(&mut known().was_asked, true)
    }

    /// Takes the theme that the user has chosen in the session.
    pub fn choose(&mut self, name: &'static str) {
        known().chosen = Some(name);
        name.clone_into(&mut self.setting);
        self.renew();
    }

    /// Takes what the terminal has answered so far. Returns whether that is news.
    pub fn learn(&mut self, background: Option<[u8; 3]>) -> bool {
        let is_news = background.is_some() && known().background != background;
        if is_news {
            known().background = background;
            self.renew();
        }
        is_news
    }

    fn renew(&mut self) {
        if let Ok(theme) = theme(&self.setting, known().background, self.depth) {
            self.theme = theme.with_context(self.context);
        }
    }
}

fn theme(setting: &str, background: Option<[u8; 3]>, depth: Depth) -> Result<Theme, ThemeError> {
    match (setting, background.map(Theme::for_background), depth) {
        (AUTO, None, _) | (AUTO, _, Depth::Sixteen) => Theme::named("ansi"),
        (AUTO, Some(name), Depth::Indexed) => Theme::named(name).map(Theme::in_256_colors),
        (AUTO, Some(name), Depth::True) | (name, ..) => Theme::named(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::widgets::theme::Tone;
    use ratatui::style::Color;

    #[test]
    fn only_auto_follows_the_background_and_only_with_colours_that_the_terminal_has() {
        let (black, white) = (Some([0; 3]), Some([255; 3]));
        let (rich, plain) = ("TERM=xterm COLORTERM=truecolor", "TERM=xterm-256color");
        for (setting, background, variables, accent) in [
            (AUTO, black, rich, Color::Rgb(0x6c, 0xb6, 0xff)),
            (AUTO, white, rich, Color::Rgb(0x05, 0x50, 0xae)),
            (AUTO, None, rich, Color::LightBlue),
            (AUTO, black, plain, Color::Indexed(75)),
            (AUTO, black, "TERM=xterm", Color::LightBlue),
            (AUTO, black, "TERM=linux COLORTERM=truecolor", Color::LightBlue),
            ("dark", white, plain, Color::Rgb(0x6c, 0xb6, 0xff)),
            ("mono", black, rich, Color::Reset),
        ] {
            let pairs = || variables.split(' ').filter_map(|pair| pair.split_once('='));
            let depth = Depth::of(|name| Some(pairs().find(|it| it.0 == name)?.1.to_owned()));
            let style = theme(setting, background, depth).expect("a theme").style(Tone::Accent);
            assert_eq!(style.fg, Some(accent), "{setting} {background:?} {variables}");
        }
    }
}
