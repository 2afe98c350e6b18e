//! Passwords of contexts: where they come from, and asking for them.
//!
//! A password is kept in memory until the program ends, so that switching back to a cluster does not
//! ask again. It is never written to a file.

use client::{Failure, FailureKind};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::Wire;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::client_arguments::ClientArguments;
use crate::{config_dir, output};

/// How long a typed password may take to be checked. The terminal UI shows why a cluster does not
/// answer.
const CHECKED_WITHIN: Duration = Duration::from_secs(3);
const ATTEMPTS: usize = 3;
/// How long a command may take that runs without the terminal. Some ask the user in a window.
const COMMAND_WITHIN: Duration = Duration::from_secs(30);

/// Where a password comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub enum PasswordSource {
    /// It is asked for when the context is opened.
    #[default]
    Prompt,
    Variable(String),
    File(PathBuf),
    /// The first line that a command of the shell prints.
    Command(String),
}

impl FromStr for PasswordSource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text.split_once(':') {
            None if text == "prompt" => Self::Prompt,
            Some(("env", name)) if !name.is_empty() => Self::Variable(name.to_owned()),
            Some(("file", path)) if !path.is_empty() => Self::File(path.into()),
            Some(("command", line)) if !line.trim().is_empty() => Self::Command(line.to_owned()),
            // The text may be a password, so it is not repeated.
            _ => {
                return Err("a password comes from `prompt`, `env:VARIABLE`, `file:PATH` or \
                            `command:COMMAND`, and is not saved itself"
                    .to_owned());
            }
        })
    }
}

impl TryFrom<String> for PasswordSource {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<PasswordSource> for String {
    fn from(source: PasswordSource) -> Self {
        source.to_string()
    }
}

impl fmt::Display for PasswordSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prompt => f.write_str("prompt"),
            Self::Variable(name) => write!(f, "env:{name}"),
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Command(line) => write!(f, "command:{line}"),
        }
    }
}

impl PasswordSource {
    /// The password; `None` if it has to be asked for.
    pub fn read(&self) -> anyhow::Result<Option<String>> {
        let text = match self {
            Self::Prompt => return Ok(None),
            Self::Variable(name) => std::env::var(name)
                .with_context(|| format!("the variable {name} with the password is not set"))?,
            Self::File(path) => text::encoding::read_file(config_dir::in_home(path))
                .with_context(|| format!("cannot read the password from {}", path.display()))?,
            Self::Command(line) => output_of(line)?,
        };
        self.first_line(&text).map(Some)
    }

    /// The same without the terminal, and within a time limit. A command that has to ask the user on the
    /// terminal fails.
    pub async fn read_unasked(&self) -> anyhow::Result<Option<String>> {
        match self {
            Self::Command(line) => {
                let text = unasked_output_of(line, COMMAND_WITHIN).await?;
                self.first_line(&text).map(Some)
            }
            _ => self.read(),
        }
    }

    /// For a session that begins. A command that fails without the terminal is run again with it, because it
    /// may have to ask the user.
    pub async fn read_for_session(&self) -> anyhow::Result<Option<String>> {
        match self.read_unasked().await {
            Err(reason) if matches!(self, Self::Command(_)) => self.read().map_err(|_| reason),
            answer => answer,
        }
    }

    /// Files and commands end with a line break, which is not part of the password.
    fn first_line(&self, text: &str) -> anyhow::Result<String> {
        match text.lines().next() {
            Some(password) if !password.is_empty() => Ok(password.to_owned()),
            _ => bail!("{self} has no password"),
        }
    }
}

/// What a command prints. It can ask the user on the terminal.
fn output_of(line: &str) -> anyhow::Result<String> {
    tui::release_terminal();
    let mut command = Command::new("sh");
    command.args(["-c", line]).stdin(Stdio::inherit()).stderr(Stdio::inherit());
    let output = command.output().with_context(|| format!("cannot run {line:?}"))?;
    if !output.status.success() {
        bail!("{line:?} gives no password: {}", output.status);
    }
    String::from_utf8(output.stdout).with_context(|| format!("{line:?} does not print text"))
}

/// What a command prints that knows of no terminal, because the UI uses it. The error has what the command
/// says about its failure.
async fn unasked_output_of(line: &str, limit: Duration) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new("sh");
    command.args(["-c", line]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // In a group of its own, it cannot read the terminal, and ends with all that it has started.
    command.env_remove("GPG_TTY").process_group(0).kill_on_drop(true);
    let child = command.spawn().with_context(|| format!("cannot run {line:?}"))?;
    let group = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
    let Ok(output) = tokio::time::timeout(limit, child.wait_with_output()).await else {
        // Fails only if it has just ended.
        let _ = group.map(|group| killpg(group, Signal::SIGKILL));
        bail!("{line:?} gives no password within {} s", limit.as_secs());
    };
    let output = output.with_context(|| format!("cannot run {line:?}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        let reason = said.lines().map(str::trim).rfind(|line| !line.is_empty());
        bail!("{line:?} gives no password: {}", reason.unwrap_or(&output.status.to_string()));
    }
    String::from_utf8(output.stdout).with_context(|| format!("{line:?} does not print text"))
}

/// Passwords that were typed or read, by the user and the cluster they are for.
static TYPED: Mutex<BTreeMap<(String, String), String>> = Mutex::new(BTreeMap::new());

/// The password of this user on this cluster, if it was used before.
pub fn known(user: &str, cluster: &str) -> Option<String> {
    let typed = TYPED.lock().unwrap_or_else(PoisonError::into_inner);
    typed.get(&(user.to_owned(), cluster.to_owned())).cloned()
}

pub fn remember(user: &str, cluster: &str, password: &str) {
    let mut typed = TYPED.lock().unwrap_or_else(PoisonError::into_inner);
    typed.insert((user.to_owned(), cluster.to_owned()), password.to_owned());
}

/// Adds the password of the user if there is none, and asks for it if necessary. One that the cluster
/// refuses is asked for again.
pub async fn complete(
    client: &mut ClientArguments,
    cluster: &str,
    endpoints: &[String],
) -> anyhow::Result<()> {
    let Some(user) = client.user_without_password().map(str::to_owned) else { return Ok(()) };
    let mut before = known(&user, cluster);
    for _ in 0..ATTEMPTS {
        let password = match before.take() {
            Some(password) => password,
            None => ask(&user, cluster)?,
        };
        client.password = Some(password.clone());
        let refused = tokio::time::timeout(CHECKED_WITHIN, is_refused(client, endpoints)).await;
        if !password.is_empty() && !refused.unwrap_or(false) {
            remember(&user, cluster, &password);
            return Ok(());
        }
        output::print_error(&format!("{cluster} refuses this password"));
    }
    bail!("{cluster} refused {ATTEMPTS} passwords of {user}")
}

fn ask(user: &str, cluster: &str) -> anyhow::Result<String> {
    let question = format!("Password of {user} on {cluster}: ");
    let answer = tui::ask_password(&output::visible(&question)).with_context(|| {
        format!(
            "{user} needs a password, and there is no terminal to prompt for it: \
             set ETCDCTL_PASSWORD, or for a saved context its `password-from`"
        )
    })?;
    answer.context("no password was entered")
}

/// Whether a member refuses the password. One that cannot be reached does not.
async fn is_refused(client: &ClientArguments, endpoints: &[String]) -> bool {
    let Ok(credentials) = client.trust() else { return false };

    for channel in endpoints.iter().filter_map(|url| credentials.connector.channel(url).ok()) {
        match Wire::new(channel, credentials.session.clone()).ready().await {
            Ok(()) => return false,
            Err(status) if Failure::from(&status).kind == FailureKind::Login => return true,
            Err(_) => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_comes_from_where_it_is_said_to() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "from a file\n").unwrap();
        let read = |text: &str| text.parse::<PasswordSource>().unwrap().read();
        assert_eq!(read("prompt").unwrap(), None);
        let of_file = format!("file:{}", file.path().display());
        assert_eq!(read(&of_file).unwrap().as_deref(), Some("from a file"));
        assert_eq!(read("command:echo a:b; echo c").unwrap().as_deref(), Some("a:b"));
        for wrong in ["command:exit 3", "command:true", "file:/nowhere/x", "env:NO_SUCH_VARIABLE"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_command_without_a_terminal_has_a_time_limit_and_says_why_it_failed() {
        let read = async |line: &str| {
            let answer = unasked_output_of(line, Duration::from_millis(500)).await;
            answer.map_err(|error| error.to_string())
        };
        assert_eq!(read("echo secret").await, Ok("secret\n".to_owned()));
        let error = read("echo 'vault is sealed' >&2; exit 2").await.unwrap_err();
        assert!(error.ends_with("gives no password: vault is sealed"), "{error}");
        assert!(read("exit 3").await.unwrap_err().contains("exit status: 3"));
        let begin = std::time::Instant::now();
        let error = read("sleep 30; echo late").await.unwrap_err();
        assert!(error.contains("no password within"), "{error}");
        assert!(begin.elapsed() < Duration::from_secs(10), "it is not waited for");
    }

    #[test]
    fn a_source_is_written_as_it_is_read_and_a_password_is_not_repeated() {
        for text in ["prompt", "env:X", "file:/run/x", "command:pass show a:b"] {
            assert_eq!(text.parse::<PasswordSource>().unwrap().to_string(), text);
        }
        for wrong in ["hunter2", "env:", "file:", "command: ", "x:y"] {
            let error = wrong.parse::<PasswordSource>().unwrap_err();
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
