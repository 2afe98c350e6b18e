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
    has_operators: bool,
}

impl Lists {
    pub fn new(ca_files: &CaFiles) -> Self {
        let all = ca_files.lists.iter().map(|(path, content)| List {
            place: path.display().to_string(),
            roles: &[],
            content: content.clone(),
        });
        Self { all: all.collect(), has_operators: !ca_files.lists.is_empty() }
    }

    pub fn add(&mut self, member: &str, files: Vec<RevocationFile>) -> Result<(), String> {
        for RevocationFile { path, roles, content } in files {
            let place = format!("{path} of {member}");
            match content {
                Some(content) => self.all.push(List { place, roles, content }),
                None => self.do_without(&place)?,
            }
        }
        Ok(())
    }

    /// A member whose settings are unknown is taken to have a list if the others do.
    pub fn add_unknown(&self, member: &str) -> Result<(), String> {
        if self.all.is_empty() { Ok(()) } else { self.do_without(&format!("of {member}")) }
    }

    fn do_without(&self, place: &str) -> Result<(), String> {
        if self.has_operators {
            return Ok(());
        }
        Err(format!(
            "the revocation list {place} cannot be read, so a revoked certificate could become valid again: give the CA's current list with --crl"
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
