//! JWT auth tokens with the claims `username`, `revision` and `exp` (`--auth-token jwt`).
//!
//! Members store nothing about these tokens. Anyone with the private key can issue them, including
//! other programs, and a single token cannot be revoked. The auth revision in the token invalidates
//! it: after a change of users or roles, requests for keys with older tokens are refused.
//!
//! The crate `jsonwebtoken` (version 12) is not used: it has no ES512, and reads no SEC1 keys (`EC PRIVATE
//! KEY`, as `openssl ecparam` writes them). etcd takes both.
//!
//! # Invariant
//! A token is accepted only if it is signed with the configured method. The method in its header is
//! compared with that one, never used to choose the verification.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::keys::{Method, SigningKey, VerifyingKey};
use crate::state::auth::Caller;

/// Signs and verifies tokens.
pub struct Jwt {
    pub method: Method,
    /// `None` if this member only verifies tokens.
    pub signing: Option<SigningKey>,
    pub verifying: VerifyingKey,
    /// Lifetime of a token.
    pub ttl: Duration,
}

impl Jwt {
    /// Issues a token for the caller; `now` is the time since 1970. `None` without a private key.
    pub fn sign(&self, caller: &Caller, now: Duration) -> Option<String> {
        let key = self.signing.as_ref()?;
        let header = format!("{{\"alg\":\"{}\",\"typ\":\"JWT\"}}", self.method.name());
        let claims = json!({
            "exp": (now + self.ttl).as_secs(),
            "revision": caller.revision,
            "username": caller.name,
        });
        let mut token = URL_SAFE_NO_PAD.encode(header);
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(claims.to_string(), &mut token);
        let signature = key.sign(token.as_bytes())?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Some(token)
    }

    /// The user and auth revision in a token, if it is valid at `now`.
    pub fn read(&self, token: &str, now: Duration) -> Option<Caller> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header = json_part(header)?;
        if header.get("alg")?.as_str()? != self.method.name() {
            return None;
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        if !self.verifying.verify(signed.as_bytes(), &signature) {
            return None;
        }
        let claims = json_part(claims)?;
        let time = |name: &str| match claims.get(name) {
            None => Some(None),
            Some(value) => value.as_f64().map(Some),
        };
        let (ends, begins) = (time("exp")?, time("nbf")?);
        let now = now.as_secs_f64();
        if ends.is_some_and(|ends| now >= ends) || begins.is_some_and(|begins| now < begins) {
            return None;
        }
        let name = claims.get("username")?.as_str()?.to_owned();
        // JSON does not distinguish integers from floats, so both are accepted; negative numbers
        // count as zero.
        let revision = claims.get("revision")?;
        let revision = revision.as_u64().or_else(|| revision.as_f64().map(|number| number as u64));
        Some(Caller { name, revision: revision? })
    }
}

/// Decodes a part of the token, which must be a JSON object.
fn json_part(text: &str) -> Option<Value> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    serde_json::from_slice::<Value>(&bytes).ok().filter(Value::is_object)
}
