//! Runs the production code of the plans against a model of etcd and its hosts, under faults.
//!
//! A seed chooses a cluster, what is wrong with it, a command, and the faults between any two requests.
//! Then the faults stop, and the operator repeats the command and follows its advice until the cluster is
//! whole. `PLAN_SIM_FIRST` and `PLAN_SIM_SEEDS` choose the seeds; a failure prints its trace.
//!
//! Invariant: a run depends on its seed alone.

mod by_hand;
mod etcd;
mod operator;
mod session;
mod world;

use std::collections::BTreeSet;

use client::members::Alarm;
use protocol::NodeAction;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::rules::PLANTED;
use super::{Rule, WayOn};
use crate::cluster::on_host;
use etcd::{Etcd, host_of, name};
use operator::{Command, Exit, Operator, Script};
use session::Laptop;
use world::World;

/// No command takes longer, whatever fails.
const ENDS_WITHIN: u64 = 2_000;

/// Each member's host, and whether it is a learner.
type Seats = BTreeSet<(usize, bool)>;

struct Run {
    world: World,
    random: StdRng,
    scripts: Vec<Script>,
    first: Option<Operator>,
    second: Option<Operator>,
    laptops: [Laptop; 2],
    faults_left: u32,
    /// The mean number of turns between two faults.
    fault_gap: u32,
    seats: Seats,
    /// The hosts that never return.
    gone: BTreeSet<usize>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let voters = [1, 2, 3, 3, 3, 3, 4, 5, 5][random.random_range(0..9)];
        let (learners, version) = (
            usize::from(voters < 5 && random.random_ratio(1, 5)),
            ["3.6.11", "3.7.4"][random.random_range(0..2)],
        );
        let mut world = World { etcd: Etcd::new(voters, learners, version), ..World::default() };
        world.note(format_args!("{voters} voters and {learners} learners of {version}"));
        world.snapshot = world.etcd.log(0).clone();
        // As after an earlier recovery.
        world.etcd.commit(0, None, |log| log.revision += 2_000_000_000);
        world.etcd.tick();
        let mut laptop = Laptop { revision: world.etcd.log(0).revision, ..Laptop::default() };
        // The cluster may have grown since the laptops last saw it.
        let known = if random.random_ratio(1, 5) {
            random.random_range(1..=voters)
        } else {
            voters + learners
        };
        world.note(format_args!("the laptops know {known} members"));
        hosts::assign_sites(
            &mut laptop.sites,
            world.etcd.log(0).members[..known].iter().map(on_host).collect(),
        );
        let (laptops, faults_left) = ([laptop.clone(), laptop], random.random_range(0..6));
        let fault_gap = random.random_range(8..60);
        let seats = (0..voters + learners).map(|at| (at, at >= voters)).collect();
        Self {
            world,
            random,
            scripts: Vec::new(),
            first: None,
            second: None,
            laptops,
            faults_left,
            fault_gap,
            seats,
            gone: BTreeSet::new(),
        }
    }

    fn any_host(&mut self) -> usize {
        self.random.random_range(0..self.seats.len())
    }

    /// Harms a member before the command begins.
    fn harm(&mut self, at: usize) {
        let (kind, etcd) = (self.random.random_range(0..7), &mut self.world.etcd);
        let host = &mut etcd.hosts[at];
        match kind {
            0 | 1 => {
                (host.unmounted, host.is_enabled) = (host.data.take().filter(|_| kind == 1), false)
            }
            2 => host.data.iter_mut().for_each(|data| data.is_damaged = true),
            3 | 4 => host.is_dead = true,
            5 => host.side = true,
            _ => {}
        }
        if kind != 5 {
            etcd.stop(at);
        }
        self.gone.extend((kind == 3).then_some(at));
        let what = [
            "has no data",
            "is not mounted",
            "is damaged",
            "is gone",
            "is off",
            "is cut off",
            "has crashed",
        ][kind];
        self.world.note(format_args!("{} {what}", name(at)));
    }

    fn choose_command(&mut self) -> Command {
        let (at, hosts) = (self.any_host(), self.world.etcd.hosts.len());
        let command = match self.random.random_range(0..10) {
            0..3 => Command::Replace(at),
            3 => Command::RollingRestart,
            4 => Command::Upgrade("3.7.5".to_owned()),
            5 => Command::Act([NodeAction::Start, NodeAction::Restart][at % 2], at),
            kind => Command::Recover { has_snapshot: kind == 9 },
        };
        match (&command, self.random.random_range(0..12)) {
            (Command::Recover { .. }, 0) => {
                by_hand::add_unstarted_voter(&mut self.world);
                (0..hosts / 2).for_each(|next| self.harm((at + next) % hosts));
            }
            // Only the member that all laptops know.
            (Command::Recover { .. }, 1) => self.harm(0),
            (Command::Recover { .. }, more) => (0..hosts.min(hosts.div_ceil(2) + more / 11))
                .for_each(|next| self.harm((at + next) % hosts)),
            (_, 0 | 1) => self.harm(at),
            (_, 2) => self.harm((at + 1) % hosts),
            (_, 3) => self.world.etcd.hosts[at].is_full = true,
            (Command::Replace(_), 4 | 5) => {
                let alarm = Alarm { member: at as u64 + 1, kind: "CORRUPT".to_owned() };
                self.world.etcd.commit(0, None, |log| log.alarms.push(alarm));
                self.world.etcd.hosts[at].data.as_mut().unwrap().has_diverged = true;
            }
            (_, 6) => self.world.etcd.hosts[at].has_bad_configuration = true,
            (_, 7) => self.world.etcd.hosts[at].has_expired_certificate = true,
            // Without an alarm. n1 leads.
            (Command::Replace(_), 8 | 9) => {
                let wrong = if self.random.random() { 0 } else { self.any_host() };
                self.world.note(format_args!("{} has diverged", name(wrong)));
                self.world.etcd.hosts[wrong].data.as_mut().unwrap().has_diverged = true;
            }
            _ => {}
        }
        command
    }

    fn boot(&mut self, at: usize) {
        let host = &mut self.world.etcd.hosts[at];
        if let Some(data) = host.unmounted.take() {
            (host.data, host.is_dead, host.is_enabled) =
                (Some(data), true, !self.world.kept_off.contains(&at));
        }
        if !self.gone.contains(&at) && std::mem::take(&mut host.is_dead) && host.is_enabled {
            self.world.etcd.start(at);
        }
    }

    fn fault(&mut self) {
        let (at, kind) = (self.any_host(), self.random.random_range(0..14));
        let host = &mut self.world.etcd.hosts[at];
        let flip = |flag: &mut bool, what| {
            *flag ^= true;
            format!("{what} {flag}")
        };
        let what = match kind {
            0 | 1 => {
                host.is_dead = true;
                self.world.etcd.stop(at);
                self.world.marks.retain(|mark| mark.host != Some(at));
                "dies".to_owned()
            }
            2 | 3 => {
                (0..self.seats.len())
                    .filter(|other| kind == 2 || *other <= at)
                    .for_each(|at| self.boot(at));
                "and others return".to_owned()
            }
            4 => flip(&mut host.is_unrouted, "unrouted"),
            5 => flip(&mut host.side, "cut off"),
            6 => flip(&mut host.is_full, "full"),
            7 => flip(&mut self.world.refuses_login, "and all others refuse the login"),
            8 => return self.first.iter_mut().for_each(|it| it.loses_response = true),
            9 | 10 => {
                return self
                    .first
                    .iter_mut()
                    .for_each(|it| it.exit = it.exit.or(Some(Exit::Crashed)));
            }
            11 => {
                return self.first.iter_mut().for_each(|operator| operator.session.is_full = true);
            }
            _ => return self.start_second(at),
        };
        self.world.faults += 1;
        self.world.note(format_args!("fault: {} {what}", name(at)));
        self.world.check();
    }

    fn start_second(&mut self, at: usize) {
        let command = match self.random.random_range(0..6) {
            5 => Command::MoveLeader(at),
            0 => Command::Recover { has_snapshot: false },
            1 => Command::Act(NodeAction::Start, at),
            2 => Command::RollingRestart,
            _ => Command::Act(NodeAction::Restart, at),
        };
        if self.second.is_none() {
            self.second = Some(Operator::new(&mut self.world, command, self.laptops[1].clone()));
        }
    }

    /// Perhaps a fault, then one thing of each script and each operator. Returns whether any had one.
    fn turn(&mut self) -> bool {
        if self.faults_left > 0 && self.random.random_ratio(1, self.fault_gap) {
            self.faults_left -= 1;
            self.fault();
        }
        let Self { world, random, scripts, first, second, .. } = self;
        let mut operators: Vec<&mut Operator> =
            first.iter_mut().chain(second).filter(|it| it.exit.is_none()).collect();
        scripts.retain_mut(|script| {
            let Some(response) =
                (script.due <= world.etcd.now).then(|| script.advance(world)).flatten()
            else {
                return true;
            };
            operators
                .iter_mut()
                .filter(|it| it.session.token == script.token)
                .for_each(|it| it.response = Some(response.clone()));
            false
        });
        operators
            .into_iter()
            .fold(false, |has_acted, it| it.act(world, random, scripts) | has_acted)
    }

    fn pass_second(&mut self) {
        // Now and then a response takes longer than a poll.
        while self.turn() && !self.world.is_over() && !self.random.random_ratio(1, 20) {}
        self.pass_time();
    }

    fn pass_time(&mut self) {
        self.world.etcd.tick();
        self.world.expire_locks();
        self.world.check();
        for operator in self.first.iter_mut().chain(&mut self.second).filter(|it| it.exit.is_none())
        {
            operator.poll(&mut self.world, &mut self.random);
        }
        if let Some(second) = self.second.take_if(|it| it.exit.is_some()) {
            self.laptops[1] = second.session.laptop();
        }
    }

    fn present_seats(&self) -> Option<Seats> {
        let members = &self.world.etcd.log(self.world.etcd.quorums().pop()?).members;
        let started =
            members.iter().filter(|member| host_of(&member.peer_urls[0]) < self.seats.len());
        Some(started.map(|it| (host_of(&it.peer_urls[0]), it.learner)).collect())
    }

    /// Runs a command to its end. With `seats`, exit code 0 promises these members.
    fn execute(&mut self, command: &Command, seats: Option<Seats>) -> Exit {
        let (limit, faults) = (self.world.etcd.now + ENDS_WITHIN, self.faults_left);
        let running = |etcd: &Etcd| {
            (0..etcd.hosts.len())
                .filter(|at| !etcd.hosts[*at].is_refused)
                .filter_map(|at| Some((etcd.running(at)?.member, etcd.hosts[at].running_since)))
                .collect::<BTreeSet<_>>()
        };
        let (before, is_calm) =
            (running(&self.world.etcd), self.world.etcd.now < 10 && faults == 0);
        self.first = Some(Operator::new(&mut self.world, command.clone(), self.laptops[0].clone()));
        while self.first.as_ref().unwrap().exit.is_none() && !self.world.is_over() {
            self.pass_second();
            self.world.require(self.world.etcd.now < limit, "a command hangs");
        }
        let operator = self.first.take().unwrap();
        let exit = operator.exit.unwrap_or(Exit::Crashed);
        self.laptops[0] = operator.session.laptop();
        self.world.note(format_args!("exit: {exit:?}"));
        let is_spoilt = before
            .difference(&running(&self.world.etcd))
            .any(|(id, _)| running(&self.world.etcd).iter().all(|it| it.0 != *id));
        self.world.require(
            !(is_calm && matches!(exit, Exit::Failed(_)) && is_spoilt),
            "a failure that was foreseeable has cost a member",
        );
        if exit == Exit::Done
            && operator.inspected == self.world.faults
            && self.second.is_none()
            && !matches!(command, Command::Act(..))
        {
            self.verify(command, seats);
        }
        exit
    }

    fn verify(&mut self, command: &Command, seats: Option<Seats>) {
        let etcd = &self.world.etcd;
        let is_known = |(at, _): &(usize, bool)| !self.world.denied.contains(at);
        let known = |seats: Option<Seats>| {
            seats.map(|all| Seats::from_iter(all.into_iter().filter(is_known)))
        };
        let holds = etcd.quorums().pop().is_some_and(|leader| {
            let (log, voters) = (etcd.log(leader), etcd.electors(leader));
            let has_diverged = |at: &usize| etcd.running(*at).unwrap().has_diverged;
            log.alarms.is_empty()
                && voters.iter().all(|at| has_diverged(at) == has_diverged(&leader))
                && log.revision >= self.laptops[0].revision
                && (seats.is_none() || known(seats) == known(self.present_seats()))
                && voters.iter().all(|at| !matches!(command, Command::Upgrade(version) if etcd.hosts[*at].version != *version))
        });
        self.world.require(holds, "exit code 0, but the cluster is not as promised");
    }

    /// Ends all faults. A host that was promised to stay off returns without starting its member.
    fn heal(&mut self) {
        (self.faults_left, self.world.refuses_login) = (0, false);
        self.world.faults += 1;
        self.laptops[0].is_full = false;
        self.world.note("the faults stop");
        for at in 0..self.seats.len() {
            let host = &mut self.world.etcd.hosts[at];
            (host.is_unrouted, host.side, host.is_full) = (false, false, false);
            (host.has_bad_configuration, host.has_expired_certificate, host.is_refused) =
                (false, false, false);
            host.is_enabled &= !self.world.kept_off.contains(&at);
            self.boot(at);
        }
        self.world.check();
        let limit = self.world.etcd.now + ENDS_WITHIN;
        while self.second.is_some() && !self.world.is_over() {
            self.pass_second();
            self.world.require(self.world.etcd.now < limit, "a command hangs");
        }
    }

    /// Returns how the command has ended at last.
    fn play(&mut self) -> Exit {
        let command = self.choose_command();
        let (mut exit, mut is_told) = (Exit::Crashed, false);
        for attempt in 0..5 {
            if attempt == 2 {
                self.heal();
            }
            // The recovery of another laptop, or a plan that was closed, may have left members out.
            let is_rivalled = self.world.trace.iter().filter(|it| it.contains("$ Recover")).count()
                > attempt * usize::from(matches!(command, Command::Recover { .. }));
            let is_whole = !is_told && !is_rivalled && !self.world.has_lost_progress;
            exit = self.execute(&command, is_whole.then(|| self.seats.clone()));
            is_told |= exit == Exit::Failed(WayOn::BeginsAnew);
            if matches!(exit, Exit::Done | Exit::LeftOut) || self.world.is_over() {
                return exit;
            }
            if attempt >= 2 && exit == Exit::Failed(WayOn::Unchanged) {
                break;
            }
            if attempt < 2
                && self.second.is_none()
                && self.scripts.is_empty()
                && self.random.random_ratio(1, 3)
            {
                self.repair_by_hand(&command);
            }
        }
        self.judge_refusal(&command, exit);
        exit
    }

    fn repair_by_hand(&mut self, command: &Command) {
        match *command {
            Command::Replace(at) if self.seats.contains(&(at, false)) => {
                by_hand::settle_learner(&mut self.world, at, self.random.random())
            }
            Command::Recover { .. } => by_hand::restore(&mut self.world),
            _ => {}
        }
    }

    /// Judges a command that has not finished although the faults have stopped.
    fn judge_refusal(&mut self, command: &Command, exit: Exit) {
        // A refusal that changes nothing needs a cause that lasts.
        let hosts = &self.world.etcd.hosts;
        let is_impaired = (0..hosts.len()).any(|at| self.world.etcd.running(at).is_none());
        let has_cause = match *command {
            Command::Recover { .. } if self.world.has_two_histories() => true,
            Command::Recover { has_snapshot } => !self.seats.iter().any(|(at, is_learner)| {
                !is_learner
                    && self.laptops[0].sites.iter().any(|site| site.name == name(*at))
                    && !hosts[*at].is_dead
                    && (has_snapshot || hosts[*at].data.as_ref().is_some_and(|it| !it.is_damaged))
            }),
            Command::Replace(_) => {
                is_impaired
                    || hosts.iter().flat_map(|host| &host.data).any(|data| data.has_diverged)
                    || hosts.len() == 1
                    || self.seats.iter().any(|(_, is_learner)| *is_learner)
            }
            _ => is_impaired,
        };
        // Only a start shows that a member which was down before cannot start.
        let is_damaged = matches!(command, Command::RollingRestart)
            && hosts.iter().flat_map(|it| &it.data).any(|it| it.is_damaged);
        // The user has accepted a learner at the address of a host that never returns.
        let awaits_host = exit == Exit::Interrupted
            && matches!(command, Command::Replace(at) if self.gone.contains(at));
        self.world.require(
            exit == Exit::Failed(WayOn::Unchanged) && has_cause || is_damaged || awaits_host,
            "the plan cannot finish although the faults have stopped",
        );
    }
}

fn seeds(usual: u64) -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|it: String| it.parse::<u64>().unwrap());
    let first = number("PLAN_SIM_FIRST").unwrap_or(0);
    first..first + number("PLAN_SIM_SEEDS").unwrap_or(usual)
}

#[test]
fn no_plan_makes_a_cluster_worse() {
    let (seeds, mut failed, mut finished) = (seeds(100), Vec::new(), 0);
    for seed in seeds.clone() {
        let mut run = Run::new(seed);
        finished += usize::from(matches!(run.play(), Exit::Done | Exit::LeftOut));
        if let Some(violation) = run.world.violation {
            println!("seed {seed}: {violation}\n{}\n", run.world.trace.join("\n"));
            failed.push(seed);
        }
    }
    println!("{finished} plans have finished");
    assert!(failed.is_empty(), "seeds {failed:?}");
    assert!(finished >= seeds.count() / 2, "most plans are refused, so little is tested");
}

#[test]
fn a_planted_bug_in_each_rule_is_caught() {
    for (rule, first_seed, violation) in [
        (Rule::Evidence, 258, "a write that a survivor has is lost without consent"),
        (Rule::Consent, 1_141, "the quorum is lost through our action"),
        (Rule::Preflight, 84, "a failure that was foreseeable has cost a member"),
        (Rule::Lock, 0, "the quorum is lost through our action"),
        (Rule::Resume, 0, "exit code 0, but the cluster is not as promised"),
        (Rule::Verification, 0, "exit code 0, but the cluster is not as promised"),
    ] {
        let found = |planted, seed| {
            PLANTED.set(planted);
            let mut run = Run::new(seed);
            // Two operators seldom act in the same second by chance.
            if rule == Rule::Lock {
                let restart = Command::Act(NodeAction::Restart, run.any_host());
                run.second = Some(Operator::new(&mut run.world, restart, run.laptops[1].clone()));
            }
            run.play();
            run.world.violation
        };
        // A change of the plans moves the faults of a seed, so the search goes on from there.
        let seed = (first_seed..first_seed + 3_000)
            .find(|seed| found(Some(rule), *seed).as_deref() == Some(violation));
        println!("{rule:?}: seed {seed:?}: {violation}");
        assert_eq!(found(None, seed.expect("a seed that shows the bug")), None, "{rule:?}");
    }
}

#[test]
fn a_recovery_is_given_up_after_another_operator_has_made_the_new_cluster() {
    let is_given_up = |seed| {
        let mut run = Run::new(seed);
        run.play();
        assert_eq!(run.world.violation, None);
        run.world.trace.iter().any(|line| line.contains("another recovery has already created"))
    };
    assert!((2_159..5_000).any(is_given_up));
}

/// A refused login hides the hashes, and a recovery that was not saved has left a learner.
#[test]
fn rare_seeds_finish() {
    for seed in [1_204, 1_257] {
        let mut run = Run::new(seed);
        run.play();
        assert_eq!(run.world.violation, None, "seed {seed}");
    }
}

#[test]
fn a_recovery_that_meets_two_histories_refuses_and_keeps_both() {
    let is_plain = |run: &Run| run.seats == [0, 1, 2].map(|at| (at, false)).into();
    let mut run = (0..).map(Run::new).find(is_plain).unwrap();
    let command = Command::Recover { has_snapshot: false };
    run.faults_left = 0;
    // n2 and n3 take writes without n1, and then die.
    run.world.etcd.stop(0);
    (0..4).for_each(|_| run.world.etcd.tick());
    for at in [1, 2] {
        run.world.etcd.stop(at);
        run.world.etcd.hosts[at].is_dead = true;
    }
    run.first = Some(Operator::new(&mut run.world, command.clone(), run.laptops[0].clone()));
    while run.world.superseded.is_empty() {
        run.turn();
        if run.world.superseded.is_empty() {
            run.pass_time();
        }
        assert!(run.world.etcd.now < ENDS_WITHIN);
    }
    run.laptops[0] = run.first.take().unwrap().session.laptop();
    run.heal();
    assert_eq!(
        run.execute(&command, None),
        Exit::Failed(WayOn::BeginsAnew),
        "{:#?}",
        run.world.trace
    );
    assert!(run.world.trace.iter().any(|line| line.contains("save what the new cluster lacks")));
    assert!(run.world.has_two_histories() && run.world.violation.is_none());
}
