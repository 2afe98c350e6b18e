//! Transactions: evaluates the compares, chooses a branch and applies its operations at one
//! revision.
//!
//! Applying has two steps. *Planning* happens before the first write: it evaluates the compares and
//! refuses the transaction if any operation of the chosen branches could fail. Reads at an explicit
//! revision may fail on the disk and do not depend on the writes of the transaction, so planning
//! already executes them. *Running* the plan cannot fail, so a transaction is never partially
//! applied.
//!
//! # Invariant
//! All writes share one main revision. A read of the current revision sees the earlier writes of
//! its transaction; a compare, nested or not, sees none of them.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};

use super::range::{self, Query};
use super::write::{LeaseAttachments, WriteEffect, Writer, check_put, revision_header};
use super::{History, Kv, KvError, check, compare, overlap};

/// Applies a transaction.
pub fn txn(
    kv: &mut Kv,
    leases: &mut dyn LeaseAttachments,
    history: &dyn History,
    request: &TxnRequest,
) -> Result<WriteEffect<TxnResponse>, KvError> {
    overlap::check(request)?;
    let plan =
        Planner { kv, history, lease_exists: &|lease| leases.exists(lease) }.plan(request)?;
    let mut writer = Writer::new(kv, leases);
    let response = plan.run(&mut writer);
    Ok(WriteEffect { response, changes: writer.changes })
}

/// Answers a read-only transaction without a log entry. `None` if it could write, see
/// [`check::is_read_only`].
pub fn read_txn(
    kv: &Kv,
    history: &dyn History,
    request: &TxnRequest,
) -> Result<Option<TxnResponse>, KvError> {
    if !check::is_read_only(request) {
        return Ok(None);
    }
    kv.check_loaded()?;
    let plan = Planner { kv, history, lease_exists: &|_| false }.plan(request)?;
    let answer = |step| match step {
        PlannedOp::Answered(response) => Some(range_op(kv, response)),
        PlannedOp::Range(query) => Some(range_op(kv, range::present(kv, &query))),
        PlannedOp::Put(_) | PlannedOp::Delete(_) | PlannedOp::Txn(_) => None,
    };
    let responses = plan.steps.into_iter().filter_map(answer).collect();
    Ok(Some(TxnResponse { header: None, succeeded: plan.succeeded, responses }))
}

/// The validated operations of the chosen branch.
struct Plan<'r> {
    succeeded: bool,
    steps: Vec<PlannedOp<'r>>,
}

/// A validated operation, which cannot fail.
enum PlannedOp<'r> {
    /// A read at an explicit revision, already executed.
    Answered(RangeResponse),
    /// A read of the current revision.
    Range(Query),
    Put(&'r PutRequest),
    Delete(&'r DeleteRangeRequest),
    Txn(Plan<'r>),
}

/// Plans a transaction against the store as it is before the first write.
struct Planner<'a> {
    kv: &'a Kv,
    history: &'a dyn History,
    lease_exists: &'a dyn Fn(i64) -> bool,
}

impl Planner<'_> {
    /// The recursion is bounded: [`overlap::check`] refused transactions that nest too deeply, and
    /// a read-only transaction contains no nested one.
    fn plan<'r>(&self, request: &'r TxnRequest) -> Result<Plan<'r>, KvError> {
        check::compare_keys(request)?;
        let succeeded = compare::all_hold(self.kv, &request.compare);
        let ops = if succeeded { &request.success } else { &request.failure };
        let steps = ops.iter().map(|op| self.step(op)).collect::<Result<_, _>>()?;
        Ok(Plan { succeeded, steps })
    }

    fn step<'r>(&self, op: &'r RequestOp) -> Result<PlannedOp<'r>, KvError> {
        match &op.request {
            Some(Request::RequestRange(request)) => {
                let query = Query::new(request)?;
                self.check_negative(request.revision)?;
                if query.revision().is_none() {
                    return Ok(PlannedOp::Range(query));
                }
                let found = range::find(self.kv, &query, self.history)?;
                Ok(PlannedOp::Answered(found.into_response()))
            }
            Some(Request::RequestPut(request)) => {
                check_put(self.kv, self.lease_exists, request)?;
                Ok(PlannedOp::Put(request))
            }
            Some(Request::RequestDeleteRange(request)) => {
                check::delete_range(request)?;
                Ok(PlannedOp::Delete(request))
            }
            Some(Request::RequestTxn(request)) => self.plan(request).map(PlannedOp::Txn),
            None => Err(KvError::KeyNotFound),
        }
    }
}

impl Planner<'_> {
    /// Outside of transactions, a negative revision means the current one. Inside, etcd compares it
    /// with the compacted revision, which is -1 if there was no compaction; anything below that is
    /// reported as compacted.
    fn check_negative(&self, revision: i64) -> Result<(), KvError> {
        match revision < -1 || revision < 0 && self.kv.compacted() > 0 {
            true => Err(KvError::Compacted),
            false => Ok(()),
        }
    }
}

impl Plan<'_> {
    fn run(self, writer: &mut Writer<'_>) -> TxnResponse {
        let responses = self.steps.into_iter().map(|step| step.run(writer)).collect();
        TxnResponse { header: None, succeeded: self.succeeded, responses }
    }
}

impl PlannedOp<'_> {
    fn run(self, writer: &mut Writer<'_>) -> ResponseOp {
        match self {
            Self::Answered(response) => range_op(writer.kv(), response),
            Self::Range(query) => range_op(writer.kv(), range::present(writer.kv(), &query)),
            Self::Put(request) => {
                let mut response = writer.put(request);
                response.header = revision_header(writer.kv().revision());
                op(Response::ResponsePut(response))
            }
            Self::Delete(request) => {
                let mut response = writer.delete_range(request);
                response.header = revision_header(writer.kv().revision());
                op(Response::ResponseDeleteRange(response))
            }
            Self::Txn(plan) => {
                let mut response = plan.run(writer);
                // As in etcd, only the outermost response has a filled header; nested ones have an
                // empty one.
                response.header = Some(ResponseHeader::default());
                op(Response::ResponseTxn(response))
            }
        }
    }
}

/// The response of a read within a transaction; its header has the revision at that point.
fn range_op(kv: &Kv, mut response: RangeResponse) -> ResponseOp {
    response.header = revision_header(kv.revision());
    op(Response::ResponseRange(response))
}

fn op(response: Response) -> ResponseOp {
    ResponseOp { response: Some(response) }
}
