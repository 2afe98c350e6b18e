//! The revision of a snapshot file on this machine, and a copy with a higher one. Older tools of etcd,
//! among them Debian's, have no `--bump-revision`.
//!
//! Invariant: a copy gets a checksum only if that of the original is right.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{
    self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _,
};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use os::Reopenable;
use ring::digest;

use crate::Error;

/// etcd starts at the revision of its last compaction, if no key has a higher one.
const COMPACTION: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
const CHECKSUM_BYTES: u64 = 32;

type Database = bbolt::Reader<File>;

#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Database(#[from] bbolt::Error),
    #[error("its checksum is missing or wrong; `snapshot status` says more")]
    Checksum,
}

fn revision(database: &mut Database) -> Result<i64, Unusable> {
    let number = |bytes: &[u8]| bytes.first_chunk().map_or(0, |main| i64::from_be_bytes(*main));
    let mut highest = 1;
    for entry in database.entries(b"key") {
        highest = highest.max(number(&entry?.0));
    }
    for entry in database.entries(b"meta") {
        let (key, value) = entry?;
        if COMPACTION.contains(&key.as_slice()) {
            highest = highest.max(number(&value));
        }
    }
    Ok(highest)
}

/// Reads all keys, and so blocks for a while.
pub fn revision_of_snapshot(path: &Path) -> Result<i64, Error> {
    let read = || revision(&mut Database::open(File::open(path)?)?);
    read().map_err(|why: Unusable| Error::Refused(format!("cannot read {}: {why}", path.display())))
}

fn checksum(mut file: &File, bytes: u64) -> io::Result<digest::Digest> {
    file.rewind()?;
    let mut input = BufReader::with_capacity(1 << 20, file.take(bytes));
    let mut hash = digest::Context::new(&digest::SHA256);
    while !input.fill_buf()?.is_empty() {
        hash.update(input.buffer());
        input.consume(input.buffer().len());
    }
    Ok(hash.finish())
}

fn write_raised(path: &Path, by: i64) -> Result<Reopenable, Unusable> {
    let (original, mut stored) = (File::open(path)?, [0; CHECKSUM_BYTES as usize]);
    let length = original.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
    original.read_exact_at(&mut stored, length)?;
    if checksum(&original, length)?.as_ref() != stored {
        return Err(Unusable::Checksum);
    }
    // A reader gives each bucket only once.
    let last = revision(&mut Database::open(original.try_clone()?)?)?;
    let mut database = Database::open(original)?;
    let raised = [&last.saturating_add(by).to_be_bytes()[..], b"_", &[0; 8]].concat();
    let mut meta: BTreeMap<_, _> = database.entries(b"meta").collect::<Result<_, _>>()?;
    meta.extend(COMPACTION.map(|key| (key.to_vec(), raised.clone())));

    let copy = Reopenable::temporary(&std::env::temp_dir())?;
    (&*copy).seek(SeekFrom::Start(bbolt::Head::BYTES))?;
    let mut writer = bbolt::Writer::new(BufWriter::new(&*copy));
    writer.bucket(b"meta", meta)?;
    for name in database.buckets().iter().filter(|name| *name != b"meta") {
        let mut bucket = writer.begin(name);
        for entry in database.entries(name) {
            let (key, value) = entry?;
            bucket.put(&key, &value)?;
        }
        bucket.finish()?;
    }
    let (head, mut output) = writer.finish()?;
    output.flush()?;
    drop(output);
    copy.write_all_at(&head.pages, 0)?;
    copy.write_all_at(checksum(&copy, head.size)?.as_ref(), head.size)?;
    Ok(copy)
}

/// A temporary copy whose revision is higher `by` so much, and counts as compacted.
pub async fn raised(path: &Path, by: i64) -> Result<Reopenable, Error> {
    let original = path.to_owned();
    let written = tokio::task::spawn_blocking(move || write_raised(&original, by)).await;
    written.unwrap_or_else(|error| Err(io::Error::other(error).into())).map_err(|why| {
        Error::Failed(format!(
            "cannot copy {} to $TMPDIR with a higher revision: {why}",
            path.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_all_keys_of_a_snapshot_with_many_pages() {
        let rows = Vec::from_iter(
            (2..500_i64)
                .map(|main| ([&main.to_be_bytes()[..], b"_", &[0; 8]].concat(), vec![7; 3000])),
        );
        let mut writer = bbolt::Writer::new(Vec::new());
        writer.bucket(b"key", rows.clone()).unwrap();
        let (head, body) = writer.finish().unwrap();
        let mut bytes = [&head.pages[..], &body].concat();
        bytes.extend(digest::digest(&digest::SHA256, &bytes).as_ref());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();

        let copy = write_raised(file.path(), 1000).unwrap();
        let open = || Database::open(copy.try_clone().unwrap()).unwrap();
        assert_eq!(revision(&mut open()).unwrap(), 1499);
        assert!(open().entries(b"key").map(Result::unwrap).eq(rows));
    }
}
