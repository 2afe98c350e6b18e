//! Who may read and write which keys, by etcd's rules. Pure.
//!
//! A user may do something with a range of keys if the permissions of its roles together cover all of
//! it. The role `root` permits everything.

use crate::messages::access::{AuthFacts, Permission, ROOT};
use client::key_range::{KeyRange, merge, subtract};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// From which a right follows: a permission of a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    pub role: String,
    /// `None` for the role `root`.
    pub range: Option<KeyRange>,
}

/// What a user may do with a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All of it. Each reason is enough, unless it takes them all `together`.
    All {
        reasons: Vec<Reason>,
        together: bool,
    },
    /// Only these keys of it. etcd refuses a request for the whole range.
    Part(Vec<KeyRange>),
    Nothing,
}

/// Whether a permission is for this kind of access.
pub fn permits(permission: &Permission, access: Access) -> bool {
    match access {
        Access::Read => permission.kind.reads(),
        Access::Write => permission.kind.writes(),
    }
}

pub fn is_root(facts: &AuthFacts, user: &str) -> bool {
    facts.users.get(user).is_some_and(|roles| roles.iter().any(|role| role == ROOT))
}

/// The permissions of all roles of a user, with their ranges.
fn granted(facts: &AuthFacts, user: &str, access: Access) -> Vec<(String, KeyRange)> {
    let roles = facts.users.get(user).into_iter().flatten();
    let permissions = roles.flat_map(|role| {
        let permissions = facts.roles.get(role).into_iter().flatten();
        permissions.filter(|it| permits(it, access)).map(|it| (role.clone(), it.range()))
    });
    permissions.filter(|(_, range)| !range.is_empty()).collect()
}

/// All keys that a user may read or write, in as few ranges as possible.
pub fn ranges(facts: &AuthFacts, user: &str, access: Access) -> Vec<KeyRange> {
    match is_root(facts, user) {
        true => vec![KeyRange::all()],
        false => merge(granted(facts, user, access).into_iter().map(|(_, range)| range).collect()),
    }
}

/// Whether a user may read or write a range of keys, and why.
pub fn may(facts: &AuthFacts, user: &str, access: Access, range: &KeyRange) -> Verdict {
    if is_root(facts, user) {
        let reasons = vec![Reason { role: ROOT.to_owned(), range: None }];
        return Verdict::All { reasons, together: false };
    }
    let asked = subtract(std::slice::from_ref(range), &[]);
    let without = |range: &KeyRange| subtract(&asked, std::slice::from_ref(range));
    let reason = |(role, range): (String, KeyRange)| Reason { role, range: Some(range) };
    let granted = granted(facts, user, access);
    let enough: Vec<_> = granted.iter().filter(|(_, it)| without(it).is_empty()).cloned().collect();
    if !enough.is_empty() {
        let reasons = enough.into_iter().map(reason).collect();
        return Verdict::All { reasons, together: false };
    }
    let some: Vec<_> = granted.into_iter().filter(|(_, it)| without(it) != asked).collect();
    let missing = subtract(&asked, &merge(some.iter().map(|(_, range)| range.clone()).collect()));
    if missing.is_empty() {
        return Verdict::All { reasons: some.into_iter().map(reason).collect(), together: true };
    }
    match subtract(&asked, &missing) {
        part if part.is_empty() => Verdict::Nothing,
        part => Verdict::Part(part),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::messages::access::PermissionKind;
    use proptest::prelude::*;

    /// Users a and b with some of the roles root, r and s, which have random permissions.
    pub fn facts() -> impl Strategy<Value = AuthFacts> {
        let permission = ("[ab]{1,2}", "([abc]{1,2}|\0)?", 0..3usize)
            .prop_map(|(key, end, kind)| Permission {
                kind: PermissionKind::ALL[kind],
                key: key.into(),
                range_end: end.into(),
            })
            // etcd grants no others.
            .prop_filter("an empty range", |it| !it.range().is_empty());
        let permissions = prop::collection::vec(permission, 0..4).prop_map(|mut all| {
            let mut seen: Vec<Permission> = Vec::new();
            all.retain(|it| {
                let is_new = !seen.iter().any(|other| other.is_same_range(it));
                seen.push(it.clone());
                is_new
            });
            all.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
            all
        });
        let roles = || prop::sample::subsequence(vec!["r", "root", "s"], 0..3);
        (permissions.clone(), permissions, roles(), roles()).prop_map(|(r, s, a, b)| {
            let names = |roles: Vec<&str>| roles.into_iter().map(str::to_owned).collect();
            AuthFacts {
                users: [("a".to_owned(), names(a)), ("b".to_owned(), names(b))].into(),
                roles: [("r".to_owned(), r), ("s".to_owned(), s)].into(),
                is_complete: true,
                ..AuthFacts::default()
            }
        })
    }

    /// All keys of up to three letters, which have one in every gap between two ranges.
    pub fn keys() -> Vec<Vec<u8>> {
        let letters = [0, b'a', b'b', b'c', b'd'];
        let mut keys: Vec<Vec<u8>> = letters.iter().map(|letter| vec![*letter]).collect();
        for length in 1..3 {
            let longest: Vec<_> = keys.iter().filter(|key| key.len() == length).cloned().collect();
            let longer = |key: &Vec<u8>| letters.map(|letter| [&key[..], &[letter]].concat());
            keys.extend(longest.iter().flat_map(longer));
        }
        keys
    }

    fn is_in(key: &[u8], start: &[u8], end: &[u8]) -> bool {
        match end {
            [] => key == start,
            [0] => key >= start,
            _ => key >= start && key < end,
        }
    }

    /// The definition, for one key.
    pub fn may_touch(facts: &AuthFacts, user: &str, access: Access, key: &[u8]) -> bool {
        facts.users[user].iter().any(|role| {
            let has_it =
                |it: &Permission| permits(it, access) && is_in(key, &it.key, &it.range_end);
            role == ROOT || facts.roles[role].iter().any(has_it)
        })
    }

    proptest! {
        #[test]
        fn the_verdict_agrees_with_a_look_at_every_key(
            facts in facts(),
            (start, end) in ("[ab]{1,2}", "([abc]{1,2}|\0)?"),
            writes in any::<bool>(),
        ) {
            let access = if writes { Access::Write } else { Access::Read };
            let range = KeyRange::of_permission(start.as_bytes(), end.as_bytes());
            prop_assume!(!range.is_empty());
            let mut keys = keys();
            keys.retain(|key| is_in(key, start.as_bytes(), end.as_bytes()));
            let permitted: Vec<_> =
                keys.iter().filter(|key| may_touch(&facts, "a", access, key)).collect();
            match may(&facts, "a", access, &range) {
                Verdict::All { reasons, .. } => {
                    prop_assert_eq!(permitted.len(), keys.len());
                    prop_assert!(!reasons.is_empty());
                }
                Verdict::Part(parts) => {
                    prop_assert!(permitted.len() < keys.len());
                    for key in &keys {
                        let is_part = parts.iter().any(|it| is_in(key, &it.start, &it.end));
                        prop_assert_eq!(is_part, permitted.contains(&key), "{:?}", key);
                    }
                }
                Verdict::Nothing => prop_assert!(permitted.is_empty()),
            }
            let all = ranges(&facts, "a", access);
            for key in &keys {
                let is_listed = all.iter().any(|it| is_in(key, &it.start, &it.end));
                prop_assert_eq!(is_listed, permitted.contains(&key), "{:?}", key);
            }
        }
    }

    #[test]
    fn each_reason_that_is_enough_is_named() {
        let permission =
            |kind, range: &str| Permission::new(kind, &KeyRange::parse(range).expect("a range"));
        let read = PermissionKind::Read;
        let roles = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let facts = AuthFacts {
            users: [("alice".to_owned(), roles(&["app", "ops"]))].into(),
            roles: [
                ("app".to_owned(), vec![permission(read, "/app/*"), permission(read, "a to c")]),
                ("ops".to_owned(), vec![permission(read, "/*"), permission(read, "c to e")]),
            ]
            .into(),
            ..AuthFacts::default()
        };
        let verdict = |access, range: &str| {
            may(&facts, "alice", access, &KeyRange::parse(range).expect("a range"))
        };
        let named = |verdict: Verdict| match verdict {
            Verdict::All { reasons, together } => {
                (reasons.into_iter().map(|reason| reason.role).collect::<Vec<_>>(), together)
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(named(verdict(Access::Read, "/app/x")), (roles(&["app", "ops"]), false));
        assert_eq!(named(verdict(Access::Read, "b to d")), (roles(&["app", "ops"]), true));
        assert_eq!(verdict(Access::Write, "/app/x"), Verdict::Nothing);
        assert!(matches!(verdict(Access::Read, "d to z"), Verdict::Part(_)));
    }
}
