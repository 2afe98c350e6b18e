//! An operator who runs one command with the production [`Driver`], answers each prompt after a while,
//! and starts a new member by hand where the plan asks for that.
//!
//! Invariant: a script that has begun runs to its end, whatever becomes of its operator.

use client::{Failure, FailureKind};
use hosts::{Outcome, Task};
use protocol::NodeAction;
use rand::Rng as _;
use rand::rngs::StdRng;

use super::by_hand;
use super::etcd::{host_of, name};
use super::session::{Laptop, Session};
use super::world::{Warrant, World, failure};
use crate::cluster::risk::RiskKind;
use crate::cluster::saved_plan::Choices;
use crate::maintenance::member_list::Search;
use crate::maintenance::{Answer, Evidence, Maintenance};
use crate::plans::{
    Argument, Driver, Mode, Order, PlanKind, Prompt, Rule, Situation, State, Status, WayOn,
};

/// How many seconds it lets a plan wait for work that it cannot do, before it presses Ctrl-C.
const PATIENCE: u64 = 20;

#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    Replace(usize),
    Act(NodeAction, usize),
    MoveLeader(usize),
    RollingRestart,
    Upgrade(String),
    Recover { has_snapshot: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Exit {
    Done,
    LeftOut,
    Failed(WayOn),
    /// It was interrupted while the plan waited for the user.
    Interrupted,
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
    driver: Option<Driver>,
    /// The step that it has started last, and how long that has waited for the user.
    step: usize,
    waited: u64,
    has_searched: bool,
    /// Until when it surveys, or thinks about a prompt.
    busy_until: u64,
    prompt: Option<Prompt>,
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
        Self {
            command,
            session,
            driver: None,
            step: 0,
            waited: 0,
            has_searched: false,
            busy_until,
            prompt: None,
            request: None,
            response: None,
            loses_response: false,
            awaits: None,
            warrant: Warrant::default(),
            inspected: 0,
            exit: None,
        }
    }

    fn open(&mut self, world: &mut World) {
        let searches = !matches!(self.command, Command::Recover { .. } | Command::Act(..));
        if searches && self.session.cluster.members.is_empty() && !self.has_searched {
            let wanted = Evidence { search: Search::Data, ..self.session.cluster.witnesses() };
            self.session.inspect(world, wanted);
            (self.has_searched, self.busy_until) = (true, world.etcd.now + 3);
            return;
        }
        self.session.look(world, None);
        let seen = self.session.seen(world);
        let id = |at| seen.cluster.site(&name(at)).map(|site| site.member.id);
        let (kind, argument) = match self.command.clone() {
            // The command line refuses a name that it does not know.
            Command::Replace(at) | Command::MoveLeader(at) | Command::Act(_, at)
                if id(at).is_none() =>
            {
                self.exit = Some(Exit::Failed(WayOn::Unchanged));
                return;
            }
            Command::Replace(at) => (PlanKind::Replace(id(at).unwrap()), None),
            Command::MoveLeader(at) => (PlanKind::MoveLeader(id(at).unwrap()), None),
            Command::Act(action, at) => (PlanKind::Act(action, vec![name(at)]), None),
            Command::RollingRestart => (PlanKind::RollingRestart, None),
            Command::Upgrade(version) => {
                (PlanKind::Upgrade, Some(Argument::Program(format!("/{version}"))))
            }
            Command::Recover { has_snapshot } => (
                PlanKind::Recover,
                has_snapshot.then(|| Argument::Source {
                    backup: Some(crate::session::Backup {
                        file: "/monday.db".into(),
                        ..Default::default()
                    }),
                    member: None,
                }),
            ),
        };
        let mut driver = Driver::new(kind.build(&seen), &seen, Mode::Command);
        if kind.obstacle(seen.cluster).is_some()
            || argument.is_some_and(|argument| driver.set(&seen, argument).is_err())
        {
            self.exit = Some(Exit::Failed(WayOn::Unchanged));
        }
        self.driver = Some(driver);
    }

    /// Lets the driver act, and carries out its orders.
    fn drive(
        &mut self,
        world: &mut World,
        random: &mut StdRng,
        act: impl FnOnce(&mut Driver, &Situation<'_>) -> Vec<Order>,
    ) {
        let (Some(driver), seen) = (&mut self.driver, self.session.seen(world)) else { return };
        let orders = if self.session.is_gone && driver.is_busy() {
            driver.abort(&seen, "the cluster is gone".to_owned())
        } else {
            act(driver, &seen)
        };
        if !driver.is_busy() {
            let row = &driver.runner().rows[self.step];
            world.note(format_args!("{}: {:?}", row.step.title(&seen), row.state));
            (self.request, self.awaits) = (None, None);
        }
        for order in orders {
            match order {
                Order::Save(plan) => {
                    if let Err(cause) = self.session.save(*plan) {
                        driver.not_saved(&cause);
                        let is_told = driver
                            .runner()
                            .findings()
                            .iter()
                            .any(|found| found.rule == Rule::Resume);
                        world.require(is_told, "a failed save is not reported");
                        world.has_lost_progress = true;
                    }
                }
                Order::Ask(request) => {
                    (self.request, self.awaits, self.response) = (Some(*request), None, None)
                }
                Order::Unlock => self.session.unlock(world),
                Order::Confirm(prompt) => {
                    world.note(format_args!(
                        "prompt: {}",
                        crate::cluster::risk::describe(&prompt.risks)
                    ));
                    let is_locked = world.marks.iter().any(|mark| mark.token == self.session.token);
                    world.require(!is_locked, "the lock is held during a prompt");
                    (self.prompt, self.warrant.faults) = (Some(prompt), None);
                    self.busy_until = world.etcd.now + random.random_range(0..8);
                }
                Order::PollNow | Order::Announce(_) | Order::Halted(_) => {}
            }
        }
        if !driver.is_busy() && driver.next().is_none() {
            let is_partial =
                driver.runner().rows.iter().any(|row| matches!(row.state, State::Skipped(_)));
            let ending = if is_partial { Exit::LeftOut } else { Exit::Done };
            let exit = driver.way_on().map_or(ending, Exit::Failed);
            self.close(world, exit);
        }
    }

    fn close(&mut self, world: &mut World, exit: Exit) {
        self.exit = Some(exit);
        if self.driver.as_mut().is_some_and(Driver::close) {
            self.session.unlock(world);
        }
    }

    /// A second has passed.
    pub fn poll(&mut self, world: &mut World, random: &mut StdRng) {
        self.session.poll(world);
        self.session.renew(world);
        let Some(driver) = self.driver.as_ref().filter(|driver| driver.is_busy()) else { return };
        if driver.runner().is_users_turn(&self.session.seen(world)) {
            self.waited += 1;
            if self.waited > PATIENCE {
                return self.close(world, Exit::Interrupted);
            }
            if let Command::Replace(at) = self.command {
                by_hand::start_learner(world, at);
            }
        }
        self.drive(world, random, Driver::polled);
    }

    fn accept(&mut self, world: &mut World, random: &mut StdRng, prompt: &Prompt) {
        for kind in prompt.risks.iter().map(|risk| risk.kind.clone()) {
            match &kind {
                RiskKind::StaysOff(name) => {
                    let site = self.session.cluster.site(name);
                    world.kept_off.extend(site.map(|site| host_of(&site.name)));
                }
                RiskKind::UnconfirmedMembers(names) => world.assume_members(names),
                RiskKind::NewCluster { .. } => world.is_restored = false,
                _ => {}
            }
            self.warrant.accepted.push(kind);
        }
        self.drive(world, random, |driver, seen| driver.accept(seen, prompt));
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
            self.drive(world, random, |driver, seen| driver.answered(seen, response));
        } else if self.driver.as_ref().is_some_and(Driver::is_busy)
            || world.etcd.now < self.busy_until
        {
            return false;
        } else if let Some(prompt) = self.prompt.take() {
            self.accept(world, random, &prompt);
        } else if let Some(driver) = &self.driver {
            let step = driver.next().unwrap();
            self.step = step;
            self.drive(world, random, |driver, seen| driver.start(seen, step, false));
        } else {
            self.open(world);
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
        let plan = self.driver.as_ref().unwrap().plan();
        self.warrant.drops_writes = matches!(plan.choices(), Some(Choices::Recover(it)) if it.lacks > 0 || it.snapshot.is_some());
        let findings = self.driver.iter().flat_map(|driver| driver.runner().findings());
        self.warrant.is_untested = findings
            .into_iter()
            .any(|found| (found.rule, found.status) == (Rule::Preflight, Status::Warning));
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
