//! The processes of the user's program. They are the clients `a`, `b`, and so on. Each may have a load.
//!
//! Invariant: an instance that has ended is either one that the drill has crashed, or it is
//! reported, or it is started again.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::judge::record::Exit;
use super::shell::{Process, Shell, cannot_run, ending};
use super::{Objection, ProgramOptions};
use crate::applications::run::ClientAction;
use crate::workload::Clock;

/// An instance is started at most this often.
const RESTART_EVERY: Duration = Duration::from_secs(1);
/// Interval between two searches for new processes, whose waits the clock then measures.
const COUNT_EVERY: Duration = Duration::from_millis(500);

/// A load that has exited is started again, at most this often.
const LOAD_EVERY: Duration = Duration::from_millis(250);

pub struct Instances {
    shell: Shell,
    /// The line of `sh` that sends load, while it is meant to run.
    pub load: Option<String>,
    command: Vec<OsString>,
    restarts: bool,
    all: Vec<Instance>,
    counted: Option<Instant>,
}

struct Instance {
    name: String,
    /// `None` if it is meant to be down.
    process: Option<Process>,
    started: Instant,
    /// Whether it may end, because it has lost its leadership.
    may_end: bool,
    load: Option<(Process, Instant)>,
}

impl Instances {
    pub fn start(shell: Shell, options: &ProgramOptions) -> Result<Self, Objection> {
        // It is left over from an earlier drill on a cluster of the user, or does not exist.
        let _ = std::fs::remove_dir_all(shell.directory());
        let instance = |letter: char| Instance {
            name: letter.into(),
            process: None,
            started: Instant::now(),
            may_end: false,
            load: None,
        };
        let all = ('a'..).take(options.instances).map(instance).collect();
        let (command, restarts) = (options.command.clone(), options.restart);
        let mut instances = Self { shell, load: None, command, restarts, all, counted: None };
        instances.act(ClientAction::Start, "all")?;
        Ok(instances)
    }

    pub fn has(&self, name: &str) -> bool {
        self.all.iter().any(|it| it.name == name)
    }

    pub fn act(&mut self, action: ClientAction, names: &str) -> Result<String, Objection> {
        if let Some(name) = names.split(',').find(|name| names != "all" && !self.has(name)) {
            let why = format!("the program has no instance {name}: --instances starts more");
            return Err(Objection::Skip(why));
        }
        let mut done = Vec::new();
        for it in self
            .all
            .iter_mut()
            .filter(|it| names == "all" || names.split(',').any(|name| name == it.name))
        {
            match (action, &mut it.process) {
                (ClientAction::Pause, Some(process)) => process.signal(Signal::SIGSTOP),
                (ClientAction::Resume, Some(process)) => process.signal(Signal::SIGCONT),
                (ClientAction::Crash, _) => it.process = None,
                (ClientAction::Start, None) => {
                    it.process = Some(self.shell.start(&it.name, &it.name, &self.command)?);
                    (it.started, it.may_end) = (Instant::now(), false);
                }
                _ => continue,
            }
            done.push(it.name.as_str());
        }
        let word = match action {
            ClientAction::Pause => "paused",
            ClientAction::Resume => "resumed",
            ClientAction::Crash => "killed",
            ClientAction::Start => "started",
        };
        Ok(format!(
            "{word} {}",
            if done.is_empty() { "no instance".to_owned() } else { done.join(", ") }
        ))
    }

    /// Starts what has ended, if that was asked for, and lets the clock watch all processes.
    pub fn tend(&mut self, clock: &Clock) -> Result<(), Objection> {
        let counts = self.counted.is_none_or(|then| then.elapsed() >= COUNT_EVERY);
        for it in &mut self.all {
            if it.load.as_mut().and_then(|it| it.0.status()).is_some_and(cannot_run) {
                let output = self.shell.output("load").pop().unwrap_or_default();
                return Err(Objection::Broken(format!("--load cannot be run: {output}")));
            }
            if let Some(line) = &self.load
                && it.load.as_mut().is_none_or(|(load, began)| {
                    load.status().is_some() && began.elapsed() >= LOAD_EVERY
                })
            {
                it.load = Some((self.shell.start_line("load", &it.name, line)?, Instant::now()));
            }
            let Some(process) = &mut it.process else { continue };
            if self.restarts && process.status().is_some() && it.started.elapsed() >= RESTART_EVERY
            {
                (*process, it.started) =
                    (self.shell.start(&it.name, &it.name, &self.command)?, Instant::now());
            }
            if counts {
                process.pids().into_iter().for_each(|pid| clock.watch(pid));
                self.counted = Some(Instant::now());
            }
        }
        Ok(())
    }

    pub fn names(&self) -> Vec<String> {
        self.all.iter().map(|it| it.name.clone()).collect()
    }

    pub fn is_loaded(&mut self) -> bool {
        self.all.iter_mut().filter_map(|it| it.load.as_mut()).any(|it| it.0.status().is_none())
    }

    pub fn kill_load(&mut self) {
        self.load = None;
        self.all.iter_mut().for_each(|it| it.load = None);
    }

    /// Undoes pauses and crashes, and starts a former leader that has exited. True if one was started.
    pub fn revive(&mut self) -> Result<bool, Objection> {
        for it in self.all.iter_mut().filter(|it| it.may_end) {
            it.process.take_if(|process| process.status().is_some());
        }
        let any_is_down = self.all.iter().any(|it| it.process.is_none());
        self.act(ClientAction::Resume, "all")?;
        self.act(ClientAction::Start, "all").map(|_| any_is_down)
    }

    pub fn allow_end(&mut self, name: &str) {
        self.all.iter_mut().filter(|it| it.name == name).for_each(|it| it.may_end = true);
    }

    /// The instances that have ended by themselves.
    pub fn exits(&mut self) -> Vec<Exit> {
        let exit = |instance: &mut Instance| {
            let ending = ending(instance.process.as_mut()?.status()?);
            Some(Exit { instance: instance.name.clone(), ending, was_deposed: instance.may_end })
        };
        self.all.iter_mut().filter_map(exit).collect()
    }

    pub fn any_runs(&mut self) -> bool {
        self.all.iter_mut().filter_map(|it| it.process.as_mut()).any(|it| it.status().is_none())
    }

    pub fn terminate(&mut self) {
        self.restarts = false;
        self.kill_load();
        for process in self.all.iter_mut().filter_map(|it| it.process.as_mut()) {
            process.signal(Signal::SIGTERM);
            process.signal(Signal::SIGCONT);
        }
    }

    pub fn kill(&mut self) {
        self.all.iter_mut().for_each(|it| it.process = None);
    }

    pub fn output(&self) -> Vec<String> {
        let lines = |it: &Instance| {
            let name = if self.all.len() > 1 { format!("{}: ", it.name) } else { String::new() };
            self.shell.output(&it.name).into_iter().map(move |line| format!("{name}{line}"))
        };
        self.all.iter().flat_map(lines).collect()
    }
}
