//! The requests and plans that wait to be opened.
//!
//! Invariant: a request becomes plans only when those before it are done, by the cluster as it is then.

use std::collections::VecDeque;
use std::path::Path;

use operations::inventory::Inventory;
use operations::opening::{Opening, Preparation, needs_preparation, resolve};
use operations::plans::PlanKind;
use operations::request::PlanRequest;

use crate::cluster::shared::Shared;
use crate::commands::dialog::Prompt;
use crate::commands::{Command, Outbox};
use crate::messages::access::Secret;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};

#[derive(Debug, Default)]
pub struct Queue {
    pub later: VecDeque<PlanRequest>,
    /// The request whose turn it is, and its plans that are not open yet.
    pub request: Option<PlanRequest>,
    openings: VecDeque<Opening>,
    preparing: Option<RequestId>,
    pub preparation: Preparation,
    /// Why that request has no plan.
    pub failure: Option<String>,
    /// The prompt for a passphrase, until the page is shown.
    prompt: Option<Prompt>,
}

impl Queue {
    pub fn of_plan(kind: PlanKind) -> Self {
        Self { openings: [(kind, None)].into(), ..Self::default() }
    }

    pub fn of_requests(requests: Vec<PlanRequest>) -> Self {
        Self { later: requests.into(), ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.later.is_empty()
            && self.openings.is_empty()
            && self.preparing.is_none()
            && self.failure.is_none()
            && self.encrypted_key().is_none()
    }

    /// The key for whose passphrase the request waits.
    pub fn encrypted_key(&self) -> Option<&Path> {
        self.preparation.ca_files.encrypted_key()
    }

    /// `problem` is why the last one was not accepted.
    pub fn ask_for_passphrase(&mut self, problem: Option<String>) {
        if self.encrypted_key().is_some() && self.preparing.is_none() {
            self.prompt =
                Some(Prompt { is_secret: true, problem, ..Prompt::new(" passphrase: ", "") });
        }
    }

    pub fn decrypt(&mut self, out: &mut Outbox, passphrase: Secret) {
        let id = *self.preparing.insert(out.next_id());
        out.send(Effect::Decrypt(id, Box::new(self.preparation.clone()), passphrase));
    }

    /// The next plan, as soon as it can be opened.
    pub fn next(&mut self, shared: &Shared, out: &mut Outbox) -> Option<Opening> {
        if shared.is_reconnecting || self.preparing.is_some() || self.failure.is_some() {
            return None;
        }
        if let Some(prompt) = self.prompt.take() {
            out.run(Command::Prompt(prompt));
        }
        if self.encrypted_key().is_some() {
            return None;
        }
        if self.openings.is_empty() {
            let request = self.request.insert(self.later.pop_front()?);
            let polled = Inventory::of_polls(&shared.cluster, shared.now.unix_ms);
            if needs_preparation(request, &polled) {
                let id = *self.preparing.insert(out.next_id());
                out.send(Effect::Prepare(id, request.clone(), Box::new(polled)));
            } else {
                self.resolve(shared, Preparation::default());
            }
        }
        self.openings.pop_front()
    }

    fn resolve(&mut self, shared: &Shared, preparation: Preparation) {
        let Some(request) = &self.request else { return };
        match resolve(request, &shared.session.title, &shared.cluster, &preparation) {
            Ok(openings) => self.openings = openings.into(),
            Err(refusal) => self.failure = Some(refusal.text),
        }
        self.preparation = preparation;
    }

    /// Takes what was read for the request; returns any other message.
    pub fn receive(&mut self, shared: &Shared, msg: Msg) -> Option<Msg> {
        let mut problem = None;
        match msg {
            Msg::Reply(id, Ok(Reply::Prepared(preparation))) if self.preparing == Some(id) => {
                self.resolve(shared, preparation)
            }
            Msg::Reply(id, Err(failure)) if self.preparing == Some(id) => {
                if self.encrypted_key().is_some() {
                    problem = Some(failure.text);
                } else {
                    self.failure = Some(failure.text);
                }
            }
            other => return Some(other),
        }
        self.preparing = None;
        self.ask_for_passphrase(problem);
        None
    }
}
