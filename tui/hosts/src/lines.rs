//! The pieces of shell that the scripts of all service managers and tasks share. Pure.
//!
//! Invariant: whatever comes from a cluster, a host or a user is quoted as one word.

use text::shell::quote;

use crate::environment::{is_harmless, is_name};
use crate::{Environment, Launch, Site};

pub fn words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    words.into_iter().map(quote).collect::<Vec<_>>().join(" ")
}

/// The words before a program that give it exactly the variables of [`use_variables`].
pub const WITH_VARIABLES: &str = "env -i /bin/sh -s --";
/// docker and ctr refuse a longer line in a file of variables.
const LINE_BYTES_MAX: usize = (64 << 10) - 2;

/// A command that reads a member's secrets from its input, because every user can see its arguments.
pub struct Invocation {
    /// The line that sets `$start_input`.
    pub input: String,
    pub words: String,
}

pub fn use_variables(variables: &Environment) -> String {
    let all = variables.expose().iter().map(|(name, value)| format!("{name}={value}"));
    let all =
        Vec::from_iter(all.filter(|variable| variable.split('=').next().is_some_and(is_name)));
    format!("use_variables {}", quote(&words(&all)))
}

/// The options that give the variables to a container of docker, podman or ctr.
pub fn container_variables(variables: &Environment) -> Invocation {
    let mut options = vec!["--env-file=/dev/stdin".to_owned()];
    let mut secrets = Vec::new();
    for (name, value) in variables.expose() {
        let line = format!("{name}={value}");
        if is_harmless(name) {
            options.push(format!("--env={line}"));
        } else if is_name(name) && !line.contains('\n') && line.len() <= LINE_BYTES_MAX {
            // The file cannot hold the others, and no secret setting of etcd looks like them.
            secrets.push(line);
        }
    }
    Invocation {
        input: format!("use_input {}", quote(&secrets.join("\n"))),
        words: words(&options),
    }
}

/// User, directory and command, as `detach` takes them.
pub fn command_line(launch: &Launch) -> Invocation {
    let Launch { user, directory, program, arguments, variables, .. } = launch;
    let command = words([program].into_iter().chain(arguments));
    Invocation {
        input: use_variables(variables),
        words: format!("{} {WITH_VARIABLES} {command}", words([user, directory])),
    }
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
