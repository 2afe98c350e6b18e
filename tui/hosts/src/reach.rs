//! The route to a cluster's members.
//!
//! Invariant: a failure of ssh or kubectl is never passed on as a failure of a member.

use std::io;
use std::sync::Arc;

use net::{DialError, DialStep, Route, Routing, Socket, SocketAddress, Url};
use parking_lot::Mutex;

use crate::Error;
use crate::kube::Kube;
use crate::ssh::{self, Destination, Master, NoTunnel};

/// How the user has said that the members are reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// They run on this machine.
    Here,
    /// Through the first of these hosts that answers.
    Ssh(Vec<String>),
    /// `CONTEXT[/NAMESPACE]`, and the labels of the pods.
    Kube(String, Option<String>),
}

#[derive(Debug)]
pub struct Reach {
    /// The hosts that the user has named.
    pub(crate) entries: Vec<String>,
    /// The hosts of a restore, which stand in if all others are gone.
    pub(crate) new_hosts: Vec<String>,
    /// Those, and the members' hosts.
    gateways: Mutex<Vec<Destination>>,
    /// Each address that a member advertises, with the host of that member.
    homes: Mutex<Vec<(SocketAddress, Destination)>>,
    pub(crate) kube: Option<Arc<Kube>>,
    opened: tokio::time::Instant,
}

impl Reach {
    /// `known` are the sites of an earlier session: their hosts stand in for a host that is gone. With
    /// `may_ask`, ssh can use the terminal if it does not get through without.
    pub async fn open(
        way: &Way,
        known: &[crate::Site],
        new_hosts: &[String],
        may_ask: bool,
    ) -> Result<Arc<Self>, Error> {
        let (entries, kube) = match way {
            Way::Here => {
                os::require_linux("control of members on this machine, without --ssh or --kube,")?;
                (Vec::new(), None)
            }
            Way::Ssh(hosts) => (hosts.clone(), None),
            Way::Kube(place, labels) => {
                let kube = Kube::open(place, labels.as_deref()).await?;
                kube.forward_all().await;
                (Vec::new(), Some(Arc::new(kube)))
            }
        };
        let gateways = Mutex::new(entries.iter().map(|host| Destination::named(host)).collect());
        let reach = Self {
            entries,
            new_hosts: new_hosts.to_vec(),
            gateways,
            homes: Mutex::default(),
            kube,
            opened: tokio::time::Instant::now(),
        };
        known.iter().filter_map(|site| site.ssh.as_ref()).for_each(|host| reach.add_gateway(host));
        new_hosts.iter().for_each(|host| reach.add_gateway(&Destination::named(host)));
        if let Some(first) = reach.entries.first()
            && let Err(error) = reach.gateway().await
        {
            let first = Master::of(&Destination::named(first))?;
            if may_ask { first.open_asking().await? } else { return Err(error) }
        }
        Ok(Arc::new(reach))
    }

    /// The route for a client; `None` if the members are reached directly.
    pub fn route(self: &Arc<Self>) -> Option<Arc<dyn Route>> {
        (self.kube.is_some() || !self.entries.is_empty()).then(|| self.clone() as Arc<dyn Route>)
    }

    pub(crate) fn add_gateway(&self, host: &Destination) {
        let mut gateways = self.gateways.lock();
        if !gateways.is_empty() && !gateways.contains(host) {
            gateways.push(host.clone());
        }
    }

    /// From now on, connections to these members go through their own hosts, as long as those respond. A
    /// gateway may be on the other side of a partition.
    pub(crate) fn set_homes(&self, sites: &[crate::Site]) {
        let is_own = |url: &&String| {
            sites.iter().filter(|it| it.member.client_urls.contains(url)).count() == 1
        };
        let mut homes = self.homes.lock();
        homes.clear();
        for (site, host) in sites
            .iter()
            .filter(|it| it.known().is_ok())
            .filter_map(|it| Some((it, it.ssh.as_ref()?)))
        {
            homes.extend(
                site.member
                    .client_urls
                    .iter()
                    .filter(is_own)
                    .filter_map(|url| Some((Url::parse(url).ok()?.address, host.clone()))),
            );
        }
    }

    /// A host that answers, or why the first one does not. The first one is preferred, but a host that
    /// drops packets does not hold up the others.
    pub(crate) async fn gateway(&self) -> Result<Arc<Master>, Error> {
        let gateways = self.gateways.lock().clone();
        let masters = gateways.iter().map(Master::of).collect::<Result<Vec<_>, _>>()?;
        let first = masters.first().ok_or_else(|| Error::Route("no host is named".to_owned()))?;
        // Its outcome is read below.
        let _ = tokio::time::timeout_at(self.opened + ssh::HEAD_START, first.check()).await;
        for master in masters.iter().filter(|master| master.is_up()) {
            if Master::trouble(master).await.is_none() {
                return Ok(master.clone());
            }
        }
        let answer = |master: Arc<Master>| {
            Box::pin(async move { Master::trouble(&master).await.map_or(Ok(master), Err) })
        };
        let answers: Vec<_> = masters.iter().cloned().map(answer).collect();
        match futures::future::select_ok(answers).await {
            Ok((master, _)) => Ok(master),
            Err(last) => Err(first.check().await.err().unwrap_or(last)),
        }
    }

    async fn tunnel(&self, url: &Url) -> Result<Socket, NoTunnel> {
        let port = port_of(url)?;
        let Some(kube) = self.kube.clone() else {
            let home = self
                .homes
                .lock()
                .iter()
                .find(|it| it.0 == url.address)
                .and_then(|it| Master::of(&it.1).ok());
            if let Some(home) = home
                && let Ok(stream) = home.tunnel(url.host(), port).await
            {
                return Ok(Socket::Unix(stream));
            }
            let master = self.gateway().await.map_err(NoTunnel::Route)?;
            return master.tunnel(url.host(), port).await.map(Socket::Unix);
        };
        // A forward that is slow to start is there for the next attempt.
        let opened = tokio::spawn(kube.tunnel(url.host().to_owned(), port)).await;
        let stream = opened.map_err(|error| NoTunnel::Route(Error::Route(error.to_string())))??;
        Ok(Socket::Unix(stream))
    }
}

impl Route for Reach {
    fn open(self: Arc<Self>, url: Url) -> Routing<Result<Socket, DialError>> {
        Box::pin(async move { self.tunnel(&url).await.map_err(dial_error) })
    }

    fn trouble(self: Arc<Self>) -> Routing<Option<String>> {
        Box::pin(async move {
            let trouble = match &self.kube {
                Some(kube) => kube.listing().await.err(),
                None => self.gateway().await.err(),
            };
            trouble.map(|why| why.to_string())
        })
    }
}

fn port_of(url: &Url) -> Result<u16, NoTunnel> {
    let port = match &url.address {
        SocketAddress::Tcp(address) => address.rsplit(':').next().and_then(|it| it.parse().ok()),
        SocketAddress::Unix(_) => None,
    };
    port.ok_or_else(|| NoTunnel::Route(Error::Route("it carries no Unix sockets".to_owned())))
}

fn dial_error(why: NoTunnel) -> DialError {
    match why {
        NoTunnel::Route(why) => DialError { step: DialStep::Route, cause: io::Error::other(why) },
        NoTunnel::Target(why) => {
            DialError { step: DialStep::Connect, cause: io::Error::other(why) }
        }
    }
}

/// The route through a member's own host, which no partition between the members cuts.
pub fn own_route(site: &crate::Site) -> Option<Arc<dyn Route>> {
    Some(Master::of(site.ssh.as_ref()?).ok()?)
}

impl Route for Master {
    fn open(self: Arc<Self>, url: Url) -> Routing<Result<Socket, DialError>> {
        Box::pin(async move {
            let port = port_of(&url).map_err(dial_error)?;
            self.tunnel(url.host(), port).await.map(Socket::Unix).map_err(dial_error)
        })
    }

    fn trouble(self: Arc<Self>) -> Routing<Option<String>> {
        Box::pin(async move { Master::trouble(&self).await.map(|why| why.to_string()) })
    }
}
