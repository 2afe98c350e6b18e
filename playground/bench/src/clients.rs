//! The clients of all workloads except `watch`: each sends one call after another.

use client::{Failure, FailureKind};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use prost::Message as _;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp,
    TxnRequest, TxnResponse,
};
use tokio::task::JoinSet;

use crate::line::{Line, Stream};
use crate::measurement::Measurement;
use crate::workload::Workload;

/// Seconds after which the lease of a client that was killed ends.
const TTL: i64 = 60;
/// etcd loses the proposals that were on their way to a dead leader. Clients that waited for them
/// would measure their own timeout instead of the election.
const FAILOVER_TIMEOUT: Duration = Duration::from_millis(250);
/// The share of puts in the mixed workload.
const PUTS: f64 = 0.1;
/// The operations of the mixed workload.
const GET: usize = 0;
const PUT: usize = 1;

/// One client.
pub struct Client {
    run: Arc<Measurement>,
    line: Line,
    lease: Option<Lease>,
}

/// A lease and the stream that renews it.
struct Lease {
    id: i64,
    stream: Stream,
}

/// Prepares all clients; those of the lease workload get a lease each.
pub async fn open(run: &Arc<Measurement>, lines: &[Line]) -> Result<Vec<Client>, Failure> {
    let lines = lines.iter().cycle().take(run.options.clients as usize);
    let clients = lines.map(|line| async {
        let mut client = Client { run: run.clone(), line: line.clone(), lease: None };
        if run.options.workload == Workload::Lease {
            client.lease = Some(run.within(Lease::open(line)).await?);
        }
        Ok(client)
    });
    join_all(clients).await.into_iter().collect()
}

/// Sends calls until the end of the run, and waits for their answers.
pub async fn send(clients: Vec<Client>) -> Vec<Client> {
    let sending: JoinSet<Client> = clients.into_iter().map(Client::send).collect();
    sending.join_all().await
}

/// Revokes the leases. One that is left ends by itself.
pub async fn close(clients: Vec<Client>) {
    let leases = clients.into_iter().filter_map(|it| Some((it.lease?.id, it.line, it.run)));
    join_all(leases.map(|(id, line, run)| async move {
        run.within(line.call::<()>("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id }))
            .await
    }))
    .await;
}

pub async fn put(line: &Line, request: PutRequest) -> Result<(), Failure> {
    line.call::<PutResponse>("/etcdserverpb.KV/Put", request).await.map(drop)
}

impl Client {
    async fn send(mut self) -> Self {
        let run = self.run.clone();
        while let Some(start) = run.pacer.next().await {
            match run.within(self.call()).await {
                Ok(operation) => run.answered(operation, start),
                Err(failure) => run.failed(&failure).await,
            }
        }
        self
    }

    /// One call; returns its operation.
    async fn call(&mut self) -> Result<usize, Failure> {
        match self.run.options.workload {
            // The clients of `watch` do not come here.
            Workload::Put | Workload::Watch => self.put().await?,
            Workload::Failover => client::in_time(FAILOVER_TIMEOUT, self.put()).await?,
            Workload::Get => self.get().await?,
            Workload::Range => self.range().await?,
            Workload::Txn => self.txn().await?,
            Workload::Lease => self.renew().await?,
            Workload::Mixed if rand::random_bool(PUTS) => {
                self.put().await?;
                return Ok(PUT);
            }
            Workload::Mixed => {
                self.get().await?;
                return Ok(GET);
            }
        }
        Ok(0)
    }

    fn random_put(&self) -> PutRequest {
        let (key, value) = (self.run.keys.random(), self.run.value.clone());
        PutRequest { key, value, ..PutRequest::default() }
    }

    async fn put(&mut self) -> Result<(), Failure> {
        put(&self.line, self.random_put()).await
    }

    async fn get(&mut self) -> Result<(), Failure> {
        let (key, serializable) = (self.run.keys.random(), self.run.options.serializable);
        self.read(RangeRequest { key, serializable, ..RangeRequest::default() }, 1).await
    }

    async fn range(&mut self) -> Result<(), Failure> {
        let keys = &self.run.keys;
        let count = self.run.options.range_keys.min(keys.count);
        let first = rand::random_range(0..=keys.count - count);
        let request = RangeRequest {
            key: keys.key(first),
            range_end: keys.key(first + count),
            serializable: self.run.options.serializable,
            ..RangeRequest::default()
        };
        self.read(request, count).await
    }

    /// Reads keys that exist. An answer without them is an error.
    async fn read(&mut self, request: RangeRequest, count: u64) -> Result<(), Failure> {
        let answer: RangeResponse = self.line.call("/etcdserverpb.KV/Range", request).await?;
        match answer.kvs.len() as u64 {
            found if found == count => Ok(()),
            _ => Err(Failure::new(
                FailureKind::Unclear,
                "a key that was written is missing in the response",
            )),
        }
    }

    async fn txn(&mut self) -> Result<(), Failure> {
        let put = self.random_put();
        let exists = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Create.into(),
            key: put.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Compare::default()
        };
        let put = RequestOp { request: Some(Request::RequestPut(put)) };
        let request =
            TxnRequest { compare: vec![exists], success: vec![put], ..TxnRequest::default() };
        match self.line.call::<TxnResponse>("/etcdserverpb.KV/Txn", request).await?.succeeded {
            true => Ok(()),
            false => {
                Err(Failure::new(FailureKind::Unclear, "a key that was written does not exist"))
            }
        }
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        // Taken out, so that a stream whose answer did not come in time is not used again: the late
        // answer would count for the next call.
        let mut lease = match self.lease.take() {
            Some(lease) => lease,
            None => Box::pin(Lease::open(&self.line)).await?,
        };
        lease.renew().await?;
        self.lease = Some(lease);
        Ok(())
    }
}

impl Lease {
    async fn open(line: &Line) -> Result<Self, Failure> {
        let grant = LeaseGrantRequest { ttl: TTL, id: 0 };
        let LeaseGrantResponse { id, .. } =
            line.call("/etcdserverpb.Lease/LeaseGrant", grant).await?;
        let first = LeaseKeepAliveRequest { id }.encode_to_vec();
        let stream = line.stream("/etcdserverpb.Lease/LeaseKeepAlive", first).await?;
        let mut lease = Self { id, stream };
        lease.renewed().await?;
        Ok(lease)
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        self.stream.send(LeaseKeepAliveRequest { id: self.id });
        self.renewed().await
    }

    async fn renewed(&mut self) -> Result<(), Failure> {
        match self.stream.answer().await? {
            LeaseKeepAliveResponse { ttl: 1.., .. } => Ok(()),
            _ => Err(Failure::new(FailureKind::NoSuchLease, "the lease has expired")),
        }
    }
}
