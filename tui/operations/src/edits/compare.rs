//! Compares the keys below two prefixes: reads both in order, and each at one revision.

use super::{ClusterSession, REPORT_EVERY};
use crate::edits::{Compared, Comparison, Difference, DifferentKey};
use client::key_range::KeyRange;
use client::pages::Pages;
use client::{Failure, Pool};
use proto::mvccpb::KeyValue;
use std::cmp::Ordering;
use std::collections::VecDeque;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// More different keys are counted, but not named.
const NAMED_MOST: u64 = 10_000;
/// How much of a value is shown, and how much of that is before the first difference.
const SHOWN_BYTES: usize = 300;
const BEFORE_BYTES: usize = 30;
const KEPT_BYTES_MOST: usize = 32 << 20;

/// The keys below a prefix, in order.
struct Side<'a> {
    pool: &'a Pool,
    pages: Pages,
    prefix: &'a [u8],
    waiting: VecDeque<KeyValue>,
}

impl<'a> Side<'a> {
    fn new(pool: &'a Pool, prefix: &'a [u8], revision: i64) -> Self {
        let pages = Pages::new(vec![KeyRange::of_prefix(prefix)], revision);
        Self { pool, pages, prefix, waiting: VecDeque::new() }
    }

    /// Reads the next page if there is no key left.
    async fn fill(&mut self) -> Result<(), Failure> {
        if self.waiting.is_empty()
            && let Some(kvs) = self.pages.next(self.pool).await?
        {
            self.waiting = kvs.into();
        }
        Ok(())
    }

    /// The name of the next key below the prefix.
    fn name(&self) -> Option<&[u8]> {
        self.waiting.front().map(|kv| &kv.key[self.prefix.len()..])
    }

    /// Whether the user may not read the key of this name, so that its absence says nothing.
    fn hides(&self, name: Option<&[u8]>) -> bool {
        !self.pool.may_read(&[self.prefix, name.unwrap_or_default()].concat())
    }
}

impl ClusterSession {
    pub async fn compare(self, comparison: Comparison, messages: mpsc::Sender<Compared>) {
        let mut compared = Compared::default();
        let outcome = self.find_differences(&comparison, &messages, &mut compared).await;
        compared.failure = outcome.err();
        compared.done = true;
        // Fails only when the session has ended.
        let _ = messages.send(compared).await;
    }

    async fn find_differences(
        &self,
        comparison: &Comparison,
        messages: &mpsc::Sender<Compared>,
        compared: &mut Compared,
    ) -> Result<(), Failure> {
        let other = match &comparison.cluster {
            Some(cluster) => &self.elsewhere(cluster, false).await?,
            None => self,
        };
        let mut here = Side::new(&self.pool, &comparison.here, 0);
        let mut there = Side::new(&other.pool, &comparison.there, comparison.revision);
        let mut sent = Instant::now();
        loop {
            here.fill().await?;
            there.fill().await.map_err(|it| it.of_read_at(comparison.revision))?;
            let order = match (here.name(), there.name()) {
                (None, None) => {
                    compared.partial = here.pages.partial || there.pages.partial;
                    return Ok(());
                }
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(a), Some(b)) => a.cmp(b),
            };
            let is_hidden = match order {
                Ordering::Less => there.hides(here.name()),
                Ordering::Greater => here.hides(there.name()),
                Ordering::Equal => false,
            };
            let ours = here.waiting.pop_front_if(|_| order.is_le());
            let theirs = there.waiting.pop_front_if(|_| order.is_ge());
            if !is_hidden {
                add(compared, comparison.here.len(), comparison.there.len(), ours, theirs);
            }
            if sent.elapsed() >= REPORT_EVERY {
                sent = Instant::now();
                let found = std::mem::take(&mut compared.found);
                let news = Compared { found, ..compared.clone() };
                // Fails only when the session has ended.
                let _ = messages.send(news).await;
            }
        }
    }
}

/// Takes a key that is on one side, or both versions of one.
fn add(
    compared: &mut Compared,
    here: usize,
    there: usize,
    ours: Option<KeyValue>,
    theirs: Option<KeyValue>,
) {
    let (count, difference) = match (&ours, &theirs) {
        (Some(a), Some(b)) if a.value == b.value => {
            compared.same += 1;
            return;
        }
        (Some(_), Some(_)) => (&mut compared.changed, Difference::Changed),
        (Some(_), None) => (&mut compared.only_here, Difference::OnlyHere),
        _ => (&mut compared.only_there, Difference::OnlyThere),
    };
    *count += 1;
    if compared.changed + compared.only_here + compared.only_there > NAMED_MOST {
        return;
    }
    let value = |kv: &Option<KeyValue>| kv.as_ref().map(|kv| kv.value.clone()).unwrap_or_default();
    let (a, b) = (value(&ours), value(&theirs));
    let common = a.iter().zip(b.iter()).take_while(|(a, b)| a == b).count();
    let from = common.saturating_sub(BEFORE_BYTES);
    let part = |value: &[u8]| {
        let end = value.len().min(from + SHOWN_BYTES);
        let (before, after) = (from > 0, end < value.len());
        let text = text::escape(&value[from.min(end)..end]);
        format!("{}{text}{}", if before { "…" } else { "" }, if after { "…" } else { "" })
    };
    let name = match (&ours, &theirs) {
        (Some(kv), _) => text::escape(&kv.key[here..]),
        (None, Some(kv)) => text::escape(&kv.key[there..]),
        (None, None) => return,
    };
    let mut values = None;
    if compared.kept_bytes + a.len() + b.len() <= KEPT_BYTES_MOST {
        compared.kept_bytes += a.len() + b.len();
        values = Some([a.to_vec(), b.to_vec()].into());
    }
    compared.found.push(DifferentKey { name, difference, here: part(&a), there: part(&b), values });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_shown_from_the_first_difference_on() {
        let kv = |key: &str, value: String| {
            let (key, value) = (key.as_bytes().to_vec().into(), value.into_bytes().into());
            Some(KeyValue { key, value, ..KeyValue::default() })
        };
        let mut compared = Compared::default();
        let long = "x".repeat(1_000);
        add(&mut compared, 2, 3, kv("/ak", format!("{long}1")), kv("/bck", format!("{long}22")));
        add(&mut compared, 2, 3, kv("/as", "v".into()), kv("/bcs", "v".into()));
        add(&mut compared, 2, 3, None, kv("/bct", "v".into()));
        assert_eq!((compared.same, compared.changed, compared.only_there), (1, 1, 1));
        let before = "x".repeat(BEFORE_BYTES);
        let found = &compared.found[0];
        assert_eq!((found.name.as_str(), &found.here), ("k", &format!("…{before}1")));
        assert_eq!(found.there, format!("…{before}22"));
        assert_eq!((compared.found[1].name.as_str(), compared.found[1].here.as_str()), ("t", ""));
    }
}
