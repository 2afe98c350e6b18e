//! Decides which peers a member accepts, and which version of the protocol both speak. Pure.
//!
//! Invariant: a member accepts the members of its own cluster, even those that were added while it
//! was down (raft thesis, section 4.1), and refuses strangers and members it knows to be removed.
//!
//! A peer that is missing from the member list proves that it belongs to the cluster by naming the
//! receiver's data directory, a random number that it has from its own list. That protects against
//! mistakes, such as a second cluster with the same flags. Only TLS protects against attacks.

use proto::peer::Hello;

use super::dial::REMOVED_TEXT;
use crate::consensus::wal::Identity;
use crate::state::membership::Members;
use crate::util::planted::{Bug, is_planted};

/// The version of the protocol that every member speaks, and that [`Hello::protocol`] names.
pub const PROTOCOL: u32 = 2;
/// The highest version that this member speaks.
pub const PROTOCOL_MAX: u32 = 3;
/// From this version on, the sender names its peer URLs when its [`Hello`] is accepted.
pub const INTRODUCTION_PROTOCOL: u32 = 3;

/// Why a peer is refused. The text goes to that peer, and both log it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(
        "cluster ID mismatch: the receiver is in cluster {own:x}, the sender in {peer:x}; a member \
         that joins a running cluster needs --initial-cluster-state existing and an empty data directory"
    )]
    OtherCluster { own: u64, peer: u64 },
    #[error("peer protocol {0} is not {PROTOCOL}")]
    OtherProtocol(u32),
    #[error("the receiver is member {own:x}, not {wanted:x}")]
    OtherReceiver { own: u64, wanted: u64 },
    #[error("{REMOVED_TEXT}")]
    Removed,
    #[error("member {0:x} is not known here")]
    Unknown(u64),
    #[error(
        "member {0:x} was started before with another data directory; remove it from the cluster \
         and add it again"
    )]
    OtherDirectory(u64),
}

/// The version to speak with a peer whose highest one is `stated`.
pub fn agreed_protocol(stated: Option<u32>) -> u32 {
    stated.unwrap_or(PROTOCOL).clamp(PROTOCOL, PROTOCOL_MAX)
}

impl Identity {
    /// The greeting of a request to member `to`, which has accepted this member's link.
    pub fn hello(&self, to: u64) -> Hello {
        Hello {
            cluster_id: self.cluster_id,
            from: self.member_id,
            to,
            directory_id: self.directory_id.to_vec().into(),
            protocol: PROTOCOL,
            protocol_max: Some(PROTOCOL_MAX),
            to_directory_id: None,
        }
    }

    /// The greeting that opens a link to member `to`.
    pub fn link_hello(&self, to: u64, members: &Members) -> Hello {
        let to_directory_id = members.get(to).map(|member| member.directory_id.clone().into());
        Hello { to_directory_id, ..self.hello(to) }
    }
}

/// Whether the member `own` accepts the sender of `hello`. `is_introduced`: it has accepted a link
/// of that sender before.
pub fn admit(
    own: &Identity,
    members: &Members,
    hello: &Hello,
    is_introduced: bool,
) -> Result<(), Refusal> {
    if hello.cluster_id != own.cluster_id {
        return Err(Refusal::OtherCluster { own: own.cluster_id, peer: hello.cluster_id });
    }
    if hello.protocol != PROTOCOL {
        return Err(Refusal::OtherProtocol(hello.protocol));
    }
    if hello.to != own.member_id || hello.from == own.member_id {
        return Err(Refusal::OtherReceiver { own: own.member_id, wanted: hello.to });
    }
    if members.is_removed(hello.from) {
        return Err(Refusal::Removed);
    }
    match members.get(hello.from).map(|member| &member.directory_id[..]) {
        Some(known) if known.is_empty() || *known == hello.directory_id[..] => Ok(()),
        Some(_) => Err(Refusal::OtherDirectory(hello.from)),
        None if is_planted(Bug::UnknownLeaderRefused) => Err(Refusal::Unknown(hello.from)),
        None if hello.from != 0 && (is_introduced || knows_receiver(own, members, hello)) => Ok(()),
        None => Err(Refusal::Unknown(hello.from)),
    }
}

/// Whether the sender's member list has the receiver with its data directory, or without any if
/// the receiver has not published it yet.
fn knows_receiver(own: &Identity, members: &Members, hello: &Hello) -> bool {
    let Some(named) = hello.to_directory_id.as_deref() else { return false };
    let listed = members.get(own.member_id).map_or(&[][..], |member| &member.directory_id);
    *named == own.directory_id || (named.is_empty() && listed.is_empty())
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::state::membership::Member;

    fn identity(member_id: u64) -> Identity {
        Identity { cluster_id: u64::MAX, member_id, directory_id: [member_id as u8; 16] }
    }

    /// A list that has member 1 with this data directory.
    fn list(directory_id: &[u8]) -> Members {
        let one = Member { id: 1, directory_id: directory_id.to_vec(), ..Member::default() };
        Members::new(u64::MAX, [one])
    }

    #[test]
    fn an_unlisted_peer_is_accepted_only_if_its_list_has_this_member() {
        let admits = |own: &Members, theirs: &Members| {
            admit(&identity(1), own, &identity(9).link_hello(1, theirs), false)
        };
        let (published, unpublished) = (list(&[1; 16]), list(&[]));
        assert_eq!(admits(&published, &published), Ok(()));
        assert_eq!(admits(&unpublished, &published), Ok(()));
        assert_eq!(admits(&unpublished, &unpublished), Ok(()));
        for stranger in [list(&[2; 16]), Members::default()] {
            assert_eq!(admits(&published, &stranger), Err(Refusal::Unknown(9)));
            assert_eq!(admits(&unpublished, &stranger), Err(Refusal::Unknown(9)));
        }
        assert_eq!(admits(&published, &unpublished), Err(Refusal::Unknown(9)));
        let mut after_removal = published.clone();
        after_removal.restore_removed(9);
        assert_eq!(admits(&after_removal, &published), Err(Refusal::Removed));
        let request = identity(9).hello(1);
        assert_eq!(admit(&identity(1), &published, &request, true), Ok(()));
        assert_eq!(admit(&identity(1), &after_removal, &request, true), Err(Refusal::Removed));
    }

    #[test]
    fn a_member_of_protocol_2_understands_the_hello() {
        let hello = identity(u64::MAX).link_hello(1, &list(&[1; 16]));
        assert!(hello.protocol == 2 && hello.encoded_len() <= 256);
        assert_eq!([None, Some(0), Some(3), Some(9)].map(agreed_protocol), [2, 2, 3, 3]);
    }
}
