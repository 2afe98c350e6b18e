//! A proxy between clients and one member that breaks a guarantee of etcd on purpose.
//!
//! It forwards all of etcd's services unchanged, except some KV requests and some watch events.

use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll};

use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::kv_server::{Kv, KvServer};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_server::{Watch, WatchServer};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};

/// The guarantee that it breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokenGuarantee {
    /// It turns linearizable reads into serializable ones.
    StaleReads,
    /// It acknowledges puts whose outcome is unknown.
    EarlyAcks,
    /// It drops some watch events about the configuration.
    WithheldVersions,
}

/// The faulty KV service.
pub struct FaultyProxy {
    member: KvClient<Channel>,
    broken: BrokenGuarantee,
    /// The last revision that was seen.
    revision: Arc<AtomicI64>,
}

impl FaultyProxy {
    /// Starts a proxy for a member on the current runtime; returns its URL.
    pub async fn start(url: &str, broken: BrokenGuarantee) -> String {
        let channel = Endpoint::from_shared(url.to_string()).expect("a URL").connect_lazy();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let own = format!("http://{}", listener.local_addr().expect("an address"));
        let proxy = FaultyProxy {
            member: KvClient::new(channel.clone()),
            broken,
            revision: Arc::default(),
        };
        let server = Server::builder()
            .add_service(KvServer::new(proxy))
            .add_service(WatchServer::new(Muffled {
                member: WatchClient::new(channel.clone()),
                broken,
            }))
            .add_service(Forward::<Lease>::to(&channel))
            .add_service(Forward::<Maintenance>::to(&channel))
            .add_service(Forward::<Cluster>::to(&channel));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        own
    }

    fn note(&self, header: Option<&pb::ResponseHeader>) {
        let revision = header.map_or(0, |header| header.revision);
        self.revision.fetch_max(revision, Ordering::Relaxed);
    }
}

#[tonic::async_trait]
impl Kv for FaultyProxy {
    async fn range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        let mut request = request.into_inner();
        request.serializable |= self.broken == BrokenGuarantee::StaleReads;
        self.member.clone().range(request).await
    }

    type RangeStreamStream = tonic::Streaming<pb::RangeStreamResponse>;

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        self.member.clone().range_stream(request.into_inner()).await
    }

    async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        match self.member.clone().put(request.into_inner()).await {
            Ok(answer) => {
                self.note(answer.get_ref().header.as_ref());
                Ok(answer)
            }
            Err(_) if self.broken == BrokenGuarantee::EarlyAcks => {
                let revision = self.revision.load(Ordering::Relaxed) + 1;
                let header = Some(pb::ResponseHeader { revision, ..Default::default() });
                Ok(Response::new(pb::PutResponse { header, ..Default::default() }))
            }
            Err(status) => Err(status),
        }
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        self.member.clone().delete_range(request.into_inner()).await
    }

    async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        self.member.clone().txn(request.into_inner()).await
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        self.member.clone().compact(request.into_inner()).await
    }
}

/// The Watch service: forwards all events, or all but some.
pub struct Muffled {
    member: WatchClient<Channel>,
    broken: BrokenGuarantee,
}

#[tonic::async_trait]
impl Watch for Muffled {
    type WatchStream =
        Pin<Box<dyn Stream<Item = Result<pb::WatchResponse, Status>> + Send + 'static>>;

    async fn watch(
        &self,
        request: Request<tonic::Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        // An error of the request stream ends the watch, like its regular end.
        let requests = request.into_inner().map_while(Result::ok);
        let answers = self.member.clone().watch(requests).await?.into_inner();
        let withholds = self.broken == BrokenGuarantee::WithheldVersions;
        let answers = answers.map(move |answer| {
            let mut answer = answer?;
            answer.events.retain(|event| {
                let kv = event.kv.clone().unwrap_or_default();
                let of_configuration = kv.key.windows(8).any(|part| part == b"/config/");
                !(withholds && of_configuration && kv.version % 5 == 0)
            });
            Ok(answer)
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

/// A service with any name.
pub trait Named: Clone + Send + Sync + 'static {
    const NAME: &'static str;
}

macro_rules! named {
    ($($type:ident = $name:literal),+ $(,)?) => {
        $(#[derive(Clone)] pub struct $type;
        impl Named for $type { const NAME: &'static str = $name; })+
    };
}

named!(
    Lease = "etcdserverpb.Lease",
    Maintenance = "etcdserverpb.Maintenance",
    Cluster = "etcdserverpb.Cluster",
);

/// A service that forwards everything unchanged.
#[derive(Clone)]
pub struct Forward<N>(Channel, PhantomData<N>);

impl<N> Forward<N> {
    fn to(channel: &Channel) -> Self {
        Self(channel.clone(), PhantomData)
    }
}

impl<N: Named> NamedService for Forward<N> {
    const NAME: &'static str = N::NAME;
}

impl<N> Service<http::Request<Body>> for Forward<N> {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = std::pin::Pin<
        Box<dyn Future<Output = Result<Self::Response, std::convert::Infallible>> + Send>,
    >;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut channel = self.0.clone();
        Box::pin(async move {
            let ready = std::future::poll_fn(|context| channel.poll_ready(context)).await;
            let answer = match ready {
                Ok(()) => channel.call(request).await,
                Err(error) => Err(error),
            };
            Ok(answer.unwrap_or_else(|error| Status::unavailable(error.to_string()).into_http()))
        })
    }
}
