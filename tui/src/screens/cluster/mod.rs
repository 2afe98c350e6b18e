//! The screen Cluster: health, the members as a picture and as a table, a timeline, and events.

mod advice;
mod member_note;
mod member_table;
mod menu;
mod offers;
mod picture;
mod snapshots;
#[cfg(test)]
pub mod tests;
mod time_axis;
mod view;

pub use member_note::trouble;
pub use member_table::reason;
pub use offers::Offers;
pub use picture::{cards_height, draw_cards};
pub use view::health_style;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::operation::Operation;
use crate::commands::typed::typed;
use crate::commands::{Command, Entry, Outbox, nodes, plans};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use member_table::MemberLine;
use operations::cluster::member_row::MemberRow;
use operations::cluster::quorum::MemberAction;
use operations::plans::PlanKind;
use protocol::{NodeAction, NodeState, Role};
use ratatui::layout::Rect;
use snapshots::Snapshots;

/// Events that a page key scrolls.
const PAGE: i64 = 10;

#[derive(Debug, Default)]
pub struct ClusterScreen {
    members: Table<MemberLine>,
    /// How many newer events are scrolled out of view.
    events_scroll: usize,
    /// Whether the user wants the table alone.
    hides_picture: bool,
    snapshots: Snapshots,
    pub offers: Offers,
    is_shown: bool,
}

impl ClusterScreen {
    fn current_member(&self) -> Option<MemberRow> {
        self.members.current().map(|line| line.row.clone())
    }

    /// Applies the action of a key to the marked members, or else to the one under the cursor.
    fn act_on_members(&self, shared: &Shared, out: &mut Outbox, action: Action) {
        let chosen = self.members.chosen();
        let first = chosen.first().map(|line| &line.row);
        let plan = plans::for_member(action, first.and_then(|row| row.id));
        let plan = plan.filter(|_| !shared.session.local);
        let names: Vec<&str> = chosen.iter().map(|line| line.row.name.as_str()).collect();
        match (plan, first.and_then(|row| member_action(action, row)), &names[..]) {
            (None, None, _) => {}
            (Some(kind), _, [] | [_]) => out.run(Command::OpenPlan(kind)),
            (None, Some(action), [name]) => {
                out.run(Command::Operate(Operation::Member(action, (*name).to_owned())));
            }
            (None, Some(MemberAction::Node(action)), _) if shared.session.has_processes() => {
                if let Some(entry) = typed(shared, action.as_str(), &names.join(",")) {
                    out.run(entry.command);
                }
            }
            _ => {
                out.notify(Tone::Text, "this applies to one member at a time: esc clears the marks")
            }
        }
    }

    /// So that the next key starts or replaces the member that was killed.
    fn select_leader(&mut self, shared: &Shared) {
        let (area, rows) = (view::members_area(self, shared), self.members.rows().len());
        self.members.step(-(rows as i64), area);
        for _ in 1..rows {
            if self.current_member().is_some_and(|row| row.role != Role::Leader) {
                self.members.step(1, area);
            }
        }
    }

    fn scroll_events(&mut self, shared: &Shared, back: i64) {
        let most = shared.cluster.events.len().saturating_sub(1) as i64;
        self.events_scroll = (self.events_scroll as i64 + back).clamp(0, most) as usize;
    }
}

/// Whether the action changes the members of a remote cluster. A supervisor has its own way.
fn is_for_remote_members(action: Action) -> bool {
    matches!(action, Action::AddMember | Action::RemoveMember | Action::Promote | Action::PeerUrls)
}

/// The action on the member under the cursor that a key stands for.
fn member_action(action: Action, member: &MemberRow) -> Option<MemberAction> {
    let paused = member.node.as_ref().is_some_and(|node| node.state == NodeState::Paused);
    Some(match action {
        Action::Kill => MemberAction::Node(NodeAction::Kill),
        Action::Stop => MemberAction::Node(NodeAction::Stop),
        Action::Start => MemberAction::Node(NodeAction::Start),
        Action::Restart => MemberAction::Node(NodeAction::Restart),
        Action::Pause if paused => MemberAction::Node(NodeAction::Resume),
        Action::Pause => MemberAction::Node(NodeAction::Pause),
        Action::Replace => MemberAction::Replace,
        Action::Wipe => MemberAction::Node(NodeAction::Wipe),
        Action::MoveLeader => MemberAction::MoveLeader,
        _ => return None,
    })
}

fn is_down(row: &MemberRow) -> bool {
    row.process.as_ref().is_some_and(|node| !node.state.is_live())
}

fn toggle_load(shared: &Shared, out: &mut Outbox) {
    if !shared.session.local {
        let text =
            "a load runs only in a cluster started here; the command `bench` measures others";
        return out.notify(Tone::Text, text);
    }
    match (shared.supervisor_refusal(), &shared.load) {
        (Some(refusal), _) => out.notify(Tone::Warn, refusal),
        (None, None) => out.send(Effect::Supervisor(SupervisorCommand::StartLoad)),
        (None, Some(_)) => out.send(Effect::Supervisor(SupervisorCommand::StopLoad)),
    }
}

impl Screen for ClusterScreen {
    fn title(&self) -> &'static str {
        "Cluster"
    }

    fn number(&self) -> Option<u8> {
        Some(1)
    }

    fn about(&self) -> &'static str {
        "the cluster"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "this is a snapshot file: it has keys, but no members".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        menu::hints(shared, self.current_member().as_ref())
    }

    fn offers(&self, shared: &Shared, action: Action) -> bool {
        // All other keys of this screen need the member's process.
        match action {
            Action::Explain
            | Action::Left
            | Action::Right
            | Action::Picture
            | Action::MoveLeader
            | Action::Replace
            | Action::Backup
            | Action::Certificates
            | Action::DiskUsage
            | Action::NextStep
            | Action::Check
            | Action::FreeSpace => true,
            _ if is_for_remote_members(action) => !shared.session.local,
            Action::Load | Action::SampleKeys | Action::KillLeader => shared.session.local,
            _ => shared.session.has_processes(),
        }
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::PageUp => return self.scroll_events(shared, PAGE),
            Action::PageDown => return self.scroll_events(shared, -PAGE),
            Action::Left => return self.members.step(-1, view::members_area(self, shared)),
            Action::Right => return self.members.step(1, view::members_area(self, shared)),
            Action::Picture => return self.hides_picture ^= true,
            Action::Back => self.events_scroll = 0,
            Action::Refresh => out.send(Effect::PollNow),
            Action::Backup => out.run(Command::Show("Backup")),
            Action::Certificates => return out.run(Command::Show("Certificates")),
            Action::DiskUsage => return out.run(Command::ShowSpace(Vec::new())),
            Action::Load => return toggle_load(shared, out),
            Action::SampleKeys | Action::KillLeader if !shared.session.local => {
                return out.notify(Tone::Text, "this key is for a cluster that was started here");
            }
            Action::SampleKeys => return self.offers.write_sample_keys(out),
            Action::KillLeader => {
                self.select_leader(shared);
                return offers::kill_leader(shared, out);
            }
            Action::FreeSpace => return out.run(Command::OpenPlan(PlanKind::FreeSpace)),
            Action::Explain | Action::Open => {
                if let Some(member) = self.members.current() {
                    out.run(Command::Menu(menu::of_member(shared, member)));
                }
                return;
            }
            Action::MemberLogs if shared.session.has_processes() => {
                let node = self.current_member().and_then(|row| row.process);
                out.run(Command::ShowLogs(node.map(|node| node.name)));
            }
            _ => {}
        }
        if is_for_remote_members(action) && shared.session.local {
            let text = "the supervisor changes the members of this cluster: grow, shrink, replace";
            return out.notify(Tone::Text, text);
        }
        self.act_on_members(shared, out, action);
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        let area = view::members_area(self, shared);
        Some((&mut self.members, area))
    }

    fn pages_scroll_pane(&self) -> bool {
        true
    }

    fn wheel(&mut self, shared: &Shared, _hit: Hit, lines: i32) {
        self.scroll_events(shared, -i64::from(lines));
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        self.offers.receive(out, self.snapshots.receive(shared.now, msg)?)
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.is_shown {
            self.snapshots.read(shared, out);
        }
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        self.offers.observe(shared, out);
        self.is_shown = is_shown;
        let lines = shared.cluster.rows().into_iter().map(|row| {
            let gets_snapshot = self.snapshots.is_sent_to(shared, &row);
            MemberLine::new(shared, row, gets_snapshot)
        });
        self.members.set(lines.collect(), shared.now);
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        let mut entries = nodes::entries(shared);
        entries.extend(plans::entries(shared));
        entries
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        plans::completion(word, text).map(|effect| out.send(effect)).is_some()
    }

    fn typed(&self, shared: &Shared, word: &str, argument: &str) -> Option<Entry> {
        plans::typed(word, argument)
            .or_else(|| plans::request(shared, word, argument))
            .or_else(|| typed(shared, word, argument))
    }
}
