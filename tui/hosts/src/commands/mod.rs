//! The commands that carry out a task, around those of the member's service manager.
//!
//! Pure. Each is a line of shell with the functions of `functions.sh` and `owners.sh`.
//!
//! Invariant: whatever comes from a cluster, a host or a user is quoted as one word.

pub mod checks;
mod data;
#[cfg(test)]
mod golden_tests;
mod join;
#[cfg(test)]
mod tests;

use protocol::NodeAction;
use text::shell::quote;

use crate::environment::MASK;
use crate::lines::{move_aside, words};
use crate::managers::{Tail, user_command};
use crate::{Launch, Site, Task};
pub use data::{BUMP, copied_wal, etcd, is_ours, new_cluster};
pub use join::replace_by_hand;

/// The commands of a task as they are shown and kept in the journal: without the values of secrets.
pub fn commands(site: &Site, task: &Task) -> Vec<String> {
    let mut lines = script(&masked(site), task);
    if let Some(manager) = site.manager() {
        lines = manager.shown(site, task, lines);
    }
    let place = site.ssh.as_ref().map(|host| format!("# on {host}"));
    place.filter(|_| !lines.is_empty()).into_iter().chain(lines).collect()
}

/// Whether the name of a flag, or of a key in a file or a Secret, suggests a secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_uppercase().replace('-', "_");
    let is_named = ["PASS", "SECRET", "TOKEN", "CREDENTIAL"].iter().any(|part| name.contains(part));
    is_named && !name.ends_with("CLUSTER_TOKEN")
        || name.split('_').any(|word| word == "PW")
        || name.ends_with("_PWD")
        || name.ends_with("KEY")
        || name.ends_with("_PROXY")
}

fn masked(site: &Site) -> Site {
    let hide = |text: &str, separator: char| match text.split_once(separator) {
        Some((name, _)) if is_secret(name) => format!("{name}{separator}{MASK}"),
        _ => text.to_owned(),
    };
    let mut site = site.clone();
    let Launch { variables, arguments, config, .. } = &mut site.launch;
    *variables = variables.masked();
    arguments.iter_mut().for_each(|word| *word = hide(word, '='));
    *config = config.as_ref().map(|text| text.lines().map(|line| hide(line, ':') + "\n").collect());
    site
}

pub fn script(site: &Site, task: &Task) -> Vec<String> {
    let Some(manager) = site.manager() else { return Vec::new() };
    let manager = manager.as_ref();
    match task {
        Task::Act(action) => manager.act(site, *action),
        Task::Verify { .. }
        | Task::CheckProgram(_)
        | Task::ReadLog
        | Task::ReadKeys
        | Task::ReadMembers
        | Task::ReadCondition { .. }
        | Task::ReadUsage { .. }
        | Task::ReadRecentLog
        | Task::Check(_)
        | Task::Examine
        | Task::Pod(_)
        | Task::Forget => Vec::new(),
        // The supervisor has requests for these.
        Task::MoveAside { .. } | Task::Join { .. } if site.is_local() => Vec::new(),
        Task::MoveAside { work, .. } => {
            let block = vec![r#"block_start "$data" "$work""#.to_owned()];
            [manager.act(site, NodeAction::Stop), move_aside(site, work), block].concat()
        }
        Task::Join { work, initial_cluster, .. } => {
            join::join(site, manager, work, initial_cluster)
        }
        Task::InstallCertificate { path, pem, work } => {
            // A container that has mounted the file itself would not see a rename.
            let is_mounted =
                site.launch.mounts.iter().flatten().any(|(_, on_host)| on_host == path);
            let way = if is_mounted { "cp" } else { "mv" };
            vec![format!("install_certificate {way} {}", words([path, work, pem]))]
        }
        Task::Upgrade(program) => manager.upgrade(site, program),
        Task::Prepare { work, snapshot, revision, .. } => {
            data::prepare(site, work, snapshot.is_some(), *revision)
        }
        Task::Unprepare { work } => {
            vec![format!("forget_preparation {}", quote(&site.work_path(work)))]
        }
        Task::Copy { work } => data::copy(site, work),
        Task::NewCluster { work, is_from_snapshot, cluster } => {
            new_cluster(site, manager, work, *is_from_snapshot, *cluster, None)
        }
    }
}

/// The script that prints a member's log.
pub fn log_script(site: &Site, own_command: Option<&str>, tail: Tail) -> Result<String, String> {
    let manager = site.known()?.manager(&site.launch);
    if let Some(command) = own_command {
        let (name, command) = user_command(site, command);
        // It does not end by itself.
        let limit = match tail {
            Tail::Last { follows: false, .. } => "timeout 2 ",
            Tail::Last { follows: true, .. } | Tail::Since(_) => "",
        };
        return Ok(format!("{name}\nfollow {limit}sh -c {command} || [ $? = 124 ]"));
    }
    match manager.log(site, tail) {
        Some(command) if matches!(tail, Tail::Since(_)) => Ok(command),
        Some(command) => Ok(format!("follow {command}")),
        None => {
            Err(format!("{} logs to no file: --logs-command says how to read its log", site.name))
        }
    }
}

/// The script that prints the version of `program`, and the settings of the member that it refuses.
pub fn check_script(site: &Site, program: &str) -> String {
    let running = site.process.as_ref().and_then(|process| process.pid);
    let old = running.map_or_else(|| site.launch.program.clone(), |pid| format!("/proc/{pid}/exe"));
    let (old, new) = (quote(&old), quote(program));
    format!(
        "{{ [ -f {new} ] && [ -x {new} ]; }} || fail there is no program {new}\nenv -i {new} --version\nremoved_flags {old} {new} {}",
        words(&site.launch.settings())
    )
}
