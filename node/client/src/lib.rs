//! The one way to call any etcd: for the terminal UI, the commands, the supervisor, drills and the load
//! generator.
//!
//! ```text
//! Connector    dials, with TLS
//!   Wire       one connection, whose calls carry the token of a Session
//!     Pool     the connections to one cluster: which to use, and how long to wait
//!       keys, pages, watch, members, rights, metrics
//! ```
//!
//! Invariant: every error is a [`Failure`], whose kind says whether the call may have been applied.
//! Only [`failure`] reads the text of an error.

pub mod certificates;
mod connector;
mod credentials;
mod deadline;
pub mod failure;
mod identity;
pub mod key_range;
pub mod key_walk;
pub mod keys;
pub mod kubernetes;
mod login;
pub mod members;
pub mod metrics;
pub mod pages;
pub mod pool;
pub mod rights;
pub mod snapshot;
pub mod v2;
pub mod watch;

pub use connector::{ConnectOptions, Connector};
pub use credentials::{Credentials, user_of_token};
pub use failure::{Failure, FailureKind, in_time, within};
pub use login::{Origins, Session, User, Wire};
pub use pool::Pool;
