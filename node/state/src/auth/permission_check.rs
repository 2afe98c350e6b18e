//! Checks whether a caller has the permissions for a request, nested transactions included.
//!
//! The check runs when a request arrives, so that a forbidden one costs no consensus round, and
//! again when it is applied, so that changes in between take effect. Checks that depend on the
//! state (the keys of a lease) use the state at that moment.
//!
//! | request | permission |
//! |---|---|
//! | range, compare | read |
//! | put | write; with `prev_kv` also read; with a lease, write on all keys of the lease |
//! | delete range | write; with `prev_kv` also read |
//! | transaction | those of all operations in both branches |
//! | lease revoke, keep alive | write on all keys of the lease |
//! | time to live with keys, list of leases | read on all keys of the lease, of all leases |

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

use super::{Access, Auth, AuthError, Caller, Span};
use crate::lease::Leases;
use crate::mvcc::KeyRange;
use crate::mvcc::MAX_TXN_DEPTH;

/// A caller, and the state against which its requests are checked.
#[derive(Clone, Copy)]
pub struct PermissionCheck<'a> {
    pub auth: &'a Auth,
    pub leases: &'a Leases,
    pub caller: &'a Caller,
}

type CheckResult = Result<(), AuthError>;

impl PermissionCheck<'_> {
    fn keys(&self, key: &bytes::Bytes, range_end: &bytes::Bytes, access: Access) -> CheckResult {
        if !self.auth.enabled() {
            return Ok(());
        }
        let span = Span::of(&KeyRange::new(key, range_end));
        self.auth.may(self.caller, span.as_ref(), access)
    }

    fn lease(&self, id: i64, access: Access) -> CheckResult {
        if !self.auth.enabled() || self.auth.is_admin(self.caller).is_ok() {
            return Ok(());
        }
        self.auth.is_authenticated(self.caller)?;
        let keys = || self.leases.keys(id).into_iter().flatten();
        // Usually one permission covers them all, and a lease can have many.
        if let Some((first, last)) = keys().next().zip(keys().next_back())
            && self.auth.may(self.caller, Span::through(first, last).as_ref(), access).is_ok()
        {
            return Ok(());
        }
        for key in keys() {
            self.auth.may(self.caller, Span::key(key).as_ref(), access)?;
        }
        Ok(())
    }

    pub fn range(&self, request: &RangeRequest) -> CheckResult {
        self.keys(&request.key, &request.range_end, Access::Read)
    }

    pub fn put(&self, request: &PutRequest) -> CheckResult {
        let single = bytes::Bytes::new();
        self.keys(&request.key, &single, Access::Write)?;
        if request.lease != 0 {
            // Otherwise a user could attach a key to another user's lease, who could then no longer
            // revoke it.
            self.lease(request.lease, Access::Write)?;
        }
        if request.prev_kv {
            self.keys(&request.key, &single, Access::Read)?;
        }
        Ok(())
    }

    pub fn delete_range(&self, request: &DeleteRangeRequest) -> CheckResult {
        self.keys(&request.key, &request.range_end, Access::Write)?;
        if request.prev_kv {
            self.keys(&request.key, &request.range_end, Access::Read)?;
        }
        Ok(())
    }

    pub fn txn(&self, request: &TxnRequest) -> CheckResult {
        if !self.auth.enabled() {
            return Ok(());
        }
        // An empty transaction contains no keys to check, but still needs an authenticated user.
        self.auth.is_authenticated(self.caller)?;
        self.nested(request, 1)
    }

    fn nested(&self, request: &TxnRequest, depth: usize) -> CheckResult {
        if depth > MAX_TXN_DEPTH {
            return Err(AuthError::PermissionDenied);
        }
        for compare in &request.compare {
            self.keys(&compare.key, &compare.range_end, Access::Read)?;
        }
        let mut ops = request.success.iter().chain(&request.failure);
        ops.try_for_each(|op| self.op(op, depth))
    }

    fn op(&self, op: &RequestOp, depth: usize) -> CheckResult {
        match &op.request {
            Some(Request::RequestRange(request)) => self.range(request),
            Some(Request::RequestPut(request)) => self.put(request),
            Some(Request::RequestDeleteRange(request)) => self.delete_range(request),
            Some(Request::RequestTxn(request)) => self.nested(request, depth + 1),
            None => Ok(()),
        }
    }

    pub fn watch(&self, span: Option<&Span>) -> CheckResult {
        self.auth.may(self.caller, span, Access::Read)
    }

    /// Needs write permission, because revoking deletes the lease's keys.
    pub fn lease_revoke(&self, id: i64) -> CheckResult {
        self.lease(id, Access::Write)
    }

    /// Needs write permission, because a renewal keeps the lease's keys alive.
    pub fn lease_renew(&self, id: i64) -> CheckResult {
        self.lease(id, Access::Write)
    }

    pub fn lease_keys(&self, id: i64) -> CheckResult {
        self.lease(id, Access::Read)
    }

    pub fn all_leases(&self) -> CheckResult {
        if !self.auth.enabled() {
            return Ok(());
        }
        self.auth.is_authenticated(self.caller)?;
        self.leases.list().try_for_each(|id| self.lease_keys(id))
    }
}
