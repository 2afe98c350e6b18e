//! Which cluster a snapshot is of, and whether a running cluster is that one.
//!
//! The description of a snapshot has checksums of the cluster's first keys. A key that was not
//! written since is still the same in that cluster, also after a compaction or a recovery.
//!
//! Invariant: in an encrypted store, the checksums cover no byte of a key or value.

use std::time::Duration;

use client::{Credentials, Failure, FailureKind, Pool, Wire};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::mvccpb::KeyValue;
use protocol::identity::{self, ClusterIdentity, History, Sameness};

use crate::follow::cluster::{Cluster, RESPONSE_WITHIN};
use crate::format::{self, Sample, Snapshot};

const SAMPLED_KEYS: i64 = 32;
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// What a snapshot records of its cluster.
#[derive(Clone, Debug)]
pub struct Origin {
    pub identity: ClusterIdentity,
    sample: Option<Sample>,
    is_secret: bool,
}

impl Snapshot {
    pub(crate) fn origin(&self) -> Origin {
        let id = u64::from_str_radix(&self.cluster_id, 16).ok();
        Origin {
            identity: ClusterIdentity { id, ..self.cluster.clone().unwrap_or_default() },
            sample: self.sample.clone(),
            is_secret: !self.recipients.is_empty(),
        }
    }
}

impl Origin {
    /// Compares it with the cluster at these endpoints. Without a quorum, only `present` counts.
    pub async fn compare(
        &self,
        present: &ClusterIdentity,
        endpoints: &[String],
        credentials: &Credentials,
    ) -> Sameness {
        let cluster = Cluster::new(endpoints, credentials);
        match tokio::time::timeout(cluster.pool.limit(CONNECT_WITHIN), cluster.connect("")).await {
            Ok(Ok((url, _, header))) => {
                self.compare_at(present, &cluster.pool, &url, &header).await
            }
            Ok(Err(_)) | Err(_) => identity::compare(&self.identity, present, History::Unknown),
        }
    }

    /// The same with a member that has responded.
    pub(crate) async fn compare_at(
        &self,
        present: &ClusterIdentity,
        pool: &Pool,
        url: &str,
        header: &ResponseHeader,
    ) -> Sameness {
        let mut present = ClusterIdentity { id: Some(header.cluster_id), ..present.clone() };
        for member in client::members::member_list(pool, url).await.unwrap_or_default() {
            present.add_advertised(&member.client_urls);
        }
        let history = self.history(pool, url).await.unwrap_or(History::Unknown);
        identity::compare(&self.identity, &present, history)
    }

    async fn history(&self, pool: &Pool, url: &str) -> Result<History, Failure> {
        let Some(recorded) = &self.sample else { return Ok(History::Unknown) };
        let present = match sample(pool, pool.channel(url)?, recorded.revision, self.is_secret)
            .await
        {
            Err(failure)
                if matches!(failure.kind, FailureKind::Compacted | FailureKind::FutureRevision) =>
            {
                sample(pool, pool.channel(url)?, 0, self.is_secret).await?
            }
            present => present?,
        };
        Ok(compare_samples(recorded, &present))
    }
}

/// The first keys at a revision, or now if it is 0.
pub async fn sample(
    pool: &Pool,
    wire: Wire,
    revision: i64,
    is_secret: bool,
) -> Result<Sample, Failure> {
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        limit: SAMPLED_KEYS,
        revision,
        ..RangeRequest::default()
    };
    let response = pool.within(RESPONSE_WITHIN, client::keys::kv(wire).range(request)).await?;
    Ok(Sample {
        revision: if revision == 0 {
            response.header.unwrap_or_default().revision
        } else {
            revision
        },
        keys: response
            .kvs
            .iter()
            .map(|pair| (pair.mod_revision, checksum(pair, is_secret)))
            .collect(),
        has_all_keys: !response.more,
    })
}

fn checksum(pair: &KeyValue, is_secret: bool) -> u32 {
    let mut crc = flate2::Crc::new();
    format::add_to_fingerprint(&mut crc, pair, is_secret);
    crc.sum()
}

/// Whether a later sample is of another history, with none of the same keys.
pub fn are_unrelated(earlier: &Sample, later: &Sample) -> bool {
    let has_older_stranger = later.keys.iter().any(|(written, _)| *written <= earlier.revision);
    let is_other = compare_samples(earlier, later) == History::Differs
        || has_older_stranger && later.has_all_keys;
    is_other && !earlier.keys.is_empty() && !later.keys.iter().any(|key| earlier.keys.contains(key))
}

fn compare_samples(recorded: &Sample, present: &Sample) -> History {
    let has_other_keys = present.revision == recorded.revision && present.keys != recorded.keys;
    if present.revision < recorded.revision || has_other_keys {
        return History::Differs;
    }
    let unchanged = present.keys.iter().filter(|(written, _)| *written <= recorded.revision);
    let (mut history, mut is_past_sample) = (History::Unknown, false);
    for key in unchanged {
        if !recorded.keys.contains(key) {
            // Deletions move later keys to the front.
            is_past_sample = true;
        } else if is_past_sample {
            return History::Differs;
        } else {
            history = History::Agrees;
        }
    }
    if is_past_sample && recorded.has_all_keys { History::Differs } else { history }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_were_not_written_since_decide() {
        let (first, second, stranger, newer) = ((2, 20), (3, 30), (4, 40), (11, 50));
        for (has_all_keys, revision, keys, expected) in [
            (true, 10, vec![first, second], History::Agrees),
            (true, 10, vec![first], History::Differs),
            (true, 9, vec![first, second], History::Differs),
            (true, 12, vec![newer, second], History::Agrees),
            (true, 12, vec![newer], History::Unknown),
            (true, 12, vec![second, stranger], History::Differs),
            (false, 12, vec![second, stranger], History::Agrees),
            (false, 12, vec![stranger, second], History::Differs),
            (false, 12, vec![stranger], History::Unknown),
        ] {
            let recorded = Sample { revision: 10, keys: vec![first, second], has_all_keys };
            let present = Sample { revision, keys, has_all_keys };
            assert_eq!(compare_samples(&recorded, &present), expected, "{present:?}");
        }
    }

    #[test]
    fn a_secret_value_cannot_be_guessed_from_its_checksum() {
        let pair = |value: &'static str| KeyValue { value: value.into(), ..KeyValue::default() };
        assert_eq!(checksum(&pair("1234"), true), checksum(&pair("4321"), true));
        assert_ne!(checksum(&pair("1234"), false), checksum(&pair("4321"), false));
    }
}
