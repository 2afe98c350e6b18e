//! The commands of a new member's first start, in the way that its service manager chooses.
//!
//! Invariant: until the member has a log, it either has the flags of joining or cannot start.

use text::shell::{printf, quote};

use crate::Site;
use crate::launch::ONE_OFF;
use crate::lines::{Invocation, block, enter, once, systemd_quoted, words};
use crate::managers::ServiceManager;
use crate::owner::{FirstStart, joining};
use crate::site::parked;

const UNBLOCK: &str = r#"unblock_start "$data""#;
const GIVE_UP: &str = r#"fail_to_join "$data" "$wal" "$work""#;

pub fn join(
    site: &Site,
    manager: &dyn ServiceManager,
    work: &str,
    initial_cluster: &str,
) -> Vec<String> {
    // The files of variables have no way to write a line break, and URLs can escape it.
    let initial_cluster = &initial_cluster.replace('\n', "%0A").replace('\r', "%0D");
    let settings = joining(initial_cluster);
    let first = match site.first_start(initial_cluster) {
        None => return Vec::new(),
        Some(FirstStart::Manifest(manifest)) => in_manifest(&manifest, &settings),
        Some(FirstStart::OneOff) => one_off(site, manager, work, settings),
        Some(FirstStart::ConfigFile(path)) => {
            let config = site.launch.with(&settings).config.unwrap_or_default();
            let edit = format!("{} >\"$edited\"", printf(config.as_bytes()));
            by_manager(site, manager, Some((&path, edit)), &[], &[])
        }
        Some(FirstStart::DropIn { flags, variables, env_file: None }) => {
            by_manager(site, manager, None, &flags, &variables)
        }
        Some(FirstStart::DropIn { flags, variables, env_file: Some(path) }) => {
            let edit = format!("printf '%s\\n' '' {} >>\"$edited\"", words(&variables));
            by_manager(site, manager, Some((&path, edit)), &flags, &[])
        }
    };
    let again = vec![r#"has_log "$wal" || rm -f "$work/joined""#.to_owned()];
    // A reboot may have started its service since the data was moved.
    [
        enter(site, work),
        again,
        once("joined", [manager.hold(site), first].concat()),
        manager.start_once(site),
    ]
    .concat()
}

/// `edit` is a file, and the command that changes it.
fn by_manager(
    site: &Site,
    manager: &dyn ServiceManager,
    edit: Option<(&str, String)>,
    flags: &[String],
    variables: &[String],
) -> Vec<String> {
    let (unit, edited) = (site.unit().unwrap_or_default(), edit.as_ref().map_or("", |it| it.0));
    let end = r#"end_first_start "$unit" "$edited""#;
    let mut lines = vec![format!("unit={} edited={}", quote(&unit), quote(edited)), end.to_owned()];
    // If the script fails, the start is blocked again before the founding flags return.
    lines.push(format!("trap '({GIVE_UP}) || {end}' EXIT"));
    lines.extend(
        edit.into_iter().flat_map(|(_, edit)| [r#"keep_original "$edited""#.to_owned(), edit]),
    );
    if !unit.is_empty() {
        let flags: Vec<_> = flags
            .iter()
            .map(|it| systemd_quoted(it).replace('%', "%%").replace('$', "$$"))
            .collect();
        let variables = variables.iter().filter_map(|it| it.split_once('='));
        let variables: Vec<_> =
            variables.map(|(name, value)| format!("{name}={}", systemd_quoted(value))).collect();
        lines.push(
            format!("add_drop_in \"$unit\" {} {}", quote(&flags.join(" ")), words(&variables))
                .trim_end()
                .to_owned(),
        );
    }
    lines.push(UNBLOCK.to_owned());
    lines.extend(manager.start(site));
    lines.extend(block(
        r#"! has_joined "$wal" "$unit""#,
        [manager.hold(site), vec!["fail it has not joined".to_owned()]].concat(),
    ));
    lines.extend(["trap - EXIT".to_owned(), end.to_owned()]);
    lines
}

fn in_manifest(manifest: &str, settings: &[(&str, String)]) -> Vec<String> {
    let manifest = quote(&parked(manifest));
    let mut lines =
        vec![format!("[ -e \"$work/etcd.yaml\" ] || cp -p {manifest} \"$work/etcd.yaml\"")];
    lines.extend(settings.iter().map(|(name, value)| {
        let flag = format!("--{name}={value}");
        let is_plain = flag.chars().all(|c| c.is_ascii_alphanumeric() || "-_=.:/,".contains(c));
        let item = if is_plain { flag } else { serde_json::Value::from(flag).to_string() };
        format!("set_flag {manifest} {name} {}", quote(&item))
    }));
    lines.push(UNBLOCK.to_owned());
    lines
}

fn one_off(
    site: &Site,
    manager: &dyn ServiceManager,
    work: &str,
    settings: Vec<(&str, String)>,
) -> Vec<String> {
    let (mut launch, mut lines) = (site.launch.with(&settings).logging_to_stderr(), Vec::new());
    launch.set_variable(ONE_OFF, "1");
    if let Some(config) = launch.config.clone() {
        lines.push(format!("{} >\"$work/config\"", printf(config.as_bytes())));
        let copy = format!("{}/{work}/config", launch.data_dir().unwrap_or_default());
        launch.set_flags(&["config-file"], &[("config-file", copy)]);
        lines.push(r#"own_as "$data" "$work""#.to_owned());
    }
    let Invocation { input, words: command } = manager.one_off(&launch);
    lines.extend([
        UNBLOCK.to_owned(),
        format!(r#"({input}; until_ready "$work/join.log" {command}) || {GIVE_UP}"#),
    ]);
    lines
}

/// What follows the refusal of a replacement. Charts and distributions have procedures of their own.
pub fn replace_by_hand(site: &Site) -> String {
    if site.manager().is_some_and(|manager| manager.manages_membership()) {
        return String::new();
    }
    let (member, data) = (&site.member, quote(&site.launch.data_dir().unwrap_or("DATA".into())));
    format!(
        ". To replace it by hand: `etcdctl member remove {:x}`; stop it; `mv {data}/member {data}/member.old`; \
         `etcdctl member add {} --learner --peer-urls={}`; start it with the settings that this prints; \
         `etcdctl member promote NEW-ID`",
        member.id,
        quote(&member.name),
        quote(&member.peer_urls.join(","))
    )
}
