//! Range requests: selects, sorts and limits the versions of the keys in a range.
//!
//! A [`Query`] is a validated range request. All invalid requests are refused when it is created,
//! so a read of the current revision cannot fail.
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

use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};

use super::index::Located;
use super::key_range::KeyRange;
use super::range_result::RangeResult;
use super::{History, HistoryError, KeyValue, Kv, KvError, Revision};

/// A validated range request.
#[derive(Debug)]
pub struct Query {
    keys: KeyRange,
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

#[derive(Debug)]
pub(super) struct Order {
    target: SortTarget,
    descending: bool,
    /// Sort only the first keys: as many as the limit, plus one.
    within_limit: bool,
}

/// Inclusive bounds of a revision; 0 means unbounded.
#[derive(Debug)]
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
            keys: KeyRange::new(&request.key, &request.range_end),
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

    fn admits(&self, version: &KeyValue) -> bool {
        if self.modified.is_open() && self.created.is_open() {
            return true;
        }
        let version = version.fields();
        self.modified.admits(version.mod_revision) && self.created.admits(version.create_revision)
    }
}

/// Finds the versions for a query, at its revision.
pub(super) fn find<'q>(
    kv: &Kv,
    query: &'q Query,
    history: &dyn History,
) -> Result<Page<'q>, KvError> {
    match query.revision {
        Some(revision) => past(kv, query, revision, history),
        None => Ok(find_present(kv, query)),
    }
}

/// Answers a query at the current revision, whatever revision it requests.
pub(super) fn present(kv: &Kv, query: &Query) -> RangeResponse {
    find_present(kv, query).into_response()
}

fn find_present<'q>(kv: &Kv, query: &'q Query) -> Page<'q> {
    let mut page = Page::new(query);
    for version in kv.key_indexes(&query.keys).filter_map(|key_index| key_index.current()) {
        page.count += 1;
        if !page.is_full() {
            page.offer(version.clone());
        } else if query.keys == KeyRange::All {
            page.count = kv.key_count();
            break;
        }
    }
    page
}

fn past<'q>(
    kv: &Kv,
    query: &'q Query,
    revision: i64,
    history: &dyn History,
) -> Result<Page<'q>, KvError> {
    kv.check_readable(revision)?;
    if revision == kv.revision() {
        return Ok(find_present(kv, query));
    }
    let mut page = Page::new(query);
    for located in kv.key_indexes(&query.keys).map(|key_index| key_index.at(revision)) {
        match located {
            Located::Absent => continue,
            _ if page.is_full() => {}
            Located::Current(version) => page.offer(version.clone()),
            Located::Stored(at) => page.offer(stored(history, at)?),
        }
        page.count += 1;
    }
    Ok(page)
}

/// Reads the put that the index has at this revision.
fn stored(history: &dyn History, at: Revision) -> Result<KeyValue, HistoryError> {
    history
        .put_at(at)?
        .ok_or_else(|| HistoryError(format!("there is no put at revision {}.{}", at.main, at.sub)))
}

/// The versions found for a query. Building the response needs no access to the key space: for many
/// keys it takes longer than finding them, and can be done after the lock is released.
pub struct Page<'q> {
    query: &'q Query,
    count: usize,
    found: Vec<KeyValue>,
    /// Number of versions to collect: one more than the limit, to know whether there are more. A
    /// sorted answer needs all.
    enough: usize,
}

impl<'q> Page<'q> {
    fn new(query: &'q Query) -> Self {
        let enough = match (query.count_only, &query.order, query.limit) {
            (true, _, _) => 0,
            (false, None, Some(limit)) => limit.saturating_add(1),
            (false, Some(order), Some(limit)) if order.within_limit => limit.saturating_add(1),
            (false, _, _) => usize::MAX,
        };
        Self { query, count: 0, found: Vec::new(), enough }
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.enough
    }

    fn offer(&mut self, version: KeyValue) {
        if self.query.admits(&version) {
            self.found.push(version);
        }
    }

    /// Builds the response, without its header.
    pub fn into_response(self) -> RangeResponse {
        self.into_result().to_proto()
    }

    /// Sorts the versions and applies the limit.
    pub fn into_result(mut self) -> RangeResult {
        if let Some(order) = &self.query.order {
            self.found.sort_by(|left, right| order.compare(left, right));
        }
        let limit = self.query.limit.unwrap_or(usize::MAX);
        let more = self.found.len() > limit;
        self.found.truncate(limit);
        if self.query.keys_only {
            self.found.iter_mut().for_each(|version| *version = version.without_value());
        }
        RangeResult { versions: self.found, more, count: self.count as i64 }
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

    pub(super) fn compare(&self, left: &KeyValue, right: &KeyValue) -> Ordering {
        let (left, right) = (left.fields(), right.fields());
        let ascending = match self.target {
            SortTarget::Key => left.key.cmp(right.key),
            SortTarget::Version => left.version.cmp(&right.version),
            SortTarget::Create => left.create_revision.cmp(&right.create_revision),
            SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
            SortTarget::Value => left.value.cmp(right.value),
        };
        if self.descending { ascending.reverse() } else { ascending }
    }
}
