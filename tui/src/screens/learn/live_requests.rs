//! The results of the course's live requests: a put, a linearizable get and a serializable get, ten
//! times a second each.
//!
//! A result belongs to the moment at which the request was sent, even if the answer arrives later,
//! so that an outage is drawn as long as clients experience it. Pure: times are arguments, in
//! milliseconds of one clock.

use crate::messages::msg::{FinishedRequest, REQUEST_KINDS};
use protocol::timeline::{CELL_MS, Cell, Series, Timeline};
use std::collections::VecDeque;

/// Cells kept for drawing: 90 seconds.
const CELLS_KEPT: u64 = 900;
/// Answers kept for measuring gaps: two minutes.
const ANSWERS_KEPT: usize = 1_200;
/// Later answers are drawn as late.
const LATE_MS: u64 = 500;
/// A request kind without an answer for this long has stopped.
const STOPPED_MS: u64 = 1_500;
/// A request kind is served if it was answered steadily for this long.
const STEADY_MS: u64 = 1_000;

/// The results of one kind of request.
#[derive(Clone, Debug, Default)]
struct Results {
    /// The number of the first cell kept.
    first: u64,
    cells: VecDeque<Cell>,
    /// When requests succeeded, sorted.
    answers: VecDeque<u64>,
    /// When the last failed request ended.
    failed: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct LiveRequests {
    results: [Results; REQUEST_KINDS.len()],
    now_ms: u64,
}

/// Whether a kind of request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// There are too few answers to tell.
    Unknown,
    Serving,
    Stopped,
}

impl LiveRequests {
    pub fn add(&mut self, request: FinishedRequest) {
        let Some(results) = self.results.get_mut(request.kind) else { return };
        let ended = request.sent_ms + request.took_ms;
        let late = request.result == Cell::Ok && request.took_ms > LATE_MS;
        let result = if late { Cell::Late } else { request.result };
        results.mark(request.sent_ms / CELL_MS, result);
        if request.result == Cell::Ok {
            if results.answers.len() == ANSWERS_KEPT {
                results.answers.pop_front();
            }
            let at = results.answers.partition_point(|answer| *answer <= ended);
            results.answers.insert(at, ended);
        } else {
            results.failed = results.failed.max(Some(ended));
        }
        self.now_ms = self.now_ms.max(ended);
    }

    /// Moves the clock on.
    pub fn set_now(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn service(&self, kind: usize) -> Service {
        let Some(results) = self.results.get(kind) else { return Service::Unknown };
        let Some(last) = results.answers.back() else {
            let stopped = results.failed.is_some_and(|failed| failed >= STOPPED_MS);
            return if stopped { Service::Stopped } else { Service::Unknown };
        };
        if self.now_ms.saturating_sub(*last) >= STOPPED_MS {
            return Service::Stopped;
        }
        let since = self.now_ms.saturating_sub(STEADY_MS);
        let recent = results.answers.iter().rev().take_while(|answer| **answer >= since).count();
        let failed = results.failed.is_some_and(|failed| failed >= since);
        let enough = (STEADY_MS / CELL_MS / 2) as usize;
        if recent >= enough && !failed { Service::Serving } else { Service::Unknown }
    }

    /// The longest time without an answer that ended after `since`, or has not ended.
    pub fn gap_ms(&self, kind: usize, since: u64) -> u64 {
        let Some(results) = self.results.get(kind) else { return 0 };
        let mut longest = 0;
        let mut before: Option<u64> = None;
        for end in results.answers.iter().copied().chain([self.now_ms]) {
            let from = before.unwrap_or(since.min(end));
            if end > since {
                longest = longest.max(end - from);
            }
            before = Some(end);
        }
        longest
    }

    /// Forgets the answers before this time, so that an earlier outage is no part of a later gap.
    pub fn forget_before(&mut self, since: u64) {
        for results in &mut self.results {
            results.answers.retain(|answer| *answer >= since);
        }
    }

    /// The results as a timeline, without faults and leaders.
    pub fn timeline(&self) -> Timeline {
        let last = self.now_ms / CELL_MS;
        let known = self.results.iter().filter(|results| !results.cells.is_empty());
        let first = known.map(|results| results.first).min().unwrap_or(last);
        let first = first.max(last.saturating_sub(CELLS_KEPT));
        let series = |(results, name): (&Results, &&str)| Series {
            name: (*name).to_owned(),
            cells: (first..=last).map(|number| results.cell(number)).collect(),
        };
        Timeline {
            cell_ms: CELL_MS,
            from_ms: first * CELL_MS,
            series: self.results.iter().zip(&REQUEST_KINDS).map(series).collect(),
            ..Timeline::default()
        }
    }
}

impl Results {
    /// Records a result. A cell shows the worst one.
    fn mark(&mut self, number: u64, result: Cell) {
        if self.cells.is_empty() {
            self.first = number;
        }
        if number < self.first {
            return;
        }
        // A jump of the clock must not allocate the cells between.
        if number >= self.first + self.cells.len() as u64 + CELLS_KEPT {
            self.cells.clear();
            self.first = number;
        }
        while self.first + (self.cells.len() as u64) <= number {
            self.cells.push_back(Cell::Empty);
        }
        while self.cells.len() as u64 > CELLS_KEPT {
            self.cells.pop_front();
            self.first += 1;
        }
        let Some(at) = number.checked_sub(self.first) else { return };
        if let Some(cell) = self.cells.get_mut(at as usize) {
            *cell = (*cell).max(result);
        }
    }

    fn cell(&self, number: u64) -> Cell {
        let at = number.checked_sub(self.first).map(|at| at as usize);
        at.and_then(|at| self.cells.get(at)).copied().unwrap_or(Cell::Empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(sent_ms: u64, took_ms: u64, result: Cell) -> FinishedRequest {
        FinishedRequest { kind: 0, sent_ms, took_ms, result }
    }

    fn steady(requests: &mut LiveRequests, from: u64, to: u64) {
        for sent in (from..to).step_by(100) {
            requests.add(request(sent, 3, Cell::Ok));
        }
    }

    #[test]
    fn a_late_answer_belongs_to_the_moment_of_the_request() {
        let mut requests = LiveRequests::default();
        steady(&mut requests, 0, 1_000);
        requests.add(request(2_000, 3, Cell::Ok));
        requests.add(request(1_000, 900, Cell::Ok));
        requests.add(request(1_100, 1_000, Cell::Unknown));
        let cells = &requests.timeline().series[0].cells;
        assert_eq!(cells[9..=13], [Cell::Ok, Cell::Late, Cell::Unknown, Cell::Empty, Cell::Empty]);
        assert_eq!(cells[20], Cell::Ok);
    }

    #[test]
    fn a_gap_is_counted_between_answers_and_up_to_now() {
        let mut requests = LiveRequests::default();
        steady(&mut requests, 0, 1_000);
        assert_eq!(requests.gap_ms(0, 500), 100);
        steady(&mut requests, 2_200, 3_000);
        assert_eq!(requests.gap_ms(0, 500), 1_300);
        assert_eq!(requests.gap_ms(0, 2_500), 100, "earlier gaps do not count");
        requests.set_now(6_000);
        assert_eq!(requests.gap_ms(0, 2_500), 3_097, "the gap has not ended");
    }

    #[test]
    fn service_stops_and_resumes() {
        let mut requests = LiveRequests::default();
        assert_eq!(requests.service(0), Service::Unknown);
        steady(&mut requests, 0, 2_000);
        assert_eq!(requests.service(0), Service::Serving);
        requests.add(request(2_000, 400, Cell::Refused));
        assert_eq!(requests.service(0), Service::Unknown, "after an error");
        requests.set_now(3_600);
        assert_eq!(requests.service(0), Service::Stopped);
        steady(&mut requests, 4_000, 6_000);
        assert_eq!(requests.service(0), Service::Serving);
    }

    #[test]
    fn requests_that_never_succeeded_have_stopped() {
        let mut requests = LiveRequests::default();
        for sent in (0..2_000).step_by(100) {
            requests.add(request(sent, 5, Cell::Refused));
        }
        assert_eq!(requests.service(0), Service::Stopped);
    }

    #[test]
    fn old_cells_are_dropped_and_jumps_allocate_nothing() {
        let mut requests = LiveRequests::default();
        steady(&mut requests, 0, 200_000);
        assert_eq!(requests.timeline().series[0].cells.len() as u64, CELLS_KEPT);
        requests.add(request(u64::MAX / 2, 1, Cell::Ok));
        assert_eq!(requests.results[0].cells.len(), 1);
        requests.add(request(5, 1, Cell::Ok));
        assert_eq!(requests.results[0].cells.len(), 1, "too old to show");
    }
}
