//! Reads `~/.aws/config` and `~/.aws/credentials` as the aws command does.
//!
//! `reqsign` has a stricter syntax, hides the sections `services`, and takes a file that it cannot read for an
//! empty one. So it never sees the files, but [what was read here](for_library).
//!
//! Invariant: no error quotes a line, because any may hold a secret.

use std::collections::BTreeMap;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::http::variable;
use crate::{Error, Result};

/// The lines that are indented below a setting are further lines of its value.
pub type Section = BTreeMap<String, String>;
/// By headers like `profile default` and `services own`.
pub type Sections = BTreeMap<String, Section>;

const PROCESS: &str = "credential_process";

#[derive(Default)]
pub struct Profiles {
    /// It includes the profiles of `credentials`, which have precedence.
    pub config: Sections,
    pub credentials: Sections,
}

/// The profile that a variable chooses.
pub fn chosen() -> Option<String> {
    variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"])
}

pub fn name() -> String {
    chosen().unwrap_or_else(|| "default".to_owned())
}

impl Profiles {
    pub fn read() -> Result<Self> {
        let [config, credentials] = files();
        Ok(Self::of(config?, credentials?))
    }

    /// Without a file that cannot be read.
    pub fn readable() -> Self {
        let [config, credentials] = files().map(Result::unwrap_or_default);
        Self::of(config, credentials)
    }

    fn of(sections: Vec<(String, Section)>, credentials: Vec<(String, Section)>) -> Self {
        let mut config = Sections::new();
        for (header, section) in sections {
            let header = match header.as_str() {
                "default" => "profile default".to_owned(),
                other => shell_words::split(other).map_or(header.clone(), |words| words.join(" ")),
            };
            config.insert(header, section);
        }
        for (name, section) in &credentials {
            config.entry(format!("profile {name}")).or_default().extend(section.clone());
        }
        Self { config, credentials: credentials.into_iter().collect() }
    }

    pub fn current(&self) -> Option<&Section> {
        self.config.get(&format!("profile {}", name()))
    }

    /// A setting of the current profile, unless it is empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.current()?.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// A variable has precedence.
    pub fn setting(&self, variables: &[&str], key: &str) -> Option<String> {
        variable(variables).or_else(|| self.get(key).map(str::to_owned))
    }
}

/// A setting that is indented below a line like `s3 =`.
pub fn of_service<'a>(section: &'a Section, service: &str, key: &str) -> Option<&'a str> {
    let lines = section.get(service)?.strip_prefix('\n')?.lines();
    let (_, value) =
        lines.filter_map(|line| line.split_once('=')).rfind(|(name, _)| name.trim() == key)?;
    Some(value.trim()).filter(|value| !value.is_empty())
}

/// Replaces `~/`, `$NAME` and `${NAME}`, which a service manager leaves in a variable.
fn expand(path: &str) -> PathBuf {
    let mut parts = path.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let in_braces = part.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (name, rest) = in_braces.unwrap_or(part.split_at(end));
        expanded += &match std::env::var(name) {
            Ok(value) => value + rest,
            Err(_) => format!("${part}"),
        };
    }
    match (expanded.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => expanded.into(),
    }
}

fn files() -> [Result<Vec<(String, Section)>>; 2] {
    [
        read("AWS_CONFIG_FILE", "~/.aws/config"),
        read("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
    ]
}

fn read(path_variable: &str, default: &str) -> Result<Vec<(String, Section)>> {
    let path = expand(variable(&[path_variable]).as_deref().unwrap_or(default));
    if !path.exists() || path.is_dir() {
        return Ok(Vec::new());
    }
    let file = path.display().to_string();
    let text = text::encoding::read_file(&path).map_err(Error::io("read", &file))?;
    parse(&text).map_err(|line| {
        Error::Refused(format!(
            "line {line} of {file} is not understood: write NAME = VALUE below a header like [default]"
        ))
    })
}

/// The sections in the order of the file, or the number of a wrong line.
fn parse(text: &str) -> std::result::Result<Vec<(String, Section)>, usize> {
    let mut sections: Vec<(String, Section)> = Vec::new();
    let mut last_setting: Option<(String, usize)> = None;
    for (number, whole) in (1_usize..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        let line = whole.trim();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let indent = whole.chars().take_while(|c| c.is_whitespace()).count();
        if let Some((key, its_indent)) = &last_setting
            && indent > *its_indent
            && let Some(value) = sections.last_mut().and_then(|(_, section)| section.get_mut(key))
        {
            *value = without_comment(key, &format!("{value}\n{line}")).to_owned();
        } else if let Some(rest) = line.strip_prefix('[') {
            let header = rest.split_once(']').ok_or(number)?.0.trim();
            let section = match sections.iter().position(|(name, _)| name == header) {
                Some(earlier) => sections.remove(earlier),
                None => (header.to_owned(), Section::new()),
            };
            sections.push(section);
            last_setting = None;
        } else {
            let (key, value) = line.split_once(['=', ':']).ok_or(number)?;
            let key = key.trim().to_lowercase();
            let (_, section) = sections.last_mut().ok_or(number)?;
            section.insert(key.clone(), without_comment(&key, value).trim().to_owned());
            last_setting = Some((key, indent));
        }
    }
    if let Some((_, shared)) = sections.iter().find(|(name, _)| name == "DEFAULT").cloned() {
        for (_, section) in &mut sections {
            *section = shared.clone().into_iter().chain(std::mem::take(section)).collect();
        }
    }
    Ok(sections)
}

/// Unlike the aws command, the SDKs allow a comment behind a value. A command may have its signs in quotes.
fn without_comment<'a>(key: &str, value: &'a str) -> &'a str {
    for (index, _) in value.match_indices(['#', ';']) {
        let before = &value[..index];
        if before.ends_with([' ', '\t']) && (key != PROCESS || shell_words::split(before).is_ok()) {
            return before.trim_end();
        }
    }
    value
}

/// A file in the syntax of `reqsign`. That knows neither single quotes nor backslashes, so a command becomes
/// one word, which [`command_of`] splits.
pub fn for_library(sections: &Sections) -> String {
    let mut text = String::new();
    for (header, section) in sections {
        text += &format!("[{header}]\n");
        for (key, value) in section.iter().filter(|(_, value)| !value.is_empty()) {
            let value =
                if key == PROCESS { STANDARD.encode(value) } else { value.replace('\n', "\n ") };
            text += &format!("{key}={value}\n");
        }
    }
    text
}

/// The words of a `credential_process` of [`for_library`]. `None` if a quote is not closed.
pub fn command_of(word: &str) -> Option<Vec<String>> {
    shell_words::split(&String::from_utf8(STANDARD.decode(word).ok()?).ok()?).ok()
}
