//! The user's commands, those of supervisord, or none: a plain process gets signals, and is started
//! with the command line that it had.
//!
//! Invariant: a command gets the member's name in a variable, never as text.

use protocol::NodeAction;
use text::shell::quote;

use super::{
    Definition, Identity, Launcher, Operation, Preflight, ServiceManager, Tail, TrialPlan, process,
};
use crate::lines::{Invocation, block, command_line};
use crate::owner::FirstStart;
use crate::{Launch, Site, StartKind};

pub struct Commands<'a> {
    pub start: Option<&'a str>,
    pub stop: Option<&'a str>,
    pub is_supervisord: bool,
}

impl Commands<'_> {
    fn stop_running(&self, site: &Site) -> Vec<String> {
        let Some(stop) = self.stop else { return process::terminate(site) };
        let (name, command) = user_command(site, stop);
        process::stop(self, site, vec![name, format!("run_own_stop {command}")])
    }

    fn kill(&self, site: &Site, pid: u32) -> Vec<String> {
        let Some(stop) = self.stop else { return process::kill(pid) };
        let (name, command) = user_command(site, stop);
        vec![name, format!("kill_held {pid} run_own_stop {command}")]
    }
}

impl ServiceManager for Commands<'_> {
    fn identity(&self) -> Identity {
        match self.start {
            Some(_) if self.is_supervisord => Identity::Supervisord,
            Some(_) => Identity::UserCommands,
            None => Identity::PlainProcess,
        }
    }

    fn refusal(&self, site: &Site, operation: Operation) -> Option<&str> {
        process::refusal(site, operation)
    }

    fn preflight(&self, site: &Site, preflight: Preflight) -> Vec<String> {
        let launch = &site.launch;
        match (preflight, self.start) {
            (Preflight::Control, _) if self.is_supervisord => {
                vec!["has_programs setsid supervisorctl".into()]
            }
            (Preflight::Control, Some(_)) => vec!["has_programs setsid".into()],
            (Preflight::Control, None) => vec![can_detach(launch)],
            (Preflight::FirstStart, Some(_))
                if self.first_start(site, "") == Some(FirstStart::OneOff) =>
            {
                vec![format!("has_programs {}", quote(&launch.program)), can_detach(launch)]
            }
            (Preflight::FirstStart, _) => {
                Vec::from_iter(site.unit().map(|unit| format!("can_add_drop_in {}", quote(&unit))))
            }
            (Preflight::Upgrade(program), Some(_)) => process::can_install(site, program),
            (Preflight::Upgrade(_), None) => Vec::new(),
        }
    }

    fn trial(&self, site: &Site, kind: &StartKind) -> TrialPlan {
        let Some(start) = self.start else {
            return TrialPlan::Run(Definition::Process, Launcher::Detached);
        };
        if let Some(unit) = &site.launch.owner.unit {
            return super::systemd::trial(unit, site);
        }
        let launcher = if site.launch.mounts.is_some() {
            Launcher::SameContainer
        } else if *kind == StartKind::Join && self.first_start(site, "") == Some(FirstStart::OneOff)
        {
            Launcher::Detached
        } else {
            Launcher::SameUser
        };
        TrialPlan::Run(Definition::Command(start.to_owned()), launcher)
    }

    fn act(&self, site: &Site, action: NodeAction) -> Vec<String> {
        if action == NodeAction::Stop && site.pid().is_some() {
            return self.stop_running(site);
        }
        process::act(self, site, action, |pid| self.kill(site, pid))
    }

    fn hold(&self, site: &Site) -> Vec<String> {
        let Some(stop) = self.stop else { return Vec::new() };
        let (name, command) = user_command(site, stop);
        // The command may fail for lack of a process.
        vec![name, format!("run_own_stop {command} 2>/dev/null || true")]
    }

    fn start(&self, site: &Site) -> Vec<String> {
        let Some(start) = self.start else {
            let Invocation { input, words } = command_line(&site.launch);
            return vec![input, format!("detach {} {words}", log_file(site))];
        };
        let (name, command) = user_command(site, start);
        vec![name, format!("run_own {} {command}", log_file(site))]
    }

    fn first_start(&self, site: &Site, initial_cluster: &str) -> Option<FirstStart> {
        let launch = &site.launch;
        let (has_unit, has_config) = (launch.owner.unit.is_some(), launch.config_file().is_some());
        let is_plain = !has_unit && launch.mounts.is_none() && !self.is_supervisord;
        if is_plain && (self.start.is_none() || !has_config) {
            Some(FirstStart::OneOff)
        } else if has_config {
            FirstStart::in_config_file(launch)
        } else if has_unit {
            FirstStart::drop_in(launch, initial_cluster)
        } else {
            None
        }
    }

    fn upgrade(&self, site: &Site, program: &str) -> Vec<String> {
        if self.start.is_some() {
            return process::install(self, site, program);
        }
        let launch = Launch { program: program.to_owned(), ..site.launch.clone() };
        [self.act(site, NodeAction::Stop), self.start(&Site { launch, ..site.clone() })].concat()
    }

    fn log(&self, site: &Site, tail: Tail) -> Option<String> {
        match (process::log(site, tail), self.stop) {
            (None, Some(stop)) if self.is_supervisord => {
                let verb = match tail {
                    Tail::Last { follows: true, .. } => " tail -f ",
                    Tail::Last { follows: false, .. } => " tail -200000 ",
                    // Its files have 50 MB by default.
                    Tail::Since(_) => " tail -50000000 ",
                };
                Some(stop.replacen(" stop ", verb, 1) + " stderr")
            }
            (command, _) => command,
        }
    }

    fn start_once(&self, site: &Site) -> Vec<String> {
        let mut lines = self.start(site);
        lines.push(r#"await_use "$data/member""#.to_owned());
        block(r#"! is_used "$data/member""#, lines)
    }

    fn runs_known_program(&self) -> bool {
        self.start.is_none()
    }
}

fn can_detach(launch: &Launch) -> String {
    if ["0", "root"].contains(&launch.user.as_str()) {
        "has_programs setsid".into()
    } else {
        r#"has_programs setsid; [ "$(id -u)" != 0 ] || has_programs setpriv"#.into()
    }
}

fn log_file(site: &Site) -> String {
    let in_home = || {
        format!(
            "\"${{HOME:-.}}\"/{}",
            quote(&text::file_name(format!("etcd-{}", site.name).as_bytes(), "log"))
        )
    };
    site.launch.log.as_ref().map_or_else(in_home, quote)
}

/// A command of the user's. It gets the name in a variable, so no quoting of the user's can run it.
pub fn user_command(site: &Site, command: &str) -> (String, String) {
    let name =
        if site.launch.program.is_empty() { site.member.name.clone() } else { site.launch.name() };
    (format!("export MEMBER={}", quote(&name)), quote(&command.replace("{name}", "\"$MEMBER\"")))
}
