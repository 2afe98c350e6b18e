//! Histograms of durations by kind of operation and success.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::command::command::Kind;

use super::applied::op_name;
use crate::util::prometheus::histogram::Histogram;
use crate::util::prometheus::page::Page;
use crate::util::sharded::Sharded;

/// A histogram for each kind and outcome that has occurred.
pub struct TimesByKind {
    /// The smallest bucket in seconds, and the number of buckets, each twice as large as the
    /// previous.
    bounds: (f64, i32),
    series: Sharded<BTreeMap<(&'static str, bool), Histogram>>,
}

impl TimesByKind {
    /// Creates the histograms with these buckets.
    pub fn new(first: f64, count: i32) -> Self {
        Self { bounds: (first, count), series: Sharded::new(BTreeMap::new()) }
    }

    /// Starts a measurement. It counts as failed unless [`Timed::end`] reports success.
    pub fn begin(&self, kind: &'static str) -> Timed<'_> {
        Timed { times: self, kind, success: false, began: Instant::now() }
    }

    /// Records a duration.
    pub fn observe(&self, kind: &'static str, success: bool, took: Duration) {
        if let Some(histogram) = self.series.read().get(&(kind, success)) {
            return histogram.observe(took);
        }
        let new = || Histogram::doubling(self.bounds.0, self.bounds.1);
        self.series.write().entry((kind, success)).or_insert_with(new).observe(took);
    }

    /// Writes the histograms, if there are any.
    pub(super) fn write(
        &self,
        page: &mut Page,
        (name, help): (&str, &str),
        labels: impl Fn(&str, bool) -> String,
    ) {
        let series = self.series.read();
        if series.is_empty() {
            return;
        }
        page.head(name, "histogram", help);
        for ((kind, success), histogram) in &*series {
            histogram.write_series(page, name, &labels(kind, *success));
        }
    }
}

/// A running measurement; the duration is recorded on drop.
pub struct Timed<'a> {
    times: &'a TimesByKind,
    kind: &'static str,
    success: bool,
    began: Instant,
}

impl Timed<'_> {
    /// Ends the measurement.
    pub fn end(mut self, success: bool) {
        self.success = success;
    }
}

impl Drop for Timed<'_> {
    fn drop(&mut self) {
        self.times.observe(self.kind, self.success, self.began.elapsed());
    }
}

/// The label `type` of a proposal in `etcd_server_request_duration_seconds`.
pub fn request_type(kind: &Kind) -> &'static str {
    match kind {
        Kind::AuthEnable(_) => "AuthEnable",
        Kind::AuthDisable(_) => "AuthDisable",
        Kind::Authenticate(_) => "Authenticate",
        Kind::UserAdd(_) => "AuthUserAdd",
        Kind::UserDelete(_) => "AuthUserDelete",
        Kind::UserPassword(_) => "AuthUserChangePassword",
        Kind::UserGrantRole(_) => "AuthUserGrantRole",
        Kind::UserRevokeRole(_) => "AuthUserRevokeRole",
        Kind::RoleAdd(_) => "AuthRoleAdd",
        Kind::RoleDelete(_) => "AuthRoleDelete",
        Kind::RoleGrantPermission(_) => "AuthRoleGrantPermission",
        Kind::RoleRevokePermission(_) => "AuthRoleRevokePermission",
        other => op_name(other),
    }
}
