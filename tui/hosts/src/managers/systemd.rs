//! A systemd unit, which runs etcd itself, a script or a container.
//!
//! Invariant: units that require this one keep running.

use protocol::NodeAction;
use text::shell::quote;

use super::{
    Definition, Identity, Launcher, Operation, Preflight, ServiceManager, Tail, TrialPlan, process,
};
use crate::owner::FirstStart;
use crate::{Site, StartKind};

pub struct Systemd<'a> {
    pub unit: &'a str,
}

impl Systemd<'_> {
    fn kill(&self, site: &Site, pid: u32) -> Vec<String> {
        let stop = format!("stop_unit {}", quote(self.unit));
        match &site.launch.owner.container {
            // The engine's own kill suspends its restart policy.
            Some((engine, name)) => vec![
                format!("kill -STOP {pid}"),
                format!("{stop} --no-block || true"),
                format!(
                    "{} kill {} >/dev/null || kill -KILL {pid} || true",
                    quote(engine),
                    quote(name)
                ),
                stop,
            ],
            None => vec![format!("kill_held {pid} {stop} --no-block"), stop],
        }
    }
}

impl ServiceManager for Systemd<'_> {
    fn identity(&self) -> Identity {
        Identity::Unit(self.unit.to_owned())
    }

    fn refusal(&self, site: &Site, operation: Operation) -> Option<&str> {
        process::refusal(site, operation)
    }

    fn preflight(&self, site: &Site, preflight: Preflight) -> Vec<String> {
        match preflight {
            Preflight::Control => vec![format!("can_start_unit {}", quote(self.unit))],
            Preflight::FirstStart => vec![format!("can_add_drop_in {}", quote(self.unit))],
            Preflight::Upgrade(program) => process::can_install(site, program),
        }
    }

    fn trial(&self, site: &Site, _kind: &StartKind) -> TrialPlan {
        trial(self.unit, site)
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        process::act(self, site, action, |pid| self.kill(site, pid))
    }

    fn hold(&self, site: &Site) -> Vec<String> {
        let mut lines = vec![format!("stop_unit {}", quote(self.unit))];
        // A unit without `ExecStop` leaves its container running. One with `--rm` leaves none.
        if let Some((engine, name)) = &site.launch.owner.container {
            lines.push(format!("{} stop {} >/dev/null 2>&1 || true", quote(engine), quote(name)));
        }
        lines
    }

    fn start(&self, _site: &Site) -> Vec<String> {
        // A unit of `Type=notify` would block until there is a quorum.
        vec![
            format!("systemctl reset-failed {} 2>/dev/null || true", quote(self.unit)),
            format!("systemctl start --no-block {}", quote(self.unit)),
        ]
    }

    fn first_start(&self, site: &Site, initial_cluster: &str) -> Option<FirstStart> {
        if site.launch.config_file().is_some() {
            return FirstStart::in_config_file(&site.launch);
        }
        FirstStart::drop_in(&site.launch, initial_cluster)
    }

    fn upgrade(&self, site: &Site, program: &str) -> Vec<String> {
        process::install(self, site, program)
    }

    fn log(&self, site: &Site, tail: Tail) -> Option<String> {
        process::log(site, tail).or_else(|| Some(journal(self.unit, tail)))
    }
}

pub fn journal(unit: &str, tail: Tail) -> String {
    let unit = quote(unit);
    match tail {
        Tail::Last { lines, follows } => {
            let last = super::last_arguments(lines, follows);
            format!("journalctl -u {unit} -o json --all --no-pager -n {last}")
        }
        Tail::Since(seconds) => format!("journal_since {seconds} {unit}"),
    }
}

pub fn trial(unit: &str, site: &Site) -> TrialPlan {
    let launcher = if site.launch.mounts.is_some() {
        Launcher::SameContainer
    } else {
        Launcher::TransientUnit
    };
    TrialPlan::Run(Definition::Unit(unit.to_owned()), launcher)
}
