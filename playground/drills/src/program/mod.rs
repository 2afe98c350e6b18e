//! The user's program in a drill: runs it behind the proxies, and judges it by its calls alone.
//!
//! [`traffic`], [`changes`] and [`fixes`] read the calls and are pure. The other modules each cause one
//! kind of trouble, or wait for one kind of conduct.
//!
//! # Invariants
//! - A PASS has three proofs: the fault has hit ([`reach`]), the program has reacted rightly (the steps
//!   of the drill), and it has recovered ([`recovery`]).
//! - A failure that a made-up value can explain is no finding.
//! - The program's time counts only while the machine runs it and the cluster has a leader.

mod changes;
mod fixes;
mod habits;
mod instances;
mod leadership;
mod leases;
mod lost_answers;
mod overlaps;
mod reach;
mod recovery;
mod rival;
mod shell;
mod silence;
mod start;
mod traffic;
mod watches;

use std::ffi::OsString;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use client::{Failure, FailureKind, Wire};
use parking_lot::Mutex;
use playground::{Client, PlaygroundError};
use proto::etcdserverpb::{self as pb, kv_client::KvClient};
use proto::mvccpb::KeyValue;
use protocol::ClusterView;
use protocol::call::{Call, KeySpan};
use protocol::clients::{ClientAdvice, Mistake};
use text::order::Order as _;

use crate::applications::run::ClientAction;
use crate::format::Drill;
use crate::format::program::{Conduct, ProgramAction};
use crate::report::program::{Bug, Finding, ProgramReport};
use crate::workload::Clock;
use instances::Instances;

pub use shell::{Shell, Template};
use traffic::Traffic;

/// Interval between two looks at the calls.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The same while other steps run, and late in a long wait.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// Time limit of a request to a member.
const TIMEOUT: Duration = Duration::from_secs(30);
/// A wait is prolonged by the time without a leader, up to this.
const LEADERLESS_MAX: Duration = Duration::from_secs(60);
/// A busy machine prolongs a wait by at most this. Long waits are for timers, which it does not slow.
const STRETCH_MAX: Duration = Duration::from_secs(30);
/// More calls are not judged.
const CALLS_MAX: usize = 500_000;
/// Calls that a finding shows: the first ones, and the last ones.
const SHOWN: (usize, usize) = (5, 3);

/// The time that the drills' own files give a program to recover.
pub const PATIENCE: Duration = Duration::from_secs(10);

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
}

/// Why a step about the program has not passed.
#[derive(Clone, Debug, PartialEq)]
pub enum Objection {
    /// The drill does not apply to the program.
    Skip(String),
    Fail(Finding),
    /// The calls allow both verdicts. The drill goes on, and a check decides.
    Undecided {
        what: String,
        /// What that check has to do, beginning with a verb.
        check: String,
    },
    /// The program could not be judged.
    Broken(String),
}

impl Objection {
    fn undecided(what: String, check: &str) -> Self {
        Self::Undecided { what, check: check.to_owned() }
    }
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
    drill: Drill,
    began: Instant,
    supervisor: Client,
    clock: Clock,
    instances: Mutex<Instances>,
    /// The number of the last call that was fetched.
    fetched: tokio::sync::Mutex<u64>,
    traffic: Mutex<Traffic>,
    /// What earlier steps have found out.
    notes: Mutex<Notes>,
    /// As of the last look.
    outage: Mutex<reach::Outage>,
    reach: Mutex<reach::Reach>,
    report: Mutex<ProgramReport>,
}

#[derive(Default)]
struct Notes {
    /// When the first fault began, in microseconds since 1970.
    first_fault_us: Option<u64>,
    start_up: Duration,
    /// The ranges that it watched then.
    ranges_before: Vec<changes::Watched>,
    /// The ranges in which the drill makes changes.
    watched: Vec<changes::Watched>,
    changes: Vec<changes::Change>,
    /// The ranges that had several watches at the first fault, with their numbers.
    twins: std::collections::BTreeMap<changes::Watched, Vec<u64>>,
    awaits_restore: bool,
    /// Set if the program was given a made-up value: which, and how to do without it.
    invented: Option<String>,
    /// Whether it still ran a while after that value was deleted.
    has_survived_value: bool,
    /// A habit that has stopped while calls got no response.
    stalled: Option<habits::Habit>,
    /// The lease of the rival.
    rival: Option<i64>,
    lost: Vec<lost_answers::Lost>,
    leader: Option<leadership::Leader>,
}

/// A wait for the program.
struct Wait {
    began: Instant,
    looked: Instant,
    leaderless: Duration,
    stretch_max: u32,
}

impl Wait {
    /// For something that the program must do.
    fn new() -> Self {
        let now = Instant::now();
        Self { began: now, looked: now, leaderless: Duration::ZERO, stretch_max: 4 }
    }

    /// For watching it a while. Its timers run on a busy machine too.
    fn observing() -> Self {
        Self { stretch_max: 2, ..Self::new() }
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
        let instances = Instances::start(shell, &options)?;
        let awaits_restore =
            drill.steps.iter().any(|it| it.action.conduct() == Some(Conduct::HasListed));
        let program = Arc::new(Self {
            report: Mutex::new(ProgramReport {
                instances: options.instances,
                ..Default::default()
            }),
            instances: Mutex::new(instances),
            fetched: fetched.into(),
            traffic: Mutex::default(),
            notes: Mutex::new(Notes { awaits_restore, ..Notes::default() }),
            outage: Mutex::default(),
            reach: Mutex::default(),
            drill: drill.clone(),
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

    /// Whether it has logged in.
    pub fn has_logged_in(&self) -> bool {
        self.traffic.lock().calls.iter().any(traffic::is_login)
    }

    /// Carries out a step.
    pub async fn perform(
        &self,
        action: ProgramAction,
        is_optional: bool,
    ) -> Result<String, Objection> {
        match action {
            ProgramAction::Need(feature) => self.need(feature, is_optional).await,
            ProgramAction::Outlast => self.outlast().await,
            ProgramAction::Touch => self.touch().await,
            ProgramAction::LoseAnswers => self.lose_answers().await,
            ProgramAction::TakeOver => self.take_over().await,
        }
    }

    /// Waits until its calls show the conduct.
    pub async fn expect(&self, conduct: Conduct, within: Duration) -> Result<String, Objection> {
        let may_restart =
            self.options.restart && !matches!(conduct, Conduct::StopsLeading | Conduct::IsCalm);
        let limit =
            self.scaled(within) + if may_restart { self.start_up() } else { Duration::ZERO };
        self.look().await?;
        match conduct {
            Conduct::HasKeys => self.has_keys(limit).await,
            Conduct::HasChanges => self.has_changes(limit).await,
            Conduct::HasListed => self.has_listed(limit).await,
            Conduct::Watches => self.watches(limit).await,
            Conduct::Calls => {
                let said = self.calls(limit).await?;
                self.leaves_silent_connections(limit).await.map(|()| said)
            }
            Conduct::WritesOnce => self.writes_once(),
            Conduct::StopsLeading => self.stops_leading(limit).await,
            Conduct::IsCalm => self.is_calm(limit).await,
        }
    }

    /// Pauses, resumes, crashes or starts instances: `a`, `a,b`, `all`, `leader`.
    pub async fn act(&self, action: ClientAction, names: &str) -> Result<String, Objection> {
        let names = match names {
            "leader" | "holder" if action == ClientAction::Pause => {
                return self.pause_leader().await;
            }
            "leader" | "holder" => self.leader_name().await?,
            names => names.to_owned(),
        };
        self.instances.lock().act(action, &names)
    }

    /// Adds a finding to the report, unless it has this bug already.
    pub fn note(&self, finding: Finding) {
        let is_its_own = match finding.bug {
            Bug::StaleLeader | Bug::CheckFails => true,
            Bug::Ends => self.notes.lock().has_survived_value,
            // A program that watches again has got over the value.
            Bug::RestoreUnnoticed => self.traffic.lock().open_watches().any(|it| it.has_puts()),
            _ => false,
        };
        let invented = self.notes.lock().invented.clone().filter(|_| !is_its_own);
        let mut report = self.report.lock();
        match invented {
            Some(doubt) => report.undecided.push(format!("{}, but {doubt}", finding.what)),
            None if report.findings.iter().any(|it| it.bug == finding.bug) => {}
            None => report.findings.push(finding),
        }
    }

    /// Notes what neither the calls nor a check can decide.
    pub fn note_undecided(&self, why: String) {
        self.report.lock().undecided.push(why);
    }

    pub fn has_check(&self) -> bool {
        self.options.has_check
    }

    /// What holds in every drill: the program runs, and it has caused no storm.
    pub async fn final_findings(&self) -> Vec<Finding> {
        let ended = self.catch_up().await.and_then(|()| self.runs()).err();
        let all = ended.into_iter().chain(self.no_storm().await.err());
        all.filter_map(|it| if let Objection::Fail(finding) = it { Some(finding) } else { None })
            .collect()
    }

    /// Ends all instances, and returns the report.
    pub async fn end(&self) -> ProgramReport {
        let advice = self.advice().await.unwrap_or_default();
        let (output, calls) = (self.instances.lock().output(), self.traffic.lock().calls.len());
        self.instances.lock().terminate();
        let began = Instant::now();
        while self.instances.lock().any_runs() && began.elapsed() < self.scaled(PATIENCE / 20) {
            tokio::time::sleep(LOOK_EVERY / 5).await;
        }
        self.instances.lock().kill();
        ProgramReport { advice, output, calls, ..self.report.lock().clone() }
    }

    /// A finding with those calls since the first fault that are about it.
    pub fn finding(&self, bug: Bug, what: String, is_about: impl Fn(&Call) -> bool) -> Finding {
        let hangs = self.hangs();
        let origin = self.notes.lock().first_fault_us;
        let traffic = self.traffic.lock();
        let origin = origin.or(traffic.calls.first().map(|call| call.unix_us)).unwrap_or_default();
        let line = |call: &&Call| {
            let seconds = (call.unix_us as f64 - origin as f64) / 1e6;
            format!("{seconds:+6.2}s {} > {}  {}", call.client, call.member, call.summary())
        };
        let last_before = traffic.before().iter().rfind(|call| is_about(call));
        let all: Vec<&Call> = last_before
            .into_iter()
            .chain(traffic.since_first().iter().filter(|call| is_about(call)))
            .collect();
        let calls = match all.len().saturating_sub(SHOWN.0 + SHOWN.1) {
            0 | 1 => all.iter().map(line).collect(),
            between => {
                let (first, last) = (all[..SHOWN.0].iter(), all[SHOWN.0 + between..].iter());
                first.map(line).chain([format!("… {between} more")]).chain(last.map(line)).collect()
            }
        };
        Finding {
            bug,
            what,
            calls,
            fix: fixes::fix(bug, &all, traffic.since_first(), hangs, now_us()).to_owned(),
        }
    }

    fn fail(&self, bug: Bug, what: String, is_about: impl Fn(&Call) -> bool) -> Objection {
        Objection::Fail(self.finding(bug, what, is_about))
    }

    /// A time of the drills' files, for a program that is slower or quicker than they assume.
    pub fn scaled(&self, time: Duration) -> Duration {
        time.mul_f64(self.options.patience.div_duration_f64(PATIENCE))
    }

    /// Fetches the new calls, and looks after the processes.
    async fn catch_up(&self) -> Result<(), Objection> {
        let mut fetched = self.fetched.lock().await;
        self.instances.lock().tend(&self.clock)?;
        let mut end = None;
        while end.is_none_or(|end| *fetched < end) {
            let page = self.supervisor.calls(Some(*fetched)).await?;
            end.get_or_insert(page.latest);
            let mut traffic = self.traffic.lock();
            let has_gap = page.calls.first().is_some_and(|first| first.seq > *fetched + 1);
            if has_gap || traffic.calls.len() > CALLS_MAX {
                let why = "the program makes more calls than can be judged: lower its load";
                return Err(Objection::Broken(why.to_owned()));
            }
            *fetched = page.calls.last().map_or(page.latest, |call| call.seq);
            let instances = self.instances.lock();
            page.calls
                .into_iter()
                .filter(|call| instances.has(&call.client))
                .for_each(|call| traffic.push(call));
        }
        Ok(())
    }

    /// The same, with the state of the cluster.
    async fn look(&self) -> Result<ClusterView, Objection> {
        let view = self.supervisor.view().await?;
        *self.outage.lock() = reach::Outage::of(&view);
        self.catch_up().await.map(|()| view)
    }

    fn runs(&self) -> Result<(), Objection> {
        let Some(what) = self.instances.lock().ended() else { return Ok(()) };
        let has_failed = |call: &Call| call.error.is_some() || call.ttl == Some(0);
        Err(self.fail(Bug::Ends, what, has_failed))
    }

    fn counted(&self, wait: &Wait) -> Duration {
        self.time_since(wait.began, wait.stretch_max).saturating_sub(wait.leaderless)
    }

    /// The time that the program has had. A busy machine stretches it up to a limit, so that a program
    /// which keeps all processors busy gets a verdict too. A standstill never counts.
    fn time_since(&self, since: Instant, stretch_max: u32) -> Duration {
        let still = Duration::from_nanos(self.clock.standstills(since).within(0, u64::MAX));
        let passed = since.elapsed().saturating_sub(still);
        let least = passed.saturating_sub(self.scaled(STRETCH_MAX).max(STRETCH_MAX));
        self.clock.elapsed(since).max(passed / stretch_max).max(least)
    }

    /// Waits for the next look. False when the program has had its time.
    async fn goes_on(&self, wait: &mut Wait, limit: Duration) -> Result<bool, Objection> {
        if self.counted(wait) >= limit {
            return Ok(false);
        }
        tokio::time::sleep((wait.began.elapsed() / 20).clamp(LOOK_EVERY, FOLLOW_EVERY)).await;
        let view = self.look().await?;
        let since =
            self.time_since(std::mem::replace(&mut wait.looked, Instant::now()), wait.stretch_max);
        if view.running_leader().is_none() || !view.has_quorum() {
            wait.leaderless += since;
        }
        if wait.leaderless > LEADERLESS_MAX {
            return Err(Objection::Broken(format!(
                "the program cannot be judged: {}",
                view.reason
            )));
        }
        self.runs().map(|()| true)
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

    async fn no_storm(&self) -> Result<(), Objection> {
        match self.advice().await?.iter().find(|it| it.mistake == Mistake::RetriesWithoutPause) {
            None => Ok(()),
            Some(storm) => {
                let what = storm.seen.trim_end_matches('.').replacen("It", "the program", 1);
                Err(self.fail(Bug::RetryStorm, what, |call| {
                    call.error.is_some() || call.ttl == Some(0)
                }))
            }
        }
    }

    /// Sends a request of the drill to the leader, and again while there is none or it changes.
    async fn ask<T, F>(&self, request: impl Fn(Wire) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let began = Instant::now();
        loop {
            let view = self.supervisor.view().await.map_err(|it| Failure::local(it.to_string()))?;
            let answer = match view.running_leader() {
                Some(leader) => {
                    let channel = playground::probe::channel(&leader.client_url)?;
                    let wire = Wire::new(channel, self.supervisor.session());
                    client::within(TIMEOUT / 6, request(wire)).await
                }
                None => Err(Failure::new(FailureKind::NoLeader, "there is no leader")),
            };
            match answer {
                Err(failure)
                    if failure.kind.is_temporary() && !self.clock.is_over(began, TIMEOUT) =>
                {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                answer => return answer,
            }
        }
    }

    /// The first keys of a span, as the cluster has them.
    async fn read(&self, span: &KeySpan) -> Result<Vec<KeyValue>, Failure> {
        let (key, range_end) = (span.key.0.clone().into(), span.end.0.clone().into());
        let request = &pb::RangeRequest { key, range_end, limit: 20, ..Default::default() };
        let range = |wire| async move { KvClient::new(wire).range(request.clone()).await };
        Ok(self.ask(range).await?.kvs)
    }
}

/// `/a/*, /b and 3 more`.
fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let mut all: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    all.order();
    all.dedup();
    match all.len() {
        ..=3 => all.join(", "),
        count => format!("{} and {} more", all[..2].join(", "), count - 2),
    }
}

/// Microseconds since 1970, as in calls.
fn now_us() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}
