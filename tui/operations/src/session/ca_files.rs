//! The files of a CA that a renewal names on this machine.
//!
//! Invariant: each is read once, before the plan is opened, and nothing of them is saved.

use std::path::{Path, PathBuf};

use client::certificates::{CaKey, CaKeyError, Revocations};

use crate::request::Renewal;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaFiles {
    pub keys: Vec<CaKey>,
    pub lists: Vec<(PathBuf, Revocations)>,
    /// Why a file cannot be read. The plan says so, unless it has a better reason to refuse.
    pub failure: Option<String>,
}

impl CaFiles {
    /// Blocks until the writer of a pipe has finished.
    pub fn read(renewal: &Renewal) -> Self {
        let mut files = Self::default();
        for path in &renewal.ca_key {
            match CaKey::read(path) {
                Ok(key) => files.keys.push(key),
                Err(error) => files.failure = Some(error.to_string()),
            }
        }
        for path in &renewal.crl {
            match Revocations::read(path) {
                Ok(list) => files.lists.push((path.clone(), list)),
                Err(error) => files.failure = Some(error.to_string()),
            }
        }
        files
    }

    /// The key whose passphrase is to be asked for next.
    pub fn encrypted_key(&self) -> Option<&Path> {
        if self.failure.is_some() {
            return None;
        }
        self.keys.iter().find(|key| key.is_encrypted()).map(CaKey::path)
    }

    /// Decrypts that key.
    pub async fn decrypt(&mut self, passphrase: &str) -> Result<(), CaKeyError> {
        match self.keys.iter_mut().find(|key| key.is_encrypted()) {
            Some(key) => key.decrypt(passphrase).await,
            None => Ok(()),
        }
    }

    /// Why nothing can be signed with them.
    pub fn flaw(&self) -> Option<String> {
        let of_keys = || self.keys.iter().find_map(|key| key.signing_key().err());
        self.failure.clone().or_else(|| Some(of_keys()?.to_string()))
    }
}
