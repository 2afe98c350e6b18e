//! `snapshot save`: downloads a snapshot from a running member.
//!
//! A stream is spooled to a temporary file: its reader never gets damaged data, and a slow reader does not
//! keep the member from reusing pages.
//! A member that is cut off sends old data without an error. So the member first answers a linearizable
//! read, or the user is warned.

use crate::commands::target::{Fallback, Found, Target};
use std::fs::File;
use std::io::{IsTerminal as _, Seek as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::keys::{first_current, old_snapshot_warning};
use client::{FailureKind, Wire};
use os::Reopenable;

use super::arguments::Save;
use crate::commands::interrupt::or_interrupted;
use crate::download::{self, Existing, Part};
use crate::output;

/// The member that sends the snapshot.
struct Source {
    url: String,
    wire: Wire,
    connector: client::Connector,
    /// Whether it has all writes that the cluster has acknowledged.
    is_current: bool,
}

/// Opens standard output, a pipe or a device; `None` for an ordinary file.
fn stream(path: &Path) -> anyhow::Result<Option<File>> {
    let stream = match path.to_str() {
        Some("-" | "/dev/stdout") => std::io::stdout().as_fd().try_clone_to_owned().map(File::from),
        _ if os::descriptors::is_descriptor(path)
            || path
                .metadata()
                .is_ok_and(|it| it.file_type().is_fifo() || it.file_type().is_char_device()) =>
        {
            File::options().append(true).open(path)
        }
        _ if path.metadata().is_ok_and(|it| !it.is_file()) => {
            bail!("{} is neither a file nor a pipe", path.display())
        }
        _ => return Ok(None),
    };
    let stream = stream.with_context(|| format!("cannot open {}", path.display()))?;
    anyhow::ensure!(!stream.is_terminal(), "a snapshot is binary: redirect it to a file or a pipe");
    Ok(Some(stream))
}

/// Downloads and verifies a snapshot; returns the storage version too.
async fn receive(
    wire: Wire,
    file: &Reopenable,
    target: &Target,
) -> anyhow::Result<(String, node::backup::Status)> {
    let report: tui::ReportStep = Arc::new(|_| {});
    // As in etcdctl, a snapshot may take any time unless the flag is set.
    let version = match target.client.command_timeout()? {
        Some(limit) => tokio::time::timeout(limit, download::fetch(wire, file, 2 * limit, &report))
            .await
            .ok()
            .context("it took longer than --command-timeout")?,
        None => download::fetch(wire, file, client::snapshot::PART_WITHIN, &report).await,
    };
    Ok((version?, download::verify(file, &report).await?))
}

/// Saves a snapshot of one member.
pub async fn save(Save { file: path, json, target }: &Save) -> anyhow::Result<()> {
    let mut stream = stream(path)?;
    let Source { url, wire, connector, is_current } = source(target).await?;
    let failed = || format!("cannot save a snapshot from {url}");
    let (version, status) = match &mut stream {
        Some(stream) => {
            let mut spool = Reopenable::temporary(&std::env::temp_dir())
                .context("cannot create a temporary file: set TMPDIR")?;
            let received = receive(wire, &spool, target).await.with_context(failed)?;
            spool
                .rewind()
                .and_then(|()| std::io::copy(&mut &*spool, stream))
                .context("cannot write the snapshot to the pipe")?;
            received
        }
        None => {
            let part = Part::create(path, Existing::Replace)?;
            let received = or_interrupted(receive(wire, &part.file, target), || {
                "nothing was saved".to_owned()
            })
            .await
            .with_context(failed)?;
            if path.is_symlink() {
                output::print_error(&format!(
                    "warning: the link {} is replaced by a file; its target stays",
                    path.display()
                ));
            }
            part.publish().map(|()| received)?
        }
    };
    let file = path.to_string_lossy();
    let mut text = format!("Snapshot saved at {file}\n");
    text.extend((!version.is_empty()).then(|| format!("Server version {version}\n")));
    let document = serde_json::json!({
        "file": file, "size": status.total_size, "revision": status.revision, "keys": status.total_keys,
        "endpoint": url, "version": version, "current": is_current,
    });
    match (stream, json) {
        (None, _) => output::print_either(*json, &document, &text)?,
        (Some(_), true) => output::print_error(&document.to_string()),
        (Some(_), false) => output::print_error(text.trim_end()),
    }
    if client::v2::has_keys(&connector, &url).await {
        output::print_error(client::v2::SNAPSHOT_WARNING);
    }
    if !is_current {
        output::print_error(&old_snapshot_warning(&url));
    }
    Ok(())
}

/// The best member that is current, or else the one with the highest revision.
async fn best_member(found: &Found) -> anyhow::Result<Source> {
    let mut observer = found.observer();
    observer.survey().await;
    let unreachable = observer.cluster.unreachable();
    if let Some(failure) = unreachable.filter(|it| it.kind != FailureKind::Denied) {
        bail!("cannot reach {}: {failure}", found.title);
    }
    let (members, rows) = (observer.pool.best(), observer.cluster.rows());
    let current = first_current(members.iter().map(|(_, wire)| wire.clone()).collect()).await;
    let revision = |(url, _): &&(String, Wire)| {
        let row = rows.iter().find(|row| row.endpoint.as_ref() == Some(url))?;
        Some((row.voter, row.status.as_ref().filter(|_| row.healthy())?.revision))
    };
    let chosen =
        current.map(|at| &members[at]).or_else(|| members.iter().rev().max_by_key(revision));
    let (url, wire) = chosen.ok_or_else(client::pool::no_endpoint)?.clone();
    Ok(Source {
        url,
        wire,
        connector: found.credentials.connector.clone(),
        is_current: current.is_some(),
    })
}

/// A member of a named cluster, or else the endpoint, of which there must be exactly one.
async fn source(target: &Target) -> anyhow::Result<Source> {
    if target.has_name() {
        return best_member(&target.find(None).await?).await;
    }
    let found = target.open(target.resolve(None, Fallback::Endpoints)?).await?;
    let [url] = found.endpoints.as_slice() else {
        let given = target.client.endpoints.join(" ");
        bail!(
            "snapshot must be requested to one selected node, not multiple [{given}]; with \
             --cluster URL,URL a member is chosen"
        );
    };
    let client::Credentials { connector, session, .. } = found.credentials;
    let channel = connector.channel(url).with_context(|| format!("cannot connect to {url}"))?;
    let wire = Wire::new(channel, session);
    let is_current = first_current(vec![wire.clone()]).await.is_some();
    Ok(Source { url: url.clone(), wire, connector, is_current })
}
