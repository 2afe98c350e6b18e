//! Transactions: evaluates the compares, chooses a branch and applies its operations at one
//! revision.
//!
//! Applying has two steps. *Planning* happens before the first write: it evaluates the compares and
//! refuses the transaction if any operation of the chosen branches could fail. Reads at an explicit
//! revision do not depend on the writes of the transaction, so planning already finds their versions.
//! *Running* the plan cannot fail, so a transaction is never partially applied. Neither step reads
//! the disk: only [`TxnAnswer::into_response`] does.
//!
//! # Invariant
//! All writes share one main revision. A read of the current revision sees the earlier writes of
//! its transaction; a compare, nested or not, sees none of them.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};

use super::range::{self, Page, Query};
use super::write::{LeaseAttachments, WriteEffect, Writer, check_put, revision_header};
use super::{History, HistoryError, Kv, KvError, check, compare, overlap};

/// Applies a transaction. Unless it `is_answered`, its reads are only checked: the answer then tells
/// which operations ran, but gives no response.
pub fn txn(
    kv: &mut Kv,
    leases: &mut dyn LeaseAttachments,
    request: &TxnRequest,
    is_answered: bool,
) -> Result<WriteEffect<TxnAnswer>, KvError> {
    overlap::check(request)?;
    let most = if is_answered { usize::MAX } else { 0 };
    let plan = Planner { kv, most, lease_exists: &|lease| leases.exists(lease) }.plan(request)?;
    let mut writer = Writer::new(kv, leases);
    let response = plan.run(&mut writer, most);
    Ok(WriteEffect { response, changes: writer.changes })
}

/// Answers a read-only transaction without a log entry. `None` if it could write, see
/// [`check::is_read_only`]. Each read visits `most` keys; see [`TxnAnswer::unfinished`] for the rest.
pub fn read_txn(kv: &Kv, request: &TxnRequest, most: usize) -> Result<Option<TxnAnswer>, KvError> {
    if !check::is_read_only(request) {
        return Ok(None);
    }
    kv.check_loaded()?;
    let plan = Planner { kv, most, lease_exists: &|_| false }.plan(request)?;
    let answer = |step| match step {
        PlannedOp::Found(page) => Some(Answer::Range(page, kv.revision())),
        PlannedOp::Range(query) => Some(present(kv, query, most)),
        PlannedOp::Put(_) | PlannedOp::Delete(_) | PlannedOp::Txn(_) => None,
    };
    let answers = plan.steps.into_iter().filter_map(answer).collect();
    Ok(Some(TxnAnswer { succeeded: plan.succeeded, answers }))
}

/// The result of a transaction, before its old versions are fetched.
#[derive(Clone, Debug, PartialEq)]
pub struct TxnAnswer {
    succeeded: bool,
    answers: Vec<Answer>,
}

#[derive(Clone, Debug, PartialEq)]
enum Answer {
    Write(Response),
    /// A read, and the revision of the store at that point of the transaction.
    Range(Page, i64),
    Txn(TxnAnswer),
}

/// Numbers of operations, counted as etcd's mvcc store does.
#[derive(Debug, Default)]
pub struct OpCounts {
    pub ranges: u64,
    pub deletes: u64,
    pub puts: u64,
}

impl TxnAnswer {
    /// Adds the operations that ran.
    pub fn count(&self, counts: &mut OpCounts) {
        for answer in &self.answers {
            match answer {
                Answer::Range(..) => counts.ranges += 1,
                Answer::Write(Response::ResponsePut(_)) => counts.puts += 1,
                Answer::Write(_) => counts.deletes += 1,
                Answer::Txn(nested) => nested.count(counts),
            }
        }
    }

    /// A read of a read-only transaction that still needs [`Page::find_more`].
    pub fn unfinished(&mut self) -> Option<&mut Page> {
        self.answers.iter_mut().find_map(|answer| match answer {
            Answer::Range(page, _) => page.unfinished(),
            Answer::Write(_) | Answer::Txn(_) => None,
        })
    }

    /// Builds the response, without its header. It needs no access to the key space.
    pub fn into_response(self, history: &dyn History) -> Result<TxnResponse, HistoryError> {
        let mut responses = Vec::with_capacity(self.answers.len());
        for answer in self.answers {
            let response = match answer {
                Answer::Write(response) => response,
                Answer::Range(page, revision) => {
                    let mut response = page.into_result(history)?.to_proto();
                    response.header = revision_header(revision);
                    Response::ResponseRange(response)
                }
                Answer::Txn(nested) => {
                    let mut response = nested.into_response(history)?;
                    // As in etcd, only the outermost response has a filled header; nested ones have
                    // an empty one.
                    response.header = Some(ResponseHeader::default());
                    Response::ResponseTxn(response)
                }
            };
            responses.push(ResponseOp { response: Some(response) });
        }
        Ok(TxnResponse { header: None, succeeded: self.succeeded, responses })
    }
}

/// The validated operations of the chosen branch.
struct Plan<'r> {
    succeeded: bool,
    steps: Vec<PlannedOp<'r>>,
}

/// A validated operation, which cannot fail.
enum PlannedOp<'r> {
    /// A read at an explicit revision.
    Found(Page),
    /// A read of the current revision.
    Range(Query),
    Put(&'r PutRequest),
    Delete(&'r DeleteRangeRequest),
    Txn(Plan<'r>),
}

/// Plans a transaction against the store as it is before the first write.
struct Planner<'a> {
    kv: &'a Kv,
    /// How many keys a read visits.
    most: usize,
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
                range::find(self.kv, query, self.most).map(PlannedOp::Found)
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
    fn run(self, writer: &mut Writer<'_>, most: usize) -> TxnAnswer {
        let answers = self.steps.into_iter().map(|step| step.run(writer, most)).collect();
        TxnAnswer { succeeded: self.succeeded, answers }
    }
}

impl PlannedOp<'_> {
    fn run(self, writer: &mut Writer<'_>, most: usize) -> Answer {
        match self {
            Self::Found(page) => Answer::Range(page, writer.kv().revision()),
            Self::Range(query) => present(writer.kv(), query, most),
            Self::Put(request) => {
                let mut response = writer.put(request);
                response.header = revision_header(writer.kv().revision());
                Answer::Write(Response::ResponsePut(response))
            }
            Self::Delete(request) => {
                let mut response = writer.delete_range(request);
                response.header = revision_header(writer.kv().revision());
                Answer::Write(Response::ResponseDeleteRange(response))
            }
            Self::Txn(plan) => Answer::Txn(plan.run(writer, most)),
        }
    }
}

fn present(kv: &Kv, query: Query, most: usize) -> Answer {
    Answer::Range(range::find_at(kv, query, kv.revision(), most), kv.revision())
}
