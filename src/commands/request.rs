//! Runs a request on the command line.
//!
//! Invariant: `operations` decides which plans that takes.

use std::process::ExitCode;

use clap::Arg;
use operations::cluster::Cluster;
use operations::inventory::Inventory;
use operations::opening::{prepare, resolve};
use operations::plans::PlanKind;
use operations::remote::Remote;
use operations::request::PlanRequest;
use playground::PlaygroundError;

use super::plan::{self, PlanFlags};
use super::target::{Found, POLL_EVERY};
use crate::output;

pub const GOES_ON: &str =
    "the step that had begun will finish; the same command resumes from there";

/// Makes a wrong `--at` wrong usage.
pub fn checking_time(flag: Arg) -> Arg {
    flag.value_parser(|text: &str| text.parse::<backup_store::At>().map(|_| text.to_owned()))
}

/// The cluster, as far as the request needs it before its plan is opened.
async fn members(found: &Found, remote: Option<&Remote>, request: &PlanRequest) -> Cluster {
    match (remote, request.selector()) {
        (Some(remote), Some(selector)) => {
            // It may name a member that a recovery has left out.
            remote.search_members().await;
            remote.await_members(&Vec::from_iter(selector.split(',').map(str::to_owned))).await;
            remote.cluster()
        }
        (Some(remote), None) => remote.cluster(),
        (None, Some(_)) => {
            let mut observer = found.observer();
            observer.survey().await;
            observer.cluster
        }
        (None, None) => Cluster::default(),
    }
}

/// Runs its plans, until one does not succeed.
pub async fn run(
    found: &Found,
    request: &PlanRequest,
    flags: PlanFlags,
) -> anyhow::Result<ExitCode> {
    run_if(found, request, flags, |_| Ok(())).await
}

/// The same, unless `is_meant` refuses the cluster that a plan has found.
pub async fn run_if(
    found: &Found,
    request: &PlanRequest,
    flags: PlanFlags,
    is_meant: impl Fn(&Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    let remote = found.supervisor(POLL_EVERY).await;
    let mut session = match &remote {
        Some(remote) => remote.context.clone(),
        None => {
            let pool = client::Pool::new(found.credentials.clone());
            pool.set_endpoints(&found.endpoints);
            found.edits(pool.into())?
        }
    };
    session.means.unpack_backup = Some(super::restore::unpacker());
    let mut cluster = members(found, remote.as_deref(), request).await;
    cluster.saved_plans = session.saved_plans();
    let mut preparation =
        prepare(&session, request, Inventory::of_polls(&cluster, operations::time::unix_ms()))
            .await?;
    super::renew::decrypt_keys(&mut preparation.ca_files).await?;
    if let Some(doubt) = preparation.backup.as_ref().and_then(|backup| backup.doubt.as_ref()) {
        output::print_error(&format!("warning: {doubt}"));
    }
    for (kind, argument) in
        resolve(request, &found.title, &cluster, &preparation).map_err(PlaygroundError::from)?
    {
        let plan = match &remote {
            Some(remote) => remote.plan(&kind, argument, request.is_anew()).await?,
            None => plan::open(found, &kind, argument, request.is_anew()).await?,
        };
        is_meant(plan.cluster())?;
        let interrupted = match kind {
            PlanKind::FreeSpace => "the members finish the step that had begun",
            PlanKind::Renew(..) => {
                "each file has its old or its new certificate; the same command renews all"
            }
            _ => GOES_ON,
        };
        let status = plan::run(plan, found, flags, interrupted).await?;
        if status != ExitCode::SUCCESS {
            return Ok(status);
        }
    }
    Ok(ExitCode::SUCCESS)
}
