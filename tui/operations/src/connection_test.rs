//! Tests a connection step by step: resolve, TCP, TLS, gRPC, login, read.
//!
//! The first step that fails is named, with what to do about it. Each endpoint is tested on its own,
//! because a mistake may concern only one of them.

use client::failure::suggest_https;
use client::rights::readable;
use client::{Credentials, Failure, FailureKind, Pool, Session, Wire};
use futures::future::join_all;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{RangeRequest, StatusRequest};
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// The steps of a connection, in their order.
pub const TEST_STEPS: [&str; 6] = ["resolve", "TCP", "TLS", "gRPC", "login", "read"];

/// How far a connection to one endpoint comes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionTest {
    pub endpoint: String,
    /// The number of steps that succeeded, of [`TEST_STEPS`].
    pub passed: usize,
    /// Why the next step failed and what to do about it, or what the user may read.
    pub text: String,
    /// Whether the next step did not fail, but waits for a password.
    pub waits: bool,
}

impl ConnectionTest {
    /// The steps, each with a mark: `✓` succeeded, `✗` failed, `·` not made.
    pub fn steps(&self) -> Vec<(char, &'static str)> {
        let plain = ["http://", "unix://"].iter().any(|scheme| self.endpoint.starts_with(scheme));
        let mark = |(at, step): (usize, &&'static str)| match at {
            _ if plain && *step == "TLS" => ('·', *step),
            at if at < self.passed => ('✓', *step),
            at if at == self.passed && !self.waits => ('✗', *step),
            _ => ('·', *step),
        };
        TEST_STEPS.iter().enumerate().map(mark).collect()
    }

    /// The step that failed or waits.
    pub fn failed(&self) -> Option<&'static str> {
        TEST_STEPS.get(self.passed).copied()
    }
}

/// A failed step: its number in [`TEST_STEPS`], and why.
type Failed = (usize, String);

const RESOLVE: usize = 0;
const TCP: usize = 1;
const TLS: usize = 2;
const GRPC: usize = 3;
const LOGIN: usize = 4;
const READ: usize = 5;

/// Tests the connection to every endpoint.
pub async fn test_connection(
    endpoints: Vec<String>,
    credentials: Credentials,
) -> Vec<ConnectionTest> {
    let tests = endpoints.into_iter().map(|endpoint| {
        let credentials = credentials.clone();
        async move {
            let later = credentials.user_without_password.clone();
            let outcome = test(&endpoint, credentials).await;
            let (passed, text) = match outcome {
                Ok(text) => (TEST_STEPS.len(), text),
                Err(failed) => failed,
            };
            match later.filter(|_| passed >= LOGIN) {
                Some(user) => {
                    let text = format!("the password of {user} is asked for when it is opened");
                    ConnectionTest { endpoint, passed: LOGIN, text, waits: true }
                }
                None => ConnectionTest { endpoint, passed, text, waits: false },
            }
        }
    });
    join_all(tests).await
}

async fn test(endpoint: &str, credentials: Credentials) -> Result<String, Failed> {
    let user = credentials.user_name();
    // The first steps need no user.
    let anonymous = Credentials { session: Session::new(None), ..credentials.clone() };
    let (pool, anonymous) = wire(endpoint, anonymous)?;
    connect(&pool, endpoint, anonymous).await?;
    let (pool, wire) = wire(endpoint, credentials)?;
    if let Err(status) = wire.ready().await {
        let user = user.unwrap_or_default();
        let why = Failure::from(&status);
        let advice = if why.kind.is_temporary() {
            "a login needs a quorum"
        } else {
            "check the name and password"
        };
        return Err((LOGIN, format!("{user} cannot log in: {why}; {advice}")));
    }
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        limit: 1,
        keys_only: true,
        ..RangeRequest::default()
    };
    match pool.within(ANSWER_WITHIN, KvClient::new(wire).range(request)).await {
        Ok(_) => Ok("all keys can be read".to_owned()),
        Err(failure) => read_in_part(&pool, failure, user.as_deref()).await,
    }
}

fn wire(endpoint: &str, credentials: Credentials) -> Result<(Pool, Wire), Failed> {
    let pool = Pool::new(credentials);
    pool.set_endpoints(&[endpoint.to_owned()]);
    let wire = pool.channel(endpoint).map_err(|failure| (RESOLVE, failure.text))?;
    Ok((pool, wire))
}

/// Opens the connection and sends a first request.
async fn connect(pool: &Pool, endpoint: &str, wire: Wire) -> Result<(), Failed> {
    let mut client = MaintenanceClient::new(wire);
    let Err(mut failure) = pool.within(ANSWER_WITHIN, client.status(StatusRequest {})).await else {
        return Ok(());
    };
    let step = match failure.kind {
        FailureKind::Address => RESOLVE,
        FailureKind::Refused => TCP,
        FailureKind::Tls | FailureKind::LateHandshake => TLS,
        // The member has answered.
        kind if kind.is_about_rights() => return Ok(()),
        FailureKind::Timeout => {
            return Err((GRPC, "no response; is the member overloaded or suspended?".into()));
        }
        _ => GRPC,
    };
    suggest_https(&mut failure, endpoint);
    Err((step, failure.text))
}

/// What the user may read, after not all keys could be.
async fn read_in_part(pool: &Pool, failure: Failure, user: Option<&str>) -> Result<String, Failed> {
    match (failure.kind, user) {
        (FailureKind::Anonymous, _) => {
            Err((LOGIN, "authentication is on: the connection needs a user".to_owned()))
        }
        (FailureKind::Denied, Some(user)) => match readable(pool).await {
            Some(ranges) if !ranges.is_empty() => {
                let ranges: Vec<String> = ranges.iter().map(ToString::to_string).collect();
                Ok(format!("{user} may read {}", ranges.join(", ")))
            }
            _ => Err((
                READ,
                format!(
                    "{user} may read no key: grant a role that permits it, with `etcdctl user \
                     grant-role {user} ROLE`"
                ),
            )),
        },
        (FailureKind::Timeout | FailureKind::NoLeader, _) => {
            Err((READ, format!("{}: the cluster seems to have no quorum", failure.text)))
        }
        _ => Err((READ, failure.text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_failing_step_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let closed = format!("http://{}", listener.local_addr().expect("an address"));
        drop(listener);
        let tests = test_connection(vec![closed, "http://x".into()], Credentials::default()).await;
        let failed: Vec<_> = tests.iter().map(ConnectionTest::failed).collect();
        // Without the program's own client, a refused connection is known from its text alone.
        assert_eq!(failed, [Some("TCP"), Some("resolve")], "{tests:?}");
        assert!(tests[1].text.contains("port"), "{tests:?}");
    }

    #[test]
    fn a_step_that_was_not_made_did_not_succeed() {
        let marks = |endpoint: &str, passed, waits| {
            let text = String::new();
            let test = ConnectionTest { endpoint: endpoint.into(), passed, text, waits };
            test.steps().into_iter().map(|(mark, _)| mark).collect::<String>()
        };
        assert_eq!(marks("https://a:1", 6, false), "✓✓✓✓✓✓");
        assert_eq!(marks("http://a:1", 6, false), "✓✓·✓✓✓", "there is no TLS");
        assert_eq!(marks("https://a:1", 2, false), "✓✓✗···");
        assert_eq!(marks("https://a:1", 4, true), "✓✓✓✓··", "the password is not known");
    }
}
