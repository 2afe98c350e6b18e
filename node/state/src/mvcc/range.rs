//! Range requests: selects, sorts and limits the versions of the keys in a range.
//!
//! A [`Query`] is a validated range request. All invalid requests are refused when it is created,
//! so a read of the current revision cannot fail.
//!
//! A [`Page`] may be found in several steps, with writes in between. All steps read the same revision.
//!
//! # Rules that are easily missed
//! * `count` is the number of keys in the range, regardless of the limit and the revision filters.
//! * The limit applies after filtering and sorting.
//! * A sort target other than the key without a sort order means ascending. In that case, unless
//!   the request has filters, etcd sorts only the first keys in key order: as many as the limit,
//!   plus the one that sets `more`. Clients can see the difference, so it is the same here.
//! * Equal sort keys stay in key order, so the answer is the same on every member.
//! * Values are shared, never copied.

use std::cmp::Ordering;

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use super::index::{KeyIndex, Located};
use super::key_range::KeyRange;
use super::range_result::RangeResult;
use super::{Found, History, HistoryError, KeyValue, Kv, KvError, Revision, fetch};

/// A request with a limit and filters fetches at least this many old versions at once.
const FETCHED_MIN: usize = if cfg!(test) { 2 } else { 256 };

/// A validated range request.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// The keys that are not visited yet.
    keys: Option<KeyRange>,
    /// `None` reads the current revision.
    revision: Option<i64>,
    limit: Option<usize>,
    /// `None` is key order, the order of the index.
    order: Option<Order>,
    modified: Window,
    created: Window,
    keys_only: bool,
    count_only: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Order {
    target: SortTarget,
    descending: bool,
    /// Sort only the first keys: as many as the limit, plus one.
    within_limit: bool,
}

/// Inclusive bounds of a revision; 0 means unbounded.
#[derive(Clone, Debug, PartialEq)]
struct Window {
    min: i64,
    max: i64,
}

impl Window {
    fn is_open(&self) -> bool {
        self.min == 0 && self.max == 0
    }

    fn admits(&self, revision: i64) -> bool {
        (self.min == 0 || revision >= self.min) && (self.max == 0 || revision <= self.max)
    }
}

impl Query {
    /// Validates a request.
    pub fn new(request: &RangeRequest) -> Result<Self, KvError> {
        if request.key.is_empty() {
            return Err(KvError::EmptyKey);
        }
        let order = SortOrder::try_from(request.sort_order);
        let target = SortTarget::try_from(request.sort_target);
        let (Ok(order), Ok(target)) = (order, target) else {
            return Err(KvError::InvalidSortOption);
        };
        let in_key_order = target == SortTarget::Key && order != SortOrder::Descend;
        let descending = order == SortOrder::Descend;
        let modified = Window { min: request.min_mod_revision, max: request.max_mod_revision };
        let created = Window { min: request.min_create_revision, max: request.max_create_revision };
        let within_limit = order == SortOrder::None && modified.is_open() && created.is_open();
        Ok(Self {
            keys: Some(KeyRange::new(&request.key, &request.range_end)),
            revision: (request.revision > 0).then_some(request.revision),
            limit: usize::try_from(request.limit).ok().filter(|limit| *limit > 0),
            order: (!in_key_order).then_some(Order { target, descending, within_limit }),
            modified,
            created,
            keys_only: request.keys_only,
            count_only: request.count_only,
        })
    }

    /// The requested revision; `None` for the current one.
    pub(super) fn revision(&self) -> Option<i64> {
        self.revision
    }

    /// Number of versions to collect: one more than the limit, to know whether there are more. A
    /// sorted answer needs all.
    fn enough(&self) -> usize {
        match (self.count_only, &self.order, self.limit) {
            (true, _, _) => 0,
            (false, None, Some(limit)) => limit.saturating_add(1),
            (false, Some(order), Some(limit)) if order.within_limit => limit.saturating_add(1),
            (false, _, _) => usize::MAX,
        }
    }

    fn needs_values(&self) -> bool {
        !self.keys_only || self.order.as_ref().is_some_and(|it| it.target == SortTarget::Value)
    }

    fn admits(&self, version: &KeyValue) -> bool {
        if self.modified.is_open() && self.created.is_open() {
            return true;
        }
        let version = version.fields();
        self.modified.admits(version.mod_revision) && self.created.admits(version.create_revision)
    }
}

/// Finds the versions for a query at its revision, among the first `most` keys.
pub(super) fn find(kv: &Kv, query: Query, most: usize) -> Result<Page, KvError> {
    let revision = query.revision.unwrap_or(kv.revision());
    kv.check_readable(revision)?;
    Ok(find_at(kv, query, revision, most))
}

/// The same at a readable `revision`, whatever revision the query requests.
pub(super) fn find_at(kv: &Kv, query: Query, revision: i64, most: usize) -> Page {
    let (wanted, found, candidates) = (query.enough(), Vec::new(), Vec::new());
    let mut page = Page { query, revision, wanted, count: 0, found, candidates };
    page.visit(kv, most);
    page
}

/// The versions found for a query. Building the result needs no access to the key space. It takes
/// longer than finding them and may wait for a disk, so do it after the lock is released.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    query: Query,
    revision: i64,
    /// How many versions are still to be collected.
    wanted: usize,
    count: usize,
    found: Vec<KeyValue>,
    /// The versions that follow `found` and may pass the filters, from the first stored one on.
    candidates: Vec<Found>,
}

impl Page {
    /// This page, if it still needs [`Page::find_more`].
    pub fn unfinished(&mut self) -> Option<&mut Self> {
        self.query.keys.is_some().then_some(self)
    }

    /// Visits up to `most` further keys.
    pub fn find_more(&mut self, kv: &Kv, most: usize) -> Result<(), KvError> {
        kv.check_readable(self.revision)?;
        self.visit(kv, most);
        Ok(())
    }

    fn visit(&mut self, kv: &Kv, most: usize) {
        let Some(keys) = self.query.keys.take_if(|_| most > 0) else { return };
        let is_current = self.revision == kv.revision();
        let knows_count = is_current && keys == KeyRange::All;
        for (visited, entry) in kv.key_indexes(&keys).enumerate() {
            if knows_count && self.wanted == 0 {
                self.count = kv.key_count();
                break;
            }
            if visited == most {
                self.query.keys = Some(keys.from(entry.key()));
                break;
            }
            let located = match is_current {
                true => entry.current().map_or(Located::Absent, Located::Current),
                false => entry.at(self.revision),
            };
            self.count += usize::from(!matches!(located, Located::Absent));
            match located {
                Located::Current(version) if self.wanted > 0 => self.add(version),
                Located::Stored(at) if self.wanted > 0 && self.query.modified.admits(at.main) => {
                    self.add_stored(entry, at);
                }
                _ => {}
            }
        }
    }

    fn add(&mut self, version: &KeyValue) {
        if self.query.admits(version) {
            self.wanted -= 1;
            match self.candidates.is_empty() {
                true => self.found.push(version.clone()),
                false => self.candidates.push(Found::InMemory(version.clone())),
            }
        }
    }

    fn add_stored(&mut self, entry: &KeyIndex, at: Revision) {
        if !self.query.needs_values()
            && let Some(version) = entry.old_without_value(self.revision)
        {
            return self.add(&version);
        }
        // The index does not have the create revision of a stored version.
        self.wanted -= usize::from(self.query.created.is_open());
        self.candidates.push(Found::Stored(at));
    }

    fn fetch_candidates(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        let (enough, mut rest) =
            (self.query.enough(), std::mem::take(&mut self.candidates).into_iter());
        while rest.len() > 0 && self.found.len() < enough {
            let count = enough.max(FETCHED_MIN).min(rest.len());
            fetch(&mut rest.as_mut_slice()[..count], history, self.query.needs_values())?;
            for candidate in rest.by_ref().take(count) {
                let version = candidate.into_version()?;
                self.found.extend(self.query.admits(&version).then_some(version));
            }
        }
        Ok(())
    }

    /// Fetches old versions, sorts and applies the limit.
    pub fn into_result(mut self, history: &dyn History) -> Result<RangeResult, HistoryError> {
        assert!(self.query.keys.is_none(), "the result would lack keys");
        self.fetch_candidates(history)?;
        let limit = self.query.limit.unwrap_or(usize::MAX);
        let more = self.found.len() > limit;
        if let Some(order) = &self.query.order {
            order.sort_first(limit, &mut self.found);
        }
        self.found.truncate(limit);
        if self.query.keys_only {
            self.found.iter_mut().for_each(|version| *version = version.without_value());
        }
        Ok(RangeResult { versions: self.found, more, count: self.count as i64 })
    }
}

impl Order {
    /// The order for a request with a sort target but without a sort order.
    pub(super) fn implied(request: &RangeRequest) -> Option<Self> {
        let target = SortTarget::try_from(request.sort_target).ok()?;
        (target != SortTarget::Key).then_some(Self {
            target,
            descending: false,
            within_limit: true,
        })
    }

    /// Moves the first `count` of this order to the front of `versions`, which are in key order.
    fn sort_first(&self, count: usize, versions: &mut [KeyValue]) {
        if self.target == SortTarget::Key && self.descending {
            return versions.reverse();
        }
        let compare = |left: &KeyValue, right: &KeyValue| self.compare(left, right);
        match count < versions.len() {
            true => versions.select_nth_unstable_by(count, compare).0.sort_unstable_by(compare),
            false => versions.sort_unstable_by(compare),
        }
    }

    pub(super) fn compare(&self, left: &KeyValue, right: &KeyValue) -> Ordering {
        let (left, right) = (left.fields(), right.fields());
        let ascending = match self.target {
            SortTarget::Key => left.key.cmp(right.key),
            SortTarget::Version => left.version.cmp(&right.version),
            SortTarget::Create => left.create_revision.cmp(&right.create_revision),
            SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
            SortTarget::Value => left.value.cmp(right.value),
        };
        let order = if self.descending { ascending.reverse() } else { ascending };
        order.then_with(|| left.key.cmp(right.key))
    }
}
