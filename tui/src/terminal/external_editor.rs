//! Runs the user's editor (`$VISUAL`, `$EDITOR` or vi) on a private file.

use std::env;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::process::Command;

/// A directory that only this user can read. It is deleted with everything in it, also with what the
/// editor has left there.
struct PrivateDirectory(PathBuf);

impl PrivateDirectory {
    fn new() -> io::Result<Self> {
        let parent = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|it| it.is_dir());
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let name = format!("etcd-tui-{}-{now}", std::process::id());
        let path = parent.unwrap_or_else(env::temp_dir).join(name);
        // Fails if another process has created it.
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }
}

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The command of the editor, which may have arguments.
pub fn command() -> String {
    let set = |name| env::var(name).ok().filter(|it| !it.trim().is_empty());
    set("VISUAL").or_else(|| set("EDITOR")).unwrap_or_else(|| "vi".to_owned())
}

/// Opens the text in a file with this name. Returns the text when the editor has ended, or why there
/// is none.
pub async fn edit(name: &str, text: &str) -> Result<String, String> {
    let unwritable = |error| format!("a temporary file cannot be written: {error}");
    let directory = PrivateDirectory::new().map_err(unwritable)?;
    let path = directory.0.join(name);
    write_private(&path, text.as_bytes()).map_err(unwritable)?;
    let editor = command();
    // The shell reads arguments and quotes in the command, as for git.
    let status = Command::new("sh")
        .arg("-c")
        .arg(format!("{editor} \"$@\""))
        .arg(&editor)
        .arg(&path)
        .kill_on_drop(true)
        .status()
        .await;
    match status {
        Ok(status) if status.success() => {}
        Ok(status) if matches!(status.code(), Some(126 | 127)) => {
            return Err(format!("`{editor}` cannot be run: set EDITOR to your editor"));
        }
        Ok(status) => return Err(format!("`{editor}` exited with {status}")),
        Err(error) => return Err(format!("`{editor}` cannot be run: {error}")),
    }
    fs::read_to_string(&path).map_err(|error| format!("the edited file cannot be read: {error}"))
}

fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(bytes)
}
