//! Settings of the terminal UI: theme, keymap, separator and refresh interval.
//!
//! `NO_COLOR` decides first. Then a flag counts more than a variable, and a variable more than the file
//! `config.toml` in the configuration directory. Every value is checked before it is used, and an error names where it is
//! from.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use toml::Spanned;

use crate::config_dir;

const REFRESH_LEAST: Duration = Duration::from_secs(1);
const REFRESH_MOST: Duration = Duration::from_secs(60);

/// The flags. They are valid with every command and shown by `config` only, because most commands do
/// not open the terminal UI.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    #[arg(long, global = true, hide = true, value_name = "NAME")]
    theme: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "FILE")]
    keymap: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "CHARACTER")]
    separator: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "DURATION")]
    refresh: Option<String>,
}

/// The flags of this process, which `main` writes once.
static FLAGS: OnceLock<Flags> = OnceLock::new();

pub fn set_flags(flags: Flags) {
    // A second call would be a mistake of the program, and the first one counts.
    let _ = FLAGS.set(flags);
}

struct Definition {
    name: &'static str,
    variable: &'static str,
    default: &'static str,
    example: &'static str,
    flag: fn(&Flags) -> &Option<String>,
    about: &'static str,
}

const DEFINITIONS: [Definition; 4] = [
    Definition {
        name: "theme",
        variable: "ETCD_TUI_THEME",
        default: "auto",
        example: "dark",
        flag: |flags| &flags.theme,
        about: "colours: auto (by the background), ansi, dark, light or mono",
    },
    Definition {
        name: "keymap",
        variable: "ETCD_TUI_KEYMAP",
        default: "",
        example: "keys.toml",
        flag: |flags| &flags.keymap,
        about: "file with key bindings of your own",
    },
    Definition {
        name: "separator",
        variable: "ETCD_TUI_SEPARATOR",
        default: "/",
        example: ":",
        flag: |flags| &flags.separator,
        about: "character between the parts of a key",
    },
    Definition {
        name: "refresh",
        variable: "ETCD_TUI_REFRESH",
        default: "1s",
        example: "5s",
        flag: |flags| &flags.refresh,
        about: "time between two polls of the members, 1s to 60s",
    },
];

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Default,
    File { path: PathBuf, line: usize },
    Variable(&'static str),
    Flag(&'static str),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Variable(name) => f.write_str(name),
            Self::Flag(name) => write!(f, "--{name}"),
        }
    }
}

/// A setting with its value, for `config`.
#[derive(Clone, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
    pub about: &'static str,
}

/// All settings, checked.
#[derive(Clone, Debug)]
pub struct Settings {
    pub all: Vec<Setting>,
    pub theme: String,
    /// The text of the file with the user's key bindings.
    pub keymap: Option<String>,
    pub separator: char,
    pub refresh: Duration,
}

/// The file with the settings, which need not exist.
pub fn file() -> anyhow::Result<PathBuf> {
    Ok(config_dir::path()?.join("config.toml"))
}

/// The settings of this process.
pub fn load() -> anyhow::Result<Settings> {
    let flags = FLAGS.get().cloned().unwrap_or_default();
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    Settings::resolve(&file()?, &flags, variable)
}

/// For a command without the terminal UI, which the variables of the other settings must not fail.
pub fn load_separator() -> anyhow::Result<char> {
    let flags = FLAGS.get().cloned().unwrap_or_default();
    let variable = |name: &str| match name {
        "ETCD_TUI_SEPARATOR" => crate::inherited::variable(name),
        _ => None,
    };
    Ok(Settings::resolve(&file()?, &flags, variable)?.separator)
}

impl Settings {
    fn resolve(
        file: &Path,
        flags: &Flags,
        variable: impl Fn(&str) -> Option<String>,
    ) -> anyhow::Result<Self> {
        let saved = read(file)?;
        let mut all = Vec::new();
        for definition in &DEFINITIONS {
            let Definition { name, about, .. } = *definition;
            let of_flag = (definition.flag)(flags).clone().map(|it| (it, Source::Flag(name)));
            let of_variable = || {
                variable(definition.variable).map(|it| (it, Source::Variable(definition.variable)))
            };
            // The library that writes to the terminal honours it in any case.
            let no_color = variable("NO_COLOR").filter(|_| name == "theme");
            let no_color = no_color.map(|_| ("mono".to_owned(), Source::Variable("NO_COLOR")));
            let of_file = || saved.get(name).cloned();
            let (value, source) = no_color
                .or(of_flag)
                .or_else(of_variable)
                .or_else(of_file)
                .unwrap_or_else(|| (definition.default.to_owned(), Source::Default));
            all.push(Setting { name, value, source, about });
        }
        let checked = |name: &str| {
            let setting = all.iter().find(|setting| setting.name == name);
            setting.map_or((String::new(), Source::Default), |it| {
                (it.value.clone(), it.source.clone())
            })
        };
        let (theme, source) = checked("theme");
        tui::check_theme(&theme).map_err(|problem| anyhow!("{source}: {problem}"))?;
        let (path, source) = checked("keymap");
        let keymap = read_keymap(file, &path).with_context(|| source.to_string())?;
        let (text, source) = checked("separator");
        let separator = separator(&text).map_err(|problem| anyhow!("{source}: {problem}"))?;
        let (text, source) = checked("refresh");
        let refresh = refresh(&text).map_err(|problem| anyhow!("{source}: {problem}"))?;
        Ok(Self { all, theme, keymap, separator, refresh })
    }
}

/// The values in the file, with the lines on which they are.
fn read(file: &Path) -> anyhow::Result<BTreeMap<String, (String, Source)>> {
    let text = match text::encoding::read_file(file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", file.display())),
    };
    let values: BTreeMap<Spanned<String>, toml::Value> = config_dir::parse(file, &text)?;
    let mut found = BTreeMap::new();
    for (name, value) in values {
        let source = Source::File {
            path: file.to_owned(),
            line: config_dir::line(&text, name.span().start),
        };
        let name = name.into_inner();
        let Some(definition) = DEFINITIONS.iter().find(|known| known.name == name) else {
            let known: Vec<&str> = DEFINITIONS.iter().map(|known| known.name).collect();
            return Err(anyhow!("{source}: unknown setting {name} (known: {})", known.join(", ")));
        };
        let toml::Value::String(value) = value else {
            let example = definition.example;
            return Err(anyhow!(
                "{source}: {name} is a string: write it as in {name} = {example:?}"
            ));
        };
        found.insert(name, (value, source));
    }
    Ok(found)
}

/// The text of a keymap, whose path may be relative to the file with the settings.
fn read_keymap(file: &Path, path: &str) -> anyhow::Result<Option<String>> {
    if path.is_empty() {
        return Ok(None);
    }
    let path = config_dir::in_home(Path::new(path));
    let path = file.parent().map_or_else(|| path.clone(), |directory| directory.join(&path));
    let text = text::encoding::read_file(&path)
        .with_context(|| format!("cannot read the keymap {}", path.display()))?;
    tui::check_keymap(&text).map_err(|problem| anyhow!("{}: {problem}", path.display()))?;
    Ok(Some(text))
}

/// A separator is one byte of a key.
pub fn separator(text: &str) -> Result<char, String> {
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (Some(only), None) if only.is_ascii() => Ok(only),
        _ => Err(format!("{text:?} is not one ASCII character, like / or :")),
    }
}

fn refresh(text: &str) -> Result<Duration, String> {
    let refresh = text::parse::duration(text)
        .map_err(|_| format!("{text:?} is not a duration: write one from 1s to 60s"))?;
    match (REFRESH_LEAST..=REFRESH_MOST).contains(&refresh) {
        true => Ok(refresh),
        false => Err(format!("{text} is not from 1s to 60s")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str, flags: &Flags, variables: &[(&str, &str)]) -> anyhow::Result<Settings> {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("config.toml");
        std::fs::write(&file, text).unwrap();
        std::fs::write(directory.path().join("own.toml"), "[keys]\n\"x\" = \"explode\"").unwrap();
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        Settings::resolve(&file, flags, |name| find(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn the_nearest_source_counts() {
        let text = "# mine\ntheme = 'dark'\nrefresh = '5s'\n";
        let none = Flags::default();
        let theme = |flags: &Flags, variables: &[(&str, &str)]| {
            let settings = resolve(text, flags, variables).unwrap();
            (settings.theme, settings.all[0].source.to_string())
        };
        let (value, source) = theme(&none, &[]);
        assert!(value == "dark" && source.ends_with("config.toml:2"), "{source}");
        let light = ("ETCD_TUI_THEME", "light");
        assert_eq!(theme(&none, &[light]), ("light".into(), "ETCD_TUI_THEME".into()));
        assert_eq!(theme(&none, &[light, ("NO_COLOR", "1")]), ("mono".into(), "NO_COLOR".into()));
        let flags = Flags { theme: Some("ansi".into()), ..Flags::default() };
        assert_eq!(theme(&flags, &[light]), ("ansi".into(), "--theme".into()));
        assert_eq!(theme(&flags, &[("NO_COLOR", "1")]).0, "mono");
        let settings = resolve(text, &none, &[]).unwrap();
        assert_eq!((settings.separator, settings.refresh.as_secs()), ('/', 5));
    }

    #[test]
    fn mistakes_are_named_with_their_place() {
        for (text, part) in [
            ("\ntheme = 'neon'", "config.toml:2: unknown theme `neon`"),
            ("colour = 'red'", "config.toml:1: unknown setting colour (known: theme"),
            ("refresh = 5", "config.toml:1: refresh is a string: write it as in refresh = \"5s\""),
            ("\n[theme]\nname = 'dark'", "config.toml:2: theme is a string"),
            ("[ui]\ntheme = 'dark'", "config.toml:1: unknown setting ui"),
            ("theme = ", "config.toml:1: "),
            ("separator = '//'", "not one ASCII character"),
            ("refresh = '0.1s'", "from 1s to 60s"),
            ("refresh = 'soon'", "not a duration"),
        ] {
            let error = resolve(text, &Flags::default(), &[]).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
        let error = resolve("keymap = 'own.toml'", &Flags::default(), &[]).unwrap_err();
        let error = crate::output::sentence(&error);
        assert!(error.contains("own.toml: line 2: unknown action `explode`"), "{error}");
        assert!(resolve("keymap = 'none.toml'", &Flags::default(), &[]).is_err());
    }
}
