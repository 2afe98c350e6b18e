//! `get`, `put`, `del` and `watch`: etcdctl's commands, for any cluster that this program can reach.
//!
//! Invariant: standard output has only what etcdctl would print. A pipe gets the stored bytes, and a
//! terminal no control characters.

mod arguments;
mod change;

use std::io::{ErrorKind, IsTerminal as _, Write, stdout};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use client::key_range::{KeyRange, prefix_end, range_start};
use client::{FailureKind, Pool};
use operations::keys::{self, Format, KeysError, Printer, Spool};
use playground::PlaygroundError;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};

pub use arguments::Command;
use arguments::{Del, Get, Output, Put, Range, Watch, WriteOut};

use super::interrupt::or_interrupted;
use super::open;
use super::target::Found;
use crate::client_arguments::is_typed;
use crate::{inherited, output};

pub async fn run(mut command: Command) -> anyhow::Result<ExitCode> {
    match &mut command {
        Command::Get(Get { output, .. }) | Command::Watch(Watch { output, .. }) => {
            output.apply_variables()
        }
        Command::Put(Put { change, .. }) | Command::Del(Del { change, .. }) => {
            change.output.apply_variables()
        }
    }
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
    /// A flag has precedence.
    fn apply_variables(&mut self) {
        let variable = |name: &str, flags: &[&str]| {
            if flags.iter().any(|flag| is_typed(flag)) {
                return None;
            }
            inherited::variable(name)
        };
        match variable("ETCDCTL_WRITE_OUT", &["write_out", "json", "print_value_only"]).as_deref() {
            // Users set `table` for the commands of etcdctl that have one.
            None | Some("simple" | "table") => {}
            Some("json") => self.write_out = WriteOut::Json,
            Some(_) => inherited::warn(
                "ETCDCTL_WRITE_OUT",
                "names a format that is not supported, and is ignored: add -w simple or -w json",
            ),
        }
        if let Some(value) = variable("ETCDCTL_HEX", &["hex", "decode"]) {
            match crate::etcd_flags::values::boolean(&value) {
                Ok(hex) => self.hex = hex,
                Err(_) => inherited::warn("ETCDCTL_HEX", inherited::NO_BOOLEAN),
            }
        }
    }

    fn is_json(&self) -> bool {
        self.json || self.write_out == WriteOut::Json
    }

    fn printer(&self) -> Printer {
        self.printer_to(Box::new(stdout()), Format::default())
    }

    fn printer_to(&self, out: Box<dyn Write>, mut format: Format) -> Printer {
        format.json = self.is_json();
        format.decode = self.decode.then_some(tui::decoded);
        format.escape =
            if self.hex { Some(hex) } else { stdout().is_terminal().then_some(for_terminal) };
        Printer::new(out, format)
    }
}

async fn get(arguments: &Get) -> anyhow::Result<ExitCode> {
    let (key, range_end) = arguments.range.ends()?;
    let keys = KeyRange::of_permission(&key, &range_end);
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
        match keys::get(
            &pool,
            request,
            &mut arguments.output.printer_to(Box::new(Spool::new(stdout())), format),
        )
        .await
        {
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
            open::with_file(
                arguments.reading.source_for(file, arguments.rev).only(keys),
                async |found| {
                    or_interrupted(read(found), || "the output is incomplete".to_owned()).await
                },
            )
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
    let (pool, mut printer) = (connect(&found).await?, arguments.output.printer());
    tokio::select! {
            outcome = keys::watch(&pool, request, &mut printer, output::print_error) => printed(outcome),
            // An orderly exit closes the route.
            () = super::interrupt::stop_signal() => Ok(ExitCode::from(130)),
    }
}
