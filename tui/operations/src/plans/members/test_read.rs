//! The last step for a new member: reads through it as the user of this session.
//!
//! A member that was started without the flags of the others joins and votes, and then refuses their
//! clients.

use super::Newcomer;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::Maintenance;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use client::FailureKind;
use client::members::MemberStatus;

/// How long a new member may take to answer at its client URL.
const ANSWER_WITHIN_MS: u64 = 15_000;

#[derive(Debug)]
pub struct TestRead(pub Newcomer);

impl TestRead {
    fn request(&self, seen: &Situation<'_>) -> Option<Maintenance> {
        let id = self.0.find(seen)?.id;
        let row = seen.cluster.rows().into_iter().find(|row| row.id == Some(id))?;
        Some(Maintenance::TestRead { endpoint: row.endpoint? })
    }
}

impl Step for TestRead {
    fn id(&self) -> StepId {
        StepId::TestRead
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("read through {}", self.0.label())
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        format!("test a read at {}", self.0.label())
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.0.find(seen) {
            Some(member) if !member.learner => Check::Ready(Consequence::new(
                Severity::Harmless,
                "checks that it accepts your certificate and user",
            )),
            _ => Check::Blocked("it does not vote yet".to_owned()),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.request(seen).iter().map(Maintenance::etcdctl).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let is_late = context.running_ms > ANSWER_WITHIN_MS;
        match event {
            Event::Answered(Ok(_)) => Next::Done("it serves reads".to_owned()),
            Event::Answered(Err(failure)) if failure.kind == FailureKind::TokenRefused && context.seen.cluster.answers().all(MemberStatus::needs_restart_for_tokens) => {
                Next::LeftOut("it votes, but this version of etcd accepts logins only after a `restart` of it".to_owned())
            }
            Event::Answered(Err(failure))
                if matches!(
                    failure.kind,
                    FailureKind::Anonymous
                        | FailureKind::Denied
                        | FailureKind::Tls
                        | FailureKind::TokenRefused
                ) =>
            {
                Next::Failed(format!(
                    "it refuses your credentials: start it with the TLS and authentication flags of the others, such as --client-cert-auth ({failure})"
                ))
            }
            // The verification clears the alarm of a member that was removed.
            Event::Answered(Err(failure)) if failure.kind == FailureKind::Corrupt => {
                Next::Done("it accepts your credentials".to_owned())
            }
            Event::Answered(Err(failure)) if is_late => {
                Next::LeftOut(format!("not checked: it cannot be reached from here ({failure})"))
            }
            Event::Answered(Err(failure)) => Next::Wait(failure.text),
            Event::Polled if context.awaiting => Next::Wait("reading".to_owned()),
            Event::Started | Event::Polled => match self.request(context.seen) {
                Some(request) => Next::Ask(request, "reading".to_owned()),
                None if is_late => {
                    Next::LeftOut("not checked: it has no address of its own here".to_owned())
                }
                None => Next::Wait("waiting for its address".to_owned()),
            },
        }
    }

    fn writes(&self) -> bool {
        false
    }
}
