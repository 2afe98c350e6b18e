//! The program `etcd-tui`: decides by its name and first argument which command line applies, and
//! runs the command.
//!
//! Under the name `etcd` it is a member with etcd's flags, as after the subcommand `node`; the same
//! holds for the proxies. Under the name `etcdutl` it has etcdutl's commands. `cli` defines all
//! others.
//!
//! Exit codes: 0 success, 1 failure, 2 wrong usage, 130 interrupted; drills and the commands for
//! scripts have more. An output that
//! is closed early is not an error.

#[cfg(test)]
mod advice_tests;
mod background;
mod cli;
mod client_arguments;
mod command_line;
mod commands;
mod config_dir;
mod contexts;
#[cfg(test)]
mod documentation_tests;
mod download;
mod etcd_flags;
mod help;
mod inherited;
#[cfg(test)]
mod interface_tests;
mod local_control;
mod log_files;
mod logging;
mod output;
mod settings;
mod snapshot_file;
mod state_dir;
#[cfg(test)]
mod tidy;
mod tui_bridge;
mod version;

use std::{ffi::OsString, process::ExitCode};

use playground::PlaygroundError;

use cli::Command;
use commands::{
    app, attach, backup, bench, check, completions, config, connect, context, diff, down, drill,
    edits, env, fault, free_space, guard, home, interrupt, learn, links, login, logs, ls, man,
    membership, node, node_action, open, proxy, ps, report, snapshot, supervise, up,
};

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let program = arguments.next().unwrap_or_default();
    let mut arguments: Vec<OsString> = arguments.collect();
    if arguments.first().is_some_and(|first| first == playground::engine::command::GUARD) {
        return guard::run(&arguments[1..]);
    }
    if arguments.first().is_some_and(|first| first == playground::engine::command::KEEPER) {
        return commands::keeper::run(&arguments[1..]);
    }
    // The two above start other programs, which must not inherit this.
    os::descriptors::raise_limit();
    if node::is_etcd_name(&program) {
        return node::run(arguments);
    }
    if snapshot::etcdutl::is_etcdutl_name(&program) {
        return snapshot::etcdutl::run(arguments);
    }
    if arguments.first().is_some_and(|first| first == "node") {
        arguments.remove(0);
        return node::run(arguments);
    }
    if let Some(named) = proxy::named(&arguments) {
        return proxy::run(named, &arguments[1..]);
    }
    let outcome = match supervise::cluster(&arguments) {
        Some(cluster) => {
            // Otherwise the caller's pipes would stay open and its locks held while the cluster runs.
            os::descriptors::close_inherited();
            block_on(supervise::run(cluster))
        }
        // In a script, the command line asks for a command.
        None => match cli::only_settings(&arguments).filter(|_| tui_bridge::has_terminal()) {
            Some(flags) => {
                settings::set_flags(flags);
                block_on(home::run())
            }
            None => {
                let cli = cli::parse();
                settings::set_flags(cli.settings);
                block_on(dispatch(cli.command))
            }
        },
    };
    open::delete_copies();
    match outcome {
        Ok(status) => status,
        Err(error) => report(&error),
    }
}

/// Prints an error, and returns its exit code.
fn report(error: &anyhow::Error) -> ExitCode {
    output::print_error(&format!("etcd-tui: {}", explained(error)));
    let usage = error.downcast_ref::<PlaygroundError>().is_some_and(|it| it.is_usage())
        || error.is::<protocol::UsageError>();
    let interrupted = error.is::<interrupt::Interrupted>();
    ExitCode::from(if interrupted { 130 } else { 1 + u8::from(usage) })
}

/// The sentence for an error. The launcher does not know the names of saved contexts.
fn explained(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(PlaygroundError::UnknownCluster(name)) if commands::target::is_saved(name) => {
            format!("{name} is a saved context, and {}", help::why_only_local())
        }
        _ => output::sentence(error),
    }
}

fn block_on(command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(command)
}

async fn dispatch(command: Command) -> anyhow::Result<ExitCode> {
    // These do not need the state directory, which may be unusable.
    let command = match command {
        Command::Connect(arguments) => return connect::run(arguments).await,
        Command::Context(arguments) => return context::run(arguments).await,
        Command::Backup(arguments) => return backup::backup(&arguments).await,
        Command::Check(arguments) => return check::run(&arguments).await,
        Command::Report(arguments) => return report::run(&arguments).await,
        Command::Du(arguments) => return commands::du::run(arguments).await,
        Command::Doctor(arguments) => return commands::doctor::run(arguments).await,
        Command::Config { json } => return config::run(json),
        Command::Keys(command) => return commands::keys::run(command).await,
        Command::Snapshot(command) => return snapshot::run(command).await,
        Command::Bench(command) => return bench::dispatch(command).await,
        Command::Completions(arguments) => {
            return completions::run(cli::with_etcd_flags(), &arguments);
        }
        Command::Man(arguments) => return man::run(cli::with_etcd_flags(), &arguments),
        command => command,
    };
    with_state_dir(command).await
}

async fn with_state_dir(command: Command) -> anyhow::Result<ExitCode> {
    let home = &state_dir::open()?;
    open::delete_abandoned(home);
    playground::lifetime::delete_abandoned(home);
    match command {
        Command::Up(arguments) => up::run(home, arguments).await,
        Command::Attach(arguments) => attach::run(home, arguments).await,
        Command::Ps(arguments) => ps::run(home, &arguments).await,
        Command::Env(arguments) => env::run(home, &arguments).await,
        Command::Run(arguments) => commands::run::run(home, &arguments).await,
        Command::Wait(arguments) => commands::wait::run(home, &arguments).await,
        Command::Clients(arguments) => commands::clients::list(home, &arguments).await,
        Command::Trace(arguments) => commands::clients::trace::run(home, &arguments).await,
        Command::Client(arguments) => commands::clients::inject(home, arguments).await,
        Command::Open(arguments) => open::run(home, arguments).await,
        Command::FreeSpace(arguments) => free_space::run(&arguments).await,
        Command::Export(arguments) => edits::export(&arguments).await,
        Command::Import(arguments) => edits::import(&arguments).await,
        Command::Diff(arguments) => diff::run(&arguments).await,
        Command::PutBack(arguments) => commands::put_back::run(&arguments).await,
        Command::Undo(arguments) => edits::undo(&arguments).await,
        Command::Logs(arguments) => logs::run(home, &arguments).await,
        Command::Ls(arguments) => ls::run(home, &arguments).await,
        Command::Down(arguments) => down::run(home, &arguments).await,

        Command::Restore(arguments) => commands::restore::run(home, &arguments).await,
        Command::Login(arguments) => login::run(home, arguments).await,
        Command::NodeAction(action) => node_action::run(home, action).await,
        Command::Replace(nodes) => membership::replace(home, nodes).await,
        Command::RollingRestart(arguments) => commands::rescue::rolling_restart(&arguments).await,
        Command::Upgrade(arguments) => commands::rescue::upgrade(&arguments).await,
        Command::Recover(arguments) => commands::rescue::recover(&arguments).await,
        Command::Renew(arguments) => commands::renew::run(arguments).await,
        Command::Grow(arguments) => commands::resize::grow(home, arguments).await,
        Command::Shrink(arguments) => commands::resize::shrink(home, arguments).await,
        Command::NetworkFault(fault) => links::run(home, fault).await,
        Command::Fault(arguments) => fault::run(home, arguments).await,
        Command::Learn(arguments) => learn::run(home, arguments).await,
        Command::Drill(command) => drill::dispatch(home, command).await,
        Command::App(command) => app::dispatch(home, command).await,
        // Handled by `dispatch` or `main`.
        Command::Connect(_)
        | Command::Context(_)
        | Command::Backup(_)
        | Command::Check(_)
        | Command::Report(_)
        | Command::Du(_)
        | Command::Doctor(_)
        | Command::Config { .. }
        | Command::Keys(_)
        | Command::Snapshot(_)
        | Command::Bench(_)
        | Command::Completions(_)
        | Command::Man(_)
        | Command::Node(_)
        | Command::Gateway(_)
        | Command::GrpcProxy(_) => Ok(ExitCode::FAILURE),
    }
}
