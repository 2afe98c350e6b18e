//! The user's program in a drill: runs it behind the proxies, and records what it does.
//!
//! This is the shell around the pure [`judge`]. It has the processes, the clock and the connections.
//!
//! Invariant: all that the judge learns passes through [`Program::record`], so a saved record gives the
//! same answers again.

mod instances;
pub mod judge;
mod keys;
mod orders;
mod shell;
mod silence;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use client::Failure;
use parking_lot::Mutex;
use playground::{Client, PlaygroundError};
use protocol::clients::ClientAdvice;
use protocol::{ClusterView, NodeState, NodeView};
use text::order::Order as _;

use crate::applications::run::ClientAction;
use crate::format::Drill;
use crate::format::action::Action;
use crate::format::program::{Feature, ProgramAction};
use crate::report::program::ProgramReport;
use crate::workload::Clock;
use instances::Instances;
use judge::record::{Entry, Event, Fault, Moment, Outage, Question, Record, Response, Setup};
use judge::{Answer, Case, FOLLOW_EVERY, Judge, LOOK_EVERY, Reply};

pub use judge::{Objection, PATIENCE};
pub use shell::{Shell, Template};

/// More calls are not judged.
const CALLS_MAX: usize = 500_000;

/// The program, and how it is run.
#[derive(Clone, Debug)]
pub struct ProgramOptions {
    pub command: Vec<OsString>,
    pub instances: usize,
    /// Whether an instance that ends is started again.
    pub restart: bool,
    /// It takes the place of [`PATIENCE`], and all other waits for the program change in proportion.
    pub patience: Duration,
    /// A line of `sh` that exits with 0 once an instance is ready.
    pub ready: Option<String>,
    /// A line of `sh` that sends load to an instance.
    pub load: Option<String>,
    pub template: Option<Template>,
    /// The drills that must apply.
    pub required: Vec<String>,
    pub has_check: bool,
    /// The directory in which each drill saves its record.
    pub record_dir: Option<PathBuf>,
}

impl From<PlaygroundError> for Objection {
    fn from(error: PlaygroundError) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<Failure> for Objection {
    fn from(failure: Failure) -> Self {
        Self::Broken(format!("a request of the drill has failed: {failure}"))
    }
}

/// A running program.
pub struct Program {
    options: ProgramOptions,
    setup: Setup,
    shell: Shell,
    began: Instant,
    supervisor: Client,
    clock: Clock,
    instances: Mutex<Instances>,
    /// The number of the last call that was fetched.
    fetched: tokio::sync::Mutex<u64>,
    rival: Mutex<keys::Rival>,
    judge: Mutex<Judge>,
    /// They are kept only if they are to be saved.
    entries: Mutex<Vec<Entry>>,
}

fn setup(drill: &Drill, options: &ProgramOptions, instances: Vec<String>) -> Setup {
    let actions = || drill.steps.iter().map(|step| &step.action);
    let need_leases = Action::Program(ProgramAction::Need(Feature::Leases));
    Setup {
        drill: drill.id.clone(),
        instances,
        patience: options.patience,
        restarts: options.restart,
        has_ready: options.ready.is_some(),
        has_load: options.load.is_some(),
        has_check: options.has_check,
        is_required: options.required.contains(&drill.id),
        is_of_suite: drill.is_of_suite(),
        each_member: drill.each_member,
        needs_leases: actions().any(|action| *action == need_leases),
        has_call_fault: actions().any(|action| matches!(action, Action::CallFault(_))),
        conducts: actions().filter_map(Action::conduct).collect(),
    }
}

fn outage(view: &ClusterView) -> Outage {
    let is_paused = |node: &NodeView| node.state == NodeState::Paused;
    let is_out = |node: &&NodeView| {
        !node.state.is_live()
            || is_paused(node)
            || node.cut_off
            || playground::membership::is_isolated(view, &node.name)
    };
    let cut = view.client_links.iter().filter(|link| link.fault.is_cut());
    Outage {
        members: view.nodes.iter().filter(is_out).map(|node| node.name.clone()).collect(),
        links: cut.map(|link| (link.from.clone(), link.to.clone())).collect(),
        has_paused_member: view.nodes.iter().any(is_paused),
    }
}

impl Program {
    /// Starts all instances. They end when this is dropped.
    pub async fn start(
        options: ProgramOptions,
        drill: &Drill,
        shell: Shell,
        clock: Clock,
    ) -> Result<Arc<Self>, Objection> {
        let supervisor = Client::connect(&shell.home, &shell.cluster).await?;
        let fetched = supervisor.calls(None).await?.latest;
        let instances = Instances::start(shell.clone(), &options)?;
        let setup = setup(drill, &options, instances.names());
        let program = Arc::new(Self {
            instances: Mutex::new(instances),
            fetched: fetched.into(),
            rival: Mutex::default(),
            judge: Mutex::new(Judge::new(setup.clone())),
            entries: Mutex::default(),
            setup,
            shell,
            began: Instant::now(),
            options,
            supervisor,
            clock,
        });
        let followed = Arc::downgrade(&program);
        tokio::spawn(async move {
            while let Some(program) = followed.upgrade() {
                // The next step about the program meets the same error.
                let _ = program.catch_up().await;
                drop(program);
                tokio::time::sleep(FOLLOW_EVERY).await;
            }
        });
        Ok(program)
    }

    fn now(&self) -> Moment {
        Moment {
            unix_us: UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64,
            run_ms: self.began.elapsed().as_millis() as u64,
            lost_ms: self.clock.lost(self.began).as_millis() as u64,
            still_ms: self.clock.standstills(self.began).within(0, u64::MAX) / 1_000_000,
        }
    }

    /// Adds an event to the record, and gives it to the judge.
    pub fn record(&self, event: Event) -> Option<Reply> {
        let mut judge = self.judge.lock();
        let entry = Entry(self.now(), event);
        if self.options.record_dir.is_some() {
            self.entries.lock().push(entry.clone());
        }
        judge.observe(entry)
    }

    /// Reads what the record has shown so far.
    pub fn case<T>(&self, read: impl FnOnce(&Case) -> T) -> T {
        read(self.judge.lock().case())
    }

    /// Carries out the orders of the judge until it has the answer, which it also adds to its report.
    pub async fn ask(&self, question: Question) -> Answer {
        let (mut event, mut left) = (Event::Asked(question), orders::Leftovers::default());
        loop {
            match self.record(event) {
                Some(Reply::Order(order)) => {
                    event = Event::Got(match Box::pin(self.carry_out(order, &mut left)).await {
                        Ok(response) => response,
                        Err(objection) => Response::Failed(objection.to_string()),
                    });
                }
                Some(Reply::Answer(answer)) => {
                    self.clean_up(left).await?;
                    return answer;
                }
                None => return Err(Objection::Broken("two steps ran at once".to_owned())),
            }
        }
    }

    /// Pauses, resumes, crashes or starts instances: `a`, `a,b`, `all`, `leader`.
    pub async fn act(&self, action: ClientAction, names: &str) -> Answer {
        let names = match names {
            "leader" | "holder" if action == ClientAction::Pause => {
                return self.ask(Question::PauseLeader).await;
            }
            "leader" | "holder" => self.ask(Question::LeaderName).await?,
            names => names.to_owned(),
        };
        self.instances.lock().act(action, &names)
    }

    /// Records that a fault is in force. In a rule, `at` consists of names.
    pub async fn after_fault(&self, action: &Action) -> Result<(), Objection> {
        self.refresh().await?;
        self.record(Event::Fault(match action {
            Action::CallFault(rule) => Fault::Calls(rule.clone()),
            Action::Client { .. } | Action::Program(ProgramAction::TakeOver) => Fault::Instance,
            Action::Heal => Fault::Heal,
            _ => Fault::Other,
        }));
        Ok(())
    }

    pub fn has_check(&self) -> bool {
        self.options.has_check
    }

    /// Ends all instances, and returns the report.
    pub async fn end(&self) -> ProgramReport {
        let advice = self.advice().await.unwrap_or_default();
        let output = self.instances.lock().output();
        let mut report = ProgramReport { advice, output, ..self.case(Case::report) };
        self.instances.lock().terminate();
        let began = Instant::now();
        while self.instances.lock().any_runs() && began.elapsed() < self.scaled(PATIENCE / 20) {
            tokio::time::sleep(LOOK_EVERY / 5).await;
        }
        self.instances.lock().kill();
        self.record(Event::Ended);
        if let Some(directory) = &self.options.record_dir
            && let Err(error) = self.save_record(directory)
        {
            report
                .remarks
                .push(format!("The record was not saved in {}: {error}.", directory.display()));
        }
        report
    }

    fn save_record(&self, directory: &Path) -> std::io::Result<()> {
        let entries = std::mem::take(&mut *self.entries.lock());
        let text = Record { setup: self.setup.clone(), entries }.to_text()?;
        std::fs::create_dir_all(directory)?;
        std::fs::write(directory.join(format!("{}.jsonl", self.setup.drill)), text)
    }

    /// A time of the drills' files, for a program that is slower or quicker than they assume.
    pub fn scaled(&self, time: Duration) -> Duration {
        self.setup.scaled(time)
    }

    /// Records the new calls, and looks after the processes.
    async fn catch_up(&self) -> Result<(), Objection> {
        let mut fetched = self.fetched.lock().await;
        self.instances.lock().tend(&self.clock)?;
        let mut end = None;
        while end.is_none_or(|end| *fetched < end) {
            let page = self.supervisor.calls(Some(*fetched)).await?;
            end.get_or_insert(page.latest);
            let has_gap = page.calls.first().is_some_and(|first| first.seq > *fetched + 1);
            if has_gap || self.case(|case| case.calls().len()) > CALLS_MAX {
                let why = "the program makes more calls than can be judged: lower its load";
                return Err(Objection::Broken(why.to_owned()));
            }
            *fetched = page.calls.last().map_or(page.latest, |call| call.seq);
            let mut calls = page.calls;
            calls.retain(|call| self.setup.instances.contains(&call.client));
            if !calls.is_empty() {
                self.record(Event::Calls(calls));
            }
        }
        Ok(())
    }

    /// The same, with the state of the cluster.
    async fn refresh(&self) -> Result<ClusterView, Objection> {
        let view = self.supervisor.view().await?;
        let outage = outage(&view);
        if self.case(|case| *case.outage() != outage) {
            self.record(Event::Outage(outage));
        }
        self.catch_up().await.map(|()| view)
    }

    async fn advice(&self) -> Result<Vec<ClientAdvice>, Objection> {
        let clients = self.supervisor.clients().await?.clients;
        let instances = self.instances.lock();
        let mut advice: Vec<_> = clients
            .into_iter()
            .filter(|it| instances.has(&it.name))
            .flat_map(|it| it.advice)
            .collect();
        advice.order_by_key(|it| it.mistake);
        advice.dedup_by_key(|it| it.mistake);
        Ok(advice)
    }
}
