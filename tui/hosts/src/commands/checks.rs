//! The commands of the preflight checks, with the functions of `checks.sh`.
//!
//! Invariant: they leave the member and its data unchanged.

use etcd_facts::Version;
use text::shell::quote;

use super::data::{etcd, is_ours};
use crate::lines::{paths, words};
use crate::managers::{Preflight, ServiceManager};
use crate::owner::FirstStart;
use crate::{Need, Site};

/// `snapshot_bytes` is the size of the snapshot, if `need` has one.
pub fn check(
    site: &Site,
    manager: &dyn ServiceManager,
    need: &Need,
    snapshot_bytes: u64,
) -> Vec<String> {
    // A tenth more, because the database grows during the plan.
    let kib = |bytes: u64| bytes / 1024 * 11 / 10;
    let mut lines = vec![paths(site)];
    match need {
        Need::Start => return can_start(site, manager),
        Need::TrialStart(_) | Need::PeerConnections { .. } => return Vec::new(),
        Need::Defragment { bytes } => {
            lines.push(format!(
                r#"[ ! -w "$data" ] || has_room "$data/member/snap" {}"#,
                kib(*bytes)
            ));
        }
        Need::Rebuild { bytes } => {
            lines.extend(
                [can_move_data(site), can_start(site, manager), can_join(site, manager)].concat(),
            );
            lines.push(format!(r#"can_rebuild "$data" "$wal" {}"#, kib(*bytes)));
        }
        Need::Upgrade { program, drops_v2 } => {
            lines.extend(manager.preflight(site, Preflight::Control));
            lines.extend(has_files(site));
            lines.extend(manager.preflight(site, Preflight::Upgrade(program)));
            lines.extend(
                drops_v2.then(|| format!(r#"has_no_v2_keys {} "$data" "$wal""#, etcd(site))),
            );
        }
        Need::NewCluster { snapshot } => {
            lines.extend([can_move_data(site), can_start(site, manager)].concat());
            // The copy or the snapshot, and the database that is restored from it.
            let size = match snapshot {
                Some(_) => (2 * kib(snapshot_bytes)).to_string(),
                None => {
                    r#"$((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))"#.to_owned()
                }
            };
            lines
                .push(format!(r#"has_programs setsid gzip dd; can_rebuild "$data" "$wal" {size}"#));
            lines.extend(has_tools(site, manager));
        }
    }
    lines
}

fn can_move_data(site: &Site) -> Vec<String> {
    let pid = site.process.as_ref().and_then(|it| it.pid).filter(|_| site.launch.mounts.is_none());
    let shared = pid.map(|pid| format!("shares_directory {pid} \"$data\""));
    ["has_basics".to_owned()].into_iter().chain(shared).collect()
}

fn can_start(site: &Site, manager: &dyn ServiceManager) -> Vec<String> {
    let launch = &site.launch;
    let is_on_host = !launch.program.is_empty() && launch.mounts.is_none();
    let program = (is_on_host && manager.runs_known_program())
        .then(|| format!("has_programs {}", quote(&launch.program)));
    program
        .into_iter()
        .chain(manager.preflight(site, Preflight::Control))
        .chain(has_files(site))
        .collect()
}

fn has_files(site: &Site) -> Vec<String> {
    let mut lines = Vec::new();
    for path in site.launch.tls_files().into_iter().chain(site.launch.config_file()) {
        let inside =
            site.process.as_ref().and_then(|it| Some(format!("/proc/{}/root/{path}", it.pid?)));
        let line = site
            .launch
            .on_host(&path)
            .zip(inside)
            .map(|it| format!("has_file {}", words([&it.0, &it.1])));
        lines.extend(line.filter(|line| !lines.contains(line)));
    }
    lines
}

fn can_join(site: &Site, manager: &dyn ServiceManager) -> Vec<String> {
    let mut lines = manager.preflight(site, Preflight::FirstStart);
    if let Some(FirstStart::ConfigFile(path) | FirstStart::DropIn { env_file: Some(path), .. }) =
        manager.first_start(site, "")
    {
        lines.push(format!("can_edit {}", words(&[path, site.unit().unwrap_or_default()])));
    }
    lines
}

/// Prints `raises` if the revision can be raised.
fn has_tools(site: &Site, manager: &dyn ServiceManager) -> Vec<String> {
    if is_ours(site) {
        return vec!["echo raises".to_owned()];
    }
    let etcd = etcd(site);
    let mut lines = vec![format!("tool=$(tool_of {etcd})")];
    if let (Some(image), None) = (manager.image(), &site.process) {
        lines.push(match Version::of_image(image) {
            Some(Version { major, minor, .. }) => format!(
                r#"[ "$(minor_of {etcd})" = {major}.{minor} ] || fail its image has etcd {major}.{minor}: install that version on its host"#
            ),
            None => format!(r#"note "its image names no version, so the host's etcd $(minor_of {etcd}) is used""#),
        });
    }
    lines.push(r#"[ -z "$(raising "$tool" 1)" ] || echo raises"#.to_owned());
    lines
}

pub fn examine(site: &Site) -> String {
    format!("{}\ntool=$(tool_of {})\nexamine \"$tool\" \"$data\"", paths(site), etcd(site))
}
