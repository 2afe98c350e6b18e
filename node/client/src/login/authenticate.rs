//! Logs in to one member with the Authenticate RPC.

use crate::{Failure, FailureKind};
use std::time::Duration;

use http::HeaderValue;
use proto::etcdserverpb::AuthenticateRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{Login, PLACEHOLDER, User};

/// Timeout of a login: the server hashes the password and needs a quorum.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Authenticates the user; a wrong name or password yields [`Login::Refused`].
///
/// # Errors
/// If this member could not check the password. Another member may be able to.
pub async fn log_in(channel: Channel, user: User) -> Result<Login, Status> {
    let request = AuthenticateRequest { name: user.name, password: user.password };
    let answer = timeout(LOGIN_TIMEOUT, AuthClient::new(channel).authenticate(request)).await;
    let answer =
        answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response to a login")));
    let token = match answer {
        Ok(answer) => answer.into_inner().token,
        Err(status) if Failure::from(&status).kind == FailureKind::AuthenticationOff => {
            PLACEHOLDER.to_owned()
        }
        Err(status) if is_temporary(&status) => return Err(status),
        Err(status) => return Ok(refused(status.message())),
    };
    Ok(match HeaderValue::from_str(&token) {
        Ok(value) if !value.is_empty() => Login::Token { value, since: Instant::now() },
        _ => refused("the server gave a token that cannot be sent"),
    })
}

fn refused(why: &str) -> Login {
    Login::Refused { why: why.to_owned(), since: Instant::now() }
}

/// Whether the connection, the quorum or a learner failed, rather than the user's credentials.
fn is_temporary(status: &Status) -> bool {
    Failure::from(status).kind == FailureKind::Learner
        || matches!(
            status.code(),
            Code::Unavailable
                | Code::DeadlineExceeded
                | Code::Cancelled
                | Code::Unknown
                | Code::Internal
                | Code::ResourceExhausted
                | Code::Unimplemented
        )
}
