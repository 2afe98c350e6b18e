//! The commands that carry out a task, for each way in which a member runs.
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

use crate::site::parked;
use crate::{Launch, Process, Runs, Site, Task};
pub use data::{copied_wal, new_cluster};
pub use join::replace_by_hand;

const MASK: &str = "(hidden)";

/// The commands of a task as they are shown and kept in the journal: without the values of secrets.
pub fn commands(site: &Site, task: &Task) -> Vec<String> {
    let lines = script(&masked(site), task);
    let place = site.ssh.as_ref().map(|host| format!("# on {host}"));
    place.filter(|_| !lines.is_empty()).into_iter().chain(lines).collect()
}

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
    variables.iter_mut().filter(|(name, _)| is_secret(name)).for_each(|it| it.1 = MASK.to_owned());
    arguments.iter_mut().for_each(|word| *word = hide(word, '='));
    *config = config.as_ref().map(|text| text.lines().map(|line| hide(line, ':') + "\n").collect());
    site
}

pub fn script(site: &Site, task: &Task) -> Vec<String> {
    let Some(runs) = &site.runs else { return Vec::new() };
    match task {
        Task::Act(action) => act(site, runs, *action),
        Task::Verify { .. }
        | Task::CheckProgram(_)
        | Task::ReadLog
        | Task::Check(_)
        | Task::Examine
        | Task::Forget => Vec::new(),
        // The supervisor has requests for these.
        Task::MoveAside { .. } | Task::Join { .. } if site.is_local() => Vec::new(),
        Task::MoveAside { work, .. } => {
            let block = vec![r#"block_start "$data" "$work""#.to_owned()];
            [stop(site, runs), data::move_aside(site, work), block].concat()
        }
        Task::Join { work, initial_cluster, .. } => join::join(site, runs, work, initial_cluster),
        Task::Upgrade(program) => upgrade(site, runs, program),
        Task::Prepare { work, snapshot, revision } => {
            data::prepare(site, work, snapshot.is_some(), *revision)
        }
        Task::Copy { work } => data::copy(site, work),
        Task::NewCluster { work, is_from_snapshot, cluster } => {
            new_cluster(site, runs, work, *is_from_snapshot, *cluster, None)
        }
    }
}

fn words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(quote).collect::<Vec<_>>().join(" ")
}

/// The pid of its process and its start time, as arguments.
fn identity(site: &Site) -> Option<(u32, String)> {
    let Process { pid, started, .. } = site.process.as_ref()?;
    Some(((*pid)?, format!("{} {}", (*pid)?, quote(started))))
}

fn signal(site: &Site, name: &str) -> Vec<String> {
    let lines = identity(site)
        .map(|(pid, it)| [format!("same_process {it}"), format!("kill -{name} {pid}")]);
    lines.into_iter().flatten().collect()
}

fn await_end(site: &Site) -> Vec<String> {
    identity(site).map(|(_, it)| format!("await_end {it}")).into_iter().collect()
}

fn act(site: &Site, runs: &Runs, action: NodeAction) -> Vec<String> {
    use NodeAction::{Kill, Pause, Restart, Resume, Start, Stop, Wipe};
    match (runs, action) {
        (Runs::Supervised { cluster }, _) => {
            vec![format!(
                "etcd-tui {} {} --cluster {}",
                action.as_str(),
                quote(&site.name),
                quote(cluster)
            )]
        }
        (Runs::Pod { kubectl, name, .. }, _) => {
            let now = if action == Kill { " --now" } else { "" };
            vec![format!(
                "kubectl {} delete {}{now}",
                words(kubectl),
                quote(&format!("pod/{name}"))
            )]
        }
        (Runs::K3s, Restart) => vec!["systemctl restart k3s.service".to_owned()],
        (Runs::Rke2, _) => {
            identity(site).map(|(_, it)| format!("terminate {it}")).into_iter().collect()
        }
        (Runs::Container { engine, name, .. }, Kill | Pause | Resume) => {
            let verb = if action == Resume { "unpause" } else { action.as_str() };
            vec![format!("{} {verb} {}", quote(engine), quote(name))]
        }
        (_, Kill) => kill(site, runs),
        (_, Pause) => signal(site, "STOP"),
        (_, Resume) => signal(site, "CONT"),
        (_, Stop) => stop(site, runs),
        (_, Start) => [has_data(site), start(site, runs)].concat(),
        (_, Restart) => [has_data(site), stop(site, runs), start(site, runs)].concat(),
        (_, Wipe) => [hold(site, runs), data::move_aside(site, "etcd-tui-wiped")].concat(),
    }
}

/// On a slow host, the data may have gone since the inspection.
fn has_data(site: &Site) -> Vec<String> {
    let wal = site.launch.wal_dir().filter(|_| site.data.is_some());
    Vec::from_iter(
        wal.map(|wal| format!("has_log {} || fail its data is gone: replace it", quote(&wal))),
    )
}

fn kill(site: &Site, runs: &Runs) -> Vec<String> {
    let Some((pid, process)) = identity(site) else { return Vec::new() };
    let mut lines = vec![format!("same_process {process}")];
    lines.extend(match (runs, &site.launch.owner.container) {
        // The engine's own kill suspends its restart policy.
        (Runs::Systemd { unit }, Some((engine, name))) => vec![
            format!("kill -STOP {pid}"),
            format!("stop_unit {} --no-block || true", quote(unit)),
            format!(
                "{} kill {} >/dev/null || kill -KILL {pid} || true",
                quote(engine),
                quote(name)
            ),
            format!("stop_unit {}", quote(unit)),
        ],
        (Runs::Systemd { unit }, None) => vec![
            format!("kill_held {pid} stop_unit {} --no-block", quote(unit)),
            format!("stop_unit {}", quote(unit)),
        ],
        (Runs::StaticPod { manifest, .. }, _) => {
            vec![format!("kill_held {pid} park {}", words([manifest, &parked(manifest)]))]
        }
        (Runs::Commands { stop: Some(stop), .. }, _) => {
            let (name, command) = own(site, stop);
            vec![name, format!("kill_held {pid} run_own_stop {command}")]
        }
        _ => vec![format!("kill -KILL {pid}")],
    });
    [lines, await_end(site)].concat()
}

/// Tells the owner to stop the member, and not to start it again.
fn hold(site: &Site, runs: &Runs) -> Vec<String> {
    let stop = |engine: &str, name: &str| format!("{} stop {}", quote(engine), quote(name));
    match runs {
        Runs::Systemd { unit } => {
            // A unit without `ExecStop` leaves its container running. One with `--rm` leaves none.
            let container = site
                .launch
                .owner
                .container
                .iter()
                .map(|it| stop(&it.0, &it.1) + " >/dev/null 2>&1 || true");
            [format!("stop_unit {}", quote(unit))].into_iter().chain(container).collect()
        }
        Runs::StaticPod { manifest, .. } => {
            let wait = site.launch.wal_dir().map(|wal| format!("await_unused {}", quote(&wal)));
            [format!("park {}", words([manifest, &parked(manifest)]))]
                .into_iter()
                .chain(wait)
                .collect()
        }
        Runs::Container { engine, name, .. } => vec![stop(engine, name)],
        // The command may fail for lack of a process.
        Runs::Commands { stop: Some(stop), .. } => {
            let (name, command) = own(site, stop);
            vec![name, format!("run_own_stop {command} 2>/dev/null || true")]
        }
        _ => Vec::new(),
    }
}

fn stop(site: &Site, runs: &Runs) -> Vec<String> {
    let is_paused = site.process.as_ref().is_some_and(|process| process.is_paused);
    let resume = if is_paused { act(site, runs, NodeAction::Resume) } else { Vec::new() };
    match (runs, identity(site)) {
        (Runs::Commands { stop: None, .. }, Some((_, it))) => vec![format!("terminate {it}")],
        (Runs::Commands { stop: Some(own), .. }, Some(_)) => {
            let (name, command) = self::own(site, own);
            [resume, vec![name, format!("run_own_stop {command}")], await_end(site)].concat()
        }
        _ => [resume, hold(site, runs), await_end(site)].concat(),
    }
}

fn start(site: &Site, runs: &Runs) -> Vec<String> {
    match runs {
        // A unit of `Type=notify` would block until there is a quorum.
        Runs::Systemd { unit } => vec![
            format!("systemctl reset-failed {} 2>/dev/null || true", quote(unit)),
            format!("systemctl start --no-block {}", quote(unit)),
        ],
        Runs::K3s => vec!["systemctl start --no-block k3s.service".to_owned()],
        Runs::StaticPod { manifest, .. } => {
            vec![format!("[ -e {0} ] || mv {1} {0}", quote(manifest), quote(&parked(manifest)))]
        }
        Runs::Container { engine, name, .. } => {
            vec![format!("{} start {}", quote(engine), quote(name))]
        }
        Runs::Commands { start: Some(own), .. } => run_own(site, own),
        Runs::Commands { .. } => {
            vec![format!("detach {} {}", log_file(site), command_line(&site.launch))]
        }
        Runs::Pod { .. } | Runs::Rke2 | Runs::Supervised { .. } => Vec::new(),
    }
}

/// User, directory and command, as `detach` takes them.
fn command_line(launch: &Launch) -> String {
    let variables = launch.variables.iter().map(|(name, value)| format!("{name}={value}"));
    let mut all = vec![launch.user.clone(), launch.directory.clone(), "env".into(), "-i".into()];
    all.extend(variables.filter(|it| !it.starts_with('-')).chain([launch.program.clone()]));
    words(all.iter().chain(&launch.arguments))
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
fn own(site: &Site, command: &str) -> (String, String) {
    let name =
        if site.launch.program.is_empty() { site.member.name.clone() } else { site.launch.name() };
    (format!("export MEMBER={}", quote(&name)), quote(&command.replace("{name}", "\"$MEMBER\"")))
}

fn run_own(site: &Site, command: &str) -> Vec<String> {
    let (name, command) = own(site, command);
    vec![name, format!("run_own {} {command}", log_file(site))]
}

fn upgrade(site: &Site, runs: &Runs, program: &str) -> Vec<String> {
    match runs {
        Runs::Supervised { .. } => Vec::new(),
        Runs::Commands { start: None, .. } => {
            let launch = Launch { program: program.to_owned(), ..site.launch.clone() };
            [stop(site, runs), start(&Site { launch, ..site.clone() }, runs)].concat()
        }
        Runs::StaticPod { manifest, image, .. } => {
            let set = |from: &str, to: &str| {
                vec![format!("set_image {}", words(&[parked(manifest), from.into(), to.into()]))]
            };
            let why = format!("{program} has not started in 3 minutes, so {image} is restored");
            let undo = [
                hold(site, runs),
                set(program, image),
                start(site, runs),
                vec![format!("fail {}", quote(&why))],
            ];
            let undo = site
                .launch
                .wal_dir()
                .map(|wal| data::block(&format!("! is_opened {} 180", quote(&wal)), undo.concat()));
            [stop(site, runs), set(image, program), start(site, runs), undo.unwrap_or_default()]
                .concat()
        }
        _ => {
            let install =
                format!("install_over {} {}", quote(program), quote(&site.launch.program));
            [vec![install], stop(site, runs), start(site, runs)].concat()
        }
    }
}

/// The script that prints the last lines of a member's log, and with `follows` all later ones.
pub fn log_script(
    site: &Site,
    own_command: Option<&str>,
    lines: usize,
    follows: bool,
) -> Result<String, String> {
    let flag = if follows { " -f" } else { "" };
    let tail = |file: &str| format!("tail -n {lines}{} {file}", if follows { " -F" } else { "" });
    let journal =
        |unit: &str| format!("journalctl -u {} -o cat --no-pager -n {lines}{flag}", quote(unit));
    let command = match (site.known()?, own_command) {
        (_, Some(command)) => {
            let (name, command) = own(site, command);
            // It does not end by itself.
            let limit = if follows { "" } else { "timeout 2 " };
            return Ok(format!("{name}\nfollow {limit}sh -c {command} || [ $? = 124 ]"));
        }
        (Runs::Pod { kubectl, name, container, .. }, _) => {
            let pod = quote(&format!("pod/{name}"));
            format!(
                "kubectl {} logs {pod} -c {} --tail={lines}{flag}",
                words(kubectl),
                quote(container)
            )
        }
        (Runs::Container { engine, name, .. }, _) => {
            format!("{} logs --tail {lines}{flag} {}", quote(engine), quote(name))
        }
        (Runs::StaticPod { .. } | Runs::Rke2, _) => tail("\"$(pod_log)\""),
        (Runs::Commands { stop: Some(stop), .. }, _)
            if site.launch.owner.is_supervisord && log_output(&site.launch).is_none() =>
        {
            stop.replacen(" stop ", if follows { " tail -f " } else { " tail -200000 " }, 1)
                + " stderr"
        }
        (Runs::K3s, _) => journal("k3s.service"),
        (runs, _) => match (log_output(&site.launch), runs) {
            (Some(file), _) => tail(&quote(&file)),
            (None, Runs::Systemd { unit }) => journal(unit),
            (None, _) => {
                return Err(format!(
                    "{} logs to no file: --logs-command says how to read its log",
                    site.name
                ));
            }
        },
    };
    Ok(format!("follow {command}"))
}

/// The file that a member logs to.
fn log_output(launch: &Launch) -> Option<String> {
    let is_file =
        |it: &String| !["default", "stderr", "stdout", "systemd/journal"].contains(&it.as_str());
    let named = launch.urls("log-outputs").into_iter().find(is_file);
    named.and_then(|file| launch.on_host(&file)).or_else(|| launch.log.clone())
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
