//! Writes by prefix: how many changes a second each directory gets, over the last seconds.
//!
//! Every change counts for its key and all directories above it. The counts fade, so that they show
//! what happens now. [`WriteRates::heaviest`] divides all keys into a few prefixes: the busiest is
//! divided further as long as there is room and its parts are large.

use client::key_range::{next_level, parent, separator};
use std::collections::HashMap;
use text::order::Order as _;

/// The prefix of all keys.
const ALL_KEYS: &[u8] = b"";
/// After this time, a change counts for about a third.
const FADE_MS: f64 = 15_000.0;
/// A prefix with a smaller count is forgotten.
const LEAST: f64 = 0.05;
/// How many prefixes are counted. Those with the smallest counts go first; the directories above
/// them keep their changes.
const PREFIXES_MOST: usize = 20_000;
const LEVELS_MOST: usize = 12;
/// The share of its directory that a part must have to be shown by itself.
const PART_LEAST: f64 = 0.1;
/// The same for a single key.
const KEY_LEAST: f64 = 0.5;
/// A smaller remainder of a directory is not shown.
const REST_LEAST: f64 = 0.02;

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    changes: f64,
    bytes: f64,
}

#[derive(Clone, Debug, Default)]
pub struct WriteRates {
    counts: HashMap<Vec<u8>, Count>,
    /// When counting began.
    began_ms: Option<u64>,
    faded_ms: u64,
}

/// A prefix and its part of the changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RateRow {
    pub prefix: Vec<u8>,
    /// Whether parts of the prefix have rows of their own, and this is the remainder.
    pub rest: bool,
    pub changes_per_s: f64,
    pub bytes_per_s: f64,
}

impl WriteRates {
    /// Counts a change of a key with a value of this size.
    pub fn add(&mut self, key: &[u8], bytes: usize) {
        let mut prefix = Vec::new();
        self.count(&prefix, bytes);
        for _ in 0..LEVELS_MOST {
            let Some(next) = next_level(&prefix, key) else { break };
            self.count(&next, bytes);
            prefix = next;
        }
        if !key.ends_with(&[separator()]) {
            self.count(key, bytes);
        }
    }

    fn count(&mut self, prefix: &[u8], bytes: usize) {
        let count = match self.counts.get_mut(prefix) {
            Some(count) => count,
            None => self.counts.entry(prefix.to_vec()).or_default(),
        };
        count.changes += 1.0;
        count.bytes += bytes as f64;
    }

    /// Lets the counts fade.
    pub fn pass_time(&mut self, now_ms: u64) {
        self.began_ms.get_or_insert(now_ms);
        let passed = now_ms.saturating_sub(self.faded_ms) as f64;
        self.faded_ms = now_ms;
        let factor = (-passed / FADE_MS).exp();
        let mut least = LEAST;
        self.counts.retain(|_, count| {
            count.changes *= factor;
            count.bytes *= factor;
            count.changes >= least
        });
        while self.counts.len() > PREFIXES_MOST {
            least *= 2.0;
            self.counts.retain(|_, count| count.changes >= least);
        }
    }

    /// The time that a count stands for: shorter at the beginning.
    fn seconds(&self) -> f64 {
        let counted = self.faded_ms.saturating_sub(self.began_ms.unwrap_or(self.faded_ms));
        FADE_MS / 1_000.0 * (1.0 - (-(counted.max(1_000) as f64) / FADE_MS).exp())
    }

    fn row(&self, prefix: &[u8], rest: bool, count: Count) -> RateRow {
        let seconds = self.seconds();
        RateRow {
            prefix: prefix.to_vec(),
            rest,
            changes_per_s: count.changes / seconds,
            bytes_per_s: count.bytes / seconds,
        }
    }

    /// All changes together.
    pub fn total(&self) -> RateRow {
        self.row(ALL_KEYS, false, self.counts.get(ALL_KEYS).copied().unwrap_or_default())
    }

    /// At most this many prefixes that together have all changes, the busiest first.
    pub fn heaviest(&self, most: usize) -> Vec<RateRow> {
        let Some(all) = self.counts.get(ALL_KEYS) else { return Vec::new() };
        // Rows with the question whether they can be divided.
        let mut rows = vec![(self.row(ALL_KEYS, false, *all), true)];
        while let Some(at) = busiest(&rows) {
            let parts = self.parts(&rows[at].0.prefix);
            if parts.is_empty() || rows.len() - 1 + parts.len() > most {
                rows[at].1 = false;
            } else {
                rows.remove(at);
                rows.extend(parts.into_iter().map(|row| {
                    let open = !row.rest;
                    (row, open)
                }));
            }
        }
        let mut rows: Vec<RateRow> = rows.into_iter().map(|(row, _)| row).collect();
        rows.order_by(|a, b| {
            b.changes_per_s.total_cmp(&a.changes_per_s).then_with(|| a.prefix.cmp(&b.prefix))
        });
        rows
    }

    /// The large parts of a directory, and the remainder. None if all parts are small.
    fn parts(&self, directory: &[u8]) -> Vec<RateRow> {
        let Some(whole) = self.counts.get(directory) else { return Vec::new() };
        let mut rest = *whole;
        let mut parts = Vec::new();
        for (prefix, count) in &self.counts {
            let is_part = prefix.len() > directory.len() && parent(prefix) == directory;
            let is_key = !prefix.ends_with(&[separator()]);
            let least = if is_key { KEY_LEAST } else { PART_LEAST };
            if is_part && count.changes >= whole.changes * least {
                rest.changes -= count.changes;
                rest.bytes -= count.bytes;
                parts.push(self.row(prefix, false, *count));
            }
        }
        if !parts.is_empty() && rest.changes > whole.changes * REST_LEAST {
            parts.push(self.row(directory, true, rest));
        }
        parts
    }
}

/// The busiest row that may be divided.
fn busiest(rows: &[(RateRow, bool)]) -> Option<usize> {
    let open = rows.iter().enumerate().filter(|(_, (_, open))| *open);
    open.max_by(|(_, (a, _)), (_, (b, _))| a.changes_per_s.total_cmp(&b.changes_per_s))
        .map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates(keys: &[(&str, usize)]) -> WriteRates {
        let mut rates = WriteRates::default();
        rates.pass_time(1_000);
        for (key, times) in keys {
            for _ in 0..*times {
                rates.add(key.as_bytes(), 10);
            }
        }
        rates
    }

    fn shown(rates: &WriteRates, most: usize) -> Vec<String> {
        let total = rates.total().changes_per_s;
        let row = |row: RateRow| {
            let percent = (row.changes_per_s / total * 100.0).round();
            let rest = if row.rest { " other" } else { "" };
            format!("{}{rest} {percent}", String::from_utf8_lossy(&row.prefix))
        };
        rates.heaviest(most).into_iter().map(row).collect()
    }

    #[test]
    fn the_busiest_prefix_is_divided_while_there_is_room() {
        let many: Vec<(String, usize)> = (0..60).map(|n| (format!("/reg/pods/p{n}"), 1)).collect();
        let mut keys: Vec<(&str, usize)> = many.iter().map(|(key, n)| (key.as_str(), *n)).collect();
        keys.extend([("/reg/leases/a", 15), ("/reg/leases/b", 14), ("/app/hot", 11)]);
        let rates = rates(&keys);
        assert_eq!(shown(&rates, 1), ["/ 100"]);
        assert_eq!(shown(&rates, 2), ["/reg/ 89", "/app/hot 11"]);
        assert_eq!(
            shown(&rates, 6),
            ["/reg/pods/ 60", "/reg/leases/a 15", "/reg/leases/ other 14", "/app/hot 11"]
        );
    }

    #[test]
    fn counts_fade_and_their_number_is_bounded() {
        let mut rates = WriteRates::default();
        for second in 1..=40 {
            rates.pass_time(second * 1_000);
            for n in 0..1_000 {
                rates.add(format!("/jobs/{second}-{n}/state").as_bytes(), 10);
            }
        }
        let total = rates.total();
        assert!((total.changes_per_s - 1_000.0).abs() < 80.0, "{total:?}");
        assert!((total.bytes_per_s - 10_000.0).abs() < 800.0, "{total:?}");
        rates.pass_time(41_000);
        assert!(rates.counts.len() <= PREFIXES_MOST, "{}", rates.counts.len());
        assert_eq!(shown(&rates, 6), ["/jobs/ 100"], "none of its parts is large");
        rates.pass_time(400_000);
        assert!(rates.counts.is_empty());
        assert_eq!(rates.heaviest(6), []);
    }
}
