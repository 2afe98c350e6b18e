//! The configuration directory: TOML files that only the user can read.
//!
//! An error in a file names the file and the line.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use serde::de::DeserializeOwned;

/// `~/.config/etcd-tui`, or the same below `XDG_CONFIG_HOME`.
pub fn path() -> anyhow::Result<PathBuf> {
    xdg_directory("XDG_CONFIG_HOME", ".config")
        .context("there is no home directory for settings: set HOME")
}

/// This program's directory below the one that `variable` names, or else below `default` in the home
/// directory. It is the same on macOS, where command-line tools do not use `~/Library`.
pub fn xdg_directory(variable: &str, default: &str) -> Option<PathBuf> {
    let base = match std::env::var_os(variable).map(PathBuf::from) {
        Some(named) if named.is_absolute() => named,
        _ => directories::BaseDirs::new()?.home_dir().join(default),
    };
    Some(base.join("etcd-tui"))
}

/// Reads a file; `None` if there is none.
pub fn read<T: DeserializeOwned>(file: &Path) -> anyhow::Result<Option<T>> {
    match text::encoding::read_file(file) {
        Ok(text) => parse(file, &text).map(Some),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
    }
}

/// Parses the text of a file.
pub fn parse<T: DeserializeOwned>(file: &Path, text: &str) -> anyhow::Result<T> {
    toml::from_str(text).map_err(|error| {
        let line = line(text, error.span().map_or(0, |span| span.start));
        anyhow!("{}:{line}: {}", file.display(), error.message().replace('\n', ", "))
    })
}

/// The number of the line with the byte at `place`.
pub fn line(text: &str, place: usize) -> usize {
    text.bytes().take(place).filter(|byte| *byte == b'\n').count() + 1
}

/// The path with the home directory in place of `~`, which a shell leaves in the middle of a word.
pub fn in_home(path: &Path) -> PathBuf {
    let below = path.strip_prefix("~").ok();
    let home = directories::BaseDirs::new();
    below.zip(home).map_or_else(|| path.to_owned(), |(below, home)| home.home_dir().join(below))
}

/// Writes a file, as a whole or not at all.
pub fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let failed = || format!("cannot write {}", file.display());
    if let Some(directory) = file.parent() {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(directory).with_context(failed)?;
    }
    let draft = file.with_extension("tmp");
    // One that was left by an interrupted run may have other permissions.
    let _ = fs::remove_file(&draft);
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&draft);
    let written = created.and_then(|mut draft| {
        draft.write_all(text.as_bytes())?;
        draft.sync_all()
    });
    written.and_then(|()| fs::rename(&draft, file)).with_context(failed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_user_can_read_what_is_written() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("new/x.toml");
        write(&file, "a = 1\n").unwrap();
        write(&file, "a = 2\n").unwrap();
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let read: Option<toml::Table> = read(&file).unwrap();
        assert_eq!(read.unwrap()["a"].as_integer(), Some(2));
        assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 1, "no draft is left");
    }

    #[test]
    fn a_mistake_is_named_with_file_and_line() {
        let error = parse::<toml::Table>(Path::new("x.toml"), "a = 1\n\nb = \n").unwrap_err();
        assert!(error.to_string().starts_with("x.toml:3: "), "{error}");
    }

    #[test]
    fn a_file_from_windows_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("x.toml");
        let saved: Vec<u8> =
            "\u{feff}a = 'ü'\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, saved).unwrap();
        assert_eq!(read::<toml::Table>(&file).unwrap().unwrap()["a"].as_str(), Some("ü"));
    }
}
