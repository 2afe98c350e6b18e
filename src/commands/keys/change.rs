//! `put` and `del`, with the guards and the journal of the terminal UI.
//!
//! Invariant: Kubernetes' keys, all keys, and more than 100 keys change only with `--force` or a typed name.

use std::io::{IsTerminal as _, Read as _, stdin};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use client::key_range::KeyRange;
use client::kubernetes::is_of_kubernetes;
use operations::edits::{EditPreview, EditRequest, EditSource};
use operations::keys;
use operations::session::{ClusterSession, header};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

use super::arguments::{Change, Del, Put};
use super::{connect, printed, usage};
use crate::commands::{edits, env};
use crate::output;

/// Far above any `--max-request-bytes` that etcd recommends.
const VALUE_BYTES_MAX: u64 = 64 << 20;
const KUBERNETES: &str = "this changes Kubernetes' keys without the checks of its API server";

impl Change {
    async fn open(&self) -> anyhow::Result<ClusterSession> {
        let found = self.target.find(None).await?;
        let is_unnamed = !self.target.has_name() && !self.target.client.has_typed("endpoints");
        if !(is_unnamed && env::is_running_here(&found.endpoints)) {
            found.permits(self.permission)?;
        }
        found.edits(connect(&found).await?)
    }

    async fn confirm(&self, risk: &str, cluster: &str) -> anyhow::Result<()> {
        let how = if output::can_ask() { "with the cluster's name at the prompt, or " } else { "" };
        match self.force
            || output::confirms(&text::capitalized(risk), &tui::typed_name(cluster)).await
        {
            true => Ok(()),
            false => {
                Err(usage(&format!("nothing was changed: {risk}; confirm it {how}with --force")))
            }
        }
    }
}

fn standard_input() -> anyhow::Result<Vec<u8>> {
    if stdin().is_terminal() {
        output::print_error("type the value, then Ctrl-D");
    }
    let mut value = Vec::new();
    match stdin().take(VALUE_BYTES_MAX + 1).read_to_end(&mut value)? as u64 {
        // A command that has failed earlier in a pipeline must not empty the key.
        0 => Err(usage("there is no value, and standard input is empty: '' writes an empty value")),
        1..=VALUE_BYTES_MAX => Ok(value),
        _ => Err(usage("the value is larger than 64 MiB")),
    }
}

pub async fn put(arguments: &Put) -> anyhow::Result<ExitCode> {
    let Put { ref change, lease, ignore_value, ignore_lease, .. } = *arguments;
    let (key, dry_run) = (arguments.start.as_bytes(), change.permission.dry_run);
    if key.is_empty() {
        return Err(usage("the key is empty"));
    }
    let context = change.open().await?;
    let value = match &arguments.value {
        Some(value) => value.as_bytes().to_vec(),
        None if ignore_value => Vec::new(),
        None => standard_input()?,
    };
    if is_of_kubernetes(key) && !dry_run {
        change.confirm(KUBERNETES, &context.cluster).await?;
    }
    let request = PutRequest {
        key: key.to_vec().into(),
        value: value.into(),
        lease: lease.unwrap_or(0),
        prev_kv: true,
        ignore_value,
        ignore_lease,
    };
    let name = text::escape(key);
    let response = if change.no_journal && !dry_run {
        keys::put_unrecorded(&context.pool, PutRequest { prev_kv: change.prev_kv, ..request })
            .await?
    } else {
        keys::put(&context, &request, dry_run).await?
    };
    let previous = response.prev_kv.as_ref();
    if previous.is_some_and(|it| it.lease != 0) && lease.is_none() && !ignore_lease {
        output::print_error(&format!(
            "warning: {name} loses its lease, and no longer expires; --ignore-lease keeps it"
        ));
    }
    if dry_run {
        let (replaced, title) = (u64::from(previous.is_some()), format!("put {name}"));
        let plan = EditPreview {
            title,
            replaced,
            created: 1 - replaced,
            first: vec![name],
            ..Default::default()
        };
        edits::print(&context.cluster, (&plan, None), true, change.output.is_json())?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut printer = change.output.printer();
    printed(printer.put(response.header, previous.filter(|_| change.prev_kv)).map_err(Into::into))
}

pub async fn del(Del { range, is_range, change }: &Del) -> anyhow::Result<ExitCode> {
    let ((start, end), dry_run) = (range.ends()?, change.permission.dry_run);
    if range.range_end.is_some() && !(*is_range || dry_run) {
        return Err(usage(
            "two arguments mean all keys from the first up to the second: --range confirms that",
        ));
    }
    let (keys, context) = (KeyRange::of_permission(&start, &end), change.open().await?);
    let mut header = header(&context.pool).await?;
    let is_everything = keys.prefix() == Some(&[]);
    let confirm = async |plan: &EditPreview| {
        if plan.of_kubernetes == 0 && !plan.is_large() && !is_everything {
            return Ok(());
        }
        let whose =
            if plan.of_kubernetes > 0 { format!(", and {KUBERNETES}") } else { String::new() };
        change
            .confirm(
                &format!("{} would be deleted{whose}", text::keys(plan.deleted)),
                &context.cluster,
            )
            .await
    };
    if change.no_journal && !dry_run {
        if !change.force {
            confirm(&keys::plan_deletion(&context.pool, &keys).await?).await?;
        }
        let request = DeleteRangeRequest {
            key: start.into(),
            range_end: end.into(),
            prev_kv: change.prev_kv,
        };
        let response = keys::delete_unrecorded(&context.pool, request).await?;
        let (header, count) = (response.header.unwrap_or(header), response.deleted.unsigned_abs());
        let mut previous = response.prev_kvs.into_iter().map(Ok);
        return printed(
            change.output.printer().deleted(header, count, &mut previous).map_err(Into::into),
        );
    }
    let request =
        EditRequest { title: format!("delete {keys}"), source: EditSource::Delete(vec![keys]) };
    let (plan, outcome) =
        edits::execute(context.clone(), request, dry_run, confirm).await?.of_change()?;
    if dry_run {
        edits::print(&context.cluster, (&plan, None), true, change.output.is_json())?;
        return Ok(ExitCode::SUCCESS);
    }
    let outcome = outcome.unwrap_or_default();
    if !outcome.is_clean() {
        edits::lines(&plan, Some(&outcome)).iter().for_each(|line| output::print_error(line));
    }
    header.revision = header.revision.max(outcome.revision);
    let deleted = outcome.done;
    let status = edits::exit_code(&plan, outcome)?;
    let previous =
        (change.prev_kv && deleted > 0).then(|| context.replaced(&plan.entry)).transpose()?;
    let mut printer = change.output.printer();
    printed(
        printer.deleted(header, deleted, &mut previous.into_iter().flatten()).map_err(Into::into),
    )
    .and(Ok(status))
}
