//! The members of the cluster, and the membership changes applied to them.

use std::collections::{BTreeMap, BTreeSet};

use proto::command::{MemberAttributes, MemberChange, member_change};
use proto::etcdserverpb;
use sha1::{Digest, Sha1};

/// One member, as replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    /// Empty until the member has started and published its attributes.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
    /// Random id of the data directory that the member started with; empty until it has published
    /// its attributes.
    pub directory_id: Vec<u8>,
}

impl From<&Member> for proto::peer::Member {
    fn from(member: &Member) -> Self {
        Self {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            is_learner: member.is_learner,
            directory_id: member.directory_id.clone().into(),
        }
    }
}

impl Member {
    /// Whether the member has ever started: one that was only added has no name yet.
    pub fn has_started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Converts to the client API's type.
    pub fn to_proto(&self) -> etcdserverpb::Member {
        etcdserverpb::Member {
            id: self.id,
            name: self.name.clone(),
            peer_ur_ls: self.peer_urls.clone(),
            client_ur_ls: self.client_urls.clone(),
            is_learner: self.is_learner,
        }
    }
}

/// Why a membership change is refused, with etcd's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    #[error("etcdserver: member not found")]
    NotFound,
    #[error("etcdserver: member ID already exist")]
    IdExists,
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    #[error("etcdserver: given member URLs are invalid")]
    BadUrls,
    #[error("etcdserver: too many learner members in cluster")]
    TooManyLearners,
    #[error("etcdserver: can only promote a learner member")]
    NotLearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
}

/// Maximum number of learners if the change does not specify it (etcd's default of
/// `--max-learners`).
pub const MAX_LEARNERS: u32 = 1;

/// The current members, and the ids of removed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub cluster_id: u64,
    present: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
}

/// Validates peer URLs: at least one, each with host and port and without a path.
pub fn check_urls(urls: &[String]) -> Result<(), ClusterError> {
    let good = |url: &String| {
        let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        rest.is_some_and(|rest| {
            let (host, port) = rest.rsplit_once(':').unwrap_or((rest, ""));
            !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
        })
    };
    if urls.is_empty() || !urls.iter().all(good) {
        return Err(ClusterError::BadUrls);
    }
    Ok(())
}

/// etcd's member id: SHA-1 of the sorted peer URLs, the cluster token and, for a member added at
/// run time, the current time (so that the same address gets a new id).
pub fn member_id(peer_urls: &[String], token: &str, added_unix_seconds: Option<u64>) -> u64 {
    let mut urls = peer_urls.to_vec();
    urls.sort();
    let mut hash = Sha1::new();
    for url in &urls {
        hash.update(url.as_bytes());
    }
    hash.update(token.as_bytes());
    if let Some(seconds) = added_unix_seconds {
        hash.update(seconds.to_string().as_bytes());
    }
    first_eight(&hash.finalize())
}

/// etcd's cluster id: SHA-1 of the sorted ids of the initial members.
pub fn cluster_id(member_ids: impl IntoIterator<Item = u64>) -> u64 {
    let mut ids: Vec<u64> = member_ids.into_iter().collect();
    ids.sort_unstable();
    let mut hash = Sha1::new();
    for id in ids {
        hash.update(id.to_be_bytes());
    }
    first_eight(&hash.finalize())
}

fn first_eight(digest: &[u8]) -> u64 {
    digest.iter().take(8).fold(0, |value, byte| (value << 8) | u64::from(*byte))
}

impl Members {
    pub fn new(cluster_id: u64, members: impl IntoIterator<Item = Member>) -> Self {
        let present = members.into_iter().map(|member| (member.id, member)).collect();
        Self { cluster_id, present, removed: BTreeSet::new() }
    }

    pub fn get(&self, id: u64) -> Option<&Member> {
        self.present.get(&id)
    }

    /// The current members, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.present.values()
    }

    /// The voting members.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| !member.is_learner)
    }

    /// Whether a member with this id was removed. Ids are never reused.
    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// Generates the id of a member that is added now. If a member with the same addresses was
    /// added and removed within this second, etcd generates its id again and refuses it; this uses
    /// the next second instead.
    pub fn new_id(&self, peer_urls: &[String], token: &str, unix_seconds: u64) -> u64 {
        let at = |moment| member_id(peer_urls, token, Some(moment));
        let free = (unix_seconds..).map(at).find(|id| !self.is_removed(*id));
        // Always found: there are more seconds than removed members.
        free.unwrap_or_default()
    }

    /// Ids of the removed members.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.removed.iter().copied()
    }

    /// All members, as the client API's type.
    pub fn to_proto(&self) -> Vec<etcdserverpb::Member> {
        self.iter().map(Member::to_proto).collect()
    }

    fn url_taken(&self, urls: &[String], except: u64) -> bool {
        let taken = |member: &&Member| member.peer_urls.iter().any(|url| urls.contains(url));
        self.iter().filter(|member| member.id != except).any(|member| taken(&member))
    }

    /// Whether `change` is valid now. The cluster service proposes only valid changes, but a
    /// proposal may also come from a faulty peer.
    pub fn check(&self, change: &MemberChange) -> Result<(), ClusterError> {
        let id = change.member_id;
        // In raft, 0 is not a valid id.
        if id == 0 || self.is_removed(id) {
            return Err(ClusterError::NotFound);
        }
        match change.kind() {
            member_change::Kind::Add => {
                if self.present.contains_key(&id) {
                    return Err(ClusterError::IdExists);
                }
                check_urls(&change.peer_urls)?;
                if self.url_taken(&change.peer_urls, id) {
                    return Err(ClusterError::PeerUrlExists);
                }
                let learners = self.iter().filter(|member| member.is_learner).count();
                let most = change.max_learners.unwrap_or(MAX_LEARNERS);
                if change.is_learner && learners as u64 >= u64::from(most) {
                    return Err(ClusterError::TooManyLearners);
                }
                Ok(())
            }
            member_change::Kind::Update => {
                self.get(id).ok_or(ClusterError::NotFound)?;
                check_urls(&change.peer_urls)?;
                if self.url_taken(&change.peer_urls, id) {
                    return Err(ClusterError::PeerUrlExists);
                }
                Ok(())
            }
            member_change::Kind::Remove => {
                let member = self.get(id).ok_or(ClusterError::NotFound)?;
                // Raft does not accept a configuration without voters.
                if !member.is_learner && self.voters().count() == 1 {
                    return Err(ClusterError::NotEnoughStarted);
                }
                Ok(())
            }
            member_change::Kind::Promote => {
                let member = self.get(id).ok_or(ClusterError::NotFound)?;
                if member.is_learner { Ok(()) } else { Err(ClusterError::NotLearner) }
            }
        }
    }

    /// Applies a change that [`Members::check`] accepted.
    pub fn apply(&mut self, change: &MemberChange) {
        let id = change.member_id;
        match change.kind() {
            member_change::Kind::Add => {
                let member = Member {
                    id,
                    peer_urls: change.peer_urls.clone(),
                    is_learner: change.is_learner,
                    ..Member::default()
                };
                self.present.insert(id, member);
            }
            member_change::Kind::Remove => {
                self.present.remove(&id);
                self.removed.insert(id);
            }
            member_change::Kind::Update => {
                if let Some(member) = self.present.get_mut(&id) {
                    member.peer_urls = change.peer_urls.clone();
                }
            }
            member_change::Kind::Promote => {
                if let Some(member) = self.present.get_mut(&id) {
                    member.is_learner = false;
                }
            }
        }
    }

    /// Sets the attributes that a member published.
    pub fn publish(&mut self, attributes: &MemberAttributes) {
        if let Some(member) = self.present.get_mut(&attributes.member_id) {
            member.name = attributes.name.clone();
            member.client_urls = attributes.client_urls.clone();
            member.directory_id = attributes.directory_id.to_vec();
        }
    }

    /// Restores a member from storage.
    pub fn restore(&mut self, member: Member) {
        self.present.insert(member.id, member);
    }

    /// Restores the id of a removed member.
    pub fn restore_removed(&mut self, id: u64) {
        self.removed.insert(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(kind: member_change::Kind, id: u64, url: &str, is_learner: bool) -> MemberChange {
        MemberChange {
            kind: kind as i32,
            member_id: id,
            peer_urls: vec![url.to_owned()],
            is_learner,
            max_learners: None,
        }
    }

    fn two() -> Members {
        let member =
            |id: u64| Member { id, peer_urls: vec![format!("http://{id}:1")], ..Member::default() };
        Members::new(1, [member(1), member(2)])
    }

    #[test]
    fn ids_are_those_of_etcd() {
        // Taken from etcd 3.5.1: the id of a member with this URL and token.
        let url = ["http://localhost:2380".to_owned()];
        assert_eq!(member_id(&url, "etcd-cluster", None), 0x8e9e_05c5_2164_694d);
        assert_eq!(cluster_id([0x8e9e_05c5_2164_694d]), 0xcdf8_1819_4e3a_8c32);
    }

    #[test]
    fn the_id_of_a_removed_member_is_not_reused() {
        let mut members = two();
        members.apply(&change(member_change::Kind::Remove, 2, "", false));
        let again = change(member_change::Kind::Add, 2, "http://2:1", false);
        assert_eq!(members.check(&again), Err(ClusterError::NotFound));
    }

    #[test]
    fn a_member_added_again_within_a_second_gets_another_id() {
        let mut members = two();
        let urls = ["http://3:1".to_owned()];
        let first = members.new_id(&urls, "t", 100);
        assert_eq!(first, member_id(&urls, "t", Some(100)));
        members.apply(&change(member_change::Kind::Add, first, "http://3:1", true));
        assert_eq!(
            members.new_id(&urls, "t", 100),
            first,
            "an existing member is refused, as in etcd"
        );
        members.apply(&change(member_change::Kind::Remove, first, "", false));
        assert_eq!(members.new_id(&urls, "t", 100), member_id(&urls, "t", Some(101)));
    }

    #[test]
    fn the_last_voter_stays() {
        let mut members = two();
        members.apply(&change(member_change::Kind::Remove, 2, "", false));
        let last = change(member_change::Kind::Remove, 1, "", false);
        assert_eq!(members.check(&last), Err(ClusterError::NotEnoughStarted));
    }

    #[test]
    fn members_with_an_invalid_id_or_url_are_refused() {
        let members = two();
        let add = |id, url: &str| members.check(&change(member_change::Kind::Add, id, url, false));
        assert_eq!(add(3, "http://3:1"), Ok(()));
        assert_eq!(add(0, "http://3:1"), Err(ClusterError::NotFound));
        for url in ["", "3:1", "http://3", "http://:1", "http://3:1/x", "file://3:1", "http://3:x"]
        {
            assert_eq!(add(3, url), Err(ClusterError::BadUrls), "{url}");
            let update = members.check(&change(member_change::Kind::Update, 2, url, false));
            assert_eq!(update, Err(ClusterError::BadUrls), "{url}");
        }
        let without_url = MemberChange { member_id: 3, ..MemberChange::default() };
        assert_eq!(members.check(&without_url), Err(ClusterError::BadUrls));
    }

    #[test]
    fn an_update_does_not_promote() {
        let mut members = two();
        members.apply(&change(member_change::Kind::Add, 3, "http://3:1", true));
        members.apply(&change(member_change::Kind::Update, 3, "http://33:1", false));
        assert!(members.get(3).is_some_and(|member| member.is_learner));
        let second = change(member_change::Kind::Add, 4, "http://4:1", true);
        assert_eq!(members.check(&second), Err(ClusterError::TooManyLearners));
    }
}
