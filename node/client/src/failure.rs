//! Why a call failed: as a kind for programs, and as a sentence for the user.
//!
//! etcd tells its errors apart only by their text, and so do its own clients. That text is read here,
//! once, with the table [`OF_ETCD`]. Errors of connections are told apart by their types.

use net::go_tls_errors::{HandshakeFailure, handshake_failure};
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::io;
use std::time::Duration;
use tonic::{Code, Status};

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{text}")]
pub struct Failure {
    pub kind: FailureKind,
    /// For the user, with what to do about it.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The address is wrong.
    Address,
    /// The way to the member, by ssh or kubectl, is down. Nothing is known about the member.
    Route,
    /// No connection was opened.
    Refused,
    /// One side does not accept the TLS settings of the other.
    Tls,
    /// The port is open, and the TLS handshake gets no response. That says nothing about certificates.
    LateHandshake,
    /// The connection broke, or the member stopped.
    Broken,
    /// No answer in time.
    Timeout,
    /// Another server than etcd answers, or an etcd that does not have this method.
    NotEtcd,
    /// A member of another cluster answers.
    OtherCluster,
    NoLeader,
    LeaderChanged,
    /// Only the leader does that.
    NotLeader,
    /// The member has too much to do.
    Busy,
    /// Learners refuse most calls.
    Learner,
    Compacted,
    FutureRevision,
    /// The alarm NOSPACE is raised.
    NoSpace,
    /// The alarm CORRUPT is raised.
    Corrupt,
    /// More than `--max-txn-ops`.
    TooManyOperations,
    /// More than `--max-request-bytes`.
    RequestTooLarge,
    /// More than the client or a proxy accepts.
    AnswerTooLarge,
    NoSuchLease,
    /// The name or the password is wrong.
    Login,
    /// The token has expired, or is older than the last change of users and roles.
    TokenRefused,
    /// Authentication is on, and no user was given.
    Anonymous,
    AuthenticationOff,
    /// Permission denied.
    Denied,
    /// There is no such user or role.
    NoSuchName,
    NoSuchMember,
    PeerUrlTaken,
    /// A change of the members is refused, because a voter is not connected.
    Unhealthy,
    /// A change of the members is refused, because a member has never started.
    NotStarted,
    TooManyLearners,
    /// A learner is not promoted before it has the data.
    LearnerBehind,
    /// The member refuses for another reason.
    Server,
    /// An error of the member that does not say what became of the call.
    Unclear,
    /// This program refuses, or cannot use a file.
    Local,
}

impl FailureKind {
    /// Whether a call that failed this way may have been applied nevertheless.
    pub fn may_have_applied(self) -> bool {
        matches!(self, Self::Broken | Self::Timeout | Self::LeaderChanged | Self::Unclear)
    }

    /// Whether the same call may succeed a moment later.
    pub fn is_temporary(self) -> bool {
        self.is_about_connection()
            || matches!(
                self,
                Self::Route
                    | Self::LateHandshake
                    | Self::Timeout
                    | Self::NoLeader
                    | Self::LeaderChanged
                    | Self::Busy
            )
    }

    /// Whether the connection was not opened, or broke.
    pub fn is_about_connection(self) -> bool {
        matches!(self, Self::Refused | Self::Broken)
    }

    /// Whether the server answered and refused this user.
    pub fn is_about_rights(self) -> bool {
        matches!(self, Self::Login | Self::TokenRefused | Self::Anonymous | Self::Denied)
    }

    /// Whether a linearizable read that failed this way proves a quorum: etcd checks permissions
    /// after the ReadIndex round.
    pub fn proves_quorum(self) -> bool {
        matches!(self, Self::Anonymous | Self::Denied)
    }

    /// Whether the member accepts only smaller transactions.
    pub fn is_too_large(self) -> bool {
        matches!(self, Self::TooManyOperations | Self::RequestTooLarge | Self::AnswerTooLarge)
    }

    /// The kind of an error of etcd with this message.
    pub fn of_message(message: &str) -> Option<Self> {
        OF_ETCD.iter().find(|(part, _)| message.contains(part)).map(|(_, kind)| *kind)
    }

    /// What is said in place of etcd's own message.
    fn sentence(self) -> Option<&'static str> {
        Some(match self {
            Self::Compacted => "revision compacted",
            Self::NoSpace => {
                "the database is full (etcdserver: mvcc: database space exceeded): the command \
                 free-space reclaims space"
            }
            Self::Corrupt => {
                "the data of a member differs (etcdserver: corrupt cluster): replace the member \
                 that has the alarm CORRUPT"
            }
            Self::NoLeader => "the cluster has no leader",
            Self::Timeout => "the cluster did not respond in time",
            Self::Denied => "this user may not do that (etcdserver: permission denied)",
            Self::Anonymous => "authentication is on: give a user with --user NAME:PASSWORD",
            _ => return None,
        })
    }
}

/// The parts of messages by which the errors of etcd and of gRPC are known.
const OF_ETCD: &[(&str, FailureKind)] = &[
    ("etcdserver: no leader", FailureKind::NoLeader),
    ("etcdserver: leader changed", FailureKind::LeaderChanged),
    ("etcdserver: not leader", FailureKind::NotLeader),
    ("request timed out", FailureKind::Timeout),
    ("context deadline exceeded", FailureKind::Timeout),
    ("server stopped", FailureKind::Broken),
    ("etcdserver: too many requests", FailureKind::Busy),
    ("this member is installing a snapshot", FailureKind::Busy),
    ("rpc not supported for learner", FailureKind::Learner),
    ("required revision has been compacted", FailureKind::Compacted),
    ("required revision is a future revision", FailureKind::FutureRevision),
    ("database space exceeded", FailureKind::NoSpace),
    ("etcdserver: corrupt cluster", FailureKind::Corrupt),
    ("too many operations in txn request", FailureKind::TooManyOperations),
    ("request is too large", FailureKind::RequestTooLarge),
    ("received message larger than max", FailureKind::RequestTooLarge),
    ("trying to send message larger than max", FailureKind::AnswerTooLarge),
    ("message length too large", FailureKind::AnswerTooLarge),
    ("requested lease not found", FailureKind::NoSuchLease),
    ("authentication failed", FailureKind::Login),
    ("invalid auth token", FailureKind::TokenRefused),
    ("revision of auth store is old", FailureKind::TokenRefused),
    ("user name is empty", FailureKind::Anonymous),
    ("authentication is not enabled", FailureKind::AuthenticationOff),
    ("permission denied", FailureKind::Denied),
    ("name not found", FailureKind::NoSuchName),
    ("member not found", FailureKind::NoSuchMember),
    ("Peer URLs already exists", FailureKind::PeerUrlTaken),
    ("unhealthy cluster", FailureKind::Unhealthy),
    ("not enough started members", FailureKind::NotStarted),
    ("too many learner members", FailureKind::TooManyLearners),
    ("in sync with leader", FailureKind::LearnerBehind),
];

impl Failure {
    pub fn new(kind: FailureKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into() }
    }

    /// Like `from`, but an error of the member keeps its own words. Drills quote them.
    pub fn verbatim(status: Status) -> Self {
        let failure = Self::from(&status);
        let is_replaced = failure.kind.sentence() == Some(&failure.text);
        if is_replaced { Self::new(failure.kind, status.message()) } else { failure }
    }

    /// The failure of a read at the `revision` that the user chose; 0 stands for the present one.
    pub fn of_read_at(self, revision: i64) -> Self {
        let text = match (self.kind, revision) {
            (FailureKind::Compacted, 0) => {
                "the history was compacted while the keys were read: try again".to_owned()
            }
            (FailureKind::Compacted, _) => {
                format!("revision {revision} is compacted: choose a later one, or a snapshot")
            }
            (FailureKind::FutureRevision, 1..) => {
                format!("revision {revision} does not exist yet: choose an earlier one")
            }
            _ => return self,
        };
        Self { text, ..self }
    }

    /// A refusal of this program, or a mistake in a file.
    pub fn local(text: impl Into<String>) -> Self {
        Self::new(FailureKind::Local, text)
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.text
    }
}

/// The failure stays among the sources of the status, and comes back unchanged.
impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let code = match failure.kind {
            FailureKind::Login => Code::Unauthenticated,
            FailureKind::Timeout => Code::DeadlineExceeded,
            _ => Code::Unavailable,
        };
        let mut status = Self::new(code, failure.text.clone());
        status.set_source(std::sync::Arc::new(failure));
        status
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::from(&status)
    }
}

impl From<&Status> for Failure {
    fn from(status: &Status) -> Self {
        if let Some(failure) = sources(status).find_map(of_source) {
            return failure;
        }
        let message = status.message();
        if let Some(kind) = FailureKind::of_message(message) {
            return Self::new(kind, kind.sentence().unwrap_or(message));
        }
        match status.code() {
            // An error that the server sent has no source.
            _ if status.source().is_some() => Self::new(FailureKind::Broken, "connection closed"),
            Code::DeadlineExceeded | Code::Cancelled => {
                Self::new(FailureKind::Timeout, "no response in time")
            }
            Code::Unimplemented => Self::new(
                FailureKind::NotEtcd,
                "something responds there, but not as an etcd v3 server",
            ),
            // Also from a proxy that cannot reach a member.
            Code::Unavailable if message.is_empty() => {
                Self::new(FailureKind::Broken, "cannot be reached")
            }
            Code::Unavailable => Self::new(FailureKind::Broken, message),
            Code::Unknown | Code::Internal | Code::Aborted | Code::DataLoss => {
                Self::new(FailureKind::Unclear, message)
            }
            _ => Self::new(FailureKind::Server, message),
        }
    }
}

/// A connection that was not opened. It is among the sources of the call's status.
#[derive(Debug, thiserror::Error)]
#[error("{failure}")]
pub(crate) struct DialFailure {
    pub failure: Failure,
    pub source: Option<io::Error>,
}

fn sources(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |error| (*error).source())
}

/// The failure that an error below gRPC stands for, if its type says so.
fn of_source(error: &(dyn Error + 'static)) -> Option<Failure> {
    if let Some(failure) = error.downcast_ref::<Failure>() {
        return Some(failure.clone());
    }
    if let Some(dialled) = error.downcast_ref::<DialFailure>() {
        return Some(dialled.failure.clone());
    }
    let http2 = error.downcast_ref::<h2::Error>();
    if let Some(error) = error.downcast_ref().or_else(|| http2?.get_io()) {
        return of_io(error);
    }
    let is_foreign = http2?.is_library()
        && matches!(http2?.reason()?, h2::Reason::FRAME_SIZE_ERROR | h2::Reason::PROTOCOL_ERROR);
    let text = "something responds there, but not over gRPC; is it https, or a peer URL?";
    is_foreign.then(|| Failure::new(FailureKind::NotEtcd, text))
}

fn of_io(error: &io::Error) -> Option<Failure> {
    // With TLS 1.3 a member checks the client's certificate after the handshake. The HTTP/2 library
    // passes on only the kind of that error, which nothing else on a connection has.
    if handshake_failure(error) == Some(HandshakeFailure::Refused)
        || error.kind() == io::ErrorKind::InvalidData
    {
        let text = "TLS: the member refused this client; does it require --cert and --key?";
        return Some(Failure::new(FailureKind::Tls, text));
    }
    Some(match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            Failure::new(FailureKind::Refused, "connection refused")
        }
        io::ErrorKind::ConnectionReset => Failure::new(FailureKind::Broken, "connection reset"),
        _ => return None,
    })
}

/// Adds the likely reason why a first connection was closed: etcd with TLS closes those without it.
pub fn suggest_https(failure: &mut Failure, endpoint: &str) {
    if endpoint.starts_with("http://") && failure.kind == FailureKind::Broken {
        failure.text += "; does the member use https, or is this a peer URL?";
    }
}

/// Runs a call with a deadline.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Failure> {
    match tokio::time::timeout(limit, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_) => Err(late(limit)),
    }
}

pub(crate) fn late(limit: Duration) -> Failure {
    Failure::new(FailureKind::Timeout, format!("no response within {:.1} s", limit.as_secs_f32()))
}

/// Runs several calls, or a read of a stream, with one deadline.
pub async fn in_time<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Err(Failure::new(FailureKind::Timeout, format!("no response within {limit:?}")));
    tokio::time::timeout(limit, work).await.unwrap_or_else(late)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(code: Code, text: &str) -> FailureKind {
        Failure::from(Status::new(code, text)).kind
    }

    #[test]
    fn a_failure_survives_the_way_through_grpc() {
        let failure = Failure::new(FailureKind::Tls, "step: do this");
        assert_eq!(Failure::from(Status::from(failure.clone())), failure);
        let source = Some(io::Error::from(io::ErrorKind::ConnectionRefused));
        let dialled = DialFailure { failure: failure.clone(), source };
        assert_eq!(Failure::from(Status::from_error(Box::new(dialled))), failure);
    }

    #[test]
    fn etcds_own_errors_keep_their_meaning() {
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!(kind(Code::OutOfRange, compacted), FailureKind::Compacted);
        assert_eq!(kind(Code::Unimplemented, ""), FailureKind::NotEtcd);
        let anonymous = "etcdserver: user name is empty";
        assert_eq!(kind(Code::InvalidArgument, anonymous), FailureKind::Anonymous);
        let other = Failure::from(Status::invalid_argument("etcdserver: key is not provided"));
        assert_eq!(other, Failure::new(FailureKind::Server, "etcdserver: key is not provided"));
    }

    #[test]
    fn an_alarm_names_the_next_step_except_in_a_quote() {
        for (message, command) in [
            ("etcdserver: mvcc: database space exceeded", "free-space"),
            ("etcdserver: corrupt cluster", "replace"),
        ] {
            let text = Failure::from(Status::unknown(message)).text;
            assert!(text.contains(message) && text.contains(command), "{text}");
            assert_eq!(Failure::verbatim(Status::unknown(message)).text, message);
        }
    }

    #[test]
    fn only_a_clear_refusal_says_that_nothing_was_applied() {
        for open in ["server stopped", "leader changed", "request timed out", "a new error"] {
            for code in [Code::Unavailable, Code::Unknown] {
                assert!(kind(code, &format!("etcdserver: {open}")).may_have_applied(), "{open}");
            }
        }
        for refusal in ["no leader", "too many requests", "rpc not supported for learner"] {
            let kind = kind(Code::Unavailable, &format!("etcdserver: {refusal}"));
            assert!(!kind.may_have_applied(), "{refusal}");
        }
    }
}
