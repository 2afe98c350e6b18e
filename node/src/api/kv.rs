//! The gRPC service `KV`.

use std::time::Instant;

use prost::Message as _;
use proto::command::command::Kind;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
    request_op, response_op,
};
use tonic::{Request, Response, Status};

use super::credentials::Credentials;
use super::old_versions::find_and_fetch;
use super::packed::{self, ITEMS_MAX};
use super::{Service, check_permission, offload, range_stream, unexpected};
use crate::context::ServerContext;
use crate::metrics::Metrics;
use crate::rpc_errors::to_status;
use crate::state::apply::{Reply, State};
use crate::state::auth::Caller;
use crate::state::mvcc::{self, check};
use crate::util::task;

impl Service {
    /// Reads this member's applied state. Old values may have to be read from disk; that is done on
    /// another thread.
    async fn read_state<R: Send + 'static>(
        &self,
        old: bool,
        read: impl FnOnce(&Self) -> Result<R, Status> + Send + 'static,
    ) -> Result<R, Status> {
        if !old {
            return read(self);
        }
        let service = self.clone();
        let done = task::spawn_blocking(move || read(&service)).await;
        done.map_err(|_| to_status(crate::consensus::handle::ConsensusError::Stopped))?
    }

    /// Waits until this member may answer a range request: at once if it is serializable, else
    /// after a linearizable read.
    pub async fn wait_readable(&self, serializable: bool) -> Result<(), Status> {
        if self.is_learner() && !serializable {
            return Err(crate::rpc_errors::not_for_learner());
        }
        self.refuse_if_corrupt()?;
        Metrics::count(&self.member.metrics.ranges);
        if !serializable {
            self.linearize().await?;
        }
        self.member.wait_installed().await;
        Ok(())
    }

    fn refuse_if_corrupt(&self) -> Result<(), Status> {
        let state = self.member.state.read();
        let corrupt = state.alarms.any(proto::etcdserverpb::AlarmType::Corrupt);
        if corrupt && !self.member.config.only_for_viewing {
            return Err(to_status(crate::state::apply::ApplyError::Corrupt));
        }
        Ok(())
    }

    async fn read_txn(
        &self,
        request: TxnRequest,
        credentials: &Credentials,
    ) -> Result<Response<TxnResponse>, Status> {
        if !check::is_serializable(&request) {
            self.linearize().await?;
        }
        self.member.wait_installed().await;
        let caller = self.identify(credentials).await?;
        let is_long = {
            let state = self.member.state.read();
            let mut ops = request.success.iter().chain(&request.failure);
            ops.any(|op| match &op.request {
                Some(request_op::Request::RequestRange(range)) => {
                    state.kv.looks_at_more_than(range, ITEMS_MAX)
                }
                _ => false,
            })
        };
        let may_be_slow = !check::is_short_txn(&request);
        let read = move |service: &Self| {
            let ServerContext { state, store, .. } = &*service.member;
            let find = |state: &State, most: usize| {
                check_permission(state, &caller, |permissions| permissions.txn(&request))?;
                mvcc::read_txn(&state.kv, &request, most).map_err(to_status)
            };
            let (response, revision) = find_and_fetch(
                state,
                store,
                find,
                |answer| answer.as_mut()?.unfinished(),
                |answer| answer.map(|answer| answer.into_response(store)).transpose(),
            )?;
            let mut response = response.unwrap_or_default();
            service.member.metrics.read_txn(&response);
            response.header = Some(service.header_at(revision));
            Ok(response)
        };
        if is_long {
            return self.respond(true, read).await;
        }
        let response = self.read_state(may_be_slow, read).await?;
        let keys = keys_in(&response);
        self.answer(response, keys).await
    }

    /// Reads a range from this member's applied state. Ranges of many keys take long, and old
    /// values may have to be read from disk: both are done outside the client thread.
    async fn read_range(
        &self,
        request: RangeRequest,
        caller: Caller,
    ) -> Result<Response<RangeResponse>, Status> {
        let many = !request.range_end.is_empty()
            && self.member.state.read().kv.looks_at_more_than(&request, ITEMS_MAX);
        let old = request.revision > 0;
        // Permissions are checked under the same lock as the read, so that a revoked permission
        // never gives access to values written later.
        let read = move |service: &Self| {
            let ServerContext { state, store, .. } = &*service.member;
            let find = |state: &State, most: usize| {
                let query = mvcc::Query::new(&request).map_err(to_status)?;
                check_permission(state, &caller, |permissions| permissions.range(&request))?;
                state.kv.find(query, most).map_err(to_status)
            };
            let (result, revision) =
                find_and_fetch(state, store, find, mvcc::Page::unfinished, |page| {
                    page.into_result(store)
                })?;
            Ok((service.header_at(revision), result.encoded_len(), result))
        };
        if many {
            let service = self.clone();
            return offload::on_thread(move || encode_range(read(&service)?)).await;
        }
        let (header, length, result) = self.read_state(old, read).await?;
        if length > packed::BYTES_MAX {
            return offload::on_thread(move || encode_range((header, length, result))).await;
        }
        encode_range((header, length, result))
    }
}

fn encode_range(
    (header, length, result): (ResponseHeader, usize, mvcc::RangeResult),
) -> Result<Response<RangeResponse>, Status> {
    let head = RangeResponse { header: Some(header), ..RangeResponse::default() };
    packed::encoded(head.encoded_len() + length, |out| {
        head.encode_raw(out);
        result.encode(out);
    })
}

/// Number of keys in a transaction's response.
fn keys_in(response: &TxnResponse) -> usize {
    let keys = |one: &ResponseOp| match &one.response {
        Some(response_op::Response::ResponseRange(range)) => range.kvs.len(),
        Some(response_op::Response::ResponseDeleteRange(deleted)) => deleted.prev_kvs.len(),
        Some(response_op::Response::ResponseTxn(inner)) => keys_in(inner),
        Some(response_op::Response::ResponsePut(_)) | None => 1,
    };
    response.responses.iter().map(keys).sum()
}

#[tonic::async_trait]
impl Kv for Service {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let credentials = Credentials::of_request(&request);
        let request = request.into_inner();
        check::range(&request).map_err(to_status)?;
        let timed = self.member.metrics.request_times.begin("Range");
        self.wait_readable(request.serializable).await?;
        let began = Instant::now();
        let caller = self.identify(&credentials).await?;
        let read = self.read_range(request, caller).await;
        let metrics = &self.member.metrics;
        let times = if read.is_ok() { &metrics.range_done } else { &metrics.range_refused };
        times.observe(began.elapsed());
        timed.end(read.is_ok());
        read
    }

    type RangeStreamStream = range_stream::Stream;

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        self.range_stream_call(request).await
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.refuse_learner()?;
        check::put(request.get_ref()).map_err(to_status)?;
        let caller = self.caller(&request).await?;
        let request = request.into_inner();
        check_permission(&self.member.state.read(), &caller, |permissions| {
            permissions.put(&request)
        })?;
        self.check_quota(check::quota_cost_put(&request)).await?;
        match self.propose_for(caller, Kind::Put(request)).await? {
            (Reply::Put(mut response), revision) => {
                response.header = Some(self.header_at(revision));
                Ok(Response::new(response))
            }
            (other, _) => Err(unexpected(&other)),
        }
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        self.refuse_learner()?;
        check::delete_range(request.get_ref()).map_err(to_status)?;
        let caller = self.caller(&request).await?;
        let request = request.into_inner();
        check_permission(&self.member.state.read(), &caller, |permissions| {
            permissions.delete_range(&request)
        })?;
        match self.propose_for(caller, Kind::DeleteRange(request)).await? {
            (Reply::DeleteRange(mut response), revision) => {
                response.header = Some(self.header_at(revision));
                let keys = response.prev_kvs.len();
                self.answer(response, keys).await
            }
            (other, _) => Err(unexpected(&other)),
        }
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let credentials = Credentials::of_request(&request);
        let request = request.into_inner();
        self.refuse_learner()?;
        check::txn(&request, self.member.config.limits.max_txn_ops).map_err(to_status)?;
        if check::is_read_only(&request) {
            self.refuse_if_corrupt()?;
            let timed = self.member.metrics.request_times.begin("ReadonlyTxn");
            let answer = self.read_txn(request, &credentials).await;
            timed.end(answer.is_ok());
            return answer;
        }
        let caller = self.identify(&credentials).await?;
        check_permission(&self.member.state.read(), &caller, |permissions| {
            permissions.txn(&request)
        })?;
        self.check_quota(check::quota_cost_txn(&request)).await?;
        match self.propose_for(caller, Kind::Txn(request)).await? {
            (Reply::Txn(mut response), revision) => {
                response.header = Some(self.header_at(revision));
                let keys = keys_in(&response);
                self.answer(response, keys).await
            }
            (Reply::Unreadable(error), _) => {
                Err(Status::data_loss(format!("the transaction was applied, but {error}")))
            }
            (other, _) => Err(unexpected(&other)),
        }
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        self.refuse_learner()?;
        let caller = self.caller(&request).await?;
        let request = request.into_inner();
        let physical = request.physical.then_some(request.revision);
        let (reply, revision) = self.propose_for(caller, Kind::Compaction(request)).await?;
        let Reply::Compaction(mut response) = reply else { return Err(unexpected(&reply)) };
        if let Some(compacted) = physical {
            let member = self.member.clone();
            let done = task::spawn_blocking(move || member.wait_compacted(compacted)).await;
            done.map_err(|_| to_status(crate::consensus::handle::ConsensusError::Stopped))?
                .map_err(|error| Status::unknown(error.to_string()))?;
        }
        response.header = Some(self.header_at(revision));
        Ok(Response::new(response))
    }
}
