//! Several steps that the user sees as one.
//!
//! Invariant: it begins with the first one each time, and each finds out whether it is done already.

use super::rules::Intent;
use super::step::{Check, Context, Event, Next, Situation, Step};

/// How long a step may be blocked: the polls have not yet shown what the step before it did.
const BLOCKED_FOR_MS: u64 = 30_000;

#[derive(Debug)]
pub struct Sequence {
    steps: Vec<Box<dyn Step>>,
    at: usize,
    /// When the present step got its turn, and whether it has started.
    since_ms: u64,
    has_started: bool,
    result: String,
}

impl Sequence {
    pub fn new(steps: Vec<Box<dyn Step>>) -> Self {
        Self { steps, at: 0, since_ms: 0, has_started: false, result: String::new() }
    }

    /// If the user has a part in it, only the commands of that part: the plan runs the others.
    pub fn commands(&self, seen: &Situation<'_>) -> Vec<String> {
        let is_by_hand = self.steps.iter().any(|step| step.needs_user(seen));
        let shown = self.steps.iter().filter(|step| !is_by_hand || step.needs_user(seen));
        shown.flat_map(|step| step.etcdctl(seen)).collect()
    }

    pub fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.steps.iter().flat_map(|step| step.intents(seen)).collect()
    }

    pub fn is_users_turn(&self, seen: &Situation<'_>) -> bool {
        self.has_started && self.steps.get(self.at).is_some_and(|step| step.is_users_turn(seen))
    }

    /// Its result is that of the last step.
    pub fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        if event == Event::Started {
            (self.at, self.since_ms, self.has_started) = (0, 0, false);
        }
        while let Some(step) = self.steps.get_mut(self.at) {
            let running_ms = context.running_ms.saturating_sub(self.since_ms);
            let own = Context { running_ms, ..*context };
            let next = match step.check(context.seen) {
                _ if self.has_started => step.next(&own, event.clone()),
                Check::Ready(_) => {
                    self.has_started = true;
                    step.next(&own, Event::Started)
                }
                Check::Done(text) | Check::LeftOut(text) => Next::Done(text),
                Check::Blocked(why) if running_ms < BLOCKED_FOR_MS => Next::Wait(why),
                Check::Blocked(why) => Next::Failed(why),
            };
            let (Next::Done(result) | Next::LeftOut(result)) = next else { return next };
            (self.at, self.since_ms, self.has_started) = (self.at + 1, context.running_ms, false);
            self.result = result;
        }
        Next::Done(self.result.clone())
    }
}
