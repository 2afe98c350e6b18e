//! The first proof of a PASS: the faults have hit the watches and leases that are judged.
//!
//! Invariant: the selector `program` names the member of a target that no fault has hit yet.

use std::collections::BTreeSet;

use protocol::call::{Call, Key, KeySpan};
use protocol::call_fault::{CallFault, CallRule};
use protocol::{ClusterView, LinkView, NodeState, NodeView};
use text::order::Order as _;

use super::{Objection, Program, listed, now_us, traffic};
use crate::format::action::Action;
use crate::format::program::{Feature, ProgramAction};

/// What is judged. All instances run the same code, so a hit of one counts for all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    /// With its number, if the range has several.
    Watch(KeySpan, Option<u64>),
    /// By the family of its key.
    Lease(Key),
}

#[derive(Default)]
pub struct Reach {
    /// The targets when the last fault began, each with a call that shows its client and member.
    places: Vec<(Target, Call)>,
    hit: BTreeSet<Target>,
    /// Whether a fault has touched the program in any way.
    has_touched: bool,
    has_silent_connections: bool,
}

/// Where the cluster does not serve.
#[derive(Clone, Default)]
pub struct Outage {
    pub members: Vec<String>,
    /// The cut links of clients.
    links: Vec<LinkView>,
    has_paused_member: bool,
}

impl Outage {
    pub fn of(view: &ClusterView) -> Self {
        let is_paused = |node: &NodeView| node.state == NodeState::Paused;
        let is_out = |node: &&NodeView| {
            !node.state.is_live()
                || is_paused(node)
                || node.cut_off
                || playground::membership::is_isolated(view, &node.name)
        };
        Self {
            members: view.nodes.iter().filter(is_out).map(|node| node.name.clone()).collect(),
            links: view.client_links.iter().filter(|it| it.fault.is_cut()).cloned().collect(),
            has_paused_member: view.nodes.iter().any(is_paused),
        }
    }

    /// Whether events can reach an open watch.
    pub fn spares(&self, watch: &traffic::Watch) -> bool {
        !watch.is_silenced && !self.cuts(&watch.created)
    }

    /// Whether the client of a call gets nothing new from its member.
    pub fn cuts(&self, call: &Call) -> bool {
        self.members.contains(&call.member)
            || self.links.iter().any(|it| it.from == call.member && it.to == call.client)
    }
}

impl Program {
    fn needs(&self, feature: Feature) -> bool {
        self.drill.steps.iter().any(|it| it.action == Action::Program(ProgramAction::Need(feature)))
    }

    fn targets(&self) -> Vec<Target> {
        let keys = self.kept_keys().into_iter().filter(|_| self.needs(Feature::Leases));
        let notes = self.notes.lock();
        let watches = notes.watched.iter().flat_map(|range| {
            let numbers = notes
                .twins
                .get(range)
                .map_or(vec![None], |it| it.iter().copied().map(Some).collect());
            numbers.into_iter().map(|number| Target::Watch(range.span.clone(), number))
        });
        watches.chain(keys.map(|it| Target::Lease(it.key.family()))).collect()
    }

    /// The targets as they are now, those first that would not notice a member without a leader.
    fn places(&self) -> Vec<(Target, Call)> {
        let targets = self.targets();
        let traffic = self.traffic.lock();
        let leased = traffic::leased(&traffic.calls);
        let place = |target: Target| {
            let call = match &target {
                Target::Watch(span, number) => {
                    let all =
                        traffic.watches.iter().filter(|(_, it)| it.span == *span && it.has_puts());
                    &all.max_by_key(|(own, it)| (it.ended.is_none(), Some(**own) == *number))?
                        .1
                        .created
                }
                Target::Lease(family) => {
                    let is_own = |lease| {
                        leased.iter().any(|it| it.lease == lease && it.key.family() == *family)
                    };
                    traffic
                        .calls
                        .iter()
                        .rfind(|it| it.ttl > Some(0) && it.lease.is_some_and(is_own))?
                }
            };
            Some((target, call.clone()))
        };
        let mut places: Vec<_> = targets.into_iter().filter_map(place).collect();
        places.order_by_key(|(_, call)| (call.watch.is_none(), call.require_leader));
        places
    }

    /// The member of a target, or else that of a watch, a renewal or the last call.
    pub fn member(&self) -> Option<String> {
        let target =
            self.places().into_iter().min_by_key(|it| self.reach.lock().hit.contains(&it.0));
        let traffic = self.traffic.lock();
        let watch = traffic.open_watches().find(|it| it.has_puts()).map(|it| &it.created);
        let renewal = || traffic.calls.iter().rfind(|call| call.method == "LeaseKeepAlive");
        let call = target.as_ref().map(|it| &it.1).or(watch).or_else(renewal);
        call.or(traffic.calls.last()).map(|it| it.member.clone())
    }

    pub async fn before_fault(&self) -> Result<(), Objection> {
        self.catch_up().await?;
        if self.notes.lock().first_fault_us.is_none() {
            let ranges = self.lasting_ranges().await?;
            let twins = super::overlaps::twins(&ranges, &self.traffic.lock(), now_us());
            let mut notes = self.notes.lock();
            notes.twins = twins;
            (notes.ranges_before, notes.first_fault_us) = (ranges, Some(now_us()));
        }
        self.traffic.lock().mark_fault(false);
        let places = self.places();
        self.reach.lock().places = places;
        Ok(())
    }

    /// Notes what a fault has hit. In a rule, `at` consists of names.
    pub async fn after_fault(&self, action: &Action) -> Result<(), Objection> {
        self.look().await?;
        self.traffic.lock().mark_fault(true);
        match action {
            Action::CallFault(rule) if !rule.fault.hits_calls() => self.note_rule(rule),
            Action::Client { .. } | Action::Program(ProgramAction::TakeOver) => {
                self.reach.lock().has_touched = true
            }
            Action::Heal => self.note_heal(),
            _ => {}
        }
        let outage = self.outage.lock().clone();
        let has_called = self.traffic.lock().calls.iter().any(|call| outage.cuts(call));
        self.reach.lock().has_touched |= has_called;
        self.note_hits(|_, call| outage.cuts(call));
        Ok(())
    }

    fn note_hits(&self, is_hit: impl Fn(&Target, &Call) -> bool) {
        let Reach { places, hit, .. } = &mut *self.reach.lock();
        hit.extend(places.iter().filter(|it| is_hit(&it.0, &it.1)).map(|it| it.0.clone()));
    }

    fn note_rule(&self, rule: &CallRule) {
        use CallFault::{CompactWatch, Disconnect, ExpireLeases, SilenceConnection, SilenceWatch};
        let selects = |call: &Call| {
            rule.has_member(&call.member)
                && call.is_of(
                    rule.client.as_deref(),
                    None,
                    rule.prefix.as_ref().filter(|_| call.watch.is_some()),
                )
        };
        let hits_watches =
            matches!(rule.fault, SilenceWatch | CompactWatch | Disconnect | SilenceConnection);
        self.note_hits(|target, call| {
            selects(call)
                && match target {
                    Target::Watch(..) => hits_watches,
                    Target::Lease(_) => {
                        matches!(rule.fault, ExpireLeases | Disconnect | SilenceConnection)
                    }
                }
        });
        self.reach.lock().has_touched = true;
        self.reach.lock().has_silent_connections |= rule.fault == SilenceConnection;
        let mut traffic = self.traffic.lock();
        // The program may have replaced a watch already.
        let new = traffic.during_last().first().map_or(u64::MAX, |call| call.seq);
        for watch in traffic.watches.values_mut().filter(|it| it.created.seq < new) {
            watch.is_silenced |= hits_watches && selects(&watch.created);
        }
    }

    pub(super) fn note_heal(&self) {
        self.reach.lock().has_silent_connections = false;
        self.traffic.lock().watches.values_mut().for_each(|it| it.is_silenced = false);
    }

    /// Whether calls may get no response at all now.
    pub(super) fn hangs(&self) -> bool {
        let has_silent_connections = self.reach.lock().has_silent_connections;
        has_silent_connections || self.outage.lock().has_paused_member
    }

    /// The targets that no fault has hit, as a list.
    pub fn spared(&self) -> Option<String> {
        let spared = self.targets().into_iter().filter(|it| !self.reach.lock().hit.contains(it));
        let names = listed(spared.map(|target| match target {
            Target::Watch(span, _) => format!("its watch of {span}"),
            Target::Lease(key) => format!("the lease of {key}"),
        }));
        (!names.is_empty()).then_some(names)
    }

    /// What the faults have missed. A drill of the user may mean to spare a target, and to test that a
    /// fault of the cluster goes unnoticed.
    pub fn missed(&self) -> Option<String> {
        let has_felt = self
            .traffic
            .lock()
            .since_first()
            .iter()
            .any(|it| it.fault.is_some() || it.error.is_some());
        let aims = self.drill.steps.iter().any(|it| matches!(it.action, Action::CallFault(_)));
        let is_untouched = !has_felt && !self.reach.lock().has_touched;
        let spared = self.spared().filter(|_| self.drill.is_of_suite() || self.drill.each_member);
        spared
            .or((is_untouched && (aims || self.drill.is_of_suite()))
                .then(|| "the program".to_owned()))
    }
}
