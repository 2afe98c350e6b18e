//! Sockets of a member: addresses, listeners, TLS, and connections to other members.
//!
//! All listening and dialling goes through this module, so that each limit is implemented once:
//! [`tls`] builds all TLS configurations, for clients and peers in both directions; [`accept`] is
//! the only accept loop, with the connection limit, the handshake timeout and the error for clients
//! that use the wrong protocol.
//!
//! Invariant: a [`Connection`] is only returned after all checks. If it uses TLS and client
//! certificates are required, its certificate is valid, not revoked, and allowed.

pub mod accept;
mod address;
mod connection;
pub mod cork;
mod dial;
pub mod go_tls_errors;
mod listener;
mod page;
pub mod pings;
mod security;
mod sniff;
pub mod tls;
pub mod tunnel;

pub use address::{AddressError, SocketAddress, Url, merge};
pub use connection::{Connection, Socket};
pub use dial::{DialError, DialStep, Dialer};
pub use listener::{ListenError, Listener, SocketOptions, bind};
pub use page::PageError;
pub use security::{Security, SecurityError, TlsConfigs, url_without_pair};
pub use tls::{Protocol as TlsProtocol, TlsOptions, Version as TlsVersion};
