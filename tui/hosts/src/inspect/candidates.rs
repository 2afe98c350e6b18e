//! Matches the processes of a report with their owners, outermost first. Pure.
//!
//! Invariant: a process has one owner. One that is not understood becomes an obstacle.

use super::definitions::{self, Definition};
use super::report::{Report, Running};
use super::{Candidate, Host, K3S_CONFIG, MANIFEST, RKE2_CONFIG};
use crate::site::parked;
use crate::{ControlSettings, Launch, Process, Runs, Site};

fn definitions(report: &Report, before: Option<&Site>) -> Vec<Definition> {
    let mut units: Vec<_> =
        report.units.iter().filter_map(|shown| definitions::unit(shown, report)).collect();
    let mut containers = Vec::new();
    for container in
        report.containers.iter().filter_map(|it| definitions::container(&it.0, &it.1, report))
    {
        if !units.iter_mut().any(|unit| unit.adopt(&container, before)) {
            containers.push(container);
        }
    }
    let manifest = report.file(MANIFEST).or(report.file(&parked(MANIFEST)));
    let manifest = manifest.and_then(|text| definitions::manifest(MANIFEST, &text));
    let embedded = [(Runs::K3s, K3S_CONFIG), (Runs::Rke2, RKE2_CONFIG)].map(|(runs, path)| {
        report.file(path)?;
        let launch =
            Launch { arguments: vec![format!("--config-file={path}")], ..Launch::default() };
        Some(Definition::new(runs, launch))
    });
    embedded.into_iter().flatten().chain(manifest).chain(units).chain(containers).collect()
}

fn has_started(definition: &Definition, running: &Running) -> bool {
    match (&definition.runs, &running.launch) {
        (Runs::K3s, launch) => launch.is_none(),
        (Runs::Rke2, Some(launch)) => launch.config_file() == definition.launch.config_file(),
        (Runs::StaticPod { .. }, Some(launch)) => {
            running.has_host_network && launch.name() == definition.launch.name()
        }
        (runs, Some(_)) => {
            let lineage = &running.lineage;
            let is_own = |pid| Some(pid) == running.process.pid || lineage.is_run_by(pid);
            let is_child = lineage.chain.last().is_some_and(|it| Some(it.0) == definition.pid);
            definition.pid.is_some_and(is_own)
                || match runs {
                    // An init script leaves no main process, and a wrapper may be any program.
                    Runs::Systemd { unit } => {
                        *unit == lineage.unit
                            && unit.starts_with("etcd")
                            && (is_child || definition.pid.is_none())
                    }
                    _ => is_child,
                }
        }
        (_, None) => false,
    }
}

fn candidate(
    report: &Report,
    runs: Runs,
    mut launch: Launch,
    process: Option<Process>,
) -> Candidate {
    launch.config = launch.config_file().and_then(|path| report.file(&launch.on_host(&path)?));
    let is_known = !launch.program.is_empty() || launch.config.is_some();
    let data = launch.wal_dir().filter(|_| is_known).and_then(|wal_dir| report.ids_in(&wal_dir));
    Candidate { runs, launch, process, data, addresses: report.addresses.clone(), pod: None }
}

/// Whether a process still runs with the defaults of its package, although the host has been configured
/// as a member since. Debian starts etcd when it is installed.
fn is_from_installation(running: &Launch, defined: &Launch) -> bool {
    let is_configured = |launch: &Launch| {
        launch.get("initial-advertise-peer-urls").is_some() || launch.config_file().is_some()
    };
    !defined.program.is_empty()
        && is_configured(defined)
        && !is_configured(running)
        && running.get("listen-client-urls").is_none()
}

/// How the member of a definition is started; `None` if nothing shows that it has one.
fn launch_of(
    definition: &Definition,
    running: Option<&Running>,
    before: Option<&Site>,
) -> Option<Launch> {
    let Definition { runs, launch: defined, .. } = definition.clone();
    let is_same = |site: &&Site| {
        site.runs.as_ref() == Some(&runs)
            || matches!(&runs, Runs::Systemd { unit } if site.unit().as_ref() == Some(unit))
    };
    let is_embedded = matches!(runs, Runs::K3s | Runs::Rke2);
    Some(match (running.and_then(|it| it.launch.clone()), before.filter(is_same)) {
        (Some(shown), _) if is_from_installation(&shown, &defined) => defined,
        (Some(shown), _) if !is_embedded && !shown.directory.is_empty() => {
            Launch { mounts: defined.mounts, owner: defined.owner, ..shown }
        }
        _ if !defined.program.is_empty() || is_embedded => defined,
        (_, Some(site)) => {
            let (mut launch, mut owner) = (site.launch.clone(), defined.owner);
            if owner.container.is_none() && !definition.engine_calls.is_empty() {
                // Its container was deleted when it stopped.
                (owner.container, owner.wrapper) =
                    (launch.owner.container.take(), launch.owner.wrapper.take());
            }
            Launch { owner, ..launch }
        }
        _ => defined.variable("ETCD_NAME").is_some().then_some(defined)?,
    })
}

/// Why a unit that creates its container at each start must not be stopped.
fn loses_data(definition: &Definition, launch: &Launch) -> Option<String> {
    let (_, name) = launch.owner.container.as_ref()?;
    let is_anonymous = |path: String| {
        path.split('/').any(|it| it.len() == 64 && it.chars().all(|c| c.is_ascii_hexdigit()))
    };
    let is_created = definition.engine_calls.iter().any(|call| call[0] == "run");
    (is_created && !launch.program.is_empty() && launch.data_dir().is_none_or(is_anonymous)).then(
        || format!("each start recreates the container {name}, and its data is on no named volume"),
    )
}

pub fn read(report: &Report, settings: &ControlSettings, before: Option<&Site>) -> Host {
    let commands = Runs::Commands { start: settings.start.clone(), stop: settings.stop.clone() };
    let mut host = Host { addresses: report.addresses.clone(), ..Host::default() };
    let mut loose = report.processes.clone();
    let definitions = definitions(report, before);
    for definition in &definitions {
        let owned: Vec<_> = loose.extract_if(.., |it| has_started(definition, it)).collect();
        for running in owned.iter().map(Some).chain(owned.is_empty().then_some(None)) {
            let Some(launch) = launch_of(definition, running, before) else { continue };
            host.may_have_containers |= !definition.engine_calls.is_empty();
            let process = running.map(|it| Process {
                is_paused: definition.is_paused || it.process.is_paused,
                ..it.process.clone()
            });
            let mut found = candidate(report, definition.runs.clone(), launch, process);
            let is_shared = owned.len() > 1
                && matches!(found.runs, Runs::Systemd { .. } | Runs::Container { .. });
            let shared = is_shared.then(|| format!("the {} runs several members", found.runs));
            found.launch.owner.obstacle =
                shared.or(loses_data(definition, &found.launch)).or(found.launch.owner.obstacle);
            host.candidates.push(found);
        }
    }
    for running in &loose {
        let Some(mut launch) = running.launch.clone() else { continue };
        // Without root, the directory is unknown.
        host.may_have_containers |=
            running.has_host_network && !running.has_host_files && !launch.directory.is_empty();
        host.has_hidden |= running.has_host_network && !running.has_host_files;
        if running.has_host_network && running.has_host_files {
            let lineage = &running.lineage;
            let supervisord = lineage.supervisord(&launch);
            launch.owner.is_supervisord = supervisord.is_some();
            let parent = definitions
                .iter()
                .find(|it| lineage.chain.last().is_some_and(|top| Some(top.0) == it.pid));
            launch.owner.obstacle = lineage
                .supervisor()
                .or(parent.map(|it| format!("the binary of the {}", it.runs)))
                .filter(|_| supervisord.is_none())
                .map(|it| format!("{it} runs it, and would start it again"));
            let runs = supervisord.unwrap_or(commands.clone());
            host.candidates.push(candidate(report, runs, launch, Some(running.process.clone())));
        }
    }
    if let Some(Site { runs: Some(runs @ Runs::Commands { .. }), launch, .. }) =
        before.filter(|_| !host.has_hidden)
    {
        let runs = if launch.owner.is_supervisord { runs } else { &commands };
        host.candidates.push(candidate(report, runs.clone(), launch.clone(), None));
    }
    for Candidate { runs, launch, .. } in &mut host.candidates {
        launch.owner.sources = report.wanted.borrow().iter().cloned().collect();
        if settings.start.is_some() {
            // The user's commands stand for the owner.
            if let Runs::Systemd { unit } = std::mem::replace(runs, commands.clone()) {
                launch.owner.unit = Some(unit).filter(|_| launch.owner.obstacle.is_none());
            }
            (launch.owner.obstacle, launch.owner.is_supervisord) = (None, false);
        }
    }
    host
}
