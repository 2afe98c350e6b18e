//! The first start of a member that joins a running cluster (`--initial-cluster-state existing`).
//!
//! It fetches the member list from the running members and finds its own id there by its peer URLs.
//! Log and state stay empty until the leader sends a snapshot.

use std::time::Duration;

use proto::peer::MembersRequest;
use raft::eraftpb::SnapshotMetadata;

use super::restart::log_view;
use super::{Bootstrapped, Error, open_new};
use crate::config::Config;
use crate::consensus::log_view::LogView;
use crate::consensus::transport::dial;
use crate::consensus::wal::{Recovered, Wal, WalOptions};
use crate::context::Directories;
use crate::net::Dialer;
use crate::state::apply::State;
use crate::state::membership::{Member, Members};
use crate::storage::store::{Store, StoreOptions};

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates the files of a joining member.
pub(super) async fn join(
    config: &Config,
    directories: &Directories,
    wal: Option<(Wal, Recovered)>,
    options: WalOptions,
    directory_id: [u8; 16],
    store_options: StoreOptions,
    dialer: &Dialer,
) -> Result<Bootstrapped, Error> {
    let own_urls = &config.listen.advertise_peer;
    let others: Vec<String> = config
        .bootstrap
        .cluster
        .iter()
        .flat_map(|(_, urls)| urls.clone())
        .filter(|url| !own_urls.contains(url))
        .collect();
    let mut why = "no other member is named in --initial-cluster".to_owned();
    let mut answers = Vec::new();
    for answer in ask_members(dialer, &others, config.timing.peer_timeout()).await {
        match answer {
            Ok(members) => answers.push(members),
            Err(error) => why = error,
        }
    }
    let Some(members) = answers.into_iter().max_by_key(|members| members.iter().count()) else {
        return Err(Error::NoPeers(why));
    };
    let flags = config.bootstrap.cluster.len();
    let cluster = members.iter().count();
    if flags != cluster {
        return Err(Error::CountUnequal { flags, cluster });
    }
    let own = members
        .iter()
        .find(|member| member.peer_urls.iter().any(|url| own_urls.contains(url)))
        .ok_or_else(|| Error::NotAMember(own_urls.join(",")))?;
    begin(members.clone(), own, directories, wal, options, directory_id, store_options)
}

/// Creates the empty log and store of `own`, which is one of `members`.
pub(crate) fn begin(
    members: Members,
    own: &Member,
    directories: &Directories,
    wal: Option<(Wal, Recovered)>,
    options: WalOptions,
    directory_id: [u8; 16],
    store_options: StoreOptions,
) -> Result<Bootstrapped, Error> {
    let resumes = wal.as_ref().is_some_and(|(_, recovered)| {
        let found = &recovered.identity;
        (found.cluster_id, found.member_id) == (members.cluster_id, own.id)
    });
    if !own.directory_id.is_empty() && !resumes {
        return Err(Error::AlreadyBootstrapped(own.id));
    }
    let earlier = wal.as_ref().filter(|_| resumes).map(|(_, recovered)| recovered.clone());
    let wal = wal.map(|(wal, recovered)| (wal, recovered.identity));
    let (mut wal, identity) =
        open_new(wal, directories, members.cluster_id, own.id, directory_id, options)?;
    wal.sync()?;
    let (store, loaded) = Store::open(&directories.state, store_options)?;
    if loaded.is_some() {
        store.reset()?;
    }
    let state = State::default();
    // The vote of an interrupted first start stays binding.
    let log = match earlier {
        Some(recovered) => log_view(&recovered, Vec::new(), &state, &SnapshotMetadata::default()),
        None => LogView::default(),
    };
    Ok(Bootstrapped {
        identity,
        wal,
        store,
        state,
        log,
        members,
        base: Default::default(),
        alone: false,
    })
}

/// Fetches the member list from each URL.
pub(super) async fn ask_members(
    dialer: &Dialer,
    urls: &[String],
    timeout: Duration,
) -> Vec<Result<Members, String>> {
    let ask = |url: String| async move {
        let answer = async {
            let channel =
                dial::connect(dialer, std::slice::from_ref(&url), timeout, timeout).await?;
            let answer = dial::client(channel).members(MembersRequest {}).await;
            let failed = |status: tonic::Status| format!("{url}: {}", status.message());
            answer.map(tonic::Response::into_inner).map_err(failed)
        };
        let answer = tokio::time::timeout(PROBE_TIMEOUT, answer)
            .await
            .map_err(|_| format!("{url}: no response"))??;
        if answer.cluster_id == 0 || answer.members.is_empty() {
            return Err(format!("{url}: it does not know its cluster yet"));
        }
        let present = answer.members.into_iter().map(|member| Member {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            is_learner: member.is_learner,
            directory_id: member.directory_id.to_vec(),
        });
        let mut members = Members::new(answer.cluster_id, present);
        for id in answer.removed {
            members.restore_removed(id);
        }
        Ok(members)
    };
    futures::future::join_all(urls.iter().cloned().map(ask)).await
}
