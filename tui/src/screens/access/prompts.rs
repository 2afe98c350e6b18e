//! What the screen asks for in the prompt: questions, names, permissions and passwords.
//!
//! A password that is set is typed twice, because it is not shown.

use super::{AccessScreen, authentication};
use crate::cluster::shared::Shared;
use crate::commands::dialog::Prompt;
use crate::commands::{Command, Outbox};
use crate::messages::access::{AccessRequest, AuthChange, Permission, PermissionKind, Secret};
use client::key_range::KeyRange;
use text::order::Order as _;

/// What the open prompt asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PromptFor {
    #[default]
    Question,
    Filter,
    NewUser,
    NewRole,
    /// For this role.
    Permission(String),
    /// The name of the user to log in as.
    LogIn,
    Password(PasswordFor),
    /// The password again.
    Repeated(PasswordFor, Secret),
}

/// What a password is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordFor {
    LogIn(String),
    NewUser(String),
    User(String),
    /// For root, when authentication is enabled.
    Root,
}

impl PasswordFor {
    fn user(&self) -> &str {
        match self {
            Self::LogIn(user) | Self::NewUser(user) | Self::User(user) => user,
            Self::Root => "root",
        }
    }
}

/// Why a name cannot be used. etcd takes any; these would only be confusing.
fn check_name(name: &str) -> Result<(), String> {
    match name {
        "" => Err("write a name".to_owned()),
        name if name.chars().any(char::is_control) => {
            Err("a name has no control characters".to_owned())
        }
        _ => Ok(()),
    }
}

/// `read /app/*`, `readwrite a to c`
fn permission(text: &str) -> Result<Permission, String> {
    let usage = "write read, write or readwrite, and a key or a prefix such as /app/*";
    let (word, keys) = text.trim().split_once(' ').ok_or(usage)?;
    let kind_of = |word: &str| PermissionKind::ALL.into_iter().find(|kind| kind.as_str() == word);
    let kind = kind_of(word).ok_or(usage)?;
    // The prompt begins with a kind, and users type theirs behind it.
    match keys.split_once(' ') {
        Some((word, rest)) if kind_of(word).is_some() && !rest.starts_with("to ") => {
            permission(keys)
        }
        _ => Ok(Permission::new(kind, &KeyRange::parse(keys)?)),
    }
}

impl AccessScreen {
    pub(super) fn ask(&mut self, out: &mut Outbox, what: PromptFor) {
        self.ask_with(out, what, "");
    }

    /// Opens a prompt that has a text already.
    pub(super) fn ask_with(&mut self, out: &mut Outbox, what: PromptFor, text: &str) {
        let (label, hint) = match &what {
            PromptFor::Question => (
                " who can read or write: ".to_owned(),
                "a key, all keys with a prefix such as /app/*, or the name of a user",
            ),
            PromptFor::Filter => (" filter: ".to_owned(), "a part of a user, role or key"),
            PromptFor::NewUser => (" new user: ".to_owned(), ""),
            PromptFor::NewRole => (" new role: ".to_owned(), ""),
            PromptFor::Permission(role) => (
                format!(" the role {role} may: "),
                "read, write or readwrite, and a key or a prefix: readwrite /app/*",
            ),
            PromptFor::LogIn => (" log in as: ".to_owned(), ""),
            PromptFor::Password(what) => {
                let hint = match what {
                    PasswordFor::LogIn(_) => "",
                    PasswordFor::NewUser(_) => {
                        "empty: no password, the user logs in with a client certificate"
                    }
                    PasswordFor::User(_) => "the new password",
                    PasswordFor::Root => "choose it, or type the one that root has; write it down",
                };
                (format!(" password of {}: ", what.user()), hint)
            }
            PromptFor::Repeated(what, _) => (format!(" {}, again: ", what.user()), ""),
        };
        let is_secret = matches!(what, PromptFor::Password(_) | PromptFor::Repeated(..));
        self.prompt = what;
        let prompt = Prompt::new(label, text);
        out.run(Command::Prompt(Prompt { hint: hint.to_owned(), is_secret, ..prompt }));
    }

    /// Takes what was typed into the prompt. The error keeps it open.
    pub(super) fn entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let name = text.trim().to_owned();
        let facts = self.facts.clone().unwrap_or_default();
        match self.prompt.clone() {
            PromptFor::Question => {
                if !facts.users.contains_key(&name) && !name.is_empty() {
                    KeyRange::parse(text)?;
                }
                self.question = Some(text.to_owned()).filter(|_| !name.is_empty());
            }
            PromptFor::Filter => self.filter(text),
            PromptFor::NewUser => {
                check_name(&name)?;
                if facts.users.contains_key(&name) {
                    return Err(format!("there is a user {name} already"));
                }
                self.ask(out, PromptFor::Password(PasswordFor::NewUser(name)));
            }
            PromptFor::NewRole => {
                check_name(&name)?;
                if facts.roles.contains_key(&name) {
                    return Err(format!("there is a role {name} already"));
                }
                self.propose(shared, out, vec![AuthChange::AddRole(name)]);
            }
            PromptFor::Permission(role) => {
                let permission = permission(text)?;
                self.propose(shared, out, vec![AuthChange::GrantPermission { role, permission }]);
            }
            PromptFor::LogIn => {
                check_name(&name)?;
                self.ask(out, PromptFor::Password(PasswordFor::LogIn(name)));
            }
            // A password may begin or end with a space.
            PromptFor::Password(what) => self.password_entered(shared, out, what, text)?,
            PromptFor::Repeated(what, first) => {
                if first.0 != text {
                    return Err("this does not match: type it again, or esc and start over".into());
                }
                self.with_password(shared, out, what, first);
            }
        }
        Ok(())
    }

    fn password_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        what: PasswordFor,
        text: &str,
    ) -> Result<(), String> {
        let password = Secret(text.to_owned());
        match (what, text) {
            (PasswordFor::NewUser(user), "") => {
                self.propose(shared, out, vec![AuthChange::AddUser { user, password: None }]);
            }
            (_, "") => return Err("type a password".to_owned()),
            (what @ PasswordFor::LogIn(_), _) => self.with_password(shared, out, what, password),
            (what, _) => self.ask(out, PromptFor::Repeated(what, password)),
        }
        Ok(())
    }

    /// Goes on when a password is complete.
    fn with_password(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        what: PasswordFor,
        password: Secret,
    ) {
        let change = match what {
            PasswordFor::Root => {
                let facts = self.facts.clone().unwrap_or_default();
                return out.run(Command::Ask(authentication::enable(&facts, password)));
            }
            PasswordFor::LogIn(user) => {
                return self.request(out, AccessRequest::LogIn { user, password });
            }
            PasswordFor::NewUser(user) => AuthChange::AddUser { user, password: Some(password) },
            PasswordFor::User(user) => AuthChange::SetPassword { user, password },
        };
        self.propose(shared, out, vec![change]);
    }

    /// Names that complete what is typed into the question.
    pub(super) fn complete_question(&self, out: &mut Outbox, typed: &str) {
        let facts = self.facts.clone().unwrap_or_default();
        let ranges = facts.roles.values().flatten().map(|it| it.range().to_string());
        let mut names: Vec<String> = facts.users.keys().cloned().chain(ranges).collect();
        names.retain(|name| name.starts_with(typed));
        names.order();
        names.dedup();
        if let Some(first) = names.first() {
            let path = if names.len() == 1 { first.clone() } else { typed.to_owned() };
            let names = names.iter().map(|name| text::printable(name)).collect();
            out.run(Command::Complete { typed: typed.to_owned(), path, names });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_are_typed_as_they_are_read() {
        let read = permission("read /app/*").expect("a permission");
        assert_eq!(
            (read.key.as_slice(), read.range_end.as_slice()),
            (&b"/app/"[..], &b"/app0"[..])
        );
        let all = permission("readwrite *").expect("a permission");
        assert_eq!(
            (all.kind, all.key, all.range_end),
            (PermissionKind::ReadWrite, vec![0], vec![0])
        );
        assert_eq!(permission("write /a").expect("a permission").range_end, b"");
        assert_eq!(permission("readwrite read /app/*"), Ok(read));
        assert_eq!(permission("read read to write").expect("a range").key, b"read");
        for text in ["", "read", "grant /a", "read "] {
            assert!(permission(text).is_err(), "{text}");
        }
    }
}
