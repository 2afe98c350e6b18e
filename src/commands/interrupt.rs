//! Signals that end a command: Ctrl-C and SIGTERM.
//!
//! A supervisor finishes what it was asked for even if the command that asked has ended. So an
//! interrupted command reports what continues, and which commands show it and undo it.

use std::future::Future;

use tokio::signal::unix::{SignalKind, signal};

/// Ctrl-C ended the command; the exit status is 130, as in shells.
#[derive(Debug, thiserror::Error)]
#[error("interrupted: {0}")]
pub struct Interrupted(pub String);

/// Waits for `work` until Ctrl-C; `continues` describes what happens after that.
///
/// After the first call, Ctrl-C no longer ends the process. So every later wait needs a call, too.
///
/// # Errors
/// [`Interrupted`], or the error of the work.
pub async fn or_interrupted<T, E>(
    work: impl Future<Output = Result<T, E>>,
    continues: impl FnOnce() -> String,
) -> anyhow::Result<T>
where
    anyhow::Error: From<E>,
{
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(Interrupted(continues()).into()),
        done = work => Ok(done?),
    }
}

/// Returns at the first Ctrl-C or SIGTERM.
pub async fn stop_signal() {
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        return drop(tokio::signal::ctrl_c().await);
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

/// Returns when the terminal is closed. Without a terminal, as under `nohup`, SIGHUP keeps its usual effect.
pub async fn terminal_lost() {
    if crate::output::can_ask()
        && let Ok(mut hangup) = signal(SignalKind::hangup())
    {
        hangup.recv().await;
        return;
    }
    std::future::pending().await
}
