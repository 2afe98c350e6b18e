//! Finds the process behind a connection, and the name that it has as a client.
//!
//! Invariant: of a process only the name and the variable [`CLIENT_VARIABLE`] are kept. Its arguments
//! and other variables may hold passwords.

use std::net::SocketAddr;
use std::path::Path;

use os::{process, process_tree, tcp_table};
use playground::client_proxies::CLIENT_VARIABLE;

/// Programs whose first argument without a dash is the real program.
const INTERPRETERS: [&str; 6] = ["python", "node", "ruby", "perl", "php", "lua"];

/// Who has opened a connection.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    pub pid: Option<u32>,
    pub program: Option<String>,
    /// The variable, or else the program, or else the address.
    pub name: String,
    /// Whether other processes with this name are the same client.
    pub shares_name: bool,
}

/// The caller at `from` that has connected to `to`. The processes in `likely` are searched
/// first.
pub fn caller(from: SocketAddr, to: SocketAddr, likely: &[u32]) -> Caller {
    let Some(pid) = tcp_table::caller(from, to, likely) else {
        return Caller { name: from.ip().to_string(), shares_name: true, ..Caller::default() };
    };
    let program = program(pid);
    // A program that sets its title overwrites its variables, and one may start another without any.
    let mut ancestors = std::iter::successors(Some(pid), |pid| process_tree::parent(*pid));
    let chosen = ancestors.find_map(chosen_name);
    let shares_name = chosen.is_some();
    let name = chosen.or(program.clone()).unwrap_or_else(|| pid.to_string());
    Caller { pid: Some(pid), program, name, shares_name }
}

fn chosen_name(pid: u32) -> Option<String> {
    process::variable(pid, CLIENT_VARIABLE).filter(|name| !name.is_empty())
}

fn program(pid: u32) -> Option<String> {
    let name = text::printable(&process::name(pid)?);
    if !INTERPRETERS.iter().any(|it| name.starts_with(it)) {
        return Some(name);
    }
    let words = process::arguments(pid)?;
    let script = words.iter().find(|word| !word.starts_with('-'));
    // Only the name of a file is shown, never a program that was given as an argument.
    let script = script.filter(|path| process::sees_file(pid, path));
    let script = script.and_then(|it| Path::new(it).file_stem()?.to_str());
    Some(script.map_or(name, text::printable))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_process_of_a_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let stream = TcpStream::connect(to).unwrap();
        let from = stream.local_addr().unwrap();
        assert_eq!(caller(from, to, &[]).pid, Some(std::process::id()));
        let unknown = caller(from, "127.0.0.1:1".parse().unwrap(), &[]);
        assert_eq!((unknown.pid, unknown.name.as_str()), (None, "127.0.0.1"));
    }
}
