//! The engine for plans, as the supervisor of a local cluster runs it.
//!
//! Invariant: only a recovery accepts risks, because there is no prompt here.

use futures::future::BoxFuture;
use operations::plan_run::Operator;
use operations::plans::{Consent, NodePlan, PlanKind, WayOn};
use playground::Client;
use playground::membership::{Change, Progress};
use protocol::{NodeAction, Refusal};

use super::plan;
use super::target::Found;
use crate::{output, state_dir};

struct Supervisor {
    progress: Progress,
    is_recovery: bool,
}

impl Operator for Supervisor {
    fn consent(&self) -> Consent {
        if self.is_recovery { Consent::All } else { Consent::None }
    }

    fn progress(&mut self, text: &str, _is_users_turn: bool) {
        (self.progress)(text);
    }
}

pub fn run(
    cluster: String,
    change: Change,
    progress: Progress,
) -> BoxFuture<'static, Result<String, Refusal>> {
    let kind = match change {
        Change::Replace(node) => PlanKind::Nodes(NodePlan::Replace(node)),
        Change::Grow(nodes) => PlanKind::Nodes(NodePlan::Add(nodes)),
        Change::Shrink(nodes) => PlanKind::Nodes(NodePlan::Remove(nodes)),
        Change::Start(node) => PlanKind::Act(NodeAction::Start, vec![node]),
        Change::Recover => PlanKind::Recover,
    };
    Box::pin(async move {
        carry_out(&cluster, kind, progress)
            .await
            .map_err(|why| Refusal { usage: false, text: output::sentence(&why) })
    })
}

async fn carry_out(cluster: &str, kind: PlanKind, progress: Progress) -> anyhow::Result<String> {
    let home = state_dir::open()?;
    let found = Found::as_owner(&home, Client::connect(&home, cluster).await?.view().await?);
    let mut plan = plan::open(&found, &kind, None, false).await?;
    plan.run(&mut Supervisor { progress, is_recovery: kind == PlanKind::Recover }).await;
    match plan.shortfall() {
        Some(step) if plan.way_on() == Some(WayOn::Unchanged) => anyhow::bail!("{}", step.text),
        Some(step) => anyhow::bail!("{}: {}", step.title, step.text),
        None => Ok(plan.steps().pop().map(|step| step.text).unwrap_or_default()),
    }
}
