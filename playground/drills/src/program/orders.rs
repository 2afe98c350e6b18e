//! Carries out the orders of the judge.
//!
//! Invariant: each order gets one response, which says what was seen and not what it means.

use std::time::Duration;

use protocol::call_fault::{CallFault, CallRule};
use protocol::{LinkFault, Request};

use super::judge::record::{Look, Response};
use super::judge::{LOOK_EVERY, Order, Stretch};
use super::shell::{Process, ending};
use super::{Objection, PATIENCE, Program, silence};
use crate::applications::run::ClientAction;

/// Responses are delayed by this, so that a lock which is held for a moment lasts until the pause.
const SLOW_MOTION: LinkFault = LinkFault::Delay { ms: 300, jitter_ms: 0 };

/// What the orders for one question leave behind. It ends with the answer.
#[derive(Default)]
pub struct Leftovers {
    /// The last attempt of `--ready`.
    ready: Option<Process>,
    has_slowed_down: bool,
}

impl Program {
    pub(super) async fn carry_out(
        &self,
        order: Order,
        left: &mut Leftovers,
    ) -> Result<Response, Objection> {
        let done = |()| Response::Done;
        match order {
            Order::CatchUp => self.catch_up().await.map(done),
            Order::Refresh => self.refresh().await.map(|_| Response::Done),
            Order::Look { after } => self.look(after, left).await.map(Response::Look),
            Order::Exits { after } => {
                tokio::time::sleep(after).await;
                Ok(Response::Exits(self.instances.lock().exits()))
            }
            Order::Read(spans) => self.read_all(spans).await,
            Order::Change { ranges, may_invent } => self.change_all(ranges, may_invent).await,
            Order::Advice => self.advice().await.map(Response::Advice),
            Order::Unread => silence::unread_at_proxies(&self.shell).map(Response::Unread),
            Order::Output(name) => Ok(Response::Output(self.shell.output(name).pop())),
            Order::TryReady(instance) => {
                if let Some(line) = &self.options.ready {
                    left.ready = Some(self.shell.start_line("ready", &instance, line)?);
                }
                Ok(Response::Done)
            }
            Order::StartLoad => {
                self.start_load();
                Ok(Response::Done)
            }
            Order::StopLoad => {
                self.stop_load().await;
                Ok(Response::Done)
            }
            Order::Act(action, instance) => {
                let said = self.instances.lock().act(action, &instance)?;
                if action == ClientAction::Pause {
                    self.catch_up().await?;
                }
                Ok(Response::Acted(said))
            }
            Order::LoseAnswer(prefix) => {
                let rule =
                    CallRule { prefix, times: Some(1), ..CallRule::new(CallFault::LoseAnswer) };
                self.request(Request::CallFault(rule)).await.map(done)
            }
            Order::Heal => self.request(Request::Heal).await.map(done),
            Order::SlowDown => {
                self.set_links(SLOW_MOTION).await?;
                left.has_slowed_down = true;
                Ok(Response::Done)
            }
            Order::TakeOver { instance, claims } => {
                self.install_rival(claims).await?;
                self.catch_up().await?;
                self.instances.lock().allow_end(&instance);
                Ok(Response::Done)
            }
            Order::Release => {
                self.remove_rival().await?;
                let has_started_any = self.instances.lock().revive()?;
                self.start_load();
                Ok(Response::Released { has_started_any })
            }
        }
    }

    pub(super) async fn clean_up(&self, left: Leftovers) -> Result<(), Objection> {
        if left.has_slowed_down {
            self.set_links(LinkFault::Ok).await?;
        }
        Ok(())
    }

    async fn look(&self, after: Duration, left: &mut Leftovers) -> Result<Look, Objection> {
        tokio::time::sleep(after).await;
        let view = self.refresh().await?;
        let has_leader = view.running_leader().is_some() && view.has_quorum();
        Ok(Look {
            leaderless: if has_leader { None } else { Some(view.reason) },
            exits: self.instances.lock().exits(),
            ready: left.ready.as_mut().and_then(Process::status).map(ending),
        })
    }

    async fn request(&self, request: Request) -> Result<(), Objection> {
        self.supervisor.perform(request).await?;
        Ok(())
    }

    async fn set_links(&self, fault: LinkFault) -> Result<(), Objection> {
        let to = self.setup.instances.join(",");
        self.request(Request::Link { from: "all".to_owned(), to, fault }).await
    }

    pub fn start_load(&self) {
        self.instances.lock().load.clone_from(&self.options.load);
    }

    /// Gives a request of the load the time to end, so that a check can compare exact numbers.
    pub async fn stop_load(&self) {
        self.instances.lock().load = None;
        let (began, limit) = (self.now(), self.scaled(PATIENCE / 5));
        while self.instances.lock().is_loaded()
            && self.now().counted_since(began, Stretch::Duty, &self.setup) < limit
        {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        self.instances.lock().kill_load();
    }
}
