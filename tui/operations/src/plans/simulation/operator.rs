//! An operator who runs one command with the production [`Runner`], and accepts each prompt after a while.
//!
//! Invariant: a script that has begun runs to its end, whatever becomes of its operator.

use client::{Failure, FailureKind};
use hosts::{Outcome, Task};
use protocol::NodeAction;
use rand::Rng as _;
use rand::rngs::StdRng;

use super::etcd::{host_of, name};
use super::session::{Laptop, Session};
use super::world::{Warrant, World, failure};
use crate::cluster::risk::{Risk, RiskKind};
use crate::cluster::saved_plan::Choices;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::{Argument, MemberPlan, Order, Plan, PlanKind, Rule, Runner, State, WayOn};

#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    Replace(usize),
    Act(NodeAction, usize),
    RollingRestart,
    Upgrade(String),
    Recover { has_snapshot: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Exit {
    Done,
    LeftOut,
    Failed(WayOn),
    Crashed,
}

/// A script on a host. A stop drains first, and a restart takes a while.
#[derive(Debug)]
pub struct Script {
    at: usize,
    task: Task,
    pub due: u64,
    pub token: u64,
    warrant: Warrant,
}

impl Script {
    /// Its outcome, or `None` if it has more to do.
    pub fn advance(&mut self, world: &mut World) -> Option<Result<Answer, Failure>> {
        let is_alive = !self.task.writes()
            || world.marks.iter().any(|it| it.is_script && it.token == self.token)
            || Rule::Lock.is_sabotaged();
        let outcome = if is_alive {
            world.run(self.at, &self.task, &self.warrant)
        } else {
            Err(failure(FailureKind::Route))
        };
        if outcome.is_ok() && matches!(self.task, Task::Upgrade(_) | Task::Act(NodeAction::Restart))
        {
            (self.task, self.due) = (Task::Act(NodeAction::Start), world.etcd.now + 2);
            return None;
        }
        world.marks.retain(|it| !it.is_script || it.token != self.token);
        Some(if world.is_routed(self.at) {
            outcome.map(Answer::Host)
        } else {
            Err(failure(FailureKind::Route))
        })
    }
}

#[derive(Debug)]
pub struct Operator {
    pub command: Command,
    pub session: Session,
    plan: Option<Box<dyn Plan>>,
    runner: Runner,
    /// Until when it surveys, thinks about a prompt, or waits for a poll.
    busy_until: u64,
    prompt: Option<Vec<Risk>>,
    request: Option<Maintenance>,
    pub response: Option<Result<Answer, Failure>>,
    /// Whether the response to its next disruptive request is lost.
    pub loses_response: bool,
    awaits: Option<Maintenance>,
    warrant: Warrant,
    /// The number of faults at its last inspection.
    pub inspected: u64,
    pub exit: Option<Exit>,
}

impl Operator {
    pub fn new(world: &mut World, command: Command, laptop: Laptop) -> Self {
        world.note(format_args!("$ {command:?}"));
        let (session, busy_until) = (Session::open(world, laptop), world.etcd.now + 3);
        let (runner, warrant) = (Runner::default(), Warrant::default());
        Self {
            command,
            session,
            plan: None,
            runner,
            busy_until,
            prompt: None,
            request: None,
            response: None,
            loses_response: false,
            awaits: None,
            warrant,
            inspected: 0,
            exit: None,
        }
    }

    fn open(&mut self, world: &mut World) {
        let seen = self.session.seen(world);
        let (kind, argument) = match self.command.clone() {
            Command::Replace(at) => (
                PlanKind::Members(MemberPlan::Replace(
                    seen.cluster.site(&name(at)).unwrap().member.id,
                )),
                None,
            ),
            Command::Act(action, at) => (PlanKind::Act(action, vec![name(at)]), None),
            Command::RollingRestart => (PlanKind::RollingRestart, None),
            Command::Upgrade(version) => {
                (PlanKind::Upgrade, Some(Argument::Program(format!("/{version}"))))
            }
            Command::Recover { has_snapshot } => (
                PlanKind::Recover,
                has_snapshot.then(|| Argument::Source {
                    snapshot: Some("/monday.db".into()),
                    member: None,
                }),
            ),
        };
        let mut plan = kind.build(&seen);
        let is_refused = kind.obstacle(seen.cluster).is_some()
            || argument.is_some_and(|it| plan.set(&seen, it).is_err());
        self.runner = Runner::unattended(&*plan, &seen);
        // This operator does no work by hand.
        if is_refused || matches!(kind, PlanKind::Members(_)) && plan.choices().is_none() {
            self.exit = Some(Exit::Failed(WayOn::Unchanged));
        }
        self.plan = Some(plan);
    }

    fn drive(
        &mut self,
        world: &mut World,
        random: &mut StdRng,
        act: impl FnOnce(&mut Runner, &crate::plans::Situation<'_>, &mut Vec<Order>),
    ) {
        let (mut orders, Some(plan), Some(index)) = (Vec::new(), &self.plan, self.runner.next())
        else {
            return;
        };
        let seen = self.session.seen(world);
        act(&mut self.runner, &seen, &mut orders);
        if self.session.is_gone || self.runner.is_users_turn(&seen) {
            self.runner.halt(State::Failed("interrupted".to_owned()));
            orders.clear();
        }
        if self.runner.running().is_none() {
            world.note(format_args!(
                "{}: {:?}",
                self.runner.rows[index].step.title(&seen),
                self.runner.rows[index].state
            ));
            (self.request, self.awaits, self.busy_until) =
                (None, None, world.etcd.now + u64::from(!orders.is_empty()));
        }
        if let Some(progress) = self.runner.unsaved(&**plan, &seen) {
            self.session.cluster.keep_plan(progress);
        }
        for order in orders {
            match order {
                Order::Ask(request) => {
                    (self.request, self.awaits, self.response) = (Some(request), None, None)
                }
                Order::Confirm { risks, .. } => {
                    world.note(format_args!("prompt: {}", crate::cluster::risk::describe(&risks)));
                    self.runner.unlock();
                    self.session.unlock(world);
                    (self.prompt, self.warrant.faults) = (Some(risks), None);
                    self.busy_until += random.random_range(0..8);
                }
                Order::PollNow | Order::Halted(_) => {}
            }
        }
        let is_partial = self.runner.rows.iter().any(|row| matches!(row.state, State::Skipped(_)));
        let ending = self.runner.next().is_none().then_some(if is_partial {
            Exit::LeftOut
        } else {
            Exit::Done
        });
        self.exit = self.runner.way_on(&**plan).map(Exit::Failed).or(ending);
        if self.exit.is_some() {
            self.session.unlock(world);
        }
    }

    /// A second has passed.
    pub fn poll(&mut self, world: &mut World, random: &mut StdRng) {
        self.session.poll(world);
        self.session.renew(world);
        if self.runner.running().is_some() {
            self.drive(world, random, Runner::polled);
        }
    }

    /// Does the next thing that needs no time. Returns whether there was one.
    pub fn act(
        &mut self,
        world: &mut World,
        random: &mut StdRng,
        scripts: &mut Vec<Script>,
    ) -> bool {
        if let Some(request) = self.request.take() {
            self.send(world, random, request, scripts);
        } else if let Some(mut response) = self.response.take() {
            let Some(request) = self.awaits.take() else { return true };
            if let Maintenance::Host(name, _) = &request {
                self.session.look(world, Some(host_of(name)));
            }
            if request.disrupts() && std::mem::take(&mut self.loses_response) {
                response = Err(failure(if matches!(request, Maintenance::Host(..)) {
                    FailureKind::Route
                } else {
                    FailureKind::Timeout
                }));
            }
            self.drive(world, random, |runner, seen, orders| {
                runner.answered(seen, orders, response)
            });
        } else if self.runner.running().is_some() || world.etcd.now < self.busy_until {
            return false;
        } else if self.plan.is_none() {
            self.open(world);
        } else {
            let risks = self.prompt.take().unwrap_or_default();
            self.runner.accept(&risks);
            for Risk { kind, .. } in risks {
                if let RiskKind::StaysOff(name) = &kind {
                    world.kept_off.insert(host_of(name));
                }
                self.warrant.accepted.push(kind);
            }
            self.drive(world, random, |runner, seen, orders| {
                drop(runner.start(seen, orders, runner.next().unwrap(), false))
            });
        }
        true
    }

    fn send(
        &mut self,
        world: &mut World,
        random: &mut StdRng,
        mut request: Maintenance,
        scripts: &mut Vec<Script>,
    ) {
        let plan = self.plan.as_ref().unwrap();
        self.warrant.drops_writes = matches!(plan.choices(), Some(Choices::Recover(it)) if it.lacks > 0 || it.snapshot.is_some());
        let warrant = self.warrant.clone();
        self.warrant.faults = matches!(request, Maintenance::Inspect(_)).then_some(world.faults);
        self.inspected = self.warrant.faults.unwrap_or(self.inspected);
        if let Maintenance::Act(names, action) = &request {
            request = Maintenance::Host(names[0].clone(), Task::Act(*action));
        }
        if request.disrupts() {
            world.note(format_args!("  {} by {}", request.etcdctl(), self.session.token));
        }
        self.awaits = Some(request.clone());
        let Maintenance::Host(name, task) = request else {
            self.response = Some(self.session.call(world, request, &warrant));
            return;
        };
        let (at, token) = (host_of(&name), self.session.token);
        self.session.look(world, Some(at));
        let (sites, site) =
            (&self.session.cluster.sites, self.session.cluster.site(&name).unwrap());
        let listed: Vec<u64> =
            sites.iter().filter(|it| it.is_listed).map(|it| it.member.id).collect();
        self.response = match hosts::refusal(site, &task, &listed) {
            _ if !world.is_routed(at) => Some(Err(failure(FailureKind::Route))),
            _ if hosts::is_done(site, &task) => Some(Ok(Answer::Host(Outcome::Done))),
            Some(why) => Some(Err(Failure::local(why))),
            None if task.writes()
                && !Rule::Lock.is_sabotaged()
                && world.mark(Some(at), token, &plan.scope(), true).is_err() =>
            {
                Some(Err(failure(FailureKind::Busy)))
            }
            None => {
                let due =
                    world.etcd.now + if task.writes() { random.random_range(0..3) } else { 0 };
                scripts.push(Script { at, task, due, token, warrant });
                None
            }
        };
    }
}
