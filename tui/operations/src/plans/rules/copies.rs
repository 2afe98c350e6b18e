//! The rule for copying a member's data. A new member gets the database of the leader, and etcd's own
//! corruption checks are off by default.
//!
//! Invariant: data that differs from that of most voters is never copied, and no intact copy is removed
//! while such data stays. The last copy of a key is given up only with consent.

use health::sides::{Side, complete, describe};

use super::{Judgement, Objection, Rule};
use crate::cluster::risk::{Risk, RiskKind};

/// A serving voter, as it was when the hashes were compared.
#[derive(Clone, Debug)]
pub struct Copy {
    pub name: String,
    /// Equal for equal data.
    pub hash: u32,
    pub leads: bool,
    /// Whether this plan removes it, or has removed it.
    pub is_leaving: bool,
}

/// A removal of members whose keys no remaining member is proven to have.
pub fn discard(sides: &[Side], leaving: &[String]) -> Vec<Risk> {
    let is_lost = |side: &&Side| {
        side.members.iter().chain(&side.contained_in).all(|name| leaving.contains(name))
    };
    let risk = |side: &Side| Risk {
        kind: RiskKind::GivesUpDataOf(side.members.clone()),
        text: format!(
            "this gives up the data of {}, which may have the only copy of its keys: {}",
            text::listed(&side.members),
            describe(sides)
        ),
    };
    sides.iter().filter(is_lost).map(risk).collect()
}

/// The same for a member that does not serve.
pub fn discard_unread(name: &str) -> Risk {
    let text = format!(
        "the data of {name} is not an earlier state of this cluster, so it may have the only copy of its keys: `check` shows both sides"
    );
    Risk { kind: RiskKind::GivesUpDataOf(vec![name.to_owned()]), text }
}

/// A refusal must not advise replacing a minority that may have the right data.
pub fn without_blame(objection: Objection, sides: &[Side]) -> Objection {
    let has_majority = sides.iter().any(|side| side.is_majority_of(sides));
    if !has_majority || complete(sides).is_some_and(|side| side.is_majority_of(sides)) {
        return objection;
    }
    Rule::Preflight.refuses(format!(
        "the members have different data ({}): `check` shows how to keep either",
        describe(sides)
    ))
}

/// Whether most of `copies` have this data.
pub fn is_common(copies: &[Copy], copy: &Copy) -> bool {
    2 * copies.iter().filter(|other| other.hash == copy.hash).count() > copies.len()
}

/// A serving member is removed while another one has the alarm CORRUPT. etcd's periodic check blames the first
/// follower that differs from the leader (`PeriodicCheck` in `corrupt.go`), also if the leader is the wrong one.
pub fn beside_alarm(copies: &[Copy], leaving: &str, blamed: &str) -> Result<(), Objection> {
    let has_majority =
        |name: &str| Some(is_common(copies, copies.iter().find(|copy| copy.name == name)?));
    if has_majority(blamed) == Some(true) && has_majority(leaving) == Some(false) {
        return Ok(());
    }
    Err(Rule::Preflight.refuses(format!(
        "{blamed} has the alarm CORRUPT, and {leaving} has an intact copy of the data: replace {blamed} first"
    )))
}

/// `dead` is the id of a member without a hash that the plan is to remove.
pub fn judge(copies: &[Copy], dead: Option<u64>) -> Judgement {
    let names = |is_meant: &dyn Fn(&Copy) -> bool| -> Vec<String> {
        copies.iter().filter(|copy| is_meant(copy)).map(|copy| copy.name.clone()).collect()
    };
    let is_common = |copy: &Copy| is_common(copies, copy);
    let (common, leaving) = (names(&is_common), names(&|copy| copy.is_leaving));
    let wrong = names(&|copy| !copy.is_leaving && !is_common(copy));
    let Some(first_wrong) = wrong.first() else { return Ok(Vec::new()) };
    if common.is_empty() {
        let finding = format!(
            "the data of {} differs, and no majority shows which is right",
            names(&|_| true).join(" and ")
        );
        if leaving.is_empty() {
            let removal = dead.map(|id| format!("run `etcdctl member remove {id:x}`, "));
            return Err(Rule::Preflight.refuses(format!(
                "{finding}: compare their keys with `etcdctl get --consistency=s`, {}and replace the wrong one first",
                removal.unwrap_or_default()
            )));
        }
        let text =
            format!("{finding}: this assumes that the data of {} is right", wrong.join(" or "));
        return Ok(vec![Risk { kind: RiskKind::KeepsDataOf(wrong), text }]);
    }
    let finding = format!(
        "the data of {} differs from that of {}",
        wrong.join(" and "),
        common.join(" and ")
    );
    if leaving.iter().any(|name| common.contains(name)) {
        return Err(Rule::Preflight.refuses(format!("{finding}: replace {first_wrong} first")));
    }
    if copies.iter().any(|copy| copy.leads && wrong.contains(&copy.name)) {
        return Err(Rule::Preflight.refuses(format!(
            "{finding}, and a new member would copy it from the leader: make {} the leader first, with `etcdctl move-leader`",
            common[0]
        )));
    }
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is the data of a member, in upper case if it leaves. The first one leads.
    fn copies(members: &str) -> Vec<Copy> {
        let copy = |(at, letter): (usize, char)| Copy {
            name: format!("n{}", at + 1),
            hash: letter.to_ascii_lowercase().into(),
            leads: at == 0,
            is_leaving: letter.is_uppercase(),
        };
        members.chars().enumerate().map(copy).collect()
    }

    #[test]
    fn an_alarm_protects_the_others_unless_a_majority_agrees_with_its_member() {
        for (members, is_allowed) in
            [("Baa", true), ("Aab", false), ("Aaa", false), ("Abc", false), ("", false)]
        {
            assert_eq!(beside_alarm(&copies(members), "n1", "n3").is_ok(), is_allowed, "{members}");
        }
    }

    fn decision(members: &str) -> String {
        match judge(&copies(members), Some(0xdead)) {
            Ok(risks) => risks.first().map_or("allowed".into(), |risk| risk.text.clone()),
            Err(objection) => objection.text,
        }
    }

    #[test]
    fn wrong_data_does_not_spread_and_the_wrong_member_can_be_replaced() {
        for (members, expected) in [
            ("aaA", "allowed"),
            ("Baa", "allowed"),
            ("aaab", "allowed"),
            ("aaabB", "allowed"),
            ("baA", "replace n1 first"),
            ("abA", "replace n2 first"),
            ("baaa", "make n2 the leader"),
            ("baaaB", "make n2 the leader"),
            ("ab", "member remove dead"),
            ("aB", "assumes that the data of n1 is right"),
        ] {
            assert!(decision(members).contains(expected), "{members}: {}", decision(members));
        }
    }
}
