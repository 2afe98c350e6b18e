//! `node`: runs one member with etcd's flags; under the name `etcd` (a symlink) the program is the
//! same.
//!
//! Exit codes are etcd's: 0 for `--version` and `--help`, 2 for a bad flag, 1 for a configuration
//! that is readable but cannot run. [`start`] runs the member.

mod allocator;
pub mod service_manager;
mod settings_log;
pub mod start;

use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use super::proxy;
use crate::etcd_flags::{self, FlagError, NodeOptions, Request};
use crate::{logging, output, version};

/// Whether the program was called by the name `etcd`.
pub fn is_etcd_name(program: &OsStr) -> bool {
    Path::new(program).file_name() == Some(OsStr::new("etcd"))
}

/// Runs a member until it ends. `arguments` are those after `node`, or after the name `etcd`.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    if let Some(named) = proxy::named(&arguments) {
        return proxy::run(named, &arguments[1..]);
    }
    // First, because it starts the program again, and a pipe as configuration file is read once.
    allocator::configure();
    match read(arguments) {
        Ok(Request::Help) => print(&etcd_flags::help()),
        Ok(Request::Version) => print(&version::version_lines()),
        Ok(Request::Run(options)) => run_node(*options),
        Err(error) => exit_with(&error),
    }
}

/// Parses arguments and environment. Flags and their values are UTF-8: other bytes in arguments are
/// replaced, and variables that contain them are ignored.
fn read(arguments: Vec<OsString>) -> Result<Request, FlagError> {
    let words: Vec<String> =
        arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    etcd_flags::parse(&words, environment, |path| text::encoding::read_file(path))
}

/// Prints to standard output; a closed pipe (`--help | head`) is not an error.
fn print(text: &str) -> ExitCode {
    let _closed = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

fn exit_with(error: &FlagError) -> ExitCode {
    output::print_error(&format!("etcd-tui node: {error}"));
    ExitCode::from(error.exit_code())
}

fn run_node(options: NodeOptions) -> ExitCode {
    if let Err(error) = logging::start(&options.logging) {
        return exit_with(&FlagError::Configuration(error));
    }
    for warning in &options.warnings {
        tracing::warn!("{warning}");
    }
    if let Some(parent) = options.die_with_parent
        && let Err(reason) = tie_to_parent(parent)
    {
        tracing::error!(target: logging::FATAL, "{reason}");
        return ExitCode::FAILURE;
    }
    // Only the supervisor of a local cluster passes this flag.
    if options.die_with_parent.is_some() {
        os::disk::allow_plain_fsync();
    }
    if options.member.lock_memory
        && let Err(reason) = service_manager::lock_memory()
    {
        tracing::error!(target: logging::FATAL, "{reason}");
        return ExitCode::FAILURE;
    }
    match start::start(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(target: logging::FATAL, "{}", output::sentence(&error));
            ExitCode::FAILURE
        }
    }
}

/// Has this process killed when `parent` ends. The parent may have ended before the
/// request; then this process already has another parent, which is an error.
pub fn tie_to_parent(parent: i32) -> Result<(), String> {
    os::process::end_with_parent()
        .map_err(|error| format!("cannot tie this process to its parent: {error}"))?;
    match nix::unistd::getppid().as_raw() {
        actual if actual == parent => Ok(()),
        _ => Err(format!("the process {parent} that started this node has exited")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_file_name_makes_it_etcd() {
        for name in ["etcd", "./etcd", "/usr/bin/etcd"] {
            assert!(is_etcd_name(OsStr::new(name)), "{name}");
        }
        for name in ["etcd-tui", "/etcd/etcd-tui", "etcdctl", ""] {
            assert!(!is_etcd_name(OsStr::new(name)), "{name}");
        }
    }
}
