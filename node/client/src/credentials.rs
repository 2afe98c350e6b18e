//! How members are connected to, and as which user.

use crate::{Connector, Session};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Default)]
pub struct Credentials {
    pub connector: Connector,
    /// Timeout of a read or write of keys. Without it, each kind of request has its own.
    pub request_timeout: Option<Duration>,
    /// Whether the connection has a client certificate.
    pub with_certificate: bool,
    /// Whether the members' certificates are not verified.
    pub unverified: bool,
    /// The user of the requests.
    pub session: Arc<Session>,
    /// The user whose password is asked for when the cluster is opened.
    pub user_without_password: Option<String>,
    /// The user that the client certificate or the signed token stands for, if no other is given.
    pub implied_user: Option<String>,

    /// URLs with the pages `/metrics` of members that do not have them at their client URLs.
    pub metrics_urls: Vec<String>,
}

impl Credentials {
    /// The user of the requests.
    pub fn user_name(&self) -> Option<String> {
        self.session.user_name().or_else(|| self.implied_user.clone())
    }
}

/// The user that a signed token (JWT) names.
pub fn user_of_token(token: &str) -> Option<String> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    Some(claims.get("username")?.as_str()?.to_owned())
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { session, unverified, .. } = self;
        write!(f, "Credentials {{ session: {session:?}, unverified: {unverified} }}")
    }
}
