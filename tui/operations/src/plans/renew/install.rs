//! The steps of a renewal that install the new certificates, and prove that the members present them.
//!
//! Invariant: a member gets only the certificates that were made from its own.

use client::Failure;
use client::certificates::Validity;
use hosts::{FileRole, Task};

use super::{File, Signed};
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// Members connect to each other again within seconds, and only then serve their client ports.
const PRESENTED_WITHIN_MS: u64 = 10_000;
const NOT_SIGNED: &str = "the certificates must be signed first";

#[derive(Debug)]
pub struct Install {
    /// `None` for this machine.
    pub site: Option<String>,
    pub signed: Signed,
    pub work: String,
    /// How many files are installed.
    pub done: usize,
}

impl Install {
    fn files(&self) -> Vec<File> {
        self.signed.lock().iter().flatten().filter(|file| file.site == self.site).cloned().collect()
    }

    fn note_installed(&mut self) {
        let mut signed = self.signed.lock();
        let mut own = signed.iter_mut().flatten().filter(|file| file.site == self.site);
        if let Some(file) = own.nth(self.done) {
            file.is_installed = true;
        }
        self.done += 1;
    }

    /// The files that are installed, with their serial numbers.
    fn installed(&self) -> String {
        let text = |file: &File| {
            format!(
                "{} (old serial {}, new serial {})",
                file.path,
                file.old_serial,
                file.certificate.serial()
            )
        };
        Vec::from_iter(self.files().iter().take(self.done).map(text)).join(", ")
    }

    fn paths(&self) -> String {
        Vec::from_iter(self.files().into_iter().map(|file| file.path)).join(", ")
    }
}

impl Step for Install {
    fn id(&self) -> StepId {
        self.site.clone().map_or(StepId::InstallOwnCertificate, StepId::InstallCertificates)
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match &self.site {
            Some(name) => format!("install those of {name}"),
            None => "install the client certificate of this machine".to_owned(),
        }
    }

    fn label(&self, seen: &Situation<'_>) -> String {
        match &self.site {
            Some(name) => format!("install the certificates of {name}"),
            None => self.title(seen),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if self.signed.lock().is_none() {
            return Check::Blocked(NOT_SIGNED.to_owned());
        }
        let site = self.site.as_ref().and_then(|name| seen.cluster.site(name));
        match site.map(hosts::Site::known) {
            Some(Err(why)) => {
                Check::LeftOut(format!("{why}; run this again when its host responds"))
            }
            Some(Ok(_)) if self.files().is_empty() => {
                Check::LeftOut("no certificate was found on its host".to_owned())
            }
            None if self.files().is_empty() => {
                Check::Done("there is no certificate to renew".to_owned())
            }
            _ => Check::Ready(Consequence::new(
                Severity::Harmless,
                format!("{}; nothing is restarted", self.paths()),
            )),
        }
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        Vec::from_iter(self.site.clone().map(Intent::Prepare))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, _context: &Context<'_>, event: Event) -> Next {
        let (work, doing) = (self.work.clone(), "writing them".to_owned());
        match event {
            Event::Started => self.done = 0,
            Event::Answered(Ok(_)) => self.note_installed(),
            Event::Answered(Err(failure)) if self.done > 0 => {
                return Next::Failed(format!("{failure}; already installed: {}", self.installed()));
            }
            Event::Answered(Err(failure)) => return Next::Failed(failure.text),
            Event::Polled => return Next::Wait(doing),
        }
        let Some(File { site, path, certificate, .. }) = self.files().into_iter().nth(self.done)
        else {
            return Next::Done(format!(
                "{}; each old file is kept as FILE.before-{work}",
                self.installed()
            ));
        };
        let pem = certificate.to_pem();
        let request = match site {
            Some(name) => Maintenance::Host(name, Task::InstallCertificate { path, pem, work }),
            None => Maintenance::InstallOwnCertificate { path: path.into(), pem, work },
        };
        Next::Ask(request, doing)
    }
}

#[derive(Debug)]
pub struct Prove {
    pub signed: Signed,
    /// The URLs that were asked, each with what it is to present.
    pub ports: Vec<(String, Validity)>,
}

impl Prove {
    fn ports(&self, seen: &Situation<'_>) -> Vec<(String, Validity)> {
        let mut ports = Vec::new();
        for file in self.signed.lock().iter().flatten() {
            let site = file.site.as_ref().and_then(|name| seen.cluster.site(name));
            let Some(site) = site.filter(|site| site.process.is_some()) else { continue };
            let advertised = site.launch.member().client_urls;
            for (role, urls) in [
                (FileRole::Server, advertised),
                (FileRole::Peer, site.configured_member().peer_urls),
            ] {
                let url = urls
                    .into_iter()
                    .find(|url| url.starts_with("https") && file.roles.contains(&role));
                ports.extend(url.map(|url| (url, file.certificate.validity.clone())));
            }
        }
        ports
    }

    fn judge(&self, context: &Context<'_>, answers: Vec<Result<Answer, Failure>>) -> Next {
        let (mut old, mut silent) = (Vec::new(), Vec::new());
        for ((url, new), answer) in self.ports.iter().zip(answers) {
            match answer {
                Ok(Answer::Presented(chain))
                    if chain.first().is_some_and(|own| own.not_before == new.not_before) => {}
                Ok(_) => old.push(url.as_str()),
                Err(_) => silent.push(url.as_str()),
            }
        }
        match (&old[..], &silent[..]) {
            _ if self.ports.is_empty() => Next::LeftOut("not verified: no member runs".to_owned()),
            ([], []) => Next::Done(format!(
                "the new certificates are in use on {}",
                text::count(self.ports.len(), "port")
            )),
            _ if context.running_ms < PRESENTED_WITHIN_MS => Next::Wait("connecting".to_owned()),
            ([], _) => Next::LeftOut(format!(
                "not verified at {}, where no handshake succeeds",
                silent.join(", ")
            )),
            _ => Next::Failed(format!(
                "another certificate is presented at {}: `rolling-restart` loads the new ones",
                old.join(", ")
            )),
        }
    }
}

impl Step for Prove {
    fn id(&self) -> StepId {
        StepId::ProveCertificates
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "verify the certificates".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        if self.signed.lock().is_none() {
            return Check::Blocked(NOT_SIGNED.to_owned());
        }
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "connects to each client port and peer port",
        ))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            Event::Answered(Ok(Answer::All(answers))) => self.judge(context, answers),
            Event::Polled if context.awaiting => Next::Wait("connecting".to_owned()),
            _ => {
                self.ports = self.ports(context.seen);
                let requests =
                    self.ports.iter().map(|(url, _)| Maintenance::Presented { url: url.clone() });
                Next::Ask(Maintenance::All(requests.collect()), "connecting".to_owned())
            }
        }
    }

    fn writes(&self) -> bool {
        false
    }
}
