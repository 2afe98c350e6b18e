//! What a plan and its steps are.
//!
//! A step is a small state machine: it gets an event and says what is to happen next. It does not
//! assume how a lost request ended, but asks the cluster. Every step can be started again, after a
//! failure or in a new session: [`Step::check`] finds out what is done already.

use super::rules::Intent;
use super::{Argument, PlanError};
use crate::cluster::Cluster;
use crate::cluster::quorum::Consequence;
use crate::cluster::saved_plan::Choices;
pub use crate::cluster::saved_plan::StepId;
use crate::level::Level;
use crate::maintenance::lock::Scope;
use crate::maintenance::{Answer, Maintenance};
use crate::time::Now;
use client::Failure;
use std::fmt::Debug;

/// What a plan decides by.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// The name of the cluster.
    pub title: &'a str,
    pub cluster: &'a Cluster,
    pub now: Now,
    /// Why nothing can be changed; `None` if something can.
    pub write_refusal: Option<&'static str>,
    /// Whether the connection has a client certificate.
    pub with_certificate: bool,
}

/// An operation of several steps.
pub trait Plan: Debug + Send + Sync {
    fn title(&self, seen: &Situation<'_>) -> String;

    /// Why the plan is useful now and what it has achieved; one paragraph each.
    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)>;

    /// How things stand after a run. The other facts are about what was still to be done.
    fn result(&self, seen: &Situation<'_>) -> Vec<String> {
        self.facts(seen).into_iter().take(1).map(|(_, text)| text).collect()
    }

    /// The fields that only this plan has in the output of `--json`.
    fn json_fields(&self) -> Vec<(&'static str, serde_json::Value)> {
        Vec::new()
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>>;

    /// Whether the cluster needs none of the steps that are left.
    fn is_needless(&self, _seen: &Situation<'_>) -> bool {
        false
    }

    /// What a later session needs to go on; `None` if the cluster itself tells it all.
    fn choices(&self) -> Option<Choices> {
        None
    }

    /// Whether it goes on with the saved plan that has these choices.
    fn resumes(&self, saved: &Choices) -> bool {
        self.choices().as_ref() == Some(saved)
    }

    /// A request whose answer the plan needs to decide what its steps do.
    fn survey(&self) -> Option<Maintenance> {
        None
    }

    fn surveyed(&mut self, _seen: &Situation<'_>, _answer: Answer) {}

    /// Whether a step makes sense without those before it. Then the user can choose which to run.
    fn is_any_order(&self) -> bool {
        false
    }

    /// What the user can change before the steps run: its name, and its value now.
    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        None
    }

    /// Reads a new value of the setting.
    fn parse(&self, _text: &str) -> Result<Argument, PlanError> {
        Err(PlanError::Unexpected)
    }

    /// Takes an argument. Afterwards all steps are to be done again.
    fn set(&mut self, _seen: &Situation<'_>, _argument: Argument) -> Result<(), PlanError> {
        Err(PlanError::Unexpected)
    }

    fn scope(&self) -> Scope {
        Scope::Disruption
    }

    /// Whether it is to leave a working cluster, which the runner then verifies.
    fn is_verified(&self) -> bool {
        true
    }
}

/// Whether a step can run now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// It can, and this is its effect on clients.
    Ready(Consequence),
    /// There is nothing to do, because of this.
    Done(String),
    /// It cannot be done here, because of this. The steps after it can.
    LeftOut(String),
    /// It cannot, because of this, with what to do about it.
    Blocked(String),
}

/// What a step reacts to.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The user starts the step, possibly again.
    Started,
    Answered(Result<Answer, Failure>),
    /// The members were polled. Sent once a second, also while a request is under way.
    Polled,
}

/// What a step wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send a request, and show this until it is answered. An earlier request without an answer is
    /// forgotten.
    Ask(Maintenance, String),
    /// Wait for the next event, and show this until then.
    Wait(String),
    /// The step is done, with this result.
    Done(String),
    /// The step cannot be done here, because of this. The steps after it can.
    LeftOut(String),
    /// The step has failed, because of this.
    Failed(String),
}

/// What a step can use to decide.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    pub seen: &'a Situation<'a>,
    /// How long the step has been running.
    pub running_ms: u64,
    /// Whether a request is under way.
    pub awaiting: bool,
}

pub trait Step: Debug + Send + Sync {
    fn id(&self) -> StepId;

    /// Whether what an earlier session has done in this step still holds. Operators also work by hand
    /// between two runs. If not, it and all later steps are to be done again.
    fn still_holds(&self, _seen: &Situation<'_>) -> bool {
        true
    }

    /// What it does, such as `defragment n2`. Scripts read this in `--json`, so it stays.
    fn title(&self, seen: &Situation<'_>) -> String;

    /// The same as people are shown it.
    fn label(&self, seen: &Situation<'_>) -> String {
        self.title(seen)
    }

    /// Whether it can run now, and its effect on clients. Checked again right before it starts.
    fn check(&self, seen: &Situation<'_>) -> Check;

    /// All disruptions that it makes, in their order, whether they have happened or not. The runner
    /// refuses a disruptive request that none of them covers.
    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        Vec::new()
    }

    /// Whether it only checks, so that a dry run includes it.
    fn is_check(&self) -> bool {
        false
    }

    /// After its failure: whether resuming cannot help, so that the next run begins anew.
    fn ends_plan(&self) -> bool {
        false
    }

    /// The commands that do the same, for a shell.
    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String>;

    /// Whether the user may leave it out while it is blocked, and go on with the others.
    fn is_optional(&self) -> bool {
        false
    }

    /// Whether a session that goes on with the plan does it again, because its result may be outdated.
    fn is_repeated(&self) -> bool {
        false
    }

    /// Whether it waits for the user to run these commands.
    fn needs_user(&self, _seen: &Situation<'_>) -> bool {
        false
    }

    /// While it runs: whether the time for the user's commands has come.
    fn is_users_turn(&self, seen: &Situation<'_>) -> bool {
        self.needs_user(seen)
    }

    /// Reacts to an event.
    fn next(&mut self, context: &Context<'_>, event: Event) -> Next;

    /// Whether it changes the cluster. A read-only session does not start it.
    fn writes(&self) -> bool {
        true
    }
}
