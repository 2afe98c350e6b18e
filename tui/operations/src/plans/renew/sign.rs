//! The step of a renewal that reads the certificates on the hosts, and signs them on this machine.
//!
//! Invariant: it changes nothing, and no private key leaves its machine.

use std::collections::BTreeMap;

use client::Failure;
use client::certificates::{Certificate, Renewal};
use hosts::{Condition, FileRole, Outcome, Task};

use super::revoked::Lists;
use super::{File, Renew, Signed, Skipped, sites};
use crate::certificates::date;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::request;
use crate::session::CaFiles;

/// A certificate is backdated by more than this.
const CLOCKS_DIFFER_BY_S: u64 = 5 * 60;

#[derive(Clone, Copy, Debug)]
enum Phase {
    Reading,
    Signing,
}

#[derive(Debug)]
pub struct Sign {
    options: request::Renewal,
    ca_files: CaFiles,
    /// Why those cannot be used.
    flaw: Option<String>,
    signed: Signed,
    skipped: Skipped,
    phase: Phase,
    /// The members whose hosts were asked.
    asked: Vec<String>,
    files: Vec<File>,
}

impl Sign {
    pub fn new(plan: &Renew) -> Self {
        Self {
            options: plan.options.clone(),
            ca_files: plan.ca_files.clone(),
            flaw: plan.ca_files.flaw(),
            signed: plan.signed.clone(),
            skipped: plan.skipped.clone(),
            phase: Phase::Reading,
            asked: Vec::new(),
            files: Vec::new(),
        }
    }

    fn take_files(&mut self, name: &str, condition: &Condition) -> Result<(), String> {
        let site = Some(name.to_owned());
        for found in condition.files.iter().filter(|file| !file.role.is_authority()) {
            let path = found.path.clone();
            let Some(certificate) =
                found.certificates.first().cloned().filter(|_| !found.has_other_key)
            else {
                return Err(format!(
                    "{path} of {name} is missing, or does not match its key: restore that file"
                ));
            };
            match self.files.iter_mut().find(|file| file.site == site && file.path == path) {
                Some(file) => file.roles.push(found.role),
                None => self.files.push(File::new(site.clone(), path, found.role, certificate)),
            }
        }
        Ok(())
    }

    /// The requests that sign the certificates in the answers.
    fn renewals(
        &mut self,
        context: &Context<'_>,
        answers: Vec<Result<Answer, Failure>>,
    ) -> Result<Maintenance, String> {
        let now = (context.seen.now.unix_ms / 1_000) as i64;
        let mut authorities: Vec<Certificate> = Vec::new();
        let mut lists = Lists::new(&self.ca_files);
        for (at, answer) in answers.into_iter().enumerate() {
            let name = self.asked.get(at).cloned().unwrap_or_default();
            match answer.map_err(|failure| format!("{name}: {failure}"))? {
                Answer::Host(Outcome::Condition(condition)) => {
                    if condition.now.abs_diff(now) > CLOCKS_DIFFER_BY_S {
                        let (theirs, ours) = (date(condition.now), date(now));
                        return Err(format!(
                            "the clock of {name} says {theirs}, and this one {ours}: correct the wrong one first"
                        ));
                    }
                    self.take_files(&name, &condition)?;
                    lists.add(&name, condition.revocation_files);
                    authorities
                        .extend(condition.files.into_iter().flat_map(|file| file.certificates));
                }
                Answer::OwnCertificate(Some((path, certificate))) => {
                    let path = path.display().to_string();
                    self.files.push(File::new(None, path, FileRole::Client, certificate));
                }
                _ => {}
            }
        }
        if self.files.iter().all(|file| file.site.is_none()) {
            return Err("no member has a certificate in a file on its host".to_owned());
        }
        self.drop_revoked(context.seen, lists)?;
        let renewal = |file: &File| {
            Maintenance::Sign(Box::new(Renewal {
                old: file.certificate.clone(),
                authorities: authorities.clone(),
                keys: self.ca_files.keys.clone(),
                names: self.names_for(file),
                now,
                days: self.options.days,
            }))
        };
        Ok(Maintenance::All(self.files.iter().map(renewal).collect()))
    }

    /// `lists` lacks those of the members whose hosts were not asked.
    fn drop_revoked(&mut self, seen: &Situation<'_>, mut lists: Lists) -> Result<(), String> {
        for site in sites(seen).filter(|site| !self.asked.contains(&site.name)) {
            match site.runs {
                Some(_) => lists.add(&site.name, site.revocation_files()),
                None => lists.add_unknown(&site.name),
            }
        }
        if let Some(doubt) = self.files.iter().find_map(|file| lists.doubt(file)) {
            return Err(doubt);
        }
        for file in std::mem::take(&mut self.files) {
            match lists.objection(&file) {
                None => self.files.push(file),
                Some(why) if file.roles == [FileRole::Client] => {
                    self.skipped.lock().push((file, why))
                }
                Some(why) => {
                    return Err(format!(
                        "{} cannot be renewed, because {why}: issue a certificate for a new key with your CA",
                        file.place()
                    ));
                }
            }
        }
        Ok(())
    }

    /// Members on one host may share a file, which then gets the names of all of them.
    fn names_for(&self, file: &File) -> Vec<String> {
        let sharing = || {
            self.files.iter().filter(|other| {
                (&other.path, &other.certificate) == (&file.path, &file.certificate)
                    && other.roles != [FileRole::Client]
            })
        };
        let own = |text: &String| match text.rsplit_once('=') {
            Some((member, name))
                if sharing().any(|other| other.site.as_deref() == Some(member)) =>
            {
                Some(name.to_owned())
            }
            None if sharing().next().is_some() => Some(text.clone()),
            _ => None,
        };
        self.options.san.iter().filter_map(own).collect()
    }

    fn finish(&mut self, answers: Vec<Result<Answer, Failure>>) -> Next {
        let mut signed = Vec::new();
        // Copies of one certificate stay copies, so that one revocation covers them all.
        let mut successors = BTreeMap::new();
        for (file, answer) in self.files.iter().cloned().zip(answers) {
            match answer {
                Ok(Answer::Signed(new)) => {
                    let original = (file.certificate.to_pem(), self.names_for(&file));
                    let certificate = successors.entry(original).or_insert(new).clone();
                    signed.push(File { certificate, ..file });
                }
                Ok(_) => return Next::Failed(format!("{} was not signed", file.place())),
                Err(failure) if file.roles == [FileRole::Client] => {
                    self.skipped.lock().push((file, failure.to_string()))
                }
                Err(failure) => return Next::Failed(format!("{}: {failure}", file.place())),
            }
        }
        let mut notes = String::new();
        for (file, _) in self.skipped.lock().iter() {
            notes += &format!("; {} stays as it is", file.place());
        }
        let until =
            signed.iter().map(|file| file.certificate.validity.not_after).min().unwrap_or(0);
        let result = format!(
            "{}, valid until {}{notes}",
            text::count(signed.len(), "certificate"),
            date(until)
        );
        *self.signed.lock() = Some(signed);
        Next::Done(result)
    }
}

impl Step for Sign {
    fn id(&self) -> StepId {
        StepId::Sign
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "sign the certificates again".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if let Some((name, why)) =
            sites(seen).find_map(|site| Some((&site.name, site.renewal_refusal()?)))
        {
            return Check::Blocked(format!("{name}: {why}"));
        }
        if !sites(seen).any(hosts::Site::has_shell) {
            return Check::Blocked(
                "none of the members' hosts can be reached: connect with --ssh".to_owned(),
            );
        }
        if self.options.ca_key.is_empty() {
            return Check::Blocked(
                "this needs the private key of the CA: name its file with --ca-key".to_owned(),
            );
        }
        if let Some(flaw) = &self.flaw {
            return Check::Blocked(flaw.clone());
        }
        for (member, _) in self.options.san.iter().filter_map(|text| text.rsplit_once('=')) {
            if sites(seen).all(|site| site.name != member) {
                return Check::Blocked(format!(
                    "--san names {member}, which is not a member: `ps` lists them"
                ));
            }
        }
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "each certificate keeps its key, its names and its usages",
        ))
    }

    fn is_check(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let doing = "reading and signing them".to_owned();
        match (self.phase, event) {
            (Phase::Reading, Event::Answered(Ok(Answer::All(answers)))) => {
                self.phase = Phase::Signing;
                match self.renewals(context, answers) {
                    Ok(request) => Next::Ask(request, doing),
                    Err(why) => Next::Failed(why),
                }
            }
            (Phase::Signing, Event::Answered(Ok(Answer::All(answers)))) => self.finish(answers),
            (_, Event::Polled) if context.awaiting => Next::Wait(doing),
            _ => {
                self.phase = Phase::Reading;
                self.files.clear();
                self.skipped.lock().clear();
                self.asked = sites(context.seen)
                    .filter(|site| site.has_shell())
                    .map(|site| site.name.clone())
                    .collect();
                let read = |name: &String| {
                    Maintenance::Host(name.clone(), Task::ReadCondition { with_log: false })
                };
                let requests = self.asked.iter().map(read).chain([Maintenance::OwnCertificate]);
                Next::Ask(Maintenance::All(requests.collect()), doing)
            }
        }
    }

    fn writes(&self) -> bool {
        false
    }
}
