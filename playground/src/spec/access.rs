//! How applications reach a cluster: with TLS, at another address, as a user.
//!
//! Invariant: the launcher's own way to a node is always its plain port on loopback. TLS, a proxy and
//! another address add a second client port to each node, and that one is advertised.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use serde::{Deserialize, Serialize};

use super::NodeSpec;
use crate::PlaygroundError;

/// The distance of the second client port from the first.
pub const SECOND_PORT: u16 = 2;

/// The default is the launcher's own way.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    /// Whether clients need TLS and a certificate of the cluster's authority.
    pub tls: bool,
    /// An address of this machine instead of loopback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<IpAddr>,
    /// Whether the second port belongs to a proxy, which sees the calls and injects faults.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub proxy: bool,
    /// `NAME:PASSWORD`, for etcdctl's variable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl Access {
    /// Whether nothing was asked for.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The URL of a node for applications.
    pub fn url(&self, node: &NodeSpec) -> String {
        if !self.tls && !self.proxy && self.host.is_none() {
            return node.client_url();
        }
        let host = self.host.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let address = SocketAddr::new(host, node.client_port.saturating_add(SECOND_PORT));
        format!("{}://{address}", if self.tls { "https" } else { "http" })
    }

    /// The names besides loopback under which clients know the nodes.
    pub fn other_hosts(&self) -> Vec<String> {
        let of_containers = ["host.docker.internal", "host.containers.internal"].map(str::to_owned);
        self.host
            .into_iter()
            .flat_map(|it| of_containers.iter().cloned().chain([it.to_string()]))
            .collect()
    }

    /// Checks the address before a cluster is created with it.
    pub fn check(&self) -> Result<(), PlaygroundError> {
        let is_own = |host: IpAddr| {
            !host.is_unspecified() && !host.is_multicast() && TcpListener::bind((host, 0)).is_ok()
        };
        match self.host {
            Some(host) if !is_own(host) => Err(PlaygroundError::Usage(format!(
                "clients cannot reach this machine at {host}: name one of its addresses, such as \
                 that of the bridge of the containers"
            ))),
            _ => Ok(()),
        }
    }
}
