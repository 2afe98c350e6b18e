//! Deterministic simulation of a whole cluster in one thread with virtual time.
//!
//! The members run production code: the consensus router and everything below it, message validation,
//! admission of peers, state machine, watch hub and lessor, and on a simulated disk the log, the
//! store, snapshots, backups and the start. Threads, network and clients are simulated. A seed
//! determines everything: the faults of network and processes ([`nemesis`]), those of disks and
//! files ([`damage`]), and what clients and the operator do.
//!
//! [`checker`], [`lease_checker`], [`watches`], [`backups`] and [`machine`] verify the guarantees at
//! every step. At the end all faults are healed. The cluster must settle and serve requests again,
//! and keep within the [`bounds`] of catch-up and disk space.
//!
//! A failing seed prints one line that reproduces it. `SIM_SEEDS` is the number of seeds to run,
//! `SIM_SEED` runs a single one, `SIM_LENGTH` is how long faults are injected, in ticks.
//!
//! `mutants` tests the simulation itself: bugs that are planted in the simulated threads or in
//! the production code, each one a known kind of mistake, must be detected within a few seeds.

mod backups;
mod bounds;
mod checker;
mod clients;
mod cluster;
mod consensus;
mod damage;
mod gate;
mod lease_checker;
mod leases;
mod log_thread;
mod machine;
mod nemesis;
mod network;
mod node;
mod random;
mod settings;
mod snapshots;
mod threads;
mod watches;

use std::panic::{AssertUnwindSafe, catch_unwind};

use checker::Checked;
use cluster::{Counts, SimulatedCluster, TICK};
use settings::Settings;

use crate::util::planted::Bug;

/// Bugs that can be planted in the simulated members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// Messages are sent, and raft is notified, before the record is on disk.
    AckBeforePersist,
    /// The hard state is written without the vote.
    VoteNotWritten,
    /// The leader answers reads without confirming its leadership.
    ReadUnconfirmed,
    /// A repeated ReadIndex request has the id of the first one.
    SameReadIdOnRetry,
    /// ReadIndex request ids start at the same number after every restart.
    SameReadIdsAfterRestart,
    /// Pending proposals are sent again as soon as there is a new leader.
    ResendAtOnce,
    /// A refusal names the current term instead of the proposal's.
    RefusedInLaterTerm,
    /// The first entry after an installed snapshot is not applied.
    SkipAfterSnapshot,
    /// The store's applied index is written separately from its contents.
    AppliedIndexAheadOfState,
    /// The watch hub is not told that a snapshot has replaced the state.
    HubNotRestored,
    /// A bug in the production code.
    InProduction(Bug),
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// How long faults are injected, in ticks.
const LENGTH_TICKS: u64 = 400;

/// Runs the history of one seed.
fn run_seed(seed: u64, bug: Option<PlantedBug>) -> (Checked, SimulatedCluster) {
    run_for(number("SIM_LENGTH", LENGTH_TICKS), seed, bug)
}

fn run_for(ticks: u64, seed: u64, bug: Option<PlantedBug>) -> (Checked, SimulatedCluster) {
    let mut cluster = SimulatedCluster::new(Settings::of(seed, bug));
    let outcome_or_panic = catch_unwind(AssertUnwindSafe(|| {
        cluster.run_until(ticks * TICK)?;
        cluster.recover()
    }));
    let outcome = outcome_or_panic.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(format!("panic: {}", text.unwrap_or_default()))
    });
    (outcome, cluster)
}

/// Runs `SIM_SEED`, or `SIM_SEEDS` seeds from `first` on.
fn try_seeds(first: u64) {
    if let Ok(one) = std::env::var("SIM_SEED") {
        let (outcome, mut cluster) = run_seed(one.parse().expect("SIM_SEED is a number"), None);
        let members = cluster.describe();
        outcome.unwrap_or_else(|why| panic!("at {}: {why}{members}", cluster.now));
        return;
    }
    let (mut writes, mut reads, mut terms) = (0, 0, 0);
    let (mut renewals, mut events) = (0, 0);
    let mut counts = Vec::new();
    let seeds = number("SIM_SEEDS", 10);
    for seed in first..first + seeds {
        let (outcome, cluster) = run_seed(seed, None);
        if let Err(why) = outcome {
            panic!(
                "at {}: {why}\n  to repeat: SIM_SEED={seed} cargo test -p etcd-tui-node \
                 simulation::a_cluster_keeps_its_guarantees_under_faults",
                cluster.now
            );
        }
        writes += cluster.checker.acknowledgements();
        reads += cluster.checker.reads;
        terms += cluster.checker.terms();
        renewals += cluster.lease_checker.renewals;
        events += cluster.watches.events;
        counts.push(cluster.counts);
    }
    let sum = |count: fn(&Counts) -> u64| counts.iter().map(count).sum::<u64>();
    let tested = [
        ("processes ended at a file operation", sum(|it| it.failures)),
        ("snapshots installed", sum(|it| it.installs)),
        ("backups", sum(|it| it.backups)),
        ("catch-ups", sum(|it| it.catch_ups)),
        ("ticks with a throttled store", sum(|it| it.throttled)),
    ];
    println!(
        "{tested:?}, {} repairs, {} ended without a quorum",
        sum(|it| it.repairs),
        sum(|it| it.destroyed)
    );
    assert!(tested.iter().all(|(_, count)| *count > 0), "something was not tested: {tested:?}");
    println!("{seeds} seeds: {writes} writes and {reads} reads answered, {terms} leaders");
    println!("{renewals} leases renewed, {events} events watched");
    assert!(renewals > 0 && events > 0, "leases or watches were not tested");
    assert!(writes > 0 && reads > 0, "no request was answered, so nothing was tested");
}

#[test]
fn a_cluster_keeps_its_guarantees_under_faults() {
    try_seeds(number("SIM_FIRST", 0));
}

#[test]
fn a_long_log_returns_to_its_bound() {
    assert_eq!(run_for(2000, 101, None).0, Ok(()));
}

#[test]
fn a_seed_always_gives_the_same_history() {
    for seed in [3, 4] {
        let (first, second) = (run_seed(seed, None).1, run_seed(seed, None).1);
        assert_eq!(first.trace, second.trace, "seed {seed}: events differ");
        assert_eq!(first.checker.fingerprint(), second.checker.fingerprint(), "seed {seed}");
    }
}

/// Asserts that a planted bug is detected within `seeds` seeds, with a message that contains
/// `sign`.
fn found(bug: PlantedBug, seeds: u64, sign: &str) {
    found_from(0, bug, seeds, sign);
}

/// The same for a rare bug. To save time the search begins at `first`, a seed known to find it; if
/// a change of the simulation alters that history, the search goes on from there.
fn found_from(first: u64, bug: PlantedBug, seeds: u64, sign: &str) {
    let mut other = Vec::new();
    let first = number("SIM_FIRST", first);
    for seed in first..first + seeds {
        match run_seed(seed, Some(bug)).0 {
            Err(why) if why.contains(sign) => {
                println!("{bug:?}: seed {seed}: {why}");
                return;
            }
            Err(why) => other.push((seed, why)),
            Ok(()) => {}
        }
    }
    panic!("{bug:?} was not found in {seeds} seeds; instead: {other:#?}");
}

mod mutants {
    use proto::peer::{self, frame};
    use raft::eraftpb::{Message, MessageType};

    use super::checker::Checked;
    use super::cluster::{Event, Packet, SimulatedCluster, TICK};
    use super::settings::Settings;
    use super::{Bug, PlantedBug, found, found_from};
    use crate::consensus::inputs::Input;

    #[test]
    fn ack_before_persist() {
        found_from(8, PlantedBug::AckBeforePersist, 40, "lost entries");
    }

    /// A handwritten scenario, because random runs need thousands of seeds for it: a voter restarts
    /// between its vote for one member and the request of another member in the same term.
    fn voter_restarts_between_two_votes(bug: Option<PlantedBug>) -> Checked {
        let mut cluster = SimulatedCluster::new(Settings::quiet(bug));
        cluster.healed = true;
        cluster.run_until(100 * TICK)?;
        let voter = cluster.leader().ok_or("there is no leader")?;
        let term = cluster.running(voter).router.status().term;
        let mut others = (1..=3).filter(|id| *id != voter);
        let (Some(first), Some(second)) = (others.next(), others.next()) else { return Ok(()) };
        let part = |from: u64, to: u64| [(from, to), (to, from)];
        cluster.blocked.extend(part(second, first).into_iter().chain(part(second, voter)));
        let take_over = |to: u64| {
            let mut message = Message { from: voter, to, term, ..Message::default() };
            message.set_msg_type(MessageType::MsgTimeoutNow);
            Input::Message(message)
        };
        cluster.input(first, take_over(first));
        while !cluster.running(first).router.status().is_leader {
            cluster.run_until(cluster.now + 1)?;
        }
        cluster.kill(voter);
        cluster.blocked = part(first, voter).into_iter().chain(part(first, second)).collect();
        cluster.after(TICK, Event::Start(voter));
        cluster.run_until(cluster.now + TICK + 2)?;
        cluster.input(second, take_over(second));
        cluster.run_until(cluster.now + 5 * TICK)
    }

    #[test]
    fn vote_not_written() {
        assert_eq!(voter_restarts_between_two_votes(None), Ok(()));
        let broken = voter_restarts_between_two_votes(Some(PlantedBug::VoteNotWritten));
        assert!(broken.is_err_and(|why| why.contains("both lead")));
    }

    #[test]
    fn read_unconfirmed() {
        found(PlantedBug::ReadUnconfirmed, 40, "stale read");
    }

    #[test]
    fn same_read_id_on_retry() {
        found_from(56, PlantedBug::SameReadIdOnRetry, 40, "stale read");
    }

    /// A handwritten scenario, because random runs need a few hundred seeds for it: the answer to
    /// the first ReadIndex request of a member arrives after its restart, when it has sent its
    /// first request again.
    fn answer_from_before_a_restart(bug: Option<PlantedBug>) -> Checked {
        let mut cluster = SimulatedCluster::new(Settings::quiet(bug));
        cluster.healed = true;
        cluster.run_until(100 * TICK)?;
        let leader = cluster.leader().ok_or("there is no leader")?;
        let member = if leader == 1 { 2 } else { 1 };
        cluster.read(member);
        let frame = frame::Kind::ReadAnswer(peer::ReadIndexAnswer {
            id: cluster.running(member).gate.last_id(),
            index: cluster.running(leader).router.status().commit,
            refused: false,
        });
        cluster.kill(member);
        cluster.after(1, Event::Start(member));
        cluster.run_until(120 * TICK)?;
        cluster.blocked.insert((leader, member));
        cluster.write(leader);
        cluster.run_until(123 * TICK)?;
        cluster.read(member);
        let packet = Packet::Frame(frame);
        cluster.after(1, Event::Deliver { from: leader, to: member, packet });
        cluster.run_until(125 * TICK)
    }

    #[test]
    fn same_read_ids_after_restart() {
        assert_eq!(answer_from_before_a_restart(None), Ok(()));
        let broken = answer_from_before_a_restart(Some(PlantedBug::SameReadIdsAfterRestart));
        assert!(broken.is_err_and(|why| why.contains("stale read")));
    }

    #[test]
    fn resend_at_once() {
        found(PlantedBug::ResendAtOnce, 40, "in the log twice");
    }

    #[test]
    fn refused_in_later_term() {
        found_from(13, PlantedBug::RefusedInLaterTerm, 200, "in the log twice");
    }

    #[test]
    fn skip_after_snapshot() {
        found(PlantedBug::SkipAfterSnapshot, 40, "differently");
    }

    #[test]
    fn applied_index_ahead_of_state() {
        found_from(3, PlantedBug::AppliedIndexAheadOfState, 40, "another state");
    }

    #[test]
    fn hub_not_restored() {
        found_from(3, PlantedBug::HubNotRestored, 40, "a watcher");
    }

    #[test]
    fn change_not_saved() {
        found_from(4, PlantedBug::InProduction(Bug::ChangeNotSaved), 400, "there is no leader");
    }

    #[test]
    fn removed_leader_reads() {
        found_from(4, PlantedBug::InProduction(Bug::RemovedLeaderReads), 400, "stale read");
    }

    #[test]
    fn renewal_unconfirmed() {
        found_from(
            4,
            PlantedBug::InProduction(Bug::RenewalUnconfirmed),
            400,
            "after its revocation",
        );
    }

    #[test]
    fn lessor_promoted_early() {
        found_from(7, PlantedBug::InProduction(Bug::LessorPromotedEarly), 400, "lease ");
    }

    #[test]
    fn unknown_leader_refused() {
        found_from(86, PlantedBug::InProduction(Bug::UnknownLeaderRefused), 400, "leader: 0");
    }

    #[test]
    fn backup_during_install() {
        found_from(3, PlantedBug::InProduction(Bug::BackupDuringInstall), 400, "a backup");
    }

    #[test]
    fn log_behind_state() {
        found_from(43, PlantedBug::InProduction(Bug::LogBehindState), 400, "starts with less");
    }

    #[test]
    fn gap_in_log_unnoticed() {
        found_from(37, PlantedBug::InProduction(Bug::GapInLogUnnoticed), 400, "keeps a gap");
    }

    #[test]
    fn compaction_shares_round() {
        found_from(338, PlantedBug::InProduction(Bug::CompactionSharesRound), 400, "a watcher");
    }

    #[test]
    fn snapshot_loop() {
        found_from(0, PlantedBug::InProduction(Bug::SnapshotLoop), 400, "to catch up");
    }
}
