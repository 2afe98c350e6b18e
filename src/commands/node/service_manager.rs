//! The node as a system service: readiness for systemd, and memory that is never swapped out.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use nix::sys::mman::{MlockAllFlags, mlockall};

/// Notifies systemd that the node is ready, if `NOTIFY_SOCKET` is set. As in etcd, a failure is only
/// logged.
pub fn notify_ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
        return;
    };
    if let Err(error) = send(socket.as_bytes(), b"READY=1") {
        tracing::error!(%error, "failed to notify systemd for readiness");
    }
}

/// Sends a datagram to a socket file, or to an abstract socket if the name begins with `@`.
fn send(socket: &[u8], notice: &[u8]) -> std::io::Result<()> {
    let address = match socket.strip_prefix(b"@") {
        Some(name) => os::socket::abstract_address(name)?,
        None => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(socket))?,
    };
    UnixDatagram::unbound()?.send_to_addr(notice, &address).map(drop)
}

/// Locks all present and future memory of this process into RAM.
pub fn lock_memory() -> Result<(), String> {
    os::require_linux("--memory-mlock").map_err(|refusal| refusal.to_string())?;
    mlockall(MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE).map_err(|error| {
        format!("--memory-mlock: cannot lock memory: {error}; raise the limit (ulimit -l)")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notifications_reach_socket_files_and_abstract_names() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let by_path = UnixDatagram::bind(&path).unwrap();
        let name = format!("etcd-tui-test-{}", std::process::id());
        let address = os::socket::abstract_address(name.as_bytes()).unwrap();
        let by_name = UnixDatagram::bind_addr(&address).unwrap();
        for (name, socket) in [
            (path.as_os_str().as_bytes().to_vec(), by_path),
            (format!("@{name}").into_bytes(), by_name),
        ] {
            send(&name, b"READY=1").unwrap();
            let mut buffer = [0; 64];
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"READY=1");
        }
        assert!(send(b"/no/such/socket", b"READY=1").is_err());
    }
}
