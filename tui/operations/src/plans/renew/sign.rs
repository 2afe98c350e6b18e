//! The step of a renewal that reads the certificates on the hosts, and signs them on this machine.
//!
//! Invariant: it changes nothing, and no private key leaves its machine.

use client::Failure;
use client::certificates::{Certificate, Renewal};
use hosts::{Condition, FileRole, Outcome, Task};

use super::{File, Signed, sites};
use crate::certificates::date;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::request;

/// A certificate is backdated by more than this.
const CLOCKS_DIFFER_BY_S: u64 = 5 * 60;

#[derive(Debug)]
pub struct Sign {
    options: request::Renewal,
    signed: Signed,
    /// The members whose hosts were asked.
    asked: Vec<String>,
    /// Empty until the hosts have responded.
    files: Vec<File>,
}

impl Sign {
    pub fn new(options: request::Renewal, signed: Signed) -> Self {
        Self { options, signed, asked: Vec::new(), files: Vec::new() }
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
                None => self.files.push(File {
                    site: site.clone(),
                    path,
                    roles: vec![found.role],
                    certificate,
                }),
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
                    authorities
                        .extend(condition.files.into_iter().flat_map(|file| file.certificates));
                }
                Answer::OwnCertificate(Some((path, certificate))) => {
                    let path = path.display().to_string();
                    self.files.push(File {
                        site: None,
                        path,
                        roles: vec![FileRole::Client],
                        certificate,
                    });
                }
                _ => {}
            }
        }
        if self.files.iter().all(|file| file.site.is_none()) {
            return Err("no member has a certificate in a file on its host".to_owned());
        }
        let request::Renewal { ca_key: key_files, days, .. } = &self.options;
        let renewal = |file: &File| {
            Maintenance::Sign(Box::new(Renewal {
                old: file.certificate.clone(),
                authorities: authorities.clone(),
                key_files: key_files.clone(),
                names: self.names_for(file),
                now,
                days: *days,
            }))
        };
        Ok(Maintenance::All(self.files.iter().map(renewal).collect()))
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
        let (mut signed, mut notes) = (Vec::new(), String::new());
        for (file, answer) in self.files.drain(..).zip(answers) {
            let place =
                format!("{} of {}", file.path, file.site.as_deref().unwrap_or("this machine"));
            match answer {
                Ok(Answer::Signed(certificate)) => signed.push(File { certificate, ..file }),
                Ok(_) => return Next::Failed(format!("{place} was not signed")),
                Err(failure) if file.roles == [FileRole::Client] => {
                    notes += &format!("; {place} stays as it is ({failure})")
                }
                Err(failure) => return Next::Failed(format!("{place}: {failure}")),
            }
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
        match event {
            Event::Answered(Ok(Answer::All(answers))) if self.files.is_empty() => {
                match self.renewals(context, answers) {
                    Ok(request) => Next::Ask(request, doing),
                    Err(why) => Next::Failed(why),
                }
            }
            Event::Answered(Ok(Answer::All(answers))) => self.finish(answers),
            Event::Polled if context.awaiting => Next::Wait(doing),
            _ => {
                self.files.clear();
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
