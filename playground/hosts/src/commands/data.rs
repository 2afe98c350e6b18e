//! The commands that give a member other data: none, as a new member, or that of a new cluster.
//!
//! A member needs special flags only for its first start. So it runs once with them, by itself, and is
//! then started in its usual way, whose unit or script stays as it is.
//!
//! ```text
//! DATA/member             what the member uses
//! DATA/etcd-tui-TIME/     the directory of a plan
//!   member, wal           the old data, untouched
//!   copy, new             the data on its way to a new cluster
//! ```
//!
//! Invariant: the only data that is deleted are these copies.

use text::shell::{printf, quote};

use super::{command_line, start, words};
use crate::inspect::ONE_OFF;
use crate::site::parked;
use crate::{Launch, Runs, Site};

fn data_dir(site: &Site) -> String {
    site.launch.data_dir().unwrap_or_default()
}

/// The directory of its log, if that is not in its data directory.
fn own_wal_dir(site: &Site) -> Option<String> {
    site.launch.get("wal-dir").and(site.launch.wal_dir())
}

/// Sets `$data` and `$work`.
fn enter(site: &Site, work: &str) -> Vec<String> {
    vec![
        format!("data={}; work=\"$data\"/{}", quote(&data_dir(site)), quote(work)),
        format!("data_directory \"$data\" {}", quote(&site.launch.user)),
        "work_in \"$work\"".to_owned(),
    ]
}

fn aside(site: &Site) -> Vec<String> {
    let wal = own_wal_dir(site).map(|wal| format!("move_aside {} \"$work/wal\"", quote(&wal)));
    wal.into_iter().chain([r#"move_aside "$data/member" "$work/member""#.to_owned()]).collect()
}

pub fn move_aside(site: &Site, work: &str) -> Vec<String> {
    [enter(site, work), aside(site)].concat()
}

fn block(condition: &str, lines: Vec<String>) -> Vec<String> {
    let lines = lines.into_iter().map(|line| format!("  {line}"));
    [format!("if {condition}; then")].into_iter().chain(lines).chain(["fi".to_owned()]).collect()
}

/// The lines, unless the file `mark` says that they have run.
fn once(mark: &str, mut lines: Vec<String>) -> Vec<String> {
    lines.push(format!("touch \"$work/{mark}\""));
    block(&format!("[ ! -e \"$work/{mark}\" ]"), lines)
}

/// Starts the member, unless an earlier attempt has. A service manager sees to that by itself.
fn start_once(site: &Site, runs: &Runs) -> Vec<String> {
    let Runs::Commands { .. } = runs else { return start(site, runs) };
    let lines = start(site, runs).into_iter().chain([r#"await_use "$data/member""#.to_owned()]);
    block(r#"! is_used "$data/member""#, lines.collect())
}

pub fn join(site: &Site, runs: &Runs, work: &str, initial_cluster: &str) -> Vec<String> {
    let mut settings = vec![
        ("initial-cluster", initial_cluster.to_owned()),
        ("initial-cluster-state", "existing".to_owned()),
    ];
    let mut lines = Vec::new();
    if let Runs::StaticPod { manifest, .. } = runs {
        // As after `kubeadm join`, the flags stay in the manifest.
        let manifest = quote(&parked(manifest));
        lines.push(format!("[ -e \"$work/etcd.yaml\" ] || cp -p {manifest} \"$work/etcd.yaml\""));
        lines.extend(settings.iter().map(|(name, value)| {
            let flag = format!("--{name}={value}");
            let is_plain = flag.chars().all(|c| c.is_ascii_alphanumeric() || "-_=.:/,".contains(c));
            let item = if is_plain { flag } else { serde_json::Value::from(flag).to_string() };
            format!("set_flag {manifest} {name} {}", quote(&item))
        }));
    } else {
        settings.push(("log-outputs", "stderr".to_owned()));
        settings.extend(site.launch.get("log-level").map(|_| ("log-level", "info".to_owned())));
        let mut launch = site.launch.with(&settings);
        launch.variables.push((ONE_OFF.to_owned(), "1".to_owned()));
        if let Some(config) = launch.config.clone() {
            lines.push(format!("{} >\"$work/config\"", printf(config.as_bytes())));
            let inside = launch.get("data-dir").unwrap_or_else(|| data_dir(site));
            launch
                .set_flags(&["config-file"], &[("config-file", format!("{inside}/{work}/config"))]);
            lines.push(r#"own_as "$data" "$work""#.to_owned());
        }
        lines.push(format!("until_ready \"$work/join.log\" {}", one_off(&launch, runs)));
    }
    [enter(site, work), once("joined", lines), start_once(site, runs)].concat()
}

fn one_off(launch: &Launch, runs: &Runs) -> String {
    let Runs::Container { engine, name, image, .. } = runs else { return command_line(launch) };
    let mut all = vec!["0", "/", engine, "run", "--rm", "--network=host", "--volumes-from", name];
    all.extend(["--user", &launch.user, "--entrypoint", &launch.program]);
    let mut all: Vec<String> = all.into_iter().map(str::to_owned).collect();
    all.extend(launch.variables.iter().map(|(name, value)| format!("--env={name}={value}")));
    words(all.iter().chain([image]).chain(&launch.arguments))
}

fn is_ours(site: &Site) -> bool {
    site.launch.is_ours() || site.data.is_some_and(|ids| ids.is_ours)
}

/// Prints `raises` if the revision can be raised.
pub fn prepare(site: &Site, work: &str, has_snapshot: bool) -> Vec<String> {
    let mut lines = enter(site, work);
    lines.push(r#"forget_preparations "$data" "$work""#.to_owned());
    let running = site.process.as_ref().and_then(|it| Some((it.pid?, &it.program)));
    let program = quote(&site.launch.program);
    lines.push(match (&site.launch.mounts, running) {
        _ if is_ours(site) => {
            format!("ln -sf {program} \"$work/etcd\"; ln -sf {program} \"$work/etcdutl\"")
        }
        // The programs are in the image, which can be read while the member runs.
        (Some(_), Some((pid, program))) => {
            format!("take_programs \"$work\" cp {}", quote(&format!("/proc/{pid}/root{program}")))
        }
        (Some(_), None) => {
            r#"take_programs "$work" cp "$(command -v etcd || echo etcd)""#.to_owned()
        }
        (None, _) => format!("take_programs \"$work\" 'ln -s' {program}"),
    });
    if has_snapshot {
        let receive = r#"cat >"$work/snapshot.db""#.to_owned();
        let restore = restore(site, work, r#""$work/snapshot.db""#);
        lines.extend(once("restored", [vec![receive], restore].concat()));
        lines.push(r#"rm -f "$work/snapshot.db""#.to_owned());
    } else {
        lines.push(r#"has_room "$data" $((2 * $(du -sk "$data/member" | cut -f1)))"#.to_owned());
    }
    lines.push(r#"[ -z "$(raising "$work/etcdutl")" ] || echo raises"#.to_owned());
    lines
}

pub fn copy(site: &Site, work: &str) -> Vec<String> {
    let mut lines: Vec<String> = [
        r#"unused "$data/member""#,
        r#"rm -rf "$work/copy"; mkdir -m 700 "$work/copy""#,
        r#"cp -a "$data/member" "$work/copy/""#,
    ]
    .map(str::to_owned)
    .into();
    lines.extend(
        own_wal_dir(site).map(|it| format!("cp -a {} \"$work/copy/member/wal\"", quote(&it))),
    );
    [enter(site, work), once("copied", lines)].concat()
}

/// Commands that wait for an earlier attempt, and the log of the copy as a word.
pub fn copied_wal(site: &Site, work: &str) -> (Vec<String>, &'static str) {
    (enter(site, work), r#""$work/copy/member/wal""#)
}

/// The flags of a cluster whose only member this one is.
fn alone(site: &Site) -> String {
    let name = site.launch.name();
    let peers: Vec<String> =
        site.member.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    words(&[
        format!("--name={name}"),
        format!("--initial-cluster={}", peers.join(",")),
        format!("--initial-advertise-peer-urls={}", site.member.peer_urls.join(",")),
    ])
}

/// Makes `$work/new` from a database file. The token gives the cluster an id that old members refuse.
fn restore(site: &Site, work: &str, file: &str) -> Vec<String> {
    vec![
        r#"rm -rf "$work/new""#.to_owned(),
        format!(
            "quietly \"$work/restore.log\" env -i ETCDCTL_API=3 \"$work/etcdutl\" snapshot restore {file} \
             --data-dir=\"$work/new\" {} --initial-cluster-token={} $(raising \"$work/etcdutl\")",
            alone(site),
            quote(work)
        ),
    ]
}

/// `patch` makes etcd apply the end of the log, too. The member that applies it has no port.
pub fn new_cluster(
    site: &Site,
    runs: &Runs,
    work: &str,
    is_from_snapshot: bool,
    patch: Option<&etcd_log::Patch>,
) -> Vec<String> {
    let mut build: Vec<String> = Vec::new();
    build.extend(patch.map(|etcd_log::Patch { segment, offset, bytes }| {
        let file = format!("\"$work/copy/member/wal\"/{}", quote(segment));
        format!("{} | dd of={file} bs=1 seek={offset} conv=notrunc 2>/dev/null", printf(bytes))
    }));
    let quota =
        site.launch.get("quota-backend-bytes").map(|it| format!("--quota-backend-bytes={it}"));
    build.push(format!(
        "until_ready \"$work/force.log\" 0 \"$work\" env -i {ONE_OFF}=1 \"$work/etcd\" --force-new-cluster \
         --data-dir=\"$work/copy\" {} --listen-peer-urls=unix://localhost:1 \
         --listen-client-urls=unix://localhost:2 --advertise-client-urls=unix://localhost:2 {}",
        alone(site),
        words(&quota)
    ));
    let file = match is_ours(site) {
        true => {
            build.push(r#"rm -f "$work/copy/db""#.to_owned());
            build.push(r#"as_etcd_tui "$work/etcd" snapshot export --data-dir="$work/copy" "$work/copy/db""#.into());
            r#""$work/copy/db""#
        }
        false => r#""$work/copy/member/snap/db" --skip-hash-check"#,
    };
    build.extend(restore(site, work, file));
    let mut swap = vec![r#"own_as "$data" "$work/new""#.to_owned(), "sync".to_owned()];
    swap.extend(aside(site));
    swap.extend(own_wal_dir(site).map(|it| format!("mv \"$work/new/member/wal\" {}", quote(&it))));
    swap.push(r#"mv "$work/new/member" "$data/member""#.to_owned());
    let build = if is_from_snapshot { Vec::new() } else { once("restored", build) };
    let tidy = vec![r#"rm -rf "$work/copy" "$work/new" "$work/etcd" "$work/etcdutl""#.to_owned()];
    [
        enter(site, work),
        build,
        block(r#"[ -d "$work/new/member" ]"#, swap),
        start_once(site, runs),
        tidy,
    ]
    .concat()
}
