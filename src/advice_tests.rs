//! Tests: every command that messages and the course recommend can be parsed.

use std::fs;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory};

use crate::cli::Cli;

/// Parses a command line; returns the innermost subcommand and its matches.
pub fn parse(line: &str) -> Result<(Command, ArgMatches), String> {
    let parts = line.split('"').enumerate();
    let words = parts
        .flat_map(|(at, it)| if at % 2 == 1 { vec![it] } else { it.split_whitespace().collect() })
        .map(|word| word.trim_matches('\''));
    let matches = Cli::command().try_get_matches_from(words).map_err(|error| error.to_string())?;
    let (mut command, mut matches) = (Cli::command(), matches);
    while let Some((name, inner)) = matches.subcommand() {
        command = command.find_subcommand(name).cloned().ok_or(name)?;
        matches = inner.clone();
    }
    Ok((command, matches))
}

/// Whether the command needs a cluster and the line does not name one.
fn leaves_the_cluster_open(command: &Command, matches: &ArgMatches) -> bool {
    let ids = command.get_arguments().map(|argument| argument.get_id().as_str());
    let of_cluster: Vec<&str> = ids.filter(|id| ["cluster", "name"].contains(id)).collect();
    let is_typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    if command.get_arguments().any(|it| it.get_long() == Some("context")) && is_typed("context") {
        return false;
    }
    // A command for any etcd has a flag and an argument for it.
    match command.get_arguments().any(|it| it.get_id() == "names") {
        true => !is_typed("names"),
        false => !of_cluster.is_empty() && !of_cluster.into_iter().any(is_typed),
    }
}

#[test]
fn every_recommended_command_works_and_names_its_cluster() {
    // These create the default cluster.
    let first = [advice::first_up(), advice::first_learn(), advice::up_with_proxy()];
    let mut commands = advice::all();
    commands.extend([true, false].map(|is_local| advice::request("recover", "prod", is_local)));
    assert!(commands.len() > 20, "{commands:?}");
    for text in commands {
        let line = text.trim_matches('`');
        let (command, matches) = parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        let open = leaves_the_cluster_open(&command, &matches);
        assert_eq!(open, first.contains(&text), "{line}");
    }
}

#[test]
fn messages_take_their_commands_from_one_place() {
    let mut found = crate::tidy::literals_with("`etcd-tui ");
    // The documentation of flags mentions the subcommand itself.
    found.retain(|line| !line.contains("`etcd-tui node`"));
    assert!(found.is_empty(), "use the crate advice:\n{}", found.join("\n"));
}

#[test]
fn hints_of_the_course_can_be_pasted() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut lines = Vec::new();
    for page in fs::read_dir(root.join("assets/learn")).unwrap() {
        let text = fs::read_to_string(page.unwrap().path()).unwrap();
        let hints = text.lines().filter(|line| line.starts_with("hint = "));
        let commands = hints.flat_map(|line| line.split("etcd-tui ").skip(1));
        let line = |rest: &str| rest.split([',', '"']).next().unwrap_or_default().to_owned();
        lines.extend(
            commands.map(|rest| format!("etcd-tui {}", line(rest).replace("{cluster}", "learn"))),
        );
    }
    assert!(!lines.is_empty());
    for line in lines {
        parse(&line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}
