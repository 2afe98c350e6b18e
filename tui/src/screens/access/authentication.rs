//! Authentication on and off: what the screen says about it, and the questions before it is changed.

use crate::commands::Command;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::messages::access::{AccessRequest, AuthFacts, ROOT, Secret};
use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;

/// Users that are named.
const NAMED_MOST: usize = 6;

/// The state of authentication, and what that means for this session.
pub fn status(facts: &AuthFacts, read_only: bool) -> Piece {
    let (user, enabled) = (&facts.identity.user, facts.identity.enabled);
    match (enabled, user) {
        (Some(false), _) => {
            let how = if read_only {
                "Connect with --write to enable it"
            } else {
                "Press A to enable it"
            };
            let text = "Authentication is off: everybody may do everything.";
            (Tone::Warn, format!("▲ {text} {how}"))
        }
        (_, None) => {
            let text = "Authentication is on, and this session has no user: press L to log in";
            (Tone::Warn, format!("▲ {text}"))
        }
        (_, Some(user)) if facts.is_complete => {
            (Tone::Good, format!("● Authentication is on. You are {user}, and may do everything"))
        }
        (_, Some(user)) => {
            let text = "Only root may see other users; press L to log in as another one";
            (Tone::Text, format!("● Authentication is on. You are {user}. {text}"))
        }
    }
}

fn names(users: &[&String]) -> String {
    let mut names: Vec<String> =
        users.iter().take(NAMED_MOST).map(|user| text::printable(user)).collect();
    if users.len() > NAMED_MOST {
        names.push(format!("{} more", users.len() - NAMED_MOST));
    }
    names.join(", ")
}

fn confirm(title: &str, lines: Vec<String>, label: &str, request: AccessRequest) -> Confirm {
    let question = Question { title: title.to_owned(), lines, severity: Severity::Outage };
    Confirm::cancel_or(Subject::Fixed(question), label.to_owned(), Command::Access(request))
}

/// The question whether to enable authentication, with the password for root.
pub fn enable(facts: &AuthFacts, password: Secret) -> Confirm {
    let root = match facts.users.contains_key(ROOT) {
        true => "The user root gets the password that you typed, in place of any that it has.",
        false => "The user root is created, with the password that you typed.",
    };
    let others: Vec<&String> = facts.users.keys().filter(|user| *user != ROOT).collect();
    let others = match others.as_slice() {
        [] => "Only root can log in then: press n to add users for your applications.".to_owned(),
        others => format!("These can log in as well: {}.", names(others)),
    };
    let lines = vec![
        format!("{root} It has the role root, which permits everything."),
        "This session logs in as root at once, and continues.".to_owned(),
        others,
        "Clients that do not log in are refused from then on.".to_owned(),
    ];
    confirm("Enable authentication?", lines, "Enable", AccessRequest::Enable(password))
}

pub fn disable() -> Confirm {
    let lines = vec![
        "Users, roles and passwords stay, and apply again when it is enabled.".to_owned(),
        "Everybody who reaches the cluster may then read and write all keys, and change users."
            .to_owned(),
    ];
    confirm("Disable authentication?", lines, "Disable", AccessRequest::Disable)
}
