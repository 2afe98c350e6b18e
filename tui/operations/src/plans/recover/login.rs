//! Finds out, before a backup replaces a cluster, whether the login of this session and of a chart's probes will still work.
//!
//! Invariant: only root gets another password, only in a chart that keeps one for it, and only with consent.

use hosts::PasswordHash;

use crate::cluster::saved_plan::Recovery;
use crate::maintenance::{Answer, BackupLogin, Maintenance};
use crate::plans::step::{Context, Event, Next};

#[derive(Debug, Default)]
pub struct LoginChange {
    /// What the user must accept.
    pub consequence: Option<String>,
    pub root_password: Option<PasswordHash>,
}

pub fn compare(
    context: &Context<'_>,
    event: Event,
    recovery: &Recovery,
) -> Result<LoginChange, Next> {
    let Some(backup) = recovery.snapshot.clone() else { return Ok(LoginChange::default()) };
    let doing = "comparing the login with the backup".to_owned();
    let mut pods = context.seen.cluster.sites.iter().filter_map(|site| site.pod.as_ref());
    let secret = pods.find_map(|pod| pod.root_password.as_deref());
    match event {
        Event::Answered(Ok(Answer::BackupLogin(login))) => {
            Ok(login.map(|login| judge(login, secret)).unwrap_or_default())
        }
        Event::Answered(Ok(Answer::BackupNeedsLogin)) => {
            let mut consequence = "the backup needs a login and this session has none, so the plan stops when its first member runs, and goes on only with --user and a password of the backup".to_owned();
            if secret.is_none() && context.seen.cluster.sites.iter().any(|site| site.pod.is_some())
            {
                consequence += ". Give the chart the backup's password of root first, or its pods may stay unready";
            }
            Ok(LoginChange { consequence: Some(consequence), root_password: None })
        }
        Event::Answered(Err(failure)) => Err(Next::Failed(failure.text)),
        Event::Polled if context.awaiting => Err(Next::Wait(doing)),
        _ => Err(Next::Ask(Maintenance::CompareLogin { backup }, doing)),
    }
}

/// `secret` is where a chart keeps the password of root. Its start script enables authentication if the backup has not.
fn judge(login: BackupLogin, secret: Option<&str>) -> LoginChange {
    let mut root_password = None;
    let consequence = match (login.stored.has_same_password, secret) {
        (Some(false), Some(secret)) if login.user == "root" => {
            root_password = Some(login.password);
            let new = match login.origin {
                Some(origin) => format!("the one in {origin}, with which the pods log in"),
                None => format!("the one of this login, which must also be in {secret}"),
            };
            format!(
                "the backup has another password of root, which is replaced by {new} (to keep the backup's, put it there first)"
            )
        }
        _ if !login.stored.is_required => return LoginChange::default(),
        (Some(true), Some(secret)) if login.origin.is_none() => {
            format!(
                "pods whose probes log in stay unready unless {secret} has the backup's password of root"
            )
        }
        (Some(true), _) => return LoginChange::default(),
        (Some(false) | None, _) => format!(
            "the backup does not have this login of {}, so the plan stops when its first member runs, and goes on only with a login of the backup",
            text::printable(&login.user)
        ),
    };
    LoginChange { consequence: Some(consequence), root_password }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_root_of_a_chart_gets_the_present_password() {
        let password = PasswordHash::of("new").unwrap();
        for (user, secret, is_same, is_told, is_changed) in [
            ("root", Some("secret"), true, false, false),
            ("root", Some("secret"), false, true, true),
            ("admin", Some("secret"), false, true, false),
            ("root", None, false, true, false),
        ] {
            let stored = hosts::StoredLogin { is_required: true, has_same_password: Some(is_same) };
            let login = BackupLogin {
                user: user.into(),
                password: password.clone(),
                origin: secret.map(Into::into),
                stored,
            };
            let change = judge(login, secret);
            assert_eq!(
                (change.consequence.is_some(), change.root_password.is_some()),
                (is_told, is_changed)
            );
        }
    }
}
