//! Streams the log of a member from a time on, with its rotated files and previous containers.
//!
//! Invariant: nothing is held but the piece in transit, and the reading ends even if the log does not.

use std::process::Output;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, ChildStderr, ChildStdout};
use tokio::time::{Instant, timeout};

use crate::commands::log_script;
use crate::managers::Tail;
use crate::shell::{Shell, await_zero};
use crate::{Error, Fleet, Site, child, host_timeout};

const CHUNK_BYTES: usize = 64 << 10;
const ERROR_BYTES_MAX: u64 = 4 << 10;
/// The user's command may follow the log. It has printed the past when it pauses for this long.
const COMMAND_PAUSE: Duration = Duration::from_secs(2);
/// And it has nothing to print if it is silent for this long at first.
const COMMAND_SILENCE: Duration = Duration::from_secs(10);

/// Takes the bytes of a log. They may contain the secrets of the member's environment.
pub trait LogSink: Send {
    /// A part begins, which may overlap with the one before it. The offset is that of the host's zone.
    fn begin(&mut self, utc_offset_s: Option<i32>);

    fn take(&mut self, bytes: &[u8]);

    /// Whether a line has come that was written after the reading began.
    fn has_reached_the_present(&self) -> bool;
}

impl Fleet {
    /// The sink also gets lines from before `since_s`. After an error, it has got a part of the log at most.
    pub async fn read_log_since(
        &self,
        site: &Site,
        since_s: u64,
        sink: &mut dyn LogSink,
    ) -> Result<(), Error> {
        if let Some((kube, pod)) = self.pod_log(site) {
            for (child, is_required) in kube.whole_logs(pod).await? {
                // A container has no zone but UTC, and kubectl adds the time anyway.
                sink.begin(Some(0));
                let outcome = stream(child, false, sink).await;
                if is_required {
                    outcome?;
                }
            }
            return Ok(());
        }
        let own_command = self.settings.logs.as_deref();
        let command =
            log_script(site, own_command, Tail::Since(since_s)).map_err(Error::Refused)?;
        // What a login script prints comes before the zero.
        let script = format!("{}\nprintf '\\0'\ndate +%z\n{command}", include_str!("history.sh"));
        let shell = Shell::at(site.ssh.as_ref())?;
        let mut child = shell.spawn(&script).await?;
        let mut zone = [0; "+0000\n".len()];
        let greeting = async {
            await_zero(&mut child).await?;
            child.stdout.as_mut()?.read_exact(&mut zone).await.ok()
        };
        if timeout(host_timeout(), greeting).await.map_err(|_| Error::Late)?.is_none() {
            return shell.finish(child).await.map(drop);
        }
        let offset_s = etcd_facts::stamp::offset_s(&String::from_utf8_lossy(&zone));
        sink.begin(offset_s.and_then(|seconds| seconds.try_into().ok()));
        stream(child, own_command.is_some(), sink).await.map_err(|error| match error {
            Error::Failed(why) => Error::Failed(site.launch.variables.redact(&why)),
            other => other,
        })
    }
}

async fn stream(mut child: Child, may_follow: bool, sink: &mut dyn LogSink) -> Result<(), Error> {
    // A script that follows ends when its input does.
    let _input = child.stdin.take();
    let Some(output) = child.stdout.take() else { return Ok(()) };
    let mut errors = tokio::task::JoinSet::new();
    errors.spawn(beginning(child.stderr.take()));
    let Some(last_piece) = copy(output, may_follow, sink).await? else { return Ok(()) };
    let status = timeout(host_timeout(), child.wait()).await.map_err(|_| Error::Late)?;
    let status = status.map_err(|error| Error::Failed(error.to_string()))?;
    if status.success() {
        return Ok(());
    }
    let said = timeout(COMMAND_PAUSE, errors.join_next()).await.ok().flatten();
    let said = said.and_then(Result::ok).filter(|said| !said.is_empty());
    // Commands that print a container's standard error have their own errors among its lines.
    let output = Output { status, stdout: Vec::new(), stderr: said.unwrap_or(last_piece) };
    Err(Error::Failed(text::fit(&child::last_words(&output), 300)))
}

/// Returns the last piece, or `None` if the command has printed the past and still runs.
async fn copy(
    mut output: ChildStdout,
    may_follow: bool,
    sink: &mut dyn LogSink,
) -> Result<Option<Vec<u8>>, Error> {
    let began = Instant::now();
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut length = 0;
    loop {
        let patience = match (may_follow, length) {
            (false, _) => host_timeout(),
            (true, 0) => COMMAND_SILENCE,
            (true, _) => COMMAND_PAUSE,
        };
        match timeout(patience, output.read(&mut buffer)).await {
            Ok(Ok(0)) => return Ok(Some(buffer[..length].to_vec())),
            Ok(Ok(count)) => length = count,
            Ok(Err(error)) => return Err(Error::Failed(error.to_string())),
            Err(_) if may_follow => return Ok(None),
            Err(_) => return Err(Error::Late),
        }
        sink.take(&buffer[..length]);
        if may_follow && sink.has_reached_the_present() {
            return Ok(None);
        }
        if may_follow && began.elapsed() > host_timeout() {
            let seconds = host_timeout().as_secs();
            return Err(Error::Failed(format!(
                "--logs-command has not reached the present in {seconds} s: --command-timeout allows more time"
            )));
        }
    }
}

/// Reads all, so that the writer never waits.
async fn beginning(errors: Option<ChildStderr>) -> Vec<u8> {
    let mut said = Vec::new();
    if let Some(mut errors) = errors {
        // What cannot be read is missing from a message, and nothing else.
        let _ = (&mut errors).take(ERROR_BYTES_MAX).read_to_end(&mut said).await;
        let _ = tokio::io::copy(&mut errors, &mut tokio::io::sink()).await;
    }
    said
}
