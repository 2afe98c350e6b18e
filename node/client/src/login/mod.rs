//! Client-side authentication: logs in as an etcd user and adds the auth token to every request.
//!
//! A [`Session`] is one user on one cluster; a [`Wire`] is a connection to one member that uses the
//! session. The first request that needs a token logs in over its own connection. The login runs in
//! a task of its own, because the server's password hash can take longer than the request's
//! timeout.
//!
//! # Invariant
//! If a user is configured, no request is sent without a token. etcd attributes a request without a
//! token to the user named in the client certificate, so after a failed login requests would run as
//! the wrong user. For the same reason requests carry a placeholder token while authentication is
//! off: once it is enabled, etcd refuses the placeholder, and the next request logs in.

mod authenticate;
mod origins;
#[cfg(test)]
mod tests;
mod wire;

use crate::{Failure, FailureKind};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

pub use origins::Origins;
pub use wire::Wire;

/// Pause after a refused login before the next attempt. Another attempt makes sense, because the
/// password may be changed on the server, but each one costs the server a password hash.
const REFUSED_LOGIN_PAUSE: Duration = Duration::from_secs(30);
/// A token that is refused sooner than this after the login is not renewed: a new one would be
/// refused as well.
const TOKEN_AGE_MIN: Duration = Duration::from_secs(1);
/// An invalid token, which etcd ignores while authentication is off and refuses once it is on.
const PLACEHOLDER: &str = "none";

/// An etcd user with its password.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// In clear text, as the Authenticate request requires it.
    pub password: String,
}

/// Omits the password, so that it never appears in logs.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User {{ name: {:?} }}", self.name)
    }
}

/// The state of the login.
#[derive(Clone, Default)]
enum Login {
    /// No user is configured: requests carry no token.
    #[default]
    Anonymous,
    /// The next request logs in.
    Wanted,
    /// Requests carry this token.
    Token { value: HeaderValue, since: Instant },
    /// The cluster refused the user's name or password.
    Refused { why: String, since: Instant },
}

/// One user on one cluster, shared by the connections to all members.
#[derive(Default)]
pub struct Session {
    user: RwLock<Option<User>>,
    login: watch::Sender<Login>,
    origins: RwLock<Origins>,
    /// Whether a member has accepted a certificate that was discovered.
    has_had_response: std::sync::atomic::AtomicBool,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session {{ user: {:?} }}", self.user.read())
    }
}

impl Session {
    /// A session of this user. Without one, requests run as the user of the client certificate.
    pub fn new(user: Option<User>) -> Arc<Self> {
        let login = if user.is_some() { Login::Wanted } else { Login::Anonymous };
        Arc::new(Self {
            user: RwLock::new(user),
            login: watch::Sender::new(login),
            origins: RwLock::default(),
            has_had_response: false.into(),
        })
    }

    /// A session with a fixed token, which is never renewed.
    pub fn with_token(value: HeaderValue) -> Arc<Self> {
        let login = Login::Token { value, since: Instant::now() };
        Arc::new(Self {
            user: RwLock::default(),
            login: watch::Sender::new(login),
            origins: RwLock::default(),
            has_had_response: false.into(),
        })
    }

    /// A session with the present token, which never logs in.
    pub(crate) fn without_password(&self) -> Arc<Self> {
        match &*self.login.borrow() {
            Login::Token { value, .. } => Self::with_token(value.clone()),
            _ => Self::new(None),
        }
    }

    /// Discards a token that was refused, as soon as it is old enough for that.
    async fn renew(&self, token: &HeaderValue) {
        let since = match &*self.login.borrow() {
            Login::Token { value, since } if value == token && value != PLACEHOLDER => Some(*since),
            _ => None,
        };
        if let Some(since) = since {
            tokio::time::sleep_until(since + TOKEN_AGE_MIN).await;
        }
        self.discard(token);
    }

    /// Whether requests carry a token or will log in: a user is configured and was not refused.
    pub fn has_login(&self) -> bool {
        matches!(&*self.login.borrow(), Login::Token { .. } | Login::Wanted)
    }

    /// Whether the next request has to log in first.
    pub(crate) fn awaits_login(&self) -> bool {
        matches!(&*self.login.borrow(), Login::Wanted)
    }

    /// The configured user; `None` for a fixed token.
    pub fn user_name(&self) -> Option<String> {
        self.user.read().as_ref().map(|user| user.name.clone())
    }

    pub fn user(&self) -> Option<User> {
        self.user.read().clone()
    }

    pub fn origins(&self) -> Origins {
        self.origins.read().clone()
    }

    pub fn set_origins(&self, origins: Origins) {
        *self.origins.write() = origins;
    }

    /// Switches all connections of this session to another user.
    pub fn become_user(&self, user: User) {
        *self.user.write() = Some(user);
        self.origins.write().password = None;
        self.login.send_replace(Login::Wanted);
    }

    /// Makes all further requests without a token: for servers that refuse every token while
    /// authentication is off.
    pub fn forget_user(&self) {
        *self.user.write() = None;
        self.login.send_replace(Login::Anonymous);
    }

    /// Makes the next request log in. A token names a raft index, and etcd holds a request until
    /// it has applied that: another cluster may never refuse it.
    pub fn forget_token(&self) {
        if self.user.read().is_some() {
            self.login.send_replace(Login::Wanted);
        }
    }

    /// Called when a server refused `token`: the next request logs in, unless the token has been
    /// replaced already.
    fn discard(&self, token: &HeaderValue) {
        if self.user.read().is_none() {
            return;
        }
        self.login.send_if_modified(|login| {
            let stale = matches!(login, Login::Token { value, since }
                if value == token && (value == PLACEHOLDER || since.elapsed() >= TOKEN_AGE_MIN));
            if stale {
                *login = Login::Wanted;
            }
            stale
        });
    }

    /// The token for the next request, if any; the outer `None` means that a login is needed first.
    fn current_token(&self) -> Option<Result<Option<HeaderValue>, Status>> {
        match &*self.login.borrow() {
            Login::Anonymous => Some(Ok(None)),
            Login::Token { value, .. } => Some(Ok(Some(value.clone()))),
            Login::Refused { why, since } if since.elapsed() < REFUSED_LOGIN_PAUSE => {
                let failure = Failure::new(FailureKind::Login, format!("login refused: {why}"));
                Some(Err(self.origins.read().explain(failure).into()))
            }
            Login::Refused { .. } | Login::Wanted => None,
        }
    }
}
