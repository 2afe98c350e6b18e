//! Tests of [`Nodes`] with virtual time. In scripts, each line is an event, and its effects are
//! listed as text. Random histories are checked against the invariants.

use std::collections::BTreeMap;

use health::State;
use proptest::prelude::*;
use protocol::Role;

use super::*;
use crate::{
    probe::{MemberInfo, QuorumRead},
    spec::ClusterSpec,
};

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn nodes(count: usize) -> Nodes {
    let mut nodes = Nodes::of("x");
    for number in 1..=count {
        nodes.enroll(Identity {
            name: format!("n{number}"),
            client_url: String::new(),
            peer_url: String::new(),
            log_path: String::new(),
            member_id: None,
        });
    }
    nodes
}

fn names(names: &str) -> Vec<String> {
    names.split(',').map(str::to_owned).collect()
}

/// The report of node `number` when node `leader` leads `voters` members in `term`.
fn report(number: u64, leader: u64, term: u64, voters: u64) -> NodeEvent {
    let members = (1..=voters).map(|id| MemberInfo { id, ..MemberInfo::default() }).collect();
    NodeEvent::Probed(Some(Box::new(Report {
        member_id: number,
        leader,
        term,
        members,
        ..Report::default()
    })))
}

fn died() -> NodeEvent {
    NodeEvent::Exited(ExitReason { removed: false, why: "died".into() })
}

/// Effects without notes and timers, as text.
fn words(effects: &[NodeEffect]) -> Vec<String> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            NodeEffect::Spawn { node, epoch } => Some(format!("spawn {node}#{epoch}")),
            NodeEffect::Signal { node, signal } => Some(format!("{signal:?} {node}")),
            NodeEffect::Timer { .. } | NodeEffect::Note { .. } => None,
        })
        .collect()
}

/// A cluster in which every node runs and `leader` leads.
fn running(count: u64, leader: u64) -> Nodes {
    let mut nodes = nodes(count as usize);
    let everyone = nodes.names();
    nodes.order(Order::Start, &everyone, at(0)).unwrap();
    for number in 1..=count {
        let name = format!("n{number}");
        nodes.step(&name, 1, NodeEvent::Spawned { pid: 100 + number as u32 }, at(0));
        nodes.step(&name, 1, report(number, leader, 5, count), at(1));
    }
    nodes
}

/// The number of voters, and of those that serve.
fn voters(nodes: &Nodes) -> (usize, usize) {
    let facts = nodes.facts();
    (facts.voters.len(), facts.serving())
}

fn state(nodes: &Nodes, name: &str) -> NodeState {
    nodes.state(name).unwrap().0
}

#[test]
fn a_node_runs_once_it_serves_under_a_leader() {
    let mut nodes = nodes(3);
    let effects = nodes.order(Order::Start, &names("n1"), at(0)).unwrap();
    assert_eq!(words(&effects), ["spawn n1#1"]);
    nodes.step("n1", 1, NodeEvent::Spawned { pid: 7 }, at(0));
    nodes.step("n1", 1, report(1, 0, 1, 3), at(1));
    assert_eq!(state(&nodes, "n1"), NodeState::Starting);
    nodes.step("n1", 1, report(1, 2, 2, 3), at(2));
    assert_eq!(state(&nodes, "n1"), NodeState::Running);
    // Starting a running node has no effect.
    assert!(words(&nodes.order(Order::Start, &names("n1"), at(3)).unwrap()).is_empty());
}

#[test]
fn a_dead_node_stays_dead_until_it_is_started() {
    let mut nodes = running(3, 1);
    let effects = nodes.step("n2", 1, died(), at(5));
    assert!(words(&effects).is_empty());
    assert_eq!(nodes.state("n2").unwrap(), (NodeState::Exited, Some("died")));
    let effects = nodes.order(Order::Start, &names("n2"), at(9)).unwrap();
    assert_eq!(words(&effects), ["spawn n2#2"]);
    assert_eq!(nodes.state("n2").unwrap(), (NodeState::Starting, None));
}

#[test]
fn late_facts_about_an_older_process_change_nothing() {
    let mut nodes = running(3, 1);
    nodes.step("n2", 1, died(), at(5));
    nodes.order(Order::Start, &names("n2"), at(6)).unwrap();
    nodes.step("n2", 1, died(), at(7));
    nodes.step("n2", 1, report(2, 1, 5, 3), at(7));
    assert_eq!(state(&nodes, "n2"), NodeState::Starting);
    assert!(nodes.step("n9", 1, died(), at(7)).is_empty());
}

#[test]
fn everything_stops_in_turn_with_the_leader_last() {
    let mut nodes = running(3, 2);
    assert_eq!(words(&nodes.close(false, at(10))), ["Term n1"]);
    assert_eq!(words(&nodes.step("n1", 1, died(), at(10))), ["Term n3"]);
    assert_eq!(words(&nodes.step("n3", 1, died(), at(10))), ["Term n2"]);
    assert!(!nodes.is_closed());
    nodes.step("n2", 1, died(), at(11));
    assert!(nodes.is_closed());
    assert_eq!(state(&nodes, "n2"), NodeState::Stopped);
    assert!(nodes.order(Order::Start, &names("n1"), at(12)).unwrap_err().contains("going down"));
}

#[test]
fn closing_at_once_kills_at_once() {
    let mut nodes = running(3, 2);
    assert_eq!(words(&nodes.close(true, at(10))), ["Kill n1", "Kill n2", "Kill n3"]);
}

#[test]
fn a_stop_that_takes_too_long_becomes_a_kill() {
    let mut nodes = running(3, 1);
    let effects = nodes.order(Order::Stop, &names("n3"), at(10)).unwrap();
    let timer = NodeEffect::Timer { node: "n3".into(), epoch: 1, at: at(10) + STOP_GRACE };
    assert!(effects.contains(&timer));
    let effects = nodes.step("n3", 1, NodeEvent::TimerFired, at(10) + STOP_GRACE);
    assert_eq!(words(&effects), ["Kill n3"]);
    nodes.step("n3", 1, died(), at(21));
    assert_eq!(state(&nodes, "n3"), NodeState::Stopped);
    // The timer of a completed stop does not kill anything.
    assert!(words(&nodes.step("n3", 1, NodeEvent::TimerFired, at(30))).is_empty());
}

#[test]
fn a_paused_node_is_continued_so_that_it_can_stop() {
    let mut nodes = running(3, 1);
    assert_eq!(words(&nodes.order(Order::Pause, &names("n2"), at(2)).unwrap()), ["Stop n2"]);
    assert_eq!(state(&nodes, "n2"), NodeState::Paused);
    let again = nodes.order(Order::Pause, &names("n2"), at(2)).unwrap_err();
    assert_eq!(again, "n2 is already paused");
    let effects = nodes.order(Order::Stop, &names("n2"), at(3)).unwrap();
    assert_eq!(words(&effects), ["Term n2", "Continue n2"]);
}

#[test]
fn a_resumed_node_returns_to_its_state() {
    let mut nodes = running(3, 1);
    nodes.order(Order::Pause, &names("n2"), at(2)).unwrap();
    // An answer sent before the pause arrives after it.
    nodes.step("n2", 1, report(2, 1, 5, 3), at(2));
    assert_eq!(voters(&nodes), (3, 2));
    assert_eq!(words(&nodes.order(Order::Resume, &names("n2"), at(4)).unwrap()), ["Continue n2"]);
    assert_eq!(state(&nodes, "n2"), NodeState::Running);
    assert!(nodes.order(Order::Resume, &names("n2"), at(5)).unwrap_err().contains("not paused"));
}

#[test]
fn a_rolling_restart_waits_for_each_node_to_serve_again() {
    let mut nodes = running(3, 1);
    let everyone = nodes.names();
    assert_eq!(words(&nodes.order(Order::Restart, &everyone, at(2)).unwrap()), ["Term n2"]);
    assert_eq!(words(&nodes.step("n2", 1, died(), at(3))), ["spawn n2#2"]);
    assert!(words(&nodes.step("n2", 2, NodeEvent::Spawned { pid: 9 }, at(3))).is_empty());
    assert_eq!(words(&nodes.step("n2", 2, report(2, 1, 5, 3), at(4))), ["Term n3"]);
    assert_eq!(words(&nodes.step("n3", 1, died(), at(5))), ["spawn n3#2"]);
    // A node that never becomes ready does not delay the others for ever.
    let late = at(5) + READY_GRACE;
    assert_eq!(words(&nodes.step("n3", 2, NodeEvent::TimerFired, late)), ["Term n1"]);
    assert_eq!(words(&nodes.step("n1", 1, died(), late)), ["spawn n1#2"]);
    assert!(nodes.has_turn("n1"));
    nodes.step("n1", 2, NodeEvent::SpawnFailed { why: "no".into() }, late);
    assert!(!nodes.has_turn("n1"));
}

#[test]
fn restarting_a_dead_node_starts_it() {
    let mut nodes = running(3, 1);
    nodes.step("n2", 1, died(), at(5));
    let effects = nodes.order(Order::Restart, &names("n2"), at(6)).unwrap();
    assert_eq!(words(&effects), ["spawn n2#2"]);
}

#[test]
fn a_kill_in_the_middle_of_a_stop_still_ends_the_turn() {
    let mut nodes = running(3, 1);
    nodes.order(Order::Stop, &names("n2,n3"), at(2)).unwrap();
    assert_eq!(words(&nodes.order(Order::Kill, &names("n2"), at(2)).unwrap()), ["Kill n2"]);
    assert_eq!(words(&nodes.step("n2", 1, died(), at(2))), ["Term n3"]);
}

#[test]
fn an_impossible_action_is_refused_with_the_possible_one() {
    let mut nodes = running(3, 1);
    nodes.step("n2", 1, died(), at(5));
    let refused = nodes.order(Order::Kill, &names("n2"), at(6)).unwrap_err();
    assert_eq!(refused, "n2 is not running (exited): `etcd-tui start n2 --cluster x` first");
    nodes.order(Order::Stop, &names("n3"), at(6)).unwrap();
    let refused = nodes.order(Order::Start, &names("n3"), at(6)).unwrap_err();
    assert!(refused.contains("still stopping"));
    // An order that is impossible for one node changes none of them.
    assert!(nodes.order(Order::Kill, &names("n1,n2"), at(6)).is_err());
    assert_eq!(state(&nodes, "n1"), NodeState::Running);
}

#[test]
fn a_removed_member_is_not_a_crash() {
    let mut nodes = running(3, 1);
    let removed = ExitReason { removed: true, why: "removed".into() };
    nodes.step("n3", 1, NodeEvent::Exited(removed), at(5));
    assert_eq!(state(&nodes, "n3"), NodeState::Removed);
}

#[test]
fn the_leader_of_the_highest_term_counts() {
    let mut nodes = running(3, 1);
    assert_eq!(nodes.leader_name().as_deref(), Some("n1"));
    // n1 was cut off: it still considers itself the leader, but the others have elected a new one.
    nodes.step("n2", 1, report(2, 2, 6, 3), at(5));
    nodes.step("n3", 1, report(3, 2, 6, 3), at(5));
    assert_eq!(nodes.leader_name().as_deref(), Some("n2"));
    let view = nodes.view(&ClusterSpec::new("c", 3, 23790, 1, false), at(6));
    let roles: Vec<Role> = view.nodes.iter().map(|node| node.role).collect();
    assert_eq!(roles, [Role::Unknown, Role::Leader, Role::Follower]);
}

#[test]
fn a_new_leader_is_known_from_followers_before_its_own_report() {
    let mut nodes = running(3, 1);
    nodes.step("n1", 1, died(), at(5));
    nodes.step("n3", 1, report(3, 2, 6, 3), at(5));
    assert_eq!(nodes.leader_name().as_deref(), Some("n2"));
    // It reports that it has stepped down.
    nodes.step("n2", 1, report(2, 0, 6, 3), at(6));
    assert_eq!(nodes.leader_name(), None);
}

#[test]
fn a_dead_leader_leads_no_more_whatever_the_others_still_report() {
    let mut nodes = running(3, 1);
    nodes.step("n1", 1, died(), at(5));
    assert_eq!(nodes.leader_name(), None);
    assert_eq!(voters(&nodes), (3, 2));
    let view = nodes.view(&ClusterSpec::new("c", 3, 23790, 1, false), at(6));
    assert_eq!(view.health, State::NoLeader, "the others have to elect one");
    assert_eq!(view.nodes[0].pid, None);
    // The member id of a stopped node is kept.
    assert_eq!(view.nodes[0].member_id, Some(1));
}

#[test]
fn a_node_without_two_reports_does_not_serve() {
    let mut nodes = running(3, 1);
    nodes.step("n3", 1, NodeEvent::Probed(None), at(5));
    assert_eq!(voters(&nodes), (3, 3));
    nodes.step("n3", 1, NodeEvent::Probed(None), at(6));
    assert_eq!(voters(&nodes), (3, 2));
    nodes.step("n3", 1, report(3, 1, 5, 3), at(7));
    assert_eq!(voters(&nodes), (3, 3));
}

#[test]
fn a_node_that_answers_reads_is_not_silent_because_its_status_is_late() {
    let mut nodes = running(3, 1);
    for second in 5..9 {
        nodes.step("n1", 1, NodeEvent::Probed(None), at(second));
        nodes.step("n1", 1, NodeEvent::QuorumReadDone(QuorumRead::Answered), at(second));
    }
    assert_eq!((voters(&nodes), nodes.leader_name().as_deref()), ((3, 3), Some("n1")));
}

#[test]
fn a_refused_read_shows_that_the_supervisor_needs_a_user() {
    let mut nodes = running(3, 1);
    assert!(!nodes.needs_login());
    nodes.step("n1", 1, NodeEvent::QuorumReadDone(QuorumRead::Refused), at(5));
    assert!(nodes.needs_login());
    assert_eq!(voters(&nodes), (3, 3), "it was refused by a quorum");
    nodes.step("n1", 1, NodeEvent::QuorumReadDone(QuorumRead::Silent), at(6));
    assert!(nodes.needs_login(), "silence says nothing about rights");
    nodes.step("n1", 1, NodeEvent::QuorumReadDone(QuorumRead::Answered), at(7));
    assert!(!nodes.needs_login());
}

#[test]
fn a_node_that_the_leader_cannot_hear_does_not_serve() {
    let mut nodes = running(3, 1);
    // Whether there is a message about it.
    let round = |nodes: &mut Nodes, yes| {
        let yes = if yes { QuorumRead::Answered } else { QuorumRead::Silent };
        let effects = nodes.step("n3", 1, NodeEvent::QuorumReadDone(yes), at(5));
        effects.iter().any(|effect| matches!(effect, NodeEffect::Note { .. }))
    };
    assert!(!(1..SILENT_ROUNDS).any(|_| round(&mut nodes, false)));
    assert_eq!(voters(&nodes), (3, 3), "an answer may be late");
    assert!(round(&mut nodes, false));
    assert!(!round(&mut nodes, false), "it is said once");
    assert_eq!(voters(&nodes), (3, 2));
    let view = nodes.view(&ClusterSpec::new("c", 3, 23790, 1, false), at(6));
    assert_eq!((view.health, view.nodes[2].cut_off), (State::AtRisk, true));
    assert!(!view.nodes[1].cut_off);
    // There is no leader: reads without an answer wait for the next one.
    nodes.step("n1", 1, died(), at(7));
    assert_eq!(voters(&nodes), (3, 2));
    nodes.step("n2", 1, report(2, 2, 6, 3), at(8));
    assert_eq!(nodes.facts().health().state, State::NoLeader);
    assert!(round(&mut nodes, true));
    assert_eq!(voters(&nodes), (3, 2));
    // Reads that failed before the election do not count against the new leader.
    for _ in 0..SILENT_ROUNDS {
        round(&mut nodes, false);
    }
    nodes.step("n3", 1, report(3, 0, 6, 3), at(11));
    nodes.step("n3", 1, report(3, 2, 6, 3), at(12));
    assert_eq!(voters(&nodes), (3, 2));
}

#[test]
fn a_node_that_wakes_up_is_not_cut_off_for_having_slept() {
    let mut nodes = running(3, 1);
    let one = ["n3".to_owned()];
    nodes.order(Order::Pause, &one, at(5)).unwrap();
    for _ in 0..=SILENT_ROUNDS {
        nodes.step("n3", 1, NodeEvent::QuorumReadDone(QuorumRead::Silent), at(20));
    }
    nodes.order(Order::Resume, &one, at(20)).unwrap();
    nodes.step("n3", 1, NodeEvent::QuorumReadDone(QuorumRead::Silent), at(21));
    nodes.step("n3", 1, report(3, 1, 5, 3), at(21));
    assert_eq!(voters(&nodes), (3, 3));
}

#[test]
fn members_outside_of_the_launcher_count_for_health() {
    let mut nodes = running(3, 1);
    nodes.step("n1", 1, report(1, 1, 5, 5), at(5));
    assert_eq!(voters(&nodes), (5, 3));
}

#[test]
fn a_change_of_leader_is_noted_once() {
    let mut nodes = running(3, 1);
    let notes = |effects: Vec<NodeEffect>| {
        effects
            .into_iter()
            .filter_map(|effect| match effect {
                NodeEffect::Note { node, text, .. } => Some(format!("{} {text}", node.unwrap())),
                _ => None,
            })
            .collect::<Vec<_>>()
    };
    assert!(notes(nodes.step("n2", 1, report(2, 1, 5, 3), at(5))).is_empty());
    assert_eq!(
        notes(nodes.step("n1", 1, died(), at(5))),
        ["n1 exited: died", "n1 no longer leads (term 5)"]
    );
    // The term is that of the election, although n2 has not reported it yet.
    assert_eq!(notes(nodes.step("n3", 1, report(3, 2, 6, 3), at(6))), ["n2 is leader in term 6"]);
    assert!(notes(nodes.step("n2", 1, report(2, 2, 6, 3), at(6))).is_empty());
}

/// A model of the processes: at most one for each node.
#[derive(Default)]
struct World {
    processes: BTreeMap<String, u64>,
    timers: Vec<(String, u64, Duration)>,
}

impl World {
    fn apply(&mut self, effects: Vec<NodeEffect>) {
        for effect in effects {
            match effect {
                NodeEffect::Spawn { node, epoch } => {
                    let before = self.processes.insert(node.clone(), epoch);
                    assert_eq!(before, None, "{node} has two processes");
                }
                NodeEffect::Signal { node, signal } => {
                    assert!(self.processes.contains_key(&node), "{signal:?} to dead {node}");
                }
                NodeEffect::Timer { node, epoch, at } => self.timers.push((node, epoch, at)),
                NodeEffect::Note { .. } => {}
            }
        }
    }
}

proptest! {
    /// For any orders and events: each node has at most one process, signals go to live processes
    /// only, and a shutdown completes when all processes have ended.
    #[test]
    fn no_history_breaks_the_invariants(script in prop::collection::vec((0u8..10, 0usize..5), 1..80)) {
        let mut nodes = nodes(5);
        let mut world = World::default();
        let everyone = nodes.names();
        for (second, (action, index)) in script.iter().enumerate() {
            let now = at(second as u64);
            let name = &everyone[*index];
            let some = everyone[*index..].to_vec();
            let epoch = world.processes.get(name).copied();
            let order = match action {
                0 => Some(Order::Start),
                1 => Some(Order::Stop),
                2 => Some(Order::Kill),
                3 => Some(Order::Restart),
                4 => Some(Order::Pause),
                5 => Some(Order::Resume),
                _ => None,
            };
            if let Some(order) = order {
                if let Ok(effects) = nodes.order(order, &some, now) {
                    world.apply(effects);
                }
                continue;
            }
            let Some(epoch) = epoch else { continue };
            let number = *index as u64 + 1;
            let event = match action {
                6 | 7 => {
                    world.processes.remove(name);
                    died()
                }
                8 => report(number, 1 + u64::from(*action) % 5, second as u64, 5),
                _ => NodeEvent::TimerFired,
            };
            let effects = nodes.step(name, epoch, event, now);
            world.apply(effects);
            for name in &everyone {
                prop_assert_eq!(nodes.is_live(name), world.processes.contains_key(name));
            }
        }
        let end = at(1000);
        world.apply(nodes.close(false, end));
        for _ in 0..5 {
            // Every process that gets a signal to end does so.
            let ending = everyone.iter().find(|name| {
                matches!(nodes.state(name), Some((NodeState::Stopping, _)))
            });
            let Some(name) = ending else { break };
            let Some(epoch) = world.processes.remove(name) else { break };
            let effects = nodes.step(name, epoch, died(), end);
            world.apply(effects);
        }
        prop_assert!(nodes.is_closed());
        prop_assert!(world.processes.is_empty());
    }
}

#[test]
fn an_election_is_no_lost_quorum_in_whichever_order_it_is_reported() {
    for (first, second) in [(2, 3), (3, 2)] {
        let mut nodes = running(3, 1);
        nodes.step("n1", 1, died(), at(5));
        for (node, leader) in [(first, 0), (second, 0), (first, 2), (second, 2)] {
            nodes.step(&format!("n{node}"), 1, report(node, leader, 6, 3), at(6));
            assert_ne!(nodes.facts().health().state, State::NoQuorum);
        }
        assert_eq!(nodes.facts().health().state, State::AtRisk);
    }
}
