//! What takes the space of a database: keys, bytes and history by prefix, by Kubernetes resource
//! and by key.
//!
//! Invariant: every number is counted, or [`Space::history`] and the notes say that it is not.
//! Memory does not grow with the number of keys.
//!
//! | way | history | what it costs the member |
//! |---|---|---|
//! | [`snapshot`], for root | measured | as much as a backup: one sequential read of its file |
//! | [`ranges`], for anyone | estimated | a read of every key, in small pages with pauses |
//! | a watch from the oldest revision | not used | it loads all history at once, and blocks writes |

mod database;
mod found;
mod peak;
mod ranges;
mod snapshot;
mod sorter;
mod tally;
#[cfg(test)]
mod tests;

pub use found::{DatabaseSize, Entry, EntryKind, History, Resource, Space, Usage};
pub use tally::CHILDREN_MAX;

use client::members::{MemberStatus, status};
use client::pool::no_endpoint;
use client::{Failure, FailureKind, Pool};
use futures::future::join_all;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use text::order::Order as _;
use tokio::sync::watch;

const REPORT_EVERY: Duration = Duration::from_millis(100);
/// A member that is more revisions behind than this is not measured in place of the leader.
const BEHIND_MAX: i64 = 1_000;
/// How many members are asked for a snapshot.
const SNAPSHOTS_TRIED: usize = 2;

/// What to measure, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpaceRequest {
    pub prefix: Vec<u8>,
    /// The byte between the parts of a key.
    pub separator: u8,
    /// Whether to do without a snapshot, and to estimate the history.
    pub estimate: bool,
    /// Where temporary files go. They have no name, so nothing is ever left behind.
    pub directory: PathBuf,
}

/// How far a measurement is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    #[default]
    Asking,
    /// Bytes of a snapshot, of all.
    Receiving(u64, u64),
    /// Bytes of its records, of the size of the file.
    Reading(u64, u64),
    Sorting,
    /// Keys, of all that are known so far.
    Listing(u64, u64),
}

impl std::fmt::Display for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let bar = |done: u64, all: u64| text::progress_bar(done.saturating_mul(100) / all.max(1));
        let size = |bytes: u64| text::size(bytes as i64);
        match *self {
            Self::Asking => write!(f, "querying the members …"),
            Self::Receiving(done, all) => {
                write!(
                    f,
                    "{} receiving a snapshot: {} of {}",
                    bar(done, all),
                    size(done),
                    size(all)
                )
            }
            Self::Reading(done, all) => write!(f, "{} counting: {}", bar(done, all), size(done)),
            Self::Sorting => write!(f, "{} adding up …", bar(1, 1)),
            Self::Listing(done, all) => {
                write!(
                    f,
                    "{} reading {} of {}",
                    bar(done, all),
                    text::number(done),
                    text::keys(all)
                )
            }
        }
    }
}

/// Measures a cluster. Dropping the future ends the work.
pub async fn measure(
    pool: &Pool,
    request: &SpaceRequest,
    report: impl FnMut(Progress),
) -> Result<Space, Failure> {
    reported(report, |progress| of_cluster(pool, request, progress)).await
}

/// Measures a snapshot file or the database of a stopped member. Dropping the future ends the work.
pub async fn measure_file(
    file: File,
    request: &SpaceRequest,
    report: impl FnMut(Progress),
) -> Result<Space, Failure> {
    reported(report, |progress| database::measure(file, request.clone(), progress)).await
}

/// Runs work, and reports its latest progress at intervals.
async fn reported<F: Future>(
    mut report: impl FnMut(Progress),
    work: impl FnOnce(watch::Sender<Progress>) -> F,
) -> F::Output {
    let (sender, progress) = watch::channel(Progress::default());
    let mut work = std::pin::pin!(work(sender));
    loop {
        match tokio::time::timeout(REPORT_EVERY, &mut work).await {
            Ok(outcome) => return outcome,
            Err(_) => report(*progress.borrow()),
        }
    }
}

async fn of_cluster(
    pool: &Pool,
    request: &SpaceRequest,
    progress: watch::Sender<Progress>,
) -> Result<Space, Failure> {
    let members = members(pool).await?;
    let mut why = "the keys were read at some earlier revisions".to_owned();
    for (url, status) in members.iter().take(SNAPSHOTS_TRIED).filter(|_| !request.estimate) {
        let measured = async {
            let file = snapshot::receive(pool, url, &request.directory, &progress).await?;
            database::measure(file, request.clone(), progress.clone()).await
        };
        match measured.await {
            Ok(mut space) => {
                space.database = status.as_ref().map(|it| size(url, it)).or(space.database);
                return Ok(space);
            }
            Err(failure) if failure.kind.is_about_rights() => {
                why = "only root may take the snapshot that measures it".to_owned();
                break;
            }
            Err(failure) => why = format!("a snapshot would measure it, but {failure}"),
        }
    }
    let mut space = ranges::measure(pool, request, &progress).await?;
    if space.history == History::Estimated {
        space.notes.push(format!(
            "History is an estimate, without keys that existed only for a short time: {why}."
        ));
    }
    space.database = members.iter().find_map(|(url, status)| Some(size(url, status.as_ref()?)));
    Ok(space)
}

fn size(url: &str, status: &MemberStatus) -> DatabaseSize {
    DatabaseSize {
        endpoint: Some(url.to_owned()),
        size: status.db_size,
        in_use: status.db_in_use.filter(|bytes| *bytes > 0),
        quota: status.quota,
    }
}

/// The members that answer, the one that is disturbed least first: a follower that is up to date.
/// One that refuses Status to this user has none.
async fn members(pool: &Pool) -> Result<Vec<(String, Option<MemberStatus>)>, Failure> {
    let asked = pool.best().into_iter().map(|(url, _)| async move {
        let answer = status(pool, &url).await.1;
        (url, answer)
    });
    let (mut members, mut failures) = (Vec::new(), Vec::new());
    for (url, answer) in join_all(asked).await {
        match answer {
            Ok(status) => members.push((url, Some(status))),
            Err(failure) if failure.kind == FailureKind::Denied => members.push((url, None)),
            Err(failure) => failures.push(Failure::new(failure.kind, format!("{url}: {failure}"))),
        }
    }
    if members.is_empty() {
        return Err(failures.into_iter().next().unwrap_or_else(no_endpoint));
    }
    let newest = members.iter().filter_map(|(_, it)| Some(it.as_ref()?.revision)).max();
    members.order_by_key(|(_, status)| match status {
        Some(it) if it.learner || it.leader == 0 => 2,
        Some(it) if it.revision + BEHIND_MAX < newest.unwrap_or(0) => 2,
        Some(it) => u8::from(it.leader == it.member_id),
        None => 3,
    });
    Ok(members)
}
