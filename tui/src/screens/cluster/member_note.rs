//! The sentence about the selected member: the most important thing to know about it.
//!
//! It never says what the cluster tolerates or how it is repaired: the headline and the assessment do.

use super::member_table::MemberLine;
use super::picture::is_member;
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use client::members::MemberStatus;
use health::Seen;
use health::rules::{LAG_HIGH, QUOTA_HIGH};
use operations::cluster::member_row::{MemberRow, Reach};
use protocol::{NodeState, Role};

/// The quota is worth a warning if it is reached within this time.
const SOON_S: u64 = 7 * 24 * 60 * 60;
/// Free pages worth mentioning: more than this, and more than half of the file.
const FREE_BYTES: i64 = 100 * 1024 * 1024;
const SNAPSHOT: &str = "it is too far behind for the log: the leader sends it all data";

pub fn note(shared: &Shared, line: &MemberLine) -> Vec<Piece> {
    vec![(Tone::Title, format!("{}: ", line.row.name)), state(shared, line)]
}

pub fn state(shared: &Shared, line: &MemberLine) -> Piece {
    if line.gets_snapshot { (Tone::Warn, SNAPSHOT.to_owned()) } else { sentence(shared, &line.row) }
}

/// Why the member does not serve, or why the cluster refuses writes because of it.
pub fn trouble(shared: &Shared, row: &MemberRow) -> Option<(Tone, String)> {
    let alarms = &shared.cluster.alarms;
    if let Some(alarm) = alarms.iter().find(|alarm| Some(alarm.member) == row.id) {
        let text = match alarm.kind.as_str() {
            "NOSPACE" => "it has reached its quota, so the cluster refuses writes".to_owned(),
            "CORRUPT" => {
                "etcd's alarm CORRUPT names it: its data or the leader's is wrong".to_owned()
            }
            kind => format!("alarm {kind}: see its log"),
        };
        return Some((Tone::Bad, text));
    }
    let is_changed = shared.session.local && shared.cluster.view.operation.is_some();
    if is_changed && !is_member(&shared.cluster, row) {
        return Some((Tone::Text, "it is not a member at this step of the change".to_owned()));
    }
    if let Some(trouble) = row.pod().and_then(|pod| pod.trouble.clone()) {
        return Some((Tone::Warn, trouble));
    }
    if row.status.is_none() || !row.healthy() {
        let site = row.node.as_ref().and_then(|node| shared.cluster.site(&node.name));
        let is_wiped = site.is_some_and(|it| it.is_local() && it.start_refusal().is_some());
        return Some(silent(row, is_wiped));
    }
    let is_alone = row.cut_off || row.leaderless();
    let text = match shared.cluster.has_lost_quorum() {
        true => "it responds, but too few others do",
        false => "it responds, but has no contact with the leader",
    };
    is_alone.then(|| (Tone::Warn, text.to_owned()))
}

fn sentence(shared: &Shared, row: &MemberRow) -> (Tone, String) {
    if let Some(trouble) = trouble(shared, row) {
        return trouble;
    }
    let Some(status) = &row.status else {
        return (Tone::Dim, String::new());
    };
    if let Some(lag) = row.lag.filter(|lag| *lag >= LAG_HIGH) {
        let text = format!("it is {} entries behind the leader", text::number(lag));
        return (Tone::Warn, text);
    }
    space(shared, status).unwrap_or_else(|| (Tone::Dim, identity(row, status)))
}

/// Why the member does not answer. What that means for the cluster is in the headline only.
fn silent(row: &MemberRow, is_wiped: bool) -> (Tone, String) {
    let state = row.node.as_ref().map(|node| node.state);
    let lost = match state {
        Some(NodeState::Removed) if row.process.as_ref().is_some_and(|it| it.host.is_some()) => {
            "it is no longer a member"
        }
        Some(NodeState::Paused) => "it is paused",
        Some(NodeState::Starting) => "it is starting",
        Some(state @ (NodeState::Stopped | NodeState::Exited))
            if is_wiped
                || state == NodeState::Stopped
                    && row
                        .node
                        .as_ref()
                        .is_some_and(|it| it.host.is_some() && it.why.is_some()) =>
        {
            "its data is gone"
        }
        Some(state) if !state.is_live() => "it does not run",
        _ if row.reach == Reach::NotPolled && row.endpoint.is_some() => {
            return (Tone::Dim, "its state is not known yet".to_owned());
        }
        Some(_) => "it does not respond",
        None => return unseen(row),
    };
    (Tone::Warn, format!("{lost}{}", learner(row)))
}

/// The same for a member that has no process on this machine.
fn unseen(row: &MemberRow) -> (Tone, String) {
    let text = match (row.seen(true), &row.failure) {
        (Seen::Unseen(why), Some(failure)) if failure.kind.is_about_rights() => {
            return (Tone::Dim, format!("this user may not query its state ({why})"));
        }

        (Seen::Unseen(why), _) if row.has_no_route() || row.endpoint.is_none() => {
            format!("it is unreachable, but may be healthy: {why}")
        }
        (Seen::Unseen(why), _) => match row.status {
            Some(_) => format!("it does not respond from here any more ({why})"),
            None => format!("it has not responded since this session began ({why})"),
        },
        _ if row.endpoint.is_none() && !row.named => "it has not started yet".to_owned(),
        (_, failure) => {
            let why = failure.as_ref().map_or("no response", |failure| &failure.text);
            format!("it does not respond any more ({why})")
        }
    };
    (Tone::Warn, format!("{text}{}", learner(row)))
}

/// The headline counts voters only.
fn learner(row: &MemberRow) -> &'static str {
    let is_learner = row.id.is_some() && !row.voter && !row.is_removed();
    if is_learner { "; it is a learner, which does not vote" } else { "" }
}

/// A full database, or one that will be full soon.
fn space(shared: &Shared, status: &MemberStatus) -> Option<(Tone, String)> {
    let free = status.db_size - status.in_use_at_most();
    let left = status.quota.map(|quota| quota - status.in_use_at_most());
    let full_in = left.and_then(|left| shared.cluster.growth.seconds_for(left));
    let soon = full_in.filter(|seconds| *seconds < SOON_S);
    let growth = soon.map(|seconds| format!(", full in {} at this rate", text::duration(seconds)));
    match status.quota_percent() {
        Some(percent) if percent >= QUOTA_HIGH => {
            let growth = growth.unwrap_or_default();
            Some((Tone::Warn, format!("uses {percent} % of its quota{growth}")))
        }
        _ if free > FREE_BYTES.max(status.db_size / 2) => {
            let (free, size) = (text::size(free), text::size(status.db_size));
            Some((
                Tone::Text,
                format!("{free} of its {size} are free pages: press A to give them back"),
            ))
        }
        _ => {
            let per_hour = text::size(shared.cluster.growth.per_hour()?);
            Some((Tone::Text, format!("grows by {per_hour} an hour{}", growth?)))
        }
    }
}

fn identity(row: &MemberRow, status: &MemberStatus) -> String {
    let role = match row.role {
        Role::Leader => "leads",
        Role::Learner => "learns, and does not vote yet",
        _ => "follows the leader",
    };
    let at = row.endpoint.as_deref().unwrap_or_default();
    let in_use = status.db_in_use.map_or("?".to_owned(), text::size);
    let host = row.process.as_ref().and_then(|node| Some((node.host.as_ref()?, &node.why)));
    let host = host.map(|(host, why)| match why {
        Some(why) => format!("; no control: {why}"),
        None if host.runs.is_empty() => String::new(),
        None => format!("; {} on {}", host.runs, host.name),
    });
    format!("{role}; {in_use} in use; {}{}", text::escape(at.as_bytes()), host.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Scene, refused};
    use client::{Failure, FailureKind};

    fn said(scene: &Scene, row: usize) -> String {
        let shared = &scene.model.shared;
        sentence(shared, &shared.cluster.rows()[row]).1
    }

    /// What may still fail is in the headline. It is not known if a member was never seen.
    #[test]
    fn a_dead_member_does_not_contradict_the_headline() {
        let mut scene = Scene::remote(3, false);
        scene.report(3, Err(refused())).round();
        assert_eq!(said(&scene, 2), "it does not respond any more (connection refused)");
        let mut scene = Scene::new(false, false);
        scene.up(1, 1, 3).members(3).up(2, 1, 3).report(3, Err(refused())).round();
        assert!(scene.model.shared.cluster.health().reason.contains("is not known"));
        let seen = "it has not responded since this session began (connection refused)";
        assert_eq!(said(&scene, 2), seen);
    }

    #[test]
    fn what_is_not_known_is_not_called_dead() {
        let mut scene = Scene::new(false, false);
        assert_eq!(said(&scene, 0), "its state is not known yet");
        let denied = Failure::new(FailureKind::Denied, "permission denied");
        scene.report(1, Err(denied)).round();
        assert_eq!(said(&scene, 0), "this user may not query its state (permission denied)");
    }
}
