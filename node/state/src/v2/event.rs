//! The event of a v2 request, as sent to its client and to watchers.
//!
//! An event is created once, at apply, with the time from the request, so all members create the
//! same event, remaining TTLs included. The tree, the event and the history share the values.

use std::sync::Arc;

use proto::v2::{V2Event, V2View};

const NANOS: i64 = 1_000_000_000;

/// The action of an event. The numbers are part of the file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Get = 0,
    Set = 1,
    Create = 2,
    Update = 3,
    CompareAndSwap = 4,
    Delete = 5,
    CompareAndDelete = 6,
    Expire = 7,
}

const ACTIONS: [Action; 8] = [
    Action::Get,
    Action::Set,
    Action::Create,
    Action::Update,
    Action::CompareAndSwap,
    Action::Delete,
    Action::CompareAndDelete,
    Action::Expire,
];

impl Action {
    /// etcd's name of the action.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Create => "create",
            Self::Update => "update",
            Self::CompareAndSwap => "compareAndSwap",
            Self::Delete => "delete",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }
}

/// A node as shown to clients. The key of the root is "".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub key: String,
    /// `None` for a directory and for a deleted node.
    pub value: Option<Arc<str>>,
    pub dir: bool,
    /// Nanoseconds since 1970.
    pub expiration: Option<i64>,
    /// Remaining TTL in seconds.
    pub ttl: i64,
    pub nodes: Vec<View>,
    pub modified: u64,
    pub created: u64,
}

/// The result of a v2 request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub action: Action,
    pub node: View,
    pub prev_node: Option<View>,
    /// Index of the store after the request.
    pub index: u64,
    /// Only the TTL was renewed; watchers do not get the event.
    pub refresh: bool,
}

/// Seconds from `now` to `expiration`, rounded up.
pub fn seconds_left(expiration: i64, now: i64) -> i64 {
    let left = expiration.saturating_sub(now);
    left / NANOS + i64::from(left % NANOS > 0)
}

impl View {
    /// Approximate memory usage in bytes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }

    fn to_row(&self) -> V2View {
        V2View {
            key: self.key.clone(),
            dir: self.dir,
            value: self.value.as_ref().map(|value| value.to_string()),
            expiration: self.expiration.unwrap_or(0),
            ttl: self.ttl,
            created: self.created,
            modified: self.modified,
        }
    }

    fn from_row(row: V2View) -> Self {
        Self {
            key: row.key,
            value: row.value.map(Arc::from),
            dir: row.dir,
            expiration: Some(row.expiration).filter(|at| *at != 0),
            ttl: row.ttl,
            nodes: Vec::new(),
            modified: row.modified,
            created: row.created,
        }
    }
}

impl Event {
    /// Whether the request created a node that did not exist before.
    pub fn is_creation(&self) -> bool {
        match self.action {
            Action::Create => true,
            Action::Set => self.prev_node.is_none(),
            _ => false,
        }
    }

    /// Approximate memory usage in bytes.
    pub fn size(&self) -> usize {
        self.node.size() + self.prev_node.as_ref().map_or(0, View::size)
    }

    /// Encodes the event as a row's value. The row's key contains the index.
    pub fn to_row(&self) -> V2Event {
        V2Event {
            action: self.action as u32,
            node: Some(self.node.to_row()),
            prev_node: self.prev_node.as_ref().map(View::to_row),
            refresh: self.refresh,
        }
    }

    /// Decodes a row.
    pub fn from_row(index: u64, row: V2Event) -> Option<Self> {
        let action = ACTIONS.get(usize::try_from(row.action).ok()?).copied()?;
        Some(Self {
            action,
            node: View::from_row(row.node?),
            prev_node: row.prev_node.map(View::from_row),
            index,
            refresh: row.refresh,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_ttl_is_rounded_up_and_may_be_negative() {
        assert_eq!(seconds_left(10 * NANOS, 0), 10);
        assert_eq!(seconds_left(10 * NANOS, 1), 10);
        assert_eq!(seconds_left(10 * NANOS, NANOS), 9);
        assert_eq!(seconds_left(0, NANOS / 2), 0);
        assert_eq!(seconds_left(0, 3 * NANOS / 2), -1);
        assert_eq!(seconds_left(i64::MAX, i64::MIN), i64::MAX / NANOS + 1);
    }

    #[test]
    fn actions_are_decoded_from_their_numbers() {
        for action in ACTIONS {
            assert_eq!(ACTIONS[action as usize], action);
        }
    }
}
