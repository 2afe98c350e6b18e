//! How far the plan is, for the header and for a user who leaves.
//!
//! Invariant: a plan counts from its first disruption until its end, also while it is stopped.

use operations::request::PlanRequest;

use super::PlanScreen;
use crate::cluster::shared::{PlanProgress, Shared};

impl PlanScreen {
    pub fn progress(&self, shared: &Shared) -> Option<PlanProgress> {
        let open = self.open.as_ref()?;
        let runner = open.driver.runner();
        let is_running = open.driver.is_busy();
        let is_asking = open.prompt.is_some();
        // A plan that saves nothing leaves a working cluster after each step.
        let is_halfway = runner.has_begun
            && shared.cluster.saved_plans.iter().any(|saved| {
                open.driver.plan().choices().is_some_and(|own| own.is_like(&saved.choices))
            });
        let index =
            runner.running().or(runner.next()).filter(|_| is_running || is_asking || is_halfway)?;
        let seen = shared.situation();
        Some(PlanProgress {
            title: text::capitalized(&open.driver.plan().title(&seen)),
            step: format!(
                "{}/{} {}",
                index + 1,
                runner.rows.len(),
                runner.rows[index].step.label(&seen)
            ),
            is_running,
            is_asking,
        })
    }

    /// What the end of the session leaves unfinished, and how that is resumed.
    pub fn state_if_left(&self, shared: &Shared) -> Vec<String> {
        let Some((open, progress)) = self.open.as_ref().zip(self.progress(shared)) else {
            return Vec::new();
        };
        let members = Vec::from_iter(
            shared.cluster.rows().iter().map(|row| format!("{} {}", row.name, row.state_label())),
        );
        let (health, _) = shared.health();
        let choices = open.driver.plan().choices();
        let saved = shared
            .cluster
            .saved_plans
            .iter()
            .find(|saved| choices.as_ref().is_some_and(|own| own.is_like(&saved.choices)));
        let title = &shared.session.title;
        let command = match saved.and_then(PlanRequest::finishing).or(open.request.clone()) {
            Some(request) if shared.session.local || shared.session.is_saved_context => format!(
                ", or run {}",
                advice::request(&request.to_string(), title, shared.session.local)
            ),
            _ => String::new(),
        };
        let way = if saved.is_some() { "type `:continue`" } else { "begin the plan again" };
        vec![
            format!(
                "The plan \"{}\" is not finished, and does not go on without this session. It is at step {}, which may still take effect.",
                progress.title, progress.step
            ),
            format!("The cluster is left like this: {} ({}).", health.reason, members.join(", ")),
            format!("To resume, open {title} and {way}{command}."),
        ]
    }
}
