//! The versions of a key, newest first, by reading it at earlier revisions.
//!
//! Each version says at which revision it was written, so the one before is read at the revision
//! before that. Where the key did not exist, earlier revisions are tried, each time twice as far
//! back. So versions from before a deletion are missed only if the key was absent afterwards for
//! longer than it had existed. Pure: the caller sends the requests.

use crate::history::{KeyVersion, Older, Position};
use client::keys::KeyMeta;

#[derive(Debug)]
pub struct Walk {
    step: Step,
    /// What was found, newest first.
    pub versions: Vec<KeyVersion>,
    /// The lowest revision that could be read.
    readable: i64,
    /// The highest revision that is known to be compacted.
    compacted: i64,
}

#[derive(Debug)]
enum Step {
    /// The version at this revision comes next.
    Version(i64),
    /// Versions after `at` are found, and no other one from `tried` on. Looks for an older one, and
    /// for the first revision that is not compacted.
    Search {
        at: i64,
        tried: i64,
        distance: i64,
    },
    /// The key had this version at `alive`, and did not exist at `absent`.
    Deletion {
        alive: i64,
        version: KeyVersion,
        absent: i64,
    },
    End,
}

/// The revision is not stored any more.
#[derive(Debug)]
pub struct Compacted;

impl Walk {
    pub fn new(from: Position) -> Self {
        let Position { at, readable, compacted } = from;
        let step = Step::Version(at);
        let mut walk = Self { step, versions: Vec::new(), readable, compacted };
        walk.settle();
        walk
    }

    /// The revision to read the key at; `None` at the end.
    pub fn next(&self) -> Option<i64> {
        match &self.step {
            Step::Version(at) => Some(*at),
            Step::Search { tried, .. } if self.compacted > 0 => {
                Some(middle(self.compacted, *tried))
            }
            Step::Search { tried, distance, .. } => Some((tried - distance).max(1)),
            Step::Deletion { alive, absent, .. } => Some(middle(*alive, *absent)),
            Step::End => None,
        }
    }

    /// Where to continue, if the walk can be interrupted here.
    pub fn older(&self) -> Option<Older> {
        match &self.step {
            Step::Version(at) => {
                let (readable, compacted) = (self.readable, self.compacted);
                Some(Older::Unread(Position { at: *at, readable, compacted }))
            }
            Step::End => Some(Older::Nothing { first: self.readable }),
            Step::Search { .. } | Step::Deletion { .. } => None,
        }
    }

    /// Takes what the key was at the revision that [`Self::next`] has named.
    pub fn absorb(&mut self, found: Result<Option<KeyVersion>, Compacted>) {
        let Some(revision) = self.next() else { return };
        match found {
            Ok(_) => self.readable = self.readable.min(revision),
            Err(Compacted) => self.compacted = revision,
        }
        self.step = match (std::mem::replace(&mut self.step, Step::End), found) {
            (Step::Version(_), Ok(Some(version))) => self.found(version),
            (Step::Version(at), Ok(None)) => Step::Search { at, tried: at, distance: 1 },
            (Step::Version(at), Err(Compacted)) => self.search_compacted(at),
            (Step::Search { at, tried, .. }, Ok(Some(version)))
                if version.meta.mod_revision <= at =>
            {
                Step::Deletion { alive: revision, version, absent: tried }
            }
            (Step::Search { at, distance, .. }, Ok(_)) => {
                Step::Search { at, tried: revision, distance: distance.saturating_mul(2) }
            }
            (search @ Step::Search { .. }, Err(Compacted)) => search,
            (Step::Deletion { absent, .. }, Ok(Some(version))) => {
                Step::Deletion { alive: revision, version, absent }
            }
            (Step::Deletion { alive, version, .. }, Ok(None)) => {
                Step::Deletion { alive, version, absent: revision }
            }
            // The revision was compacted after it was listed, and the version with it.
            (Step::Deletion { absent, .. }, Err(Compacted)) => {
                Step::Search { at: absent, tried: absent, distance: 1 }
            }
            (Step::End, _) => Step::End,
        };
        self.settle();
    }

    /// Goes on as far as that is possible without a read.
    fn settle(&mut self) {
        self.step = match std::mem::replace(&mut self.step, Step::End) {
            Step::Deletion { alive, version, absent } if absent - alive <= 1 => {
                let meta = KeyMeta {
                    key: version.meta.key.clone(),
                    mod_revision: absent,
                    ..KeyMeta::default()
                };
                self.versions.push(KeyVersion { meta, deleted: true, size: 0 });
                self.found(version)
            }
            other => other,
        };
        if let Step::Version(at) = self.step
            && at <= self.compacted
        {
            self.step = self.search_compacted(at);
        }
        if let Step::Search { tried, .. } = self.step
            && tried - self.compacted <= 1
        {
            self.readable = tried;
            self.step = Step::End;
        }
    }

    /// The search for the first revision that is not compacted. `at` is.
    fn search_compacted(&self, at: i64) -> Step {
        Step::Search { at, tried: self.readable.max(at + 1), distance: 1 }
    }

    fn found(&mut self, version: KeyVersion) -> Step {
        let before = version.meta.mod_revision - 1;
        self.versions.push(version);
        Step::Version(before)
    }
}

fn middle(low: i64, high: i64) -> i64 {
    low + (high - low) / 2
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The naive model: what happened to the key at each revision. `None` is a change of another
    /// key.
    type Events = Vec<Option<bool>>;

    fn version(create: i64, revision: i64, number: i64) -> KeyVersion {
        let meta = KeyMeta {
            key: b"k".to_vec(),
            create_revision: create,
            mod_revision: revision,
            version: number,
            lease: 0,
        };
        KeyVersion { meta, deleted: false, size: 1 }
    }

    /// The whole history, oldest first. The first revision of a store is 1 and has no change.
    fn history(events: &Events) -> Vec<KeyVersion> {
        let mut all: Vec<KeyVersion> = Vec::new();
        for (revision, event) in (2..).zip(events) {
            let alive = all.last().filter(|last| !last.deleted).map(|last| last.meta.clone());
            match (event, alive) {
                (Some(true), None) => all.push(version(revision, revision, 1)),
                (Some(true), Some(last)) => {
                    all.push(version(last.create_revision, revision, last.version + 1));
                }
                (Some(false), Some(_)) => {
                    let deletion = version(0, revision, 0);
                    all.push(KeyVersion { deleted: true, size: 0, ..deletion });
                }
                (Some(false) | None, _) => {}
            }
        }
        all
    }

    fn read(all: &[KeyVersion], compacted: i64, at: i64) -> Result<Option<KeyVersion>, Compacted> {
        assert!(at > 0, "0 would be the present");
        if at < compacted {
            return Err(Compacted);
        }
        let last = all.iter().rev().find(|it| it.meta.mod_revision <= at);
        Ok(last.filter(|it| !it.deleted).cloned())
    }

    /// Walks through the history in pages of one version, and returns it with the first revision.
    fn walk(all: &[KeyVersion], compacted: i64, now: i64) -> (Vec<KeyVersion>, i64) {
        let mut found = Vec::new();
        let mut from = Position { at: now, readable: now, compacted: 0 };
        loop {
            let mut walk = Walk::new(from);
            let mut reads = 0;
            let older = loop {
                match walk.older() {
                    Some(Older::Unread(_)) if walk.versions.is_empty() => {}
                    Some(older) => break older,
                    None => {}
                }
                let at = walk.next().expect("not at the end");
                walk.absorb(read(all, compacted, at));
                reads += 1;
                assert!(reads < 64, "{walk:?}");
            };
            found.append(&mut walk.versions);
            match older {
                Older::Unread(position) => from = position,
                Older::Nothing { first } => return (found, first),
            }
        }
    }

    proptest! {
        #[test]
        fn the_versions_are_those_of_the_store(
            events in prop::collection::vec(prop::option::weighted(0.3, prop::bool::weighted(0.7)), 1..60),
            compacted in 0..60i64,
        ) {
            let all = history(&events);
            let now = 1 + events.len() as i64;
            let compacted = compacted.min(now);
            let (found, first) = walk(&all, compacted, now);
            prop_assert_eq!(first, compacted.max(1));
            // What is found is true, in order, and complete back to the last creation.
            let mut retained: Vec<KeyVersion> = all.iter().rev().filter(|it| {
                it.meta.mod_revision > compacted
                    || read(&all, compacted, compacted.max(1)).is_ok_and(|at| at.as_ref() == Some(*it))
            }).cloned().collect();
            let life = retained.iter().position(|it| it.deleted);
            let complete = match life {
                Some(0) => 0,
                Some(deletion) => deletion,
                None => retained.len(),
            };
            prop_assert_eq!(&found[..complete], &retained[..complete]);
            for version in &found {
                let at = retained.iter().position(|it| it == version);
                prop_assert!(at.is_some(), "{:?} is not in {:?}", version, retained);
                retained.drain(..=at.unwrap_or_default());
            }
        }

        #[test]
        fn a_version_from_before_a_deletion_is_found_if_it_existed_for_longer_than_it_is_gone(
            before in 0..40usize, lived in 1..40usize, gone in 1..40usize, again in any::<bool>(),
        ) {
            prop_assume!(lived >= gone);
            let mut events: Events = vec![None; before];
            events.push(Some(true));
            events.extend(vec![None; lived - 1]);
            events.push(Some(false));
            events.extend(vec![None; gone - 1]);
            events.extend(again.then_some(Some(true)));
            let all = history(&events);
            let (found, _) = walk(&all, 0, 1 + events.len() as i64);
            let expected: Vec<KeyVersion> = all.into_iter().rev().collect();
            prop_assert_eq!(found, expected);
        }
    }
}
