//! The command line: all commands, and their groups in `--help`.
//!
//! The flags of `node` and of the proxies are etcd's and not parsed by clap (`crate::etcd_flags`).
//! Only [`with_etcd_flags`] adds them here, for completions and man pages.

use std::ffi::OsString;

use crate::client_arguments;
use crate::commands::check::Check;
use crate::commands::diff::Diff;
use crate::commands::free_space::FreeSpace;
use crate::commands::report::Report;
use crate::commands::{edits, put_back, renew, rescue, resize, restore};
use clap::parser::ValueSource;
use clap::{
    Arg, ArgMatches, Args as _, Command as Definition, CommandFactory, FromArgMatches, Parser,
    Subcommand,
};

use crate::commands::attach::Attach;
use crate::commands::backup::Backup;
use crate::commands::clients::{ClientFault, Clients, trace::Trace};
use crate::commands::completions::Completions;
use crate::commands::connect::Connect;
use crate::commands::context::Context;
use crate::commands::doctor::Doctor;
use crate::commands::down::Down;
use crate::commands::du::Du;
use crate::commands::env::Env;
use crate::commands::fault::Fault;
use crate::commands::learn::Learn;
use crate::commands::links::NetworkFault;
use crate::commands::login::Login;
use crate::commands::logs::Logs;
use crate::commands::ls::Ls;
use crate::commands::man::Man;
use crate::commands::membership::Replace;
use crate::commands::node_action::NodeAction;
use crate::commands::open::Open;
use crate::commands::ps::Ps;
use crate::commands::run::Run;
use crate::commands::up::Up;
use crate::commands::wait::Wait;
use crate::commands::{app, bench, drill, snapshot};
use crate::etcd_flags::proxies::Proxy;
use crate::etcd_flags::{self, Kind, Section};
use crate::{command_line, help, output, settings, version};

/// Local raft clusters that speak etcd's v3 API, and a terminal UI for any etcd
#[derive(Debug, Parser)]
#[command(name = "etcd-tui", version = version::release(), arg_required_else_help = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub settings: settings::Flags,
}

// The first line of each is its line in `--help`, at most 64 characters.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or start a cluster, and open the terminal UI on it
    Up(Up),
    /// Show the status of the members: health, leader, size, faults
    Ps(Ps),
    /// Open the terminal UI on a running cluster
    Attach(Attach),
    /// Print the variables that point etcdctl at a cluster
    Env(Env),
    /// Run a command, such as your tests, with a fresh cluster
    Run(Run),
    /// Wait until a condition holds: healthy, leader, put works, …
    Wait(Wait),
    /// Show the calls, watches, leases and mistakes of clients
    Clients(Clients),
    /// Print the calls of clients as they happen
    Trace(Trace),
    /// Inject a fault into the calls of clients
    Client(ClientFault),
    /// Print the logs of nodes
    Logs(Logs),
    /// List the clusters on this machine
    Ls(Ls),
    /// Stop a cluster and keep its data
    Down(Down),
    /// Back up any etcd, once or continuously
    Backup(Box<Backup>),
    /// Roll a cluster back to a backup, or rebuild it on new hosts
    Restore(restore::Restore),
    /// Let etcd-tui log in to a local etcd that has authentication on
    Login(Login),
    #[command(flatten)]
    NodeAction(NodeAction),
    /// Replace nodes by new members with empty data directories
    Replace(Replace),
    /// Restart the members one at a time, the leader last
    RollingRestart(rescue::Rolling),
    /// Restart the members one at a time with a new etcd
    Upgrade(rescue::Upgrade),
    /// Get a lost quorum back, from the best survivor or a snapshot
    Recover(rescue::Recover),
    /// Sign the members' certificates again, without a restart
    Renew(renew::Renew),
    /// Add members, as learners first
    Grow(resize::Grow),
    /// Remove members
    Shrink(resize::Shrink),
    #[command(flatten)]
    NetworkFault(NetworkFault),
    /// Make the disk, clock, speed or power of nodes fail
    Fault(Fault),
    /// Learn what etcd does when members fail: a guided course
    Learn(Learn),
    /// Break a cluster on purpose and check that its guarantees hold
    #[command(subcommand)]
    Drill(drill::arguments::Command),
    /// Run a small application: lock, discovery, configuration, election
    #[command(subcommand)]
    App(app::Command),
    /// Open the terminal UI on any etcd cluster, read-only by default
    Connect(Connect),
    /// Save remote clusters under names, list them, delete them
    Context(Context),
    /// Check a cluster, and name the cause and the next step
    Check(Check),
    /// Write a health report, without keys or secrets
    Report(Report),
    /// Compact, defragment every member, and clear the alarm
    FreeSpace(FreeSpace),
    #[command(flatten)]
    Keys(crate::commands::keys::Command),
    /// Write keys to a file
    Export(edits::Export),
    /// Write the keys of a file to a cluster
    Import(edits::Import),
    /// Compare keys with another cluster, a snapshot or a revision
    Diff(Diff),
    /// Restore the keys of a prefix from a snapshot or a revision
    PutBack(put_back::PutBack),
    /// Undo a change of keys that was made from this machine
    Undo(edits::Undo),
    /// Show what takes the space of a database or a snapshot file
    Du(Du),
    /// Look at the keys in a snapshot file, without a cluster
    Open(Open),
    /// Examine stopped data directories, and say which is best
    Doctor(Doctor),
    /// Measure a cluster under load, and compare etcd-tui with etcd
    #[command(subcommand)]
    Bench(bench::arguments::Command),
    /// Save, inspect, restore and export snapshots in etcd's format
    #[command(subcommand)]
    Snapshot(snapshot::arguments::Command),
    /// Run one member, with the flags of etcd
    ///
    /// `etcd-tui node --help` lists the flags.
    Node(EtcdFlags),
    /// Forward TCP connections to members, like `etcd gateway`
    ///
    /// `etcd-tui gateway --help` lists the flags.
    Gateway(EtcdFlags),
    /// Forward gRPC calls to members, like `etcd grpc-proxy`
    ///
    /// `etcd-tui grpc-proxy --help` lists the flags.
    GrpcProxy(EtcdFlags),
    /// Print the settings of the terminal UI, and where each comes from
    Config {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print a completion script for a shell
    Completions(Completions),
    /// Write the man pages to a directory
    Man(Man),
}

/// Only for the help: `main` runs the commands with these flags before clap parses anything.
#[derive(Debug, clap::Args)]
pub struct EtcdFlags {
    /// Flags of etcd
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub flags: Vec<String>,
}

/// The groups of `--help`, each with its most used commands first.
const GROUPS: &[(&str, &[&str])] = &[
    ("Local clusters", &["up", "attach", "env", "ls", "down", "login"]),
    (
        "Keys, on any etcd",
        &["get", "put", "del", "watch", "undo", "export", "import", "diff", "put-back"],
    ),
    ("Inspect any etcd", &["connect", "context", "ps", "logs", "check", "report", "du", "bench"]),
    (
        "Maintain any etcd",
        &["free-space", "rolling-restart", "upgrade", "renew", "recover", "restore"],
    ),
    (
        "Members, local or over --ssh or --kube",
        &[
            "kill", "start", "stop", "restart", "pause", "resume", "replace", "wipe", "grow",
            "shrink",
        ],
    ),
    ("Backups and data directories", &["backup", "snapshot", "open", "doctor"]),
    ("Tests of your application", &["run", "wait", "clients", "trace", "client"]),
    ("Faults of local clusters", &["partition", "isolate", "heal", "fault", "link", "bridge"]),
    ("Drills and course", &["learn", "drill", "app"]),
    ("Server", &["node", "gateway", "grpc-proxy"]),
    ("Shell", &["config", "completions", "man"]),
];

const TEMPLATE: &str = "{about}\n\n{usage-heading} {usage}{after-help}\n";

const FIRST_STEPS: &[(&str, &str)] = &[
    ("etcd-tui", "open the terminal UI, with all your clusters"),
    ("etcd-tui up", "start a cluster of 3 nodes and open the terminal UI"),
    ("etcd-tui learn", "learn what etcd does when members fail"),
    ("etcd-tui connect", "open the terminal UI on an etcd that runs already"),
];

const MORE_STEPS: &[(&str, &str)] = &[
    ("etcd-tui put /a hello", "write a key; get, del and watch work as in etcdctl"),
    ("eval \"$(etcd-tui env)\"", "point etcdctl at the cluster"),
    ("etcd-tui kill leader", "kill the leader, and watch the election"),
    ("etcd-tui start all", "start the killed node again"),
    ("etcd-tui down", "stop the cluster and keep its data"),
];

/// The definition of the command line, with the texts of `-h` and `--help`.
pub fn definition() -> Definition {
    let command = help::with_details(Cli::command());
    let (short, long) = (short_help(&command), long_help(&command));
    command.help_template(TEMPLATE).after_help(short).after_long_help(long)
}

/// The arguments of this process; wrong ones end it with a message.
pub fn parse() -> Cli {
    let definition = definition();
    let words = command_line::read(&definition);
    if command_line::watch_has_command(&definition, words) {
        exit(&help::refusal(
            "`watch` does not run a command: pipe its output into one, or use etcdctl".to_owned(),
        ));
    }
    let matches = without_unused_variables(definition)
        .try_get_matches_from(words)
        .unwrap_or_else(|error| exit(&help::improved(error)));
    let mut innermost = &matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    help::check_local_name(innermost).unwrap_or_else(|error| exit(&error));
    client_arguments::set_typed(typed(innermost));
    Cli::from_arg_matches(&matches).unwrap_or_else(|error| exit(&error))
}

/// These commands connect only with a flag. Without it, they ignore `ETCDCTL_*`.
fn without_unused_variables(definition: Definition) -> Definition {
    let words: Vec<String> =
        command_line::words().map(|it| it.to_string_lossy().into_owned()).collect();
    let (command, flags): (_, &[&str]) = match words.get(1).map(String::as_str) {
        Some(name @ "backup") => (name, &["--to"]),
        Some(name @ "open") => (name, &help::NAMING_FLAGS),
        Some(name @ ("grow" | "shrink" | "restore")) => (name, &["--write", "--dry-run"]),
        _ => return definition,
    };
    if words
        .iter()
        .any(|word| flags.iter().chain(&["--help", "--control"]).any(|it| word.starts_with(it)))
    {
        return definition;
    }
    definition.mut_subcommand(command, |it| it.mut_args(|it| it.env(None)))
}

/// The settings of the terminal UI, if `arguments` has nothing else.
pub fn only_settings(arguments: &[OsString]) -> Option<settings::Flags> {
    let definition = settings::Flags::augment_args(Definition::default().no_binary_name(true));
    settings::Flags::from_arg_matches(&definition.try_get_matches_from(arguments).ok()?).ok()
}

/// For a monitoring plugin, 2 would say that the cluster is down.
fn exit(error: &clap::Error) -> ! {
    let text = error.to_string();
    let masked = output::without_secrets(&text);
    let error = if masked == text || !error.use_stderr() {
        error
    } else {
        &help::refusal(masked.trim_start_matches("error: ").trim_end().to_owned())
    };
    if error.use_stderr() && command_line::words().nth(1).is_some_and(|command| command == "check")
    {
        // Without standard error, the exit code is all that can be said.
        let _ = error.print();
        std::process::exit(operations::assessment::Severity::Unknown.exit_code().into());
    }
    error.exit()
}

/// The arguments that are on the command line, and do not come from variables or defaults.
fn typed(matches: &ArgMatches) -> Vec<String> {
    let ids = matches.ids().map(|id| id.as_str());
    let typed = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
    typed.map(str::to_owned).collect()
}

fn heading(command: &Definition, title: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{title}:{style:#}\n")
}

/// What a new user needs.
fn short_help(command: &Definition) -> String {
    let lines = |steps: &[(&str, &str)]| {
        steps.iter().map(|(step, effect)| format!("  {step:<24} {effect}\n")).collect::<String>()
    };
    format!(
        "{}{}\n{}{}\netcd-tui --help lists all commands, etcd-tui COMMAND -h explains one.",
        heading(command, "First steps"),
        lines(FIRST_STEPS),
        heading(command, "Then, in another terminal"),
        lines(MORE_STEPS),
    )
}

/// All commands by group, one line each.
fn long_help(command: &Definition) -> String {
    let mut text = "Without a command, etcd-tui opens the terminal UI.\n\n".to_owned();
    for (title, names) in GROUPS {
        text.push_str(&heading(command, title));
        let width = names.iter().map(|name| name.len()).max().unwrap_or(0).max(12);
        for name in *names {
            let about = command.find_subcommand(name).and_then(Definition::get_about);
            text.push_str(&format!("  {name:<width$} {}\n", about.cloned().unwrap_or_default()));
        }
        text.push('\n');
    }
    text + "\
Name the cluster after the command: --cluster NAME takes a local cluster, a
saved context or URLs; --context, --endpoints, --ssh and --kube also name one.
Changing a remote cluster needs --write. Select nodes by name (n2, or n1,n3) or
by role (leader, follower, minority, majority, all).

etcd-tui COMMAND --help has examples, and the cluster that is used by default.
ETCD_TUI_HOME is the directory for all local clusters."
}

/// The definition with etcd's flags, which the commands of the group Server accept.
pub fn with_etcd_flags() -> Definition {
    let start = |proxy: Proxy| {
        let start = Definition::new("start").about("Run the proxy");
        start.args(arguments(proxy.sections()))
    };
    let hide = |flags: Arg| flags.hide(true);
    help::with_details(Cli::command())
        .disable_help_subcommand(true)
        .mut_subcommand("node", |node| {
            node.mut_arg("flags", hide).args(arguments(etcd_flags::SECTIONS))
        })
        .mut_subcommand("gateway", |it| it.mut_arg("flags", hide).subcommand(start(Proxy::Gateway)))
        .mut_subcommand("grpc-proxy", |it| it.mut_arg("flags", hide).subcommand(start(Proxy::Grpc)))
}

/// The flags that `--help` of a server shows. Sections without a title are not shown there.
fn arguments(sections: &'static [Section]) -> impl Iterator<Item = Arg> {
    let shown = sections.iter().filter(|section| !section.title.is_empty());
    shown.flat_map(|section| {
        section.flags.iter().map(|flag| {
            let argument =
                Arg::new(flag.name).long(flag.name).help(flag.about).help_heading(section.title);
            match flag.kind {
                Kind::Boolean => argument.value_name("BOOL").num_args(0..=1).require_equals(true),
                _ => argument.value_name("VALUE"),
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use playground::launch::NAME_DEFAULT;

    use super::*;

    fn parse(line: &str) -> Command {
        Cli::try_parse_from(line.split(' ')).unwrap().command
    }

    fn visible_commands() -> Vec<String> {
        Cli::command().get_subcommands().map(|it| it.get_name().to_owned()).collect()
    }

    #[test]
    fn the_command_line_is_consistent() {
        definition().debug_assert();
        with_etcd_flags().debug_assert();
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        let mut visible = visible_commands();
        grouped.sort_unstable();
        visible.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn help_fits_in_80_columns() {
        let mut command = definition();
        let (short, long) = (command.render_help(), command.render_long_help());
        for line in short.to_string().lines().chain(long.to_string().lines()) {
            assert!(line.chars().count() <= 80, "{line}");
        }
        for name in visible_commands() {
            let about = command.find_subcommand(&name).unwrap().get_about().unwrap().to_string();
            assert!(long.to_string().contains(&format!(" {about}\n")), "{name}");
        }
    }

    #[test]
    fn a_clock_is_set_back_by_a_time_with_or_without_a_unit() {
        for (line, expected) in [
            ("clock -1h --cluster c", "clock -3600"),
            ("clock --cluster c -90", "clock -90"),
            ("--cluster c clock -- -2m", "clock -120"),
            ("none --cluster c", "none"),
        ] {
            let Command::Fault(it) = parse(&format!("etcd-tui fault n1 {line}")) else { panic!() };
            assert_eq!([it.parsed().unwrap().to_string(), it.nodes.of.cluster], [expected, "c"]);
        }
    }

    #[test]
    fn connect_is_read_only_by_default() {
        for (line, write) in [
            ("etcd-tui connect --endpoints a:1", false),
            ("etcd-tui connect --endpoints a:1 --write", true),
        ] {
            let Command::Connect(connect) = parse(line) else { panic!() };
            assert_eq!(connect.write, write);
        }
    }

    #[test]
    fn the_cluster_has_a_default_name() {
        assert!(
            matches!(parse("etcd-tui up"), Command::Up(up) if up.cluster.name() == NAME_DEFAULT)
        );
        for line in ["etcd-tui env x", "etcd-tui env --cluster x"] {
            assert!(
                matches!(parse(line), Command::Env(env) if env.cluster.name() == "x"),
                "{line}"
            );
        }
        let Command::NodeAction(NodeAction::Kill(nodes)) = parse("etcd-tui kill leader") else {
            panic!()
        };
        assert_eq!(
            (&*nodes.selector, nodes.target.local_name(None).unwrap()),
            ("leader", Some(NAME_DEFAULT))
        );
        let Command::Up(up) = parse("etcd-tui up x -n 5 -d --frame 80x24 cluster") else {
            panic!()
        };
        assert_eq!((up.new.nodes, up.detach), (Some(5), true));
        assert_eq!(up.frame.frame.unwrap(), ["80x24", "cluster"]);
    }
}
