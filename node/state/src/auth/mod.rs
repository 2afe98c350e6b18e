//! Authentication and authorization: users, roles and permissions, as replicated state.
//!
//! # Invariants
//! * [`Auth`] depends only on the commands applied to it: no clock, no random number, no password.
//!   Passwords are hashed with bcrypt before they enter the log.
//! * Every permission check on keys ends in [`Auth::may`], which takes a [`Span`]. The meaning of a
//!   request's `key` and `range_end` is defined once, in [`KeyRange`](crate::mvcc::KeyRange)
//!   (for watches in `watch::range`), and used by both the check and the execution.
//! * [`PermissionCheck`] covers a whole request, nested transactions included. The same code runs
//!   when a request arrives and when it is applied.
//! * The auth revision counts changes. A caller that was authenticated at an older revision must
//!   authenticate again, so a permission revoked in between is never used.
//!
//! [`Tokens`] is not replicated: each member remembers the tokens it saw being issued until they
//! expire, and loses them when it stops.
//!
//! Callers are identified by `authn` and `api::credentials`; `api::gate` knows the permission that
//! each RPC requires.

mod error;
mod permission_check;
pub mod rows;
mod span;
mod state;
#[cfg(test)]
mod tests;
mod tokens;

pub use error::AuthError;
pub use permission_check::PermissionCheck;
pub use rows::{BadAuthRow, dump, load};
pub use span::{Intervals, Span};
pub use state::{Auth, ROOT, Role, User};
pub use tokens::{TokenHash, Tokens};

/// The user that a request acts for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// Empty if the request is unauthenticated.
    pub name: String,
    /// The auth revision at which the user was authenticated.
    pub revision: u64,
}

/// The kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// Effect of an auth command on the tokens and watchers of each member, which are not replicated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthEvent {
    /// A token was issued by the entry with this index and term.
    Token { user: String, hash: TokenHash, index: u64, term: u64 },
    /// The tokens of this user are invalid.
    Forget(String),
    /// All tokens are invalid.
    ForgetAll,
    /// Permissions may have changed.
    Changed,
}
