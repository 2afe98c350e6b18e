//! `restore`: puts a backup in the place of a whole cluster.
//!
//! The supervisor restores a local cluster whose nodes are stopped. Everything else is a plan.

use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args;
use client::Failure;
use operations::request::{BackupState, PlanRequest, Restoration};
use operations::session::{Backup, UnpackBackup};
use playground::Home;
use protocol::Request;

use super::membership::NO_HOSTS;
use super::open::Moment;
use super::plan::{self, PlanFlags};
use super::request;
use super::snapshot::Plain;
use super::target::{Fallback, Found, Named, Target, usage};
use crate::contexts::{Connection, SavedContext};
use crate::output;
use crate::snapshot_file::Source;

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("at", |flag| request::checking_time(flag).requires("file")))]
#[command(mut_arg("on", |flag| flag.requires("file")))]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Restore {
    #[command(flatten)]
    restoration: Restoration,
    /// For stopped local nodes: raise the revision by N, so that clients never see one twice; older
    /// revisions count as compacted
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["write", "dry_run"])]
    bump_revision: u64,
    #[command(flatten)]
    flags: PlanFlags,
    #[command(flatten)]
    target: Target,
}

impl Restore {
    fn check_file(&self) -> anyhow::Result<()> {
        if let Some(file) = &self.restoration.file
            && !backup_store::is_store(file)
        {
            file.metadata()
                .map_err(|error| usage(format!("cannot read {}: {error}", file.display())))?;
        }
        Ok(())
    }

    /// The new hosts are the route, unless a cluster is named.
    async fn find(&self) -> anyhow::Result<Found> {
        let mut target = self.target.clone();
        if target.cluster.is_none()
            && target.context.is_none()
            && !target.route.context().has_route()
        {
            target.route.ssh.clone_from(&self.restoration.on);
        }
        match target.resolve(None, Fallback::Local)? {
            named if self.restoration.on.is_empty() => target.open(named).await,
            Named::Local(_) => Err(usage(NO_HOSTS.to_owned())),
            Named::Context(name) => Ok(Connection::with_new_hosts(
                name,
                &target.client,
                &target.route,
                &self.restoration.on,
            )
            .await?
            .into()),
            Named::Endpoints(urls) => {
                let context = SavedContext {
                    new_hosts: self.restoration.on.clone(),
                    ..target.route.context()
                };
                let connection = Connection::open(None, target.client_for(urls), &context).await?;
                Ok(Found { naming: target.address_flags(urls), ..connection.into() })
            }
        }
    }
}

fn source(file: &Path, state: &BackupState) -> anyhow::Result<Source> {
    let at = state
        .at
        .as_deref()
        .map(str::parse)
        .transpose()
        .map_err(|error| usage(format!("--at: {error}")))?;
    Ok(Moment { at, identity: state.identity.clone() }.source(file))
}

/// Reads the backups of requests.
pub fn unpacker() -> UnpackBackup {
    let kept = Arc::new(Mutex::new(None));
    Arc::new(move |place, state, cluster| {
        let kept = kept.clone();
        let unpack = move || {
            let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
            // The next file may get the same name.
            *kept = None;
            let source = source(&place, &state)?;
            let Plain { path, file, .. } = kept.insert(Plain::of(&source)?);
            anyhow::Ok((
                Backup { file: path.clone(), notes: file.notes(&source), doubt: None },
                file.origin.clone(),
            ))
        };
        Box::pin(async move {
            let (mut backup, origin) = crate::background::blocking(unpack)
                .await
                .map_err(|error| Failure::local(output::sentence(&error)))?;
            if let Some((origin, cluster)) = origin.zip(cluster) {
                backup.doubt = super::backup_to::origin_warning(&origin, cluster).await;
            }
            Ok(backup)
        })
    })
}

pub async fn run(home: &Home, arguments: &Restore) -> anyhow::Result<ExitCode> {
    let Restore { restoration, flags, target, bump_revision } = arguments;
    let Restoration { file, state, on, .. } = restoration;
    let is_plan = flags.permission.write || flags.permission.dry_run || !on.is_empty();
    if !is_plan && let Some(cluster) = target.local_name(None)? {
        arguments.check_file()?;
        let plain = file.as_ref().map(|file| Plain::of(&source(file, state)?)).transpose()?;
        let file = plain.as_ref().map(|plain| plain.path.clone());
        let request = Request::Restore { file, bump_revision: *bump_revision };
        return super::perform(home, cluster, request, flags.json).await;
    }
    let found = arguments.find().await?;
    found.permits(flags.permission)?;
    arguments.check_file()?;
    let is_unnamed = !on.is_empty() && !target.has_name();
    request::run_if(&found, &PlanRequest::Restore(restoration.clone()), *flags, |cluster| {
        if is_unnamed && !cluster.is_recovering() && let Some(revision @ 2..) = cluster.revision() {
            anyhow::bail!(
                "a cluster at revision {revision} runs on these hosts: check their names, or add --ssh {} to replace that cluster",
                on.join(",")
            );
        }
        Ok(())
    }).await
}
