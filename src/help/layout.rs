//! Lays out the help of each command: its consequences, its siblings and examples, and then its flags.
//!
//! Invariant: `-h` has the consequences too, and only a summary of the flags that most commands share.

use clap::{Arg, Command};

/// These files have sections that begin with `# COMMAND`, or several commands separated by commas.
pub const DETAILS: &str = include_str!("details.txt");
pub const CONSEQUENCES: &str = include_str!("consequences.txt");
/// The flags that `-h` only names, so that it fits a screen.
const RARE_FLAGS: &str = include_str!("rare_flags.txt");

pub const CONNECTION_HEADING: &str = "Connection (as in etcdctl)";
pub const ROUTE_HEADING: &str = "Route and control";
const FLAGS_IN_SUMMARY: [&str; 9] =
    ["cluster", "context", "endpoints", "cacert", "cert", "key", "user", "ssh", "kube"];
/// Begins the line with the names of the rare flags.
pub const MORE_FLAGS: &str = "Also in --help: ";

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

fn with_summary_of_flags(command: Command, path: &str) -> Command {
    let flags = |is_meant: &dyn Fn(&Arg) -> bool| {
        let meant = command.get_arguments().filter(|argument| is_meant(argument));
        Vec::from_iter(meant.filter_map(Arg::get_long)).join(", --")
    };
    let is_in = |argument: &Arg, flags: &[&str]| {
        argument.get_long().is_some_and(|flag| flags.contains(&flag))
    };
    let connects =
        !flags(&|argument| is_shared(argument) && is_in(argument, &FLAGS_IN_SUMMARY)).is_empty();
    let is_connection = |argument: &Arg| {
        connects && (is_shared(argument) || is_in(argument, &["cluster", "context"]))
    };
    let rare = Vec::from_iter(section(RARE_FLAGS, path).unwrap_or_default().split_whitespace());
    let mut summary = String::new();
    if !rare.is_empty() {
        summary += &format!("{MORE_FLAGS}--{}.\n", flags(&|argument| is_in(argument, &rare)));
    }
    if connects {
        let has =
            |flag: &&str| command.get_arguments().any(|argument| argument.get_long() == Some(flag));
        let named = Vec::from_iter(FLAGS_IN_SUMMARY.into_iter().filter(has)).join(", --");
        summary += &format!("To connect: --{named}. See --help for all such flags.\n");
    }
    if summary.is_empty() {
        return command;
    }
    let end = command.get_after_help().cloned().unwrap_or_default();
    let long_end = command.get_after_long_help().unwrap_or(&end).clone();
    let hide = |argument: Arg| {
        if is_connection(&argument) || is_in(&argument, &rare) {
            argument.hide_short_help(true)
        } else {
            argument
        }
    };
    command.mut_args(hide).after_help(format!("{summary}{end}")).after_long_help(long_end)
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
    // clap does not wrap the usage.
    if path == "diff" {
        command = command
            .override_usage("etcd-tui diff [OPTIONS] <--with|--snapshot|--revision|…> [PREFIX]");
    }
    with_subcommands(with_summary_of_flags(command, path), &format!("{path} "))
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
