//! The screen Clients: what the applications behind the proxies of a local cluster do, and faults of
//! their calls.
//!
//! The upper list selects a client, and all other panes are about it. The supervisor is asked only
//! while the screen is shown.

mod faults;
mod rows;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::links::LinkChange;
use crate::commands::operation::Operation;
use crate::commands::visit::ask_to_visit;
use crate::commands::{Command, Entry, Outbox, call_faults};
use crate::keymap::action::Action;
use crate::messages::clusters::Place;
use crate::messages::effect::Effect;
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use faults::FaultChoice;
use protocol::call::Call;
use protocol::call_fault::CallRule;
use protocol::clients::{ClientView, ClientsView, LeaseView, MethodView, WatchView};
use ratatui::layout::Rect;
use rows::{CallLine, ClientLine, Numbered};
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

/// The calls that are kept of each client.
const CALLS_KEPT: usize = 500;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pane {
    #[default]
    Clients,
    Calls,
    Methods,
    Watches,
    Leases,
    Advice,
}

impl Pane {
    const ALL: [Self; 6] =
        [Self::Clients, Self::Calls, Self::Methods, Self::Watches, Self::Leases, Self::Advice];

    fn title(self) -> &'static str {
        match self {
            Self::Clients => "Clients",
            Self::Calls => "Calls",
            Self::Methods => "Methods",
            Self::Watches => "Watches",
            Self::Leases => "Leases",
            Self::Advice => "Advice",
        }
    }
}

#[derive(Debug, Default)]
pub struct ClientsScreen {
    is_following: bool,
    /// How the last report has ended; `None` before the first.
    outcome: Option<Result<(), String>>,
    clients: Table<ClientLine>,
    faults: Vec<CallRule>,
    /// The calls of each client, the newest first.
    history: HashMap<String, VecDeque<Rc<CallLine>>>,
    /// The number of the latest call, and whether numbers were missing in the last report.
    latest: u64,
    has_gap: bool,
    /// The client that the other panes show.
    shown: Option<String>,
    calls: Table<Rc<CallLine>>,
    methods: Table<MethodView>,
    watches: Table<Numbered<WatchView>>,
    leases: Table<LeaseView>,
    advice_scroll: usize,
    focus: Pane,
    choice: Option<FaultChoice>,
}

impl ClientsScreen {
    /// Takes a report of the supervisor.
    pub fn take(&mut self, shared: &Shared, report: Result<(ClientsView, Vec<Call>), String>) {
        let (view, mut calls) = match report {
            Ok(report) => report,
            Err(problem) => return self.outcome = Some(Err(problem)),
        };
        self.outcome = Some(Ok(()));
        calls.retain(|call| call.seq > self.latest);
        let last = calls.last().map_or(self.latest, |call| call.seq);
        self.has_gap = self.latest > 0 && last - self.latest > calls.len() as u64;
        self.latest = last;
        for call in calls {
            let kept = self.history.entry(call.client.clone()).or_default();
            kept.truncate(CALLS_KEPT - 1);
            kept.push_front(Rc::new(CallLine::new(&call, shared.session.utc_offset_s)));
        }
        self.history.retain(|name, _| view.clients.iter().any(|client| client.name == *name));
        let line = |client| ClientLine::new(client, &view.faults, &shared.cluster);
        self.clients.set(view.clients.into_iter().map(line).collect(), shared.now);
        self.faults = view.faults;
        self.fill_panes(shared);
    }

    fn client(&self) -> Option<&ClientView> {
        self.clients.current().map(|line| &line.client)
    }

    /// Shows the selected client in the other panes.
    fn fill_panes(&mut self, shared: &Shared) {
        let client = self.client().cloned();
        let name = client.as_ref().map(|client| client.name.clone());
        if self.shown != name {
            self.shown = name;
            (self.calls, self.methods, self.watches, self.leases) = Default::default();
            self.advice_scroll = 0;
        }
        let (client, now) = (client.unwrap_or_default(), shared.now);
        // The list stands still while the user reads in it.
        if self.calls.is_at_top() {
            let calls = self.history.get(&client.name).into_iter().flatten().cloned();
            self.calls.set(calls.collect(), now);
            self.calls.act(Action::First, Rect::default(), now);
        }
        self.methods.set(client.methods, now);
        let watches = client.watches.into_iter().enumerate();
        self.watches.set(watches.map(|(at, watch)| Numbered(at, watch)).collect(), now);
        self.leases.set(client.leases, now);
    }

    fn move_focus(&mut self, by: usize) {
        if self.client().is_some() {
            self.focus = Pane::ALL[(self.focus as usize + by) % Pane::ALL.len()];
        }
    }

    fn scroll_advice(&mut self, shared: &Shared, lines: isize) {
        let most = view::advice_overflow(self, shared);
        self.advice_scroll = self.advice_scroll.saturating_add_signed(lines).min(most);
    }

    /// The name of the selected client; without one, says why there is none.
    fn chosen(&self, shared: &Shared, out: &mut Outbox) -> Option<String> {
        match (call_faults::refusal(shared), self.client()) {
            (None, Some(client)) => return Some(client.name.clone()),
            (None, None) => out.notify(Tone::Text, "no client is selected"),
            (Some(refusal), _) => out.notify(Tone::Warn, refusal),
        }
        None
    }
}

impl Screen for ClientsScreen {
    fn title(&self) -> &'static str {
        "Clients"
    }

    fn number(&self) -> Option<u8> {
        Some(10)
    }

    fn about(&self) -> &'static str {
        "what the applications do"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let up = advice::up_with_proxy();
        (!shared.session.local)
            .then(|| format!("clients are seen in a cluster started here ({up})"))
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
        if let Some(choice) = &self.choice {
            choice.draw(shared, canvas);
        }
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        use Action::*;
        match (&self.choice, self.client()) {
            (Some(_), _) => vec![FaultOptions, Back],
            (None, Some(_)) => vec![NextPane, CallFault, Isolate, Heal, Filter, Sort],
            (None, None) => Vec::new(),
        }
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        if self.choice.is_some() {
            return None;
        }
        let area = view::area_of_focus(self, shared);
        let table: &mut dyn Tabular = match self.focus {
            Pane::Clients => &mut self.clients,
            Pane::Calls => &mut self.calls,
            Pane::Methods => &mut self.methods,
            Pane::Watches => &mut self.watches,
            Pane::Leases => &mut self.leases,
            Pane::Advice => return None,
        };
        Some((table, area))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        if let Some(choice) = self.choice.take() {
            return self.choice = choice.act(out, action);
        }
        match action {
            Action::NextPane => self.move_focus(1),
            Action::PreviousPane => self.move_focus(Pane::ALL.len() - 1),
            Action::Open if shared.cluster.view.clients.is_none() => {
                let purpose =
                    "Proxies cannot be added to a cluster, so this starts a second one.".to_owned();
                out.run(ask_to_visit(
                    shared,
                    Place::WithProxies,
                    "Start a cluster with proxies",
                    purpose,
                ));
            }
            Action::Open if self.focus == Pane::Clients => self.move_focus(1),
            Action::Back if self.focus == Pane::Calls && !self.calls.is_at_top() => {
                self.calls.act(Action::First, Rect::default(), shared.now);
            }
            Action::Back => self.focus = Pane::Clients,
            Action::Up | Action::PageUp => self.scroll_advice(shared, -1),
            Action::Down | Action::PageDown => self.scroll_advice(shared, 1),
            Action::CallFault | Action::FaultOptions => {
                self.choice = self.chosen(shared, out).map(FaultChoice::new);
            }
            Action::Isolate => {
                let client = self.chosen(shared, out);
                if let Some(change) =
                    client.and_then(|it| LinkChange::isolation(&shared.cluster, &it))
                {
                    out.run(Command::Operate(Operation::Links(change)));
                }
            }
            Action::Heal => out.run(Command::Operate(Operation::Heal)),
            _ => {}
        }
    }

    fn click(&mut self, _shared: &Shared, out: &mut Outbox, hit: Hit) {
        match (self.choice.take(), hit) {
            (Some(choice), hit) => self.choice = choice.click(out, hit),
            (None, Hit::Focus(pane)) => {
                self.focus = Pane::ALL.get(pane).copied().unwrap_or_default()
            }
            (None, _) => {}
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll_advice(shared, lines as isize);
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let cluster = &shared.cluster;
        let follows = is_shown && cluster.view.clients.is_some() && !cluster.supervisor_gone;
        if std::mem::replace(&mut self.is_following, follows) != follows && !cluster.supervisor_gone
        {
            out.send(Effect::Supervisor(SupervisorCommand::FollowClients(follows)));
        }
        if !is_shown {
            self.choice = None;
        }
        if self.client().map(|client| &client.name) != self.shown.as_ref() {
            self.fill_panes(shared);
        }
        if self.client().is_none() {
            self.focus = Pane::Clients;
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        if !shared.session.local {
            return Vec::new();
        }
        let about = "show the calls of the applications with their keys";
        let mut entries = vec![Entry::new("trace", about, Command::Show("Clients"))];
        entries.extend(faults::entries(shared, self.shown.as_ref()));
        entries
    }

    fn typed(&self, shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        (word == "client").then(|| faults::typed(shared, argument))
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        out.run(Command::Perform(Operation::CallFault(faults::parse(shared, text)?)));
        Ok(())
    }

    fn is_loaded(&self, shared: &Shared) -> bool {
        self.outcome.is_some() || shared.cluster.view.clients.is_none()
    }
}
