//! The lines that offer a new user what to try next: sample keys, a load, and then one fault or repair
//! after the other.
//!
//! Invariant: a line names the key that is bound to its action, and it goes for good when that was done.

use crate::cluster::shared::Shared;
use crate::commands::operation::Operation;
use crate::commands::{Command, Outbox};
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::keymap::{Keymap, Mode};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::messages::offer::Offer;
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use operations::cluster::quorum::MemberAction;
use operations::edits::{Content, EditRequest, KeyEdit};
use protocol::{NodeAction, Request};
use ratatui::layout::Rect;

const SAMPLE_PREFIX: &str = "/sample/";
const SAMPLE_KEYS: [(&str, &str); 10] = [
    ("config/database", r#"{"host":"db.shop.example","port":5432,"pool":{"min":2,"max":20}}"#),
    ("config/log-level", "info"),
    ("config/limits", "requests_per_second: 500\nburst: 50\ntimeout: 2s\n"),
    ("features/dark-mode", "true"),
    ("features/new-checkout", r#"{"enabled":true,"percent":25,"countries":["de","fr"]}"#),
    ("greeting", "hello"),
    ("services/api/api-1", r#"{"Addr":"192.0.2.11:8080","Metadata":{"zone":"a"}}"#),
    ("services/api/api-2", r#"{"Addr":"192.0.2.12:8080","Metadata":{"zone":"b"}}"#),
    ("services/web/web-1", r#"{"Addr":"192.0.2.21:443","Metadata":{"zone":"a"}}"#),
    ("services/web/web-2", r#"{"Addr":"192.0.2.22:443","Metadata":{"zone":"b"}}"#),
];

#[derive(Debug, Default)]
pub struct Offers {
    /// Those that were not done yet, with their keys.
    open: Vec<(Offer, Key)>,
    /// The request that writes the sample keys.
    writing: Option<RequestId>,
}

fn describe(offer: Offer) -> (Action, &'static str) {
    match offer {
        Offer::SampleKeys => (Action::SampleKeys, "to write some sample keys"),
        Offer::Load => (Action::Load, "to start a load, and see the writes in the timeline"),
        Offer::KillLeader => (Action::KillLeader, "to kill the leader, and see another take over"),
        Offer::Start => (Action::Start, "to restart the dead member, and see it catch up"),
        Offer::Replace => (Action::Replace, "to replace the selected member, as after a lost disk"),
        Offer::LoseQuorum => (Action::Palette, "and type `kill majority`, and see the writes stop"),
        Offer::RegainQuorum => (Action::Palette, "and type `start all` to get the quorum back"),
    }
}

impl Offers {
    pub fn new(open: impl Iterator<Item = Offer>, keymap: &Keymap) -> Self {
        let key = |offer| keymap.key_for(Mode::Screen("Cluster"), describe(offer).0);
        Self { open: open.filter_map(|it| Some((it, key(it)?))).collect(), writing: None }
    }

    /// The same for a cluster that has taken the place of this one, whose requests have ended.
    pub fn anew(self) -> Self {
        Self { writing: None, ..self }
    }

    /// Those that would do now what they say.
    pub(super) fn shown(&self, shared: &Shared) -> Vec<(Offer, Key)> {
        let has_lost_data = shared
            .cluster
            .sites
            .iter()
            .any(|site| site.is_listed && site.start_refusal().is_some());
        if self.open.is_empty()
            || shared.fault().is_some()
            || shared.plan.is_some()
            || has_lost_data
            || shared.supervisor_refusal().is_some()
        {
            return Vec::new();
        }
        let (cluster, voters) = (&shared.cluster, shared.cluster.voters());
        let has_dead = cluster.nodes().iter().any(|node| !node.state.is_live());
        let works = |offer: Offer| match offer {
            _ if cluster.view.operation.is_some() => false,
            Offer::Start => has_dead && voters.has_quorum(),
            Offer::RegainQuorum => has_dead && !voters.has_quorum(),
            _ => voters.spare() > 0,
        };
        let (mut shown, faults): (Vec<_>, Vec<_>) = self
            .open
            .iter()
            .copied()
            .partition(|(it, _)| matches!(it, Offer::SampleKeys | Offer::Load));
        shown.extend(faults.into_iter().find(|(offer, _)| works(*offer)));
        shown
    }

    pub(super) fn draw(
        &self,
        shared: &Shared,
        is_on_dead: bool,
        canvas: &mut Canvas<'_>,
        area: Rect,
    ) {
        for (row, (offer, key)) in area.rows().zip(self.shown(shared)) {
            let (action, text) = match offer {
                Offer::Start if !is_on_dead => {
                    (Action::Right, "on the dead member to restart it; the arrows select it")
                }
                _ => describe(offer),
            };
            let head = if row.y == area.y { " Try next  " } else { "           " };
            let pieces = [
                (Tone::Accent, head.to_owned()),
                (Tone::Text, "Press ".to_owned()),
                (Tone::Key, key.to_string()),
                (Tone::Text, format!(" {text}")),
            ];
            let width = canvas.line(row.x, row.y, row.width, &pieces);
            canvas.hit(Rect { width, ..row }, Hit::Hint(action));
        }
    }

    fn close(&mut self, out: &mut Outbox, done: Offer) {
        if let Some(at) = self.open.iter().position(|(offer, _)| *offer == done) {
            self.open.remove(at);
            out.send(Effect::Tried(done));
        }
    }

    /// Closes the offers that the effects in the outbox carry out, whichever key or command has caused them.
    pub(super) fn observe(&mut self, shared: &Shared, out: &mut Outbox) {
        let voters = || shared.cluster.voters();
        let offer_of = |request: &Request| match request {
            Request::Act { action: NodeAction::Kill, selector }
                if selector.split(',').count() > voters().spare() =>
            {
                Some(Offer::LoseQuorum)
            }
            Request::Act { action: NodeAction::Kill, selector } => leader(shared)
                .filter(|it| selector.split(',').any(|name| name == it))
                .and(Some(Offer::KillLeader)),
            Request::Act { action: NodeAction::Start | NodeAction::Restart, .. } => {
                Some(if voters().has_quorum() { Offer::Start } else { Offer::RegainQuorum })
            }
            Request::Replace { .. } => Some(Offer::Replace),
            _ => None,
        };
        let done = out.effects.iter().find_map(|effect| match effect {
            Effect::Supervisor(SupervisorCommand::StartLoad) => Some(Offer::Load),
            Effect::Supervisor(SupervisorCommand::Perform(requests)) => {
                requests.iter().find_map(offer_of)
            }
            _ => None,
        });
        if let Some(done) = done {
            self.close(out, done);
        }
    }

    /// Writes the sample keys, unless one of them exists.
    pub(super) fn write_sample_keys(&mut self, out: &mut Outbox) {
        let edits = SAMPLE_KEYS.map(|(key, value)| KeyEdit {
            key: format!("{SAMPLE_PREFIX}{key}").into_bytes(),
            expect: 0,
            new: Some(Content { value: value.into(), lease: 0 }),
        });
        if self.writing.is_none() {
            let id = out.next_id();
            self.writing = Some(id);
            out.send(Effect::Edit(id, EditRequest::keys("write sample keys", edits.into())));
        }
    }

    /// Takes the outcome of that; returns any other message.
    pub(super) fn receive(&mut self, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        let outcome = match msg {
            Msg::Reply(id, outcome) if self.writing == Some(id) => outcome,
            other => return Some(other),
        };
        self.writing = None;
        let (tone, text) = match &outcome {
            Ok(Reply::Written { .. }) => {
                let keys = SAMPLE_KEYS.len();
                (
                    Tone::Good,
                    format!("wrote {keys} keys below {SAMPLE_PREFIX}: press 2 to see them"),
                )
            }
            Ok(_) => (Tone::Text, format!("{SAMPLE_PREFIX} exists already: press 2 to see it")),
            Err(failure) if failure.kind.may_have_applied() => {
                (Tone::Bad, "no response: the sample keys may or may not be written".to_owned())
            }
            Err(failure) => (Tone::Bad, format!("no sample keys were written: {}", failure.text)),
        };
        out.notify(tone, text);
        if outcome.is_ok() {
            self.close(out, Offer::SampleKeys);
        }
        None
    }
}

fn leader(shared: &Shared) -> Option<String> {
    shared.cluster.leader().map(|(id, _)| shared.cluster.member_name(id))
}

pub(super) fn kill_leader(shared: &Shared, out: &mut Outbox) {
    let kill = MemberAction::Node(NodeAction::Kill);
    match leader(shared) {
        Some(name) => out.run(Command::Operate(Operation::Member(kill, name))),
        None => out.notify(Tone::Warn, "there is no leader now"),
    }
}
