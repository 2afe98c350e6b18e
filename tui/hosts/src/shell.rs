//! Runs scripts on a host, in a utility pod, or on this machine.
//!
//! The command line is always the same. The script comes on standard input, so no login shell reads it,
//! and one that is cut off does not run. A script that has begun runs to its end without us.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Child;

use crate::kube::{self, Kubectl};
use crate::ssh::{Destination, Master};
use crate::{Claim, Error, Holder, Runs, Site, child};

const READ_AND_RUN: &str = r#"read -r s && eval "$s""#;
/// The functions that scripts use.
const FUNCTIONS: &str =
    concat!(include_str!("functions.sh"), include_str!("owners.sh"), include_str!("checks.sh"));
/// kubectl's last line if it was the command that failed.
const COMMAND_FAILED: &str = "command terminated with exit code";
/// ssh's exit code for its own failures.
const SSH_FAILED: i32 = 255;
/// The exit codes of `sole_holder`: another operator holds the lock, or only a script of one.
const LOCKED: [i32; 2] = [97, 98];

#[derive(Clone, Debug)]
pub enum Shell {
    /// With the rights of this user.
    Here,
    /// As root, if sudo needs no password.
    Ssh(Arc<Master>),
    /// In a utility pod, as the user of its member.
    Pod { kubectl: Kubectl, utility: String, member_runs: bool },
}

impl Shell {
    pub fn at(destination: Option<&Destination>) -> Result<Self, Error> {
        destination.map_or(Ok(Self::Here), |it| Master::of(it).map(Self::Ssh))
    }

    /// Where the files of a member are.
    pub fn of(site: &Site) -> Result<Self, Error> {
        match &site.runs {
            Some(Runs::Pod { kubectl, name, .. }) if site.has_shell() => {
                Ok(Self::in_utility_of(kubectl, name, site.process.is_some()))
            }
            Some(Runs::Pod { name, .. }) => {
                Err(Error::Refused(format!("{name} has no utility pod: begin the plan again")))
            }
            _ => Self::at(site.ssh.as_ref()),
        }
    }

    pub fn in_utility_of(flags: &[String], pod: &str, member_runs: bool) -> Self {
        Self::Pod {
            kubectl: Kubectl { flags: flags.to_vec() },
            utility: kube::manifests::utility_name(pod),
            member_runs,
        }
    }

    /// Starts a script. The rest of its standard input is the caller's, once the script has printed
    /// something: until then, `head` may read ahead.
    pub async fn spawn(&self, script: &str) -> Result<Child, Error> {
        self.spawn_marked(None, script).await
    }

    /// The same. With a label the script is a marker of the lock, and runs only if no other conflicts.
    pub async fn spawn_marked(&self, label: Option<&str>, script: &str) -> Result<Child, Error> {
        let mut own_functions = String::new();
        let mut command = match self {
            Self::Pod { kubectl, utility, member_runs } => {
                own_functions =
                    format!("{}member_runs={member_runs}", include_str!("kube/utility.sh"));
                kubectl.command(&[
                    "exec",
                    "--stdin",
                    utility,
                    "--container=files",
                    "--",
                    "sh",
                    "-c",
                    READ_AND_RUN,
                ])?
            }
            Self::Here => {
                os::require_linux("running a host's script on this machine")?;
                let mut shell = child::command("/bin/sh")?;
                shell.args(["-c", READ_AND_RUN]);
                shell
            }
            Self::Ssh(master) => {
                master.check().await?;
                let choose = r#"[ "$(id -u)" = 0 ] || sudo -n true </dev/null 2>/dev/null && [ "$(id -u)" -gt 0 ] && exec sudo -n sh -c "$0"; exec sh -c "$0""#;
                master.session(&format!("sh -c '{choose}' '{READ_AND_RUN}'"))?
            }
        };
        let started = command.stdin(Stdio::piped()).spawn();
        let mut child = started.map_err(|error| child::not_run("a shell", &error))?;
        let marker =
            label.map(|it| format!("exec sh -c '{READ_AND_RUN}' {}\n", text::shell::quote(it)));
        let (check, patience) =
            (label.map_or("", |_| "sole_holder"), crate::host_timeout().as_secs());
        // Without its last brace it is a syntax error. `read` would make a system call for each byte.
        let script =
            format!("{{\n{FUNCTIONS}{own_functions}\npatience={patience}\n{check}\n{script}\n}}");
        let line = format!(
            "{}s=$(head -c {}) && eval \"$s\"\n{script}",
            marker.unwrap_or_default(),
            script.len()
        );
        if let Some(input) = &mut child.stdin {
            // If it has ended already, its exit code says why.
            let _ = input.write_all(line.as_bytes()).await;
        }
        Ok(child)
    }

    /// Runs a script, and returns its output.
    pub async fn run(&self, script: &str) -> Result<Vec<u8>, Error> {
        self.run_with(None, script, None).await
    }

    /// The same, under a claim of the lock and with a file of this machine as its input.
    pub async fn run_with(
        &self,
        claim: Option<&Claim>,
        script: &str,
        file: Option<&Path>,
    ) -> Result<Vec<u8>, Error> {
        let unreadable =
            |file: &Path, error| Error::Refused(format!("cannot read {}: {error}", file.display()));
        let file = match file {
            Some(path) => {
                Some(tokio::fs::File::open(path).await.map_err(|it| unreadable(path, it))?)
            }
            None => None,
        };
        let label = claim.map(|claim| claim.label("script"));
        // What a login script prints comes before a zero. A file waits for one of its own.
        let zeros = "\\0".repeat(1 + usize::from(file.is_some()));
        let mut child =
            self.spawn_marked(label.as_deref(), &format!("printf '{zeros}'\n{script}")).await?;
        let input = child.stdin.take();
        if file.is_some() {
            await_zero(&mut child).await;
        }
        let feed = async {
            if let (Some(mut file), Some(mut input)) = (file, input) {
                // The script checks what has arrived.
                let _ = tokio::io::copy(&mut file, &mut input).await;
            }
        };
        tokio::join!(self.finish(child), feed).0
    }

    /// Waits for a script, and returns its output.
    pub async fn finish(&self, child: Child) -> Result<Vec<u8>, Error> {
        let output = child.wait_with_output().await;
        let mut output = output.map_err(|error| child::not_run("a shell", &error))?;
        if matches!(self, Self::Pod { .. }) && !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            match said.rsplit_once(COMMAND_FAILED) {
                Some((own, _)) => output.stderr = own.into(),
                None => return Err(kube::Failure::read(&output.stderr).into()),
            }
        }
        match self {
            _ if output.status.success() => {
                let start = output.stdout.iter().position(|byte| *byte == 0);
                Ok(output.stdout.split_off(start.map_or(0, |at| at + 1)))
            }
            Self::Ssh(master) if output.status.code().is_none_or(|code| code == SSH_FAILED) => {
                let said = format!("ssh {}: {}", master.destination, child::last_words(&output));
                Err(master.trouble().await.unwrap_or(Error::Route(said)))
            }
            _ if output.status.code().is_some_and(|code| LOCKED.contains(&code)) => {
                let is_finishing = output.status.code() == Some(LOCKED[1]);
                Err(Error::Locked(Holder { name: child::last_words(&output), is_finishing }))
            }
            _ => Err(Error::Failed(child::last_words(&output))),
        }
    }
}

/// Reads a script's output up to a zero; `None` if it has exited before.
pub async fn await_zero(child: &mut Child) -> Option<()> {
    let output = child.stdout.as_mut()?;
    while output.read_u8().await.ok()? != 0 {}
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_script_ends_at_its_first_failure_and_says_why() {
        let failed = Shell::Here.run("fail 'no such thing'; echo went on").await;
        assert_eq!(failed, Err(Error::Failed("no such thing".into())));
        assert!(Shell::Here.run("false; echo went on").await.is_err());
    }

    #[tokio::test]
    async fn a_file_follows_the_script_on_its_input() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes: Vec<u8> = (0..300_000u32).map(|it| it as u8).collect();
        std::fs::write(file.path(), &bytes).unwrap();
        assert_eq!(Shell::Here.run_with(None, "cat", Some(file.path())).await.unwrap(), bytes);
    }

    #[tokio::test]
    async fn a_process_with_another_start_time_is_not_the_same() {
        let pid = std::process::id();
        assert!(Shell::Here.run(&format!("same_process {pid} \"$(started {pid})\"")).await.is_ok());
        assert!(Shell::Here.run(&format!("same_process {pid} 1")).await.is_err());
    }
}
