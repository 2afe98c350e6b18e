//! `snapshot save`: downloads a snapshot from a running member.
//!
//! The file gets its final name only after it is complete, synced to disk, and its SHA-256 matches.
//! A member that is cut off sends old data without an error. So the member first answers a linearizable
//! read, or the user is warned.

use crate::commands::target::{Found, Target};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::keys::{ANSWER_WITHIN, PROBE_KEY, kv};
use client::{FailureKind, Wire};
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use node::backup::{self, Progress};
use proto::etcdserverpb::RangeRequest;

use super::arguments::Save;
use crate::download::{Part, fetch, sync_directory};
use crate::output;

/// The member that sends the snapshot.
struct Source {
    url: String,
    wire: Wire,
    /// Whether it has all writes that the cluster has acknowledged.
    is_current: bool,
}

impl Source {
    async fn ask((url, wire): (String, Wire)) -> Self {
        let read = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
        let is_current = client::within(ANSWER_WITHIN, kv(wire.clone()).range(read)).await.is_ok();
        Self { url, wire, is_current }
    }
}

/// Saves a snapshot of one member.
pub async fn save(arguments: &Save) -> anyhow::Result<()> {
    let Source { url, wire, is_current } = source(&arguments.target).await?;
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
    if !is_current {
        output::print_error(&format!(
            "warning: the snapshot may lack recent writes, because {url} answers no linearizable \
             read; save another when the member has a leader"
        ));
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
    let mut asked: FuturesOrdered<_> = observer.pool.best().into_iter().map(Source::ask).collect();
    let mut others = Vec::new();
    while let Some(source) = asked.next().await {
        if source.is_current {
            return Ok(source);
        }
        others.push(source);
    }
    let rows = observer.cluster.rows();
    let revision = |source: &Source| {
        let row = rows.iter().find(|row| row.endpoint.as_ref() == Some(&source.url))?;
        Some((row.voter, row.status.as_ref().filter(|_| row.healthy())?.revision))
    };
    Ok(others.into_iter().rev().max_by_key(revision).ok_or_else(client::pool::no_endpoint)?)
}

/// A member of a named cluster, or else the endpoint, of which there must be exactly one.
async fn source(target: &Target) -> anyhow::Result<Source> {
    if target.has_name() {
        return best_member(&target.find(None).await?).await;
    }
    let client = &target.client;
    let urls = client.urls().await?;
    let [url] = urls.as_slice() else {
        let given = client.endpoints.join(" ");
        bail!(
            "snapshot must be requested to one selected node, not multiple [{given}]; with \
             --cluster URL,URL a member is chosen"
        );
    };
    let session = client.session()?;
    let channel = client.connector()?.channel(url);
    let channel = channel.with_context(|| format!("cannot connect to {url}"))?;
    Ok(Source::ask((url.clone(), Wire::new(channel, session))).await)
}
