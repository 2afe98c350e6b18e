//! The time before the first fault: the program gets ready, receives its load, and shows what it does.
//!
//! Invariant: what was not seen is reported as that, with the time of observation and the remedy.

use std::time::Duration;

use protocol::call::Call;

use super::shell::{cannot_run, how_it_ended};
use super::{Objection, PATIENCE, Program, Wait, listed, now_us, traffic};
use crate::format::program::Feature;

const READY_EVERY: Duration = Duration::from_millis(200);

impl Program {
    /// Waits until it is ready and has called, and then until it begins nothing new.
    pub async fn settle(&self) -> Result<(), Objection> {
        let names = self.instances.lock().names();
        if let Some(line) = &self.options.ready {
            for name in names {
                self.await_ready(&name, line).await?;
            }
        }
        self.start_load();
        let (mut wait, limit) = (Wait::new(), self.scaled(3 * PATIENCE));
        while self.traffic.lock().calls.iter().all(traffic::is_login) {
            if !self.goes_on(&mut wait, limit).await? {
                let (logins, otherwise) = match self.has_logged_in() {
                    true => (" except logins", "look for an error inside its library"),
                    false => (
                        "",
                        "check that it reads ETCDCTL_ENDPOINTS or a placeholder such as {endpoints}",
                    ),
                };
                let help = match &self.options.load {
                    Some(_) => {
                        let output =
                            self.instances.lock().shell.output("load").pop().unwrap_or_default();
                        format!("check that --load reaches it (last output: {output:?})")
                    }
                    None => "if it calls etcd only on request, add --load COMMAND".to_owned(),
                };
                let seconds = limit.as_secs();
                return Err(Objection::Broken(format!(
                    "the program made no call{logins} in {seconds} s: {help}; otherwise {otherwise}"
                )));
            }
        }
        let mut wait = Wait::observing();
        while self.is_required() && self.is_idle() && self.goes_on(&mut wait, limit).await? {}
        self.await_routine().await
    }

    fn is_idle(&self) -> bool {
        let has_habits = !self.habits().is_empty();
        let traffic = self.traffic.lock();
        !has_habits && traffic.watches.is_empty() && traffic::leased(&traffic.calls).is_empty()
    }

    async fn await_ready(&self, instance: &str, line: &str) -> Result<(), Objection> {
        let (shell, limit) = (self.instances.lock().shell.clone(), self.scaled(12 * PATIENCE));
        let (mut wait, mut last) = (Wait::new(), "it is still running".to_owned());
        let mut attempt = (shell.start_line("ready", instance, line)?, Wait::new());
        while self.goes_on(&mut wait, limit).await? {
            let Some(status) = attempt.0.status() else { continue };
            if status.success() {
                return Ok(());
            }
            last = how_it_ended(status);
            if cannot_run(status) {
                break;
            }
            if self.counted(&attempt.1) >= READY_EVERY {
                attempt = (shell.start_line("ready", instance, line)?, Wait::new());
            }
        }
        let output = shell.output("ready").pop().map(|it| format!(": {it}")).unwrap_or_default();
        Err(Objection::Broken(format!(
            "--ready did not succeed in {} s ({last}{output}): correct it, or raise --patience",
            wait.began.elapsed().as_secs()
        )))
    }

    /// Waits until it has begun nothing new for a while. A program with a lease may work in rounds, each
    /// with a renewal, and gets the time for one more.
    async fn await_routine(&self) -> Result<(), Objection> {
        let (mut wait, mut quiet, mut kinds, mut new_us) =
            (Wait::observing(), Wait::observing(), 0, 0);
        while self.goes_on(&mut wait, self.scaled(4 * PATIENCE)).await? {
            let now = self.traffic.lock().kinds();
            if std::mem::replace(&mut kinds, now) != now {
                (quiet, new_us) = (Wait::observing(), now_us());
                self.notes.lock().start_up = self.began.elapsed();
            }
            let calls = &self.traffic.lock().calls;
            let ends_round = |call: &Call| {
                call.ttl.is_some() && (new_us + 500_000..now_us() - 300_000).contains(&call.unix_us)
            };
            let round =
                traffic::leased(calls).iter().filter(|it| !it.is_deleted).map(|it| it.ttl).min();
            let round = round.filter(|_| !calls.iter().any(ends_round)).unwrap_or_default();
            if self.counted(&quiet)
                >= round.clamp(self.scaled(PATIENCE / 4), self.scaled(PATIENCE * 6 / 5))
            {
                break;
            }
        }
        Ok(())
    }

    /// How long it has needed to begin all that it does.
    pub(super) fn start_up(&self) -> Duration {
        self.notes.lock().start_up
    }

    pub fn start_load(&self) {
        self.instances.lock().load.clone_from(&self.options.load);
    }

    /// Gives a request of the load the time to end, so that a check can compare exact numbers.
    pub async fn stop_load(&self) {
        self.instances.lock().load = None;
        let wait = Wait::new();
        while self.instances.lock().is_loaded() && self.counted(&wait) < self.scaled(PATIENCE / 5) {
            tokio::time::sleep(super::LOOK_EVERY).await;
        }
        self.instances.lock().kill_load();
    }

    pub(super) fn is_required(&self) -> bool {
        self.options.required.contains(&self.drill.id)
    }

    /// Waits for a feature. An optional one is not waited for.
    pub(super) async fn need(
        &self,
        feature: Feature,
        is_optional: bool,
    ) -> Result<String, Objection> {
        let limit = match (is_optional, self.is_required()) {
            (true, _) => Duration::ZERO,
            (_, true) => self.scaled(3 * PATIENCE),
            _ => self.scaled(PATIENCE / 2),
        };
        let find = || async {
            match feature {
                Feature::Leases => self.need_leases(limit).await,
                Feature::Watches => self.need_watches(limit).await,
                Feature::Writes => self.need_writes(limit).await,
                Feature::Login => self.need_login(limit / 2).await,
                Feature::Leadership => self.need_leadership(limit).await,
            }
        };
        let kinds = self.traffic.lock().kinds();
        let said = find().await?;
        if self.traffic.lock().kinds() == kinds || self.notes.lock().first_fault_us.is_some() {
            return Ok(said);
        }
        // It was still starting.
        self.await_routine().await?;
        find().await
    }

    /// Skips the drill, because the calls have not shown what it needs.
    pub fn unseen(&self, seen: &str) -> Objection {
        let ready = if self.options.ready.is_none() { "--ready or " } else { "" };
        let load = if self.options.load.is_none() { "; if on request, --load" } else { "" };
        self.skip(seen, &format!("If that comes later, use {ready}--patience{load}"))
    }

    pub(super) fn skip(&self, seen: &str, help: &str) -> Objection {
        let traffic = self.traffic.lock();
        let methods: Vec<&String> =
            traffic.calls.iter().filter(|it| it.is_request()).map(|it| &it.method).collect();
        let (seconds, calls) = (self.began.elapsed().as_secs(), text::count(methods.len(), "call"));
        let methods =
            if methods.is_empty() { String::new() } else { format!(" ({})", listed(methods)) };
        Objection::Skip(format!("{seen} in {seconds} s and {calls}{methods}. {help}"))
    }
}
