//! Handwritten scenarios, each a bug that once existed.

use bytes::Bytes;
use prost::Message as _;
use proto::command::{MemberChange, member_change};

use super::*;
use crate::consensus::entry::conf_change;

fn configuration(voters: &[u64], learners: &[u64]) -> ConfState {
    let mut state = ConfState::default();
    state.set_voters(voters.to_vec());
    state.set_learners(learners.to_vec());
    state
}

fn snapshot(index: u64, voters: &[u64], learners: &[u64]) -> SnapshotMetadata {
    let mut meta = SnapshotMetadata { index, term: 1, ..SnapshotMetadata::default() };
    meta.set_conf_state(configuration(voters, learners));
    meta
}

/// Member 1 of a new cluster, without pre-vote.
pub fn bootstrapped(voters: &[u64], learners: &[u64]) -> RaftCore {
    bootstrapped_with(voters, learners, false)
}

fn bootstrapped_with(voters: &[u64], learners: &[u64], pre_vote: bool) -> RaftCore {
    let meta = snapshot(1, voters, learners);
    let hard_state = HardState { term: 1, commit: 1, ..HardState::default() };
    let log = LogView::new((1, 1), Vec::new(), hard_state, meta.get_conf_state().clone(), meta);
    let config = raft::Config {
        id: 1,
        applied: 1,
        election_tick: 10,
        heartbeat_tick: 1,
        check_quorum: pre_vote,
        pre_vote,
        max_size_per_msg: 1 << 20,
        ..raft::Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    RaftCore::new(&config, log, &logger).expect("a good configuration")
}

pub fn message(kind: MessageType, from: u64, term: u64) -> Message {
    let mut message = Message::default();
    message.set_msg_type(kind);
    message.from = from;
    message.to = 1;
    message.term = term;
    message
}

/// Completes all actions at once; returns the messages that were sent.
pub fn settle(core: &mut RaftCore) -> Vec<Message> {
    let mut sent = Vec::new();
    while let Some(actions) = core.poll() {
        sent.extend(actions.send);
        if let Some(persist) = actions.persist {
            core.persisted(persist.number);
            sent.extend(persist.after);
        }
        if let Some(entry) = actions.committed.last() {
            core.applied(entry.index);
        }
    }
    sent
}

/// Member 1 as the leader of term 2, elected by member 2.
pub fn leader(voters: &[u64]) -> RaftCore {
    let mut core = bootstrapped(voters, &[]);
    core.campaign();
    settle(&mut core);
    core.step(message(MessageType::MsgRequestVoteResponse, 2, 2));
    settle(&mut core);
    assert!(core.leads(2));
    core
}

fn change(kind: ConfChangeType, id: u64) -> ConfChange {
    let mut change = ConfChange::default();
    change.set_change_type(kind);
    change.node_id = id;
    change
}

fn acknowledge(core: &mut RaftCore, from: u64) {
    let mut answer = message(MessageType::MsgAppendResponse, from, 2);
    answer.index = core.status().last_index;
    core.step(answer);
}

fn command() -> [(u64, Proposal); 1] {
    [(1, Proposal { id: 1, data: Bytes::from_static(b"command"), member_change: false })]
}

#[test]
fn a_removed_leader_counts_no_acknowledgements() {
    let mut core = leader(&[1, 2]);
    acknowledge(&mut core, 2);
    settle(&mut core);
    core.propose(command());
    let record = core.poll().and_then(|actions| actions.persist).expect("an entry to write");
    core.apply_change(&change(ConfChangeType::RemoveNode, 1)).expect("a good change");
    core.persisted(record.number);
    acknowledge(&mut core, 2);
    core.tick();
    let sent = settle(&mut core);
    let heartbeat = sent.iter().find(|one| one.get_msg_type() == MessageType::MsgHeartbeat);
    assert!(heartbeat.is_some(), "the others must hear that the removal is committed");
    assert!(!core.propose(command()));
}

/// Member 1 as a follower of member 3 in term 2.
pub fn follower(pre_vote: bool) -> RaftCore {
    let mut core = bootstrapped_with(&[1, 2, 3], &[], pre_vote);
    core.step(message(MessageType::MsgHeartbeat, 3, 2));
    settle(&mut core);
    assert_eq!(core.status().leader, 3);
    core
}

fn pre_vote_of_member_2(core: &mut RaftCore) -> Option<Message> {
    let mut request = message(MessageType::MsgRequestPreVote, 2, 3);
    (request.index, request.log_term) = (1, 1);
    core.step(request);
    settle(core).pop()
}

#[test]
fn the_election_begins_when_the_process_of_the_leader_has_ended() {
    let mut core = follower(true);
    assert_eq!(pre_vote_of_member_2(&mut core), None, "the leader was heard a moment ago");
    core.process_ended(2);
    assert_eq!(core.status().leader, 3, "another member has ended");
    core.process_ended(3);
    assert_eq!(core.status().leader, 0);
    assert!(pre_vote_of_member_2(&mut core).is_some_and(|vote| !vote.reject));
    core.replace_leader();
    let asked = settle(&mut core);
    let pre_votes = asked.iter().filter(|it| it.get_msg_type() == MessageType::MsgRequestPreVote);
    assert_eq!(pre_votes.count(), 2);
}

#[test]
fn a_leader_that_is_not_gone_stays() {
    let mut core = follower(true);
    core.process_ended(3);
    core.step(message(MessageType::MsgHeartbeat, 3, 2));
    core.replace_leader();
    assert_eq!(core.status().leader, 3);
    // Another member was faster.
    core.process_ended(3);
    let mut request = message(MessageType::MsgRequestVote, 2, 3);
    (request.index, request.log_term) = (1, 1);
    core.step(request);
    settle(&mut core);
    core.replace_leader();
    assert!(settle(&mut core).is_empty(), "its vote in term 3 may make member 2 the leader");
    // Without pre-vote, an early election could disturb a leader that runs.
    let mut core = follower(false);
    core.process_ended(3);
    assert_eq!(core.status().leader, 3);
}

/// A follower that has accepted a snapshot at index 10 and not installed it yet.
fn installing(voters: &[u64], then: &[u64]) -> (RaftCore, Persist) {
    let mut core = bootstrapped(voters, &[]);
    let mut offer = message(MessageType::MsgSnapshot, 2, 1);
    offer.mut_snapshot().set_metadata(snapshot(10, then, &[]));
    core.step(offer);
    let actions = core.poll().expect("a snapshot to install");
    assert!(actions.install.is_some());
    (core, actions.persist.expect("a record of it"))
}

#[test]
fn the_loss_of_acknowledged_entries_is_detected() {
    let mut core = bootstrapped(&[1, 2], &[]);
    let heartbeat = |term: u64, commit: u64| {
        let mut one = message(MessageType::MsgHeartbeat, 2, term);
        one.commit = commit;
        one
    };
    core.step(heartbeat(2, 1));
    assert_eq!(core.take_lost_entries(), None);
    core.step(heartbeat(1, 5));
    assert_eq!(core.take_lost_entries(), None, "an older leader's word");
    core.step(heartbeat(2, 5));
    assert_eq!(core.take_lost_entries(), Some(LostEntries { acknowledged: 5, last: 1 }));
    assert_eq!(core.take_lost_entries(), None, "sent once");
    settle(&mut core);
    // A member that is installing a snapshot has everything that the snapshot contains.
    let (mut core, _) = installing(&[1, 2], &[1, 2]);
    core.step(heartbeat(1, 10));
    assert_eq!(core.take_lost_entries(), None);
}

#[test]
fn no_election_while_a_snapshot_is_installed() {
    let (mut core, record) = installing(&[1, 2], &[1, 2]);
    core.step(message(MessageType::MsgTimeoutNow, 2, 1));
    for _ in 0..50 {
        core.tick();
    }
    assert_eq!(core.status().term, 1);
    core.persisted(record.number);
    core.applied(10);
    core.step(message(MessageType::MsgTimeoutNow, 2, 1));
    assert_eq!(core.status().term, 2, "now it may");
}

#[test]
fn a_change_before_a_snapshot_does_not_undo_the_snapshots_configuration() {
    let (mut core, record) = installing(&[1, 2], &[1, 2, 3]);
    let old = core.apply_change(&change(ConfChangeType::AddLearnerNode, 3)).expect("a change");
    assert_eq!(old, configuration(&[1, 2], &[3]), "what the state machine has");
    core.persisted(record.number);
    core.applied(10);
    let mut new = core.apply_change(&change(ConfChangeType::AddNode, 4)).expect("a change");
    new.mut_voters().sort_unstable();
    assert_eq!(new, configuration(&[1, 2, 3, 4], &[]), "what raft goes by");
}

#[test]
fn a_single_voter_sends_nothing_before_its_vote_is_durable() {
    let mut core = bootstrapped(&[1], &[2]);
    core.campaign();
    core.propose(command());
    let actions = core.poll().expect("an election and an entry");
    assert!(core.leads(2));
    assert!(actions.send.is_empty());
    let record = actions.persist.expect("vote and entry");
    let append = |one: &Message| one.get_msg_type() == MessageType::MsgAppend;
    assert!(record.must_sync && record.after.iter().any(append));
    core.persisted(record.number);
    core.propose(command());
    core.step(message(MessageType::MsgHeartbeatResponse, 2, 2));
    let next = core.poll().expect("something to send");
    assert!(!next.send.is_empty(), "from now on it sends while it writes");
}

#[test]
fn a_request_confirms_a_read_only_if_its_sender_and_the_leader_are_a_majority_of_this_term() {
    let mut core = leader(&[1, 2, 3]);
    assert_eq!(core.read_index_confirmed_by(2, 2), None, "nothing of this term is committed");
    acknowledge(&mut core, 2);
    settle(&mut core);
    assert_eq!(core.read_index_confirmed_by(3, 2), Some(2));
    for other_term in [0, 1, 3] {
        assert_eq!(core.read_index_confirmed_by(3, other_term), None);
    }
    core.apply_change(&change(ConfChangeType::AddLearnerNode, 4)).expect("a good change");
    assert_eq!(core.read_index_confirmed_by(4, 2), None, "a learner has no vote");
    core.apply_change(&change(ConfChangeType::AddNode, 4)).expect("a good change");
    assert_eq!(core.read_index_confirmed_by(3, 2), None, "two of four");
    assert_eq!(follower(true).read_index_confirmed_by(2, 2), None);
}

#[test]
fn a_change_has_no_effect_before_its_commit_is_on_disk() {
    let mut core = leader(&[1, 2]);
    acknowledge(&mut core, 2);
    settle(&mut core);
    assert!(core.propose_change(1, 1, change(ConfChangeType::RemoveNode, 2)));
    settle(&mut core);
    let index = core.status().last_index;
    acknowledge(&mut core, 2);
    core.tick();
    let actions = core.poll().expect("a new commit index");
    assert!(actions.committed.is_empty());
    assert!(!actions.send.is_empty() && actions.send.iter().all(|sent| sent.commit < index));
    let record = actions.persist.expect("a record of the commit index");
    assert_eq!(record.hard_state.map(|state| state.commit), Some(index));
    assert!(core.poll().is_none());
    core.persisted(record.number);
    let actions = core.poll().expect("the change");
    assert_eq!(actions.committed.last().map(|entry| entry.index), Some(index));
    assert!(actions.send.iter().any(|sent| sent.commit == index));
    // The commit of a command still costs no write.
    core.propose(command());
    settle(&mut core);
    acknowledge(&mut core, 2);
    assert!(core.poll().is_some_and(|it| it.persist.is_none() && it.committed.len() == 1));
}

#[test]
fn the_voter_that_remains_alone_commits_the_removal_of_the_leader() {
    let mut core = leader(&[1, 2]);
    acknowledge(&mut core, 2);
    settle(&mut core);
    assert!(!core.propose_change(1, 1, change(ConfChangeType::RemoveNode, 1)));
    assert_eq!(core.transferring(), Some(2));
}

#[test]
fn a_removed_leader_refuses_reads() {
    let mut core = leader(&[1, 2]);
    acknowledge(&mut core, 2);
    settle(&mut core);
    core.apply_change(&change(ConfChangeType::RemoveNode, 1)).expect("a good change");
    assert_eq!(core.read_index_confirmed_by(2, 2), None);
    core.read(Waiter::Local(7));
    let actions = core.poll().expect("an answer");
    assert_eq!((actions.reads, actions.refused_reads), (vec![], vec![Waiter::Local(7)]));
}

#[test]
#[should_panic(expected = "left == right")]
fn raft_panics_if_the_only_voter_campaigns_before_its_log_is_on_disk() {
    crate::util::planted::plant(Some(Bug::CampaignBeforeSync));
    the_only_voter_campaigns_when_its_log_is_on_disk();
}

#[test]
fn the_only_voter_campaigns_when_its_log_is_on_disk() {
    let mut core = bootstrapped(&[1, 2], &[]);
    let mut append = message(MessageType::MsgAppend, 2, 2);
    (append.index, append.log_term) = (1, 1);
    append.set_entries(vec![Entry { index: 2, term: 2, ..Entry::default() }].into());
    core.step(append);
    let stalled = core.poll().and_then(|actions| actions.persist).expect("an entry to write");
    core.apply_change(&change(ConfChangeType::RemoveNode, 2)).expect("a good change");
    core.step(message(MessageType::MsgTimeoutNow, 2, 2));
    core.campaign();
    (0..50).for_each(|_| core.tick());
    assert!(!core.is_leader());
    core.persisted(stalled.number);
    (0..20).for_each(|_| core.tick());
    assert!(core.is_leader());
}

#[test]
fn a_leader_that_inherits_its_removal_from_two_voters_leaves_the_commit_to_the_other() {
    let mut core = bootstrapped(&[1, 2], &[]);
    let kind = member_change::Kind::Remove as i32;
    let removal = MemberChange { kind, member_id: 1, ..MemberChange::default() };
    let (removal, _) = conf_change(&removal.encode_to_vec().into()).unwrap();
    let removal = protobuf::Message::write_to_bytes(&removal);
    let entry_type = raft::eraftpb::EntryType::EntryConfChange;
    let entry =
        Entry { index: 2, term: 1, entry_type, data: removal.unwrap().into(), ..Entry::default() };
    let mut append = message(MessageType::MsgAppend, 2, 1);
    (append.index, append.log_term, append.entries) = (1, 1, vec![entry].into());
    core.step(append);
    settle(&mut core);
    core.campaign();
    settle(&mut core);
    core.step(message(MessageType::MsgRequestVoteResponse, 2, 2));
    settle(&mut core);
    assert!(core.leads(2));

    // The second time, the first request was lost.
    for _ in 0..2 {
        acknowledge(&mut core, 2);
        let sent = settle(&mut core);
        assert_eq!(core.status().commit, 1, "it would stop before member 2 knows of the commit");
        assert!(sent.iter().any(|it| it.get_msg_type() == MessageType::MsgTimeoutNow));
        assert!(!core.propose(command()), "member 2 needs the whole log to get this vote");
    }
}

/// The leader repeats this append until it is answered, and sends no other.
#[test]
fn an_append_that_begins_before_the_log_is_answered() {
    let append = |first_term| {
        let mut append = message(MessageType::MsgAppend, 3, 2);
        (append.index, append.log_term, append.commit) = (1, 1, 5);
        let entry = |index| Entry {
            index,
            term: if index == 2 { first_term } else { 2 },
            ..Entry::default()
        };
        append.entries = (2..=5).map(entry).collect();
        append
    };
    let mut core = follower(true);
    core.step(append(2));
    settle(&mut core);
    core.step(append(1));
    assert_eq!(settle(&mut core), [], "it contradicts a committed entry");
    core.log().forget_through(4);
    core.step(append(2));
    assert_eq!(settle(&mut core).pop().map(|it| (it.index, it.reject)), Some((5, false)));
}

#[test]
fn a_late_rejection_does_not_bring_back_acknowledged_entries() {
    let mut core = leader(&[1, 2, 3]);
    core.propose(command());
    settle(&mut core);
    acknowledge(&mut core, 2);
    settle(&mut core);
    let matched = core.status().last_index;
    core.node.report_unreachable(2);
    let mut late = message(MessageType::MsgAppendResponse, 2, 2);
    (late.reject, late.index, late.reject_hint, late.log_term) = (true, matched, 1, 1);
    core.step(late);
    core.propose(command());
    let appends = settle(&mut core).into_iter().filter(|it| it.to == 2);
    assert_eq!(appends.map(|it| it.index).collect::<Vec<_>>(), [matched]);
}
