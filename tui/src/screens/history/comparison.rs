//! Two versions of a key, line by line.

use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::values::difference;
use crate::widgets::theme::Tone;
use client::{Failure, FailureKind};
use operations::history::KeyVersion;

/// Values that are kept, so that the cursor can go back and forth.
const VALUES_KEPT: usize = 8;

#[derive(Debug, Default)]
pub struct Comparison {
    /// By revision, the latest read last.
    values: Vec<(i64, Vec<u8>)>,
    reading: Option<(RequestId, i64)>,
    pub failure: Option<Failure>,
    /// The lowest revision that is known to be readable. A version that was written before a
    /// compaction and still current at it cannot be read at its own revision.
    pub readable: i64,
    /// What `lines` is about: the revisions of both versions, and the width.
    shown: Option<(Option<i64>, Option<i64>, usize)>,
    pub lines: Vec<(Tone, String)>,
    pub scroll: usize,
}

impl Comparison {
    pub fn value(&self, revision: i64) -> Option<&Vec<u8>> {
        self.values.iter().find(|(known, _)| *known == revision).map(|(_, value)| value)
    }

    /// Compares two versions, or reads the values that this needs. A deletion has no value. The
    /// value of `chosen` is read as well.
    pub fn show(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        (new, old): (Option<&KeyVersion>, Option<&KeyVersion>),
        chosen: Option<&KeyVersion>,
        columns: usize,
    ) {
        let revision = |version: Option<&KeyVersion>| {
            version.filter(|version| !version.deleted).map(|version| version.meta.mod_revision)
        };
        let shown = (revision(new), revision(old), columns);
        let needed = [new, old, chosen].into_iter().flatten().filter(|version| !version.deleted);
        for version in needed {
            if self.value(version.meta.mod_revision).is_none() {
                return self.read(shared, out, version);
            }
        }
        if self.shown == Some(shown) {
            return;
        }
        let value = |revision: Option<i64>| revision.and_then(|it| self.value(it));
        self.lines = difference::lines(value(shown.1), value(shown.0), columns);
        self.shown = Some(shown);
        self.scroll = difference::beginning(&self.lines);
    }

    fn read(&mut self, shared: &Shared, out: &mut Outbox, version: &KeyVersion) {
        if self.reading.is_some() || self.failure.is_some() {
            return;
        }
        let (id, revision) = (out.next_id(), version.meta.mod_revision);
        self.reading = Some((id, revision));
        let (key, serializable) = (version.meta.key.clone(), shared.reads_serializable());
        out.send(Effect::Get { id, key, revision: revision.max(self.readable), serializable });
    }

    /// Takes the reply to a request of this module; returns any other.
    pub fn on_reply(
        &mut self,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Result<Reply, Failure>> {
        let Some((_, revision)) = self.reading.take_if(|(reading, _)| *reading == id) else {
            return Some(outcome);
        };
        match outcome {
            Ok(Reply::Value { found: Some((_, value)), .. }) => {
                if self.values.len() == VALUES_KEPT {
                    self.values.remove(0);
                }
                self.values.push((revision, value));
            }
            Ok(_) => {
                let text = "this version is not stored any more";
                self.failure = Some(Failure::new(FailureKind::Compacted, text));
            }
            Err(failure) => self.failure = Some(failure),
        }
        None
    }

    pub fn scroll(&mut self, by: i64, height: usize) {
        let most = self.lines.len().saturating_sub(height) as i64;
        self.scroll = (self.scroll as i64 + by).clamp(0, most) as usize;
    }
}
