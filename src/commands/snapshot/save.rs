//! `snapshot save`: downloads a snapshot from a running member.
//!
//! The file gets its final name only after it is complete, synced to disk, and its SHA-256 matches.

use crate::commands::target::Target;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::Wire;
use node::backup::{self, Progress};

use super::arguments::Save;
use crate::download::{Part, fetch, sync_directory};
use crate::output;

/// Saves a snapshot of one member.
pub async fn save(arguments: &Save) -> anyhow::Result<()> {
    let (url, wire) = source(&arguments.target).await?;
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
    output::print(&format!("Snapshot saved at {}\n", arguments.file.display()))?;
    if !version.is_empty() {
        output::print(&format!("Server version {version}\n"))?;
    }
    Ok(())
}

/// The best member of a named cluster, or else the endpoint, of which there must be exactly one.
async fn source(target: &Target) -> anyhow::Result<(String, Wire)> {
    if target.has_name() {
        let best = target.find(None).await?.pool().await?.best().into_iter().next();
        return Ok(best.ok_or_else(client::pool::no_endpoint)?);
    }
    let client = &target.client;
    let urls = client.urls().await?;
    let [url] = urls.as_slice() else {
        let given = client.endpoints.join(" ");
        bail!("snapshot must be requested to one selected node, not multiple [{given}]");
    };
    let session = client.session()?;
    let channel = client.connector()?.channel(url);
    let channel = channel.with_context(|| format!("cannot connect to {url}"))?;
    Ok((url.clone(), Wire::new(channel, session)))
}
