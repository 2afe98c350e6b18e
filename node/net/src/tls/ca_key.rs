//! The private key of a CA. Its file is read once, so it may be a pipe.
//!
//! Invariant: neither the key nor its passphrase reaches a file, a command line or a message.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;

use rustls::sign::SigningKey;
use tokio::io::AsyncWriteExt as _;

use super::{InMemory, TlsError, files, identity};

const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaKey {
    path: PathBuf,
    held: InMemory,
}

#[derive(Debug, thiserror::Error)]
pub enum CaKeyError {
    #[error(transparent)]
    File(#[from] TlsError),
    #[error("the key in {} is damaged or of a kind that is not supported", .0.display())]
    Unsupported(PathBuf),
    #[error("{} is encrypted: run this in a terminal to enter its passphrase, or give the key through a pipe, as in `--ca-key <(openssl pkey -in FILE -passin env:NAME)`", .0.display())]
    Encrypted(PathBuf),
    #[error("the passphrase is wrong, or openssl cannot read {}", .0.display())]
    NotDecrypted(PathBuf),
    #[error(
        "an encrypted key needs openssl, which cannot be run ({0}): install it, or give the decrypted key through a pipe"
    )]
    NoOpenssl(io::Error),
}

impl CaKey {
    pub fn new(path: &Path, pem: Vec<u8>) -> Self {
        Self { path: path.to_owned(), held: InMemory(vec![(path.to_owned(), pem)]) }
    }

    pub fn read(path: &Path) -> Result<Self, TlsError> {
        let mut pem = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pem))
            .map_err(|error| files::failed(path, error))?;
        Ok(Self::new(path, pem))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn is_encrypted(&self) -> bool {
        files::pem_text(&self.path, &self.held).is_ok_and(|pem| files::is_encrypted(&pem))
    }

    /// Such keys come from openssl, in two formats and with many ciphers, so openssl decrypts them too.
    pub async fn decrypt(&mut self, passphrase: &str) -> Result<(), CaKeyError> {
        let pem = files::pem_text(&self.path, &self.held)?;
        let input = [passphrase.as_bytes(), b"\n", &pem].concat();
        let output = openssl_pkey(&input).await.map_err(CaKeyError::NoOpenssl)?;
        if !output.status.success() {
            return Err(CaKeyError::NotDecrypted(self.path.clone()));
        }
        *self = Self::new(&self.path, output.stdout);
        Ok(())
    }

    pub fn signing_key(&self) -> Result<Arc<dyn SigningKey>, CaKeyError> {
        if self.is_encrypted() {
            return Err(CaKeyError::Encrypted(self.path.clone()));
        }
        let provider = rustls::crypto::ring::default_provider();
        identity::signing_key(files::key(&self.path, &self.held)?, &provider)
            .ok_or_else(|| CaKeyError::Unsupported(self.path.clone()))
    }
}

/// The first line of `input` is the passphrase, and the rest is the key.
async fn openssl_pkey(input: &[u8]) -> io::Result<Output> {
    let mut command = tokio::process::Command::new("openssl");
    command.args(["pkey", "-passin", "stdin"]).kill_on_drop(true);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    if let Some(mut pipe) = child.stdin.take() {
        // If it has stopped reading, its exit code says why.
        let _ = pipe.write_all(input).await;
    }
    child.wait_with_output().await
}
