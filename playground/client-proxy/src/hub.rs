//! What all connections of the proxies share.
//!
//! Invariant: no lock is held across an await, and the ledger is locked last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Instant, UNIX_EPOCH};

use client::User;
use link_proxies::ClientLinks;
use parking_lot::Mutex;
use protocol::call::{Call, CallError};
use protocol::call_fault::CallRule;
use tokio::sync::{Semaphore, broadcast, watch};
use tonic::Status;

use crate::{framing, ledger::Ledger, rules::Rules, streams::Watching};

/// Longer texts of errors are cut.
const ERROR_CHARACTERS_MAX: usize = 300;

pub struct Hub {
    pub ledger: Mutex<Ledger>,
    pub rules: Mutex<Rules>,
    /// The open watch streams, by number.
    pub watching: Mutex<BTreeMap<u64, Arc<Mutex<Watching>>>>,
    /// The last login of each client of a local cluster. Setting its password again ends its tokens.
    pub logins: Mutex<BTreeMap<String, User>>,
    /// The faults that close or silence connections.
    pub connection_faults: broadcast::Sender<CallRule>,
    /// Whether silenced connections stay so.
    pub is_silencing: watch::Sender<bool>,
    /// Before a remote cluster: the URL of each member, and that of its proxy.
    pub detours: Mutex<Vec<(String, String)>>,
    /// `None` before a remote cluster.
    pub links: Option<ClientLinks>,
    /// The bytes that large messages may still take.
    pub room: Arc<Semaphore>,
    /// The open calls of all connections.
    pub open_calls: Arc<AtomicUsize>,
    pub salt: u32,
    started: (Instant, u64),
    numbers: AtomicU64,
}

impl Hub {
    pub fn new(links: Option<ClientLinks>) -> Self {
        let unix_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        Self {
            ledger: Mutex::default(),
            rules: Mutex::default(),
            watching: Mutex::default(),
            logins: Mutex::default(),
            connection_faults: broadcast::Sender::new(64),
            is_silencing: watch::Sender::new(false),
            detours: Mutex::default(),
            links,
            room: Arc::new(Semaphore::new(framing::HELD_MAX)),
            open_calls: Arc::default(),
            salt: rand::random(),
            started: (Instant::now(), unix_us),
            numbers: AtomicU64::new(1),
        }
    }

    /// Microseconds since 1970, on a clock that does not jump.
    pub fn now_us(&self) -> u64 {
        self.started.1 + self.started.0.elapsed().as_micros() as u64
    }

    /// A number that is given once.
    pub fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// Records a call that ends now.
    pub fn record(&self, call: Call, began_us: u64, error: Option<&Status>) {
        let unix_us = self.now_us();
        let (took_us, error) = (unix_us.saturating_sub(began_us), error.map(call_error));
        self.ledger.lock().record(Call { unix_us, took_us, error, ..call });
    }
}

pub fn call_error(status: &Status) -> CallError {
    let text = status.message().chars().take(ERROR_CHARACTERS_MAX).collect();
    CallError { code: status.code() as i32, text }
}
