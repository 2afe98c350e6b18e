//! The first start of an initial member of a new cluster (`--initial-cluster-state new`).
//!
//! Every initial member writes the same first snapshot (index 1, term 1, all members as voters), so
//! all of them start raft in the same state.

use raft::eraftpb::HardState;

use super::initial_cluster::InitialClusterError;
use super::join::ask_members;
use super::{Bootstrapped, Error, open_new};
use crate::config::Config;
use crate::consensus::log_keeper::BaseSnapshot;
use crate::consensus::log_view::LogView;
use crate::consensus::wal::{Identity, Wal, WalOptions};
use crate::context::Directories;
use crate::net::Dialer;
use crate::state::apply::{Position, State};
use crate::state::membership::members::{cluster_id, member_id};
use crate::state::membership::{Member, Members};
use crate::storage::snapshot_file::SnapshotWriter;
use crate::storage::snapshots;
use crate::storage::store::{Store, StoreOptions};

fn initial_members(config: &Config) -> Members {
    let token = &config.bootstrap.token;
    let members: Vec<Member> = config
        .bootstrap
        .cluster
        .iter()
        .map(|(_, urls)| Member {
            id: member_id(urls, token, None),
            peer_urls: urls.clone(),
            ..Member::default()
        })
        .collect();
    Members::new(cluster_id(members.iter().map(|member| member.id)), members)
}

/// Creates the files of an initial member. Refuses if the other members report that this one has
/// run before: its data directory was lost, and starting empty would break raft's guarantees.
pub(super) async fn new_cluster(
    config: &Config,
    directories: &Directories,
    wal: Option<(Wal, Identity)>,
    options: WalOptions,
    directory_id: [u8; 16],
    store_options: StoreOptions,
    dialer: &Dialer,
) -> Result<Bootstrapped, Error> {
    let members = initial_members(config);
    let own = config.bootstrap.cluster.iter().find(|(name, _)| *name == config.name);
    let (_, own_urls) =
        own.ok_or_else(|| InitialClusterError::NotInCluster(config.name.clone()))?;
    let id = member_id(own_urls, &config.bootstrap.token, None);
    let others: Vec<String> = members
        .iter()
        .filter(|member| member.id != id)
        .flat_map(|member| member.peer_urls.clone())
        .collect();
    let known = |answer: &Members| {
        answer.get(id).is_some_and(|member| !member.directory_id.is_empty())
            || answer.is_removed(id)
    };
    for answer in
        ask_members(dialer, &others, config.timing.peer_timeout()).await.into_iter().flatten()
    {
        if answer.cluster_id == members.cluster_id && known(&answer) {
            return Err(Error::AlreadyBootstrapped(id));
        }
    }
    let open = || open_new(wal, directories, members.cluster_id, id, directory_id, options);
    found(members.clone(), directories, open, store_options)
}

/// Writes the first snapshot of a cluster of `members`, and starts the log from `open` after it.
pub(crate) fn found(
    members: Members,
    directories: &Directories,
    open: impl FnOnce() -> Result<(Wal, Identity), Error>,
    store_options: StoreOptions,
) -> Result<Bootstrapped, Error> {
    let mut state = State { members: members.clone(), ..State::default() };
    let voters: Vec<u64> = members.voters().map(|member| member.id).collect();
    let alone = voters.len() == 1;
    state.applied = Position { index: 1, term: 1, voters, learners: Vec::new() };
    let header = snapshots::header(&state);
    let meta = snapshots::raft_meta(&header);
    let bytes = SnapshotWriter::create(directories.snapshots.dir(), &header)?.finish()?.size;
    let (mut wal, identity) = open()?;
    wal.mark_snapshot(&(&meta).into())?;
    let hard_state = first_hard_state();
    wal.append(&[], Some(&hard_state))?;
    wal.sync()?;
    let (store, _) = Store::open(&directories.state, store_options)?;
    let state = directories.snapshots.open((1, 1))?.load_into(&store)?;
    let conf_state = meta.get_conf_state().clone();
    let log = LogView::new((1, 1), Vec::new(), hard_state, conf_state, meta.clone());
    let base = BaseSnapshot { meta, bytes, is_to_replace: false };
    Ok(Bootstrapped { identity, wal, store, state, log, members, base, alone })
}

fn first_hard_state() -> HardState {
    let mut hard_state = HardState::default();
    hard_state.term = 1;
    hard_state.commit = 1;
    hard_state
}
