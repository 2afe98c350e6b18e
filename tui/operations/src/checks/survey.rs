//! Asks a cluster all that the checks need. Changes nothing.

use crate::certificates::{self, Certificate};
use crate::cluster::{Cluster, EndpointState};
use crate::diagnosis::{self, Case, Fault};
use crate::session::ClusterSession;
use crate::maintenance::{Examination, hash};
use crate::observer::Observer;
use crate::plans::{MemberHash, Sameness, sameness};
use crate::readings::Readings;
use crate::remote::Remote;
use crate::time::{Clock, Now};
use client::members::{Member, member_list};
use client::{Failure, FailureKind, Pool, metrics};
use futures::future::{join_all, join4};
use std::time::Duration;
use text::order::Order as _;

/// Time between the two pages from which rates and times follow.
const MEASURE_FOR: Duration = Duration::from_secs(2);
/// A compaction or a change of the members makes the members differ for a moment.
const ATTEMPTS: usize = 3;
/// How long a healthy cluster waits for hosts that were never reached. A user may have a login only on
/// the bastion, and monitoring allows a check 10 s by default.
const HOSTS_WITHIN: Duration = Duration::from_secs(6);
const ATTEMPTS_APART: Duration = Duration::from_millis(700);

/// What was found out. A part that was not asked for is empty.
#[derive(Debug, Default)]
pub struct Survey {
    pub now: Now,
    pub cluster: Cluster,
    pub hashes: Option<(Sameness, String)>,
    /// By the name of the member that was asked.
    pub member_lists: Vec<(String, Vec<Member>)>,
    pub metrics: Vec<(String, Result<Readings, Failure>)>,
    pub certificates: Vec<Certificate>,
    pub examination: Examination,
    /// In the order in which they are to be repaired.
    pub faults: Vec<Fault>,
    pub notes: Vec<String>,
    /// Why this may not be the cluster that is remembered.
    pub doubt: Option<String>,
}

/// The name, the id and the endpoint of a member that answers.
struct Reached {
    name: String,
    id: Option<u64>,
    endpoint: String,
}

/// Asks what the checks need for which `wants` is true. `remote` reaches the hosts. Only a context
/// that `is_saved` is expected to lead to the same cluster each time.
pub async fn survey(
    mut observer: Observer,
    context: &ClusterSession,
    remote: Option<&Remote>,
    is_saved: bool,
    wants: impl Fn(&str) -> bool,
) -> Survey {
    // Read before the polls: a revision that is remembered later would make the cluster look rolled back.
    let remembered = context.remembered();
    observer.survey().await;
    let (pool, mut cluster, now) =
        (observer.pool.clone(), observer.cluster.clone(), observer.now());
    drop(observer);
    if let Some(remote) = remote.filter(|_| !is_healthy(&cluster)) {
        remote.survey().await;
        remote.search_members().await;
        cluster = remote.cluster();
    }
    cluster.saved_plans = context.saved_plans();
    let sites =
        || context.means.control.as_ref().map(|control| control.sites()).unwrap_or_default();
    let is_local = sites().iter().any(hosts::Site::is_local);
    let answering = cluster.rows().into_iter().filter(|row| row.healthy() && row.failure.is_none());
    let reached: Vec<Reached> = answering
        .filter_map(|row| Some(Reached { name: row.name, id: row.id, endpoint: row.endpoint? }))
        .collect();
    let of = |check: &str| if wants(check) { &reached[..] } else { &[] };
    let revision = cluster.answers().map(|status| status.revision).min().unwrap_or(0);
    let used = used_urls(&cluster, is_local);
    let certificates = async {
        match wants("certificates") {
            true => certificates::read(&pool, &used, &cluster.members).await,
            false => Vec::new(),
        }
    };
    let (certificates, metrics, member_lists, examination) = join4(
        certificates,
        join_all(of("metrics").iter().map(|member| measure(&pool, member))),
        member_lists(&pool, of("members")),
        examine(context, remote, &cluster),
    )
    .await;
    // A hash reads the whole database, and would show in the metrics.
    let (answers, revision) = hashes(&pool, of("hashes"), revision).await;
    let hashes = if answers.len() < 2 { None } else { Some(sameness(&answers, revision)) };
    let doubt = remembered.doubt(&cluster).filter(|_| is_saved && !cluster.is_recovering());
    (cluster.certificates, cluster.sites) = (certificates.clone(), sites());
    let case = Case {
        hashes: &answers,
        doubt: doubt.as_deref(),
        ..Case::new(&cluster, &examination, now.unix_ms)
    };
    let (faults, mut notes) = (diagnosis::diagnose(case), diagnosis::notes(case));
    if remote.is_some() && examination.conditions.is_empty() {
        notes.push("no host could be examined, so the state of their disks is unknown".to_owned());
    }
    Survey {
        now,
        cluster,
        examination,
        faults,
        notes,
        doubt,
        hashes,
        member_lists,
        metrics,
        certificates,
    }
}

/// The client URLs whose certificates this client depends on.
fn used_urls(cluster: &Cluster, is_local: bool) -> Vec<String> {
    if is_local {
        return certificates::client_urls(&cluster.members);
    }
    let is_used =
        |endpoint: &&EndpointState| endpoint.answers() || cluster.given.contains(&endpoint.url);
    cluster.endpoints.iter().filter(is_used).map(|endpoint| endpoint.url.clone()).collect()
}

fn is_healthy(cluster: &Cluster) -> bool {
    cluster.health().state == health::State::Healthy
}

async fn examine(context: &ClusterSession, remote: Option<&Remote>, polled: &Cluster) -> Examination {
    let is_short = polled.voters().total < context.remembered().voters;
    let with_hosts = async {
        let mut cluster = polled.clone();
        if let Some(remote) = remote {
            if is_short && is_healthy(polled) {
                remote
                    .await_members(&Vec::from_iter(
                        polled.sites.iter().map(|site| site.name.clone()),
                    ))
                    .await;
            }
            remote.survey().await;
        }
        cluster.sites =
            context.means.control.as_ref().map(|control| control.sites()).unwrap_or_default();
        context.examine(diagnosis::wanted(&cluster)).await
    };
    let is_whole = !is_short
        && polled.saved_plans.is_empty()
        && polled.members.iter().all(|member| !member.learner);
    if remote.is_none() || !is_healthy(polled) || !is_whole {
        return with_hosts.await;
    }
    let mut with_hosts = std::pin::pin!(with_hosts);
    if let Ok(found) = tokio::time::timeout(HOSTS_WITHIN, &mut with_hosts).await {
        return found;
    }
    let was_reached =
        |site: &hosts::Site| !site.is_listed || site.runs.is_some() || site.seen.is_some();
    if remote.is_some_and(|remote| remote.cluster().sites.iter().all(was_reached)) {
        return with_hosts.await;
    }
    let mut without_hosts = context.clone();
    without_hosts.means.control = None;
    without_hosts.examine(polled.witnesses()).await
}

async fn measure(pool: &Pool, member: &Reached) -> (String, Result<Readings, Failure>) {
    let (clock, mut readings) = (Clock::default(), Readings::default());
    let measured = async {
        let (url, first) = first_page(pool, member).await?;
        readings.add(clock.now(), first, None);
        tokio::time::sleep(MEASURE_FOR).await;
        let second = metrics::read(pool, url).await?;
        readings.add(clock.now(), second, None);
        Ok(())
    };
    let outcome = measured.await;
    (member.name.clone(), outcome.map(|()| readings))
}

/// The page of a member at a URL that the user named for pages, or else at its endpoint.
async fn first_page<'a>(
    pool: &'a Pool,
    member: &'a Reached,
) -> Result<(&'a str, metrics::MetricsPage), Failure> {
    for url in &pool.credentials().metrics_urls {
        if let Ok(page) = metrics::read(pool, url).await
            && page.member == member.id
        {
            return Ok((url, page));
        }
    }
    Ok((&member.endpoint, metrics::read(pool, &member.endpoint).await?))
}

async fn member_lists(pool: &Pool, members: &[Reached]) -> Vec<(String, Vec<Member>)> {
    let mut lists = Vec::new();
    for _ in 0..ATTEMPTS {
        let list = async |member: &Reached| {
            let mut list = member_list(pool, &member.endpoint).await.ok()?;
            list.order_by_key(|member| member.id);
            Some((member.name.clone(), list))
        };
        lists = join_all(members.iter().map(list)).await.into_iter().flatten().collect();
        if lists.windows(2).all(|pair: &[(String, Vec<Member>)]| pair[0].1 == pair[1].1) {
            break;
        }
        tokio::time::sleep(ATTEMPTS_APART).await;
    }
    lists
}

/// One member after the other, because each is slower while it computes its hash.
async fn hashes(pool: &Pool, members: &[Reached], mut revision: i64) -> (Vec<MemberHash>, i64) {
    let mut found = (Vec::new(), revision);
    for _ in 0..ATTEMPTS {
        let (mut answers, mut is_passing) = (Vec::new(), false);
        for Reached { name, endpoint, .. } in members.iter().filter(|_| members.len() > 1) {
            let hash = match hash(pool, endpoint, revision).await {
                Err(failure) if failure.kind == FailureKind::Learner => continue,
                hash => hash,
            };
            is_passing |= hash.as_ref().is_err_and(|it| it.kind == FailureKind::Compacted);
            answers.push(MemberHash { name: name.clone(), hash: hash.map_err(|it| it.text) });
        }
        found = (answers.clone(), revision);
        if answers.len() < 2
            || sameness(&answers, revision).0 != Sameness::Unknown
            || (!is_passing && answers.iter().any(|it| it.hash.is_err()))
        {
            break;
        }
        revision = present_revision(pool, &members[0].endpoint).await.unwrap_or(revision);
        tokio::time::sleep(ATTEMPTS_APART).await;
    }
    found
}

async fn present_revision(pool: &Pool, endpoint: &str) -> Option<i64> {
    client::members::status(pool, endpoint).await.1.ok().map(|status| status.revision)
}
