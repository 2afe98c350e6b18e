//! Background work of a server that no client requests.
//!
//! | module | what it does |
//! |---|---|
//! | [`tasks`] | lease expiry, auto compaction, catch-up and progress of watchers |
//! | [`corruption_check`] | compares the members' data and raises the CORRUPT alarm |
//! | [`versions`] | sets the cluster version and completes downgrades |
//! | [`damage`] | stops this member when its store is damaged |
//! | [`memory`] | raises the NOSPACE alarm near the memory limit |
//! | [`startup_defrag`] | defragments the store before the member serves |
//! | [`v2_expiry`] | deletes expired keys of the v2 API |

pub mod corruption_check;
pub mod damage;
pub mod memory;
pub mod startup_defrag;
pub mod tasks;
pub mod v2_expiry;
pub mod versions;

use std::time::Duration;

use crate::api::Service;
use crate::util::task;

/// Pause before a failed proposal is retried: often there is no leader at the moment.
const RETRY: Duration = Duration::from_millis(200);

/// Starts the tasks that need the API service, once the member serves clients.
pub fn start(service: &Service) {
    task::spawn(damage::watch(service.member.clone()));
    if !service.member.config.only_for_viewing {
        task::spawn(memory::watch(service.clone()));
    }
    task::spawn(corruption_check::periodic(service.clone()));
    task::spawn(corruption_check::after_compactions(service.clone()));
    task::spawn(versions::end_downgrades(service.clone()));
    task::spawn(versions::monitor(service.clone()));
}
