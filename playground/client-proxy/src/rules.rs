//! The faults that hit calls as they arrive, and the error that each gives. Pure.
//!
//! Invariant: a fault hits only calls to which etcd can give that error.

use node::{consensus::handle::ConsensusError, rpc_errors};
use protocol::call::{Call, KeyUse};
use protocol::call_fault::{CallFault, CallRule};
use tonic::Status;

use crate::describe::Need;

pub const RULES_MAX: usize = 100;

/// The rules in force. The oldest that fits a call counts.
#[derive(Debug, Default)]
pub struct Rules(pub Vec<CallRule>);

impl Rules {
    /// Whether a rule refuses a call before it reaches the member.
    pub fn refuse(&mut self, call: &mut Call, need: Need) -> Option<Status> {
        let require_leader = call.require_leader;
        self.hit(call, |fault| can_refuse(fault, need, require_leader))
    }

    /// Whether a rule takes the answer of a call that the member has carried out.
    pub fn lose_answer(&mut self, call: &mut Call) -> Option<Status> {
        let has_written = call.keys.iter().any(KeyUse::is_write);
        let is_about_lease = matches!(call.method.as_str(), "LeaseGrant" | "LeaseRevoke");
        self.hit(call, |fault| fault == CallFault::LoseAnswer && (has_written || is_about_lease))
    }

    fn hit(&mut self, call: &mut Call, is_possible: impl Fn(CallFault) -> bool) -> Option<Status> {
        let at = self.0.iter().position(|rule| is_possible(rule.fault) && selects(rule, call))?;
        let rule = &mut self.0[at];
        call.fault = Some(rule.fault);
        rule.times = rule.times.map(|times| times.saturating_sub(1));
        if rule.times == Some(0) {
            self.0.remove(at);
        }
        call.fault.map(error)
    }
}

fn can_refuse(fault: CallFault, need: Need, require_leader: bool) -> bool {
    match fault {
        CallFault::NoLeader => require_leader || need == Need::Renewal,
        CallFault::LeaderChanged => need == Need::Read,
        CallFault::Timeout => need != Need::Nothing,
        CallFault::TooManyRequests => matches!(need, Need::Write | Need::Removal),
        CallFault::NoSpace => need == Need::Write,
        _ => false,
    }
}

fn selects(rule: &CallRule, call: &Call) -> bool {
    rule.has_member(&call.member)
        && call.is_of(rule.client.as_deref(), rule.method.as_deref(), rule.prefix.as_ref())
}

pub fn error(fault: CallFault) -> Status {
    match fault {
        CallFault::NoLeader => rpc_errors::no_leader(),
        CallFault::NoSpace => rpc_errors::no_space(),
        CallFault::LeaderChanged => rpc_errors::to_status(ConsensusError::LeaderChanged),
        CallFault::TooManyRequests => rpc_errors::to_status(ConsensusError::TooManyRequests),
        _ => rpc_errors::to_status(ConsensusError::Timeout),
    }
}

#[cfg(test)]
mod tests {
    use protocol::call::KeyAction;

    use super::*;
    use crate::describe::used;

    fn put(client: &str, key: &str) -> Call {
        let keys = vec![used(KeyAction::Put, key.as_bytes(), b"")];
        Call { client: client.into(), method: "Put".into(), keys, ..Call::default() }
    }

    #[test]
    fn a_rule_hits_its_calls_as_often_as_it_says() {
        let rule = "no-space --client a --method put --prefix /x/ --times 2";
        let mut rules = Rules(vec![rule.parse().unwrap()]);
        let calls = [("b", "/x/1"), ("a", "/y"), ("a", "/x/1"), ("a", "/x/2"), ("a", "/x/3")];
        let hit =
            calls.map(|(client, key)| rules.refuse(&mut put(client, key), Need::Write).is_some());
        assert_eq!(hit, [false, false, true, true, false]);
    }

    #[test]
    fn a_member_that_answers_alone_gives_no_error_of_the_cluster() {
        let mut rules = Rules(CallFault::ALL.map(CallRule::new).into());
        let mut call = Call::default();
        assert!(rules.refuse(&mut call, Need::Nothing).is_none());
        assert!(rules.lose_answer(&mut call).is_none());
        call.require_leader = true;
        assert_eq!(
            rules.refuse(&mut call, Need::Nothing).unwrap().message(),
            "etcdserver: no leader"
        );
    }
}
