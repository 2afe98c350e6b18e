//! `export`, `import` and `undo`: the edits of the terminal UI, with the same journal.
//!
//! Invariant: an edit is planned as a whole, and what it replaces is saved, before a key is written.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use client::key_range::KeyRange;
use operations::edits::{EditOutcome, EditPreview, EditRequest, EditSource, EditUpdate};
use operations::journal::{Journal, JournalEntry};
use operations::session::{Choices, ClusterSession};
use operations::time;
use playground::Home;
use protocol::identity::Sameness;
use protocol::{ClusterView, UsageError};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::interrupt::{Interrupted, stop_signal};
use super::open;
use super::target::{Found, Permission, Prefix, Target};
use crate::output::{self, Meter};

pub const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 some keys were skipped, \
    130 interrupted. A key is skipped if another client has changed it, or if you may not read it.";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev").requires("snapshot").conflicts_with_all(["cluster", "context"])))]
pub struct Export {
    /// File to create: .json, .yaml, .env, or .sh for etcdctl commands
    pub file: PathBuf,
    /// Only the keys with this prefix
    #[arg(long)]
    pub prefix: Option<Prefix>,
    /// Take the keys from a snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE", conflicts_with_all = ["cluster", "context"])]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub reading: open::Reading,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

/// The flags of every edit that changes keys.
#[derive(Debug, Args)]
pub struct EditFlags {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub permission: Permission,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub struct Import {
    /// File with keys and values
    pub file: PathBuf,
    #[command(flatten)]
    pub flags: EditFlags,
}

/// The flags of the edits that write old versions again.
#[derive(Clone, Copy, Debug, Args)]
pub struct Restoring {
    /// Restore a key without a lease if its own has expired [default: it gets a new lease]
    #[arg(long)]
    pub permanent: bool,
    /// Also write objects that Kubernetes may delete again
    #[arg(long)]
    pub force: bool,
}

impl Restoring {
    pub fn choices(self) -> Choices {
        Choices { drops_expired_leases: self.permanent, ignores_controllers: self.force }
    }
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub struct Undo {
    /// Entry of the journal [default: the last one that can be undone]
    #[arg(value_name = "ID")]
    pub entry: Option<String>,
    /// List the entries of the journal, and change nothing
    #[arg(long, conflicts_with = "entry")]
    pub list: bool,
    #[command(flatten)]
    pub restoring: Restoring,
    #[command(flatten)]
    pub flags: EditFlags,
}

pub async fn export(arguments: &Export) -> anyhow::Result<ExitCode> {
    let prefix = arguments.prefix.clone().unwrap_or_default();
    let source = EditSource::Export(vec![KeyRange::of_prefix(&prefix.0)], arguments.file.clone());
    let request =
        EditRequest { title: format!("export {prefix} to {}", arguments.file.display()), source };
    let export = async |found: Found| {
        let context = found.edits(found.pool().await?)?;
        carry_out(context, &found.title, request, false, arguments.json, false).await
    };
    match &arguments.snapshot {
        Some(file) => {
            open::with_file(
                arguments.reading.source(file).only(KeyRange::of_prefix(&prefix.0)),
                export,
            )
            .await
        }
        None => export(arguments.target.find(None).await?).await,
    }
}

pub async fn import(Import { file, flags }: &Import) -> anyhow::Result<ExitCode> {
    flags
        .edit(
            format!("import {}", file.display()),
            EditSource::Import(file.clone()),
            Choices::default(),
        )
        .await
}

/// Imports the first keys of a new cluster, and prints nothing. The entry of the journal is in the
/// directory of the cluster, so it is deleted with it.
pub async fn seed(home: &Home, view: &ClusterView, file: &Path) -> anyhow::Result<()> {
    let found = Found::as_owner(home, view.clone());
    let journal = Some(Journal::new(home.cluster(&view.cluster).path()));
    let context = ClusterSession { journal, ..found.edits(found.pool().await?)? };
    let source = EditSource::Import(file.to_owned());
    let (sender, mut updates) = mpsc::channel(1);
    let request = EditRequest { title: format!("seed {}", file.display()), source };
    let (planned, task) = context.plan_and_make(request, None, sender);
    let mut running = JoinSet::new();
    let mut planned = planned.with_task(running.spawn(task));
    loop {
        match updates.recv().await {
            Some(EditUpdate::Progress { .. }) => {}
            Some(EditUpdate::Planned(plan)) if plan.refused.count > 0 => {
                anyhow::bail!("{}", lines(&plan, None).join("; "));
            }
            Some(EditUpdate::Planned(plan)) if plan.total() > 0 => planned.make(),
            Some(EditUpdate::Planned(_) | EditUpdate::Ended(EditOutcome { failure: None, .. })) => {
                return Ok(());
            }
            Some(EditUpdate::Ended(EditOutcome { failure: Some(why), .. })) => {
                anyhow::bail!("{why}")
            }
            Some(EditUpdate::Refused(failure)) => anyhow::bail!("{failure}"),
            _ => anyhow::bail!("the import of {} stopped early", file.display()),
        }
    }
}

fn entry_json(entry: &JournalEntry) -> serde_json::Value {
    let is_same = match entry.sameness {
        Some(Sameness::Same) => Some(true),
        Some(Sameness::Other(_)) => Some(false),
        Some(Sameness::CannotTell(_)) | None => None,
    };
    json!({
        "id": entry.id, "unix_ms": entry.unix_ms, "text": entry.text, "keys": entry.keys,
        "can_be_undone": entry.undo_refusal().is_none(),
        "cluster": entry.cluster, "same_cluster": is_same,
    })
}

/// Asks before a change is undone that may be one of another cluster.
async fn confirm_origin(preview: &EditPreview, cluster: &str) -> anyhow::Result<()> {
    let (Some(undone), Some(doubt)) = (&preview.undoes, preview.doubt()) else { return Ok(()) };
    let risk = format!("{}: {doubt}", preview.title);
    if output::confirms(&risk, &tui::typed_name(cluster)).await {
        return Ok(());
    }
    Err(UsageError(format!(
        "{risk}; nothing was changed: add `{} --same-cluster` if it is this cluster, or choose another entry from --list",
        undone.id
    ))
    .into())
}

pub async fn undo(Undo { entry, list, restoring, flags }: &Undo) -> anyhow::Result<ExitCode> {
    if !list {
        return flags
            .edit("undo".to_owned(), EditSource::Undo(entry.clone()), restoring.choices())
            .await;
    }
    let found = flags.target.find(None).await?;
    let entries = found.edits(found.pool().await?)?.entries().await?;
    let offset_s = time::utc_offset_s();
    if flags.json {
        output::print_json(&entries.iter().map(entry_json).collect::<Vec<_>>())?;
    } else {
        let row = |it: &JournalEntry| {
            let possible = if it.doubt().is_some() {
                "asks: it may be of another cluster"
            } else {
                "possible"
            };
            vec![
                it.id.clone(),
                time::date_and_minute(it.unix_ms, offset_s),
                it.origin().to_string(),
                it.keys.to_string(),
                it.text.clone(),
                it.undo_refusal().unwrap_or(possible).to_owned(),
            ]
        };
        let heading =
            ["ID", "TIME", "CLUSTER", "KEYS", "CHANGE", "UNDO"].map(str::to_owned).to_vec();
        output::print(&text::table(&[vec![heading], entries.iter().map(row).collect()].concat()))?;
    }
    Ok(ExitCode::SUCCESS)
}

impl EditFlags {
    pub async fn find(&self) -> anyhow::Result<Found> {
        let found = self.target.find(None).await?;
        found.permits(self.permission)?;
        Ok(found)
    }

    pub async fn edit(
        &self,
        title: String,
        source: EditSource,
        choices: Choices,
    ) -> anyhow::Result<ExitCode> {
        let found = self.find().await?;
        let mut context = found.edits(found.pool().await?)?;
        context.means.choices = choices;
        carry_out(
            context,
            &found.title,
            EditRequest { title, source },
            self.permission.dry_run,
            self.json,
            self.target.route.same_cluster,
        )
        .await
    }
}

/// The last update of an edit, and its plan if that was made.
pub struct Executed(Option<EditUpdate>, Option<EditPreview>);

impl Executed {
    /// The plan of an edit that is no export, and its outcome if it was made.
    pub fn of_change(self) -> anyhow::Result<(EditPreview, Option<EditOutcome>)> {
        match self.0 {
            Some(EditUpdate::Planned(preview)) => Ok((preview, None)),
            Some(EditUpdate::Ended(outcome)) => Ok((self.1.unwrap_or_default(), Some(outcome))),
            Some(EditUpdate::Refused(failure)) => anyhow::bail!("{failure}; nothing was changed"),
            _ => Err(Interrupted("nothing was changed".to_owned()).into()),
        }
    }
}

/// Plans an edit, and makes it if `confirm` agrees. A signal stops it after the transactions that are
/// under way.
pub async fn execute(
    context: ClusterSession,
    request: EditRequest,
    dry_run: bool,
    confirm: impl AsyncFn(&EditPreview) -> anyhow::Result<()>,
) -> anyhow::Result<Executed> {
    let (sender, mut updates) = mpsc::channel(1);
    let (planned, task) = context.plan_and_make(request, None, sender);
    let mut running = JoinSet::new();
    let mut planned = planned.with_task(running.spawn(task));
    let (mut meter, mut preview, mut is_stopped) = (Meter::default(), None, false);
    let mut signal = std::pin::pin!(stop_signal());
    let ended = loop {
        let update = tokio::select! {
                    update = updates.recv() => update,
                    () = &mut signal, if !is_stopped => {
                        is_stopped = true;
                        planned.stop();
                        continue;
                    }
        };
        match update {
            Some(EditUpdate::Progress { done, total })
                if done == total
                    && matches!(preview, Some(EditPreview { is_watched: true, .. })) =>
            {
                meter.print(EditPreview::WATCHING)
            }
            Some(EditUpdate::Progress { done, total }) => {
                meter.print(&progress(preview.is_some(), done, total))
            }
            Some(EditUpdate::Planned(it)) if !dry_run && it.has_effect() => {
                meter = Meter::default();
                tokio::select! {
                                    confirmed = confirm(&it) => if let Err(refusal) = confirmed { break Err(refusal) },
                                    () = &mut signal, if !is_stopped => break Ok(None),
                }
                preview = Some(it);
                planned.make();
            }
            other => break Ok(other),
        }
    };
    // Removes the file of a plan that was not made.
    running.shutdown().await;
    Ok(Executed(ended?, preview))
}

pub fn print(
    cluster: &str,
    (preview, outcome): (&EditPreview, Option<&EditOutcome>),
    dry_run: bool,
    as_json: bool,
) -> anyhow::Result<()> {
    let document = json!({ "cluster": cluster, "dry_run": dry_run, "plan": preview, "outcome": outcome.cloned().unwrap_or_default() });
    output::print_either(as_json, &document, &(lines(preview, outcome).join("\n") + "\n"))
}

/// Makes an edit, and prints its result.
pub async fn carry_out(
    context: ClusterSession,
    cluster: &str,
    request: EditRequest,
    dry_run: bool,
    as_json: bool,
    is_same_cluster: bool,
) -> anyhow::Result<ExitCode> {
    let (title, is_last_undo) = (request.title.clone(), request.source == EditSource::Undo(None));
    let confirm = async |preview: &EditPreview| {
        // The flag answers for one entry. Any cluster with this id may have made the last one.
        if is_same_cluster && !is_last_undo {
            return Ok(());
        }
        confirm_origin(preview, cluster).await
    };
    let executed = execute(context, request, dry_run, confirm).await?;
    if let Some(EditUpdate::Exported { keys, partial }) = executed.0 {
        let text =
            format!("done: {title} ({}){}\n", text::keys(keys), if partial { UNREAD } else { "" });
        output::print_either(
            as_json,
            &json!({ "cluster": cluster, "keys": keys, "partial": partial }),
            &text,
        )?;
        return Ok(ExitCode::from(if partial { 3 } else { 0 }));
    }
    let (preview, outcome) = executed.of_change()?;
    print(cluster, (&preview, outcome.as_ref()), dry_run, as_json)?;
    if is_last_undo && !preview.has_effect() {
        output::print_error("to get past this change, name an earlier one: --list shows their IDs");
    }
    exit_code(&preview, outcome.unwrap_or_default())
}

pub fn exit_code(preview: &EditPreview, outcome: EditOutcome) -> anyhow::Result<ExitCode> {
    let is_partial = preview.partial
        || preview.lacks_objects
        || preview.refused.count + preview.orphans.count > 0
        || outcome.changed.count > outcome.derived
        || outcome.aftermath().is_some();
    match outcome.failure {
        Some(failure) if outcome.done + outcome.unknown == 0 => {
            anyhow::bail!(
                "it stopped early: {failure}; nothing was changed, so there is nothing to undo"
            )
        }
        Some(failure) => anyhow::bail!("it stopped early: {failure}"),
        None if outcome.stopped => {
            Err(Interrupted("what was done can be undone".to_owned()).into())
        }
        None => Ok(ExitCode::from(if is_partial { 3 } else { 0 })),
    }
}

const UNREAD: &str = "; keys that this user may not read are left out";

fn progress(is_writing: bool, done: u64, total: u64) -> String {
    let verb = if is_writing { "writing" } else { "reading" };
    match total {
        0 => format!("{verb}: {}", text::keys(done)),
        _ => format!(
            "{verb} {} {} of {}",
            text::progress_bar(done * 100 / total),
            text::number(done),
            text::keys(total)
        ),
    }
}

/// What is planned, and what was done if the plan was made.
pub fn lines(preview: &EditPreview, outcome: Option<&EditOutcome>) -> Vec<String> {
    let [created, replaced, deleted, same] =
        [preview.created, preview.replaced, preview.deleted, preview.same].map(text::number);
    let unread = if preview.partial { UNREAD } else { "" };
    let mut lines = vec![format!(
        "{}: {created} to create, {replaced} to replace, {deleted} to delete, {same} unchanged{unread}",
        preview.title
    )];
    if let Some(undone) = &preview.undoes {
        lines.push(
            undone
                .doubt
                .clone()
                .unwrap_or_else(|| format!("this change was made on {}", undone.cluster)),
        );
    }
    if preview.found_none {
        lines.push("there were no such keys at that time: check the prefix, or choose a time before the deletion (--at for a backup store, --revision otherwise)".to_owned());
    }
    lines.extend(preview.excerpt.then(|| EditPreview::EXCERPT.to_owned()));
    lines.extend(preview.caveats());
    let changed = outcome.map(|outcome| &outcome.changed);
    for left in [Some(&preview.refused), changed].into_iter().flatten().filter(|it| it.count > 0) {
        lines.push(format!("written by others since, and left alone: {left}"));
    }
    let Some(outcome) = outcome else {
        lines.extend(preview.first.iter().map(|key| format!("  {key}")));
        let more = preview.total().saturating_sub(preview.first.len() as u64);
        lines.extend((more > 0).then(|| format!("  … and {} more", text::number(more))));
        lines.push("nothing was changed".to_owned());
        return lines;
    };
    lines.extend((outcome.unknown > 0).then(|| {
        format!("no response, so it may or may not have been done: {}", text::keys(outcome.unknown))
    }));
    lines.push(format!("done for {} of {}", text::number(outcome.done), text::keys(outcome.total)));
    lines.extend(outcome.aftermath());
    lines
}
