//! Notification that a read has found damage, from any thread to the task that waits for it.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Keeps the first report, so a waiter that comes later gets it as well.
#[derive(Default)]
pub(super) struct CorruptionNotice {
    why: Mutex<Option<String>>,
    reported: Notify,
}

impl CorruptionNotice {
    /// Reports damage.
    pub(super) fn report(&self, why: &str) {
        self.why.lock().get_or_insert_with(|| why.to_owned());
        self.reported.notify_one();
    }

    #[cfg(test)]
    pub(super) fn is_reported(&self) -> bool {
        self.why.lock().is_some()
    }

    /// Waits for a report.
    pub(super) async fn wait(&self) -> String {
        loop {
            if let Some(why) = self.why.lock().clone() {
                return why;
            }
            self.reported.notified().await;
        }
    }
}
