//! Files of the user: saves a value to one, and completes paths.

use crate::messages::msg::{Msg, Reply};
use client::{Failure, FailureKind};
use std::env;
use std::io::ErrorKind;
use std::path::PathBuf;
use text::order::Order as _;
use tokio::fs::OpenOptions;
use tokio::io::AsyncWriteExt;

/// Writes the file. One that exists is replaced only if `replace`.
pub async fn save(path: String, bytes: Vec<u8>, replace: bool) -> Result<Reply, Failure> {
    let mut options = OpenOptions::new();
    // Values can be secrets: only this user may read the file.
    options.write(true).create_new(!replace).create(replace).truncate(replace).mode(0o600);
    let written = async {
        let mut file = options.open(in_home(&path)).await?;
        file.write_all(&bytes).await?;
        file.flush().await
    };
    match written.await {
        Ok(()) => Ok(Reply::FileSaved),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(Reply::FileExists),
        Err(error) => Err(Failure::new(FailureKind::Address, format!("{path}: {error}"))),
    }
}

/// Names that are shown if several begin with the typed path.
const NAMES_SHOWN: usize = 20;

/// The files whose path begins with `typed`. Directories end in `/`. Hidden files are left out unless
/// their dot is typed.
pub async fn complete(typed: String) -> Msg {
    let (directory, start) = typed
        .rsplit_once('/')
        .map_or(("", typed.as_str()), |(dir, start)| (&typed[..=dir.len()], start));
    let place = if directory.is_empty() { PathBuf::from(".") } else { in_home(directory) };
    let mut found = Vec::new();
    if let Ok(mut entries) = tokio::fs::read_dir(place).await {
        while let Ok(Some(entry)) = entries.next_entry().await {
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name.starts_with(start) && (!name.starts_with('.') || start.starts_with('.')) {
                // Of the target, if it is a link.
                let metadata = tokio::fs::metadata(entry.path()).await;
                let is_directory = metadata.is_ok_and(|metadata| metadata.is_dir());
                found.push(if is_directory { format!("{name}/") } else { name });
            }
        }
    }
    found.order();
    let common = common_start(&found).filter(|common| common.len() > start.len());
    let path = common.map_or_else(|| typed.clone(), |common| format!("{directory}{common}"));
    let more = found.len() > NAMES_SHOWN;
    found.truncate(NAMES_SHOWN);
    if more {
        found.push("…".to_owned());
    }
    if found.is_empty() {
        found.push("no file begins with this".to_owned());
    }
    Msg::Files { typed, path, names: found }
}

/// The same for the last of several hosts, from the user's ssh configuration.
pub fn complete_host(hosts: &str) -> Msg {
    let typed = hosts.rsplit([',', ' ', '@']).next().unwrap_or_default().to_owned();
    let mut names = operations::configured::ssh_hosts();
    names.retain(|name| name.starts_with(&typed));
    let path = common_start(&names).unwrap_or(&typed).to_owned();
    names.truncate(NAMES_SHOWN);
    Msg::Files { typed, path, names }
}

/// The longest start that all names have.
fn common_start(names: &[String]) -> Option<&str> {
    let (first, others) = names.split_first()?;
    let alike = |name: &String| {
        let alike = first.char_indices().zip(name.chars()).find(|((_, a), b)| a != b);
        alike.map_or(first.len().min(name.len()), |((at, _), _)| at)
    };
    let length = others.iter().map(alike).min().unwrap_or(first.len());
    Some(&first[..length])
}

/// `~/x` is in the home directory, as in a shell.
pub fn in_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), env::var_os("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => PathBuf::from(path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[tokio::test]
    async fn a_file_is_replaced_only_if_that_is_wanted() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("value").to_string_lossy().into_owned();
        let save = |text: &str, replace| save(path.clone(), text.into(), replace);
        assert_eq!(save("first", false).await, Ok(Reply::FileSaved));
        assert_eq!(save("second", false).await, Ok(Reply::FileExists));
        assert_eq!(fs::read(&path).expect("a file"), b"first");
        assert_eq!(save("2", true).await, Ok(Reply::FileSaved));
        assert_eq!(fs::read(&path).expect("a file"), b"2");
    }

    #[tokio::test]
    async fn paths_are_completed_up_to_where_files_differ() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = format!("{}/", directory.path().display());
        for name in ["prod-monday.db", "prod-märz.db", ".hidden"] {
            fs::write(directory.path().join(name), "").expect("a file");
        }
        fs::create_dir(directory.path().join("old")).expect("a directory");
        let completed = async |typed: &str| {
            let typed = format!("{root}{typed}");
            let Msg::Files { path, names, .. } = complete(typed).await else { panic!("no files") };
            (path.strip_prefix(&root).expect("the directory").to_owned(), names)
        };
        let names = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
        let both = names(&["prod-monday.db", "prod-märz.db"]);
        assert_eq!(completed("p").await, ("prod-m".to_owned(), both));
        assert_eq!(completed("prod-mo").await.0, "prod-monday.db");
        assert_eq!(completed("o").await, ("old/".to_owned(), names(&["old/"])));
        assert_eq!(completed("").await.1.len(), 3, "hidden files are not shown");
        let none = names(&["no file begins with this"]);
        assert_eq!(completed("x").await, ("x".to_owned(), none));
    }
}
