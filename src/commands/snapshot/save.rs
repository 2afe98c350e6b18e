//! `snapshot save`: downloads a snapshot from a running member.
//!
//! The file gets its final name only after it is complete, synced to disk, and its SHA-256 matches.
//! A member that is cut off sends old data without an error. So the member first answers a linearizable
//! read, or the user is warned.

use crate::commands::target::{Fallback, Found, Target};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::keys::{first_current, old_snapshot_warning};
use client::{FailureKind, Wire};
use node::backup::{self, Progress};

use super::arguments::Save;
use crate::download::{Part, fetch, sync_directory};
use crate::output;

/// The member that sends the snapshot.
struct Source {
    url: String,
    wire: Wire,
    connector: client::Connector,
    /// Whether it has all writes that the cluster has acknowledged.
    is_current: bool,
}

/// Saves a snapshot of one member.
pub async fn save(arguments: &Save) -> anyhow::Result<()> {
    let Source { url, wire, connector, is_current } = source(&arguments.target).await?;
    let part = Part::of(&arguments.file);
    let report: tui::ReportStep = Arc::new(|_| {});
    let fetch = fetch(wire, &part, &report);
    // As in etcdctl, a snapshot may take any time unless the flag is set.
    let fetched = match arguments.target.client.command_timeout()? {
        Some(limit) => tokio::time::timeout(limit, fetch)
            .await
            .unwrap_or_else(|_| Err(anyhow::anyhow!("it took longer than --command-timeout"))),
        None => fetch.await,
    };
    let version = fetched.with_context(|| format!("cannot save a snapshot from {url}"))?;
    let verified = backup::file::verify(&part.0, &Progress::default());
    verified.context("the download is not a complete snapshot")?;
    std::fs::rename(&part.0, &arguments.file)
        .with_context(|| format!("cannot create {}", arguments.file.display()))?;
    sync_directory(&arguments.file)?;
    let file = arguments.file.to_string_lossy();
    let mut text = format!("Snapshot saved at {file}\n");
    text.extend((!version.is_empty()).then(|| format!("Server version {version}\n")));
    let size = std::fs::metadata(&arguments.file)?.len();
    let document = serde_json::json!({ "file": file, "size": size, "endpoint": url, "version": version, "current": is_current });
    output::print_either(arguments.json, &document, &text)?;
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
