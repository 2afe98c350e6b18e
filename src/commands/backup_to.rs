//! `backup --to`, and `check --backup`: a backup store of any etcd.
//!
//! Invariant: a store that cannot be read is never reported as good.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use backup_store::{Error, Event, Options, Origin, Recipient, Store, time_text};
use clap::Args;
use operations::assessment::{Cause, Finding, Severity};
use operations::inventory::Check;
use operations::session::OtherCluster;
use operations::time::unix_ms;
use protocol::identity::{ClusterIdentity, Reason, Sameness};

use super::interrupt::{Interrupted, stop_signal};
use super::target::Found;
use crate::output;

const CONTINUOUS_AGE_MAX: Duration = Duration::from_secs(5 * 60);
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(25 * 3600);

#[derive(Debug, Args)]
pub struct StoreFlags {
    /// Backup store to add a snapshot to; S3 uses the AWS_* variables, a profile or a role
    #[arg(long, value_name = "DIR|s3://BUCKET/PREFIX")]
    pub to: Option<PathBuf>,
    /// Keep running and record every change, so that --at can restore any second that was recorded
    #[arg(long, requires = "to")]
    follow: bool,
    /// Prune what is not needed to restore this period, e.g. 7d [default: keep all]
    #[arg(long, value_name = "DURATION", requires = "to", value_parser = period)]
    keep: Option<Duration>,
    /// Time between snapshots
    #[arg(long, value_name = "DURATION", requires = "follow", default_value = "6h", value_parser = period)]
    snapshot_every: Duration,
    /// Serve Prometheus metrics at /metrics; without an IP, listen on 127.0.0.1
    #[arg(long, value_name = "[IP:]PORT", requires = "follow", value_parser = address)]
    listen_metrics: Option<SocketAddr>,
    /// Encrypt to this public age key; may be repeated
    #[arg(long, value_name = "RECIPIENT", requires = "to")]
    encrypt_to: Vec<String>,
    /// Continue the store of another cluster; --keep then prunes that cluster's snapshots too
    #[arg(long, requires = "to")]
    force: bool,
}

fn address(text: &str) -> anyhow::Result<SocketAddr> {
    match text.strip_prefix("localhost:").unwrap_or(text).parse() {
        Ok(port) => Ok((Ipv4Addr::LOCALHOST, port).into()),
        Err(_) => text.parse().ok().context("write a port, or an address like 0.0.0.0:9379"),
    }
}

fn period(text: &str) -> anyhow::Result<Duration> {
    text::parse::duration(text)
        .ok()
        .filter(|it| it.as_secs() > 0)
        .context("write a duration like 30m, 6h or 7d, of at least 1s")
}

/// A closed or full output must not end the backup.
fn print(event: &Event, as_json: bool) {
    use std::io::Write as _;
    let (time, mut document) = (time_text(unix_ms()), serde_json::json!(event));
    document["time"] = time.clone().into();
    let line = if as_json {
        document.to_string()
    } else {
        format!("{time} {}", output::visible(&event.to_string()))
    };
    let _ = match event {
        Event::Warning { .. } if !as_json => writeln!(std::io::stderr(), "{line}"),
        _ => writeln!(std::io::stdout(), "{line}"),
    };
}

pub async fn run(
    found: &Found,
    place: &Path,
    flags: &StoreFlags,
    as_json: bool,
) -> anyhow::Result<ExitCode> {
    // clap would print a private key that was given by mistake.
    let recipients: Result<Vec<Recipient>, _> =
        flags.encrypt_to.iter().map(|it| it.parse()).collect();
    let options = Options {
        place: place.to_owned(),
        recipients: recipients
            .map_err(|why| protocol::UsageError(format!("--encrypt-to: {why}")))?,
        follow: flags.follow,
        keep: flags.keep,
        snapshot_every: flags.snapshot_every,
        cluster: found.known_as().identity,
        metrics: flags.listen_metrics,
        force: flags.force,
        endpoints: found.endpoints.clone(),
        credentials: found.credentials.clone(),
        report: Arc::new(move |event| print(&event, as_json)),
    };
    let is_done = backup_store::back_up(options, Box::pin(stop_signal())).await;
    match is_done
        .with_context(|| format!("cannot back up {} to {}", found.title, place.display()))?
    {
        true => Ok(ExitCode::SUCCESS),
        false => Err(Interrupted("the backup is not complete".to_owned()).into()),
    }
}

/// Adds one snapshot to a store, and prunes nothing.
pub async fn snapshot(cluster: OtherCluster, place: PathBuf) -> anyhow::Result<()> {
    let options = Options {
        place,
        recipients: Vec::new(),
        follow: false,
        keep: None,
        snapshot_every: SNAPSHOT_AGE_MAX,
        cluster: cluster.known_as.identity,
        metrics: None,
        force: false,
        endpoints: cluster.endpoints,
        credentials: cluster.credentials,
        report: Arc::new(|event| output::print_error(&event.to_string())),
    };
    backup_store::back_up(options, Box::pin(std::future::pending())).await?;
    Ok(())
}

/// What speaks against a store. One of release 0.3.0 with the right id is trusted, as it was then.
fn objection(origin: &Origin, sameness: Sameness) -> Option<String> {
    let cluster = &origin.identity;
    match sameness {
        Sameness::Same | Sameness::CannotTell(Reason::NotRecorded) => None,
        Sameness::Other(reason) => {
            Some(format!("it is a backup of another cluster, {cluster}, because {reason}"))
        }
        Sameness::CannotTell(reason) => Some(format!(
            "it is a backup of {cluster}, which may be another cluster because {reason}"
        )),
    }
}

/// What the user should know before data of a store is put into a cluster.
pub async fn origin_warning(origin: &Origin, cluster: OtherCluster) -> Option<String> {
    objection(
        origin,
        origin.compare(&cluster.known_as.identity, &cluster.endpoints, &cluster.credentials).await,
    )
}

async fn origin_finding(
    origin: &Origin,
    (found, id): (Found, u64),
    is_confirmed: bool,
) -> Option<(Severity, String)> {
    let present = ClusterIdentity { id: Some(id), ..found.known_as().identity };
    let sameness = origin.compare(&present, &found.endpoints, &found.credentials).await;
    match sameness {
        Sameness::Same if origin.identity.id != present.id => {
            let text =
                "the cluster has got a new id since the last snapshot: check that the backup runs";
            Some((Severity::Warning, text.to_owned()))
        }
        // Monitoring has a context of its own, whose user may read no keys.
        Sameness::CannotTell(Reason::Address)
            if is_confirmed || origin.identity.shares_address_with(&present) =>
        {
            None
        }
        Sameness::CannotTell(Reason::Address) => {
            let text =
                format!("{}: add --same-cluster if it is this one", objection(origin, sameness)?);
            Some((Severity::Unknown, text))
        }
        _ => Some((Severity::Warning, objection(origin, sameness)?)),
    }
}

/// `responding` is the cluster with its id. With `is_confirmed`, another address is no doubt.
pub async fn finding(
    place: &Path,
    age_max: Option<Duration>,
    responding: Option<(Found, u64)>,
    is_confirmed: bool,
) -> Finding {
    let latest = Store::open(place, None).and_then(|store| store.latest());
    judge(place, latest, age_max, responding, is_confirmed).await
}

/// The same for a store that has been read.
pub async fn judge(
    place: &Path,
    latest: Result<backup_store::Latest, Error>,
    age_max: Option<Duration>,
    responding: Option<(Found, u64)>,
    is_confirmed: bool,
) -> Finding {
    let (status, text) = match latest {
        Err(
            error @ (Error::Io { .. }
            | Error::S3(_)
            | Error::Credentials(_)
            | Error::LaterFormat(_)),
        ) => (Severity::Unknown, error.to_string()),
        Err(error) => (Severity::Warning, error.to_string()),
        Ok(latest) => {
            let age = Duration::from_millis(unix_ms().saturating_sub(latest.unix_ms));
            let age_max = age_max.unwrap_or(if latest.is_continuous {
                CONTINUOUS_AGE_MAX
            } else {
                SNAPSHOT_AGE_MAX
            });
            let state = format!(
                "its latest state, revision {}, is {} old",
                latest.revision,
                text::duration(age.as_secs())
            );
            if let Some(problem) = latest.problems.first() {
                (
                    Severity::Warning,
                    format!("{problem}; `snapshot status` shows what is still covered"),
                )
            } else if !latest.warnings.is_empty() && age <= age_max {
                (Severity::Warning, latest.warnings.join("; "))
            } else if let Some(cluster) = responding
                && let Some(finding) = origin_finding(&latest.origin, cluster, is_confirmed).await
            {
                finding
            } else if age > age_max {
                (Severity::Warning, format!("{state}: check that the backup runs"))
            } else {
                (Severity::Ok, state)
            }
        }
    };
    let text = output::without_secrets(&format!("{}: {text}", place.display()));
    if status == Severity::Ok {
        return Check::Backup.fine(text);
    }
    Check::Backup.problem(status, Cause::Backup, text, "look at the store with `snapshot status`, and at the output of the `backup` that writes it")
}
