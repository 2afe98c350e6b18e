//! The program under the name `etcdutl`: the offline commands of etcdutl that exist here, with its
//! flags and output.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use node::backup;

use super::arguments::FileCommand;
use crate::etcd_flags::groups::logging::Options;
use crate::etcd_flags::{LogFormat, LogLevel, LogOutput};
use crate::version::ETCD_VERSION;
use crate::{logging, output};

/// Offline commands for etcd data
#[derive(Debug, Parser)]
#[command(name = "etcdutl", disable_version_flag = true, arg_required_else_help = true)]
pub struct Etcdutl {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Inspect and restore snapshot files
    #[command(subcommand)]
    Snapshot(FileCommand),
    /// Defragment the data directory of a stopped member
    Defrag(Defrag),
    /// Print the version
    Version,
}

#[derive(Debug, clap::Args)]
struct Defrag {
    /// Data directory of the member
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Accepted for compatibility, without effect: a directory in use is refused at once
    #[arg(long, hide = true)]
    timeout: Option<String>,
}

/// Whether the program was called by the name `etcdutl` (a symlink).
pub fn is_etcdutl_name(program: &OsStr) -> bool {
    Path::new(program).file_name() == Some(OsStr::new("etcdutl"))
}

/// Runs one command. `arguments` are those after the program's name.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    // etcdutl reports only in its log.
    if let Err(error) = logging::start(&log_options()) {
        output::print_error(&format!("Error: {error}"));
        return ExitCode::FAILURE;
    }
    let words = std::iter::once(OsString::from("etcdutl")).chain(arguments);
    let outcome = match Etcdutl::parse_from(words).command {
        Command::Snapshot(FileCommand::Restore(arguments)) => {
            super::restore(&arguments).map(|made| {
                if let super::Made::Ours(..) = made {
                    tracing::warn!("{}", super::OURS);
                }
            })
        }
        Command::Snapshot(command) => super::file(&command),
        Command::Defrag(arguments) => defragment(&arguments.data_dir),
        Command::Version => output::print(&version()).map_err(Into::into),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::print_error(&format!("Error: {}", output::sentence(&error)));
            ExitCode::FAILURE
        }
    }
}

fn defragment(data_dir: &Path) -> anyhow::Result<()> {
    backup::defragment(data_dir)?;
    tracing::info!(directory = %data_dir.display(), "finished defragmenting directory");
    Ok(())
}

/// Log settings of etcdutl.
fn log_options() -> Options {
    Options {
        level: LogLevel::Info,
        format: LogFormat::Console,
        outputs: vec![LogOutput::Stderr],
        rotation: None,
    }
}

fn version() -> String {
    let api = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(api, _)| api);
    format!("etcdutl version: {ETCD_VERSION}\nAPI version: {api}\n")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Etcdutl::command().debug_assert();
        let words =
            "etcdutl snapshot restore f --skip-hash-check=true --data-dir d --mark-compacted";
        let Command::Snapshot(FileCommand::Restore(restore)) =
            Etcdutl::try_parse_from(words.split(' ')).unwrap().command
        else {
            panic!()
        };
        assert!(restore.skip_hash_check && restore.mark_compacted);
        assert_eq!(version().lines().count(), 2);
    }

    #[test]
    fn only_the_file_name_makes_it_etcdutl() {
        assert!(is_etcdutl_name(OsStr::new("/usr/bin/etcdutl")));
        assert!(!is_etcdutl_name(OsStr::new("etcdctl")));
    }
}
