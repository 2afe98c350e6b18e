//! The proxies of all members of a cluster. They have a thread of their own, so that no other work
//! delays a call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::User;
use link_proxies::ClientLinks;
use node::net::accept::{self, AcceptOptions};
use node::net::tls::Tls;
use node::net::{Dialer, SocketOptions, TlsOptions, bind};
use node::rpc_methods::METHODS;
use node::util::turns;
use parking_lot::Mutex;
use playground::PlaygroundError;
use playground::certificates::Certificates;
use playground::client_proxies::ClientProxies;
use protocol::call::{CallPage, LeaseId};
use protocol::call_fault::{CallFault, CallRule};
use protocol::clients::ClientsView;
use text::order::Order as _;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::connection::{self, Door};
use crate::hub::Hub;
use crate::rules::{self, RULES_MAX};
use crate::streams::Watching;

/// Connections of all clients together. Further ones wait.
const CONNECTIONS_MAX: usize = 4096;
/// Longer than a member's, so that the calls that arrive together leave in one write.
const TURN: Duration = Duration::from_millis(2);

/// How the proxies connect to the members.
#[derive(Clone)]
pub struct Members {
    /// For gRPC.
    pub grpc: Dialer,
    /// For HTTP/1.1.
    pub pages: Dialer,
}

/// The proxies of a cluster. They end when this is dropped.
pub struct Proxies {
    hub: Arc<Hub>,
    members: Members,
    accepting: AcceptOptions,
    /// Whether each member is paused. Dropping the sender closes its proxy.
    doors: Mutex<BTreeMap<String, watch::Sender<bool>>>,
    runtime: Handle,
    _end: oneshot::Sender<()>,
}

fn refused(error: impl std::fmt::Display) -> PlaygroundError {
    PlaygroundError::Refused(format!("the proxy for clients cannot start: {error}"))
}

/// Checks the name of a method, in any case.
///
/// # Errors
/// If etcd's API has no such method.
pub fn check_method(name: &str) -> Result<(), PlaygroundError> {
    if METHODS.iter().any(|it| it.name.eq_ignore_ascii_case(name)) {
        return Ok(());
    }
    Err(PlaygroundError::Usage(format!(
        "etcd has no method {name:?}: use Range, Put, DeleteRange, Txn, Watch, LeaseGrant, \
         LeaseKeepAlive or another name of its API"
    )))
}

impl Proxies {
    /// For the nodes of a local cluster. With certificates, clients need TLS.
    pub fn local(
        links: ClientLinks,
        certificates: Option<Certificates>,
    ) -> Result<Arc<dyn ClientProxies>, PlaygroundError> {
        let options = certificates.map(|files| TlsOptions {
            cert_file: Some(files.node),
            key_file: Some(files.node_key),
            trusted_ca_file: Some(files.authority),
            client_cert_auth: true,
            ..TlsOptions::default()
        });
        let tls = options.map(Tls::open).transpose().map_err(refused)?;
        let plain = Dialer::new(Tls::open(TlsOptions::default()).map_err(refused)?);
        let members = Members { grpc: plain.clone(), pages: plain };
        Ok(Arc::new(Self::start(Hub::new(Some(links)), members, tls)?))
    }

    /// For the members of a remote cluster.
    pub fn remote(members: Members) -> Result<Self, PlaygroundError> {
        Self::start(Hub::new(None), members, None)
    }

    fn start(hub: Hub, members: Members, tls: Option<Arc<Tls>>) -> Result<Self, PlaygroundError> {
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_all().max_blocking_threads(4).build().map_err(refused)?;
        let (handle, (end, ended)) = (runtime.handle().clone(), oneshot::channel::<()>());
        let thread = std::thread::Builder::new().name("clients".to_owned());
        // The sender is used for nothing but its end.
        let run = move || {
            turns::set_length(TURN);
            drop(runtime.block_on(ended));
        };
        thread.spawn(run).map_err(refused)?;
        // Each connection needs up to three files.
        let most = (accept::connection_limit().available_permits() / 3).min(CONNECTIONS_MAX);
        let accepting = AcceptOptions {
            side: "client",
            tls,
            limit: Arc::new(Semaphore::new(most)),
            threads: None,
        };
        let (hub, doors) = (Arc::new(hub), Mutex::default());
        Ok(Self { hub, members, accepting, doors, runtime: handle, _end: end })
    }

    /// Changes the watch streams in which a rule selects a watch, and returns the sum of the results.
    fn change_watches(&self, rule: &CallRule, change: impl Fn(&mut Watching) -> usize) -> usize {
        let change = |stream: &Arc<Mutex<Watching>>| {
            let mut stream = stream.lock();
            let changed = if stream.watches.count(rule) > 0 { change(&mut stream) } else { 0 };
            stream.wake();
            changed
        };
        self.hub.watching.lock().values().map(change).sum()
    }

    fn add(&self, rule: &CallRule) -> Result<usize, PlaygroundError> {
        rule.method.as_deref().map_or(Ok(()), check_method)?;
        let mut rules = self.hub.rules.lock();
        if rules.0.len() >= RULES_MAX {
            let why = format!("{RULES_MAX} call faults are active: heal removes them");
            return Err(PlaygroundError::Refused(why));
        }
        rules.0.push(rule.clone());
        drop(rules);
        let is_for_watches = rule.method.as_ref().is_none_or(|it| it.eq_ignore_ascii_case("Watch"));
        // A member without a leader also ends the streams that are open.
        Ok(self.change_watches(rule, |stream| {
            let ends = rule.fault == CallFault::NoLeader && stream.watches.call.require_leader;
            if ends && is_for_watches {
                stream.watches.call.fault = Some(rule.fault);
                stream.ending = Some(rules::error(rule.fault));
            }
            0
        }))
    }
}

impl ClientProxies for Proxies {
    fn open(&self, member: &str, listen: &str, url: &str) -> Result<(), PlaygroundError> {
        let options = SocketOptions { reuse_port: false, reuse_address: true };
        let listener = bind(&[listen.to_owned()], options).map_err(refused)?.pop();
        let address = listen.split_once("://").and_then(|(_, address)| address.parse().ok());
        let (listener, address) =
            listener.zip(address).ok_or_else(|| refused("it needs an IP address"))?;
        let (pause, mut paused) = watch::channel(false);
        let (hub, members, accepting) =
            (self.hub.clone(), self.members.clone(), self.accepting.clone());
        let (member, url) = (member.to_owned(), url.to_owned());
        if hub.links.is_none() {
            hub.detours.lock().push((url.clone(), listen.to_owned()));
        }
        self.doors.lock().insert(member.clone(), pause);
        let common = Arc::default();
        let door = Door { hub, member, address, url, members, paused: paused.clone(), common };
        self.runtime.spawn(async move {
            let serve = move |connection| connection::serve(door.clone(), connection);
            tokio::select! {
                () = accept::run(listener, accepting, serve) => {}
                () = async { while paused.changed().await.is_ok() {} } => {}
            }
        });
        Ok(())
    }

    fn close(&self, member: &str) {
        self.doors.lock().remove(member);
    }

    fn set_paused(&self, member: &str, is_paused: bool) {
        if let Some(door) = self.doors.lock().get(member) {
            door.send_replace(is_paused);
        }
    }

    fn names(&self) -> Vec<String> {
        self.hub.ledger.lock().names()
    }

    fn view(&self) -> ClientsView {
        let mut watches = Vec::new();
        for stream in self.hub.watching.lock().values() {
            let stream = &stream.lock().watches;
            watches.extend(stream.views().map(|(at, view)| (at, stream.call.client.clone(), view)));
        }
        watches.order_by_key(|(number, ..)| *number);
        let watches = watches.into_iter().map(|(_, client, view)| (client, view)).collect();
        let (members, faults) = (self.doors.lock().len(), self.hub.rules.lock().0.clone());
        let clients = self.hub.ledger.lock().views(watches, members, self.hub.now_us());
        ClientsView { clients, faults }
    }

    fn calls(&self, since: Option<u64>) -> CallPage {
        self.hub.ledger.lock().page(since)
    }

    fn inject(&self, rule: &CallRule) -> Result<usize, PlaygroundError> {
        match rule.fault {
            CallFault::SilenceWatch | CallFault::CompactWatch => {
                Ok(self.change_watches(rule, |stream| {
                    stream.watches.is_silenced = true;
                    stream.watches.count(rule)
                }))
            }
            CallFault::Disconnect | CallFault::SilenceConnection => {
                let open = self.hub.ledger.lock().connections(rule);
                if rule.fault == CallFault::SilenceConnection && open > 0 {
                    self.hub.is_silencing.send_replace(true);
                }
                // Fails if there is no connection.
                let _ = self.hub.connection_faults.send(rule.clone());
                Ok(open)
            }
            _ => self.add(rule),
        }
    }

    fn release_watches(&self, rule: &CallRule, compacted: i64) -> usize {
        self.change_watches(rule, |stream| {
            let ended = stream.watches.compact(rule, compacted, self.hub.now_us());
            let count = ended.len();
            stream.forged.extend(ended);
            stream.watches.is_silenced = false;
            count
        })
    }

    fn heal(&self) -> usize {
        let rules = std::mem::take(&mut self.hub.rules.lock().0).len();
        let release = |stream: &Arc<Mutex<Watching>>| {
            let mut stream = stream.lock();
            stream.wake();
            usize::from(std::mem::take(&mut stream.watches.is_silenced))
        };
        let silence = usize::from(self.hub.is_silencing.send_replace(false));
        rules + silence + self.hub.watching.lock().values().map(release).sum::<usize>()
    }

    fn leases(&self, rule: &CallRule) -> Vec<LeaseId> {
        self.hub.ledger.lock().leases(rule)
    }

    fn logins(&self, rule: &CallRule) -> Vec<User> {
        let logins = self.hub.logins.lock();
        let selected = logins.iter().filter(|(client, _)| rule.has_client(client));
        let by_name: BTreeMap<_, _> = selected.map(|(_, user)| (&user.name, user)).collect();
        by_name.into_values().cloned().collect()
    }
}
