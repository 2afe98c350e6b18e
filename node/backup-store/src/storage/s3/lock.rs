//! A store in S3 with one writer, whose name is in the object `lock`.
//!
//! The writer only reads that object, which costs a twelfth of a write and makes no version. Another
//! backup adds a *challenge* to it, which the writer answers by rewriting it. The other one takes over
//! if no answer comes for [`ABANDONED_AFTER`].
//!
//! Invariant: a write begins within [`VALID_FOR`] of a moment at which the lock was ours and had no
//! challenge. The clocks of two hosts are never compared.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{Ranges, S3};
use crate::format::{self, Snapshot};
use crate::storage::{LOCK, Storage, is_store_file};
use crate::{Error, Result};

const CHECK_EVERY: Duration = Duration::from_secs(4);
const VALID_FOR: Duration = Duration::from_secs(6);
const ABANDONED_AFTER: Duration = Duration::from_secs(15);
/// Without conditions, two backups that start at once both write. The one that wrote last continues.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
const CHALLENGE: &[u8] = b"challenged\n";
const CACHED_BYTES_MAX: usize = 24 << 20;

pub struct Locking {
    lock: Arc<Lock>,
    /// The beginnings of the files that were read last. A writer has none: it verifies what is stored.
    cache: Option<Mutex<VecDeque<Ranges>>>,
}

/// How the service takes conditional writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Conditions {
    Standard,
    /// Ceph compares the ETag without its quotes.
    Unquoted,
    Unsupported,
}

struct Lock {
    s3: S3,
    owner: String,
    conditions: Mutex<Conditions>,
    /// `None` unless it is held.
    confirmed: Mutex<Option<Instant>>,
}

#[derive(PartialEq, Eq)]
struct Object {
    etag: String,
    text: Vec<u8>,
}

impl Locking {
    pub fn new(s3: S3) -> Self {
        let owner = format!("{:032x}", rand::random::<u128>());
        let lock = Lock {
            s3,
            owner,
            conditions: Mutex::new(Conditions::Standard),
            confirmed: Mutex::default(),
        };
        Self { lock: Arc::new(lock), cache: Some(Mutex::default()) }
    }
}

impl Lock {
    fn read(&self) -> Result<Option<Object>> {
        match self.s3.get_small(LOCK) {
            Err(Error::Missing(_)) => Ok(None),
            found => found.map(|(etag, text)| Some(Object { etag, text })),
        }
    }

    fn new_text(&self) -> Vec<u8> {
        format!("{} {}\n", self.owner, rand::random::<u64>()).into_bytes()
    }

    /// Writes the lock if it is still `old`, and learns on the way which conditions work.
    fn replace(&self, old: Option<&Object>, text: &[u8]) -> Result<()> {
        let mut conditions = *self.conditions.lock();
        loop {
            let condition = match (conditions, old) {
                (Conditions::Unsupported, _) => None,
                (_, None) => Some(("if-none-match", "*")),
                (Conditions::Standard, Some(old)) => Some(("if-match", old.etag.as_str())),
                (Conditions::Unquoted, Some(old)) => Some(("if-match", old.etag.trim_matches('"'))),
            };
            match self.s3.put_small(LOCK, condition, text) {
                Ok(()) => break,
                Err(Error::Locked | Error::Missing(_)) if condition.is_some() => {}
                Err(Error::S3(rejection))
                    if condition.is_some() && rejection.may_be_unsupported() => {}
                Err(error) => return Err(error),
            }
            conditions = match self.read()? {
                // The retry of a request that had succeeded.
                Some(now) if now.text == text => break,
                now if now.as_ref() != old => return Err(Error::Locked),
                _ if conditions == Conditions::Standard => Conditions::Unquoted,
                _ => Conditions::Unsupported,
            };
        }
        *self.conditions.lock() = conditions;
        Ok(())
    }

    /// Returns the lock that may be replaced. Fails if its owner answers.
    fn challenge(&self) -> Result<Option<Object>> {
        let Some(mut found) = self.read()? else { return Ok(None) };
        if !found.text.ends_with(CHALLENGE) {
            let text = [&found.text, CHALLENGE].concat();
            match self.replace(Some(&found), &text) {
                Ok(()) | Err(Error::Locked) => found.text = text,
                Err(error) => return Err(error),
            }
        }
        let since = Instant::now();
        loop {
            let is_abandoned = since.elapsed() >= ABANDONED_AFTER;
            match self.read()? {
                Some(now) if now.text != found.text => return Err(Error::Locked),
                Some(_) if !is_abandoned => std::thread::sleep(Duration::from_millis(500)),
                now => return Ok(now),
            }
        }
    }

    fn confirm_after(&self, age: Duration) -> Result<()> {
        let mut confirmed = self.confirmed.lock();
        if confirmed.ok_or(Error::Locked)?.elapsed() >= age {
            let began = Instant::now();
            let found = self.read()?.ok_or_else(|| Error::Refused("its lock was deleted: start the backup again, and let no lifecycle rule expire its files".to_owned()))?;
            if !found.text.starts_with(self.owner.as_bytes()) {
                return Err(Error::Locked);
            }
            if found.text.ends_with(CHALLENGE) {
                self.replace(Some(&found), &self.new_text())?;
            }
            *confirmed = Some(began);
        }
        Ok(())
    }

    /// Tries what the backup needs only later. Returns a warning for each thing that fails.
    fn try_service(&self) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        let conditions = *self.conditions.lock();
        if conditions == Conditions::Unsupported
            || self.s3.put_small(LOCK, Some(("if-none-match", "*")), &self.new_text()).is_ok()
        {
            *self.conditions.lock() = Conditions::Unsupported;
            std::thread::sleep(SETTLES_WITHIN);
            self.confirm_after(Duration::ZERO)?;
            warnings.push("this S3 service lacks conditional writes, so a second backup may not always be refused: run only one".to_owned());
        }
        if let Err(error) = self.s3.delete("lock-trial") {
            warnings.push(format!("files cannot be deleted, so the store only grows: {error}"));
        }
        Ok(warnings)
    }
}

impl Storage for Locking {
    fn list(&self) -> Result<BTreeMap<String, u64>> {
        self.lock.s3.list()
    }

    fn get(&self, name: &str) -> Result<Box<dyn Read>> {
        let mut cache = match &self.cache {
            Some(cache) if is_store_file(name) => cache.lock(),
            _ => return Ok(Box::new(self.lock.s3.get(name)?)),
        };
        if let Some(cached) = cache.iter().find(|cached| cached.name == name) {
            return Ok(Box::new(cached.clone()));
        }
        let file = self.lock.s3.get(name)?;
        cache.push_back(file.clone());
        while cache.iter().map(|cached| cached.offset as usize + 4096).sum::<usize>()
            > CACHED_BYTES_MAX
        {
            cache.pop_front();
        }
        Ok(Box::new(file))
    }

    fn put(&self, name: &str, contents: &mut dyn Read, bytes: u64) -> Result<()> {
        let lock = &self.lock;
        lock.s3.put(name, contents, bytes, &|publish| {
            lock.confirm_after(VALID_FOR)?;
            if Snapshot::number_in(name).is_none()
                || *lock.conditions.lock() == Conditions::Unsupported
            {
                return publish(None);
            }
            // If this request is delayed, it must not replace the snapshot of the next writer.
            match publish(Some(("if-none-match", "*"))) {
                Err(Error::Locked) => {}
                Err(Error::S3(rejection)) if rejection.may_be_unsupported() => {}
                outcome => return outcome,
            }
            // An interrupted attempt has left the file.
            lock.confirm_after(Duration::ZERO)?;
            publish(None)
        })
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.lock.confirm_after(VALID_FOR).and_then(|()| self.lock.s3.delete(name))
    }

    fn lock(&mut self) -> Result<Vec<String>> {
        self.cache = None;
        let (found, began) = (self.lock.challenge()?, Instant::now());
        self.lock.replace(found.as_ref(), &self.lock.new_text())?;
        *self.lock.confirmed.lock() = Some(began);
        let lock = Arc::downgrade(&self.lock);
        // The next write reports a failure.
        std::thread::spawn(move || {
            while lock.upgrade().is_some_and(|lock| {
                !matches!(lock.confirm_after(CHECK_EVERY / 2), Err(Error::Locked))
            }) {
                std::thread::sleep(CHECK_EVERY);
            }
        });
        self.lock.try_service()
    }

    fn place_id(&self) -> u64 {
        let s3 = &self.lock.s3;
        format::crc((s3.endpoint() + &s3.prefix).as_bytes()).into()
    }

    fn unlock(&self) {
        let confirmed =
            self.lock.confirmed.try_lock_for(CHECK_EVERY).and_then(|mut held| held.take());
        if confirmed.is_some_and(|time| time.elapsed() < VALID_FOR) {
            // Otherwise the next writer waits for it.
            let _ = self.lock.s3.delete(LOCK);
        }
    }
}

impl Drop for Locking {
    fn drop(&mut self) {
        self.unlock();
    }
}
