//! `restore`: puts a backup in the place of a whole cluster.
//!
//! The supervisor restores a local cluster whose nodes are stopped. Everything else is a plan.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args;
use operations::plans::PlanKind;
use operations::session::UnpackBackup;
use playground::Home;
use protocol::Request;

use super::membership::NO_HOSTS;
use super::open::Moment;
use super::plan::{self, PlanFlags};
use super::rescue::GOES_ON;
use super::snapshot::Plain;
use super::target::{Fallback, Found, Named, Target, usage};
use crate::contexts::{Connection, SavedContext};
use crate::output;

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("at", |flag| flag.visible_alias("revision").alias("rev").requires("file")))]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Restore {
    /// Snapshot file, data directory or backup store [default for a stopped local cluster: its latest backup]
    file: Option<PathBuf>,
    #[command(flatten)]
    moment: Moment,
    /// Make the cluster on these hosts, where etcd is installed and configured
    #[arg(long, value_name = "[USER@]HOST,…", value_delimiter = ',', requires = "file")]
    on: Vec<String>,
    /// For stopped local nodes: raise the revision by N, so that clients never see one twice; older
    /// revisions count as compacted
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["write", "dry_run"])]
    bump_revision: u64,
    /// Begin at the first step, even if a restore or a recovery was interrupted in the last 24 hours
    #[arg(long)]
    anew: bool,
    #[command(flatten)]
    flags: PlanFlags,
    #[command(flatten)]
    target: Target,
}

impl Restore {
    fn read(&self) -> anyhow::Result<Option<Plain>> {
        let Some(file) = &self.file else { return Ok(None) };
        if !backup_store::is_store(file) {
            file.metadata()
                .map_err(|error| usage(format!("cannot read {}: {error}", file.display())))?;
        }
        Plain::of(&self.moment.source(file)).map(Some)
    }

    /// The new hosts are the route, unless a cluster is named.
    async fn find(&self) -> anyhow::Result<Found> {
        let mut target = self.target.clone();
        if target.cluster.is_none()
            && target.context.is_none()
            && !target.route.context().has_route()
        {
            target.route.ssh.clone_from(&self.on);
        }
        match target.resolve(None, Fallback::Local)? {
            named if self.on.is_empty() => target.open(named).await,
            Named::Local(_) => Err(usage(NO_HOSTS.to_owned())),
            Named::Context(name) => {
                Ok(Connection::with_new_hosts(name, &target.client, &target.route, &self.on)
                    .await?
                    .into())
            }
            Named::Endpoints(urls) => {
                let context = SavedContext { new_hosts: self.on.clone(), ..target.route.context() };
                let connection = Connection::open(None, target.client_for(urls), &context).await?;
                Ok(Found { naming: target.address_flags(urls), ..connection.into() })
            }
        }
    }
}

/// Lets the terminal UI restore all that this command does.
pub fn unpacker() -> UnpackBackup {
    let kept = Mutex::new(None);
    Arc::new(move |backup, at| {
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        // The next file may get the same name.
        *kept = None;
        let at = at.map(str::parse).transpose().map_err(|error| format!("--at: {error}"))?;
        let source = Moment { at, identity: None }.source(backup);
        let plain = Plain::of(&source).map_err(|error| output::sentence(&error))?;
        Ok(kept.insert(plain).path.clone())
    })
}

pub async fn run(home: &Home, arguments: &Restore) -> anyhow::Result<ExitCode> {
    let Restore { on, flags, target, bump_revision, anew, .. } = arguments;
    let is_plan = flags.permission.write || flags.permission.dry_run || !on.is_empty();
    if !is_plan && let Some(cluster) = target.local_name(None)? {
        let plain = arguments.read()?;
        let file = plain.as_ref().map(|plain| plain.path.clone());
        let request = Request::Restore { file, bump_revision: *bump_revision };
        return super::perform(home, cluster, request, flags.json).await;
    }
    let found = arguments.find().await?;
    found.permits(flags.permission)?;
    let Some(plain) = arguments.read()? else {
        return Err(usage("name the snapshot file or the backup store to restore".to_owned()));
    };
    if let Some(origin) = plain.origin().filter(|_| on.is_empty() || target.has_name())
        && let Some(warning) = super::backup_to::origin_warning(origin, &found).await
    {
        output::print_error(&format!("warning: {warning}"));
    }
    let kind = PlanKind::Restore { backup: plain.path.clone(), at: None, hosts: on.clone() };
    let plan = plan::open(&found, &kind, None, *anew).await?;
    let (cluster, is_unnamed) = (plan.cluster(), !on.is_empty() && !target.has_name());
    if is_unnamed
        && !cluster.is_recovering()
        && let Some(revision @ 2..) = cluster.revision()
    {
        anyhow::bail!(
            "a cluster at revision {revision} runs on these hosts: check their names, or add --ssh {} to replace that cluster",
            on.join(",")
        );
    }
    plan::run(plan, &found, *flags, GOES_ON).await
}
