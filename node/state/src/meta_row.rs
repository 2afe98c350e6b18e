//! A row of the replicated metadata tables: members, alarms, leases, users, versions, v2 keys.

/// A change of one row; a `value` of `None` deletes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetaRow {
    pub table: u8,
    /// At most 1 KiB, the limit of the store.
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}
