//! The first proof of a PASS: the faults have hit the watches and leases that are judged.
//!
//! Invariant: the selector `program` names the member of a target that no fault has hit yet.

use std::collections::BTreeSet;

use protocol::call::{Call, Key, KeySpan};
use protocol::call_fault::{CallFault, CallRule};
use text::order::Order as _;

use super::record::{Fault, Outage};
use super::rule::{Met, Rule, Ruling};
use super::{Case, Order, listed, overlaps, traffic};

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

impl Outage {
    /// Whether events can reach an open watch.
    pub(super) fn spares(&self, watch: &traffic::Watch) -> bool {
        !watch.is_silenced && !self.cuts(&watch.created)
    }

    /// Whether the client of a call gets nothing new from its member.
    pub fn cuts(&self, call: &Call) -> bool {
        self.members.contains(&call.member)
            || self.links.iter().any(|(from, to)| *from == call.member && *to == call.client)
    }
}

pub fn before_fault() -> Vec<Rule> {
    vec![Rule::Do(Order::CatchUp), Rule::new(|case, _| case.take_stock())]
}

impl Case {
    fn targets(&self) -> Vec<Target> {
        let keys = if self.setup.needs_leases { self.kept_keys() } else { Vec::new() };
        let notes = &self.notes;
        let watches = notes.watched.iter().flat_map(|range| {
            let numbers = notes
                .twins
                .get(range)
                .map_or(vec![None], |it| it.iter().copied().map(Some).collect());
            numbers.into_iter().map(|number| Target::Watch(range.span.clone(), number))
        });
        watches.chain(keys.iter().map(|kept| Target::Lease(kept.key.family()))).collect()
    }

    /// The targets as they are now, those first that would not notice a member without a leader.
    fn places(&self) -> Vec<(Target, Call)> {
        let targets = self.targets();
        let traffic = &self.traffic;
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
        let target = self.places().into_iter().min_by_key(|it| self.reach.hit.contains(&it.0));
        let traffic = &self.traffic;
        let watch = traffic.open_watches().find(|it| it.has_puts()).map(|it| &it.created);
        let renewal = || traffic.calls.iter().rfind(|call| call.method == "LeaseKeepAlive");
        let call = target.as_ref().map(|it| &it.1).or(watch).or_else(renewal);
        call.or(traffic.calls.last()).map(|it| it.member.clone())
    }

    fn take_stock(&mut self) -> Ruling {
        if self.notes.first_fault_us.is_none() {
            let ranges = self.lasting_ranges()?;
            self.notes.twins = overlaps::twins(&ranges, &self.traffic, self.now.unix_us);
            self.notes.ranges_before = ranges;
            self.notes.first_fault_us = Some(self.now.unix_us);
        }
        self.traffic.mark_fault(false);
        self.reach.places = self.places();
        Ok(Met::Silently)
    }

    /// Notes what a fault has hit.
    pub(super) fn note_fault(&mut self, fault: &Fault) {
        self.traffic.mark_fault(true);
        match fault {
            Fault::Calls(rule) if !rule.fault.hits_calls() => self.note_rule(rule),
            Fault::Instance => self.reach.has_touched = true,
            Fault::Heal => self.note_heal(),
            Fault::Calls(_) | Fault::Other => {}
        }
        let outage = self.outage.clone();
        self.reach.has_touched |= self.calls().iter().any(|call| outage.cuts(call));
        self.note_hits(|_, call| outage.cuts(call));
    }

    fn note_hits(&mut self, is_hit: impl Fn(&Target, &Call) -> bool) {
        let Reach { places, hit, .. } = &mut self.reach;
        hit.extend(places.iter().filter(|it| is_hit(&it.0, &it.1)).map(|it| it.0.clone()));
    }

    fn note_rule(&mut self, rule: &CallRule) {
        use CallFault::{CompactWatch, Disconnect, ExpireLeases, SilenceConnection, SilenceWatch};
        let selects = |call: &Call| {
            let prefix = if call.watch.is_some() { rule.prefix.as_ref() } else { None };
            rule.has_member(&call.member) && call.is_of(rule.client.as_deref(), None, prefix)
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
        self.reach.has_touched = true;
        self.reach.has_silent_connections |= rule.fault == SilenceConnection;
        let traffic = &mut self.traffic;
        // The program may have replaced a watch already.
        let new = traffic.during_last().first().map_or(u64::MAX, |call| call.seq);
        for watch in traffic.watches.values_mut().filter(|it| it.created.seq < new) {
            watch.is_silenced |= hits_watches && selects(&watch.created);
        }
    }

    pub(super) fn note_heal(&mut self) {
        self.reach.has_silent_connections = false;
        self.traffic.watches.values_mut().for_each(|it| it.is_silenced = false);
    }

    /// Whether calls may get no response at all now.
    pub(super) fn hangs(&self) -> bool {
        self.reach.has_silent_connections || self.outage.has_paused_member
    }

    /// The targets that no fault has hit, as a list.
    pub fn spared(&self) -> Option<String> {
        let spared = self.targets().into_iter().filter(|it| !self.reach.hit.contains(it));
        let names = listed(spared.map(|target| match target {
            Target::Watch(span, _) => format!("its watch of {span}"),
            Target::Lease(key) => format!("the lease of {key}"),
        }));
        (!names.is_empty()).then_some(names)
    }

    /// What the faults have missed. A drill of the user may mean to spare a target, and to test that a
    /// fault of the cluster goes unnoticed.
    fn missed(&self) -> Option<String> {
        let setup = &self.setup;
        if (setup.is_of_suite || setup.each_member)
            && let Some(spared) = self.spared()
        {
            return Some(spared);
        }
        let is_felt = |call: &Call| call.fault.is_some() || call.error.is_some();
        let is_touched = self.reach.has_touched || self.traffic.since_first().iter().any(is_felt);
        if !is_touched && (setup.has_call_fault || setup.is_of_suite) {
            return Some("the program".to_owned());
        }
        None
    }

    /// A fault that has missed leaves the verdict unknown, whatever a check says.
    pub(super) fn was_tested(&mut self) -> Ruling {
        let is_about_program = self.setup.is_of_suite || !self.setup.conducts.is_empty();
        if is_about_program && !self.notes.was_judged {
            return Err(self.unseen("no watch, no leased key and no regular calls").into());
        }
        if let Some(missed) = self.missed() {
            self.report.undecided.push(format!(
                "the fault did not hit {missed}, so this proves nothing: run the drill again, with --load if the program was idle"
            ));
        }
        Ok(Met::Silently)
    }
}
