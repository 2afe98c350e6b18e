//! Where the credentials were found that the user has not given.
//!
//! Invariant: a refusal of such credentials keeps its kind, and says where they are from and how to give others.

use crate::{Failure, FailureKind};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origins {
    pub password: Option<String>,
    pub certificate: Option<String>,
}

impl Origins {
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        let remark = match (failure.kind, &self.password, &self.certificate) {
            (FailureKind::Login, Some(origin), _) => {
                format!("the password of root is from {origin}, and --user gives another login")
            }
            (FailureKind::Tls, _, Some(origin)) => {
                format!(
                    "the client certificate is from {origin}, and --cacert, --cert and --key give other files"
                )
            }
            (FailureKind::Broken, _, Some(origin)) => {
                format!(
                    "etcd also does that to a revoked certificate: this one is from {origin}, and --cert and --key give another"
                )
            }
            (FailureKind::Denied | FailureKind::Anonymous, _, Some(origin)) => {
                format!(
                    "the user is that of the certificate from {origin}, and --user or --cert and --key give another"
                )
            }
            _ => return failure,
        };
        Failure::new(failure.kind, format!("{failure} ({remark})"))
    }
}
