//! The operator lock on a member's host.
//!
//! A *marker* is a shell whose command line names the lock's keys and its holder. It needs no disk
//! space and no permissions, shows in `ps`, and exits when its connection closes or its heartbeats stop.
//! A script that changes a member is a marker too, because it runs on after its operator has died.
//!
//! Invariant: a marker is visible before it searches for others, so of two that start together at
//! least one gives way.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::shell::{Shell, await_zero};
use crate::{Claim, Error, Site, without_scripts};

/// A lock whose holder is silent for this long is free.
pub const LOCK_EXPIRES_AFTER: Duration = Duration::from_secs(15);
pub const LOCK_RENEWED_EVERY: Duration = Duration::from_secs(3);

/// A marker that is kept alive until it is dropped.
#[derive(Debug)]
pub struct Marker(JoinSet<()>);

impl Marker {
    /// Starts one on the host of `site`.
    pub async fn start(site: &Site, claim: &Claim) -> Result<Self, Error> {
        if site.ssh.is_none() && site.pod.is_none() && !os::is_linux() {
            let (files, mut holding) = (without_scripts::lock(claim)?, JoinSet::new());
            holding.spawn(async move {
                let _locked = files;
                std::future::pending().await
            });
            return Ok(Self(holding));
        }
        let shell = Shell::of(site)?;
        let script = format!("hold_lock {}", LOCK_EXPIRES_AFTER.as_secs());
        let mut child = shell.spawn_marked(Some(&claim.label("operator")), &script).await?;
        let is_ready = await_zero(&mut child);
        let late = |_| Error::Route(format!("{} does not respond in time", site.host()));
        if timeout(crate::host_timeout(), is_ready).await.map_err(late)?.is_none() {
            let exited = || Error::Failed("the lock's process has exited".to_owned());
            return Err(shell.finish(child).await.err().unwrap_or_else(exited));
        }
        let mut heartbeat = JoinSet::new();
        heartbeat.spawn(async move {
            let Some(mut input) = child.stdin.take() else { return };
            while timeout(LOCK_RENEWED_EVERY, child.wait()).await.is_err()
                && input.write_all(b"alive\n").await.is_ok()
            {}
        });
        Ok(Self(heartbeat))
    }

    pub fn is_alive(&mut self) -> bool {
        self.0.try_join_next();
        !self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Holder;

    fn claim(token: u64, keys: &[&str]) -> Claim {
        let keys = keys.iter().map(|key| format!("{key} {}", std::process::id())).collect();
        Claim { token, keys, holder: format!("$(false) 'holder' {token}") }
    }

    #[tokio::test]
    async fn a_shared_key_is_refused_with_the_holder_until_that_is_gone() {
        let (here, second) = (Site::default(), claim(2, &["c", "b"]));
        let first = Marker::start(&here, &claim(1, &["a", "b"])).await.unwrap();
        let holder = Holder { name: "$(false) 'holder' 1".into(), is_finishing: false };
        assert_eq!(Marker::start(&here, &second).await.err(), Some(Error::Locked(holder.clone())));
        let script = async |claim| Shell::Here.run_with(Some(&claim), "echo ran", None).await;
        assert_eq!(script(second.clone()).await, Err(Error::Locked(holder)));
        assert_eq!(script(claim(1, &["a"])).await.unwrap(), b"ran\n");
        assert!(Marker::start(&here, &claim(3, &["d"])).await.unwrap().is_alive());
        drop(first);
        let freed = async { while Marker::start(&here, &second).await.is_err() {} };
        timeout(crate::host_timeout(), freed).await.unwrap();
    }

    #[tokio::test]
    async fn a_marker_without_heartbeats_exits() {
        let mut marker = Shell::Here.spawn("hold_lock 1").await.unwrap();
        let _open_but_silent = marker.stdin.take();
        assert!(timeout(crate::host_timeout(), marker.wait()).await.is_ok());
    }
}
