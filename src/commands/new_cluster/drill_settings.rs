//! The options of `drill run` that can also stand in the table `[drill]` of `etcd-tui.toml`.
//!
//! Invariant: an option has the same name and limits in both places, and the command line comes first.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use drills::format::program::INSTANCES_MAX;
use serde::{Deserialize, Deserializer, de::Error as _};

const JOBS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Suite {
    /// Nine short faults that a program which uses etcd must survive
    Client,
    /// These, and faults that last: a hung member, a silent connection, a long outage
    ClientFull,
}

#[derive(Clone, Debug, Default, PartialEq, Args, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DrillSettings {
    /// Run all drills of a suite
    #[arg(long, conflicts_with_all = ["drills", "all", "cluster", "context"])]
    pub suite: Option<Suite>,
    /// Leave these drills out
    #[arg(long, value_name = "DRILL,…", value_delimiter = ',')]
    pub skip: Vec<String>,
    /// These drills must apply to your program: they wait longer, and are UNKNOWN instead of SKIPPED
    #[arg(long, value_name = "DRILL,…", value_delimiter = ',')]
    pub require: Vec<String>,
    /// A shell command that exits with 0 once your program is ready; it is repeated until then
    #[arg(long, value_name = "COMMAND")]
    pub ready: Option<String>,
    /// A shell command that sends load to your program; it is repeated whenever it exits
    #[arg(long, value_name = "COMMAND")]
    pub load: Option<String>,
    /// A shell command that must exit with 0 after each drill
    #[arg(long, value_name = "COMMAND", conflicts_with = "context")]
    pub check: Option<String>,
    /// A configuration file with placeholders; your program gets the path of a filled copy as {config}
    #[arg(long, value_name = "FILE")]
    pub template: Option<PathBuf>,
    /// Instances of your program, named a, b, … [default: 1]
    #[arg(long, value_name = "N", value_parser = up_to::<INSTANCES_MAX>)]
    #[serde(deserialize_with = "number::<_, INSTANCES_MAX>")]
    pub instances: Option<usize>,
    /// Restart your program when it exits, as a service manager does
    #[arg(long)]
    pub restart: bool,
    /// How long your program may take to recover; all waits for it change in proportion [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = patience)]
    #[serde(deserialize_with = "duration")]
    pub patience: Option<Duration>,
    /// Run this many drills at once, each on a cluster of its own [default: 1]
    #[arg(short, long, value_name = "N", conflicts_with_all = ["cluster", "context"], value_parser = up_to::<JOBS_MAX>)]
    #[serde(deserialize_with = "number::<_, JOBS_MAX>")]
    pub jobs: Option<usize>,
    /// Your program. It gets the variables of run, and placeholders in its arguments: {endpoints},
    /// {host-ports}, {endpoints-json}, {host-ports-json}, {first-endpoint}, {first-host}, {first-port},
    /// {user}, {password}, {ca-file}, {cert-file}, {key-file}, {instance}, {directory}, {free-port}
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "context")]
    #[serde(deserialize_with = "words")]
    pub command: Vec<OsString>,
}

impl DrillSettings {
    /// These settings, and those of the file where they have none.
    pub fn or(self, file: Self) -> Self {
        fn list<T>(typed: Vec<T>, of_file: Vec<T>) -> Vec<T> {
            if typed.is_empty() { of_file } else { typed }
        }
        let without = |names: Vec<String>, typed: &[String]| {
            names.into_iter().filter(|it| !typed.contains(it)).collect()
        };
        let (skip, require) =
            (without(file.skip, &self.require), without(file.require, &self.skip));
        Self {
            suite: self.suite.or(file.suite),
            skip: list(self.skip, skip),
            require: list(self.require, require),
            ready: self.ready.or(file.ready),
            load: self.load.or(file.load),
            check: self.check.or(file.check),
            template: self.template.or(file.template),
            instances: self.instances.or(file.instances),
            restart: self.restart || file.restart,
            patience: self.patience.or(file.patience),
            jobs: self.jobs.or(file.jobs),
            command: list(self.command, file.command),
        }
    }

    /// Whether they run a command, or decide what one reads.
    pub fn start_something(&self) -> bool {
        !self.command.is_empty()
            || self.template.is_some()
            || [&self.ready, &self.load, &self.check].iter().any(|it| it.is_some())
    }

    /// The arguments that have a meaning only with a program, except `--require`.
    pub fn program_arguments(&self) -> Vec<String> {
        let options = [
            ("ready", self.ready.clone()),
            ("load", self.load.clone()),
            ("template", self.template.as_ref().map(|it| it.display().to_string())),
            ("instances", self.instances.map(|it| it.to_string())),
            ("patience", self.patience.map(|it| format!("{}ms", it.as_millis()))),
        ];
        let options =
            options.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
        options.chain(self.restart.then(|| "--restart".to_owned())).collect()
    }
}

fn up_to<const MAX: usize>(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|it| (1..=MAX).contains(it))
        .ok_or_else(|| format!("write a number from 1 to {MAX}"))
}

fn patience(text: &str) -> Result<Duration, String> {
    let time = text::parse::duration(text).map_err(|error| error.to_string())?;
    let is_possible = (1..=600).contains(&time.as_secs());
    is_possible.then_some(time).ok_or_else(|| "write a time from 1s to 10m".to_owned())
}

fn number<'de, D: Deserializer<'de>, const MAX: usize>(
    source: D,
) -> Result<Option<usize>, D::Error> {
    up_to::<MAX>(&toml::Value::deserialize(source)?.as_integer().unwrap_or(0).to_string())
        .map(Some)
        .map_err(D::Error::custom)
}

fn duration<'de, D: Deserializer<'de>>(source: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(source)
        .map_err(|_| D::Error::custom("write a time in quotes, such as \"30s\""))?;
    patience(&text).map(Some).map_err(D::Error::custom)
}

fn words<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<OsString>, D::Error> {
    let wrong = |_| {
        D::Error::custom("write the command as a list, such as [\"./service\", \"{endpoints}\"]")
    };
    Ok(Vec::<String>::deserialize(source).map_err(wrong)?.into_iter().map(Into::into).collect())
}
