//! The revision and the passwords of a snapshot file on this machine, and a copy with a higher revision or another
//! password of root. Older tools of etcd, among them Debian's, have no `--bump-revision`.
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
use prost::Message as _;
use proto::authpb::User;
use ring::digest;

use crate::Error;

/// etcd starts at the revision of its last compaction, if no key has a higher one.
const COMPACTION: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
const CHECKSUM_BYTES: u64 = 32;

const USERS: &[u8] = b"authUsers";
/// etcd's default.
const BCRYPT_COST: u32 = 10;

/// A bcrypt hash.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(String);

impl std::fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordHash")
    }
}

impl PasswordHash {
    pub fn of(password: &str) -> Result<Self, Error> {
        bcrypt::hash(password, BCRYPT_COST)
            .map(Self)
            .map_err(|error| Error::Failed(format!("cannot hash the password: {error}")))
    }
}

/// What a snapshot knows of a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredLogin {
    pub is_required: bool,
    /// `None` if it has no such user.
    pub has_same_password: Option<bool>,
}

type Database = bbolt::Reader<File>;

#[derive(Debug, thiserror::Error)]
enum Unusable {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Database(#[from] bbolt::Error),
    #[error("one of its users is damaged: {0}")]
    User(#[from] prost::DecodeError),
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

/// Hashes the password, and so blocks for a moment.
pub fn login_in_snapshot(path: &Path, name: &str, password: &str) -> Result<StoredLogin, Error> {
    let read = || {
        let mut database = Database::open(File::open(path)?)?;
        let mut login = StoredLogin { is_required: false, has_same_password: None };
        for entry in database.entries(b"auth") {
            let (key, value) = entry?;
            login.is_required |= key == b"authEnabled" && value == [1];
        }
        for entry in database.entries(USERS) {
            let (key, value) = entry?;
            if key == name.as_bytes() {
                let hash = User::decode(&value[..])?.password;
                // A user without a password has no hash.
                login.has_same_password = Some(
                    bcrypt::verify(password, &String::from_utf8_lossy(&hash)).unwrap_or(false),
                );
            }
        }
        Ok(login)
    };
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

fn write_copy(
    path: &Path,
    raise: Option<i64>,
    root: Option<&PasswordHash>,
) -> Result<Reopenable, Unusable> {
    let (original, mut stored) = (File::open(path)?, [0; CHECKSUM_BYTES as usize]);
    let length = original.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
    original.read_exact_at(&mut stored, length)?;
    if checksum(&original, length)?.as_ref() != stored {
        return Err(Unusable::Checksum);
    }
    let mut database = Database::open(original.try_clone()?)?;
    let mut meta: BTreeMap<_, _> = database.entries(b"meta").collect::<Result<_, _>>()?;
    if let Some(by) = raise {
        // A reader gives each bucket only once.
        let last = revision(&mut Database::open(original)?)?;
        let raised = [&last.saturating_add(by).to_be_bytes()[..], b"_", &[0; 8]].concat();
        meta.extend(COMPACTION.map(|key| (key.to_vec(), raised.clone())));
    }

    let copy = Reopenable::temporary(&std::env::temp_dir())?;
    (&*copy).seek(SeekFrom::Start(bbolt::Head::BYTES))?;
    let mut writer = bbolt::Writer::new(BufWriter::new(&*copy));
    writer.bucket(b"meta", meta)?;
    for name in database.buckets().iter().filter(|name| *name != b"meta") {
        let mut bucket = writer.begin(name);
        for entry in database.entries(name) {
            let (key, mut value) = entry?;
            if let Some(PasswordHash(hash)) = root.filter(|_| name == USERS && key == b"root") {
                let user = User {
                    password: hash.clone().into(),
                    options: Some(Default::default()),
                    ..User::decode(&value[..])?
                };
                value = user.encode_to_vec();
            }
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

/// A temporary copy. With `raise`, its revision is higher by so much, and counts as compacted.
pub async fn changed_copy(
    path: &Path,
    raise: Option<i64>,
    root: Option<PasswordHash>,
) -> Result<Reopenable, Error> {
    let original = path.to_owned();
    let written =
        tokio::task::spawn_blocking(move || write_copy(&original, raise, root.as_ref())).await;
    written.unwrap_or_else(|error| Err(io::Error::other(error).into())).map_err(|why| {
        Error::Failed(format!("cannot make a changed copy of {} in $TMPDIR: {why}", path.display()))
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
        let root = User {
            name: "root".into(),
            password: bcrypt::hash("old", 4).unwrap().into(),
            ..User::default()
        };
        writer.bucket(USERS, [(b"root".to_vec(), root.encode_to_vec())]).unwrap();
        let (head, body) = writer.finish().unwrap();
        let mut bytes = [&head.pages[..], &body].concat();
        bytes.extend(digest::digest(&digest::SHA256, &bytes).as_ref());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();

        let copy =
            write_copy(file.path(), Some(1000), PasswordHash::of("new").ok().as_ref()).unwrap();
        let accepts = |path, password| {
            login_in_snapshot(path, "root", password).unwrap().has_same_password.unwrap()
        };
        assert!(accepts(file.path(), "old") && !accepts(file.path(), "new"));
        assert!(accepts(copy.path(), "new") && !accepts(copy.path(), "old"));
        let open = || Database::open(copy.try_clone().unwrap()).unwrap();
        assert_eq!(revision(&mut open()).unwrap(), 1499);
        assert!(open().entries(b"key").map(Result::unwrap).eq(rows));
    }
}
