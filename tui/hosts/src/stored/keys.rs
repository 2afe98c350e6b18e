//! Reads which keys etcd's database has, for a member that cannot be asked.
//!
//! Invariant: a table is complete, or there is none.

use std::io::{Read, Seek};

use health::sides::{KeyTable, Stamp, digest};
use prost::Message as _;
use proto::mvccpb::KeyValue;

use super::failed;
use super::remote_file::RemoteFile;
use crate::shell::Shell;
use crate::{Error, Site};

/// The database is fetched from the host, and held in memory.
const DATABASE_BYTES_MAX: u64 = 256 << 20;
/// The name of a row is its revision, `_` and its place in the transaction. That of a deletion has a `t` after it.
const ROW_NAME_BYTES: usize = 17;

pub fn keys_of_database(file: impl Read + Seek) -> Result<KeyTable, Error> {
    let mut table = KeyTable { revision: 1, ..KeyTable::default() };
    for row in bbolt::Reader::open(file).map_err(failed)?.entries(b"key") {
        let (name, value) = row.map_err(failed)?;
        let KeyValue { key, create_revision, version, lease, value, .. } =
            KeyValue::decode(&value[..]).map_err(failed)?;
        table.revision =
            name.first_chunk().map_or(table.revision, |bytes| i64::from_be_bytes(*bytes));
        if name.len() > ROW_NAME_BYTES {
            table.keys.remove(&key[..]);
        } else if !key.is_empty() {
            table.keys.insert(
                key.to_vec(),
                Stamp { create_revision, version, has_lease: lease != 0, value: digest(&value) },
            );
        }
    }
    Ok(table)
}

async fn open(shell: &Shell, site: &Site) -> Result<RemoteFile, Error> {
    RemoteFile::open(
        shell,
        &format!("{}/member/snap/db", site.launch.data_dir().unwrap_or_default()),
    )
    .await
}

pub async fn read_keys(shell: &Shell, site: &Site) -> Result<KeyTable, Error> {
    let content = open(shell, site).await?.whole(DATABASE_BYTES_MAX).await?;
    tokio::task::spawn_blocking(|| keys_of_database(std::io::Cursor::new(content)))
        .await
        .map_err(failed)?
}

/// The last index of the log that its database has applied.
pub async fn applied_index(shell: &Shell, site: &Site) -> Option<u64> {
    let file = open(shell, site).await.ok()?;
    let read = || {
        let mut database = bbolt::Reader::open(file).ok()?;
        let (_, index) = database
            .entries(b"meta")
            .map_while(Result::ok)
            .find(|(name, _)| name == b"consistent_index")?;
        Some(u64::from_be_bytes(*index.first_chunk()?))
    };
    tokio::task::spawn_blocking(read).await.ok()?
}
