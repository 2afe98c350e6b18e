//! `backup`: a snapshot of a whole cluster on this machine.
//!
//! The supervisor saves it, because it knows the nodes, their data directories and the tools of
//! their engine. `snapshot` ([`super::snapshot`]) handles files of other clusters. `backup --to` is in
//! [`super::backup_to`].

use std::process::ExitCode;

use clap::Args;
use protocol::Request;

use super::{
    backup_to::{self, StoreFlags},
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
