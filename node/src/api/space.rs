//! Admission of writes that add data: the storage quota and the memory limit. Both refuse with
//! etcd's error and raise the NOSPACE alarm, which clients and operators know.
//!
//! # Invariant
//! A write beyond the allowance of the last measurement waits for a new one, so that no writer
//! outruns `maintenance::memory`, which measures for the writes that other members admit.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use proto::command::command::Kind;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use tonic::Status;

use super::Service;
use super::memory_pressure::{self, Headroom, MemoryPressure};
use crate::rpc_errors;
use crate::util::memory_limit::{MemoryLimits, MemoryUse};
use crate::util::turns;

/// The shell around [`MemoryPressure`].
pub struct MemoryGauge {
    limits: MemoryLimits,
    /// The cost of all admitted writes.
    admitted: AtomicU64,
    /// The value of `admitted` at which the memory is measured again.
    admitted_max: AtomicU64,
    last: Mutex<LastMeasurement>,
}

#[derive(Default)]
struct LastMeasurement {
    pressure: MemoryPressure,
    admitted: u64,
    stored: u64,
    /// Set while writes are refused.
    exhausted: Option<MemoryUse>,
    /// Whether memory was exhausted during this member's present alarm.
    caused_alarm: bool,
}

impl Default for MemoryGauge {
    fn default() -> Self {
        let (admitted, admitted_max, last) = Default::default();
        Self { limits: MemoryLimits::of_process(), admitted, admitted_max, last }
    }
}

fn memory_advice(memory: MemoryUse) -> String {
    format!(
        "this member came near its memory limit ({memory}), so the cluster refuses writes; raise \
         the limit, or delete keys and compact, then run `etcdctl alarm disarm`"
    )
}

impl Service {
    /// Refuses a write of `cost` bytes that exceeds the storage quota or the memory limit.
    pub async fn check_quota(&self, cost: u64) -> Result<(), Status> {
        if cost == 0 || (self.member.has_room_for(cost) && self.has_memory_for(cost)) {
            return Ok(());
        }
        if !self.has_own_space_alarm() {
            let service = self.clone();
            // Not awaited: the request is refused in any case.
            turns::spawn("alarm", async move { service.raise_space_alarm().await });
        }
        Err(rpc_errors::no_space())
    }

    fn has_memory_for(&self, cost: u64) -> bool {
        let gauge = &self.memory;
        let admitted = gauge.admitted.fetch_add(cost, Ordering::Relaxed) + cost;
        admitted <= gauge.admitted_max.load(Ordering::Relaxed)
            // Only the duty ends the refusals, so that they cost no measurement.
            || (gauge.last.lock().exhausted.is_none()
                && !matches!(self.measure_memory(), Headroom::Exhausted(_)))
    }

    /// Measures the memory, and sets the allowance of the writes that follow.
    pub(crate) fn measure_memory(&self) -> Headroom {
        let gauge = &self.memory;
        let uses = gauge.limits.measure();
        let (stored, has_alarm) = (self.member.db_size_in_use(), self.has_own_space_alarm());
        let mut last = gauge.last.lock();
        let admitted = gauge.admitted.load(Ordering::Relaxed);
        // The store also grows by the writes that other members have admitted.
        let written = (admitted - last.admitted).max(stored.saturating_sub(last.stored));
        (last.admitted, last.stored) = (admitted, stored);
        let headroom = last.pressure.observe(&uses, written, self.member.started.elapsed());
        let (admitted_max, exhausted) = match headroom {
            Headroom::Unlimited => (u64::MAX, None),
            Headroom::Bytes(bytes) => (admitted.saturating_add(bytes), None),
            Headroom::Exhausted(memory) => (0, Some(memory)),
        };
        gauge.admitted_max.store(admitted_max, Ordering::Relaxed);
        if let Some(memory) = exhausted.filter(|_| !last.caused_alarm) {
            tracing::error!("{}", memory_advice(memory));
        }
        // The alarm may still be on its way when the memory of refused requests is free again.
        let was_exhausted = std::mem::replace(&mut last.exhausted, exhausted).is_some();
        last.caused_alarm =
            exhausted.is_some() || (last.caused_alarm && (has_alarm || was_exhausted));
        headroom
    }

    /// For `Status`: the sentence, if memory is the cause of this member's alarm. After a restart
    /// only the present use tells that.
    pub(super) fn memory_error(&self) -> Option<String> {
        if !self.has_own_space_alarm() {
            return None;
        }
        let (memory, room) = memory_pressure::tightest(&self.memory.limits.measure())?;
        let is_near = room < memory_pressure::reserve(memory.limit);
        (is_near || self.memory.last.lock().caused_alarm).then(|| memory_advice(memory))
    }

    pub(crate) fn has_own_space_alarm(&self) -> bool {
        let alarms = self.member.state.read().alarms.list(AlarmType::Nospace);
        alarms.iter().any(|alarm| alarm.member_id == self.member.id())
    }

    /// Proposes this member's NOSPACE alarm. It has priority over writes.
    pub(crate) async fn raise_space_alarm(&self) {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: self.member.id(),
            alarm: AlarmType::Nospace as i32,
        };
        let command = crate::state::apply::permissions::encode_by_member(Kind::Alarm(alarm));
        if let Err(error) = self.handle.propose_first(command).await {
            tracing::debug!(%error, "the NOSPACE alarm was not raised");
        }
    }
}
