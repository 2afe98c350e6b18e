//! Client credentials: the auth token or client certificate of a request, and the user it stands
//! for.

use std::time::{Duration, UNIX_EPOCH};

use http::{Extensions, HeaderMap};
use tonic::{Request, Status};

use super::Service;
use super::request_extensions::{ClientCertificate, FromGateway, KnownCaller};
use crate::authn::TokenKind;
use crate::rpc_errors::to_status;
use crate::state::auth::{AuthError, Caller, ROOT, Tokens};

/// The credentials of a request. They have no `Debug`, so that tokens are not logged.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    Nothing,
    Token(String),
    Certificate(String),
    /// Authenticated already: another part of this member makes the request for its client.
    Known(Caller),
}

impl Credentials {
    /// Reads the token from the metadata `token` or `authorization`. Without a token the client
    /// certificate counts, unless the request came through the gateway.
    pub fn of(headers: &HeaderMap, extensions: &Extensions) -> Self {
        if let Some(KnownCaller(caller)) = extensions.get() {
            return Self::Known(caller.clone());
        }
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        if let Some(token) = text("token").or_else(|| text("authorization")) {
            let bearer = token.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("bearer "));
            let token = if bearer { token[7..].trim() } else { token.as_ref() };
            return Self::Token(token.to_owned());
        }
        match extensions.get::<ClientCertificate>() {
            Some(certificate) if extensions.get::<FromGateway>().is_none() => {
                Self::Certificate(certificate.common_name.clone())
            }
            _ => Self::Nothing,
        }
    }

    /// The credentials of a gRPC request.
    pub fn of_request<T>(request: &Request<T>) -> Self {
        Self::of(request.metadata().as_ref(), request.extensions())
    }
}

impl Service {
    /// Whether authentication is on.
    pub fn auth_enabled(&self) -> bool {
        self.member.state.read().auth.enabled()
    }

    /// The user of the request; the default value while authentication is off.
    pub async fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        if !self.auth_enabled() {
            return Ok(Caller::default());
        }
        self.identify(&Credentials::of_request(request)).await
    }

    /// The user of the request, who must be an administrator. For handlers that other parts of this
    /// member call without the permission check of [`super::gate`].
    pub async fn require_admin<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let caller = self.caller(request).await?;
        self.member.state.read().auth.is_admin(&caller).map_err(to_status)?;
        Ok(caller)
    }

    /// The user these credentials stand for at the current auth revision. Without credentials the
    /// user is empty, and the permission check refuses it; an invalid token is an error here.
    pub async fn identify(&self, credentials: &Credentials) -> Result<Caller, Status> {
        let revision = || self.member.state.read().auth.revision();
        let name = match credentials {
            _ if !self.auth_enabled() => return Ok(Caller::default()),
            Credentials::Nothing => return Ok(Caller::default()),
            Credentials::Known(caller) => return Ok(caller.clone()),
            Credentials::Certificate(name) => name.clone(),
            Credentials::Token(token) if self.member.login.is_owner(token) => ROOT.to_owned(),
            Credentials::Token(token) => match &self.member.login.tokens {
                TokenKind::Simple => self.owner_of(token).await?,
                TokenKind::Jwt(jwt) => {
                    let caller = jwt.read(token, since_1970());
                    let caller = caller.ok_or_else(|| to_status(AuthError::InvalidToken))?;
                    return self.check_revision(caller).await;
                }
            },
        };
        Ok(Caller { name, revision: revision() })
    }

    /// Refuses a signed token whose auth revision the cluster has not reached: it would remain
    /// valid after later changes of permissions. etcd refuses it for reads only. A member that
    /// lags behind the one that signed the token catches up first.
    async fn check_revision(&self, caller: Caller) -> Result<Caller, Status> {
        let is_later = || caller.revision > self.member.state.read().auth.revision();
        if is_later() {
            self.linearize().await?;
        }
        if is_later() { Err(to_status(AuthError::OldRevision)) } else { Ok(caller) }
    }

    /// The user of a simple token. A member that has not yet applied the login that issued the
    /// token waits until it has.
    async fn owner_of(&self, token: &str) -> Result<String, Status> {
        let invalid = || to_status(AuthError::InvalidToken);
        let (secret, index) = Tokens::parse(token).ok_or_else(invalid)?;
        let hash = Tokens::hash(secret);
        let find =
            || self.member.tokens.read().find(hash, index, self.member.now()).map(str::to_owned);
        if let Some(owner) = find() {
            return Ok(owner);
        }
        if index > self.handle.applied() {
            // A linearizable read applies every login that completed before this request. A token
            // with a later index was never issued.
            self.linearize().await?;
        }
        find().ok_or_else(invalid)
    }
}

/// The current time, as signed tokens state it.
pub fn since_1970() -> Duration {
    crate::util::wall_clock::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(headers: &[(&'static str, &str)], extensions: Extensions) -> Credentials {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, value.parse().unwrap());
        }
        Credentials::of(&map, &extensions)
    }

    fn token(text: &str) -> Credentials {
        Credentials::Token(text.into())
    }

    fn certificate() -> Extensions {
        let mut extensions = Extensions::new();
        extensions.insert(ClientCertificate { common_name: "alice".into() });
        extensions
    }

    #[test]
    fn tokens_are_read_from_both_headers_with_or_without_bearer() {
        assert!(seen(&[], Extensions::new()) == Credentials::Nothing);
        assert!(seen(&[("token", "a.1")], Extensions::new()) == token("a.1"));
        assert!(seen(&[("authorization", "a.1")], Extensions::new()) == token("a.1"));
        assert!(seen(&[("authorization", "Bearer a.1")], Extensions::new()) == token("a.1"));
        assert!(seen(&[("authorization", "bearer  a.1")], Extensions::new()) == token("a.1"));
        let both = [("authorization", "b.1"), ("token", "a.1")];
        assert!(seen(&both, Extensions::new()) == token("a.1"));
    }

    #[test]
    fn certificates_count_only_without_token_and_gateway() {
        assert!(seen(&[], certificate()) == Credentials::Certificate("alice".into()));
        assert!(seen(&[("token", "a.1")], certificate()) == token("a.1"));
        let mut through = certificate();
        through.insert(FromGateway);
        assert!(seen(&[], through) == Credentials::Nothing);
    }
}
