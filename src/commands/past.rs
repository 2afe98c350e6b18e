//! `check --since` and `check --logs`: what has happened, from the logs of the members.
//!
//! Invariant: the past changes no exit code.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use operations::assessment::Severity;
use operations::episodes::sources::{self, Source, Wanted};
use operations::episodes::{Past, TimeZone};
use operations::time::unix_ms;
use playground::launch;
use protocol::ClusterView;

use super::target::{Found, POLL_EVERY, is_local};
use crate::output::{self, Meter};
use crate::{log_files, state_dir};

const NO_ROUTE: &str = "logs cannot be read through the endpoints: reach the hosts with --ssh or --kube, or save the logs and use --logs";

#[derive(Debug, Args)]
pub struct PastArguments {
    /// Also list what the members have logged in this period, such as 12h
    #[arg(long, value_name = "DURATION", value_parser = text::parse::duration)]
    pub since: Option<Duration>,
    /// The same for saved logs: one file for each member, or - for stdin
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["names", "all", "cluster", "context", "backup"])]
    pub logs: Vec<PathBuf>,
}

impl PastArguments {
    fn since_ms(&self) -> Option<u64> {
        self.since.map(|period| unix_ms().saturating_sub(period.as_millis() as u64))
    }

    /// `None` unless it was asked for. `found` is missing if the cluster could not be reached.
    pub async fn of_cluster(&self, name: &str, found: Option<&Found>) -> Option<Past> {
        let since_ms = self.since_ms()?;
        let sources = match sources_of(name, found).await {
            Ok(sources) => sources,
            Err(why) => return Some(Past::unreadable(since_ms, why.to_owned())),
        };
        let mut meter = Meter::default();
        meter.print(&format!("reading the logs of {name} …"));
        let wanted = Wanted { period: since_ms..=u64::MAX, keeps_lines: false };
        let logs = sources::read(sources, wanted).await.into_iter().map(|(log, _)| log);
        Some(Past::of(&Vec::from_iter(logs), Some(since_ms)))
    }

    /// `check --logs`.
    pub fn of_files(&self, as_json: bool) -> anyhow::Result<ExitCode> {
        let since_ms = self.since_ms();
        let past = match log_files::read(&self.logs, since_ms.unwrap_or(0)) {
            Ok(logs) => Past::of(&logs, since_ms),
            Err(error) => {
                let why = output::sentence(&error.into());
                output::print_error(&format!("error: {why}"));
                if as_json {
                    let past = Past { error: Some(why), ..Past::default() };
                    output::print_json(&serde_json::json!({ "past": past }))?;
                }
                return Ok(ExitCode::from(Severity::Unknown.exit_code()));
            }
        };
        if as_json {
            output::print_json(&Document { past: &past })?;
        } else {
            output::print(&text(&past))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// What `check --logs --json` prints.
#[derive(serde::Serialize)]
struct Document<'a> {
    past: &'a Past,
}

pub fn text(past: &Past) -> String {
    past.lines(&TimeZone::system(), unix_ms()).iter().map(|line| format!("{line}\n")).collect()
}

async fn sources_of(name: &str, found: Option<&Found>) -> Result<Vec<Source>, &'static str> {
    let Some(found) = found else {
        return stopped_cluster(name)
            .await
            .map(|view| files_of(&view))
            .ok_or("the cluster was not reached");
    };
    if let Some(view) = &found.view {
        return Ok(files_of(view));
    }
    let fleet = found.connection.as_ref().and_then(|it| it.fleet.as_ref()).ok_or(NO_ROUTE)?;
    let sources = Source::of_fleet(fleet);
    if !sources.is_empty() && sources.iter().all(Source::is_located) {
        return Ok(sources);
    }
    // The check of the present does not wait long for the hosts, and may have skipped them.
    let _remote = found.supervisor(POLL_EVERY).await;
    Some(Source::of_fleet(fleet)).filter(|it| !it.is_empty()).ok_or("the members are not known")
}

async fn stopped_cluster(name: &str) -> Option<ClusterView> {
    let home = state_dir::open().ok().filter(|_| is_local(name))?;
    launch::view(&home, name).await.ok()
}

fn files_of(view: &ClusterView) -> Vec<Source> {
    let source = |node: &protocol::NodeView| Source::Local {
        name: node.name.clone(),
        path: node.log_path.clone().into(),
    };
    view.nodes.iter().map(source).collect()
}
