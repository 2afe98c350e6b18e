//! `backup` and `restore`: snapshots of a whole cluster on this machine.
//!
//! The supervisor does both, because it knows the nodes, their data directories and the tools of
//! their engine. `snapshot` ([`super::snapshot`]) handles files of other clusters. `backup --to` is in
//! [`super::backup_to`].

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use playground::{Home, PlaygroundError};
use protocol::Request;

use super::{
    arguments::ClusterOption,
    backup_to::{self, StoreFlags},
    open::Moment,
    perform,
    target::Target,
};

#[derive(Debug, Args)]
#[command(mut_arg("cluster", |it| it.help("Local cluster, saved context, or client URLs [default: the local cluster $ETCD_TUI_CLUSTER or `default`; with --to, $ETCDCTL_ENDPOINTS comes first]")))]
pub struct Backup {
    /// Local cluster, saved context, or client URLs
    name: Option<String>,
    #[command(flatten)]
    store: StoreFlags,
    /// Print JSON; with --to, one line for each event
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev").requires("file")))]
pub struct Restore {
    /// Snapshot file, data directory or backup store [default: the latest backup of the cluster]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub moment: Moment,
    /// Raise the revision by N, so that clients never see one twice; older revisions count as
    /// compacted
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub bump_revision: u64,
    #[command(flatten)]
    pub of: ClusterOption,
}

pub async fn backup(Backup { name, store, json, target }: &Backup) -> anyhow::Result<ExitCode> {
    if let Some(place) = &store.to {
        return backup_to::run(&target.find(name.as_deref()).await?, place, store, *json).await;
    }
    let (home, target) = (&crate::state_dir::open()?, target.with_cluster(name.as_deref())?);
    let Some(cluster) = target.local_name(None)? else {
        anyhow::bail!("a backup of a remote cluster needs a place: add --to DIR");
    };
    let lines = super::answer(home, cluster, Request::Backup).await?;
    let (warnings, saved) = lines.split_at(lines.len().saturating_sub(1));
    if *json {
        let file = playground::dirs::latest(&home.cluster(cluster).backups());
        let file = file.map(|it| it.display().to_string());
        crate::output::print_json(
            &serde_json::json!({ "cluster": cluster, "file": file, "messages": lines }),
        )?;
    } else {
        crate::output::print_lines(saved)?;
    }
    warnings.iter().for_each(|line| crate::output::print_error(line));
    Ok(ExitCode::SUCCESS)
}

pub async fn restore(home: &Home, arguments: Restore) -> anyhow::Result<ExitCode> {
    if let Some(file) = arguments.file.as_ref().filter(|it| !backup_store::is_store(it)) {
        file.metadata().map_err(|error| {
            PlaygroundError::Usage(format!("cannot read {}: {error}", file.display()))
        })?;
    }
    let plain = arguments
        .file
        .map(|it| super::snapshot::Plain::of(&arguments.moment.source(&it)))
        .transpose()?;
    let file = plain.as_ref().map(|it| it.path.clone());
    let request = Request::Restore { file, bump_revision: arguments.bump_revision };
    perform(home, &arguments.of.cluster, request, arguments.of.json).await
}
