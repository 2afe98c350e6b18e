//! A watch that moves to another endpoint when its member fails, hangs or is cut off.
//!
//! Invariant: every event is printed once. The watch fails if a compaction removes events that it has missed,
//! or if the cluster was restored.

use super::{KeysError, Printer, RESPONSE_WITHIN, RETRY_AFTER};
use client::watch::{Watch, cancelled};
use client::{Failure, FailureKind, Pool};
use futures::future::LocalBoxFuture;
use proto::etcdserverpb::{RangeRequest, ResponseHeader, WatchCreateRequest};
use proto::mvccpb::KeyValue;
use tokio::time::{sleep, timeout};

/// Prints events until an error that no retry can help. `warn` is called once for each interruption.
pub fn watch<'a>(
    pool: &'a Pool,
    request: WatchCreateRequest,
    printer: &'a mut Printer,
    warn: fn(&str),
) -> LocalBoxFuture<'a, Result<(), KeysError>> {
    Box::pin(async move {
        let mut watcher =
            Watcher { pool, request, printer, is_created: false, seen: None, last_put: None };
        loop {
            let failure = match watcher.follow().await {
                Err(KeysError::Cluster(it)) if it.kind.is_temporary() => it,
                Err(KeysError::Cluster(it))
                    if it.kind == FailureKind::TokenRefused
                        && pool.credentials().session.user_name().is_some() =>
                {
                    pool.credentials().session.forget_token();
                    it
                }
                outcome => return outcome,
            };
            if std::mem::take(&mut watcher.is_created) {
                warn(&format!(
                    "warning: {failure}; retrying the watch from revision {}",
                    watcher.request.start_revision
                ));
            }
            sleep(RETRY_AFTER).await;
        }
    })
}

struct Watcher<'a> {
    pool: &'a Pool,
    /// Its start revision is the first that was not printed.
    request: WatchCreateRequest,
    printer: &'a mut Printer,
    is_created: bool,
    /// The last header, and the last printed put.
    seen: Option<ResponseHeader>,
    last_put: Option<KeyValue>,
}

impl Watcher<'_> {
    /// Fails if the cluster no longer has the history that was printed. A watch would wait in silence
    /// until its revision comes again.
    async fn check_history(&self) -> Result<(), Failure> {
        let Some(seen) = self.seen else { return Ok(()) };
        let probe = RangeRequest {
            key: self.request.key.clone(),
            count_only: true,
            ..RangeRequest::default()
        };
        let now = super::range(self.pool, &probe).await?.header.unwrap_or_default();
        let mut is_same = now.revision >= seen.revision && now.raft_term >= seen.raft_term;
        if is_same && let Some(put) = &self.last_put {
            let read = RangeRequest {
                key: put.key.clone(),
                revision: put.mod_revision,
                ..RangeRequest::default()
            };
            is_same = match super::range(self.pool, &read).await {
                Err(failure) if failure.kind == FailureKind::Compacted => true,
                response => response?.kvs.first() == Some(put),
            };
        }
        if is_same {
            return Ok(());
        }
        Err(Failure::local(format!(
            "the cluster was restored or recreated: the watch had reached revision {}, and another history is at {} now; read the keys again and start a new watch",
            seen.revision, now.revision
        )))
    }

    async fn follow(&mut self) -> Result<(), KeysError> {
        self.check_history().await?;
        let (url, wire) =
            self.pool.best().into_iter().next().ok_or_else(client::pool::no_endpoint)?;
        // Progress notifications keep the revision of a quiet range ahead of compactions.
        let create = WatchCreateRequest { progress_notify: true, ..self.request.clone() };
        let mut watch = Watch::open(wire, vec![create], self.pool.limit(RESPONSE_WITHIN)).await?;
        let next = &mut self.request.start_revision;
        loop {
            let response = match timeout(crate::poll::ROUND, watch.next()).await {
                Ok(response) => response?,
                Err(_) if self.pool.is_cut_off(&url) => {
                    return Err(Failure::new(
                        FailureKind::Timeout,
                        format!("{url} does not respond, or has no leader"),
                    )
                    .into());
                }
                Err(_) => continue,
            };
            if let Some(mut failure) = cancelled(&response) {
                if failure.kind == FailureKind::Denied {
                    failure.text =
                        "this user may not read these keys (etcdserver: permission denied)"
                            .to_owned();
                } else if failure.kind == FailureKind::Compacted {
                    failure.text = format!(
                        "revision {next} is compacted: the history begins at --rev {}",
                        response.compact_revision
                    );
                }
                return Err(failure.into());
            }
            self.is_created = true;
            let last = response.events.last().and_then(|event| event.kv.as_ref());
            if response
                .header
                .is_some_and(|header| header.revision >= self.seen.unwrap_or_default().revision)
            {
                self.seen = response.header;
            }
            if let Some(put) = last.filter(|pair| pair.version > 0) {
                self.last_put = Some(put.clone());
            }
            let reached =
                last.map_or(response.header.unwrap_or_default().revision, |kv| kv.mod_revision);
            if !response.created || *next == 0 {
                *next = (reached + 1).max(*next);
            }
            if last.is_some() || self.request.progress_notify && !response.created {
                self.printer.events(&response)?;
            }
        }
    }
}
