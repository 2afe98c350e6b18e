//! Simple auth tokens: those that this member knows.
//!
//! A token is `<secret>.<index>`: random letters, and the log index at which it was issued. The
//! index lets a member that has not applied that entry yet wait for it. The log and this table
//! contain only the SHA-256 of the secret, so a log, a snapshot or a memory dump reveals no token,
//! and the timing of a lookup reveals nothing either.
//!
//! A token expires some time after its last use. Time is an argument.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use sha2::{Digest, Sha256};

/// The SHA-256 of the secret part of a token.
pub type TokenHash = [u8; 32];

/// Minimum time between two removals of expired tokens.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// The tokens known to this member, by hash and index.
#[derive(Debug)]
pub struct Tokens {
    ttl: Duration,
    known: HashMap<(TokenHash, u64), Token>,
    next_sweep: Duration,
}

#[derive(Debug)]
struct Token {
    user: String,
    /// In milliseconds. Atomic, so that several threads can use tokens at the same time.
    until: AtomicU64,
}

impl Token {
    fn is_valid(&self, now: Duration) -> bool {
        self.until.load(Relaxed) > millis(now)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Tokens {
    /// An empty table. Tokens expire `ttl` after their last use.
    pub fn new(ttl: Duration) -> Self {
        Self { ttl, known: HashMap::new(), next_sweep: Duration::ZERO }
    }

    /// The hash of a token's secret.
    pub fn hash(secret: &str) -> TokenHash {
        Sha256::digest(secret.as_bytes()).into()
    }

    /// Splits a client's token into secret and index.
    pub fn parse(token: &str) -> Option<(&str, u64)> {
        let (secret, index) = token.split_once('.')?;
        let digits = !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit());
        Some((secret, index.parse().ok().filter(|_| digits)?))
    }

    /// Adds a token that was issued.
    pub fn insert(&mut self, hash: TokenHash, index: u64, user: &str, now: Duration) {
        if now >= self.next_sweep {
            self.known.retain(|_, token| token.is_valid(now));
            self.next_sweep = now + SWEEP_EVERY;
        }
        let token = Token { user: user.to_owned(), until: millis(now + self.ttl).into() };
        self.known.insert((hash, index), token);
    }

    /// Returns the user of a token and extends its lifetime.
    pub fn find(&self, hash: TokenHash, index: u64, now: Duration) -> Option<&str> {
        let token = self.known.get(&(hash, index)).filter(|token| token.is_valid(now))?;
        let until = millis(now + self.ttl);
        if token.until.load(Relaxed) < until {
            token.until.fetch_max(until, Relaxed);
        }
        Some(&token.user)
    }

    /// Invalidates the tokens of a user.
    pub fn forget(&mut self, user: &str) {
        self.known.retain(|_, token| token.user != user);
    }

    /// Invalidates all tokens.
    pub fn forget_all(&mut self) {
        self.known.clear();
    }

    /// Number of tokens, expired ones included.
    pub fn len(&self) -> usize {
        self.known.len()
    }

    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(300);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn using_a_token_extends_its_lifetime() {
        let mut tokens = Tokens::new(TTL);
        let hash = Tokens::hash("secret");
        tokens.insert(hash, 7, "alice", at(10));
        assert_eq!(tokens.find(hash, 7, at(309)), Some("alice"));
        assert_eq!(tokens.find(hash, 7, at(608)), Some("alice"), "used at 309");
        assert_eq!(tokens.find(hash, 7, at(908)), None);
        assert_eq!(tokens.find(hash, 7, at(907)), Some("alice"));
    }

    #[test]
    fn a_token_needs_both_secret_and_index() {
        let mut tokens = Tokens::new(TTL);
        tokens.insert(Tokens::hash("secret"), 7, "alice", at(0));
        assert_eq!(tokens.find(Tokens::hash("secret"), 8, at(1)), None);
        assert_eq!(tokens.find(Tokens::hash("secreT"), 7, at(1)), None);
        assert_eq!(Tokens::parse("secret.7"), Some(("secret", 7)));
        for bad in ["", "secret", "secret.", "secret.-7", "secret.+7", "secret.7.8", "a.b"] {
            assert_eq!(Tokens::parse(bad), None, "{bad}");
        }
        assert_eq!(Tokens::parse(&format!("a.{}0", u64::MAX)), None);
    }

    #[test]
    fn invalidated_and_expired_tokens_are_removed() {
        let mut tokens = Tokens::new(TTL);
        for (index, user) in [(1, "alice"), (2, "bob"), (3, "alice")] {
            tokens.insert(Tokens::hash("s"), index, user, at(0));
        }
        tokens.forget("alice");
        assert_eq!(tokens.find(Tokens::hash("s"), 1, at(1)), None);
        assert_eq!(tokens.find(Tokens::hash("s"), 2, at(1)), Some("bob"));
        tokens.insert(Tokens::hash("t"), 4, "carol", at(1000));
        assert_eq!(tokens.len(), 1, "the expired one was removed");
        tokens.forget_all();
        assert!(tokens.is_empty());
    }
}
