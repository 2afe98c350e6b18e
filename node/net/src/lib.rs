//! Addresses, sockets and TLS, for members and for clients.
//!
//! [`tls`] builds all TLS configurations, for clients and peers in both directions, and [`Dialer`]
//! opens all connections.
//!
//! Invariant: a [`Connection`] is only returned after all checks. If it uses TLS and client
//! certificates are required, its certificate is valid, not revoked, and allowed.

mod address;
mod connection;
mod dial;
pub mod go_tls_errors;
mod listener;
mod page;
mod security;
pub mod sniff;
pub mod tls;
pub mod tunnel;

pub use address::{AddressError, SocketAddress, Url, merge, plain_host};
pub use connection::{Connection, Socket};
pub use dial::{DialError, DialStep, Dialer, Dialling, Route, Routing};
pub use listener::{ListenError, Listener, SocketOptions, bind};
pub use page::PageError;
pub use security::{Security, SecurityError, TlsConfigs, url_without_pair};
pub use tls::{Protocol as TlsProtocol, TlsOptions, Version as TlsVersion};
