//! HTTP endpoints of the proxy: health and metrics, of the proxy and of the members behind it.
//!
//! `/health` reads a key from a member; `/proxy/health` also opens a watch, through the same code
//! as a client's watch. `/metrics` returns a member's metrics, `/proxy/metrics` the proxy's own.

use node::util::prometheus::page::Page;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use http::{Method, Request, StatusCode, header};
use http_body_util::Full;
use prost::Message as _;
use proto::etcdserverpb as pb;
use tokio::time::timeout;
use tonic::Code;
use tonic::metadata::MetadataMap;

use super::methods;
use super::relay::Relay;
use node::api::plain_reply::{Reply, error, not_found, text};
use node::api::{checks, profiles};
use node::metrics::process;
use node::net::{Dialer, Url};

/// The key that health checks read; it need not exist.
const KEY: &[u8] = b"a";
const READ: Duration = Duration::from_secs(1);
const WATCH: Duration = Duration::from_secs(3);
const FETCH: Duration = Duration::from_secs(5);
const PAGE_MAX: usize = 16 << 20;

/// Handles HTTP requests.
#[derive(Clone)]
pub struct Plain {
    pub relay: Relay,
    /// For HTTP/1.1 requests to members.
    pub dialer: Dialer,
    pub profiles: bool,
    /// Whether the proxy advertises an address.
    pub advertised: bool,
    pub started: Instant,
}

impl Plain {
    /// Handles a request that is not gRPC.
    pub async fn answer<B>(&self, request: &Request<B>) -> Reply {
        let path = request.uri().path();
        let is_check = matches!(path, "/health" | "/proxy/health");
        if is_check && request.method() != Method::GET {
            let mut reply = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
            reply.headers_mut().insert(header::ALLOW, header::HeaderValue::from_static("GET"));
            return reply;
        }
        match path {
            "/health" => checks::verdict(self.unhealthy().await),
            "/proxy/health" => checks::verdict(self.proxy_unhealthy().await),
            "/metrics" => match self.metrics_of_a_member().await {
                Ok(page) => metrics(page),
                Err(why) => unreachable_member(&why),
            },
            "/proxy/metrics" => metrics(self.page().into()),
            _ if self.profiles && profiles::owns(path) => {
                let query = node::api::http::parameters(request.uri().query());
                profiles::answer(path, &query).await
            }
            _ => not_found(),
        }
    }

    async fn unhealthy(&self) -> Option<String> {
        let message = pb::RangeRequest { key: Bytes::from_static(KEY), ..Default::default() };
        let request = self.relay.call::<_, pb::RangeResponse>(methods::RANGE, &message);
        match timeout(READ, request).await {
            Ok(Ok(_)) => None,
            Ok(Err(status)) if status.code() == Code::PermissionDenied => None,
            // With authentication on, the missing user is an invalid argument, but a member has answered.
            Ok(Err(status)) if status.code() == Code::InvalidArgument => None,
            Ok(Err(status)) => Some(format!("GET ERROR:{}", status.message())),
            Err(_) => Some("GET ERROR:context deadline exceeded".to_owned()),
        }
    }

    async fn proxy_unhealthy(&self) -> Option<String> {
        if !self.advertised {
            return Some("no connection to proxy".to_owned());
        }
        if let Some(why) = self.unhealthy().await {
            return Some(why);
        }
        match timeout(WATCH, self.opens_a_watch()).await {
            Ok(true) => None,
            Ok(false) | Err(_) => Some("WATCH TIMEOUT".to_owned()),
        }
    }

    async fn opens_a_watch(&self) -> bool {
        let create = pb::WatchCreateRequest { key: Bytes::from_static(KEY), ..Default::default() };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        let message = Bytes::from(pb::WatchRequest { request_union }.encode_to_vec());
        // The stream stays open, like a client's.
        let request =
            futures::stream::once(async { Ok(message) }).chain(futures::stream::pending());
        let forwarded =
            self.relay.forward_stream(methods::WATCH, MetadataMap::new(), Box::pin(request));
        match forwarded.await {
            Ok(answers) => matches!(answers.into_inner().next().await, Some(Ok(_))),
            Err(_) => false,
        }
    }

    async fn metrics_of_a_member(&self) -> Result<Bytes, String> {
        let endpoint = self.relay.upstream.endpoint().ok_or("there is no endpoint")?;
        let url = Url::parse(&endpoint).map_err(|error| error.to_string())?;
        let page = self.dialer.read_page(&url, "/metrics", PAGE_MAX, FETCH).await;
        page.map_err(|error| error.to_string())
    }

    /// The metrics of etcd's proxy. Those of caches and merged watches are 0, because there are
    /// none.
    fn page(&self) -> String {
        let mut page = Page::default();
        let name = "etcd_grpc_proxy_cache_hits_total";
        page.gauge(name, "Total number of cache hits", 0.0);
        let name = "etcd_grpc_proxy_cache_keys_total";
        page.gauge(name, "Total number of keys/ranges cached", 0.0);
        let name = "etcd_grpc_proxy_cache_misses_total";
        page.gauge(name, "Total number of cache misses", 0.0);
        let name = "etcd_grpc_proxy_events_coalescing_total";
        page.counter(name, "Total number of events coalescing", 0.0);
        let name = "etcd_grpc_proxy_watchers_coalescing_total";
        page.gauge(name, "Total number of current watchers coalescing", 0.0);
        process::write(&mut page, self.started.elapsed());
        page.into_text()
    }
}

fn metrics(page: Bytes) -> Reply {
    let mut reply = text(StatusCode::OK, "");
    *reply.body_mut() = Full::new(page);
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4");
    reply.headers_mut().insert(header::CONTENT_TYPE, kind);
    reply
}

fn unreachable_member(why: &str) -> Reply {
    tracing::warn!(error = %why, "the metrics of a member cannot be fetched");
    error(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error")
}
