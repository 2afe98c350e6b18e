//! A store in S3 with one writer. The writer keeps rewriting the object `lock`, with conditional requests.
//! Another one takes over only after it has seen that object unchanged for [`ABANDONED_AFTER`].
//!
//! Invariant: a write begins within [`VALID_FOR`] of a renewal. The clocks of two hosts are never compared.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{LOCK, Storage, s3::S3};
use crate::{Error, Result};

const RENEW_EVERY: Duration = Duration::from_secs(4);
const VALID_FOR: Duration = Duration::from_secs(6);
const ABANDONED_AFTER: Duration = Duration::from_secs(15);

pub struct Locking(Arc<Lock>);

struct Lock {
    s3: S3,
    owner: String,
    /// `None` unless it is held.
    renewed: Mutex<Option<Instant>>,
}

impl Locking {
    pub fn new(s3: S3) -> Self {
        Self(Arc::new(Lock {
            s3,
            owner: format!("{:032x}", rand::random::<u128>()),
            renewed: Mutex::default(),
        }))
    }
}

impl Lock {
    /// Its ETag, and whether it is ours.
    fn read(&self) -> Result<Option<(String, bool)>> {
        match self.s3.get_small(LOCK) {
            Err(Error::Missing(_)) => Ok(None),
            found => {
                found.map(|(etag, text)| Some((etag, text.starts_with(self.owner.as_bytes()))))
            }
        }
    }

    fn replace(&self, etag: Option<&str>) -> Result<Instant> {
        let (began, text) = (Instant::now(), format!("{} {}\n", self.owner, rand::random::<u64>()));
        let condition = etag.map_or(("if-none-match", "*"), |it| ("if-match", it));
        match self.s3.put_small(LOCK, Some(condition), text.as_bytes()) {
            // The retry of a request that had succeeded.
            Err(Error::Locked) if matches!(self.read()?, Some((_, true))) => Ok(began),
            outcome => outcome.map(|()| began),
        }
    }

    fn renew_after(&self, age: Duration) -> Result<()> {
        let mut renewed = self.renewed.lock();
        if renewed.ok_or(Error::Locked)?.elapsed() >= age {
            let Some((etag, true)) = self.read()? else { return Err(Error::Locked) };
            *renewed = Some(self.replace(Some(&etag))?);
        }
        Ok(())
    }
}

impl Storage for Locking {
    fn list(&self) -> Result<BTreeMap<String, u64>> {
        self.0.s3.list()
    }

    fn get(&self, name: &str) -> Result<Box<dyn Read>> {
        self.0.s3.get(name)
    }

    fn put(&self, name: &str, contents: &mut dyn Read, bytes: u64) -> Result<()> {
        self.0.s3.put(name, contents, bytes, &|| self.0.renew_after(VALID_FOR))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.0.renew_after(VALID_FOR).and_then(|()| self.0.s3.delete(name))
    }

    fn lock(&mut self) -> Result<()> {
        let (mut found, since) = (self.0.read()?, Instant::now());
        while found.is_some() && since.elapsed() < ABANDONED_AFTER {
            std::thread::sleep(Duration::from_millis(500));
            match self.0.read()? {
                now if now.is_some() && now != found => return Err(Error::Locked),
                now => found = now,
            }
        }
        *self.0.renewed.lock() = Some(self.0.replace(found.as_ref().map(|it| it.0.as_str()))?);
        let lock = Arc::downgrade(&self.0);
        // The next write reports a failure.
        std::thread::spawn(move || {
            while lock
                .upgrade()
                .is_some_and(|it| !matches!(it.renew_after(RENEW_EVERY / 2), Err(Error::Locked)))
            {
                std::thread::sleep(RENEW_EVERY);
            }
        });
        Ok(())
    }

    fn unlock(&self) {
        let renewed = self.0.renewed.try_lock_for(RENEW_EVERY).and_then(|mut it| it.take());
        if renewed.is_some_and(|it| it.elapsed() < VALID_FOR) {
            // Otherwise the next writer waits for it.
            let _ = self.0.s3.delete(LOCK);
        }
    }
}

impl Drop for Locking {
    fn drop(&mut self) {
        self.unlock();
    }
}
