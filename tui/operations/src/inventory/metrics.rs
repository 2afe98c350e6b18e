//! Measures each member by two of its pages `/metrics`.
//!
//! Invariant: nothing that costs a member much runs between the two pages.

use std::collections::BTreeSet;

use client::metrics::{self, MetricsPage};
use client::{Failure, Pool};
use health::rules::{Level, Metric, RULES, Rule};
use serde::{Deserialize, Serialize};

use crate::readings::{Readings, finding};
use crate::time::Now;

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

impl Metrics {
    /// Each page has the time at which it was read.
    pub(super) fn between(first: (Now, MetricsPage), last: (Now, MetricsPage)) -> Self {
        let compaction_before = own_compaction(&first.1);
        let own_compaction =
            own_compaction(&last.1).filter(|revision| Some(*revision) == compaction_before);
        let mut connected_peers = BTreeSet::new();
        let mut readings = Readings::default();
        for (at, page) in [first, last] {
            connected_peers.extend(&page.connected_peers);
            readings.add(at, page, None);
        }
        let high = readings.findings();
        let measured = |rule: &Rule| {
            let excess = high
                .iter()
                .find(|(own, _)| own.metric == rule.metric)
                .map(|(_, value)| (rule.level(*value), finding(rule, *value)));
            Some(Measured { metric: rule.metric, value: readings.shown(rule)?, excess })
        };
        Self {
            values: RULES.iter().filter_map(measured).collect(),
            own_compaction,
            connected_peers,
        }
    }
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
