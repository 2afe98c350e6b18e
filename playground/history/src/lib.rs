//! Checks the consistency of a cluster from the recorded history of its clients.
//!
//! A [`History`] contains all requests with their times and outcomes, all watches, and the events that the
//! cluster returns at the end. The check decides whether a store with etcd's guarantees could have behaved
//! like that. It needs no network and no processes.
//!
//! There are two independent checkers:
//!
//! * [`replay`] follows the revisions. Every answer carries one, every write makes one, so the
//!   order of everything is known and each answer can be compared with the state at its
//!   revision, in `n log n`. [`watches`] and [`leases`] use the same order.
//! * [`register`] trusts no revision. It searches for any order of the operations on a
//!   key that explains their results (Wing and Gong, with Lowe's memory of states).
//!
//! # Invariants
//! - A violation is proof: it names operations that no correct store could have answered like that. If an
//!   outcome is unknown, both possibilities are allowed.
//! - A history without observations proves nothing, and is reported as such.

mod causes;
pub mod committed;
pub mod expect;
pub mod leases;
pub mod record;
pub mod register;
pub mod replay;
#[cfg(test)]
mod tests;
pub mod verdict;
pub mod watches;

pub use record::History;
pub use verdict::{Report, Rule, Verdict, Violation};

/// How many states the search of one key may visit before it gives up.
const SEARCH_STATES: usize = 500_000;

/// Applies every check.
pub fn check(history: &History) -> Report {
    let mut report = Report::default();
    let committed = match committed::Committed::new(history) {
        Ok(committed) => committed,
        Err(violations) => {
            report.violations = violations;
            return report;
        }
    };
    replay::check(history, &committed, &mut report);
    watches::check(history, &committed, &mut report);
    leases::check(history, &committed, &mut report);
    replay::check_hashes(history, &mut report);
    register::check(history, SEARCH_STATES, &mut report);
    report
}
