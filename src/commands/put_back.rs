//! `put-back`: gives a prefix or a Kubernetes namespace the contents that it had at an earlier time.
//!
//! Invariant: of a backup, only the wanted keys are loaded.

use std::path::PathBuf;
use std::process::ExitCode;

use backup_store::{At, Selection};
use clap::Args;
use client::key_range::KeyRange;
use operations::edits::{EditRequest, EditSource, Extent};
use operations::session::ClusterSession;
use protocol::UsageError;

use super::edits::{EXIT_CODES, EditFlags, Restoring, carry_out};
use super::interrupt::{Interrupted, stop_signal};
use super::open;
use super::target::Prefix;
use crate::output;
use crate::snapshot_file::Source;

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
#[command(mut_arg("force", |force| force.help("Also write objects that Kubernetes may delete again, and accept the backup of another cluster")))]
#[command(mut_arg("at", |it| it.requires("snapshot").conflicts_with("revision")))]
pub struct PutBack {
    /// Prefix of the keys; '' for all
    #[arg(required_unless_present = "namespace")]
    pub prefix: Option<Prefix>,
    /// A Kubernetes namespace with all its objects; without a time, as it was before its deletion
    #[arg(long, short, value_name = "NAME", conflicts_with = "prefix", value_parser = namespace_name)]
    pub namespace: Option<String>,
    /// Read the keys from a snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE", required_unless_present_any = ["revision", "namespace"])]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub reading: open::Reading,
    /// Read the keys at this revision of the cluster or of the snapshot
    #[arg(long, alias = "rev", value_parser = text::parse::positive::<i64>)]
    pub revision: Option<i64>,
    /// Only bring back keys that are missing; keys that exist keep their values
    #[arg(long, conflicts_with = "exact")]
    pub missing: bool,
    /// Also delete the keys that were created since
    #[arg(long)]
    pub exact: bool,
    #[command(flatten)]
    pub restoring: Restoring,
    #[command(flatten)]
    pub flags: EditFlags,
}

fn namespace_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if text.is_empty() || !text.bytes().all(is_allowed) {
        return Err("the name of a namespace has lower-case letters, digits and hyphens");
    }
    Ok(text.to_owned())
}

pub async fn run(arguments: &PutBack) -> anyhow::Result<ExitCode> {
    let (flags, choices) = (&arguments.flags, arguments.restoring.choices());
    let Some(file) = &arguments.snapshot else {
        let EditRequest { title, source } = arguments.request(None);
        return flags.edit(title, source, choices).await;
    };
    let cluster = flags.find().await?;
    // Before a large file is read.
    cluster.pool().await?;
    let request = arguments.request(Some(cluster.title.clone()));
    let source = arguments.reading.source_for(file, arguments.revision);
    let source = match &arguments.namespace {
        Some(name) => Source {
            selection: Some(Selection::Namespace(name.clone())),
            deleted_namespace: Some(name.clone()),
            ..source
        },
        None => source.only(arguments.range()),
    };
    open::with_file_and_origin(source, async |shown, origin| {
        if let Some(origin) = origin
            && let Some(warning) =
                super::backup_to::origin_warning(&origin, cluster.clone().into_connection().into())
                    .await
        {
            arguments
                .confirm_store(&format!("{}: {warning}", file.display()), &cluster.title)
                .await?;
        }
        let mut context = ClusterSession {
            others: Some(cluster.as_other()),
            ..shown.edits(shown.pool().await?)?
        };
        context.means.choices = choices;
        carry_out(context, &cluster.title, request, flags.permission.dry_run, flags.json, false)
            .await
    })
    .await
}

impl PutBack {
    fn range(&self) -> KeyRange {
        KeyRange::of_prefix(&self.prefix.clone().unwrap_or_default().0)
    }

    fn request(&self, into: Option<String>) -> EditRequest {
        let has_time =
            self.revision.is_some() || self.reading.moment.at.is_some_and(|at| at != At::Latest);
        let extent = if self.exact {
            Extent::Exact
        } else if self.missing || self.namespace.is_some() && !has_time {
            Extent::Missing
        } else {
            Extent::Changed
        };
        let (prefix, revision) =
            (self.prefix.clone().unwrap_or_default(), self.revision.unwrap_or(0));
        let title = match (&self.namespace, &self.snapshot) {
            (Some(name), _) => format!("put back the namespace {name}"),
            (None, Some(file)) => format!("put back {prefix} from {}", file.display()),
            (None, None) => format!("put back {prefix} as of revision {revision}"),
        };
        let source = match self.namespace.clone() {
            Some(name) if has_time => {
                EditSource::Namespace { name, revision: Some(revision), into, extent }
            }
            Some(name) => EditSource::Namespace { name, revision: None, into, extent },
            None => EditSource::PutBack { ranges: vec![self.range()], revision, into, extent },
        };
        EditRequest { title, source }
    }

    /// A script is only warned: it has named both, and may fill one cluster from the backup of another.
    async fn confirm_store(&self, warning: &str, cluster: &str) -> anyhow::Result<()> {
        if self.restoring.force || self.flags.permission.dry_run || !output::can_ask() {
            output::print_error(&format!("warning: {warning}"));
            return Ok(());
        }
        let name = tui::typed_name(cluster);
        let is_confirmed = tokio::select! {
            is_confirmed = output::confirms(warning, &name) => is_confirmed,
            () = stop_signal() => return Err(Interrupted("nothing was changed".to_owned()).into()),
        };
        if !is_confirmed {
            return Err(
                UsageError(format!("nothing was changed, because {name} was not typed")).into()
            );
        }
        Ok(())
    }
}
