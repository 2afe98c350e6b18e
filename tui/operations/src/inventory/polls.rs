//! The part of an inventory that the polls have found. Pure.
//!
//! Invariant: it is seen on the route of the session alone, so evidence from a member's own host outweighs it.

use client::members::{Alarm, MemberStatus};
use client::{Failure, FailureKind};
use health::{Health, Seen};
use serde::{Deserialize, Serialize};

use super::Fact;
use crate::cluster::split::Split;
use crate::cluster::{Cluster, EndpointState};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polls {
    pub health: Health,
    pub has_quorum: bool,
    pub has_member_list: bool,
    /// Whether no voter could be asked for a read: the polls have just begun, or reach only learners.
    pub is_inconclusive: bool,
    /// Why no endpoint responds.
    pub unreachable: Option<Failure>,
    /// Why a member refuses this user.
    pub refusal: Option<Failure>,
    pub members: Vec<PolledMember>,
    pub alarms: Vec<Alarm>,
    pub alarms_asked: Fact<()>,
    pub given_urls: Vec<String>,
    pub responding_urls: Vec<String>,
    /// The given URLs at which another cluster responds.
    pub foreign_urls: Vec<(String, Failure)>,
    pub split: Option<Split>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolledMember {
    pub name: String,
    pub id: Option<u64>,
    pub seen: Seen,
    pub endpoint: Option<String>,
    pub status: Fact<MemberStatus>,
    /// Committed entries that it has yet to apply.
    pub lag: Option<u64>,
}

impl Polls {
    pub fn of(cluster: &Cluster) -> Self {
        let is_led = cluster.leader().is_some();
        let members = cluster.rows().into_iter().map(|row| {
            let status = match (&row.status, &row.failure) {
                (Some(status), _) if row.healthy() => Fact::Known(status.clone()),
                (_, Some(failure)) => Fact::Failed(failure.clone()),
                _ => Fact::NotAsked,
            };
            PolledMember {
                seen: row.seen(is_led),
                status,
                name: row.name,
                id: row.id,
                endpoint: row.endpoint,
                lag: row.lag,
            }
        });
        let given =
            || cluster.endpoints.iter().filter(|endpoint| cluster.given.contains(&endpoint.url));
        let url = |endpoint: &EndpointState| endpoint.url.clone();
        let failed =
            given().filter_map(|endpoint| Some((url(endpoint), endpoint.failure.clone()?)));
        Self {
            health: cluster.health(),
            has_quorum: cluster.has_quorum(),
            has_member_list: !cluster.members.is_empty(),
            is_inconclusive: cluster.has_only_learners() || cluster.is_connecting(),
            unreachable: cluster.unreachable().cloned(),
            refusal: cluster.refusal().cloned(),
            members: members.collect(),
            alarms: cluster.alarms.clone(),
            alarms_asked: cluster.alarms_asked.clone().map_or(Fact::NotAsked, Fact::from),
            given_urls: given().map(url).collect(),
            responding_urls: cluster
                .endpoints
                .iter()
                .filter(|endpoint| endpoint.answers())
                .map(url)
                .collect(),
            foreign_urls: failed
                .filter(|(_, failure)| failure.kind == FailureKind::OtherCluster)
                .collect(),
            split: cluster.split(),
        }
    }

    pub fn member(&self, id: u64) -> Option<&PolledMember> {
        self.members.iter().find(|member| member.id == Some(id))
    }

    pub fn statuses(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter_map(|member| member.status.known())
    }

    /// Those that respond, each with its endpoint.
    pub(super) fn responding(&self) -> Vec<(&PolledMember, &str)> {
        let responding = self.members.iter().filter(|member| member.status.known().is_some());
        responding.filter_map(|member| Some((member, member.endpoint.as_deref()?))).collect()
    }
}
