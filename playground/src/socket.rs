//! Reads and writes the documents of [`protocol::request`] on the control socket, one JSON document
//! a line.

use std::io;

use protocol::Refusal;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::unix::{OwnedReadHalf, OwnedWriteHalf},
};

use crate::PlaygroundError;

/// Longest line. A list of many clients with long keys is the longest.
const LINE_MAX: u64 = 64 << 20;

impl From<PlaygroundError> for Refusal {
    fn from(error: PlaygroundError) -> Self {
        Self { usage: error.is_usage(), text: error.to_string() }
    }
}

impl From<Refusal> for PlaygroundError {
    fn from(refusal: Refusal) -> Self {
        if refusal.usage { Self::Usage(refusal.text) } else { Self::Refused(refusal.text) }
    }
}

/// The reading half of a connection.
#[derive(Debug)]
pub struct LineReader(BufReader<OwnedReadHalf>);

impl LineReader {
    /// Reads from this half of a connection.
    pub fn new(half: OwnedReadHalf) -> Self {
        Self(BufReader::new(half))
    }

    /// The next document; `None` when the other side has closed the connection.
    pub async fn next<T: for<'de> Deserialize<'de>>(
        &mut self,
    ) -> Result<Option<T>, PlaygroundError> {
        let protocol = |why: String| PlaygroundError::Protocol(why);
        let mut line = String::new();
        let mut limited = tokio::io::AsyncReadExt::take(&mut self.0, LINE_MAX);
        let read = match limited.read_line(&mut line).await {
            // It ended while this side was still writing, or had not accepted the connection yet.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => 0,
            read => read.map_err(|error| protocol(error.to_string()))?,
        };
        if read == 0 {
            return Ok(None);
        }
        if !line.ends_with('\n') {
            return Err(protocol(format!("a line was cut off after {read} bytes")));
        }
        serde_json::from_str(&line).map(Some).map_err(|error| protocol(error.to_string()))
    }
}

/// Writes one document.
pub async fn write_line<T: Serialize>(
    half: &mut OwnedWriteHalf,
    document: &T,
) -> Result<(), PlaygroundError> {
    let protocol = |why: String| PlaygroundError::Protocol(why);
    let mut line = serde_json::to_vec(document).map_err(|error| protocol(error.to_string()))?;
    line.push(b'\n');
    half.write_all(&line).await.map_err(|error| protocol(error.to_string()))
}

#[cfg(test)]
mod tests {
    use protocol::{NodeAction, Request, request::Call};
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn valid_documents_pass_and_others_are_errors() {
        let (client, server) = UnixStream::pair().unwrap();
        let (read, _keep) = server.into_split();
        let (_, mut write) = client.into_split();
        let mut reader = LineReader::new(read);
        let request = Request::Act { action: NodeAction::Kill, selector: "leader".into() };
        write_line(&mut write, &Call { id: 7, version: None, request: request.clone() })
            .await
            .unwrap();
        let call: Call = reader.next().await.unwrap().unwrap();
        assert_eq!((call.id, call.request), (7, request));
        write.write_all(b"{\"id\":1}\n").await.unwrap();
        assert!(reader.next::<Call>().await.is_err());
        drop(write);
        assert!(reader.next::<Call>().await.unwrap().is_none());
    }

    #[tokio::test]
    async fn an_endless_line_does_not_fill_memory() {
        let (client, server) = UnixStream::pair().unwrap();
        let (read, _keep) = server.into_split();
        let (_, mut write) = client.into_split();
        let writer = tokio::spawn(async move {
            // Fails when the reader gives up, as expected.
            let _ = write.write_all(&vec![b'x'; 4 << 20]).await;
        });
        let mut reader = LineReader::new(read);
        assert!(reader.next::<Call>().await.unwrap_err().to_string().contains("cut off"));
        drop((reader, _keep));
        writer.await.unwrap();
    }
}
