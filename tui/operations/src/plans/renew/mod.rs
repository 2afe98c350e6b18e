//! The plan that signs the members' certificates again. etcd reads them at each handshake, so nothing is
//! restarted. It works from the hosts alone, because with expired certificates no member accepts a client.
//!
//! Invariant: all certificates are signed before the first one is installed.

mod install;
mod sign;

use std::sync::Arc;

use client::certificates::Certificate;
use hosts::{FileRole, Site};
use parking_lot::Mutex;

use super::on_host::work_directory;
use super::step::{Plan, Situation, Step};
use crate::level::Level;
use crate::request::Renewal;
use install::{Install, Prove};
use sign::Sign;

/// A file and its certificate.
#[derive(Clone, Debug)]
struct File {
    /// The member on whose host it is; `None` for this machine.
    site: Option<String>,
    path: String,
    roles: Vec<FileRole>,
    certificate: Certificate,
}

/// The files with their new certificates, once all are signed.
type Signed = Arc<Mutex<Option<Vec<File>>>>;

#[derive(Debug)]
pub struct Renew {
    options: Renewal,
    signed: Signed,
    work: String,
}

impl Renew {
    pub fn new(seen: &Situation<'_>, options: Renewal) -> Self {
        Self { options, signed: Signed::default(), work: work_directory(seen.now) }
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
        let text = "The certificates of other clients, such as your applications, are not renewed.";
        vec![(Level::Text, text.to_owned())]
    }

    fn result(&self, seen: &Situation<'_>) -> Vec<String> {
        self.facts(seen)
            .into_iter()
            .filter(|_| self.signed.lock().is_some())
            .map(|(_, text)| text)
            .collect()
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let mut steps: Vec<Box<dyn Step>> =
            vec![Box::new(Sign::new(self.options.clone(), self.signed.clone()))];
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
