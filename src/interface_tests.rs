//! Tests: no command, flag, variable, drill or exit code of a verdict is lost. The lists are in
//! `tests/upgrades/interface`.

#[path = "../tests/it/upgrades/recorded.rs"]
mod recorded;

use std::collections::BTreeSet;

use clap::{Arg, Command, CommandFactory as _};
use protocol::Verdict;
use recorded::assert_recorded;

use crate::commands::{drill, snapshot::etcdutl::Etcdutl};
use crate::etcd_flags::{self, Kind, proxies::Proxy};
use crate::{cli, tidy};

/// Adds a command under each of its names, with its arguments and subcommands.
fn add_command(before: &str, command: &Command, found: &mut BTreeSet<String>) {
    for name in std::iter::once(command.get_name()).chain(command.get_all_aliases()) {
        let path = format!("{before}{name}");
        let own = command.get_arguments().filter(|it| before.is_empty() || !it.is_global_set());
        for argument in own.filter(|argument| argument.get_id() != "help") {
            found.extend(spellings(argument).iter().map(|words| format!("{path} {words}")));
        }
        for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
            add_command(&format!("{path} "), inner, found);
        }
        found.insert(path);
    }
}

/// Each name of an argument, and its first name with each value that it lists and with its variable.
fn spellings(argument: &Arg) -> Vec<String> {
    let longs =
        argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
    let shorts = argument.get_all_short_aliases().unwrap_or_default();
    let shorts = argument.get_short().into_iter().chain(shorts);
    let mut names: Vec<String> = longs.map(|long| format!("--{long}")).collect();
    names.extend(shorts.map(|short| format!("-{short}")));
    names.extend(argument.get_index().map(|index| format!("ARGUMENT{index}")));
    let first = names[0].clone();
    if argument.get_action().takes_values() && !argument.is_positional() {
        names.iter_mut().for_each(|name| name.push_str(" VALUE"));
    }
    for value in argument.get_possible_values() {
        names.extend(value.get_name_and_aliases().map(|value| format!("{first} {value}")));
    }
    names.extend(argument.get_env().map(|name| format!("{first} ${}", name.display())));
    names
}

#[test]
fn no_command_or_flag_is_lost() {
    let mut found = BTreeSet::new();
    for mut program in [cli::Cli::command(), Etcdutl::command()] {
        program.build();
        add_command("", &program, &mut found);
    }
    for (command, sections) in [
        ("node", etcd_flags::SECTIONS),
        ("gateway start", Proxy::Gateway.sections()),
        ("grpc-proxy start", Proxy::Grpc.sections()),
    ] {
        for flag in sections.iter().flat_map(|section| section.flags) {
            let value = if flag.kind == Kind::Boolean { "" } else { " VALUE" };
            found.insert(format!("etcd-tui {command} --{}{value}", flag.name));
        }
    }
    assert_recorded("command-line.txt", &found);
}

/// Variables of flags are in the list of the command line, or follow from the flag's name.
#[test]
fn no_variable_is_lost() {
    let is_name =
        |text: &&str| text.len() > 3 && text.chars().all(|it| it.is_ascii_uppercase() || it == '_');
    let lines =
        ["\"ETCD_", "var(\"", "var_os(\"", "variable(\"", "set(\""].map(tidy::literals_with);
    // `hosts` reads the variables of other processes.
    let own = lines.iter().flatten().filter(|line| !line.starts_with("tui/hosts/"));
    let quoted = own.flat_map(|line| line.split('"').skip(1).step_by(2));
    let ours = quoted.filter(is_name).filter(|name| !name.ends_with('_'));
    // Tests and the build read these, and a member ignores the last.
    let internal = ["SIM_", "UPDATE_", "CARGO_", "ETCD_TUI_WRITE_FLAGS", "ETCD_VERSION"];
    let public = ours.filter(|name| !internal.iter().any(|start| name.starts_with(start)));
    assert_recorded("variables.txt", &public.map(str::to_owned).collect());
}

#[test]
fn no_drill_is_lost_and_verdicts_keep_their_exit_codes() {
    use Verdict::{Aborted, Fail, Pass, Skipped, Unknown, Unsafe};
    let drills = drills::catalogue::all().unwrap().into_iter();
    let mut found: BTreeSet<String> = drills.map(|drill| format!("drill {}", drill.id)).collect();
    let report = include_str!("../tests/upgrades/releases/c834a619/report.json");
    let report: drills::Report = serde_json::from_str(report).unwrap();
    for verdict in [Pass, Fail, Unsafe, Aborted, Skipped, Unknown] {
        let code = drill::status(&[drills::Report { verdict, ..report.clone() }]);
        found.insert(format!("exit {code} for {}", serde_json::to_value(verdict).unwrap()));
    }
    let code = drill::status(&[drills::Report { interrupted: true, ..report }]);
    found.insert(format!("exit {code} when interrupted"));
    assert_recorded("drills.txt", &found);
}
