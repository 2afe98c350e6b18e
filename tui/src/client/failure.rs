//! Describes gRPC and transport errors for the user.

use super::credentials::{DialError, DialStep};
use crate::messages::msg::{Failure, FailureKind};
use std::error::Error;
use std::time::Duration;
use tonic::{Code, Status};

const RESET: &str = "connection reset";
const CLOSED: &str = "connection closed";

/// Adds the likely reason why a first connection was closed: etcd with TLS closes those without it.
pub fn suggest_https(failure: &mut Failure, endpoint: &str) {
    if endpoint.starts_with("http://") && [RESET, CLOSED].contains(&failure.text.as_str()) {
        failure.text += "; does the member use https?";
    }
}

/// The kind and the description of a failed call.
pub fn from_status(status: &Status) -> Failure {
    if let Some(error) = dial_error(status) {
        let kind = match error.step {
            DialStep::Connect => FailureKind::Refused,
            DialStep::Name | DialStep::Tls => FailureKind::Address,
        };
        return Failure::new(kind, error.text.clone());
    }
    let message = status.message();
    let chain = error_chain(status);
    let has = |text: &str| message.contains(text) || chain.contains(text);
    let known = [
        ("Connection refused", FailureKind::Refused, "connection refused"),
        ("Connection reset", FailureKind::Refused, RESET),
        ("connection closed", FailureKind::Refused, CLOSED),
        ("broken pipe", FailureKind::Refused, CLOSED),
        ("required revision has been compacted", FailureKind::Compacted, "revision compacted"),
        ("etcdserver: no leader", FailureKind::NoLeader, "the cluster has no leader"),
        ("request timed out", FailureKind::Timeout, "the cluster did not answer in time"),
        (
            "permission denied",
            FailureKind::Denied,
            "this user may not do that (etcdserver: permission denied)",
        ),
        // With TLS 1.3 a member checks the client's certificate after the handshake.
        (
            "received fatal alert",
            FailureKind::Address,
            "TLS: the member refused this client; does it require --cert and --key?",
        ),
        ("No route to host", FailureKind::Refused, "no route to host"),
        ("Network is unreachable", FailureKind::Refused, "the network is unreachable"),
    ];
    if let Some(failure) = authentication_failure(message) {
        return failure;
    }
    if let Some((_, kind, text)) = known.into_iter().find(|(pattern, ..)| has(pattern)) {
        return Failure::new(kind, text);
    }
    let foreign =
        ["frame with invalid size", "invalid HTTP version", "http2 error", "protocol error"];
    match status.code() {
        Code::DeadlineExceeded | Code::Cancelled if !has("http2") => {
            Failure::new(FailureKind::Timeout, "no answer in time")
        }
        Code::Unimplemented => Failure::new(
            FailureKind::NotEtcd,
            "something answers there, but not as an etcd v3 server",
        ),
        _ if foreign.iter().any(|pattern| has(pattern)) => Failure::new(
            FailureKind::NotEtcd,
            "something answers there, but not over gRPC; is it https, or a peer URL?",
        ),
        // Without a known cause. A stream that breaks has the code `Unknown`.
        Code::Unavailable | Code::Unknown
            if message.is_empty() || message.contains("transport") =>
        {
            Failure::new(FailureKind::Refused, "cannot be reached")
        }
        _ => Failure::new(FailureKind::Server, message.to_owned()),
    }
}

/// The error of a connection that could not be opened.
pub fn dial_error(status: &Status) -> Option<&DialError> {
    let mut source: Option<&dyn Error> = status.source();
    while let Some(error) = source {
        if let Some(found) = error.downcast_ref::<DialError>() {
            return Some(found);
        }
        source = error.source();
    }
    None
}

/// A failure of authentication.
fn authentication_failure(message: &str) -> Option<Failure> {
    let known = [
        ("login refused: ", FailureKind::Login, message),
        (
            "user name is empty",
            FailureKind::Anonymous,
            "authentication is on: log in (5, then L), or start again with --user NAME:PASSWORD",
        ),
        ("invalid auth token", FailureKind::Login, "logging in again"),
        ("revision of auth store is old", FailureKind::Login, "logging in again"),
    ];
    let found = known.into_iter().find(|(pattern, ..)| message.contains(pattern));
    found.map(|(_, kind, text)| Failure::new(kind, text))
}

fn error_chain(status: &Status) -> String {
    let mut text = String::new();
    let mut source: Option<&dyn Error> = status.source();
    while let Some(error) = source {
        text.push_str(&error.to_string());
        text.push_str(": ");
        source = error.source();
    }
    text
}

/// Runs a call with a deadline.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(from_status(&status)),
        Err(_) => {
            let text = format!("no answer within {:.1} s", limit.as_secs_f32());
            Err(Failure::new(FailureKind::Timeout, text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_was_not_opened_says_at_which_step() {
        for (step, kind) in [
            (DialStep::Name, FailureKind::Address),
            (DialStep::Connect, FailureKind::Refused),
            (DialStep::Tls, FailureKind::Address),
        ] {
            let source = std::io::Error::other("cause");
            let error = DialError { step, text: "step: do this".into(), source };
            let failure = from_status(&Status::from_error(Box::new(error)));
            assert_eq!(failure, Failure::new(kind, "step: do this"));
        }
    }

    #[test]
    fn etcds_own_errors_keep_their_meaning() {
        let kind = |code, text: &str| from_status(&Status::new(code, text)).kind;
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!(kind(Code::OutOfRange, compacted), FailureKind::Compacted);
        assert_eq!(kind(Code::Unavailable, "etcdserver: no leader"), FailureKind::NoLeader);
        let timeout = "etcdserver: request timed out";
        assert_eq!(kind(Code::Unavailable, timeout), FailureKind::Timeout);
        assert_eq!(kind(Code::Unimplemented, ""), FailureKind::NotEtcd);
        assert_eq!(kind(Code::Unknown, "transport error"), FailureKind::Refused);
        assert_eq!(
            kind(Code::PermissionDenied, "etcdserver: permission denied"),
            FailureKind::Denied
        );
        let anonymous = "etcdserver: user name is empty";
        assert_eq!(kind(Code::InvalidArgument, anonymous), FailureKind::Anonymous);
        let refused = "login refused: etcdserver: authentication failed";
        assert_eq!(from_status(&Status::unauthenticated(refused)).text, refused);
        let other = from_status(&Status::new(Code::ResourceExhausted, "mvcc: no space"));
        assert_eq!((other.kind, other.text.as_str()), (FailureKind::Server, "mvcc: no space"));
    }
}
