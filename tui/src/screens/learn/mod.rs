//! The screen Learn: the guided course.
//!
//! An explanation never comes before the reader's answer. It appears when all conditions of the
//! step have held for a moment, because the effect of a fault follows the fault. What the course
//! does for the reader are the same requests that keys and palette send.

mod condition;
pub mod course;
mod live_requests;
mod state;
#[cfg(test)]
mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::operation::Operation;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, REQUEST_KINDS};
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use condition::Observation;
use course::CourseAction;
use health::State;
use protocol::drill::Placement;
use protocol::{LinkFault, NodeAction, NodeState, Request, Role};
pub use state::{LearnScreen, Stage};

/// How long all conditions must hold before the explanation.
const HOLD_MS: u64 = 2_000;
/// Answers of this last time still count when a page begins.
const RECENT_MS: u64 = 1_000;
/// The size of the cluster at the beginning of each page.
const MEMBERS_AT_FIRST: usize = 3;
/// Lines that a page key scrolls.
const PAGE: i64 = 8;

/// Why an action of the course does not start now.
enum NotNow {
    /// The cluster is prepared first, with these requests.
    Preparing(Vec<Request>, String),
    Refused(Tone, String),
}

impl LearnScreen {
    /// The cluster now, as the conditions see it.
    fn observe(&self, shared: &Shared) -> Observation {
        let cluster = &shared.cluster;
        let voters = cluster.voters();
        let kinds = 0..REQUEST_KINDS.len();

        Observation {
            healthy: cluster.health().state == State::Healthy,
            voters: voters.total,
            down: voters.total - voters.healthy,
            leader: cluster.leader(),
            members: cluster.members.iter().map(|member| member.id).collect(),
            learners: cluster.members.iter().filter(|member| member.learner).count(),
            alarms: cluster.alarms.iter().map(|alarm| alarm.kind.clone()).collect(),
            backups: cluster.backups,
            cut_links: cluster.view.links.iter().filter(|link| link.fault.is_cut()).count(),
            service: kinds.clone().map(|kind| self.requests.service(kind)).collect(),
            gaps_ms: kinds.map(|kind| self.requests.gap_ms(kind, self.began_ms)).collect(),
            drills_ended: shared.drills.ended.iter().filter(|id| self.runs_drill(id)).count(),
        }
    }

    /// Whether the step runs this drill.
    fn runs_drill(&self, drill: &str) -> bool {
        self.step_drill().is_some_and(|id| id == drill)
    }

    /// The drill that the current step runs.
    fn step_drill(&self) -> Option<&String> {
        self.current_step()?.actions.iter().find_map(|action| match action {
            CourseAction::Drill(id) => Some(id),
            _ => None,
        })
    }

    /// Evaluates the conditions, and goes on to the explanation when all have held long enough.
    fn check_conditions(&mut self, shared: &Shared) {
        // A step without a question begins now.
        if self.holding.is_empty() {
            self.begin_action(shared);
        }
        let now = self.observe(shared);
        let Some(step) = self.current_step() else { return };
        let holding = step.conditions.iter().map(|(_, it)| it.holds(&now, &self.before));
        self.holding = holding.collect();
        if !self.holding.iter().all(|holds| *holds) {
            self.held_since = None;
            return;
        }
        let since = *self.held_since.get_or_insert(self.requests.now_ms());
        if self.requests.now_ms() - since >= HOLD_MS || self.holding.is_empty() {
            self.explanation = self.explain(shared, &now);
            self.stage = Stage::Explanation;
            self.scroll = None;
        }
    }

    /// Remembers the cluster before the action, for conditions that compare.
    fn begin_action(&mut self, shared: &Shared) {
        self.began_ms = self.requests.now_ms();
        self.before = self.observe(shared);
        self.held_since = None;
    }

    /// The explanation with the measured numbers.
    fn explain(&self, shared: &Shared, now: &Observation) -> String {
        let Some(step) = self.current_step() else { return String::new() };
        let (leader, term) = match now.leader {
            Some((id, term)) => (shared.cluster.member_name(id), term),
            None => ("no member".to_owned(), 0),
        };
        let mut text = step.explanation.replace("{leader}", &leader);
        text = text.replace("{term}", &term.to_string());
        if let Some(report) = &shared.drills.report {
            let verdict = format!("{}, {}", report.verdict.as_str(), report.why);
            text = text.replace("{verdict}", &verdict);
        }
        for (name, gap) in ["{put_gap}", "{get_gap}", "{local_gap}"].iter().zip(&now.gaps_ms) {
            text = text.replace(name, &text::latency(gap * 1_000));
        }
        text
    }

    fn choose(&mut self, by: i64) {
        let question = self.current_step().and_then(|step| step.question.as_ref());
        let last = question.map_or(0, |it| it.answers.len().saturating_sub(1)) as i64;
        self.cursor = (self.cursor as i64 + by).clamp(0, last) as usize;
        // The answers are at the end of the page.
        self.scroll = Some(usize::MAX);
    }

    fn answer(&mut self, shared: &Shared) {
        self.chosen = Some(self.cursor);
        self.stage = Stage::Action;
        self.scroll = None;
        self.begin_action(shared);
    }

    /// Carries out what the step waits for, or goes on after the explanation.
    fn next(&mut self, shared: &Shared, out: &mut Outbox) {
        match self.stage {
            Stage::Question if self.has_more(shared) => self.scroll(shared, PAGE),
            Stage::Question => {
                out.notify(Tone::Text, "answer first: ↑ and ↓ choose, enter answers");
            }
            Stage::Action => match self.obstacle(shared) {
                Some(NotNow::Refused(tone, text)) => out.notify(tone, text),
                Some(NotNow::Preparing(requests, text)) => {
                    out.notify(Tone::Text, text);
                    out.request(requests);
                }
                None => self.carry_out(shared, out),
            },
            Stage::Explanation => self.go_on(out),
        }
    }

    /// Why the step's actions cannot start now. Each page begins on a healthy cluster of three.
    fn obstacle(&self, shared: &Shared) -> Option<NotNow> {
        let cluster = &shared.cluster;
        if cluster.supervisor_gone {
            let learn = advice::learn(&shared.session.title);
            let text = format!("the supervisor has exited: leave (q) and run {learn} again");
            return Some(NotNow::Refused(Tone::Bad, text));
        }
        if cluster.view.operation.is_some() || self.acted {
            let text = "in progress: the marks show what is still missing";
            return Some(NotNow::Refused(Tone::Text, text.to_owned()));
        }
        let title = &shared.session.title;
        if title != course::CLUSTER && self.current_step().is_some_and(course::Step::wipes) {
            let text =
                format!("this deletes all data of {title}, which may be yours: do it yourself");
            return Some(NotNow::Refused(Tone::Warn, text));
        }
        if self.step != 0 {
            return None;
        }
        if self.owes_restore {
            let text = "restoring the snapshot first; when all members are healthy, n again";
            return Some(NotNow::Preparing(crate::commands::operation::restore(), text.to_owned()));
        }
        preparation(shared).map(|(request, text)| NotNow::Preparing(vec![request], text))
    }

    fn carry_out(&mut self, shared: &Shared, out: &mut Outbox) {
        let Some(step) = self.current_step() else { return };
        let mut acted = false;
        for action in step.actions.clone() {
            let requests = match action {
                CourseAction::Requests(requests) => requests,
                CourseAction::ReplaceDead => replace_dead(shared),
                CourseAction::CutLeader { both_ways } => cut_leader(shared, both_ways),
                CourseAction::Drill(id) => {
                    acted |= run_drill(shared, out, id);
                    continue;
                }
            };
            if !requests.is_empty() {
                acted = true;
                out.request(requests);
            }
        }
        self.acted = acted;
    }

    /// After an explanation: the next step, or the next page.
    fn go_on(&mut self, out: &mut Outbox) {
        let Some(page) = self.current_page() else { return };
        if self.step + 1 < page.steps.len() {
            return self.enter_step(self.step + 1);
        }
        let id = page.id.clone();
        if !self.done.contains(&id) {
            self.done.push(id);
        }
        out.send(Effect::Supervisor(SupervisorCommand::SaveCourse(self.done.clone())));
        if self.page + 1 < self.pages.len() {
            self.page += 1;
            self.enter_step(0);
        } else {
            out.notify(Tone::Good, "that was the last page; the cluster stays for your own tests");
        }
    }

    /// Another page, from its beginning.
    fn turn_page(&mut self, by: i64) {
        let last = self.pages.len().saturating_sub(1) as i64;
        let page = (self.page as i64 + by).clamp(0, last) as usize;
        if page != self.page {
            self.page = page;
            self.enter_step(0);
        }
    }

    /// Whether the text goes on below the screen.
    fn has_more(&self, shared: &Shared) -> bool {
        let (first, most) = view::scroll_range(self, shared);
        self.scroll.unwrap_or(first) < most
    }

    fn scroll(&mut self, shared: &Shared, lines: i64) {
        let (first, most) = view::scroll_range(self, shared);
        let at = self.scroll.unwrap_or(first).min(most) as i64 + lines;
        self.scroll = Some(at.clamp(0, most as i64) as usize);
    }
}

/// The next request that makes a healthy cluster of three, and its notice; `None` if it is one.
fn preparation(shared: &Shared) -> Option<(Request, String)> {
    let cluster = &shared.cluster;
    let act = |action| Request::Act { action, selector: "all".to_owned() };
    if cluster.nodes().iter().any(|node| node.state == NodeState::Paused) {
        let text = "resuming the paused members first; then n again";
        return Some((act(NodeAction::Resume), text.to_owned()));
    }
    if cluster.view.links.iter().any(|link| link.fault.is_cut()) {
        let text = "healing the links first; when all members are healthy, n again";
        return Some((Request::Heal, text.to_owned()));
    }
    let voters = cluster.voters();
    if voters.healthy < voters.total {
        let text = "starting all members first; when they are healthy, n again";
        return Some((act(NodeAction::Start), text.to_owned()));
    }
    let nodes = Some(MEMBERS_AT_FIRST);
    let request = match voters.total {
        0 | MEMBERS_AT_FIRST => return None,
        total if total > MEMBERS_AT_FIRST => Request::Shrink { nodes },
        _ => Request::Grow { nodes },
    };
    Some((request, format!("the page needs {MEMBERS_AT_FIRST} members: changing the cluster")))
}

/// Starts a drill without a question; returns whether it was not refused.
fn run_drill(shared: &Shared, out: &mut Outbox, id: String) -> bool {
    let own_cluster = shared
        .drills
        .card(&id)
        .is_some_and(|card| matches!(card.placement, Placement::OwnCluster(_)));
    let operation = Operation::Drill { id, application: None, own_cluster };
    let refused = operation.refusal(shared).is_some();
    out.run(Command::Perform(operation));
    !refused
}

fn replace_dead(shared: &Shared) -> Vec<Request> {
    let rows = shared.cluster.rows();
    let dead = rows.iter().find(|row| !row.healthy() && row.role != Role::Leader);
    dead.map(|row| Request::Replace { selector: row.name.clone() }).into_iter().collect()
}

/// Freezes the links to the leader, and those from it as well if `both_ways`.
fn cut_leader(shared: &Shared, both_ways: bool) -> Vec<Request> {
    let Some((leader, _)) = shared.cluster.leader() else { return Vec::new() };
    let leader = shared.cluster.member_name(leader);
    let freeze = |from: &str, to: &str| Request::Link {
        from: from.to_owned(),
        to: to.to_owned(),
        fault: LinkFault::Freeze,
    };
    let names = shared.cluster.nodes().iter().map(|node| &node.name);
    let requests = names.filter(|name| **name != leader).flat_map(|other| {
        [Some(freeze(other, &leader)), both_ways.then(|| freeze(&leader, other))]
    });
    requests.flatten().collect()
}

impl Screen for LearnScreen {
    fn title(&self) -> &'static str {
        "Learn"
    }

    fn number(&self) -> Option<u8> {
        Some(0)
    }

    fn about(&self) -> &'static str {
        "the course"
    }

    fn absence(&self, _shared: &Shared) -> Option<String> {
        let learn = advice::first_learn();
        self.pages.is_empty().then(|| format!("the course runs on a cluster of its own: {learn}"))
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![Action::Next, Action::PageDrill, Action::NextPage, Action::PreviousPage]
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        let asks = self.stage == Stage::Question;
        match action {
            // Nobody chooses among answers that are not on the screen yet.
            Action::Down | Action::Open if asks && self.has_more(shared) => {
                self.scroll(shared, PAGE);
            }
            Action::Up if asks => self.choose(-1),
            Action::Down if asks => self.choose(1),
            Action::Open if asks => self.answer(shared),
            Action::Up => self.scroll(shared, -1),
            Action::Down => self.scroll(shared, 1),
            Action::PageUp => self.scroll(shared, -PAGE),
            Action::PageDown => self.scroll(shared, PAGE),
            Action::Next | Action::Open => self.next(shared, out),
            Action::NextPage => self.turn_page(1),
            Action::PreviousPage => self.turn_page(-1),
            Action::PageDrill => {
                let of_page = || self.current_page().and_then(|page| page.drill.as_ref());
                match self.step_drill().or_else(of_page) {
                    Some(id) => out.run(Command::ShowDrill(id.clone())),
                    None => out.notify(Tone::Text, "this page has no drill"),
                }
            }
            Action::Refresh => out.send(Effect::PollNow),
            _ => {}
        }
    }

    fn click(&mut self, shared: &Shared, _out: &mut Outbox, hit: Hit) {
        let question = self.current_step().and_then(|step| step.question.as_ref());
        let answers = question.map_or(0, |question| question.answers.len());
        match hit {
            // The second click on an answer gives it.
            Hit::Row(index) if self.stage == Stage::Question && index < answers => {
                if self.cursor == index {
                    self.answer(shared);
                } else {
                    self.cursor = index;
                }
            }
            _ => {}
        }
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll(shared, i64::from(lines));
    }

    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::LiveRequests { now_ms, finished } => {
                for request in finished {
                    self.requests.add(request);
                }
                self.requests.set_now(now_ms);
                None
            }
            other => Some(other),
        }
    }

    fn command_failed(&mut self) {
        self.acted = false;
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, _is_shown: bool) {
        if self.pages.is_empty() {
            return;
        }
        let cluster = &shared.cluster;
        let leader = cluster.leader().map(|(id, term)| (cluster.member_name(id), term));
        self.record(cluster.nodes(), leader);
        let is_wiping =
            self.stage != Stage::Question && self.current_step().is_some_and(course::Step::wipes);
        let is_down = cluster.nodes().iter().all(|node| !node.state.is_live());
        self.owes_restore = is_down && (self.owes_restore || is_wiping);
        if self.unprepared && preparation(shared).is_none() {
            self.unprepared = false;
            self.requests.forget_before(self.requests.now_ms().saturating_sub(RECENT_MS));
        }
        if self.stage == Stage::Action && !self.unprepared {
            self.check_conditions(shared);
        }
    }
}
