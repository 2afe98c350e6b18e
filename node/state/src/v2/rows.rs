//! Encodes the v2 store as table rows, for the applied state and for snapshots.
//!
//! The row of a node is stored under a hash of its key, because a key may exceed the length limit
//! of row keys. The row's value contains the key itself.

use std::sync::Arc;

use prost::Message;
use proto::v2::{V2Event, V2Node};
use sha2::{Digest, Sha256};

use super::event::Event;
use super::store::{Node, V2Store};
use crate::MetaRow;

/// Table numbers, from the range that `apply::meta_rows` reserves for v2. They are part of the file
/// format and must not change.
pub const NODES: u8 = 30;
pub const EVENTS: u8 = 31;
pub const INDEX: u8 = 32;

fn node_key(key: &str) -> Vec<u8> {
    Sha256::digest(key.as_bytes()).to_vec()
}

fn row(table: u8, key: Vec<u8>, value: Option<Vec<u8>>) -> MetaRow {
    MetaRow { table, key, value }
}

pub(super) fn node(key: &str, node: &Node) -> MetaRow {
    let wire = V2Node {
        key: key.to_owned(),
        dir: node.value.is_none(),
        value: node.value.as_deref().unwrap_or_default().to_owned(),
        created: node.created,
        modified: node.modified,
        expiration: node.expiration.unwrap_or(0),
    };
    row(NODES, node_key(key), Some(wire.encode_to_vec()))
}

/// Deletes the row of a node.
pub(super) fn no_node(key: &str) -> MetaRow {
    row(NODES, node_key(key), None)
}

pub(super) fn event(event: &Event) -> MetaRow {
    row(EVENTS, event.index.to_be_bytes().into(), Some(event.to_row().encode_to_vec()))
}

/// Deletes the row of an event that left the history.
pub(super) fn no_event(index: u64) -> MetaRow {
    row(EVENTS, index.to_be_bytes().into(), None)
}

pub(super) fn index(index: u64) -> MetaRow {
    row(INDEX, b"index".to_vec(), Some(index.to_be_bytes().into()))
}

/// All rows; none if the store was never used.
pub fn dump(store: &V2Store) -> impl Iterator<Item = MetaRow> + '_ {
    let used = Some(store).filter(|store| store.index() > 0);
    used.into_iter().flat_map(|store| {
        std::iter::once(index(store.index()))
            .chain(store.nodes().map(|(key, one)| node(key, one)))
            .chain(store.history().iter().map(|one| event(one)))
    })
}

/// Whether a table belongs to the v2 store.
pub fn owns(table: u8) -> bool {
    matches!(table, NODES | EVENTS | INDEX)
}

/// Loads one row while a store is restored; `None` if it cannot be decoded.
pub fn load(store: &mut V2Store, table: u8, key: &[u8], value: &[u8]) -> Option<()> {
    match table {
        NODES => {
            let wire = V2Node::decode(value).ok()?;
            let node = Node {
                created: wire.created,
                modified: wire.modified,
                expiration: Some(wire.expiration).filter(|at| *at != 0),
                value: (!wire.dir).then(|| Arc::from(wire.value)),
            };
            store.restore_node(wire.key, node);
        }
        EVENTS => {
            let index = u64::from_be_bytes(key.try_into().ok()?);
            store.restore_event(Event::from_row(index, V2Event::decode(value).ok()?)?);
        }
        INDEX => store.restore_index(u64::from_be_bytes(value.try_into().ok()?)),
        _ => return None,
    }
    Some(())
}
