//! Asks ssh's master connection for a tunnel, over its control socket (OpenSSH's `PROTOCOL.mux`).
//!
//! `ssh -W` does the same with a process for each connection, and does not say when its tunnel is open.

use std::io::{self, IoSlice};
use std::os::fd::AsRawFd as _;
use std::path::Path;

use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

const HELLO: u32 = 1;
const VERSION: u32 = 4;
const NEW_STDIO_FORWARD: u32 = 0x1000_0008;
const SESSION_OPENED: u32 = 0x8000_0006;
const PACKET_BYTES_MAX: u32 = 256 << 10;

async fn send(control: &mut UnixStream, parts: &[&[u8]]) -> io::Result<()> {
    let payload = parts.concat();
    control.write_all(&[&(payload.len() as u32).to_be_bytes()[..], &payload].concat()).await
}

/// Reads a packet, and returns its type.
async fn receive(control: &mut UnixStream) -> io::Result<u32> {
    let length = control.read_u32().await?;
    if !(4..=PACKET_BYTES_MAX).contains(&length) {
        return Err(io::Error::other("ssh's control socket speaks another protocol"));
    }
    let kind = control.read_u32().await?;
    control.read_exact(&mut vec![0; length as usize - 4]).await?;
    Ok(kind)
}

/// Connects to the master. It is an error if that has ended.
pub async fn greet(socket: &Path) -> io::Result<UnixStream> {
    let mut control = UnixStream::connect(socket).await?;
    send(&mut control, &[&HELLO.to_be_bytes(), &VERSION.to_be_bytes()]).await?;
    receive(&mut control).await?;
    Ok(control)
}

/// A tunnel to `host` and `port` as the server sees them; `None` if the server could not open it.
pub async fn tunnel(socket: &Path, host: &str, port: u16) -> io::Result<Option<UnixStream>> {
    let mut control = greet(socket).await?;
    let (ours, theirs) = UnixStream::pair()?;
    let [kind, request, reserved, length, port] =
        [NEW_STDIO_FORWARD, 1, 0, host.len() as u32, port.into()].map(u32::to_be_bytes);
    send(&mut control, &[&kind, &request, &reserved, &length, host.as_bytes(), &port]).await?;
    // Once as its input, once as its output.
    for _ in 0..2 {
        let pass = || {
            let rights = [ControlMessage::ScmRights(&[theirs.as_raw_fd()])];
            let flags = MsgFlags::empty();
            Ok(sendmsg::<()>(control.as_raw_fd(), &[IoSlice::new(&[0])], &rights, flags, None)?)
        };
        control.async_io(Interest::WRITABLE, pass).await?;
    }
    if receive(&mut control).await? != SESSION_OPENED {
        return Ok(None);
    }
    // The tunnel lasts as long as this connection, and the master closes both together.
    tokio::spawn(async move { while receive(&mut control).await.is_ok() {} });
    Ok(Some(ours))
}
