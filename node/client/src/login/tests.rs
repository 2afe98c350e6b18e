//! Tests with a fake etcd server that records the token of each request.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse, RangeRequest, RangeResponse};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService};
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use super::{Session, User, Wire};

/// A fake etcd server with one user, alice.
#[derive(Default)]
struct Etcd {
    /// The password; without one authentication is off.
    password: Option<&'static str>,
    /// Whether errors follow the headers, as in etcd 3.7, or are in them.
    sends_headers_first: bool,
    /// Whether it never answers a request with a token, as etcd after a restore.
    holds_tokens: bool,
    /// The token of each read, in order of arrival.
    reads: Vec<Option<String>>,
}

impl Etcd {
    fn authenticate(&self, request: &AuthenticateRequest) -> Result<AuthenticateResponse, Status> {
        match self.password {
            None => Err(Status::failed_precondition("etcdserver: authentication is not enabled")),
            Some(password) if request.password == password => {
                Ok(AuthenticateResponse { token: "alice.1".into(), ..Default::default() })
            }
            Some(_) => Err(Status::invalid_argument(
                "etcdserver: authentication failed, invalid user ID or password",
            )),
        }
    }

    fn range(&mut self, request: &Request<RangeRequest>) -> Result<RangeResponse, Status> {
        let token = request.metadata().get("token").map(|it| it.to_str().unwrap().to_owned());
        self.reads.push(token.clone());
        match (self.password, token.as_deref()) {
            // Without a token the request runs as the user of the client certificate.
            (None, _) | (_, None | Some("alice.1")) => Ok(RangeResponse::default()),
            _ => Err(Status::unauthenticated("etcdserver: invalid auth token")),
        }
    }
}

#[derive(Clone)]
struct Auth;
#[derive(Clone)]
struct Kv;
#[derive(Clone)]
struct Maintenance;

/// One service of the server.
#[derive(Clone)]
struct Part<N>(Arc<Mutex<Etcd>>, PhantomData<N>);

impl NamedService for Part<Auth> {
    const NAME: &'static str = "etcdserverpb.Auth";
}

impl NamedService for Part<Kv> {
    const NAME: &'static str = "etcdserverpb.KV";
}

impl NamedService for Part<Maintenance> {
    const NAME: &'static str = "etcdserverpb.Maintenance";
}

impl<N> Service<http::Request<Body>> for Part<N> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let etcd = self.0.clone();
        Box::pin(async move {
            if request.uri().path().ends_with("/Authenticate") {
                let codec = ProstCodec::<AuthenticateResponse, AuthenticateRequest>::default();
                let answer = service_fn(move |request: Request<AuthenticateRequest>| {
                    let answer = etcd.lock().authenticate(request.get_ref()).map(Response::new);
                    async move { answer }
                });
                return Ok(Grpc::new(codec).unary(answer, request).await);
            }
            if request.headers().contains_key("token") && etcd.lock().holds_tokens {
                return std::future::pending().await;
            }
            let codec = ProstCodec::<RangeResponse, RangeRequest>::default();
            let sends_headers_first = etcd.lock().sends_headers_first;
            let answer = service_fn(move |request: Request<RangeRequest>| {
                let answer = etcd.lock().range(&request).map(Response::new);
                async move { answer }
            });
            let answer = Grpc::new(codec).unary(answer, request).await;
            if sends_headers_first && answer.headers().contains_key("grpc-status") {
                let (mut head, body) = answer.into_parts();
                let trailers = std::mem::take(&mut head.headers);
                head.headers.insert("content-type", trailers["content-type"].clone());
                let body = body.with_trailers(async move { Some(Ok(trailers)) });
                return Ok(http::Response::from_parts(head, Body::new(body)));
            }
            Ok(answer)
        })
    }
}

/// A server, and a connection to it as alice.
async fn alice(password: &str, servers: Option<&'static str>) -> (Arc<Mutex<Etcd>>, Wire) {
    let (etcd, url) = serve(servers).await;
    let user = User { name: "alice".into(), password: password.into() };
    let channel = Endpoint::from_shared(url).unwrap().connect_lazy();
    (etcd, Wire::new(channel, Session::new(Some(user))))
}

async fn serve(servers: Option<&'static str>) -> (Arc<Mutex<Etcd>>, String) {
    let etcd = Arc::new(Mutex::new(Etcd { password: servers, ..Etcd::default() }));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = Server::builder()
        .add_service(Part::<Auth>(etcd.clone(), PhantomData))
        .add_service(Part::<Maintenance>(etcd.clone(), PhantomData))
        .add_service(Part::<Kv>(etcd.clone(), PhantomData));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    (etcd, url)
}

async fn read(wire: &Wire) -> Result<(), String> {
    let answer = KvClient::new(wire.clone()).range(RangeRequest::default()).await;
    answer.map(drop).map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn no_request_is_sent_after_a_refused_login() {
    let (etcd, wire) = alice("wrong", Some("secret")).await;
    for _ in 0..2 {
        let why = read(&wire).await.unwrap_err();
        assert!(why.starts_with("login refused: etcdserver: authentication failed"), "{why}");
    }
    assert!(etcd.lock().reads.is_empty(), "a read would be one of the certificate's owner");
}

#[tokio::test]
async fn every_request_has_a_token_even_if_authentication_is_enabled_later() {
    for sends_headers_first in [false, true] {
        let (etcd, wire) = alice("secret", None).await;
        etcd.lock().sends_headers_first = sends_headers_first;
        requests_have_tokens(etcd, wire).await;
    }
}

async fn requests_have_tokens(etcd: Arc<Mutex<Etcd>>, wire: Wire) {
    read(&wire).await.unwrap();
    etcd.lock().password = Some("secret");
    read(&wire).await.expect("a refused token is renewed, and the read is sent again");
    let tokens = etcd.lock().reads.clone();
    assert_eq!(tokens.iter().flatten().count(), 3, "{tokens:?}");
    assert_eq!(tokens.last().unwrap().as_deref(), Some("alice.1"));
}

#[tokio::test]
async fn the_next_cluster_gets_no_token_of_the_last() {
    let session = Session::new(Some(User { name: "alice".into(), password: "secret".into() }));
    let (_, wire) = alice("secret", Some("secret")).await;
    read(&wire.within(session.clone())).await.unwrap();
    assert!(!session.awaits_login());
    crate::Pool::new(crate::Credentials { session: session.clone(), ..Default::default() })
        .forget_cluster();
    assert!(session.awaits_login());
}

#[tokio::test]
async fn a_token_that_all_members_hold_back_is_given_up() {
    for (other, is_given_up) in
        [(crate::pool::Rank::Leaderless, false), (crate::pool::Rank::Silent, true)]
    {
        let (etcd, url) = serve(Some("secret")).await;
        let session = Session::new(Some(User { name: "alice".into(), password: "secret".into() }));
        let request_timeout = Some(std::time::Duration::from_secs(2));
        let pool = crate::Pool::new(crate::Credentials {
            session: session.clone(),
            request_timeout,
            ..Default::default()
        });
        let urls = [url.clone(), serve(None).await.1];
        pool.set_endpoints(&urls);
        pool.set_rank(&urls[1], other);
        read(&pool.channel(&url).unwrap()).await.unwrap();
        etcd.lock().holds_tokens = true;
        assert!(crate::members::status(&pool, &url).await.1.is_err());
        assert_eq!(session.awaits_login(), is_given_up);
    }
}

#[tokio::test]
async fn an_unreachable_member_does_not_refuse_the_login() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    drop(listener);
    let user = User { name: "alice".into(), password: "secret".into() };
    let channel = Endpoint::from_shared(url).unwrap().connect_lazy();
    let wire = Wire::new(channel, Session::new(Some(user)));
    assert!(!read(&wire).await.unwrap_err().contains("refused: "));
}

#[test]
fn secrets_are_not_printed() {
    let session = Session::new(Some(User { name: "root".into(), password: "secret".into() }));
    assert!(!format!("{session:?}").contains("secret"));
}
