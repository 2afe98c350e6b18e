//! Cluster membership and alarms, as replicated state.
//!
//! Pure. Changes come only from the log, so every member that applies the same log has the same
//! members, removed ids and alarms. Whether a change would endanger the quorum is checked before it
//! is proposed, in [`rules`]. Whether it is valid is checked again when it is applied, because two
//! changes may have been proposed at once.

pub mod members;
pub mod rules;
pub mod version;

pub use members::{ClusterError, Member, Members};

use std::collections::BTreeSet;

use proto::etcdserverpb::{AlarmMember, AlarmType};

/// The active alarms, by type and member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    raised: BTreeSet<(i32, u64)>,
}

impl Alarms {
    /// Raises an alarm; false if it is already active.
    pub fn raise(&mut self, member: u64, kind: AlarmType) -> bool {
        self.raised.insert((kind as i32, member))
    }

    /// Disarms an alarm; false if it is not active.
    pub fn disarm(&mut self, member: u64, kind: AlarmType) -> bool {
        self.raised.remove(&(kind as i32, member))
    }

    /// Whether an alarm of this type is active for any member.
    pub fn any(&self, kind: AlarmType) -> bool {
        self.raised.iter().any(|(raised, _)| *raised == kind as i32)
    }

    /// The active alarms of a type, or all for [`AlarmType::None`].
    pub fn list(&self, kind: AlarmType) -> Vec<AlarmMember> {
        let matches = |raised: &i32| kind == AlarmType::None || *raised == kind as i32;
        self.raised
            .iter()
            .filter(|(raised, _)| matches(raised))
            .map(|(raised, member)| AlarmMember { member_id: *member, alarm: *raised })
            .collect()
    }
}
