//! The revocation lists that a renewal respects. Pure.
//!
//! Invariant: the list of one member counts for the files of all, and a list that is not known stops the
//! renewal unless the operator gives the CA's own.

use client::certificates::Revocations;
use hosts::{FileRole, RevocationFile};

use super::File;
use crate::session::CaFiles;

struct List {
    place: String,
    /// The certificates to which etcd applies it, whoever has issued them.
    roles: &'static [FileRole],
    content: Revocations,
}

pub struct Lists {
    all: Vec<List>,
    /// The number of those, at the beginning, that the operator has given.
    given: usize,
    /// The places of lists that were not read, each with its roles if they are known.
    unread: Vec<(String, Option<&'static [FileRole]>)>,
}

impl Lists {
    pub fn new(ca_files: &CaFiles) -> Self {
        let all = ca_files.lists.iter().map(|(path, content)| List {
            place: path.display().to_string(),
            roles: &[],
            content: content.clone(),
        });
        Self { all: all.collect(), given: ca_files.lists.len(), unread: Vec::new() }
    }

    pub fn add(&mut self, member: &str, files: Vec<RevocationFile>) {
        for RevocationFile { path, roles, content } in files {
            let place = format!("{path} of {member}");
            match content {
                Some(content) => self.all.push(List { place, roles, content }),
                None => self.unread.push((place, Some(roles))),
            }
        }
    }

    /// A member whose settings are unknown is taken to have a list if the others do.
    pub fn add_unknown(&mut self, member: &str) {
        if self.all.len() > self.given {
            self.unread.push((format!("of {member}"), None));
        }
    }

    /// Why it is not known whether the certificate of this file is revoked.
    pub fn doubt(&self, file: &File) -> Option<String> {
        if self.all[..self.given].iter().any(|list| list.content.covers(&file.certificate)) {
            return None;
        }
        let (place, _) = self.unread.iter().find(|(_, roles)| {
            roles.is_none_or(|roles| file.roles.iter().any(|role| roles.contains(role)))
        })?;
        Some(format!(
            "the revocation list {place} cannot be read, so a revoked certificate could become valid again: give the current list of the CA {} with --crl",
            text::printable(&file.certificate.validity.issuer)
        ))
    }

    /// Why the certificate of this file must not be signed again.
    pub fn objection(&self, file: &File) -> Option<String> {
        let list = self.all.iter().find(|list| {
            let is_applied = file.roles.iter().any(|role| list.roles.contains(role));
            list.content.revokes(&file.certificate)
                || is_applied && list.content.locks_out(&file.certificate)
        })?;
        Some(format!("its serial number {} is revoked in {}", file.old_serial, list.place))
    }
}
