//! Measures each member by two of its pages `/metrics`.
//!
//! Invariant: nothing that costs a member much runs between the two pages.

use std::collections::BTreeSet;
use std::time::Duration;

use client::metrics::{self, MetricsPage};
use client::{Failure, Pool};
use futures::future::join_all;
use health::rules::{Level, Metric, RULES, Rule};
use serde::{Deserialize, Serialize};

use super::{ByMember, Check, Depth, Fact, Inventory};
use crate::readings::{Readings, finding};
use crate::time::Clock;

/// Time between the two pages from which rates and times follow.
const MEASURE_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metrics {
    pub values: Vec<Measured>,
    /// The revision of the last compaction, if this process has made it and has finished it.
    pub own_compaction: Option<i64>,
    /// The members to which it had a connection on either page. Empty if the pages do not say.
    #[serde(default)]
    pub connected_peers: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    pub metric: Metric,
    /// With its unit.
    pub value: String,
    /// Which limit it has passed, and the sentence about that.
    pub excess: Option<(Level, String)>,
}

pub async fn read(pool: &Pool, inventory: &Inventory) -> ByMember<Metrics> {
    if inventory.depth < Depth::Full || !inventory.wants(Check::Metrics) {
        return ByMember::new();
    }
    let members = inventory.polls.responding();
    let found =
        join_all(Vec::from_iter(members.iter().map(|(member, url)| measure(pool, member.id, url))))
            .await;
    members
        .iter()
        .map(|(member, _)| member.name.clone())
        .zip(found.into_iter().map(Fact::from))
        .collect()
}

async fn measure(pool: &Pool, id: Option<u64>, endpoint: &str) -> Result<Metrics, Failure> {
    let (clock, mut readings) = (Clock::default(), Readings::default());
    let (url, first) = page(pool, id, endpoint).await?;
    let compaction_before = own_compaction(&first);
    let mut connected_peers = BTreeSet::from_iter(first.connected_peers.clone());
    readings.add(clock.now(), first, None);
    tokio::time::sleep(MEASURE_FOR).await;
    let second = metrics::read(pool, url).await?;
    let own_compaction =
        own_compaction(&second).filter(|revision| Some(*revision) == compaction_before);
    connected_peers.extend(&second.connected_peers);
    readings.add(clock.now(), second, None);
    let high = readings.findings();
    let measured = |rule: &Rule| {
        let excess = high
            .iter()
            .find(|(own, _)| own.metric == rule.metric)
            .map(|(_, value)| (rule.level(*value), finding(rule, *value)));
        Some(Measured { metric: rule.metric, value: readings.shown(rule)?, excess })
    };
    Ok(Metrics {
        values: RULES.iter().filter_map(measured).collect(),
        own_compaction,
        connected_peers,
    })
}

fn own_compaction(page: &MetricsPage) -> Option<i64> {
    let has_finished =
        page.compactions_ended? > 0.0 && page.compactions_begun == page.compactions_ended;
    has_finished.then_some(page.compact_revision? as i64)
}

/// The page of a member at a URL that the user named for pages, or else at its endpoint.
pub async fn page<'a>(
    pool: &'a Pool,
    id: Option<u64>,
    endpoint: &'a str,
) -> Result<(&'a str, MetricsPage), Failure> {
    for url in &pool.credentials().metrics_urls {
        if let Ok(page) = metrics::read(pool, url).await
            && page.member == id
        {
            return Ok((url, page));
        }
    }
    Ok((endpoint, metrics::read(pool, endpoint).await?))
}
