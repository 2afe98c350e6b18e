//! `diff`: names the keys that differ from another cluster, a snapshot, an earlier revision or another
//! prefix. It prints no values.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};
use client::FailureKind;
use client::key_range::KeyRange;
use operations::edits::{Compared, Comparison, Difference, DifferentKey};
use operations::session::ClusterSession;
use serde_json::json;
use tokio::sync::mpsc;

use super::interrupt::{Interrupted, stop_signal};
use super::open;
use super::target::{Found, Prefix, Target};

use crate::output::{self, Meter};

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("there").required(true).multiple(true),
    after_help = "+ is a key only here, - only there, ~ has another value.\nExit codes: 0 the same, 1 different, 2 not compared, or not all keys."
)]
#[command(mut_arg("at", |it| it.requires("snapshot").conflicts_with_all(["revision", "with"])))]
pub struct Diff {
    /// Only the keys with this prefix
    pub prefix: Option<Prefix>,
    /// Compare with this context, local cluster or URL; a URL gets no user and no TLS files
    #[arg(long, value_name = "CLUSTER", group = "there", conflicts_with = "snapshot")]
    pub with: Option<String>,
    /// Compare with a snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE", group = "there")]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub reading: open::Reading,
    /// Compare with this revision
    #[arg(long, group = "there", alias = "rev", value_parser = text::parse::positive::<i64>)]
    pub revision: Option<i64>,
    /// Compare with the keys under this prefix
    #[arg(long, value_name = "PREFIX", group = "there")]
    pub with_prefix: Option<Prefix>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

/// As with `diff`, 1 is a result and every failure is 2.
pub async fn run(arguments: &Diff) -> anyhow::Result<ExitCode> {
    match compare_with_other(arguments).await {
        Err(error) if !error.is::<Interrupted>() => {
            output::print_error(&format!("etcd-tui: {}", output::sentence(&error)));
            Ok(ExitCode::from(2))
        }
        outcome => outcome,
    }
}

async fn compare_with_other(arguments: &Diff) -> anyhow::Result<ExitCode> {
    let here = arguments.target.find(None).await?;
    let context = here.edits(here.pool().await?)?;
    match (&arguments.snapshot, &arguments.with) {
        (Some(file), _) => {
            let prefix =
                arguments.with_prefix.clone().or(arguments.prefix.clone()).unwrap_or_default();
            let source = arguments.reading.source_for(file, arguments.revision);
            open::with_file(source.only(KeyRange::of_prefix(&prefix.0)), async |there| {
                compare(arguments, context, Some(there)).await
            })
            .await
        }
        (None, Some(name)) => {
            let mut there = Target::of_names(None, None);
            there.client = there.client.with_timeouts_of(&arguments.target.client);
            let there = there.find(Some(name)).await?;
            compare(arguments, context, Some(there)).await
        }
        (None, None) => compare(arguments, context, None).await,
    }
}

async fn compare(
    arguments: &Diff,
    context: ClusterSession,
    other: Option<Found>,
) -> anyhow::Result<ExitCode> {
    let here = arguments.prefix.clone().unwrap_or_default().0;
    let there = arguments.with_prefix.clone().map_or_else(|| here.clone(), |it| it.0);
    let prefix = text::escape(&here);
    let (cluster, others) = other.map(|it| (it.title.clone(), it.as_other())).unzip();
    let comparison = Comparison { here, there, cluster, revision: arguments.revision.unwrap_or(0) };
    let (sender, mut news) = mpsc::channel::<Compared>(1);
    let collect = async {
        let (mut meter, mut all) = (Meter::default(), Compared::default());
        while let Some(more) = news.recv().await {
            let mut found: Vec<DifferentKey> = all.found;
            found.extend(more.found);
            all = Compared { found, ..more };
            meter.print(&format!("comparing: {}", text::keys(all.same + differing(&all))));
        }
        all
    };
    let comparing = async {
        tokio::join!(ClusterSession { others, ..context }.compare(comparison, sender), collect).1
    };
    let compared = tokio::select! {
        compared = comparing => compared,
        () = stop_signal() => return Err(Interrupted("the comparison is not complete".to_owned()).into()),
    };
    if let Some(failure) = compared.failure {
        if failure.kind == FailureKind::Anonymous && arguments.with.is_some() {
            anyhow::bail!(
                "a cluster needs a user: give this one --user, or give --with a context that has one"
            );
        }
        return Err(failure.into());
    }
    print(&compared, &prefix, arguments.json)?;
    anyhow::ensure!(!compared.partial, "keys that this user may not read were not compared");
    Ok(ExitCode::from(u8::from(differing(&compared) > 0)))
}

fn differing(compared: &Compared) -> u64 {
    compared.changed + compared.only_here + compared.only_there
}

fn print(compared: &Compared, prefix: &str, as_json: bool) -> anyhow::Result<()> {
    let Compared { same, only_here, only_there, changed, partial, found, .. } = compared;
    let describe = |key: &DifferentKey| {
        let (mark, word) = match key.difference {
            Difference::OnlyHere => ('+', "only-here"),
            Difference::OnlyThere => ('-', "only-there"),
            Difference::Changed => ('~', "changed"),
        };
        (mark, word, format!("{prefix}{}", key.name))
    };
    let (keys, unnamed) = (found.iter().map(describe), differing(compared) - found.len() as u64);
    if as_json {
        let keys: Vec<_> =
            keys.map(|(_, word, key)| json!({ "key": key, "difference": word })).collect();
        return output::print_json(
            &json!({ "same": same, "only_here": only_here, "only_there": only_there, "changed": changed, "partial": partial, "keys": keys, "unnamed": unnamed }),
        );
    }
    let mut lines: Vec<String> = keys.map(|(mark, _, key)| format!("{mark} {key}")).collect();
    lines.extend((unnamed > 0).then(|| format!("… and {} more", text::number(unnamed))));
    let [same, only_here, only_there, changed] =
        [*same, *only_here, *only_there, *changed].map(text::number);
    lines.push(format!(
        "{only_here} only here, {only_there} only there, {changed} changed, {same} the same"
    ));
    Ok(output::print_lines(&lines)?)
}
