//! Filters out messages on which the raft crate would panic, or go back too far.
//!
//! These messages are well-formed ([`super::message`] refuses malformed ones) but arrive in a state
//! that the raft crate does not expect: the member has lost entries it acknowledged, a snapshot is
//! accepted but not installed yet, or the leader was removed from the cluster.

use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, StateRole};

use super::log_view::LogView;
use crate::util::planted::{Bug, is_planted};

/// Whether a snapshot has replaced the log and is not applied yet. There must be no election then:
/// before one, the raft crate reads all entries that are not applied, and these are gone.
pub fn is_installing(node: &RawNode<LogView>) -> bool {
    let log = &node.raft.raft_log;
    log.applied + 1 < log.first_index()
}

/// Whether an election has to wait: for a snapshot, or for the disk of the only voter. That voter
/// wins at once, and the raft crate demands that a new leader's whole log is on disk.
pub fn must_not_campaign(node: &RawNode<LogView>) -> bool {
    let raft = &node.raft;
    let wins_unsynced = raft.state != StateRole::Leader
        && raft.raft_log.persisted < raft.raft_log.last_index()
        && raft.prs().is_singleton()
        && !is_planted(Bug::CampaignBeforeSync);
    wins_unsynced || is_installing(node)
}

/// Whether this leader has applied its own removal. It stays leader for a moment, so that the
/// others learn that the removal is committed. It must not count acknowledgements any more, not
/// even those of its own disk: the raft crate would look up the leader's own progress, which no
/// longer exists.
pub fn leads_after_removal(node: &RawNode<LogView>) -> bool {
    let raft = &node.raft;
    raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none()
}

/// Entries that this member acknowledged to the leader and no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostEntries {
    pub acknowledged: u64,
    pub last: u64,
}

/// Whether the message proves that this member has lost entries it acknowledged.
///
/// A leader's heartbeat carries a commit index no higher than what this member has acknowledged to
/// *that* leader, and during a leader's term a follower's log never gets shorter. So if the commit
/// index is beyond the log, the disk lost synced writes, or the data directory was replaced with an
/// older copy.
pub fn lost_entries(node: &RawNode<LogView>, message: &Message) -> Option<LostEntries> {
    let last = node.raft.raft_log.last_index();
    let proves_loss = message.get_msg_type() == MessageType::MsgHeartbeat
        && message.commit > last
        && message.term >= node.raft.term;
    proves_loss.then_some(LostEntries { acknowledged: message.commit, last })
}

/// The message in a form that is safe for the raft crate, or `None` if there is none.
pub fn sanitize(node: &RawNode<LogView>, mut message: Message) -> Option<Message> {
    let raft = &node.raft;
    let last = raft.raft_log.last_index();
    match message.get_msg_type() {
        // The commit index is beyond our log: this member has lost entries it acknowledged. The
        // heartbeat still counts as a sign of the leader, with our own commit index.
        MessageType::MsgHeartbeat if message.commit > last => {
            if message.term < raft.term {
                return None;
            }
            message.commit = raft.raft_log.committed;
        }
        // It acknowledges entries that are not in our log: it answers an append that was sent
        // before this member restarted.
        MessageType::MsgAppendResponse => {
            let beyond = !message.reject && message.index > last;
            if beyond || is_late_rejection(node, &message) || leads_after_removal(node) {
                return None;
            }
        }
        // The commit index in a vote message is only a hint.
        MessageType::MsgRequestVote
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse
            if message.commit > last =>
        {
            message.commit = 0;
            message.commit_term = 0;
        }
        MessageType::MsgAppend if overwrites_committed(node, &message) => return None,
        MessageType::MsgTimeoutNow if must_not_campaign(node) => return None,
        _ => {}
    }
    Some(message)
}

/// Whether a follower rejects an entry that it has acknowledged since. While the raft crate probes,
/// it would go back before that entry, and may send a needless snapshot.
fn is_late_rejection(node: &RawNode<LogView>, message: &Message) -> bool {
    message.reject
        && message.term == node.raft.term
        && node.raft.prs().get(message.from).is_some_and(|it| message.index <= it.matched)
}

/// Whether an append would overwrite committed entries. Those before the log cannot be compared:
/// the raft crate gives them the term 0.
fn overwrites_committed(node: &RawNode<LogView>, message: &Message) -> bool {
    let log = &node.raft.raft_log;
    message.index < log.committed
        && message.entries.iter().any(|entry| {
            (log.first_index() - 1..=log.committed).contains(&entry.index)
                && log.term(entry.index).is_ok_and(|term| term != entry.term)
        })
}
