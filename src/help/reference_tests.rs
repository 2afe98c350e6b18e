//! `docs/commands.md` is the help of every command. `UPDATE_GOLDENS=1` writes it anew.

use clap::Command;

use super::layout::{CONSEQUENCES, MORE_FLAGS, is_shared};

const COLUMNS: usize = 110;
/// The screen that `-h` fits.
const SCREEN_COLUMNS: usize = 80;
const SCREEN_LINES: usize = 40;
const INTRODUCTION: &str = "# Commands

This page is generated from the help. `etcd-tui COMMAND --help` adds examples, and says how a command differs from similar ones.
The [connection flags](#connection-flags) are at the end. `node` takes [etcd's flags](../assets/flags.md), and so do the
[proxies](proxies.md).
";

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
    let help = command.term_width(COLUMNS).render_help().to_string();
    help.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

#[test]
fn the_command_reference_is_the_short_help() {
    let (program, mut page) = (crate::cli::definition(), INTRODUCTION.to_owned());
    let mut commands = below(&program, "");
    commands.sort_by_key(|(path, _)| path.clone());
    for (path, command) in commands {
        let command = command.mut_args(|argument| {
            let is_summarised = is_shared(&argument) && argument.is_hide_short_help_set();
            argument.hide_short_help(is_summarised)
        });
        let end = command.get_after_help().cloned().unwrap_or_default().to_string();
        let command = match end.strip_prefix(MORE_FLAGS).and_then(|rest| rest.split_once('\n')) {
            Some((_, rest)) => command.after_help(rest.to_owned()),
            None => command,
        };
        page += &format!("\n## {path}\n\n```text\n{}```\n", short_help(command));
    }
    let shared = program
        .find_subcommand("ps")
        .unwrap()
        .get_arguments()
        .filter(|argument| is_shared(argument));
    let flags =
        Command::new("flags").args(shared.map(|argument| argument.clone().hide_short_help(false)));
    page += &format!(
        "\n## Connection flags\n\n```text\n{}```\n",
        short_help(flags.disable_help_flag(true).help_template("{all-args}"))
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
