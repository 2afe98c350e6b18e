//! Starts the user's commands on the cluster of a drill: the program, its load, checks, and steps `run`.
//!
//! Invariant: a command and all its children end when its [`Process`] is dropped.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use playground::client_proxies::CLIENT_VARIABLE;
use playground::user_program::{self, Daemons};
use playground::{Home, PlaygroundError, dirs, logs, process_tree, spec::ClusterSpec};

use super::judge::record::Ending;
use crate::workload::Clock;

/// Time limit of a check or a step.
const RUN_MAX: Duration = Duration::from_secs(60);
const LINES_SHOWN: usize = 6;
const LINE_WIDTH: usize = 200;

/// The variable with the name of the drill.
const DRILL_VARIABLE: &str = "ETCD_TUI_DRILL";

/// The `{free-port}` of each cluster and instance. Drills that run side by side never share one.
static PORTS: Mutex<BTreeMap<(String, String), u16>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Debug)]
pub struct Shell {
    /// The path of this program.
    pub own: PathBuf,
    pub home: Home,
    pub cluster: String,
    pub drill: String,
    pub template: Option<Template>,
}

/// A configuration file with placeholders. Each instance gets a copy, which is its `{config}`.
#[derive(Clone, Debug)]
pub struct Template {
    /// The copies have this name, since programs choose the format by its extension.
    pub name: OsString,
    pub text: String,
}

/// A command below its keeper.
pub struct Process(Child);

impl Shell {
    /// Where the commands have their directories and their output.
    pub fn directory(&self) -> PathBuf {
        self.home.cluster(&self.cluster).path().join("program")
    }

    fn log(&self, name: &str) -> PathBuf {
        self.directory().join(format!("{name}.log"))
    }

    fn free_port(&self, instance: &str) -> std::io::Result<u16> {
        let (mut ports, owner) = (PORTS.lock(), (self.cluster.clone(), instance.to_owned()));
        while !ports.contains_key(&owner) {
            let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
            if ports.values().all(|taken| *taken != port) {
                ports.insert(owner.clone(), port);
            }
        }
        Ok(ports[&owner])
    }

    /// Starts a command as the client `name`, with the placeholders of an instance.
    pub fn start(
        &self,
        name: &str,
        instance: &str,
        words: &[OsString],
    ) -> Result<Process, PlaygroundError> {
        let failed = |error: std::io::Error| {
            PlaygroundError::Refused(format!("cannot start the command: {error}"))
        };
        let spec = ClusterSpec::load(&self.home.cluster(&self.cluster).spec())?;
        let (directory, settings) =
            (self.directory().join(instance), self.directory().join(format!("{instance}.config")));
        dirs::create_dir(&directory)?;
        let (user, password) =
            spec.access.user.as_deref().and_then(|it| it.split_once(':')).unwrap_or_default();
        let config = self.template.as_ref().map(|it| (settings.join(&it.name), &it.text));
        let mut values = vec![
            ("{instance}", instance.to_owned()),
            ("{directory}", directory.display().to_string()),
            ("{free-port}", self.free_port(instance).map_err(failed)?.to_string()),
            ("{user}", user.to_owned()),
            ("{password}", password.to_owned()),
        ];
        values.extend(config.iter().map(|(path, _)| ("{config}", path.display().to_string())));
        let filled = |text: &str| {
            values.iter().fold(text.to_owned(), |text, (it, value)| fill(&text, it, value))
        };
        if let Some((path, text)) = config.filter(|(path, _)| !path.exists()) {
            dirs::create_dir(&settings)?;
            std::fs::write(path, filled(&user_program::fill(&self.home, &spec, text)))
                .map_err(failed)?;
        }
        let filled =
            |word: &OsString| word.to_str().map_or_else(|| word.clone(), |it| filled(it).into());
        let words: Vec<OsString> = words.iter().map(filled).collect();
        let mut command = user_program::command(&self.own, &self.home, &spec, &words, Daemons::End);
        let log = File::options().append(true).create(true).open(self.log(name)).map_err(failed)?;
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(failed)?).stderr(log);
        command.env(CLIENT_VARIABLE, name).env(DRILL_VARIABLE, &self.drill);
        // In a group of its own, Ctrl-C reaches the drill alone.
        command.process_group(0).spawn().map(Process).map_err(failed)
    }

    /// The same for a line of `sh`.
    pub fn start_line(
        &self,
        name: &str,
        instance: &str,
        line: &str,
    ) -> Result<Process, PlaygroundError> {
        self.start(name, instance, &["sh", "-c", line].map(OsString::from))
    }

    /// The last lines that a command has printed.
    pub fn output(&self, name: &str) -> Vec<String> {
        last_lines(&self.log(name), 0)
    }

    /// Runs a line of `sh`. Its last output is in the result, which is an error unless it exits with 0.
    pub async fn run(&self, line: &str, clock: &Clock) -> Result<String, String> {
        let (name, began) = ("check", Instant::now());
        let since = logs::size(&self.log(name));
        let mut process = self.start_line(name, "a", line).map_err(|it| it.to_string())?;
        let ended = loop {
            match process.status() {
                Some(status) => break Some(status),
                None if clock.is_over(began, RUN_MAX) => break None,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        let said = ended
            .map_or_else(|| format!("still running after {} s", RUN_MAX.as_secs()), how_it_ended);
        let said = [said]
            .into_iter()
            .chain(last_lines(&self.log(name), since))
            .collect::<Vec<_>>()
            .join("; ");
        if ended.is_some_and(|status| status.success()) { Ok(said) } else { Err(said) }
    }
}

/// Replaces a placeholder, but not a variable of the shell such as `${user}`.
fn fill(text: &str, placeholder: &str, value: &str) -> String {
    let variable = format!("${placeholder}");
    text.split(&variable)
        .map(|part| part.replace(placeholder, value))
        .collect::<Vec<_>>()
        .join(&variable)
}

fn last_lines(log: &Path, since: u64) -> Vec<String> {
    let lines = logs::tail(log, since, LINES_SHOWN).unwrap_or_default();
    lines
        .iter()
        .map(|line| text::fit(&text::printable(line), LINE_WIDTH).trim_end().to_owned())
        .collect()
}

pub fn ending(status: ExitStatus) -> Ending {
    Ending {
        how: how_it_ended(status),
        is_success: status.success(),
        cannot_run: cannot_run(status),
    }
}

/// The keeper reports a signal as a shell does.
fn how_it_ended(status: ExitStatus) -> String {
    status.code().map_or_else(|| status.to_string(), |code| format!("exit code {code}"))
}

/// Whether the command was not found or cannot be run, so that another attempt is useless.
pub fn cannot_run(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127))
}

impl Process {
    /// `None` while it runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// The command and its children.
    pub fn pids(&mut self) -> Vec<u32> {
        if self.status().is_some() { Vec::new() } else { process_tree::descendants(self.0.id()) }
    }

    /// Sends a signal to the command and its children. They may just have ended.
    pub fn signal(&mut self, signal: Signal) {
        for pid in self.pids() {
            let _ = kill(Pid::from_raw(pid.cast_signed()), signal);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The keeper may not have started the command yet. It ends when all its children have.
        while self.0.try_wait().is_ok_and(|status| status.is_none()) {
            self.signal(Signal::SIGKILL);
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_of_the_shell_is_no_placeholder() {
        assert_eq!(fill("{user} ${user} x{user}", "{user}", "app"), "app ${user} xapp");
    }
}
