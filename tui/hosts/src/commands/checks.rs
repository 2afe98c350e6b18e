//! The commands of the preflight checks, with the functions of `checks.sh`.
//!
//! Invariant: they leave the member and its data unchanged.

use text::shell::quote;

use super::data::{etcd, is_ours, paths};
use super::{join, words};
use crate::owner::FirstStart;
use crate::{Launch, Need, Runs, Site};

/// `snapshot_bytes` is the size of the snapshot, if `need` has one.
pub fn check(site: &Site, runs: &Runs, need: &Need, snapshot_bytes: u64) -> Vec<String> {
    // A tenth more, because the database grows during the plan.
    let kib = |bytes: u64| bytes / 1024 * 11 / 10;
    let mut lines = vec![paths(site)];
    match need {
        Need::Start => return can_start(site, runs),
        Need::TrialStart(_) | Need::PeerConnections { .. } => return Vec::new(),
        Need::Defragment { bytes } => {
            lines.push(format!(
                r#"[ ! -w "$data" ] || has_room "$data/member/snap" {}"#,
                kib(*bytes)
            ));
        }
        Need::Rebuild { bytes } => {
            lines.extend(
                [can_move_data(site), can_start(site, runs), can_join(site, runs)].concat(),
            );
            lines.push(format!(r#"can_rebuild "$data" "$wal" {}"#, kib(*bytes)));
        }
        Need::Upgrade { program, drops_v2 } => {
            lines.extend(has_owner(site, runs));
            lines.extend(has_files(site));
            lines.extend(can_upgrade(site, runs, program));
            lines.extend(
                drops_v2.then(|| format!(r#"has_no_v2_keys {} "$data" "$wal""#, etcd(site))),
            );
        }
        Need::NewCluster { snapshot } => {
            lines.extend([can_move_data(site), can_start(site, runs)].concat());
            // The copy or the snapshot, and the database that is restored from it.
            let size = match snapshot {
                Some(_) => (2 * kib(snapshot_bytes)).to_string(),
                None => {
                    r#"$((2 * $(size_of "$data/member" "$wal") - $(size_of "$wal")))"#.to_owned()
                }
            };
            lines
                .push(format!(r#"has_programs setsid gzip dd; can_rebuild "$data" "$wal" {size}"#));
            lines.extend(has_tools(site, runs));
        }
    }
    lines
}

fn can_move_data(site: &Site) -> Vec<String> {
    let pid = site.process.as_ref().and_then(|it| it.pid).filter(|_| site.launch.mounts.is_none());
    let shared = pid.map(|pid| format!("shares_directory {pid} \"$data\""));
    ["has_basics".to_owned()].into_iter().chain(shared).collect()
}

/// Whether the owner can be told to stop and start it.
fn has_owner(site: &Site, runs: &Runs) -> Option<String> {
    match runs {
        Runs::Systemd { unit } => Some(format!("can_start_unit {}", quote(unit))),
        Runs::StaticPod { manifest, .. } => Some(format!("has_kubelet {}", quote(manifest))),
        Runs::Commands { .. } if site.launch.owner.is_supervisord => {
            Some("has_programs setsid supervisorctl".into())
        }
        Runs::Commands { start: None, .. } => Some(can_detach(&site.launch)),
        Runs::Commands { .. } => Some("has_programs setsid".into()),
        _ => None,
    }
}

fn can_detach(launch: &Launch) -> String {
    match ["0", "root"].contains(&launch.user.as_str()) {
        true => "has_programs setsid".into(),
        false => r#"has_programs setsid; [ "$(id -u)" != 0 ] || has_programs setpriv"#.into(),
    }
}

/// The certificates and keys that it reads at its start.
fn files(launch: &Launch) -> Vec<String> {
    let names = ["cert-file", "key-file", "trusted-ca-file"].into_iter();
    names
        .flat_map(|name| [launch.get(name), launch.get(&format!("peer-{name}"))])
        .flatten()
        .collect()
}

fn can_start(site: &Site, runs: &Runs) -> Vec<String> {
    let launch = &site.launch;
    let is_on_host = !launch.program.is_empty() && launch.mounts.is_none();
    let program = (is_on_host && !matches!(runs, Runs::Commands { start: Some(_), .. }))
        .then(|| format!("has_programs {}", quote(&launch.program)));
    program.into_iter().chain(has_owner(site, runs)).chain(has_files(site)).collect()
}

fn has_files(site: &Site) -> Vec<String> {
    let mut lines = Vec::new();
    for path in files(&site.launch).into_iter().chain(site.launch.config_file()) {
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

fn can_join(site: &Site, runs: &Runs) -> Vec<String> {
    let unit = quote(site.unit().unwrap_or_default());
    let can_edit = |path: &str| format!("can_edit {} {unit}", quote(path));
    let mut lines = Vec::from_iter(site.unit().map(|_| format!("can_add_drop_in {unit}")));
    match (site.first_start(""), runs) {
        (Some(FirstStart::ConfigFile(path)), _) => lines.push(can_edit(&path)),
        (Some(FirstStart::DropIn { env_file, .. }), _) => lines.extend(env_file.map(can_edit)),
        (Some(FirstStart::Manifest(path)), _) => {
            lines.push(format!("has_room {} 1024", quote(path)))
        }
        (Some(FirstStart::OneOff), Runs::Container { engine, name, .. }) => {
            let mut own = files(&site.launch);
            own.retain(|path| site.launch.on_host(path).is_none());
            lines.push(format!(
                "has_programs setsid; are_shared_files {}",
                words([engine, name].into_iter().chain(&own))
            ));
            let variables = vec![(crate::inspect::ONE_OFF.into(), "1".into())];
            let trial =
                Launch { arguments: vec!["--version".into()], variables, ..site.launch.clone() };
            lines.extend(join::sibling(&trial, runs).map(|it| format!(r#"said=$({it} 2>&1) || fail "no second container of its image starts: $(echo "$said" | head -n 1)""#)));
        }
        (_, Runs::Commands { start: Some(_), .. }) => lines.extend([
            format!("has_programs {}", quote(&site.launch.program)),
            can_detach(&site.launch),
        ]),
        _ => {}
    }
    lines
}

fn can_upgrade(site: &Site, runs: &Runs, program: &str) -> Option<String> {
    let (old, new) = (quote(&site.launch.program), quote(program));
    match runs {
        Runs::StaticPod { .. } => Some(format!("has_image {new}")),
        Runs::Supervised { .. } | Runs::Commands { start: None, .. } => None,
        // The old etcd and its two tools are kept.
        _ => Some(format!(
            r#"has_programs cmp; note_package {old}; cmp -s {new} {old} || has_room "$(dirname {old})" $((4 * $(size_of {new})))"#
        )),
    }
}

/// Prints `raises` if the revision can be raised.
fn has_tools(site: &Site, runs: &Runs) -> Vec<String> {
    if is_ours(site) {
        return vec!["echo raises".to_owned()];
    }
    let etcd = etcd(site);
    let mut lines = vec![format!("tool=$(tool_of {etcd})")];
    if let (Runs::StaticPod { image, .. } | Runs::Container { image, .. }, None) =
        (runs, &site.process)
    {
        lines.push(match image_version(image) {
            Some([major, minor, _]) => format!(
                r#"[ "$(minor_of {etcd})" = {major}.{minor} ] || fail its image has etcd {major}.{minor}: install that version on its host"#
            ),
            None => format!(r#"note "its image names no version, so the host's etcd $(minor_of {etcd}) is used""#),
        });
    }
    lines.push(r#"[ -z "$(raising "$tool" 1)" ] || echo raises"#.to_owned());
    lines
}

/// The version in the tag of an image.
pub fn image_version(image: &str) -> Option<[u32; 3]> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    let numbers = tag.trim_start_matches('v').split('-').next()?.split('.');
    numbers.map_while(|it| it.parse().ok()).collect::<Vec<u32>>().try_into().ok()
}

pub fn examine(site: &Site) -> String {
    format!("{}\ntool=$(tool_of {})\nexamine \"$tool\" \"$data\"", paths(site), etcd(site))
}
