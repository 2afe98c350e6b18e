//! Limits the open calls of one HTTP/2 connection that began without a valid user while
//! authentication is on, so that strangers cannot fill the memory.
//!
//! A token is verified here only on a connection with many open calls: its handler verifies it in
//! any case. So a stranger has at most twice [`UNAUTHENTICATED_CALLS_MAX`] calls, and the logins.
//!
//! # Invariant
//! No other call keeps a client from logging in, or from learning that its token has expired.

use http::Request;
use tonic::Status;

use super::Service;
use super::credentials::Credentials;
use crate::util::tally::{Tally, TallyMark};

/// Calls that a client may have open on one connection without authentication.
const UNAUTHENTICATED_CALLS_MAX: usize = 100;
/// Logins beyond those calls: as many as may wait for the check of their password.
const LOGINS_MAX: usize = 256;
/// Calls that may be open on all connections together. An idle one takes about 4 kB.
const OPEN_CALLS_MAX: usize = 250_000;

/// The calls of a connection that have no user.
#[derive(Default)]
pub struct CallLimit {
    unauthenticated: Tally,
    logins: Tally,
}

impl CallLimit {
    /// Admits a call, given the open calls of its connection and of all connections. The call holds
    /// the mark until it ends. Connections with few calls are always served.
    pub async fn admit<B>(
        &self,
        service: &Service,
        (open, open_in_all): (usize, usize),
        request: &Request<B>,
    ) -> Result<Option<TallyMark>, Status> {
        let has_many = open > UNAUTHENTICATED_CALLS_MAX;
        let is_login = has_many && is_login(request.uri().path());
        if has_many && !is_login && open_in_all > OPEN_CALLS_MAX {
            return Err(Status::resource_exhausted("too many calls are open on this member"));
        }
        if !service.auth_enabled() {
            return Ok(None);
        }
        if is_login {
            return mark(&self.logins, LOGINS_MAX).map(Some).ok_or_else(too_many);
        }
        let credentials = Credentials::of(request.headers(), request.extensions());
        let refusal = match credentials {
            Credentials::Nothing => None,
            _ if !has_many => return Ok(None),
            // Boxed, to keep the future of the usual case small.
            _ => match Box::pin(service.identify(&credentials)).await {
                Ok(caller) if !caller.name.is_empty() => return Ok(None),
                outcome => outcome.err(),
            },
        };
        let mark = mark(&self.unauthenticated, UNAUTHENTICATED_CALLS_MAX);
        mark.map(Some).ok_or_else(|| refusal.unwrap_or_else(too_many))
    }
}

fn mark(calls: &Tally, most: usize) -> Option<TallyMark> {
    (calls.count() < most).then(|| calls.add())
}

/// Whether the path is that of `Authenticate`, in gRPC or in the JSON gateway.
fn is_login(path: &str) -> bool {
    matches!(
        path,
        "/etcdserverpb.Auth/Authenticate" | "/v3/auth/authenticate" | "/v3beta/auth/authenticate"
    )
}

fn too_many() -> Status {
    Status::resource_exhausted("too many calls are open on this connection without authentication")
}
