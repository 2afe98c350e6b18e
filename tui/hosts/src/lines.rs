//! The pieces of shell that the scripts of all service managers and tasks share. Pure.
//!
//! Invariant: whatever comes from a cluster, a host or a user is quoted as one word.

use text::shell::quote;

use crate::{Launch, Site};

pub fn words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(quote).collect::<Vec<_>>().join(" ")
}

/// User, directory and command, as `detach` takes them.
pub fn command_line(launch: &Launch) -> String {
    let variables = launch.variables.iter().map(|(name, value)| format!("{name}={value}"));
    let mut all = vec![launch.user.clone(), launch.directory.clone(), "env".into(), "-i".into()];
    all.extend(variables.filter(|it| !it.starts_with('-')).chain([launch.program.clone()]));
    words(all.iter().chain(&launch.arguments))
}

fn data_dir(site: &Site) -> String {
    site.launch.data_dir().unwrap_or_default()
}

/// Sets `$data` and `$wal`.
pub fn paths(site: &Site) -> String {
    format!(
        "data={}; wal={}",
        quote(&data_dir(site)),
        quote(&site.launch.wal_dir().unwrap_or_default())
    )
}

/// Sets `$data`, `$wal` and `$work`.
pub fn enter(site: &Site, work: &str) -> Vec<String> {
    let work = match site.pod {
        Some(_) => quote(&site.work_path(work)),
        None => format!("\"$data\"/{}", quote(work)),
    };
    vec![
        format!("{}; work={work}", paths(site)),
        format!("data_directory \"$data\" {}", quote(&site.launch.user)),
        "work_in \"$work\"".to_owned(),
    ]
}

pub fn move_aside(site: &Site, work: &str) -> Vec<String> {
    let moves = [r#"move_aside "$data/member" "$work/member""#, r#"move_log_aside "$wal" "$work""#];
    [enter(site, work), moves.map(str::to_owned).into()].concat()
}

pub fn block(condition: &str, lines: Vec<String>) -> Vec<String> {
    let lines = lines.into_iter().map(|line| format!("  {line}"));
    [format!("if {condition}; then")].into_iter().chain(lines).chain(["fi".to_owned()]).collect()
}

/// The lines, unless the file `mark` says that they have run.
pub fn once(mark: &str, mut lines: Vec<String>) -> Vec<String> {
    lines.push(format!("touch \"$work/{mark}\""));
    block(&format!("[ ! -e \"$work/{mark}\" ]"), lines)
}

/// A text between double quotes, for systemd.
pub fn systemd_quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
