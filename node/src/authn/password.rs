//! Hashes and verifies passwords with bcrypt on separate threads.
//!
//! bcrypt is slow by design. The number of threads and of waiting logins is limited, so a flood of
//! logins delays or refuses only other logins, never reads, writes or heartbeats. An unknown user
//! takes as long as a wrong password, so the response time does not reveal user names.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use crate::util::task;

/// The most logins that wait for a thread.
const WAITING_MAX: usize = 256;
/// bcrypt ignores everything after this many bytes, so etcd refuses longer passwords.
const PASSWORD_BYTES_MAX: usize = 72;

/// The bcrypt threads and their limits.
pub struct Passwords {
    cost: u32,
    threads: Semaphore,
    /// Logins that are running or waiting.
    pending: AtomicUsize,
    limit: usize,
    /// Compared with the password of an unknown user.
    dummy_hash: String,
}

/// Why a password could not be hashed or verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordError {
    #[error("bcrypt: password length exceeds 72 bytes")]
    TooLong,
    #[error("etcdserver: too many requests")]
    TooMany,
    #[error("the password could not be hashed")]
    Failed,
}

/// Decrements the counter of pending logins when a login ends or is abandoned.
struct PendingGuard<'a>(&'a AtomicUsize);

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Passwords {
    /// `cost` is bcrypt's, from 4 to 31.
    pub fn new(cost: u32) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        // One core stays free for other work.
        let threads = (cores - 1).max(1);
        Self {
            cost,
            threads: Semaphore::new(threads),
            pending: AtomicUsize::new(0),
            limit: threads + WAITING_MAX,
            // 22 characters of salt and 31 of hash, which match no password.
            dummy_hash: format!("$2a${cost:02}${}", ".".repeat(53)),
        }
    }

    /// Runs `work` on a bcrypt thread, or refuses it if too many logins are pending.
    async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, PasswordError> {
        let guard = PendingGuard(&self.pending);
        if self.pending.fetch_add(1, Ordering::Relaxed) >= self.limit {
            return Err(PasswordError::TooMany);
        }
        let permit = self.threads.acquire().await.map_err(|_| PasswordError::Failed)?;
        let done = task::spawn_blocking(work).await.map_err(|_| PasswordError::Failed);
        drop(permit);
        drop(guard);
        done
    }

    /// Hashes a password for storage.
    pub async fn hash(&self, password: String) -> Result<Vec<u8>, PasswordError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(PasswordError::TooLong);
        }
        let cost = self.cost;
        let hashed = self.run(move || bcrypt::hash_with_result(password, cost)).await?;
        let hashed = hashed.map_err(|_| PasswordError::Failed)?;
        // etcd's own hashes have the prefix `$2a$`.
        Ok(hashed.format_for_version(bcrypt::Version::TwoA).into_bytes())
    }

    /// Whether the password matches the hash; `None` stands for an unknown user.
    pub async fn verify(
        &self,
        password: String,
        hash: Option<Vec<u8>>,
    ) -> Result<bool, PasswordError> {
        let known = hash.is_some();
        let hash = match hash.and_then(|hash| String::from_utf8(hash).ok()) {
            Some(hash) => hash,
            None => self.dummy_hash.clone(),
        };
        let verified = self.run(move || bcrypt::verify(password, &hash).unwrap_or(false)).await?;
        Ok(verified && known)
    }

    /// Whether these bytes are a bcrypt hash, which can be stored directly.
    pub fn is_hash(bytes: &[u8]) -> bool {
        std::str::from_utf8(bytes).is_ok_and(|text| text.parse::<bcrypt::HashParts>().is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run<T>(work: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
    }

    #[test]
    fn only_the_right_password_matches_its_hash() {
        let passwords = Passwords::new(4);
        run(async {
            let hash = passwords.hash("secret".into()).await.unwrap();
            assert!(hash.starts_with(b"$2a$04$") && hash.len() == 60);
            assert!(Passwords::is_hash(&hash));
            assert_eq!(passwords.verify("secret".into(), Some(hash.clone())).await, Ok(true));
            assert_eq!(passwords.verify("Secret".into(), Some(hash)).await, Ok(false));
            assert_eq!(passwords.verify("secret".into(), None).await, Ok(false));
            assert_eq!(passwords.verify("secret".into(), Some(Vec::new())).await, Ok(false));
        });
    }

    #[test]
    fn an_unknown_user_costs_as_much_as_a_wrong_password() {
        let passwords = Passwords::new(5);
        let parts: bcrypt::HashParts = passwords.dummy_hash.parse().unwrap();
        assert_eq!(parts.get_cost(), 5);
        assert!(bcrypt::verify("anything", &passwords.dummy_hash).is_ok(), "it is really compared");
    }

    #[test]
    fn passwords_that_bcrypt_would_truncate_are_refused() {
        let passwords = Passwords::new(4);
        let long = "x".repeat(73);
        assert_eq!(run(passwords.hash(long)), Err(PasswordError::TooLong));
        assert!(run(passwords.hash("x".repeat(72))).is_ok());
    }

    #[test]
    fn too_many_pending_logins_are_refused() {
        let passwords = Passwords::new(4);
        passwords.pending.store(passwords.limit, Ordering::Relaxed);
        let refused = run(passwords.verify("a".into(), None));
        assert_eq!(refused, Err(PasswordError::TooMany));
        assert_eq!(passwords.pending.load(Ordering::Relaxed), passwords.limit);
        passwords.pending.store(0, Ordering::Relaxed);
        assert_eq!(run(passwords.verify("a".into(), None)), Ok(false));
        assert_eq!(passwords.pending.load(Ordering::Relaxed), 0);
    }
}
