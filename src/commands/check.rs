//! `check`: checks clusters once, with the output and the exit codes of a monitoring plugin.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use futures::future::join_all;
use operations::assessment::{Assessment, Cause, Fault, Finding, Severity, assess};
use operations::cluster::Cluster;
use operations::episodes::Past;
use operations::inventory::{Check as Subject, Depth, Inventory};
use operations::survey::survey;
use playground::launch;
use serde::Serialize;
use text::order::Order as _;

use super::next_step::{self, NextStep};
use super::past::{self, PastArguments};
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
    pub backup_age: Option<Duration>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub past: PastArguments,
    #[command(flatten)]
    pub scope: Scope,
    #[command(flatten)]
    pub target: Target,
}

/// What `check` and `report` ask.
#[derive(Debug, Default, Args)]
pub struct Scope {
    /// Checks to leave out; hosts logs in to each host
    #[arg(long, value_name = "CHECK,…", value_delimiter = ',', value_parser = PossibleValuesParser::new(Subject::SKIPPABLE.map(Subject::name)))]
    pub skip: Vec<String>,
    /// Hash all data of large databases too, which holds up writes
    #[arg(long)]
    pub hashes: bool,
    /// Time requests for this long [default: 2s, and 10s more if they suffer]
    #[arg(long = "for", value_name = "DURATION", value_parser = period)]
    pub period: Option<Duration>,
    /// Where members serve /metrics, if not at their client URLs (their --listen-metrics-urls)
    #[arg(long, value_name = "URL,URL…", value_delimiter = ',')]
    pub metrics_urls: Vec<String>,
}

fn period(text: &str) -> anyhow::Result<Duration> {
    let period = text::parse::duration(text)?;
    anyhow::ensure!(
        (Duration::from_secs(2)..=Duration::from_secs(600)).contains(&period),
        "give 2s to 10m"
    );
    Ok(period)
}

/// One cluster in `check --json`. Scripts read its fields, so they keep their names and meaning.
#[derive(Serialize)]
pub struct Checked {
    pub cluster: String,
    pub status: Severity,
    pub findings: Vec<Finding>,
    /// What to do now, and what is known to be left after that.
    next: Option<NextStep>,
    later: Vec<NextStep>,
    notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    past: Option<Past>,
    #[serde(skip)]
    pub headline: String,
}

impl Scope {
    pub async fn examine(&self, mut found: Found) -> (Cluster, Inventory) {
        let skipped = Vec::from_iter(
            Subject::SKIPPABLE
                .into_iter()
                .filter(|check| self.skip.iter().any(|name| name == check.name())),
        );
        found.credentials.metrics_urls.clone_from(&self.metrics_urls);
        if let Some(connection) = &mut found.connection {
            connection.credentials.metrics_urls.clone_from(&self.metrics_urls);
        }
        let connection = found.connection.as_ref().filter(|_| !skipped.contains(&Subject::Hosts));
        let remote = connection.and_then(|connection| connection.supervise(POLL_EVERY));
        // Also of a local cluster: what its supervisor has said is old when an election ends.
        let mut observer =
            remote.as_ref().map_or_else(|| found.observer(), |remote| remote.observer());
        let mut context = match &remote {
            Some(remote) => remote.context.clone(),
            None => contexts::cluster_session(found.known_as(), observer.pool.clone()),
        };
        if found.view.is_some()
            && let Ok(home) = state_dir::open()
            && let Ok(control) = local_control::start(&home, &found.title, Vec::new()).await
        {
            observer.control_by(control.clone(), &found.title);
            context.means.control = Some(control);
        }
        let meter = std::sync::Mutex::new(Meter::default());
        context.means.measure_for = self.period;
        context.means.show_progress = Some(Arc::new(move |line| {
            if let Ok(mut meter) = meter.lock() {
                meter.print(line);
            }
        }));
        let depth = if self.hashes { Depth::Scan } else { Depth::Full };
        survey(observer, &context, remote.as_deref(), depth, skipped).await
    }
}

/// Of a cluster that could not be asked.
fn unasked(name: &str, error: &anyhow::Error) -> Assessment {
    let fault = match error.downcast_ref::<RouteDown>() {
        Some(_) => {
            let context =
                Contexts::open().and_then(|contexts| contexts.load(name)).unwrap_or_default();
            Fault::without_route(output::sentence(error), context.backup_store())
        }
        None => Cause::NotChecked.by_hand(
            &[],
            output::sentence(error),
            "correct that, and check again",
            None,
        ),
    };
    let mut assessment = Assessment::default();
    assessment.add(Subject::Quorum.with_fault(Severity::Unknown, fault));
    assessment
}

impl Checked {
    /// `naming` are the flags that name the cluster.
    pub fn new(cluster: String, assessment: Assessment, naming: &[String]) -> Self {
        let mut steps = next_step::all(&assessment.faults, naming).into_iter();
        Self {
            cluster,
            status: assessment.status(),
            headline: assessment.headline().to_owned(),
            findings: assessment.findings,
            next: steps.next(),
            later: steps.collect(),
            notes: assessment.notes,
            past: None,
        }
    }

    pub fn steps(&self) -> Vec<String> {
        next_step::lines(&[self.next.as_slice(), &self.later].concat())
    }

    /// Monitoring shows the first line.
    fn text(&self) -> String {
        let row = |it: &Finding| {
            vec![format!("  {}", it.severity.label()), it.check.name().to_owned(), it.text.clone()]
        };
        let rows: Vec<Vec<String>> = self.findings.iter().map(row).collect();
        let mut lines: Vec<String> =
            self.notes.iter().map(|note| format!("Note:  {note}.")).collect();
        lines.extend(self.steps());
        let advice: String = lines.iter().map(|line| format!("{line}\n")).collect();
        let past = self.past.as_ref().map(past::text).unwrap_or_default();
        format!(
            "{} {}: {}\n{}{advice}{past}",
            self.status.label(),
            self.cluster,
            self.headline,
            text::table(&rows)
        )
    }
}

pub async fn run(arguments: &Check) -> anyhow::Result<ExitCode> {
    if !arguments.past.logs.is_empty() {
        return arguments.past.of_files(arguments.json);
    }
    let mut meter = Meter::default();
    let clusters =
        clusters(arguments).await.unwrap_or_else(|error| vec![("all".to_owned(), Err(error))]);
    meter.print("querying the members …");
    let check = async |(name, found): (String, anyhow::Result<Found>)| match found {
        Ok(found) => {
            let (cluster, inventory) = arguments.scope.examine(found.clone()).await;
            let id = cluster.answers().next().map(|status| status.cluster_id);
            (found.title.clone(), assess(&inventory), Some(found), id)
        }
        Err(error) => (name.clone(), unasked(&name, &error), None, None),
    };
    let mut checked = Vec::new();
    for (name, mut assessment, found, id) in join_all(clusters.into_iter().map(check)).await {
        if let Some(place) = &arguments.backup {
            let is_confirmed = arguments.target.route.same_cluster;
            assessment.add(
                super::backup_to::finding(
                    place,
                    arguments.backup_age,
                    found.clone().zip(id),
                    is_confirmed,
                )
                .await,
            );
        }
        let past = arguments.past.of_cluster(&name, found.as_ref()).await;
        let naming = found.map(|found| found.naming).unwrap_or_default();
        checked.push(Checked { past, ..Checked::new(name, assessment, &naming) });
    }
    drop(meter);
    checked.order_by_key(|it| std::cmp::Reverse(it.status));
    let status = checked.first().map_or(Severity::Unknown, |it| it.status);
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
