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

/// `dead` is the id of a member without a hash that the plan is to remove.
pub fn judge(copies: &[Copy], dead: Option<u64>) -> Judgement {
    let names = |is_meant: &dyn Fn(&Copy) -> bool| -> Vec<String> {
        copies.iter().filter(|copy| is_meant(copy)).map(|copy| copy.name.clone()).collect()
    };
    let is_common = |copy: &Copy| 2 * names(&|other| other.hash == copy.hash).len() > copies.len();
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
    fn decision(members: &str) -> String {
        let copy = |(at, letter): (usize, char)| Copy {
            name: format!("n{}", at + 1),
            hash: letter.to_ascii_lowercase().into(),
            leads: at == 0,
            is_leaving: letter.is_uppercase(),
        };
        match judge(&Vec::from_iter(members.chars().enumerate().map(copy)), Some(0xdead)) {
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
