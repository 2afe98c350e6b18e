//! `docs/commands.md` is the help of every command. `UPDATE_GOLDENS=1` writes it anew.

use std::collections::BTreeMap;

use clap::{Arg, Command, Id};

use super::layout::{CONSEQUENCES, MORE_FLAGS, is_shared};

const COLUMNS: usize = 110;
/// The screen that `-h` fits.
const SCREEN_COLUMNS: usize = 80;
const SCREEN_LINES: usize = 40;
/// A flag that has the same help in this many commands is printed once.
const SHARING_COMMANDS_MIN: usize = 8;
/// Begins the line of `-h` that names the connection flags.
const TO_CONNECT: &str = "To connect: ";
const INTRODUCTION: &str = "# Commands

This page is generated from the help. `etcd-tui COMMAND --help` adds examples, and says how a command differs from similar ones.
The [shared flags](#shared-flags) and the [connection flags](#connection-flags) are described once, at the end.
`node` takes [etcd's flags](../assets/flags.md), and so do the [proxies](proxies.md).
";

/// The help of each flag, with the paths of the commands that take it.
type CommandsByFlag = BTreeMap<String, Vec<String>>;

/// Each command below this one, with its path.
fn below(command: &Command, prefix: &str) -> Vec<(String, Command)> {
    let mut all = Vec::new();
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        let path = format!("{prefix}{}", inner.get_name());
        if !["node", "gateway", "grpc-proxy"].contains(&path.as_str()) {
            all.push((path.clone(), inner.clone().bin_name(format!("etcd-tui {path}"))));
            all.extend(below(inner, &format!("{path} ")));
        }
    }
    all
}

fn short_help(command: Command) -> String {
    let command = command.mut_args(|argument| {
        let takes_values = argument.get_env().is_some() && argument.get_action().takes_values();
        argument.hide_env_values(takes_values)
    });
    let help = command.disable_help_flag(true).term_width(COLUMNS).render_help().to_string();
    help.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

fn is_connection_flag(argument: &Arg) -> bool {
    is_shared(argument) && argument.is_hide_short_help_set()
}

/// The visible flags of a command, apart from the connection flags.
fn listed_flags(command: &Command) -> Vec<&Arg> {
    let flags = command.get_arguments().filter(|argument| argument.get_long().is_some());
    flags.filter(|flag| !flag.is_hide_set() && !is_connection_flag(flag)).collect()
}

/// The help of one flag. The other arguments are only hidden, because the flag may refer to them.
fn flag_help(command: &Command, flag: &Arg) -> String {
    let command = command.clone().mut_args(|argument| {
        let is_other = argument.get_id() != flag.get_id();
        argument.hide(is_other).hide_short_help(false)
    });
    short_help(command.help_template("{options}"))
}

fn shared_flags(commands: &[(String, Command)]) -> CommandsByFlag {
    let mut flags = CommandsByFlag::new();
    for (path, command) in commands {
        for flag in listed_flags(command) {
            flags.entry(flag_help(command, flag)).or_default().push(path.clone());
        }
    }
    flags.retain(|_, paths| paths.len() >= SHARING_COMMANDS_MIN);
    flags
}

/// Removes the lines in which `-h` names the flags that it leaves out.
fn without_summaries(command: Command) -> Command {
    let end = command.get_after_help().cloned().unwrap_or_default().to_string();
    let mut lines: Vec<&str> = end.lines().collect();
    lines.retain(|line| !line.starts_with(MORE_FLAGS) && !line.starts_with(TO_CONNECT));
    command.after_help(lines.join("\n"))
}

fn command_section(path: &str, command: &Command, shared: &CommandsByFlag) -> String {
    let mut shared_ids: Vec<Id> = Vec::new();
    let mut names = Vec::new();
    for flag in listed_flags(command) {
        if shared.contains_key(&flag_help(command, flag)) {
            shared_ids.push(flag.get_id().clone());
            names.push(format!("`--{}`", flag.get_long().unwrap()));
        }
    }
    let mut links = Vec::new();
    if !names.is_empty() {
        links.push(format!("[{}](#shared-flags)", names.join(", ")));
    }
    if command.get_arguments().any(is_connection_flag) {
        links.push("the [connection flags](#connection-flags)".to_owned());
    }
    let shortened = without_summaries(command.clone()).mut_args(|argument| {
        let is_at_end = is_connection_flag(&argument) || shared_ids.contains(argument.get_id());
        argument.hide_short_help(is_at_end)
    });
    let mut section = format!("\n## {path}\n\n```text\n{}```\n", short_help(shortened));
    if !links.is_empty() {
        section += &format!("\nIt also takes {}.\n", links.join(" and "));
    }
    section
}

/// Names the commands of each flag, because a name such as `--force` has several meanings.
fn shared_section(shared: &CommandsByFlag) -> String {
    let mut groups: Vec<(&Vec<String>, String)> = Vec::new();
    for (help, paths) in shared {
        match groups.iter().position(|(known, _)| *known == paths) {
            Some(index) => groups[index].1.push_str(help),
            None => groups.push((paths, help.clone())),
        }
    }
    let mut section = "\n## Shared flags\n".to_owned();
    for (paths, help) in groups {
        section += &format!("\n`{}` take:\n\n```text\n{help}```\n", paths.join("`, `"));
    }
    section
}

#[test]
fn the_command_reference_is_the_short_help() {
    let program = crate::cli::definition();
    let mut commands = below(&program, "");
    commands.sort_by_key(|(path, _)| path.clone());
    let shared = shared_flags(&commands);
    let mut page = INTRODUCTION.to_owned();
    for (path, command) in &commands {
        page += &command_section(path, command, &shared);
    }
    page += &shared_section(&shared);
    let connection = program
        .find_subcommand("ps")
        .unwrap()
        .get_arguments()
        .filter(|argument| is_shared(argument));
    let flags = Command::new("flags")
        .args(connection.map(|argument| argument.clone().hide_short_help(false)));
    page += &format!(
        "\n## Connection flags\n\n```text\n{}```\n",
        short_help(flags.help_template("{all-args}"))
    );
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/commands.md");
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == page, "run this test with UPDATE_GOLDENS=1");
}

#[test]
fn help_wraps_and_the_short_one_fits_a_screen() {
    let mut misfits = Vec::new();
    for (path, command) in below(&crate::cli::definition(), "") {
        let (long, short) = (
            command.clone().term_width(COLUMNS).render_long_help().to_string(),
            command.term_width(SCREEN_COLUMNS).render_help().to_string(),
        );
        if short.lines().count() > SCREEN_LINES
            || long.lines().any(|line| line.chars().count() > COLUMNS)
        {
            misfits.push((path, short.lines().count()));
        }
    }
    assert_eq!(misfits, []);
}

#[test]
fn consequences_come_before_the_flags() {
    let lines = Vec::from_iter(CONSEQUENCES.lines());
    for section in lines.chunks(2) {
        for name in section[0].trim_start_matches("# ").split(", ") {
            let mut command =
                crate::cli::definition().find_subcommand(name).expect(name).clone().term_width(0);
            for help in [command.render_help(), command.render_long_help()] {
                assert_eq!(help.to_string().lines().nth(2), Some(section[1]));
            }
        }
    }
}
