//! Counts things that exist at the same time, such as open connections.

use std::sync::Arc;

/// The count; it equals the number of its [`TallyMark`]s.
#[derive(Default)]
pub struct Tally(Arc<()>);

/// Counts until it is dropped.
pub struct TallyMark {
    _counted: Arc<()>,
}

impl Tally {
    pub fn add(&self) -> TallyMark {
        TallyMark { _counted: self.0.clone() }
    }

    pub fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}
