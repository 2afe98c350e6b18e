//! `get`, `put`, `del` and `watch`: etcdctl's commands, for any cluster that this program can reach.
//!
//! Invariant: standard output has only what etcdctl would print. A pipe gets the stored bytes, and a
//! terminal no control characters.

mod arguments;
mod change;

use std::io::{ErrorKind, IsTerminal as _, stdout};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::key_range::{prefix_end, range_start};
use client::{FailureKind, Pool};
use operations::keys::{self, Format, KeysError, Printer};
use playground::PlaygroundError;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};

pub use arguments::Command;
use arguments::{Get, Output, Range, Watch, WriteOut};

use super::interrupt::or_interrupted;
use super::open;
use super::target::Found;
use crate::output;

pub async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Get(arguments) => get(&arguments).await,
        Command::Put(arguments) => change::put(&arguments).await,
        Command::Del(arguments) => change::del(&arguments).await,
        Command::Watch(arguments) => watch(&arguments).await,
    }
}

fn usage(text: &str) -> anyhow::Error {
    PlaygroundError::Usage(text.to_owned()).into()
}

async fn connect(found: &Found) -> anyhow::Result<Arc<Pool>> {
    let pool = keys::connect(&found.endpoints, found.credentials.clone()).await;
    pool.with_context(|| format!("cannot connect to {}", found.title))
}

/// A reader that has closed the pipe is no error.
fn printed(outcome: Result<(), KeysError>) -> anyhow::Result<ExitCode> {
    match outcome {
        Err(KeysError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {
            Ok(ExitCode::SUCCESS)
        }
        outcome => Ok(outcome.map(|()| ExitCode::SUCCESS)?),
    }
}

impl Range {
    /// The key and the range end of a request.
    fn ends(&self) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
        let start = self.start.as_bytes();
        let end = match &self.range_end {
            _ if self.prefix => prefix_end(start),
            _ if self.from_key => vec![0],
            _ if start.is_empty() => {
                return Err(usage("the key is empty: with --prefix, that selects all keys"));
            }
            end => end.as_ref().map_or(Vec::new(), |end| end.as_bytes().to_vec()),
        };
        Ok((range_start(start), end))
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect()
}

fn for_terminal(bytes: &[u8]) -> String {
    bytes
        .utf8_chunks()
        .map(|part| output::visible(part.valid()).into_owned() + &hex(part.invalid()))
        .collect()
}

impl Output {
    fn is_json(&self) -> bool {
        self.json || self.write_out == WriteOut::Json
    }

    fn printer(&self, mut format: Format) -> Printer {
        format.json = self.is_json();
        format.decode = self.decode.then_some(tui::decoded);
        format.escape =
            if self.hex { Some(hex) } else { stdout().is_terminal().then_some(for_terminal) };
        Printer::new(Box::new(stdout()), format)
    }
}

async fn get(arguments: &Get) -> anyhow::Result<ExitCode> {
    let (key, range_end) = arguments.range.ends()?;
    let serializable = arguments.consistency == "s";
    let request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: arguments.limit.unwrap_or(0),
        revision: arguments.rev.unwrap_or(0),
        sort_order: arguments.order.map_or(0, |it| it as i32),
        sort_target: arguments.sort_by.map_or(0, |it| it as i32),
        serializable,
        keys_only: arguments.keys_only,
        count_only: arguments.count_only,
        min_mod_revision: arguments.min_mod_rev.unwrap_or(0),
        max_mod_revision: arguments.max_mod_rev.unwrap_or(0),
        min_create_revision: arguments.min_create_rev.unwrap_or(0),
        max_create_revision: arguments.max_create_rev.unwrap_or(0),
    };
    let format = Format {
        value_only: arguments.print_value_only,
        count_only: arguments.count_only,
        ..Format::default()
    };
    let read = async |found: Found| {
        let pool = connect(&found).await?;
        match keys::get(&pool, request, &mut arguments.output.printer(format)).await {
            Err(KeysError::Cluster(it))
                if matches!(it.kind, FailureKind::Timeout | FailureKind::NoLeader)
                    && !serializable =>
            {
                bail!("{it}: if the quorum is lost, --consistency s still reads, but may be stale")
            }
            outcome => printed(outcome),
        }
    };
    match &arguments.snapshot {
        Some(file) => {
            open::with_file(arguments.reading.source_for(file, arguments.rev), async |found| {
                or_interrupted(read(found), || "the output is incomplete".to_owned()).await
            })
            .await
        }
        None => read(arguments.target.find(None).await?).await,
    }
}

async fn watch(arguments: &Watch) -> anyhow::Result<ExitCode> {
    let (key, range_end) = arguments.range.ends()?;
    let request = WatchCreateRequest {
        key: key.into(),
        range_end: range_end.into(),
        start_revision: arguments.rev.unwrap_or(0),
        prev_kv: arguments.prev_kv,
        progress_notify: arguments.progress_notify,
        ..Default::default()
    };
    let found = arguments.target.find(None).await?;
    let (pool, mut printer) = (connect(&found).await?, arguments.output.printer(Format::default()));
    tokio::select! {
            outcome = keys::watch(&pool, request, &mut printer, output::print_error) => printed(outcome),
            // An orderly exit closes the route.
            () = super::interrupt::stop_signal() => Ok(ExitCode::from(130)),
    }
}
