//! Asks a cluster all that the checks need. Changes nothing.

use crate::certificates::{self, Certificate};
use crate::cluster::remembered::Remembered;
use crate::cluster::{Cluster, EndpointState};
use crate::maintenance::probe::probe;
use crate::maintenance::{Contact, hash};
use crate::observer::Observer;
use crate::plans::{MemberHash, Sameness, sameness};
use crate::readings::Readings;
use crate::time::{Clock, Now};
use client::members::{Member, member_list};
use client::{Failure, FailureKind, Pool, metrics};
use futures::future::{join_all, join3};
use std::time::Duration;
use text::order::Order as _;

/// Time between the two pages from which rates and times follow.
const MEASURE_FOR: Duration = Duration::from_secs(2);
/// A compaction or a change of the members makes the members differ for a moment.
const ATTEMPTS: usize = 3;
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
    /// Remembered members that serve although the cluster does not list them.
    pub rivals: Vec<String>,
    /// Why this may not be the cluster that is remembered.
    pub doubt: Option<String>,
}

/// The name, the id and the endpoint of a member that answers.
struct Reached {
    name: String,
    id: Option<u64>,
    endpoint: String,
}

/// Asks what the checks need for which `wants` is true. `is_local`: the launcher runs the cluster.
pub async fn survey(
    mut observer: Observer,
    is_local: bool,
    remembered: &Remembered,
    wants: impl Fn(&str) -> bool,
) -> Survey {
    observer.survey().await;
    let (pool, cluster, now) = (observer.pool.clone(), observer.cluster.clone(), observer.now());
    drop(observer);
    let answering = cluster.rows().into_iter().filter(|row| row.healthy() && row.failure.is_none());
    let reached: Vec<Reached> = answering
        .filter_map(|row| Some(Reached { name: row.name, id: row.id, endpoint: row.endpoint? }))
        .collect();
    let of = |check: &str| if wants(check) { &reached[..] } else { &[] };
    let revision = cluster.answers().map(|status| status.revision).min().unwrap_or(0);
    let is_used = |it: &&EndpointState| it.answers() || cluster.given.contains(&it.url);
    let used: Vec<String> =
        cluster.endpoints.iter().filter(is_used).map(|it| it.url.clone()).collect();
    let used = if is_local { certificates::client_urls(&cluster.members) } else { used };
    let certificates = async {
        match wants("certificates") {
            true => certificates::read(&pool, &used, &cluster.members).await,
            false => Vec::new(),
        }
    };
    let (certificates, metrics, member_lists) = join3(
        certificates,
        join_all(of("metrics").iter().map(|member| measure(&pool, member))),
        member_lists(&pool, of("members")),
    )
    .await;
    // A hash reads the whole database, and would show in the metrics.
    let hashes = hashes(&pool, of("hashes"), revision).await;
    let (rivals, doubt) = (rivals(&pool, &cluster, remembered).await, remembered.doubt(&cluster));
    Survey { now, cluster, rivals, doubt, hashes, member_lists, metrics, certificates }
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
async fn hashes(pool: &Pool, members: &[Reached], mut revision: i64) -> Option<(Sameness, String)> {
    let mut found = None;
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
        if answers.len() < 2 {
            return None;
        }
        let (verdict, _) = found.insert(sameness(&answers, revision));
        if *verdict != Sameness::Unknown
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

async fn rivals(pool: &Pool, cluster: &Cluster, remembered: &Remembered) -> Vec<String> {
    let serves = async |old: &hosts::Member| {
        let is_free =
            |url: &&String| cluster.members.iter().all(|it| !it.client_urls.contains(url));
        let url = old.client_urls.iter().find(is_free).filter(|_| !cluster.members.is_empty())?;
        let (contact, status) =
            probe(&pool.credentials().connector, url, pool.limit(MEASURE_FOR)).await;
        (contact == Contact::Serves && status.is_none_or(|it| it.member_id == old.id))
            .then(|| text::printable(&old.name))
    };
    join_all(remembered.absent(cluster).map(serves)).await.into_iter().flatten().collect()
}
