//! What a change of users and roles does: the state after it, who gains or loses what, and the
//! changes that undo it. Pure.

use super::rights::{Access, is_root, ranges};
use crate::commands::dialog::Question;
use crate::messages::access::{AuthChange, AuthFacts, Permission};
use client::key_range::{KeyRange, subtract};
use operations::cluster::quorum::Severity;
use text::order::Order as _;

/// Users whose gain or loss is named.
const USERS_NAMED: usize = 5;
/// Ranges that are named for each.
const RANGES_NAMED: usize = 3;

/// Makes a change as etcd does, if it does not refuse it.
pub fn apply(facts: &mut AuthFacts, change: &AuthChange) {
    match change {
        AuthChange::AddUser { user, .. } => {
            facts.users.entry(user.clone()).or_default();
        }
        AuthChange::DeleteUser(user) => {
            facts.users.remove(user);
        }
        AuthChange::SetPassword { .. } => {}
        AuthChange::GrantRole { user, role } => {
            if let Some(roles) = facts.users.get_mut(user).filter(|roles| !roles.contains(role)) {
                roles.push(role.clone());
                roles.order();
            }
        }
        AuthChange::RevokeRole { user, role } => {
            facts.users.get_mut(user).into_iter().for_each(|roles| roles.retain(|it| it != role));
        }
        AuthChange::AddRole(role) => {
            facts.roles.entry(role.clone()).or_default();
        }
        AuthChange::DeleteRole(role) => {
            facts.roles.remove(role);
            facts.users.values_mut().for_each(|roles| roles.retain(|it| it != role));
        }
        AuthChange::GrantPermission { role, permission } => {
            let Some(permissions) = facts.roles.get_mut(role) else { return };
            permissions.retain(|it| !it.is_same_range(permission));
            permissions.push(permission.clone());
            permissions.order_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
        }
        AuthChange::RevokePermission { role, permission } => {
            let permissions = facts.roles.get_mut(role).into_iter();
            permissions.for_each(|all| all.retain(|it| !it.is_same_range(permission)));
        }
    }
}

/// The changes that undo one; `None` if nothing can, because a password is lost.
fn inverse(facts: &AuthFacts, change: &AuthChange) -> Option<Vec<AuthChange>> {
    let grant = |role: &String, permission: &Permission| AuthChange::GrantPermission {
        role: role.clone(),
        permission: permission.clone(),
    };
    Some(match change {
        AuthChange::DeleteUser(_) | AuthChange::SetPassword { .. } => return None,
        AuthChange::AddUser { user, .. } => vec![AuthChange::DeleteUser(user.clone())],
        AuthChange::GrantRole { user, role } => {
            vec![AuthChange::RevokeRole { user: user.clone(), role: role.clone() }]
        }
        AuthChange::RevokeRole { user, role } => {
            vec![AuthChange::GrantRole { user: user.clone(), role: role.clone() }]
        }
        AuthChange::AddRole(role) => vec![AuthChange::DeleteRole(role.clone())],
        AuthChange::DeleteRole(role) => {
            let permissions = facts.roles.get(role).into_iter().flatten();
            let users = facts.users.iter().filter(|(_, roles)| roles.contains(role));
            let mut changes = vec![AuthChange::AddRole(role.clone())];
            changes.extend(permissions.map(|permission| grant(role, permission)));
            changes.extend(
                users.map(|(user, _)| AuthChange::GrantRole {
                    user: user.clone(),
                    role: role.clone(),
                }),
            );
            changes
        }
        AuthChange::GrantPermission { role, permission } => {
            vec![match facts.permission(role, permission) {
                Some(before) => grant(role, before),
                None => AuthChange::RevokePermission {
                    role: role.clone(),
                    permission: permission.clone(),
                },
            }]
        }
        AuthChange::RevokePermission { role, permission } => {
            vec![grant(role, facts.permission(role, permission)?)]
        }
    })
}

/// The changes that undo several, the last first.
pub fn undo(facts: &AuthFacts, changes: &[AuthChange]) -> Option<Vec<AuthChange>> {
    let mut facts = facts.clone();
    let mut undo = Vec::new();
    for change in changes {
        undo = [inverse(&facts, change)?, undo].concat();
        apply(&mut facts, change);
    }
    Some(undo)
}

/// `read and write /app/*, read /shared/*`; `None` if there are no keys.
fn described(reads: &[KeyRange], writes: &[KeyRange]) -> Option<String> {
    let both = subtract(reads, &subtract(reads, writes));
    let parts = [
        ("read and write", both.clone()),
        ("read", subtract(reads, &both)),
        ("write", subtract(writes, &both)),
    ];
    let named = |(verb, ranges): &(&str, Vec<KeyRange>)| {
        let mut names: Vec<String> =
            ranges.iter().take(RANGES_NAMED).map(ToString::to_string).collect();
        if ranges.len() > RANGES_NAMED {
            names.push(format!("{} more", text::count(ranges.len() - RANGES_NAMED, "range")));
        }
        (!names.is_empty()).then(|| format!("{verb} {}", names.join(", ")))
    };
    let parts: Vec<String> = parts.iter().filter_map(named).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// What one user gains and loses, as sentences.
fn difference(before: &AuthFacts, after: &AuthFacts, user: &str) -> (Vec<String>, bool) {
    match (is_root(before, user), is_root(after, user)) {
        (false, true) => {
            let text = format!("{user} can then do everything, also change users and members.");
            return (vec![text], false);
        }
        (true, false) => {
            let reads = ranges(after, user, Access::Read);
            let rest = described(&reads, &ranges(after, user, Access::Write));
            let rest = rest.map_or("do nothing".to_owned(), |rest| format!("only {rest}"));
            return (vec![format!("{user} could do everything, and can then {rest}.")], true);
        }
        _ => {}
    }
    let change = |from: &AuthFacts, to: &AuthFacts| {
        let more = |access| subtract(&ranges(to, user, access), &ranges(from, user, access));
        described(&more(Access::Read), &more(Access::Write))
    };
    let gained = change(before, after).map(|what| format!("{user} can then {what}."));
    let lost = change(after, before).map(|what| format!("{user} can no longer {what}."));
    let loses = lost.is_some();
    (gained.into_iter().chain(lost).collect(), loses)
}

/// What to know about a change beside who gains or loses access.
fn remark(change: &AuthChange, facts: &AuthFacts) -> Option<String> {
    Some(match change {
        AuthChange::AddUser { user, password: Some(_) } => {
            format!("{user} can log in, and may do nothing until it has a role.")
        }
        AuthChange::AddUser { user, password: None } => {
            format!("{user} can log in with a client certificate of this name only.")
        }
        AuthChange::DeleteUser(_) => "This cannot be undone: the password is lost.".to_owned(),
        AuthChange::SetPassword { user, .. } => {
            format!("Clients that log in as {user} need the new password from then on.")
        }
        AuthChange::AddRole(role) => {
            format!("It permits nothing yet: press p to let {role} read or write keys.")
        }
        AuthChange::GrantRole { role, .. } if facts.roles.get(role).is_some_and(Vec::is_empty) => {
            format!("The role {role} permits nothing yet.")
        }
        _ => return None,
    })
}

/// The question whether to make changes: who gains or loses what.
pub fn question(facts: &AuthFacts, title: &str, changes: &[AuthChange]) -> Question {
    let mut after = facts.clone();
    let mut lines: Vec<String> = Vec::new();
    for change in changes {
        lines.extend(remark(change, &after));
        apply(&mut after, change);
    }
    if facts.identity.enabled == Some(false) {
        lines.push("Authentication is off: this applies once it is enabled.".to_owned());
    }
    let users =
        facts.users.keys().chain(after.users.keys().filter(|it| !facts.users.contains_key(*it)));
    let mut differences: Vec<(Vec<String>, bool, bool)> = Vec::new();
    for user in users {
        let (texts, loses) = difference(facts, &after, user);
        if !texts.is_empty() {
            differences.push((texts, loses, facts.identity.user.as_ref() == Some(user)));
        }
    }
    let loses = differences.iter().any(|(_, loses, _)| *loses);
    let is_own = differences.iter().any(|(_, loses, is_own)| *loses && *is_own);
    let more = differences.len().saturating_sub(USERS_NAMED);
    if differences.is_empty() {
        lines.push("Nobody gains or loses access to keys.".to_owned());
    }
    lines.extend(differences.into_iter().take(USERS_NAMED).flat_map(|(texts, ..)| texts));
    if more > 0 {
        let more = text::count(more, "other user");
        lines.push(format!("Access changes for {more} as well."));
    }
    if is_own {
        lines.push("You are this user: you lose it yourself.".to_owned());
    }
    let severity = match (is_own, loses) {
        (true, _) => Severity::Outage,
        (false, true) => Severity::Narrow,
        (false, false) => Severity::Harmless,
    };
    Question { title: format!("{}?", text::capitalized(title)), lines, severity }
}

#[cfg(test)]
mod tests {
    use super::super::rights::tests::{facts, keys, may_touch};
    use super::*;
    use crate::messages::access::{PermissionKind, Secret};
    use proptest::prelude::*;

    fn change() -> impl Strategy<Value = AuthChange> {
        let user = prop::sample::select(vec!["a".to_owned(), "b".to_owned()]);
        let role = prop::sample::select(vec!["r".to_owned(), "s".to_owned()]);
        let permission = ("[ab]", "[c]?", 0..3usize).prop_map(|(key, end, kind)| Permission {
            kind: PermissionKind::ALL[kind],
            key: key.into(),
            range_end: end.into(),
        });
        (user, role, permission, 0..7).prop_map(|(user, role, permission, kind)| match kind {
            0 => AuthChange::GrantRole { user, role },
            1 => AuthChange::RevokeRole { user, role },
            2 => AuthChange::DeleteRole(role),
            3 => AuthChange::GrantPermission { role, permission },
            4 => AuthChange::RevokePermission { role, permission },
            5 => AuthChange::AddRole("new".to_owned()),
            _ => AuthChange::AddUser { user: "new".to_owned(), password: None },
        })
    }

    /// Whether etcd makes the change, and does not refuse or ignore it.
    fn is_possible(facts: &AuthFacts, change: &AuthChange) -> bool {
        let mut after = facts.clone();
        apply(&mut after, change);
        after != *facts
    }

    proptest! {
        #[test]
        fn what_is_undone_is_as_it_was(facts in facts(), changes in prop::collection::vec(change(), 1..4)) {
            let mut after = facts.clone();
            let mut made = Vec::new();
            for change in changes.into_iter().filter(|it| !matches!(it, AuthChange::DeleteUser(_))) {
                if is_possible(&after, &change) {
                    apply(&mut after, &change);
                    made.push(change);
                }
            }
            let undo = undo(&facts, &made).expect("no password is lost");
            undo.iter().for_each(|change| apply(&mut after, change));
            prop_assert_eq!(after, facts);
        }

        #[test]
        fn a_loss_is_said_exactly_if_a_key_is_lost(facts in facts(), change in change()) {
            let mut after = facts.clone();
            apply(&mut after, &change);
            let mut loses = false;
            for (key, access) in
                keys().iter().flat_map(|key| [(key, Access::Read), (key, Access::Write)])
            {
                loses |= may_touch(&facts, "a", access, key) && !may_touch(&after, "a", access, key);
            }
            prop_assert_eq!(difference(&facts, &after, "a").1, loses);
        }
    }

    #[test]
    fn the_question_says_who_gains_and_who_loses_what() {
        let permission = Permission::new(
            PermissionKind::ReadWrite,
            &KeyRange::parse("/app/*").expect("a range"),
        );
        let facts = AuthFacts {
            users: [
                ("alice".to_owned(), vec!["app".to_owned()]),
                ("ci".to_owned(), Vec::new()),
                ("root".to_owned(), vec!["root".to_owned()]),
            ]
            .into(),
            roles: [("app".to_owned(), vec![permission])].into(),
            ..AuthFacts::default()
        };
        let lines = |change: AuthChange| question(&facts, "x", &[change]).lines.join(" ");
        let grant = |role: &str| AuthChange::GrantRole { user: "ci".into(), role: role.into() };
        assert_eq!(lines(grant("app")), "ci can then read and write /app/*.");
        assert!(lines(grant("root")).contains("ci can then do everything"));
        let text = lines(AuthChange::DeleteRole("app".into()));
        assert_eq!(text, "alice can no longer read and write /app/*.");
        let password = Secret("pa55".into());
        let text = lines(AuthChange::SetPassword { user: "ci".into(), password });
        assert!(text.contains("Nobody gains or loses") && !text.contains("pa55"), "{text}");
    }
}
