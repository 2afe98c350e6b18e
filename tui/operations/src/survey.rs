//! Takes the inventory of a cluster for a command, which has to wait for the first polls and for the hosts.
//!
//! Invariant: a cluster that is healthy and whole does not wait for hosts that were never reached.

use std::time::Duration;

use hosts::Site;

use crate::cluster::Cluster;
use crate::inventory::{Check, Depth, Inventory, gather};
use crate::observer::Observer;
use crate::remote::Remote;
use crate::session::ClusterSession;

/// A user may have a login only on the bastion, and monitoring allows a check 10 s by default.
const HOSTS_WITHIN: Duration = Duration::from_secs(6);

/// Returns the polled cluster too. `remote` reaches the hosts.
pub async fn survey(
    mut observer: Observer,
    session: &ClusterSession,
    remote: Option<&Remote>,
    depth: Depth,
    skipped: Vec<Check>,
) -> (Cluster, Inventory) {
    observer.survey().await;
    let mut cluster = observer.cluster.clone();
    drop(observer);
    let mut session = session.clone();
    if let Some(remote) = remote {
        if !await_hosts(remote, &cluster).await {
            session.means.control = None;
        }
        search_moved_hosts(remote).await;
        cluster = remote.cluster();
    }
    cluster.saved_plans = session.saved_plans();
    if session.means.control.is_none() && !session.means.known_as.identity.is_saved_context() {
        // Nothing is remembered of bare URLs, which may be those of a tunnel.
        session.means.state_directory = None;
    }
    let polled = Inventory { skipped, ..Inventory::of_polls(&cluster, crate::time::unix_ms()) };
    let inventory = gather(&session, polled, depth).await;
    if !inventory.is_local() && inventory.evidence.doubt.is_none() && inventory.clusters.is_empty()
    {
        // Its former members were found not to serve, so they can be forgotten.
        session.remember(
            &cluster,
            session.expects_same_cluster()
                && inventory.evidence.statuses().any(|status| status.leader == status.member_id)
                && inventory.has_quorum(),
        );
    }
    (cluster, inventory)
}

/// Returns whether the hosts are to be examined.
async fn await_hosts(remote: &Remote, polled: &Cluster) -> bool {
    if polled.health().state != health::State::Healthy {
        remote.survey().await;
        remote.search_members().await;
        return true;
    }
    if polled.voters().total < remote.context.remembered().voters {
        remote
            .await_members(&Vec::from_iter(polled.sites.iter().map(|site| site.name.clone())))
            .await;
    } else if !polled.is_suspect() && remote.context.saved_plans().is_empty() {
        let was_reached =
            |site: &Site| !site.is_listed || site.runs.is_some() || site.seen.is_some();
        if tokio::time::timeout(HOSTS_WITHIN, remote.survey()).await.is_err()
            && !remote.cluster().sites.iter().all(was_reached)
        {
            return false;
        }
    }
    remote.survey().await;
    true
}

/// A member that responds while its known host does not may have announced a new address.
async fn search_moved_hosts(remote: &Remote) {
    let cluster = remote.cluster();
    let has_moved = |site: &&Site| {
        site.is_listed
            && site.is_unreachable
            && site.runs.is_some()
            && cluster.target(site.member.id).healthy
    };
    let searches = Vec::from_iter(
        cluster.sites.iter().filter(has_moved).map(|site| remote.fleet.look(&site.name, true)),
    );
    // The sites keep the outcome.
    let _ = tokio::time::timeout(HOSTS_WITHIN, futures::future::join_all(searches)).await;
}
