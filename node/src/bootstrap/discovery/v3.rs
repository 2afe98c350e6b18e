//! Discovery through a registry with the v3 API: `--discovery-token` and `--discovery-endpoints`.
//!
//! ```text
//! /_etcd/registry/<token>/_config/size            cluster size, written by the operator
//! /_etcd/registry/<token>/members/<member id>     name=url,name=url
//! ```
//!
//! Members are ordered by create revision. To wait for other members, a member watches the registry
//! from the revision after its last read, and reads all members again at any event. Every request
//! opens a connection to the first endpoint that answers, so a failing endpoint costs at most one
//! request.

use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    AuthenticateRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use super::registry::{self, Registered};
use super::{DiscoveryError, RequestError, retry};
use crate::config::DiscoveryV3;
use crate::net::Dialer;
use crate::net::tls::{Tls, TlsOptions};

struct Registration<'a> {
    config: &'a DiscoveryV3,
    prefix: String,
    id: String,
}

/// Registers this member and waits for the others. Returns the list in the format of
/// `--initial-cluster`.
pub async fn join(config: &DiscoveryV3, id: u64, entry: &str) -> Result<String, DiscoveryError> {
    let token = config.token.trim_matches('/');
    let prefix = format!("/_etcd/registry/{token}");
    let service = Registration { config, prefix, id: format!("{id:x}") };
    // Before registering: fails if the cluster is full already.
    retry("cluster status check", || service.read_state()).await?;
    retry("register member itself", || service.register(entry)).await?;
    loop {
        let seen = retry("cluster status check", || service.read_state()).await?;
        if seen.members.len() >= seen.size {
            registry::distinct_names(&seen.members)?;
            return Ok(registry::text(&seen.members));
        }
        tracing::info!(
            cluster_size = seen.size,
            found_peers = seen.members.len(),
            "waiting for peers from discovery service"
        );
        retry("waiting for other nodes", || service.wait(seen.revision)).await?;
    }
}

/// The contents of the registry at one revision.
struct RegistryState {
    size: usize,
    members: Vec<Registered>,
    revision: i64,
}

/// A connection to an endpoint, with the auth token if there is one.
struct RegistryClient {
    channel: Channel,
    token: Option<MetadataValue<Ascii>>,
}

impl RegistryClient {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }
}

impl Registration<'_> {
    /// Reads the cluster size and the registered members.
    async fn read_state(&self) -> Result<RegistryState, RequestError> {
        let connection = self.connect().await?;
        let size_key = format!("{}/_config/size", self.prefix).into_bytes();
        let size = self.range(&connection, size_key, Vec::new()).await?;
        let size = size.kvs.first().ok_or(DiscoveryError::SizeNotFound)?;
        let size = registry::size(std::str::from_utf8(&size.value).unwrap_or_default())?;
        let members = format!("{}/members/", self.prefix);
        // '0' is the byte after '/', so this ends the range of the prefix.
        let end = format!("{}/members0", self.prefix).into_bytes();
        let found = self.range(&connection, members.clone().into_bytes(), end).await?;
        let all = found.kvs.iter().filter_map(|kv| {
            let id = std::str::from_utf8(&kv.key).ok()?.strip_prefix(&members)?.to_owned();
            let entry = std::str::from_utf8(&kv.value).ok()?.trim().to_owned();
            // As in etcd, malformed registrations are ignored.
            let registered = Registered { id, entry, created: kv.create_revision };
            registered.entry.contains('=').then_some(registered)
        });
        let members = registry::admitted(all.collect(), size, &self.id)?;
        let revision = found.header.map_or(0, |header| header.revision);
        Ok(RegistryState { size, members, revision })
    }

    async fn range(
        &self,
        connection: &RegistryClient,
        key: Vec<u8>,
        range_end: Vec<u8>,
    ) -> Result<proto::etcdserverpb::RangeResponse, RequestError> {
        let range =
            RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
        let mut client = KvClient::new(connection.channel.clone());
        let answer = client.range(connection.request(range));
        self.in_time(answer).await
    }

    async fn register(&self, entry: &str) -> Result<(), RequestError> {
        let connection = self.connect().await?;
        let key = format!("{}/members/{}", self.prefix, self.id).into_bytes();
        let put =
            PutRequest { key: key.into(), value: entry.to_owned().into(), ..Default::default() };
        let mut client = KvClient::new(connection.channel.clone());
        self.in_time(client.put(connection.request(put))).await.map(drop)
    }

    /// Waits for a change of the registered members after `revision`.
    async fn wait(&self, revision: i64) -> Result<(), RequestError> {
        let connection = self.connect().await?;
        let create = WatchCreateRequest {
            key: format!("{}/members/", self.prefix).into_bytes().into(),
            range_end: format!("{}/members0", self.prefix).into_bytes().into(),
            start_revision: revision + 1,
            ..Default::default()
        };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // Dropping the sender would end the watch stream.
        let (requests, outgoing) = tokio::sync::mpsc::channel(1);
        let _ = requests.send(request).await;
        let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
        let mut client = WatchClient::new(connection.channel.clone());
        let mut answers = self.in_time(client.watch(connection.request(outgoing))).await?;
        loop {
            match answers.message().await {
                // A canceled watch counts as a change, too: the members are read again.
                Ok(Some(answer)) if !answer.events.is_empty() || answer.canceled => return Ok(()),
                Ok(Some(_)) => {}
                Ok(None) => return Err(RequestError::Retryable("the watch ended".into())),
                Err(status) => return Err(request_error(&status)),
            }
        }
    }

    async fn in_time<T>(
        &self,
        answer: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RequestError> {
        match tokio::time::timeout(self.config.request_timeout, answer).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(request_error(&status)),
            Err(_) => Err(RequestError::Retryable("no response in time".into())),
        }
    }

    /// Connects to the first endpoint that answers, and logs in if a user is configured.
    async fn connect(&self) -> Result<RegistryClient, RequestError> {
        let mut why = "there is no endpoint".to_owned();
        for endpoint in &self.config.endpoints {
            match self.dial(endpoint).await {
                Ok(channel) => {
                    let token = self.log_in(&channel).await?;
                    return Ok(RegistryClient { channel, token });
                }
                Err(error) => why = format!("{endpoint}: {error}"),
            }
        }
        Err(RequestError::Retryable(why))
    }

    /// An auth token, if a user is configured and the registry has authentication enabled.
    async fn log_in(
        &self,
        channel: &Channel,
    ) -> Result<Option<MetadataValue<Ascii>>, RequestError> {
        let Some(user) = &self.config.user else { return Ok(None) };
        let request =
            AuthenticateRequest { name: user.name.clone(), password: user.password.clone() };
        let mut client = AuthClient::new(channel.clone());
        let answer =
            tokio::time::timeout(self.config.request_timeout, client.authenticate(request));
        match answer.await {
            Ok(Ok(answer)) => {
                let token = answer.into_inner().token.parse();
                token.map(Some).map_err(|_| RequestError::Retryable("invalid auth token".into()))
            }
            // As in etcd's client: no token is needed while authentication is off.
            Ok(Err(status)) if status.code() == tonic::Code::FailedPrecondition => Ok(None),
            Ok(Err(status)) => Err(request_error(&status)),
            Err(_) => Err(RequestError::Retryable("no response in time".into())),
        }
    }

    async fn dial(&self, endpoint: &str) -> Result<Channel, String> {
        let config = self.config;
        let is_secure = endpoint.starts_with("https://")
            || config.secure.cert.is_some()
            || config.secure.cacert.is_some()
            || !config.secure.insecure_transport;
        let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
        let url = format!("{}://{address}", if is_secure { "https" } else { "http" });
        let tls = Tls::open(TlsOptions {
            cert_file: config.secure.cert.clone(),
            key_file: config.secure.key.clone(),
            trusted_ca_file: config.secure.cacert.clone(),
            self_signed: config.secure.insecure_skip_verify,
            ..TlsOptions::default()
        });
        let dialer = Dialer::new(tls.map_err(|error| error.to_string())?);
        let configure = |endpoint: Endpoint| {
            endpoint
                .connect_timeout(config.dial_timeout)
                .http2_keep_alive_interval(config.keepalive_time)
                .keep_alive_timeout(config.keepalive_timeout)
        };
        let connected = dialer.connect(&url, config.dial_timeout, configure);
        let connected = tokio::time::timeout(config.dial_timeout, connected).await;
        connected.map_err(|_| "no response in time".to_owned())?
    }
}

/// Distinguishes permanent errors from those worth a retry.
fn request_error(status: &Status) -> RequestError {
    match status.code() {
        Code::InvalidArgument
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::Unimplemented
        | Code::FailedPrecondition => DiscoveryError::Refused(status.message().to_owned()).into(),
        _ => RequestError::Retryable(status.message().to_owned()),
    }
}
