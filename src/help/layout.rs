//! Lays out the help of each command: its consequences, its siblings and examples, and then its flags.
//!
//! Invariant: `-h` has the consequences too, and only a summary of the flags that most commands share.

use clap::{Arg, Command};

/// Both have sections that begin with `# COMMAND`, or several commands separated by commas.
pub const DETAILS: &str = include_str!("details.txt");
pub const CONSEQUENCES: &str = include_str!("consequences.txt");

pub const CONNECTION_HEADING: &str = "Connection (as in etcdctl)";
pub const ROUTE_HEADING: &str = "Route and control";
const FLAGS_IN_SUMMARY: [&str; 7] = ["endpoints", "cacert", "cert", "key", "user", "ssh", "kube"];
/// The commands that create a cluster have too many flags for one screen.
const ONLY_IN_LONG_HELP: [&str; 9] = [
    "grant",
    "client-host",
    "node-bin",
    "node-flag",
    "failover",
    "heartbeat-interval",
    "election-timeout",
    "snapshot-count",
    "pre-vote",
];

fn section<'a>(file: &'a str, path: &str) -> Option<&'a str> {
    let mut sections =
        file.trim_start_matches("# ").split("\n# ").filter_map(|section| section.split_once('\n'));
    let (_, text) = sections.find(|(paths, _)| paths.split(", ").any(|own| own == path))?;
    Some(text.trim_end())
}

/// Leaves out the examples of its siblings, if it has several of its own.
fn with_own_examples(details: &str, path: &str) -> String {
    let is_own = |line: &&str| line.starts_with(&format!("  etcd-tui {path} "));
    let has_several = details.lines().filter(is_own).count() > 1;
    let lines = details
        .lines()
        .filter(|line| !has_several || is_own(line) || !line.starts_with("  etcd-tui "));
    Vec::from_iter(lines).join("\n")
}

pub fn is_shared(argument: &Arg) -> bool {
    matches!(argument.get_help_heading(), Some(CONNECTION_HEADING | ROUTE_HEADING))
        && !argument.is_positional()
}

fn with_summary_of_shared_flags(command: Command) -> Command {
    let shared =
        command.get_arguments().filter(|argument| is_shared(argument)).filter_map(Arg::get_long);
    let named = Vec::from_iter(shared.filter(|flag| FLAGS_IN_SUMMARY.contains(flag)));
    if named.is_empty() {
        return command;
    }
    let end = command.get_after_help().cloned().unwrap_or_default();
    let long_end = command.get_after_long_help().unwrap_or(&end).clone();
    let summary =
        format!("To connect: --{}. See --help for all such flags.\n{end}", named.join(", --"));
    let hide = |argument: Arg| {
        if is_shared(&argument) { argument.hide_short_help(true) } else { argument }
    };
    command.mut_args(hide).after_help(summary).after_long_help(long_end)
}

fn laid_out(mut command: Command, path: &str) -> Command {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let (consequences, details) = (
        section(CONSEQUENCES, path),
        section(DETAILS, path).map(|details| with_own_examples(details, path)),
    );
    let long = Vec::from_iter(
        [Some(about.as_str()), consequences, details.as_deref()].into_iter().flatten(),
    );
    if long.len() > 1 {
        command = command.long_about(long.join("\n\n"));
    }
    // `about` stays one line, because the lists of commands and the completions show it.
    if let Some(consequences) = consequences {
        command = command
            .help_template("{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}")
            .before_help(format!("{about}\n\n{consequences}"))
            .before_long_help(long.join("\n\n"));
    }
    if ["up", "run", "drill run"].contains(&path) {
        command = command.mut_args(|argument| {
            let is_rare = argument.get_long().is_some_and(|flag| ONLY_IN_LONG_HELP.contains(&flag));
            argument.hide_short_help(is_rare)
        });
    }
    // clap does not wrap the usage.
    if path == "diff" {
        command = command.override_usage(
            "etcd-tui diff [OPTIONS] <--with|--snapshot|--revision|--with-prefix> … [PREFIX]",
        );
    }
    with_subcommands(with_summary_of_shared_flags(command), &format!("{path} "))
}

fn with_subcommands(command: Command, prefix: &str) -> Command {
    command.mut_subcommands(|inner| {
        let path = format!("{prefix}{}", inner.get_name());
        laid_out(inner, &path)
    })
}

pub fn with_details(program: Command) -> Command {
    with_subcommands(program, "").max_term_width(120)
}
