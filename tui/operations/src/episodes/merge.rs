//! Groups the tallies of all members by time. Pure.
//!
//! Invariant: each tally is in one episode, or is counted as scattered. Mild warnings never join two grave
//! events, so a cluster that warns all night still shows when its disk stalled.

use std::collections::{BTreeMap, HashSet};

use text::order::Order as _;

use super::episode::{Episode, Group};
use super::member_log::MemberLog;
use super::tally::{Tally, Times};

/// A pause of this length ends an episode.
pub const PAUSE_MS: u64 = 10_000;
/// The same for mild warnings, which an idle cluster logs only when a request happens to come.
const MILD_PAUSE_MS: u64 = 20_000;
/// Mild warnings beside a grave event belong to it, unless they go on for longer than this.
const AFTERMATH_MS: u64 = 60_000;
/// Fewer mild warnings are no episode.
const MILD_WARNINGS_MIN: u64 = 3;

pub struct Merged {
    pub episodes: Vec<Episode>,
    pub scattered: Times,
}

/// The tally of one member in one slot.
struct Slot<'a> {
    /// The index of its log.
    member: usize,
    tally: &'a Tally,
    starts_without_shutdown: u32,
}

/// Slots that follow each other without a pause.
struct Chain<'a> {
    begins_ms: u64,
    ends_ms: u64,
    slots: Vec<Slot<'a>>,
}

pub fn merge(logs: &[MemberLog]) -> Merged {
    let (grave, mild): (Vec<_>, Vec<_>) =
        slots(logs).into_iter().partition(|it| it.tally.is_grave());
    let mut grave = chains(grave, PAUSE_MS);
    let mut outside = Vec::new();
    for slot in mild {
        match near(&grave, slot.tally.begins_ms, slot.tally.ends_ms, 0) {
            Some(at) => grave[at].slots.push(slot),
            None => outside.push(slot),
        }
    }
    let mut lasting = Vec::new();
    let mut scattered = Times::default();
    for chain in chains(outside, MILD_PAUSE_MS) {
        let mut delays = Times::default();
        chain.slots.iter().for_each(|slot| delays.add(slot.tally.delays()));
        let probes: u32 = chain.slots.iter().map(|slot| slot.tally.failed_peer_probes).sum();
        if chain.ends_ms - chain.begins_ms <= AFTERMATH_MS
            && near(&grave, chain.begins_ms, chain.ends_ms, PAUSE_MS).is_some()
        {
            for slot in chain.slots {
                let reach_ms = AFTERMATH_MS + PAUSE_MS;
                if let Some(at) = near(&grave, slot.tally.begins_ms, slot.tally.ends_ms, reach_ms) {
                    grave[at].slots.push(slot);
                }
            }
        } else if delays.count.max(probes.into()) >= MILD_WARNINGS_MIN {
            lasting.push(chain);
        } else {
            scattered.add(delays);
        }
    }
    grave.append(&mut lasting);
    grave.order_by_key(|chain| chain.begins_ms);
    let mut counted = HashSet::new();
    let groups = grave.into_iter().map(|chain| group(logs, &chain, &mut counted));
    let mut episodes = Vec::from_iter(groups.filter_map(Group::into_episode));
    episodes.order_by_key(|episode| episode.begins_unix_ms);
    Merged { episodes, scattered }
}

/// Ordered by their beginning.
fn slots(logs: &[MemberLog]) -> Vec<Slot<'_>> {
    let mut slots = Vec::new();
    for (member, log) in logs.iter().enumerate() {
        let unannounced = log.starts_without_shutdown();
        slots.extend(log.slots.iter().map(|(slot, tally)| Slot {
            member,
            tally,
            starts_without_shutdown: unannounced.get(slot).copied().unwrap_or(0),
        }));
    }
    slots.order_by_key(|slot| slot.tally.begins_ms);
    slots
}

fn chains(slots: Vec<Slot<'_>>, pause_ms: u64) -> Vec<Chain<'_>> {
    let mut chains: Vec<Chain<'_>> = Vec::new();
    for slot in slots {
        let Tally { begins_ms, ends_ms, .. } = *slot.tally;
        match chains.last_mut() {
            Some(chain) if begins_ms <= chain.ends_ms + pause_ms => {
                chain.ends_ms = chain.ends_ms.max(ends_ms);
                chain.slots.push(slot);
            }
            _ => chains.push(Chain { begins_ms, ends_ms, slots: vec![slot] }),
        }
    }
    chains
}

/// The index of the chain that is nearest to a span, if it is within reach.
fn near(chains: &[Chain<'_>], begins_ms: u64, ends_ms: u64, reach_ms: u64) -> Option<usize> {
    let distance = |at: &usize| {
        let chain = &chains[*at];
        chain.begins_ms.saturating_sub(ends_ms).max(begins_ms.saturating_sub(chain.ends_ms))
    };
    let later = chains.partition_point(|chain| chain.ends_ms < begins_ms);
    let candidates = later.saturating_sub(1)..chains.len().min(later + 1);
    candidates.min_by_key(distance).filter(|at| distance(at) <= reach_ms)
}

/// `counted` has term and leader of earlier elections: a member that was cut off learns of them later.
fn group<'a>(
    logs: &'a [MemberLog],
    chain: &Chain<'_>,
    counted: &mut HashSet<(u64, u64)>,
) -> Group<'a> {
    let mut tallies: BTreeMap<usize, Tally> = BTreeMap::new();
    for slot in &chain.slots {
        let tally = tallies.entry(slot.member).or_insert_with(|| Tally::at(slot.tally.ends_ms));
        tally.add(slot.tally);
        if slot.starts_without_shutdown > 0 {
            tally.details_mut().starts_without_shutdown += slot.starts_without_shutdown;
        }
    }
    let mut elections = BTreeMap::new();
    for (member, tally) in &tallies {
        for election in &tally.details().elections {
            let key = (election.term, election.leader);
            // The winner logs it once. After a restore, terms are used again.
            if counted.insert(key) || logs[*member].id == Some(election.leader) {
                elections.entry(key).or_insert(*election);
            }
        }
    }
    Group {
        logs,
        members: tallies.into_iter().map(|(member, tally)| (&logs[member], tally)).collect(),
        elections: elections.into_values().collect(),
    }
}
