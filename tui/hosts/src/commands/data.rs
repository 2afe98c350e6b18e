//! The commands that give a member other data: none, as a new member, or that of a new cluster.
//!
//! ```text
//! DATA/member             what the member uses
//! DATA/etcd-tui-TIME/     the directory of a plan
//!   member, wal           the old data, untouched; `wal` links to a log outside `member`
//!   copy, new             the data on its way to a new cluster
//! ```
//!
//! Invariant: the only data that is deleted are these copies.

use text::shell::{printf, quote};

use crate::Site;
use crate::launch::ONE_OFF;
use crate::lines::{enter, once, words};
use crate::managers::ServiceManager;

/// A margin for the revisions that the old cluster has handed out unseen.
pub const BUMP: i64 = 1_000_000_000;

pub fn is_ours(site: &Site) -> bool {
    site.launch.is_ours() || site.data.is_some_and(|ids| ids.is_ours)
}

/// Its etcd, as a word. That of an image can be read while the member runs.
pub fn etcd(site: &Site) -> String {
    match (&site.launch.mounts, site.process.as_ref().and_then(|it| Some((it.pid?, &it.program)))) {
        (Some(_), Some((pid, program))) => quote(&format!("/proc/{pid}/root{program}")),
        (Some(_), None) => r#""$(command -v etcd || echo etcd)""#.to_owned(),
        (None, _) => quote(&site.launch.program),
    }
}

const COPY: &str = r#"copy_data "$data" "$wal" "$work/copy""#;

pub fn prepare(site: &Site, work: &str, has_snapshot: bool, revision: i64) -> Vec<String> {
    let mut lines = enter(site, work);
    lines.push(r#"forget_preparations "${work%/*}" "$work""#.to_owned());
    let program = quote(&site.launch.program);
    lines.push(match site.launch.mounts {
        _ if is_ours(site) => {
            format!("ln -sf {program} \"$work/etcd\"; ln -sf {program} \"$work/etcdutl\"")
        }
        Some(_) => format!("take_programs \"$work\" cp {}", etcd(site)),
        None => format!("take_programs \"$work\" 'ln -s' {program}"),
    });
    if has_snapshot {
        let receive = r#"cat >"$work/snapshot.db""#.to_owned();
        let restore = restore(site, work, r#""$work/snapshot.db""#, BUMP.saturating_add(revision));
        lines.extend(once("restored", [vec![receive], restore].concat()));
        lines.push(r#"rm -f "$work/snapshot.db""#.to_owned());
    } else if site.process.is_none() {
        // Its data may be why it does not run, so a copy is tried before the others stop.
        lines.extend([
            r#"trap 'rm -rf "$work/copy"' EXIT"#.to_owned(),
            COPY.to_owned(),
            run_alone(site),
        ]);
    }
    lines
}

pub fn copy(site: &Site, work: &str) -> Vec<String> {
    [enter(site, work), once("copied", vec![COPY.to_owned()])].concat()
}

/// Commands that wait for an earlier attempt, and the log of the copy as a word.
pub fn copied_wal(site: &Site, work: &str) -> (Vec<String>, &'static str) {
    (enter(site, work), r#""$work/copy/member/wal""#)
}

/// The flags of a cluster whose only member this one is.
fn alone(site: &Site) -> String {
    let (name, urls) = (site.launch.name(), site.configured_member().peer_urls);
    let peers: Vec<String> = urls.iter().map(|url| format!("{name}={url}")).collect();
    words(&[
        format!("--name={name}"),
        format!("--initial-cluster={}", peers.join(",")),
        format!("--initial-advertise-peer-urls={}", urls.join(",")),
    ])
}

/// Makes `$work/new` from a database file. The token gives the cluster an id that old members refuse.
fn restore(site: &Site, work: &str, file: &str, bump: i64) -> Vec<String> {
    vec![
        r#"rm -rf "$work/new""#.to_owned(),
        format!(
            "quietly \"$work/restore.log\" restore_with \"$work/etcdutl\" {bump} {file} \
             --data-dir=\"$work/new\" {} --initial-cluster-token={}",
            alone(site),
            quote(work)
        ),
    ]
}

/// Runs the copy as a cluster of one until it is ready. It has no port.
fn run_alone(site: &Site) -> String {
    let quota =
        site.launch.get("quota-backend-bytes").map(|it| format!("--quota-backend-bytes={it}"));
    format!(
        "until_ready \"$work/force.log\" 0 \"$work\" env -i {ONE_OFF}=1 \"$work/etcd\" --force-new-cluster \
         --data-dir=\"$work/copy\" {} --listen-peer-urls=unix://localhost:1 \
         --listen-client-urls=unix://localhost:2 --advertise-client-urls=unix://localhost:2 {}",
        alone(site),
        words(&quota)
    )
}

/// `patch` makes etcd apply the end of the log, too.
pub fn new_cluster(
    site: &Site,
    manager: &dyn ServiceManager,
    work: &str,
    is_from_snapshot: bool,
    cluster: u64,
    patch: Option<&etcd_log::Patch>,
) -> Vec<String> {
    let mut build: Vec<String> = Vec::new();
    build.extend(patch.map(|etcd_log::Patch { segment, offset, bytes }| {
        let file = format!("\"$work/copy/member/wal\"/{}", quote(segment));
        format!("{} | dd of={file} bs=1 seek={offset} conv=notrunc 2>/dev/null", printf(bytes))
    }));
    build.push(run_alone(site));
    let file = match is_ours(site) {
        true => {
            build.push(r#"rm -f "$work/copy/db""#.to_owned());
            build.push(r#"as_etcd_tui "$work/etcd" snapshot export --data-dir="$work/copy" "$work/copy/db""#.into());
            r#""$work/copy/db""#
        }
        false => r#""$work/copy/member/snap/db" --skip-hash-check"#,
    };
    build.extend(restore(site, work, file, BUMP));
    let swap = [
        r#"swap_data "$data" "$wal" "$work""#,
        r#"has_log "$wal" || fail "the restored data is gone: begin again with --anew""#,
    ];
    let build = if is_from_snapshot { Vec::new() } else { once("restored", build) };
    let tidy = vec![r#"rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl""#.to_owned()];
    let has_swapped = r#"[ -e "$work/swapping" ] || [ -e "$work/member" ] || fail "$data has the data of another recovery: begin again with --anew""#;
    let guard = site.data.filter(|ids| ids.cluster != cluster).map(|_| has_swapped.to_owned());
    [
        enter(site, work),
        Vec::from_iter(guard),
        build,
        swap.map(str::to_owned).into(),
        manager.start_once(site),
        tidy,
    ]
    .concat()
}
