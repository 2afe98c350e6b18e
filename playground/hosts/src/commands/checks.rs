//! The commands of the preflight checks, with the functions of `checks.sh`.
//!
//! Invariant: they leave the member and its data unchanged.

use text::shell::quote;

use super::data::{etcd, is_ours, paths};
use crate::{Need, Runs, Site};

/// `snapshot_bytes` is the size of the snapshot, if `need` has one.
pub fn check(site: &Site, runs: &Runs, need: &Need, snapshot_bytes: u64) -> Vec<String> {
    // A tenth more, because the database grows during the plan.
    let kib = |bytes: u64| bytes / 1024 * 11 / 10;
    let mut lines = vec![paths(site)];
    match need {
        Need::Start => return can_start(site, runs, false),
        Need::Defragment { bytes } => {
            lines.push(format!(
                r#"[ ! -w "$data" ] || has_room "$data/member/snap" {}"#,
                kib(*bytes)
            ));
        }
        Need::Rebuild { bytes } => {
            lines.extend(can_start(site, runs, true));
            lines.push(format!(r#"can_rebuild "$data" "$wal" {}"#, kib(*bytes)));
        }
        Need::Upgrade { program, drops_v2 } => {
            lines.extend(can_upgrade(site, runs, program));
            lines.extend(
                drops_v2.then(|| format!(r#"has_no_v2_keys {} "$data" "$wal""#, etcd(site))),
            );
        }
        Need::NewCluster { snapshot } => {
            lines.extend(can_start(site, runs, false));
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

/// A first start runs the program itself, whatever starts the member otherwise.
fn can_start(site: &Site, runs: &Runs, is_first: bool) -> Vec<String> {
    let (program, user) = (&site.launch.program, &site.launch.user);
    if program.is_empty() || site.launch.mounts.is_some() {
        return Vec::new();
    }
    let mut lines = vec![format!("has_programs {}", quote(program))];
    match runs {
        Runs::Commands { start: Some(_), .. } if !is_first => return Vec::new(),
        Runs::Systemd { .. } if !is_first => {}
        Runs::Systemd { .. } | Runs::Commands { .. } => {
            lines.push("has_programs setsid".to_owned());
            if !["0", "root"].contains(&user.as_str()) {
                lines.push(r#"[ "$(id -u)" != 0 ] || has_programs setpriv"#.to_owned());
            }
        }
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
            r#"cmp -s {new} {old} || has_room "$(dirname {old})" $((4 * $(size_of {new})))"#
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
