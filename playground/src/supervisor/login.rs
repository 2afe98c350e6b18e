//! Logs the supervisor in to an etcd with authentication.

use std::time::Duration;

use client::{Session, User, Wire};
use proto::etcdserverpb::AuthUserListRequest;
use proto::etcdserverpb::auth_client::AuthClient;
use protocol::Reply;

use super::{Answered, Supervisor, requests::refuse};
use crate::{owner_session, spec::Engine};

/// Time limit of a login; checking a password takes a while.
const TIMEOUT: Duration = Duration::from_secs(10);

impl Supervisor {
    /// Checks the user with a node, and saves it if it has the role `root`.
    pub(super) fn log_in(&self, user: User, answered: Answered) {
        let refused = |why: &str| Err(refuse(why));
        if self.spec.engine == Engine::Builtin {
            let why = "the supervisor of this cluster needs no user";
            return drop(answered.send(refused(why)));
        }
        let running = self.nodes.names().into_iter().filter(|name| self.is_running(name));
        let Some(wire) = running.filter_map(|name| self.channels.get(&name).cloned()).next() else {
            return drop(
                answered.send(refused("no node is running that could check the password")),
            );
        };
        let (session, dirs) = (self.session.clone(), self.dirs.clone());
        tokio::spawn(async move {
            let answer = match check(&wire, &user).await {
                Ok(()) => owner_session::save(&dirs, &user).map_err(Into::into).map(|()| {
                    let said = format!("the supervisor is logged in as {}", user.name);
                    session.become_user(user);
                    Reply::Done(vec![said])
                }),
                Err(why) => Err(refuse(why)),
            };
            // The client may have gone.
            let _ = answered.send(answer);
        });
    }
}

/// Checks that the cluster accepts the user and that it has the role `root`.
async fn check(wire: &Wire, user: &User) -> Result<(), String> {
    let wire = wire.within(Session::new(Some(user.clone())));
    let answer =
        client::within(TIMEOUT, AuthClient::new(wire).user_list(AuthUserListRequest {})).await;
    answer.map(drop).map_err(|failure| match failure.kind {
        client::FailureKind::Denied => {
            format!("{} does not have the role root, which membership changes need", user.name)
        }
        _ => failure.text,
    })
}
