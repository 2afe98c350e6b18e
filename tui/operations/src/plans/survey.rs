//! The only step of a plan whose survey has not ended, or has failed.
//!
//! Invariant: it never runs.

use super::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// With the reason why the plan has no other steps.
#[derive(Clone, Debug)]
pub struct Unsurveyed(pub String);

impl Default for Unsurveyed {
    fn default() -> Self {
        Self("waiting for the hosts".to_owned())
    }
}

impl Step for Unsurveyed {
    fn id(&self) -> StepId {
        StepId::Survey
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "make the plan".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Blocked(self.0.clone())
    }

    fn is_check(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, _context: &Context<'_>, _event: Event) -> Next {
        Next::Failed(self.0.clone())
    }
}
