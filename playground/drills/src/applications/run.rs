//! Runs the clients of an application: one task for each, with connections and time. Pauses, crashes and
//! starts them.
//!
//! # Invariants
//! - The state of the checker and the state of clients change under one lock. So `pause holder` pauses the
//!   client while it holds the lock.
//! - A paused client handles no events; answers and timers wait for it, as for a suspended process. The
//!   outstanding requests of a crashed client may still take effect.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client::Wire;
use history::record::{KeyRange, Outcome, Request};
use parking_lot::Mutex;
use protocol::application::{
    ApplicationKind, ApplicationReport, ClientReport, ClientState, Counter,
};
use protocol::timeline::FeedLine;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::client::{ApplicationClient, ClientEffect, ClientEvent};
use super::key_follower::below;
use super::notes::NoteLine;
use super::{
    Checker, Inspect, client_names, configuration, discovery, election, has_fixed_member, lock,
};
use crate::workload::{Target, calls, watch_event};

/// Events that may wait for a client.
const WAITING_MAX: usize = 256;
/// How long to wait for a client in a role.
const ROLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the application may take to settle after the cluster was restored.
const REST_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// An action on clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAction {
    Pause,
    Resume,
    Crash,
    Start,
}

impl ClientAction {
    pub const ALL: [(&'static str, Self); 4] = [
        ("pause", Self::Pause),
        ("resume", Self::Resume),
        ("crash", Self::Crash),
        ("start", Self::Start),
    ];

    /// The word in drill files.
    pub fn as_str(self) -> &'static str {
        Self::ALL.iter().find(|(_, verb)| *verb == self).map_or("", |(word, _)| word)
    }
}

/// The cluster and the keys of an application.
#[derive(Clone, Debug)]
pub struct Setup {
    pub targets: Vec<Target>,
    /// The prefix of all its keys.
    pub prefix: String,
    /// Time limit of a request.
    pub timeout: Duration,
}

/// A running application. Clones refer to the same one.
#[derive(Clone)]
pub struct Application {
    inner: Arc<Inner>,
}

struct Inner {
    kind: ApplicationKind,
    setup: Setup,
    look: Arc<Mutex<dyn Inspect>>,
    controls: Vec<watch::Sender<ClientState>>,
    tasks: Mutex<JoinSet<()>>,
    origin: Instant,
}

/// Creates a client from its index and the first of its unique numbers.
type Maker<T> = Arc<dyn Fn(usize, u64) -> Box<dyn ApplicationClient<T>> + Send + Sync>;

/// The names of the counters of an application.
pub fn counter_names(kind: ApplicationKind) -> Vec<&'static str> {
    let names = |look: &dyn Inspect| look.facts().into_iter().map(|(name, _)| name).collect();
    match kind {
        ApplicationKind::Lock | ApplicationKind::FencedLock => names(&lock::Lock::new(false)),
        ApplicationKind::Discovery => names(&discovery::Discovery::default()),
        ApplicationKind::Configuration => names(&configuration::Configuration::default()),
        ApplicationKind::Election => names(&election::Election::default()),
    }
}

impl Application {
    /// Starts all clients on the current runtime.
    pub fn start(kind: ApplicationKind, setup: Setup) -> Self {
        let prefix = setup.prefix.clone();
        match kind {
            ApplicationKind::Lock | ApplicationKind::FencedLock => {
                let checker = lock::Lock::new(kind == ApplicationKind::FencedLock);
                let make: Maker<lock::LockReport> = Arc::new(move |who, first| {
                    Box::new(lock::Contender::new(&prefix, lock::NAMES[who], first))
                });
                Self::spawn(kind, setup, checker, make)
            }
            ApplicationKind::Discovery => {
                let make: Maker<discovery::DiscoveryReport> =
                    Arc::new(move |who, first| discovery::client(&prefix, who, first));
                Self::spawn(kind, setup, discovery::Discovery::default(), make)
            }
            ApplicationKind::Configuration => {
                let make: Maker<configuration::ConfigurationReport> =
                    Arc::new(move |who, first| configuration::client(&prefix, who, first));
                Self::spawn(kind, setup, configuration::Configuration::default(), make)
            }
            ApplicationKind::Election => {
                let make: Maker<election::ElectionReport> =
                    Arc::new(move |who, first| election::client(&prefix, who, first));
                Self::spawn(kind, setup, election::Election::default(), make)
            }
        }
    }

    fn spawn<L: Checker + 'static>(
        kind: ApplicationKind,
        setup: Setup,
        checker: L,
        make: Maker<L::Report>,
    ) -> Self {
        let origin = Instant::now();
        let checker = Arc::new(Mutex::new(checker));
        let mut tasks = JoinSet::new();
        let (mut controls, targets) = (Vec::new(), Arc::new(setup.targets.clone()));
        for who in 0..client_names(kind).len() {
            let (control, state) = watch::channel(ClientState::Running);
            controls.push(control);
            let life = ClientTask {
                who,
                checker: checker.clone(),
                make: make.clone(),
                state,
                targets: targets.clone(),
                turn: Arc::new(AtomicUsize::new(who)),
                stays: has_fixed_member(kind, who),
                timeout: setup.timeout,
                origin,
            };
            tasks.spawn(life.run());
        }
        let look: Arc<Mutex<dyn Inspect>> = checker;
        let tasks = Mutex::new(tasks);
        Self { inner: Arc::new(Inner { kind, setup, look, controls, tasks, origin }) }
    }

    pub fn kind(&self) -> ApplicationKind {
        self.inner.kind
    }

    /// The value of a counter.
    pub fn fact(&self, name: &str) -> Option<u64> {
        let facts = self.inner.look.lock().facts();
        facts.into_iter().find(|(known, _)| *known == name).map(|(_, count)| count)
    }

    /// The log lines from number `from` on, and the number of the next line.
    pub fn since(&self, from: usize) -> (Vec<NoteLine>, usize) {
        self.inner.look.lock().notes().since(from)
    }

    /// The current state.
    pub fn report(&self) -> ApplicationReport {
        let inner = &self.inner;
        let look = inner.look.lock();
        let clients = client_names(inner.kind).iter().enumerate().map(|(who, name)| {
            let line = look.client(who);
            ClientReport {
                name: (*name).to_string(),
                state: *inner.controls[who].borrow(),
                active: line.active,
                text: line.text,
            }
        });
        let peaks = look.peaks();
        let most = |name: &str| peaks.iter().find(|(known, _)| *known == name).map(|(_, it)| *it);
        let fact =
            |(name, count): (&str, u64)| Counter { name: name.into(), count, most: most(name) };
        let happened = |line: &NoteLine| FeedLine {
            at_ms: u64::try_from(line.at.as_millis()).unwrap_or(u64::MAX),
            text: line.text.clone(),
        };
        ApplicationReport {
            application: inner.kind.as_str().into(),
            about: inner.kind.about().into(),
            claim: inner.kind.claim().into(),
            clients: clients.collect(),
            outside: look.outside(),
            facts: look.facts().into_iter().map(fact).collect(),
            violations: look.notes().violations().to_vec(),
            unmet: None,
            excused: None,
            happened: look.notes().notables().iter().map(happened).collect(),
        }
    }

    /// The members to which the selected clients are bound. `clients` are names, a role, or `all`.
    ///
    /// # Errors
    /// If there is no such client.
    pub fn members(&self, clients: &str) -> Result<Vec<String>, String> {
        let inner = &self.inner;
        let chosen = choose(inner.kind, &*inner.look.lock(), clients)?;
        let targets = &inner.setup.targets;
        let stay = chosen.into_iter().filter(|who| has_fixed_member(inner.kind, *who));
        let member = |who: usize| Some(targets.get(who % targets.len().max(1))?.name.clone());
        Ok(stay.filter_map(member).collect())
    }

    /// Pauses, resumes, crashes or starts clients: names, a role, or `all`.
    ///
    /// # Errors
    /// If there is no such client, or if the role stays vacant for too long.
    pub async fn act(&self, verb: ClientAction, clients: &str) -> Result<String, String> {
        let deadline = Instant::now() + ROLE_TIMEOUT;
        loop {
            if let Some(said) = self.act_now(verb, clients)? {
                return Ok(said);
            }
            if Instant::now() >= deadline {
                let limit = ROLE_TIMEOUT.as_secs();
                return Err(format!("no client became {clients} within {limit} s"));
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Applies the action; `None` if no client has this role now.
    fn act_now(&self, verb: ClientAction, clients: &str) -> Result<Option<String>, String> {
        let inner = &self.inner;
        let names = client_names(inner.kind);
        let mut look = inner.look.lock();
        let chosen = choose(inner.kind, &*look, clients)?;
        let now = inner.origin.elapsed();
        let mut done = Vec::new();
        for who in chosen {
            let control = &inner.controls[who];
            let old = *control.borrow();
            let (new, past) = match (verb, old) {
                (ClientAction::Pause, ClientState::Running) => (ClientState::Paused, "is paused"),
                (ClientAction::Resume, ClientState::Paused) => (ClientState::Running, "continues"),
                (ClientAction::Start, ClientState::Crashed) => (ClientState::Running, "is started"),
                (ClientAction::Crash, ClientState::Running | ClientState::Paused) => {
                    look.ended(who, now);
                    (ClientState::Crashed, "has crashed")
                }
                _ => continue,
            };
            control.send_replace(new);
            if new != ClientState::Crashed {
                look.notes_mut().notable(now, format!("{} {past}", names[who]));
            }
            done.push(format!("{} {past}", names[who]));
        }
        let everybody = clients == "all";
        Ok((everybody || !done.is_empty()).then(|| match done.is_empty() {
            true => format!("there was no client to {}", verb.as_str()),
            false => done.join(", "),
        }))
    }

    /// Waits until the application has settled after the restore of the cluster, and ends it.
    pub async fn finish(&self) -> ApplicationReport {
        // `all` always succeeds.
        let _ = self.act_now(ClientAction::Resume, "all");
        let states = self.inner.controls.iter().map(|control| *control.borrow());
        let alive: Vec<bool> = states.map(|state| state == ClientState::Running).collect();
        self.inner.look.lock().settle(&alive);
        let deadline = Instant::now() + REST_TIMEOUT;
        let unmet = loop {
            let unmet = self.inner.look.lock().unmet(self.inner.origin.elapsed());
            if unmet.is_none() || Instant::now() >= deadline {
                break unmet;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        };
        let report = ApplicationReport { unmet, ..self.report() };
        self.end().await;
        report
    }

    /// Ends all clients and deletes their keys, if the cluster answers.
    pub async fn end(&self) {
        let mut tasks = std::mem::take(&mut *self.inner.tasks.lock());
        tasks.shutdown().await;
        let Setup { targets, prefix, timeout } = &self.inner.setup;
        let range = below(prefix);
        for target in targets {
            let request = Request::Delete { range: range.clone() };
            let outcome = calls::call(target.channel.clone(), &request, *timeout).await;
            if matches!(outcome, Outcome::Ok(_)) {
                return;
            }
        }
    }
}

/// Resolves names, a role (which may be vacant), or `all`.
fn choose(kind: ApplicationKind, look: &dyn Inspect, clients: &str) -> Result<Vec<usize>, String> {
    let names = client_names(kind);
    if clients == "all" {
        return Ok((0..names.len()).collect());
    }
    if let Some(chosen) = look.who(clients) {
        return Ok(chosen);
    }
    let number = |name: &str| names.iter().position(|known| *known == name.trim());
    clients
        .split(',')
        .map(number)
        .collect::<Option<_>>()
        .ok_or_else(|| format!("{kind} has no client {clients:?}: it has {}", names.join(", ")))
}

/// The task of one client, also across crashes.
struct ClientTask<L: Checker> {
    who: usize,
    checker: Arc<Mutex<L>>,
    make: Maker<L::Report>,
    state: watch::Receiver<ClientState>,
    targets: Arc<Vec<Target>>,
    /// The member that it uses; the next one after a request without an answer.
    turn: Arc<AtomicUsize>,
    stays: bool,
    timeout: Duration,
    origin: Instant,
}

impl<L: Checker> ClientTask<L> {
    async fn run(mut self) {
        // Ends when the sender is dropped.
        while self.state.wait_for(|state| *state == ClientState::Running).await.is_ok() {
            self.live().await;
        }
    }

    /// Runs the client from its start to a crash.
    async fn live(&mut self) {
        // Random, so that request numbers and leases differ from those before a crash.
        let mut client = (self.make)(self.who, rand::random::<u64>() >> 2);
        let (tell, mut heard) = mpsc::channel(WAITING_MAX);
        let (mut asked, mut watching) = (JoinSet::new(), JoinSet::new());
        let mut waiting = Some(ClientEvent::Born);
        loop {
            let state = *self.state.borrow_and_update();
            match state {
                ClientState::Crashed => return,
                ClientState::Paused => {
                    if self.state.changed().await.is_err() {
                        return;
                    }
                    continue;
                }
                ClientState::Running => {}
            }
            if let Some(event) = waiting.take() {
                match self.handle(client.as_mut(), event) {
                    Ok(wishes) => wishes
                        .into_iter()
                        .for_each(|wish| self.carry_out(wish, &tell, &mut asked, &mut watching)),
                    Err(event) => waiting = Some(event),
                }
                while asked.try_join_next().is_some() {}
                continue;
            }
            tokio::select! {
                biased;
                changed = self.state.changed() => if changed.is_err() { return },
                event = heard.recv() => waiting = event,
                () = until(client.wake(), self.origin) => waiting = Some(ClientEvent::Woke),
            }
        }
    }

    /// Passes an event to the client and its reports to the checker. Returns the event if the client was
    /// paused or has crashed in the meantime.
    fn handle(
        &self,
        client: &mut dyn ApplicationClient<L::Report>,
        event: ClientEvent,
    ) -> Result<Vec<ClientEffect<L::Report>>, ClientEvent> {
        let mut checker = self.checker.lock();
        if *self.state.borrow() != ClientState::Running {
            return Err(event);
        }
        let now = self.origin.elapsed();
        let (mut events, mut wishes) = (VecDeque::from([event]), Vec::new());
        while let Some(event) = events.pop_front() {
            for effect in client.on(event, now) {
                match effect {
                    ClientEffect::Report(told) => {
                        events.extend(checker.on_report(self.who, told, now))
                    }
                    wish => wishes.push(wish),
                }
            }
        }
        Ok(wishes)
    }

    fn carry_out(
        &self,
        wish: ClientEffect<L::Report>,
        tell: &mpsc::Sender<ClientEvent>,
        asked: &mut JoinSet<()>,
        watching: &mut JoinSet<()>,
    ) {
        let (tell, turn, at) = (tell.clone(), self.turn.clone(), self.turn.load(Ordering::Relaxed));
        let Some(target) = self.targets.get(at % self.targets.len().max(1)) else { return };
        let (channel, timeout) = (target.channel.clone(), self.timeout);
        let step = usize::from(!self.stays);
        let next = move || {
            // Only the first of several failures changes the member.
            let _ = turn.compare_exchange(at, at + step, Ordering::Relaxed, Ordering::Relaxed);
        };
        match wish {
            ClientEffect::Ask { number, request } => {
                asked.spawn(async move {
                    let outcome = calls::call(channel, &request, timeout).await;
                    if matches!(outcome, Outcome::Unknown(_)) {
                        next();
                    }
                    // Fails if the client has crashed.
                    let _ = tell.send(ClientEvent::Answered { number, outcome }).await;
                });
            }
            ClientEffect::Watch { range, from } => {
                watching.abort_all();
                watching.spawn(async move {
                    let compacted = observe(channel, &range, from, &tell).await;
                    next();
                    let _ = tell.send(ClientEvent::Broke { compacted }).await;
                });
            }
            // Handled in `handle`.
            ClientEffect::Report(_) => {}
        }
    }
}

async fn until(at: Option<Duration>, origin: Instant) {
    match at {
        Some(at) => tokio::time::sleep_until(origin + at).await,
        None => std::future::pending().await,
    }
}

/// Runs one watch until it ends. Returns whether its start revision was compacted.
async fn observe(
    channel: Wire,
    range: &KeyRange,
    from: i64,
    tell: &mpsc::Sender<ClientEvent>,
) -> bool {
    let Ok(mut watch) = calls::watch(channel, range, from, false).await else { return false };
    while let Ok(response) = watch.next().await {
        if response.canceled {
            return response.compact_revision > 0;
        }
        let changes: Vec<_> =
            response.events.into_iter().filter_map(watch_event).map(|it| it.event).collect();
        if !changes.is_empty() && tell.send(ClientEvent::Changed(changes)).await.is_err() {
            break;
        }
    }
    false
}
