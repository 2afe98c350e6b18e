//! Detects whether a connection starts with TLS.
//!
//! A TLS connection starts with a handshake record, whose first byte cannot start an HTTP request.
//! The byte is peeked at and remains in the socket.

use std::io;
use std::os::fd::AsRawFd as _;

use nix::sys::socket::{MsgFlags, recv};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};

use super::connection::Socket;

/// First byte of a TLS handshake record.
const HANDSHAKE: u8 = 0x16;

/// Waits for the first byte; true if it starts a TLS handshake.
pub async fn is_tls(socket: &Socket) -> io::Result<bool> {
    let mut first = [0];
    let count = match socket {
        Socket::Tcp(stream) => stream.peek(&mut first).await?,
        Socket::Unix(stream) => loop {
            stream.readable().await?;
            let peek = || Ok(recv(stream.as_raw_fd(), &mut first, MsgFlags::MSG_PEEK)?);
            match stream.try_io(Interest::READABLE, peek) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                outcome => break outcome?,
            }
        },
    };
    if count == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(first[0] == HANDSHAKE)
}

/// Tells a client with an HTTP response that it uses the wrong protocol. HTTP clients print it;
/// gRPC and TLS libraries report that they received HTTP.
pub async fn refuse(mut socket: Socket, why: &str) {
    let reply = format!(
        "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
         Connection: close\r\n\r\n{why}\n"
    );
    let _ = socket.write_all(reply.as_bytes()).await;
    close_gracefully(socket).await;
}

/// Closes a connection after reading what the client has sent. Closing a socket with unread bytes
/// resets the connection, and the response would be lost.
pub async fn close_gracefully(mut socket: Socket) {
    let _ = socket.shutdown().await;
    let mut unread = [0; 4096];
    for _ in 0..64 {
        match socket.read(&mut unread).await {
            Ok(count) if count > 0 => {}
            _ => return,
        }
    }
}
