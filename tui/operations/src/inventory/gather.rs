//! Completes an inventory from the members and their hosts.
//!
//! Invariant: it changes nothing in the cluster or on its hosts.

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use client::members::{Member, member_list};
use client::{FailureKind, Pool};
use futures::future::{BoxFuture, join_all};

use super::{
    ByMember, Check, Depth, Fact, Inventory, PolledMember, conditions, data, identity, metrics,
    performance,
};
use crate::certificates::{self, Certificate};
use crate::maintenance::member_list::{Search, on_host};
use crate::maintenance::{Evidence, test_read};
use crate::session::ClusterSession;

/// A compaction or a change of the members makes the members differ for a moment.
pub(super) const ATTEMPTS: usize = 3;
pub(super) const ATTEMPTS_APART: Duration = Duration::from_millis(700);

pub fn gather(
    session: &ClusterSession,
    mut inventory: Inventory,
    depth: Depth,
) -> BoxFuture<'_, Inventory> {
    Box::pin(async move {
        let pool = &*session.pool;
        inventory.depth = depth;
        inventory.saved_plans = session.saved_plans();
        inventory.backup_store.clone_from(&session.means.known_as.backup_store);
        let remembered = session.remembered();
        inventory.voters_before = remembered.voters;
        let of_hosts = async {
            let mut evidence = evidence(session, &inventory).await;
            let (conditions, rivals) =
                tokio::join!(conditions::read(session, &evidence), session.rivals(&evidence));
            evidence.rivals = rivals;
            (evidence, conditions)
        };
        let ((evidence, conditions), (performance, metrics), quotas, member_lists, certificates) = tokio::join!(
            of_hosts,
            performance::first_look(session, &inventory),
            quotas(pool, &inventory),
            member_lists(pool, &inventory),
            presented_certificates(pool, &inventory),
        );
        let revision = evidence.statuses().map(|status| status.revision).min().unwrap_or(0);
        let (has_history, has_all_history) = tokio::join!(
            has_revision(pool, &evidence, revision - 1),
            has_revision(pool, &evidence, 1)
        );
        let refusing_tokens = refusing_tokens(pool, &evidence).await;
        inventory = Inventory {
            evidence,
            conditions,
            metrics,
            performance,
            quotas,
            member_lists,
            certificates,
            has_history,
            has_all_history,
            refusing_tokens,
            ..inventory
        };
        inventory.clusters = data::clusters(pool, &inventory).await;
        inventory.comparison = data::compare(session, &inventory).await;
        inventory.evidence.doubt =
            identity::settle(session, &inventory, remembered.is_compacted).await;
        if let (Some(_), Fact::Known(comparison)) =
            (&inventory.evidence.doubt, &mut inventory.comparison)
        {
            health::sides::distrust(&mut comparison.sides);
        }
        performance::look_longer(session, &mut inventory).await;
        if let Some(directory) = std::env::var_os("ETCD_TUI_RECORD_DIR") {
            // The test that wants the record notices its absence.
            let _ = record(&inventory, directory.as_ref());
        }
        inventory
    })
}

fn record(inventory: &Inventory, directory: &Path) -> std::io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(&serde_json::to_vec(inventory)?)?;
    file.persist(directory.join("inventory.json"))?;
    Ok(())
}

async fn evidence(session: &ClusterSession, inventory: &Inventory) -> Evidence {
    // During a recovery, the hosts have the data of two clusters.
    let is_recovering = inventory.saved_plans.iter().any(|plan| plan.choices.recovery().is_some());
    let search =
        if is_recovering || inventory.polls.has_member_list { Search::None } else { Search::Data };
    let mut evidence = session.inspect(Evidence { search, ..inventory.evidence.clone() }).await;
    if let Some(members) = evidence.members.clone().filter(|_| evidence.is_outdated()) {
        let sites = session.means.control.as_ref().map(|control| {
            control.clone().expect(members.iter().map(on_host).collect());
            control.sites()
        });
        evidence.relist(&members, &sites.unwrap_or_default());
        return session.inspect(evidence).await;
    }
    // One read may be lost in an election.
    if inventory.polls.health.state == health::State::Healthy && evidence.is_unsettled() {
        return session.inspect(evidence).await;
    }
    evidence
}

async fn quotas(pool: &Pool, inventory: &Inventory) -> ByMember<i64> {
    /// etcd before 3.6 has its quota only among its metrics.
    async fn quota(pool: &Pool, member: &PolledMember, url: &str) -> (String, Fact<i64>) {
        let bytes = match member
            .status
            .known()
            .and_then(|status| status.quota)
            .filter(|bytes| *bytes > 0)
        {
            Some(bytes) => Ok(bytes),
            None => metrics::page(pool, member.id, url)
                .await
                .map(|(_, page)| page.quota.unwrap_or(0.0) as i64),
        };
        (member.name.clone(), bytes.into())
    }
    let asked = Vec::from_iter(
        inventory.polls.responding().into_iter().map(|(member, url)| quota(pool, member, url)),
    );
    join_all(asked).await.into_iter().collect()
}

async fn member_lists(pool: &Pool, inventory: &Inventory) -> ByMember<Vec<Member>> {
    let members = inventory.polls.responding();
    let mut lists = Vec::new();
    for _ in (0..ATTEMPTS).filter(|_| inventory.wants(Check::Members)) {
        lists =
            join_all(Vec::from_iter(members.iter().map(|(_, url)| member_list(pool, url)))).await;
        lists.iter_mut().flatten().for_each(|list| list.sort_by_key(|member| member.id));
        if Vec::from_iter(lists.iter().flatten()).windows(2).all(|pair| pair[0] == pair[1]) {
            break;
        }
        tokio::time::sleep(ATTEMPTS_APART).await;
    }
    members
        .iter()
        .map(|(member, _)| member.name.clone())
        .zip(lists.into_iter().map(Fact::from))
        .collect()
}

async fn presented_certificates(pool: &Pool, inventory: &Inventory) -> Vec<Certificate> {
    if !inventory.wants(Check::Certificates) {
        return Vec::new();
    }
    let Inventory { polls, evidence, .. } = inventory;
    let members = Vec::from_iter(
        evidence.listed().filter(|_| polls.has_member_list).map(|listed| listed.member.clone()),
    );
    let mut used = polls.given_urls.clone();
    used.extend(
        polls.responding_urls.iter().filter(|url| !polls.given_urls.contains(url)).cloned(),
    );
    if inventory.is_local() {
        used = certificates::client_urls(&members);
    }
    certificates::read(pool, &used, &members).await
}

async fn has_revision(pool: &Pool, evidence: &Evidence, revision: i64) -> Fact<bool> {
    let Some(endpoint) =
        evidence.voters().filter(|voter| voter.serves()).find_map(|voter| voter.endpoint.as_ref())
    else {
        return Fact::NotAsked;
    };
    match test_read(pool, endpoint, revision.max(1)).await {
        Ok(()) => Fact::Known(true),
        Err(failure) if failure.kind == FailureKind::Compacted => Fact::Known(false),
        Err(failure) => Fact::Failed(failure),
    }
}

async fn refusing_tokens(pool: &Pool, evidence: &Evidence) -> Vec<String> {
    let (mut refusing, mut is_accepted) = (Vec::new(), false);
    // One after the other, because each refusal makes the session log in again.
    for voter in evidence.voters().filter(|voter| voter.serves() && voter.status.is_some()) {
        let Some(endpoint) = &voter.endpoint else { continue };
        match test_read(pool, endpoint, 0).await {
            Ok(()) => is_accepted = true,
            Err(failure) if failure.kind == FailureKind::TokenRefused => {
                refusing.push(voter.name.clone())
            }
            Err(_) => {}
        }
    }
    if is_accepted { refusing } else { Vec::new() }
}
