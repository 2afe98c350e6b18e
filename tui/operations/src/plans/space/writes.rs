//! The end of the plan: clear the alarms, and check that writes work again.

use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::Situation;
use crate::plans::step::{Check, Context, Event, Next, Step, StepId};
use client::members::{Alarm, MemberStatus};
use health::rules::QUOTA_HIGH;
use std::collections::VecDeque;

/// How long a cluster that gives no clear answer is asked.
const ANSWER_WITHIN_MS: u64 = 30_000;

pub fn is_nospace(alarm: &Alarm) -> bool {
    alarm.kind == "NOSPACE"
}

/// Clears the NOSPACE alarms of all members.
#[derive(Debug)]
pub struct Disarm;

impl Disarm {
    fn list() -> Next {
        Next::Ask(Maintenance::Alarms, "reads the alarms".to_owned())
    }
}

impl Step for Disarm {
    fn id(&self) -> StepId {
        StepId::Disarm
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "clear the NOSPACE alarm".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let full =
            |status: &&MemberStatus| status.quota.is_some_and(|quota| status.db_size >= quota);
        if let Some(status) = seen.cluster.answers().find(full) {
            let name = seen.cluster.member_name(status.member_id);
            return Check::Blocked(format!(
                "{name} must get below its quota first, or it raises the alarm again"
            ));
        }
        let text = "the cluster accepts writes again";
        Check::Ready(Consequence::new(Severity::Harmless, text))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        let alarm = Alarm { member: 0, kind: "NOSPACE".to_owned() };
        vec![Maintenance::Disarm(alarm).etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            Event::Started | Event::Answered(Ok(Answer::Done)) => Self::list(),
            Event::Answered(Ok(Answer::Alarms(alarms))) => {
                match alarms.into_iter().find(is_nospace) {
                    Some(alarm) => {
                        let name = context.seen.cluster.member_name(alarm.member);
                        let request = Maintenance::Disarm(alarm);
                        Next::Ask(request, format!("clears the alarm of {name}"))
                    }
                    None => Next::Done("no member has it any more".to_owned()),
                }
            }
            Event::Answered(Err(failure)) if !failure.kind.is_temporary() => {
                Next::Failed(failure.text)
            }
            Event::Answered(Err(failure)) => Next::Wait(failure.text),
            Event::Answered(Ok(_)) => Next::Failed("the response cannot be read".to_owned()),
            Event::Polled if context.awaiting => Next::Wait("waiting for a response".to_owned()),
            Event::Polled if context.running_ms > ANSWER_WITHIN_MS => {
                Next::Failed("the cluster does not respond".to_owned())
            }
            Event::Polled => Self::list(),
        }
    }
}

/// Has every member accept a write that changes nothing.
#[derive(Debug, Default)]
pub struct TestWrites {
    /// Members still to be asked, with their endpoints.
    left: VecDeque<(String, String)>,
    accepted: Vec<String>,
}

impl TestWrites {
    fn ask(&mut self) -> Next {
        let Some((name, endpoint)) = self.left.front().cloned() else {
            return match &self.accepted[..] {
                [] => Next::Failed("no voter responds, so no write was tried".to_owned()),
                [name] => Next::Done(format!("{name} accepts writes")),
                names => Next::Done(format!("{} accept writes", names.join(", "))),
            };
        };
        let request = Maintenance::TestWrite { endpoint };
        Next::Ask(request, format!("querying {name}"))
    }
}

impl Step for TestWrites {
    fn id(&self) -> StepId {
        StepId::TestWrites
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "check that writes work".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match seen.cluster.answers().next() {
            Some(_) => {
                let text = "sends a test write that changes no key";
                Check::Ready(Consequence::new(Severity::Harmless, text))
            }
            None => Check::Blocked("no member responds".to_owned()),
        }
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        // Every command that shows it would write.
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            Event::Started => {
                let rows = context.seen.cluster.rows().into_iter();
                let members = rows.filter(|row| row.voter && row.healthy());
                self.left = members.filter_map(|row| Some((row.name, row.endpoint?))).collect();
                self.accepted.clear();
                self.ask()
            }
            Event::Answered(Ok(_)) => {
                self.accepted.extend(self.left.pop_front().map(|(name, _)| name));
                self.ask()
            }
            Event::Answered(Err(failure)) => {
                let name = self.left.front().map_or("", |(name, _)| name.as_str());
                Next::Failed(format!("{name} refuses: {}", failure.text))
            }
            Event::Polled => Next::Wait("waiting for a response".to_owned()),
        }
    }
}

/// Checks that the plan has made room, so that the cluster is not full again soon.
#[derive(Debug)]
pub struct HasRoom;

impl Step for HasRoom {
    fn id(&self) -> StepId {
        StepId::HasRoom
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "check that there is free space".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        let text = format!("every member must use less than {QUOTA_HIGH} % of its quota");
        Check::Ready(Consequence::new(Severity::Harmless, text))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        vec!["etcdctl endpoint status --cluster -w table".to_owned()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let cluster = context.seen.cluster;
        let fullest =
            cluster.answers().filter_map(|it| Some((it.quota_percent()?, it.member_id))).max();
        match (event, fullest) {
            (Event::Started, _) => Next::Wait("querying the members".to_owned()),
            (_, None) => Next::Failed("no member responds".to_owned()),
            (_, Some((percent, member))) if percent >= QUOTA_HIGH => Next::Failed(format!(
                "{} still uses {percent} % of its quota: keep less history, delete keys, or raise --quota-backend-bytes",
                cluster.member_name(member)
            )),
            (_, Some((percent, _))) => {
                Next::Done(format!("at most {percent} % of the quota is used"))
            }
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_work_only_if_a_member_has_accepted_one() {
        let end = |accepted| TestWrites { accepted, ..TestWrites::default() }.ask();
        assert!(matches!(end(vec![]), Next::Failed(_)));
        assert_eq!(end(vec!["n1".to_owned()]), Next::Done("n1 accepts writes".to_owned()));
    }
}
