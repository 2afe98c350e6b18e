//! The revocation lists that a member's settings name.
//!
//! Invariant: a list that was not read has no content, which differs from an empty list.

use net::tls::Revocations;
use text::shell::quote;

use crate::{FileRole, Site};

/// A longer list is not read.
const FILE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationFile {
    /// As the member names it.
    pub path: String,
    /// The certificates that are presented at the port of this list.
    pub roles: &'static [FileRole],
    pub content: Option<Revocations>,
}

impl Site {
    /// Its revocation lists, without their content.
    pub fn revocation_files(&self) -> Vec<RevocationFile> {
        let file = |flag, roles: &'static [FileRole]| {
            Some(RevocationFile { path: self.launch.get(flag)?, roles, content: None })
        };
        let of_clients = file("client-crl-file", &[FileRole::Client, FileRole::Server]);
        let of_peers = file("peer-crl-file", &[FileRole::Peer, FileRole::Outgoing]);
        of_clients.into_iter().chain(of_peers).collect()
    }
}

impl RevocationFile {
    /// The line of shell that prints it with this index: from the host, or else from the member's sandbox.
    pub(crate) fn script(&self, site: &Site, index: usize) -> String {
        let on_host = quote(&site.launch.on_host(&self.path).unwrap_or_default());
        let inside = quote(&site.launch.absolute(&self.path));
        let pid = site.pid().unwrap_or(0);
        format!("revocations {index} {on_host} {pid} {inside} {FILE_BYTES_MAX}")
    }
}
