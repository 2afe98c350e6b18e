//! Themes: the colours of each tone, read from `assets/themes/*.toml`.
//!
//! Drawing names the role of a text, such as good, selected or a border, and the theme decides how that
//! looks. No information is in the colour alone, so the theme `mono` shows everything.

use operations::level::Level;
use ratatui::style::{Color, Modifier, Style};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// What a text is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Tone {
    Text,
    Dim,
    Title,
    Accent,
    Good,
    Warn,
    Bad,
    Selected,
    Changed,
    Border,
    BorderFocus,
    Key,
    TabOn,
    Directory,
    Chart,
    ChartOther,
    Button,
    ButtonOn,
    Input,
    Node,
    /// The name of a field in a value.
    Field,
    /// A number, a truth value or nothing in a value.
    Literal,
    /// The name of a cluster that has a colour.
    Context,
}

/// The colour of a cluster's name in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ContextColor {
    Red,
    Yellow,
    Green,
    Cyan,
    Blue,
    Magenta,
}

impl ContextColor {
    const ALL: [(&str, Self, Color); 6] = [
        ("red", Self::Red, Color::Red),
        ("yellow", Self::Yellow, Color::Yellow),
        ("green", Self::Green, Color::Green),
        ("cyan", Self::Cyan, Color::Cyan),
        ("blue", Self::Blue, Color::Blue),
        ("magenta", Self::Magenta, Color::Magenta),
    ];
}

impl fmt::Display for ContextColor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Self::ALL.iter().find(|(_, it, _)| it == self).map(|(name, ..)| *name);
        f.write_str(name.unwrap_or_default())
    }
}

impl FromStr for ContextColor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::ALL.iter().find(|(name, ..)| *name == text).map(|(_, it, _)| *it);
        known.ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|(name, ..)| *name).collect();
            format!("choose {}", names.join(", "))
        })
    }
}

/// All tones, with their names in theme files and their letters in golden files.
pub const TONES: [(Tone, &str, char); 23] = [
    (Tone::Text, "text", '.'),
    (Tone::Dim, "dim", 'd'),
    (Tone::Title, "title", 't'),
    (Tone::Accent, "accent", 'a'),
    (Tone::Good, "good", 'g'),
    (Tone::Warn, "warn", 'w'),
    (Tone::Bad, "bad", 'b'),
    (Tone::Selected, "selected", 's'),
    (Tone::Changed, "changed", 'c'),
    (Tone::Border, "border", '-'),
    (Tone::BorderFocus, "border_focus", '='),
    (Tone::Key, "key", 'k'),
    (Tone::TabOn, "tab_on", 'T'),
    (Tone::Directory, "directory", 'D'),
    (Tone::Chart, "chart", 'x'),
    (Tone::ChartOther, "chart_other", 'y'),
    (Tone::Button, "button", 'u'),
    (Tone::ButtonOn, "button_on", 'U'),
    (Tone::Input, "input", 'i'),
    (Tone::Node, "node", 'n'),
    (Tone::Field, "field", 'f'),
    (Tone::Literal, "literal", 'l'),
    (Tone::Context, "context", 'C'),
];

#[derive(Clone, Debug)]
pub struct Theme {
    styles: [Style; TONES.len()],
}

#[derive(Debug, thiserror::Error)]
pub enum ThemeError {
    #[error("unknown theme `{0}`: choose auto, ansi, dark, light or mono")]
    Unknown(String),
    #[error("the theme cannot be read: {0}")]
    Syntax(#[from] toml::de::Error),
    #[error("the theme has no `{0}`")]
    Missing(&'static str),
    #[error("`{0}` is not a colour")]
    Colour(String),
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Look {
    fg: Option<String>,
    bg: Option<String>,
    bold: bool,
    dim: bool,
    underlined: bool,
    reversed: bool,
}

impl Default for Theme {
    fn default() -> Self {
        Self { styles: [Style::new(); TONES.len()] }
    }
}

impl Theme {
    /// The themes that ship with the program.
    pub const NAMES: [&str; 4] = ["ansi", "dark", "light", "mono"];

    /// One of the themes that ship with the program.
    pub fn named(name: &str) -> Result<Self, ThemeError> {
        Self::parse(match name {
            "ansi" => include_str!("../../assets/themes/ansi.toml"),
            "dark" => include_str!("../../assets/themes/dark.toml"),
            "light" => include_str!("../../assets/themes/light.toml"),
            "mono" => include_str!("../../assets/themes/mono.toml"),
            _ => return Err(ThemeError::Unknown(name.to_owned())),
        })
    }

    /// The theme for a terminal with this background. Neither `dark` nor `light` is legible on a medium one.
    pub fn for_background([red, green, blue]: [u8; 3]) -> &'static str {
        match (299 * u32::from(red) + 587 * u32::from(green) + 114 * u32::from(blue)) / 1_000 {
            ..=64 => "dark",
            200.. => "light",
            _ => "ansi",
        }
    }

    /// The theme with the nearest colours of xterm's 256.
    pub fn in_256_colors(mut self) -> Self {
        for style in &mut self.styles {
            (style.fg, style.bg) = (style.fg.map(nearest_of_256), style.bg.map(nearest_of_256));
        }
        self
    }

    pub fn parse(text: &str) -> Result<Self, ThemeError> {
        let looks: std::collections::BTreeMap<String, Look> = toml::from_str(text)?;
        let mut theme = Self::default();
        for (index, (_, name, _)) in TONES.iter().enumerate() {
            let look = looks.get(*name).ok_or(ThemeError::Missing(name))?;
            theme.styles[index] = style(look)?;
        }
        Ok(theme)
    }

    /// The theme with the colour of a cluster. A theme without colours stays as it is.
    pub fn with_context(mut self, color: Option<ContextColor>) -> Self {
        let has_colors =
            self.styles.iter().any(|style| style.fg.is_some_and(|it| it != Color::Reset));
        let found = ContextColor::ALL.iter().find(|(_, known, _)| Some(*known) == color);
        if let Some((.., background)) = found.filter(|_| has_colors) {
            let text = match background {
                Color::Red | Color::Blue | Color::Magenta => Color::White,
                _ => Color::Black,
            };
            let style = Style::new().fg(text).bg(*background).add_modifier(Modifier::BOLD);
            let places = TONES.iter().zip(&mut self.styles);
            places.filter(|((tone, ..), _)| *tone == Tone::Context).for_each(|(_, it)| *it = style);
        }
        self
    }

    /// A theme in which all tones look different, for tests.
    #[cfg(test)]
    pub fn distinct() -> Self {
        let mut theme = Self::default();
        for (index, style) in theme.styles.iter_mut().enumerate() {
            *style = Style::new().fg(Color::Indexed(index as u8 + 16));
        }
        theme
    }

    pub fn style(&self, tone: Tone) -> Style {
        let index = TONES.iter().position(|(known, ..)| *known == tone);
        index.map_or_else(Style::new, |index| self.styles[index])
    }
}

/// Colours 16 to 231 are a cube with six levels, and the others are greys.
fn nearest_of_256(color: Color) -> Color {
    const LEVELS: [u8; 6] = [0, 95, 135, 175, 215, 255];
    let Color::Rgb(red, green, blue) = color else { return color };
    let distance = |index: &u8| -> u32 {
        let parts = match usize::from(index - 16) {
            at @ ..216 => [at / 36, at / 6 % 6, at % 6].map(|level| LEVELS[level]),
            _ => [8 + (index - 232) * 10; 3],
        };
        let pairs = parts.into_iter().zip([red, green, blue]);
        pairs.map(|(a, b)| u32::from(a.abs_diff(b)).pow(2)).sum()
    };
    (16..=255).min_by_key(distance).map_or(color, Color::Indexed)
}

fn style(look: &Look) -> Result<Style, ThemeError> {
    let colour = |name: &Option<String>| match name {
        None => Ok(Color::Reset),
        Some(name) => name.parse().map_err(|_| ThemeError::Colour(name.clone())),
    };
    let mut style = Style::new().fg(colour(&look.fg)?).bg(colour(&look.bg)?);
    for (on, modifier) in [
        (look.bold, Modifier::BOLD),
        (look.dim, Modifier::DIM),
        (look.underlined, Modifier::UNDERLINED),
        (look.reversed, Modifier::REVERSED),
    ] {
        if on {
            style = style.add_modifier(modifier);
        }
    }
    Ok(style)
}

impl From<Level> for Tone {
    fn from(level: Level) -> Self {
        match level {
            Level::Text => Self::Text,
            Level::Dim => Self::Dim,
            Level::Good => Self::Good,
            Level::Warn => Self::Warn,
            Level::Bad => Self::Bad,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shipped_theme_has_every_tone() {
        for name in Theme::NAMES {
            Theme::named(name).expect(name);
        }
        assert!(matches!(Theme::named("neon"), Err(ThemeError::Unknown(_))));
    }

    #[test]
    fn the_background_chooses_the_theme() {
        let backgrounds = [[0, 0x2b, 0x36], [0xfd, 0xf6, 0xe3], [0x80; 3]];
        assert_eq!(backgrounds.map(Theme::for_background), ["dark", "light", "ansi"]);
    }

    #[test]
    fn a_terminal_with_256_colours_gets_the_nearest() {
        let colors = [Color::Rgb(0x6c, 0xb6, 0xff), Color::Rgb(0x30, 0x31, 0x30), Color::Reset];
        let nearest = [Color::Indexed(75), Color::Indexed(236), Color::Reset];
        assert_eq!(colors.map(nearest_of_256), nearest);
    }

    #[test]
    fn mono_uses_no_colour() {
        let theme = Theme::named("mono").expect("mono").with_context(Some(ContextColor::Red));
        for (tone, name, _) in TONES {
            let style = theme.style(tone);
            assert_eq!((style.fg, style.bg), (Some(Color::Reset), Some(Color::Reset)), "{name}");
        }
    }
}
