//! The state directory of this program: where it is, and the progress in the course.
//!
//! Clusters have directories of their own below it (`playground::dirs`).

use std::path::PathBuf;

use anyhow::Context;
use playground::Home;
use serde::{Deserialize, Serialize};

/// `ETCD_TUI_HOME`, or the system's directory for state (`~/.local/state/etcd-tui`).
///
/// # Errors
/// If another user could change what is in it.
pub fn open() -> anyhow::Result<Home> {
    let named = std::env::var_os("ETCD_TUI_HOME").filter(|home| !home.is_empty());
    let path = match named {
        Some(path) => PathBuf::from(path),
        None => crate::config_dir::xdg_directory("XDG_STATE_HOME", ".local/state")
            .context("there is no home directory: set ETCD_TUI_HOME to a directory")?,
    };
    // The supervisor has another working directory, so the path must be absolute.
    let path = std::path::absolute(&path)
        .with_context(|| format!("{} is not a usable path", path.display()))?;
    let home = Home::new(path);
    home.check()?;
    Ok(home)
}

/// The pages of the course that the user has completed, saved in `learn.json`.
///
/// The file is a convenience: a missing or damaged one counts as empty, and a failed save does not
/// stop the course.
#[derive(Clone, Debug)]
pub struct CourseProgress {
    path: PathBuf,
    /// Names of the completed pages.
    pub read: Vec<String>,
}

#[derive(Default, Deserialize, Serialize)]
struct CourseFile {
    read: Vec<String>,
}

impl CourseProgress {
    pub fn load(home: &Home) -> Self {
        let path = home.path().join("learn.json");
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let file: CourseFile = serde_json::from_str(&text).unwrap_or_default();
        Self { path, read: file.read }
    }

    /// Replaces the list of completed pages.
    pub fn save(&self, read: Vec<String>) -> Result<(), String> {
        let text =
            serde_json::to_string(&CourseFile { read }).map_err(|error| error.to_string())?;
        let draft = self.path.with_extension("tmp");
        let written =
            std::fs::write(&draft, text + "\n").and_then(|()| std::fs::rename(&draft, &self.path));
        written.map_err(|error| {
            format!(
                "your progress in the course is not saved: cannot write {}: {error}",
                self.path.display()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_saved_and_a_damaged_file_counts_as_empty() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::new(dir.path());
        let progress = CourseProgress::load(&home);
        assert!(progress.read.is_empty());
        progress.save(vec!["one-of-three".into()]).unwrap();
        assert_eq!(CourseProgress::load(&home).read, ["one-of-three"]);
        std::fs::write(&progress.path, "{").unwrap();
        assert!(CourseProgress::load(&home).read.is_empty());
        std::fs::remove_dir_all(dir.path()).unwrap();
        assert!(progress.save(Vec::new()).unwrap_err().contains("learn.json"));
    }
}
