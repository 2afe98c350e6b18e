//! `check`: checks clusters once, with the output and the exit codes of a monitoring plugin.

use std::process::ExitCode;

use clap::Args;
use clap::builder::PossibleValuesParser;
use futures::future::join_all;
use operations::checks::{self, CHECKS, Finding, Survey, Verdict};
use operations::diagnosis::Fault;
use playground::launch;
use serde::Serialize;
use text::order::Order as _;

use super::next_step::{self, NextStep};
use super::target::{Found, POLL_EVERY, Target};
use crate::contexts::{self, Contexts, RouteDown};
use crate::output::{self, Meter};
use crate::{local_control, state_dir};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN; of several clusters, the worst."
)]
pub struct Check {
    /// Saved contexts, local clusters, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub names: Vec<String>,
    /// Check all saved contexts and all local clusters that run
    #[arg(long, conflicts_with_all = ["names", "cluster", "context"])]
    pub all: bool,
    /// Also warn if this backup store is old, broken, or of another cluster
    #[arg(long, value_name = "DIR|s3://…", conflicts_with = "all")]
    pub backup: Option<std::path::PathBuf>,
    /// Age above which it is old [default: 5m for a continuous backup, otherwise 25h]
    #[arg(long, value_name = "DURATION", requires = "backup", value_parser = text::parse::duration)]
    pub backup_age: Option<std::time::Duration>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub scope: Scope,
    #[command(flatten)]
    pub target: Target,
}

/// What `check` and `report` ask.
#[derive(Debug, Args)]
pub struct Scope {
    /// Checks to leave out; hashes reads the whole database of each member, and hosts logs in to each host
    #[arg(long, value_name = "CHECK,…", value_delimiter = ',', value_parser = PossibleValuesParser::new(&CHECKS[1..]))]
    pub skip: Vec<String>,
    /// Where members serve /metrics, if not at their client URLs (their --listen-metrics-urls)
    #[arg(long, value_name = "URL,URL…", value_delimiter = ',')]
    pub metrics_urls: Vec<String>,
}

/// One cluster in `check --json`. Scripts read its fields, so they keep their names and meaning.
#[derive(Serialize)]
pub struct Checked {
    pub cluster: String,
    pub status: Verdict,
    pub findings: Vec<Finding>,
    /// What to do now, and what is known to be left after that.
    next: Option<NextStep>,
    later: Vec<NextStep>,
    notes: Vec<String>,
}

impl Scope {
    pub async fn examine(&self, mut found: Found) -> (Checked, Survey) {
        let wants = |check: &str| !self.skip.iter().any(|it| it == check);
        found.credentials.metrics_urls.clone_from(&self.metrics_urls);
        if let Some(connection) = &mut found.connection {
            connection.credentials.metrics_urls.clone_from(&self.metrics_urls);
        }
        let connection = found.connection.as_ref().filter(|_| wants("hosts"));
        let remote = connection.and_then(|connection| connection.supervise(POLL_EVERY));
        // Also of a local cluster: what its supervisor has said is old when an election ends.
        let mut observer =
            remote.as_ref().map_or_else(|| found.observer(), |remote| remote.observer());
        let mut context = match &remote {
            Some(remote) => remote.context.clone(),
            None => contexts::cluster_session(found.known_as(), observer.pool.clone()),
        };
        if found.view.is_some() {
            if let Ok(home) = state_dir::open()
                && let Ok(control) = local_control::start(&home, &found.title, Vec::new()).await
            {
                observer.control_by(control.clone(), &found.title);
                context.means.control = Some(control);
            }
        } else if remote.is_none() && !contexts::is_name(&found.title) {
            // Nothing is remembered of bare URLs, which may be those of a tunnel.
            context.means.state_directory = None;
        }
        let is_saved = found.view.is_none() && contexts::is_name(&found.title);
        let survey = checks::survey(observer, &context, remote.as_deref(), is_saved, wants).await;
        if found.view.is_none() {
            context.remember(
                &survey.cluster,
                is_saved && survey.examination.rivals.is_empty() && survey.doubt.is_none(),
            );
        }
        let mut steps = next_step::all(&survey.faults, &found.naming).into_iter();
        let checked = Checked::new(found.title, checks::findings(&survey, wants));
        (
            Checked {
                next: steps.next(),
                later: steps.collect(),
                notes: survey.notes.clone(),
                ..checked
            },
            survey,
        )
    }
}

impl Checked {
    fn new(cluster: String, findings: Vec<Finding>) -> Self {
        let status = findings.iter().map(|it| it.status).max().unwrap_or(Verdict::Unknown);
        Self { cluster, status, findings, next: None, later: Vec::new(), notes: Vec::new() }
    }

    /// Of a cluster that could not be asked.
    fn unknown(cluster: &str, error: &anyhow::Error) -> Self {
        let finding =
            Finding { check: CHECKS[0], status: Verdict::Unknown, text: output::sentence(error) };
        let mut checked = Self::new(cluster.to_owned(), vec![finding]);
        if let Some(down) = error.downcast_ref::<RouteDown>() {
            checked.next = Some(NextStep::of(&Fault::without_route(down.to_string()), &[]));
        }
        checked
    }

    /// The first of the worst findings.
    pub fn summary(&self) -> &str {
        self.findings.iter().find(|it| it.status == self.status).map_or("", |it| &it.text)
    }

    /// Monitoring shows the first line.
    fn text(&self) -> String {
        let row = |it: &Finding| {
            vec![format!("  {}", it.status.label()), it.check.to_owned(), it.text.clone()]
        };
        let rows: Vec<Vec<String>> = self.findings.iter().map(row).collect();
        let mut lines: Vec<String> =
            self.notes.iter().map(|note| format!("Note:  {note}.")).collect();
        lines.extend(next_step::lines(&[self.next.as_slice(), &self.later].concat()));
        let advice: String = lines.iter().map(|line| format!("{line}\n")).collect();
        format!(
            "{} {}: {}\n{}{advice}",
            self.status.label(),
            self.cluster,
            self.summary(),
            text::table(&rows)
        )
    }
}

pub async fn run(arguments: &Check) -> anyhow::Result<ExitCode> {
    let mut meter = Meter::default();
    let clusters =
        clusters(arguments).await.unwrap_or_else(|error| vec![("all".to_owned(), Err(error))]);
    meter.print("querying the members …");
    let check = async |(name, found): (String, anyhow::Result<Found>)| match found {
        Ok(found) => {
            let (checked, survey) = arguments.scope.examine(found.clone()).await;
            let id = survey.cluster.answers().next().map(|status| status.cluster_id);
            (checked, id.map(|id| (found, id)))
        }
        Err(error) => (Checked::unknown(&name, &error), None),
    };
    let mut checked = Vec::new();
    for (mut one, responding) in join_all(clusters.into_iter().map(check)).await {
        if let Some(place) = &arguments.backup {
            let is_confirmed = arguments.target.route.same_cluster;
            let finding =
                super::backup_to::finding(place, arguments.backup_age, responding, is_confirmed)
                    .await;
            one.status = one.status.max(finding.status);
            one.findings.push(finding);
        }
        checked.push(one);
    }
    drop(meter);
    checked.order_by_key(|it| std::cmp::Reverse(it.status));
    let status = checked.first().map_or(Verdict::Unknown, |it| it.status);
    let next = checked.first().and_then(|worst| worst.next.as_ref());
    match arguments.json {
        true => output::print_json(
            &serde_json::json!({ "status": status, "next": next, "clusters": checked }),
        )?,
        false => output::print(&checked.iter().map(Checked::text).collect::<String>())?,
    }
    Ok(ExitCode::from(status.exit_code()))
}

/// One after the other, because each may ask for a password.
async fn clusters(arguments: &Check) -> anyhow::Result<Vec<(String, anyhow::Result<Found>)>> {
    let Check { names, all, target, .. } = arguments;
    let mut found = Vec::new();
    for name in names {
        found.push((name.clone(), target.find(Some(name)).await));
    }
    if *all {
        for name in Contexts::open()?.names()? {
            found.push((name.clone(), target.saved(&name).await));
        }
        let local = launch::list(&state_dir::open()?).await?;
        for name in local.into_iter().filter(|it| it.health.is_some()).map(|it| it.cluster) {
            found.push((name.clone(), target.local(&name).await));
        }
        anyhow::ensure!(!found.is_empty(), "no context is saved, and no local cluster runs");
    } else if names.is_empty() {
        let name = target.cluster.clone().or(target.context.clone());
        found.push((name.unwrap_or_else(|| "etcd".to_owned()), target.find(None).await));
    }
    Ok(found)
}
