//! What the service managers share whose member is a process that a script can signal.
//!
//! Invariant: a pid is used together with its start time, so a later process is never hit.

use protocol::NodeAction;
use text::shell::quote;

use super::{ServiceManager, Tail};
use crate::lines::move_aside;
use crate::{Process, Site};

/// The pid of its process, and that with its start time as arguments.
fn running(site: &Site) -> Option<(u32, String)> {
    let Process { pid, started, .. } = site.process.as_ref()?;
    Some(((*pid)?, format!("{} {}", (*pid)?, quote(started))))
}

fn signal(site: &Site, name: &str) -> Vec<String> {
    let Some((pid, process)) = running(site) else { return Vec::new() };
    vec![format!("same_process {process}"), format!("kill -{name} {pid}")]
}

pub fn terminate(site: &Site) -> Vec<String> {
    Vec::from_iter(running(site).map(|(_, process)| format!("terminate {process}")))
}

/// Resumes the member if it is paused, runs `request`, and waits for the end of its process.
pub fn stop(manager: &dyn ServiceManager, site: &Site, request: Vec<String>) -> Vec<String> {
    let is_paused = site.process.as_ref().is_some_and(|process| process.is_paused);
    let mut lines = if is_paused { manager.act(site, NodeAction::Resume) } else { Vec::new() };
    lines.extend(request);
    lines.extend(running(site).map(|(_, process)| format!("await_end {process}")));
    lines
}

/// `kill` gives the commands that kill a pid so that it is not started again.
pub fn act(
    manager: &dyn ServiceManager,
    site: &Site,
    action: NodeAction,
    kill: impl Fn(u32) -> Vec<String>,
) -> Vec<String> {
    match action {
        NodeAction::Kill => {
            let Some((pid, process)) = running(site) else { return Vec::new() };
            [
                vec![format!("same_process {process}")],
                kill(pid),
                vec![format!("await_end {process}")],
            ]
            .concat()
        }
        NodeAction::Pause => signal(site, "STOP"),
        NodeAction::Resume => signal(site, "CONT"),
        NodeAction::Stop => stop(manager, site, manager.hold(site)),
        NodeAction::Start => [has_data(site), manager.start(site)].concat(),
        NodeAction::Restart => {
            [has_data(site), manager.act(site, NodeAction::Stop), manager.start(site)].concat()
        }
        NodeAction::Wipe => [manager.hold(site), move_aside(site, "etcd-tui-wiped")].concat(),
    }
}

pub fn kill(pid: u32) -> Vec<String> {
    vec![format!("kill -KILL {pid}")]
}

/// On a slow host, the data may have gone since the inspection.
fn has_data(site: &Site) -> Vec<String> {
    match (site.data, site.launch.wal_dir()) {
        (Some(_), Some(wal)) => {
            vec![format!("has_log {} || fail its data is gone: replace it", quote(&wal))]
        }
        _ => Vec::new(),
    }
}

/// Puts `program` in the place of the member's binary, and restarts the member.
pub fn install(manager: &dyn ServiceManager, site: &Site, program: &str) -> Vec<String> {
    let install = format!("install_over {} {}", quote(program), quote(&site.launch.program));
    [vec![install], manager.act(site, NodeAction::Stop), manager.start(site)].concat()
}

/// The old etcd and its two tools are kept.
pub fn can_install(site: &Site, program: &str) -> Vec<String> {
    let (old, new) = (quote(&site.launch.program), quote(program));
    vec![format!(
        r#"has_programs cmp; note_package {old}; cmp -s {new} {old} || has_room "$(dirname {old})" $((4 * $(size_of {new})))"#
    )]
}

/// The refusals of a service manager that starts a binary, which may in turn start a container.
pub fn refusal(site: &Site, operation: super::Operation) -> Option<&'static str> {
    if matches!(operation, super::Operation::Upgrade) && site.launch.mounts.is_some() {
        return Some("its image is named by what starts its container: change it there");
    }
    None
}

/// Prints the file that the member logs to.
pub fn log(site: &Site, tail: Tail) -> Option<String> {
    let launch = &site.launch;
    let named = launch.log_files().first().and_then(|file| launch.on_host(file));
    Some(tail.of_file(&quote(named.as_ref().or(launch.log.as_ref())?)))
}
