//! The plan that signs the members' certificates again. etcd reads them at each handshake, so nothing is
//! restarted. It works from the hosts alone, because with expired certificates no member accepts a client.
//!
//! Invariant: all certificates are signed before the first one is installed, and none that is revoked.

mod install;
mod revoked;
mod sign;

use std::sync::Arc;

use client::certificates::Certificate;
use hosts::{FileRole, Site};
use parking_lot::Mutex;

use super::on_host::work_directory;
use super::step::{Plan, Situation, Step};
use crate::level::Level;
use crate::request::Renewal;
use crate::session::CaFiles;
use install::{Install, Prove};
use sign::Sign;

const OTHER_CLIENTS: &str =
    "The certificates of other clients, such as your applications, are not renewed.";
const UNRECORDED: &str = "The CA's own records, such as easy-rsa's index.txt, do not know the new serial numbers. To lock a key out, revoke both its old and its new certificate.";

/// A file and its certificate.
#[derive(Clone, Debug)]
struct File {
    /// The member on whose host it is; `None` for this machine.
    site: Option<String>,
    path: String,
    roles: Vec<FileRole>,
    /// The new one, once it is signed.
    certificate: Certificate,
    old_serial: String,
    is_installed: bool,
}

impl File {
    fn new(site: Option<String>, path: String, role: FileRole, certificate: Certificate) -> Self {
        let old_serial = certificate.serial();
        Self { site, path, roles: vec![role], certificate, old_serial, is_installed: false }
    }

    fn place(&self) -> String {
        format!("{} of {}", self.path, self.site.as_deref().unwrap_or("this machine"))
    }

    /// A certificate that is not installed is discarded, so its serial number is of no use.
    fn json(&self, skipped: Option<&str>) -> serde_json::Value {
        serde_json::json!({
            "member": self.site,
            "file": self.path,
            "subject": self.certificate.validity.subject,
            "old_serial": self.old_serial,
            "new_serial": self.is_installed.then(|| self.certificate.serial()),
            "skipped": skipped,
        })
    }
}

/// The files with their new certificates, once all are signed.
type Signed = Arc<Mutex<Option<Vec<File>>>>;
/// The client certificates that are not renewed, each with the reason.
type Skipped = Arc<Mutex<Vec<(File, String)>>>;

#[derive(Debug)]
pub struct Renew {
    options: Renewal,
    ca_files: CaFiles,
    signed: Signed,
    skipped: Skipped,
    work: String,
}

impl Renew {
    pub fn new(seen: &Situation<'_>, options: &Renewal, ca_files: &CaFiles) -> Self {
        Self {
            options: options.clone(),
            ca_files: ca_files.clone(),
            signed: Signed::default(),
            skipped: Skipped::default(),
            work: work_directory(seen.now),
        }
    }
}

/// The members, and those that an open plan is to add again.
fn sites<'a>(seen: &Situation<'a>) -> impl Iterator<Item = &'a Site> + use<'a> {
    seen.cluster.sites.iter().filter(|site| site.is_watched())
}

impl Plan for Renew {
    fn title(&self, seen: &Situation<'_>) -> String {
        format!("Renew the certificates of {}", seen.title)
    }

    fn facts(&self, _seen: &Situation<'_>) -> Vec<(Level, String)> {
        let mut facts = Vec::new();
        for (file, why) in self.skipped.lock().iter() {
            facts.push((Level::Warn, format!("{} is not renewed: {why}.", file.place())));
        }
        facts.extend([UNRECORDED, OTHER_CLIENTS].map(|text| (Level::Text, text.to_owned())));
        facts
    }

    fn json_fields(&self) -> Vec<(&'static str, serde_json::Value)> {
        let mut files =
            Vec::from_iter(self.signed.lock().iter().flatten().map(|file| file.json(None)));
        files.extend(self.skipped.lock().iter().map(|(file, why)| file.json(Some(why))));
        vec![("certificates", files.into()), ("notes", vec![UNRECORDED, OTHER_CLIENTS].into())]
    }

    fn result(&self, seen: &Situation<'_>) -> Vec<String> {
        self.facts(seen)
            .into_iter()
            .filter(|_| self.signed.lock().is_some())
            .map(|(_, text)| text)
            .collect()
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let mut steps: Vec<Box<dyn Step>> = vec![Box::new(Sign::new(self))];
        for site in sites(seen).map(|site| Some(site.name.clone())).chain([None]) {
            steps.push(Box::new(Install {
                site,
                signed: self.signed.clone(),
                work: self.work.clone(),
                done: 0,
            }));
        }
        steps.push(Box::new(Prove { signed: self.signed.clone(), ports: Vec::new() }));
        steps
    }

    /// This session may hold an expired certificate, and the cluster may have other faults.
    fn is_verified(&self) -> bool {
        false
    }
}
