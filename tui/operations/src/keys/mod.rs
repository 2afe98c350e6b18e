//! Reads, writes and watches keys the way etcdctl does, for the command line.
//!
//! Invariant: only the given endpoints are used, and a write goes through [`crate::edits`], so that it
//! can be undone, unless the user keeps it out of the journal.

mod print;
mod spool;
mod unrecorded;
mod watch;

pub use print::{Format, Printer};
pub use spool::Spool;
pub use unrecorded::{delete_unrecorded, plan_deletion, put_unrecorded};
pub use watch::watch;

use crate::edits::{Content, EditRequest, KeyEdit, ShortEdit};
use crate::session::ClusterSession;
use client::keys::kv;
use client::pages::Pages;
use client::{Credentials, Failure, FailureKind, Pool, members};
use futures::future::LocalBoxFuture;
use proto::etcdserverpb::range_request::SortOrder;
use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// etcdctl's default of `--command-timeout`.
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error(transparent)]
    Cluster(#[from] Failure),
    #[error("cannot print the result: {0}")]
    Output(#[from] std::io::Error),
}

/// The connections, as soon as a voter with a leader responds, or else when all endpoints were tried.
/// They are ranked again every second.
pub async fn connect(endpoints: &[String], credentials: Credentials) -> Result<Arc<Pool>, Failure> {
    let pool = Arc::new(Pool::new(credentials));
    pool.set_endpoints(endpoints);
    let (sender, mut statuses) = mpsc::unbounded_channel();
    for url in pool.endpoints() {
        let (pool, mut first) = (Arc::downgrade(&pool), Some(sender.clone()));
        tokio::spawn(async move {
            while let Some(pool) = pool.upgrade() {
                let status = members::status(&pool, &url).await.1;
                drop((pool, first.take().map(|sender| sender.send(status))));
                sleep(crate::poll::ROUND).await;
            }
        });
    }
    drop(sender);
    let mut outcome = Err(client::pool::no_endpoint());
    // Once a member has responded, one that hangs is not waited for.
    while let Ok(Some(status)) =
        timeout(if outcome.is_ok() { crate::poll::ROUND } else { Duration::MAX }, statuses.recv())
            .await
    {
        match status {
            Ok(status) if status.leader != 0 && !status.learner => return Ok(pool),
            Ok(_) => outcome = Ok(()),
            // Keys may be readable nevertheless.
            Err(failure) if failure.kind == FailureKind::Denied => return Ok(pool),
            Err(failure) if failure.kind.is_about_rights() => return Err(failure),
            Err(failure) => outcome = outcome.or(Err(failure)),
        }
    }
    outcome.map(|()| pool)
}

/// One request. It is repeated during an election.
async fn range(pool: &Pool, request: &RangeRequest) -> Result<RangeResponse, Failure> {
    let until = Instant::now() + pool.limit(RESPONSE_WITHIN);
    loop {
        match pool.within(RESPONSE_WITHIN, kv(pool.any()?).range(request.clone())).await {
            Err(failure) if failure.kind.is_temporary() && Instant::now() < until => {
                sleep(RETRY_AFTER).await
            }
            outcome => return outcome.map_err(|it| it.of_read_at(request.revision)),
        }
    }
}

/// Prints the keys of a request. Unless it sorts or filters, a range is read in pages, at one revision.
pub fn get<'a>(
    pool: &'a Pool,
    request: RangeRequest,
    printer: &'a mut Printer,
) -> LocalBoxFuture<'a, Result<(), KeysError>> {
    Box::pin(async move {
        let filters = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        let is_sorted = request.sort_target != 0 || request.sort_order() == SortOrder::Descend;
        if request.range_end.is_empty() || request.count_only || is_sorted || filters != [0; 4] {
            let response = range(pool, &request).await?;
            printer.begin(response.header)?;
            response.kvs.iter().try_for_each(|kv| printer.item("kvs", kv))?;
            return Ok(printer.end_range(response.more, response.count.max(0) as u64)?);
        }
        // Pages wait half a minute for a quorum, which is too long for the first.
        range(
            pool,
            &RangeRequest { range_end: Default::default(), count_only: true, ..request.clone() },
        )
        .await?;
        let (mut pages, mut printed) = (Pages::of_request(&request), 0);
        let most = usize::try_from(request.limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
        let mut page = pages.next(pool).await?;
        printer.begin(pages.header)?;
        while let Some(mut kvs) = page.take() {
            kvs.truncate(most - printed);
            printed += kvs.len();
            kvs.into_iter().try_for_each(|kv| printer.item("kvs", &kv))?;
            if printed < most {
                page = pages.next(pool).await?;
            }
        }
        Ok(printer.end_range((printed as u64) < pages.total, pages.total)?)
    })
}

/// Writes a key. The response always has the version that was replaced.
pub async fn put(
    context: &ClusterSession,
    request: &PutRequest,
    dry_run: bool,
) -> Result<PutResponse, Failure> {
    let name = text::escape(&request.key);
    let until = Instant::now() + context.pool.limit(2 * RESPONSE_WITHIN);
    loop {
        let read = RangeRequest { key: request.key.clone(), ..Default::default() };
        let RangeResponse { header, mut kvs, .. } =
            range(&context.pool, &read).await.map_err(|it| {
                let hint = if it.kind.is_temporary() { "; the quorum may be lost" } else { "" };
                Failure::new(
                    it.kind,
                    format!(
                        "nothing was written, because {name} could not be read first: {it}{hint}"
                    ),
                )
            })?;
        let prev_kv = kvs.pop();
        if prev_kv.is_none() && (request.ignore_value || request.ignore_lease) {
            return Err(Failure::local(format!(
                "{name} does not exist, so it has no value or lease to keep"
            )));
        }
        if dry_run
            && request.lease != 0
            && client::keys::lease(&context.pool, request.lease).await?.0 < 0
        {
            return Err(Failure::new(
                FailureKind::NoSuchLease,
                format!("there is no lease {:x}", request.lease),
            ));
        }
        if dry_run {
            return Ok(PutResponse { header, prev_kv });
        }
        let old = prev_kv.clone().unwrap_or_default();
        let value = if request.ignore_value { &old.value } else { &request.value }.to_vec();
        let lease = if request.ignore_lease { old.lease } else { request.lease };
        let edit = KeyEdit {
            key: request.key.to_vec(),
            expect: old.mod_revision,
            new: Some(Content { value, lease }),
        };
        match context.clone().edit(EditRequest::keys(format!("put {name}"), vec![edit])).await {
            Ok(ShortEdit::Written { revision }) => {
                return Ok(PutResponse {
                    header: header.map(|it| ResponseHeader { revision, ..it }),
                    prev_kv,
                });
            }
            Ok(ShortEdit::Conflict(_)) if Instant::now() < until => {}
            Ok(ShortEdit::Conflict(_)) => {
                return Err(Failure::local(format!(
                    "{name} was not written: other clients change it faster than its value can be saved"
                )));
            }
            Err(it) if it.kind.may_have_applied() => {
                return Err(Failure::new(
                    it.kind,
                    format!("{it}: {name} may or may not have been written"),
                ));
            }
            Err(failure) => return Err(failure),
        }
    }
}
