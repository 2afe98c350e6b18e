//! Simulates a slow node by suspending its process for a part of every period.
//!
//! [`DutyCycle`] decides which signal is due now and when the next one is; it sends none.

use std::time::Duration;

use protocol::NodeState;

use crate::nodes::Signal;

/// Shorter than heartbeat intervals, so that the node is slow and does not seem to fail.
const PERIOD: Duration = Duration::from_millis(100);

/// The duty cycle of one process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DutyCycle {
    percent: u8,
    frozen: bool,
    /// Distinguishes the timers of this fault from those of an earlier one.
    pub number: u64,
}

/// One step of the cycle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CycleStep {
    /// The signal to send, if any.
    pub signal: Option<Signal>,
    /// The time until the next step; `None` if there is none.
    pub after: Option<Duration>,
}

impl DutyCycle {
    /// Suspends the process for `percent` of the time.
    pub fn new(percent: u8, number: u64) -> Self {
        Self { percent, frozen: false, number }
    }

    /// The next step for a process in this state.
    pub fn turn(&mut self, state: NodeState) -> CycleStep {
        let frozen_for = PERIOD * u32::from(self.percent.min(99)) / 100;
        match state {
            NodeState::Starting | NodeState::Running => {
                self.frozen = !self.frozen;
                let (signal, after) = match self.frozen {
                    true => (Signal::Stop, frozen_for),
                    false => (Signal::Continue, PERIOD - frozen_for),
                };
                CycleStep { signal: Some(signal), after: Some(after) }
            }
            // It is paused by order and stays so; the cycle continues when it is resumed.
            NodeState::Paused => {
                self.frozen = true;
                CycleStep { signal: None, after: Some(PERIOD) }
            }
            // A suspended process would not handle SIGTERM.
            NodeState::Stopping => CycleStep { signal: Some(Signal::Continue), after: None },
            NodeState::Stopped | NodeState::Exited | NodeState::Removed | NodeState::Unknown => {
                CycleStep { signal: None, after: None }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_runs_for_the_requested_share_of_the_time() {
        for percent in [1, 50, 95] {
            let mut duty = DutyCycle::new(percent, 1);
            let (mut frozen, mut running) = (Duration::ZERO, Duration::ZERO);
            for _ in 0..20 {
                let turn = duty.turn(NodeState::Running);
                let after = turn.after.unwrap();
                match turn.signal.unwrap() {
                    Signal::Stop => frozen += after,
                    Signal::Continue => running += after,
                    other => panic!("{other:?}"),
                }
            }
            assert_eq!(frozen * 100, (frozen + running) * u32::from(percent));
        }
    }

    #[test]
    fn a_paused_node_stays_paused_and_a_stopping_one_wakes() {
        let mut duty = DutyCycle::new(50, 1);
        assert_eq!(duty.turn(NodeState::Running).signal, Some(Signal::Stop));
        for _ in 0..3 {
            assert_eq!(duty.turn(NodeState::Paused).signal, None);
        }
        // Resumed: the process runs, or is about to.
        assert_eq!(duty.turn(NodeState::Running).signal, Some(Signal::Continue));
        assert_eq!(duty.turn(NodeState::Running).signal, Some(Signal::Stop));
        let last = duty.turn(NodeState::Stopping);
        assert_eq!((last.signal, last.after), (Some(Signal::Continue), None));
        assert_eq!(duty.turn(NodeState::Exited), CycleStep { signal: None, after: None });
    }
}
