//! The answers to "who can read or write this key?" and "what may this user do?", with their reasons.

use super::rights::{Access, Reason, Verdict, is_root, may};
use crate::messages::access::{AuthFacts, PermissionKind, ROOT};
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use client::key_range::KeyRange;
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// Reasons that are named for one user.
const REASONS_NAMED: usize = 2;
/// Columns for the first part of a line.
const NAME_MOST: usize = 32;

pub struct Answer {
    pub title: String,
    pub lines: Vec<Vec<Piece>>,
}

/// A line of an answer: a user or a range of keys, what is permitted, and why.
struct Line {
    name: String,
    tone: Tone,
    verb: &'static str,
    reason: String,
}

/// Puts the parts below each other.
fn table(lines: Vec<Line>) -> Vec<Vec<Piece>> {
    let widest = |part: fn(&Line) -> &str, most: usize| {
        lines.iter().map(|line| part(line).width().min(most)).max().unwrap_or(0)
    };
    let (name, verb) = (widest(|line| &line.name, NAME_MOST), widest(|line| line.verb, NAME_MOST));
    let padded = |text: &str, width: usize| {
        let text = text::fit(text, width);
        let blank = " ".repeat(width.saturating_sub(text.width()) + 2);
        text + &blank
    };
    let pieces = |line: &Line| {
        vec![
            (Tone::Text, padded(&line.name, name)),
            (line.tone, padded(line.verb, verb)),
            (Tone::Dim, line.reason.clone()),
        ]
    };
    lines.iter().map(pieces).collect()
}

fn sentence(tone: Tone, text: impl Into<String>) -> Vec<Piece> {
    vec![(tone, text.into())]
}

fn reason(reason: &Reason) -> String {
    match &reason.range {
        Some(range) => format!("role {}: {range}", reason.role),
        None => format!("role {}: everything", reason.role),
    }
}

fn reasons(verdict: &Verdict) -> String {
    let (reasons, together) = match verdict {
        Verdict::All { reasons, together } => (reasons, *together),
        Verdict::Part(ranges) => {
            let names: Vec<String> = ranges.iter().map(ToString::to_string).collect();
            return format!("only {}", names.join(", "));
        }
        Verdict::Nothing => return String::new(),
    };
    let named = if together { reasons.len() } else { REASONS_NAMED };
    let mut names: Vec<String> = reasons.iter().take(named).map(reason).collect();
    if reasons.len() > named {
        names.push(format!("{} more", reasons.len() - named));
    }
    names.join(if together { " and " } else { "; also " })
}

/// What a user may do with a range: one line, or two if reading and writing differ.
fn of_user(facts: &AuthFacts, user: &str, range: &KeyRange) -> Vec<Line> {
    let line = |verb, verdict: &Verdict| Line {
        name: user.to_owned(),
        tone: if matches!(verdict, Verdict::All { .. }) { Tone::Good } else { Tone::Warn },
        verb,
        reason: reasons(verdict),
    };
    let read = may(facts, user, Access::Read, range);
    let write = may(facts, user, Access::Write, range);
    match (&read, &write) {
        (Verdict::Nothing, Verdict::Nothing) => Vec::new(),
        (read, write) if read == write => vec![line("read and write", read)],
        (read, Verdict::Nothing) => vec![line("read", read)],
        (Verdict::Nothing, write) => vec![line("write", write)],
        (read, write) => vec![line("read", read), line("write", write)],
    }
}

/// What is true of every answer, because authentication is off or not all users are known.
fn caveats(facts: &AuthFacts) -> Vec<Vec<Piece>> {
    if facts.identity.enabled != Some(false) {
        return Vec::new();
    }
    let text = "Authentication is off, so all have access. With it on:";
    vec![sentence(Tone::Warn, text)]
}

/// Who can read or write a range of keys.
fn who(facts: &AuthFacts, range: &KeyRange) -> Vec<Vec<Piece>> {
    let mut users: Vec<&String> = facts.users.keys().collect();
    users.order_by_key(|user| !is_root(facts, user));
    let found = table(users.into_iter().flat_map(|user| of_user(facts, user, range)).collect());
    let mut lines = caveats(facts);
    let nobody = found.is_empty();
    lines.extend(found);
    lines.push(match (facts.is_complete, nobody) {
        (true, true) => sentence(Tone::Text, "nobody"),
        (true, false) => sentence(Tone::Dim, "nobody else"),
        (false, true) => sentence(Tone::Text, "not you; only root may see what others may do"),
        (false, false) => sentence(Tone::Dim, "only root may see what others may do"),
    });
    lines
}

/// What a user may do, by role.
fn what(facts: &AuthFacts, user: &str) -> Vec<Vec<Piece>> {
    let mut lines = caveats(facts);
    let roles = facts.users.get(user).map(Vec::as_slice).unwrap_or_default();
    if is_root(facts, user) {
        let everything = Line {
            name: "all keys".to_owned(),
            tone: Tone::Good,
            verb: "read and write",
            reason: format!("role {ROOT}, which may also change users and members"),
        };
        lines.extend(table(vec![everything]));
        return lines;
    }
    let permitted = table(roles.iter().flat_map(|role| of_role(facts, role)).collect());
    if permitted.is_empty() {
        lines.push(sentence(
            Tone::Text,
            match roles {
                [] => "nothing: no role is granted to this user".to_owned(),
                roles => format!("nothing: no permission is granted to {}", roles.join(", ")),
            },
        ));
    }
    lines.extend(permitted);
    lines
}

/// The permissions of a role.
fn of_role(facts: &AuthFacts, role: &str) -> Vec<Line> {
    let permissions = facts.roles.get(role).into_iter().flatten();
    let line = |permission: &crate::messages::access::Permission| Line {
        name: permission.range().to_string(),
        tone: Tone::Good,
        verb: match permission.kind {
            PermissionKind::Read => "read",
            PermissionKind::Write => "write",
            PermissionKind::ReadWrite => "read and write",
        },
        reason: format!("role {role}"),
    };
    permissions.map(line).collect()
}

/// What the user under the cursor may do.
pub fn about_user(facts: &AuthFacts, user: &str) -> Answer {
    Answer { title: format!("What {user} may do"), lines: what(facts, user) }
}

/// Who may use the keys under the cursor.
pub fn about_keys(facts: &AuthFacts, range: &KeyRange) -> Answer {
    Answer { title: format!("Who can read or write {range}"), lines: who(facts, range) }
}

/// The answer to what was typed: a key, a range of keys, or the name of a user.
pub fn about(facts: &AuthFacts, question: &str) -> Answer {
    let name = question.trim();
    let range = KeyRange::parse(question);
    if !facts.users.contains_key(name) {
        return match range {
            Ok(range) => about_keys(facts, &range),
            Err(problem) => Answer {
                title: "Who can read or write a key".to_owned(),
                lines: vec![sentence(Tone::Dim, problem)],
            },
        };
    }
    let mut answer = about_user(facts, name);
    // A key may have the name of a user.
    if let Ok(range) = range {
        answer.lines.push(Vec::new());
        answer.lines.push(sentence(Tone::Title, format!("Who can read or write the key {range}")));
        answer.lines.extend(who(facts, &range));
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::screens::access::tests::team;

    fn text(answer: &Answer) -> Vec<String> {
        let line = |pieces: &Vec<Piece>| {
            let text: String = pieces.iter().map(|(_, text)| text.as_str()).collect();
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        answer.lines.iter().map(line).collect()
    }

    #[test]
    fn who_can_read_a_key_is_answered_with_role_and_range() {
        let answer = about(&team(true), "/app/config/limits");
        assert_eq!(answer.title, "Who can read or write /app/config/limits");
        assert_eq!(
            text(&answer),
            [
                "root read and write role root: everything",
                "alice read and write role app: /app/*",
                "ci read role deploy: /app/config/*",
                "nobody else",
            ]
        );
        let partly = text(&about(&team(true), "/app/*"));
        assert!(partly.contains(&"ci read only /app/config/*".to_owned()), "{partly:?}");
    }

    #[test]
    fn what_a_user_may_do_is_answered_by_its_name() {
        let answer = text(&about(&team(true), "ci"));
        assert_eq!(answer[0], "/app/config/* read role deploy");
        assert!(answer.contains(&"Who can read or write the key ci".to_owned()), "{answer:?}");
        let off = text(&about_user(&team(false), "bob"));
        assert!(off[0].contains("Authentication is off"), "{off:?}");
        assert!(off[1].starts_with("nothing: no role"), "{off:?}");
    }
}
