//! The proxies before the client ports of the supervised nodes, and the faults of calls.
//!
//! Invariant: leases and tokens that expire and revisions that are compacted do so in the cluster
//! itself. The members then give their own answers.

use protocol::call::LeaseId;
use std::sync::Arc;
use std::time::Duration;

use client::{Failure, FailureKind, Wire, within};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use protocol::call_fault::{CallFault, CallRule};
use protocol::selector::{Eligible, Selector};
use protocol::{ClusterView, Refusal, Reply};

use super::requests::refuse;
use super::{Answered, Input, Supervisor};
use crate::PlaygroundError;
use crate::certificates::Certificates;
use crate::client_proxies::ClientProxies;

/// Time limit of a request to a member; hashing a password takes a while.
const TIMEOUT: Duration = Duration::from_secs(30);
/// It is written and deleted, so that a compaction has revisions to remove.
const SCRATCH_KEY: &str = "etcd-tui-drill/compaction";

/// A fault, and what is needed to cause it outside the main task.
struct Injection {
    rule: CallRule,
    proxies: Arc<dyn ClientProxies>,
    leader: Option<Wire>,
}

impl Supervisor {
    /// Starts the proxies, if the cluster has any.
    pub(super) fn start_client_proxies(&mut self) -> Result<(), PlaygroundError> {
        if let (true, Some(links)) = (self.spec.access.proxy, &self.proxies) {
            let certificates = self.spec.access.tls.then(|| Certificates::of(&self.dirs));
            self.clients = Some((self.programs.client_proxies)(links.for_clients(), certificates)?);
        }
        Ok(())
    }

    pub(super) fn client_proxies(&self) -> Result<&Arc<dyn ClientProxies>, Refusal> {
        self.clients.as_ref().ok_or_else(|| {
            refuse(format!(
                "cluster {} has no proxies that see its clients: add --proxy to the up or run that \
                 creates a cluster, as in {}",
                self.spec.name,
                advice::up_with_proxy()
            ))
        })
    }

    /// Adds the clients and their links to a view.
    pub(super) fn show_clients(&self, view: &mut ClusterView) {
        let (Some(clients), Some(links)) = (&self.clients, &self.proxies) else { return };
        let names = clients.names();
        view.client_links = links.client_views(&names);
        view.clients = Some(names);
    }

    pub(super) fn call_fault(&mut self, rule: CallRule, answered: Answered) {
        let begun = self.begin_call_fault(rule);
        let inbox = self.inbox.clone();
        tokio::spawn(async move {
            let said = match begun {
                Ok(Injection { rule, proxies, leader }) => inject(&rule, &*proxies, leader).await,
                Err(refusal) => Err(refusal),
            };
            // The supervisor may have ended, and the client may have gone.
            if let Ok(text) = &said {
                let _ = inbox.send(Input::Noted(text.clone())).await;
            }
            let _ = answered.send(said.map(|text| Reply::Done(vec![text])));
        });
    }

    fn begin_call_fault(&self, mut rule: CallRule) -> Result<Injection, Refusal> {
        rule.check()?;
        let (proxies, view) = (self.client_proxies()?.clone(), self.view());
        if let Some(at) = &mut rule.at {
            *at = at.parse::<Selector>()?.resolve(&view, Eligible::Any)?.join(",");
        }
        let leader = view.running_leader().and_then(|node| self.channels.get(&node.name));
        Ok(Injection { rule, proxies, leader: leader.cloned() })
    }
}

async fn inject(
    rule: &CallRule,
    proxies: &dyn ClientProxies,
    leader: Option<Wire>,
) -> Result<String, Refusal> {
    let whom =
        rule.client.as_ref().map_or("any client".to_owned(), |name| format!("client {name}"));
    let none = |what: &str| {
        let names = proxies.names();
        let known = match names.is_empty() {
            true => "no client has connected yet".to_owned(),
            false => format!("the clients are {}", names.join(", ")),
        };
        refuse(format!("{rule} finds no {what} of {whom}: {known}"))
    };
    let some = |count: usize, what: &str| (count > 0).then_some(count).ok_or_else(|| none(what));
    let leader =
        || leader.clone().ok_or_else(|| refuse(format!("{rule} needs a leader: wait for one")));
    let failed = |failure: Failure| refuse(format!("{rule}: {failure}"));
    let watches =
        |count: usize| format!("{count} {}", if count == 1 { "watch" } else { "watches" });
    match rule.fault {
        CallFault::SilenceWatch => {
            Ok(format!("silenced {}", watches(some(proxies.inject(rule)?, "watch")?)))
        }
        CallFault::CompactWatch => {
            let leader = leader()?;
            some(proxies.inject(rule)?, "watch")?;
            let compacted = compact(leader).await;
            let ended = proxies.release_watches(rule, *compacted.as_ref().unwrap_or(&0));
            Ok(format!(
                "compacted at revision {}, which cancels {}",
                compacted.map_err(failed)?,
                watches(ended)
            ))
        }
        CallFault::ExpireLeases => {
            let count = revoke(leader()?, proxies.leases(rule)).await.map_err(failed)?;
            Ok(format!("expired {}", text::count(some(count, "lease")?, "lease")))
        }
        CallFault::ExpireTokens => {
            let (mut client, mut names) = (AuthClient::new(leader()?), Vec::new());
            // etcd forgets the tokens of a user whose password is set.
            for client::User { name, password } in proxies.logins(rule) {
                names.push(name.clone());
                let request =
                    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
                within(TIMEOUT, client.user_change_password(request)).await.map_err(failed)?;
            }
            some(names.len(), "login")?;
            Ok(format!("expired the tokens of user {}", names.join(", ")))
        }
        CallFault::Disconnect | CallFault::SilenceConnection => Ok(format!(
            "{} {}",
            if rule.fault == CallFault::Disconnect { "closed" } else { "silenced" },
            text::count(some(proxies.inject(rule)?, "connection")?, "connection")
        )),
        _ => {
            proxies.inject(rule)?;
            let is_new = rule.client.as_ref().is_some_and(|name| !proxies.names().contains(name));
            let remark =
                if is_new { format!("; {whom} has not connected yet") } else { String::new() };
            Ok(format!("active: {rule}{remark}"))
        }
    }
}

/// Returns how many of the leases still existed.
async fn revoke(leader: Wire, leases: Vec<LeaseId>) -> Result<usize, Failure> {
    let (mut client, mut count) = (LeaseClient::new(leader), 0);
    for lease in leases {
        match within(TIMEOUT, client.lease_revoke(pb::LeaseRevokeRequest { id: lease.0 })).await {
            Ok(_) => count += 1,
            Err(failure) if failure.kind == FailureKind::NoSuchLease => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(count)
}

/// Compacts beyond the current revision, and returns the revision of that.
async fn compact(leader: Wire) -> Result<i64, Failure> {
    let mut client = KvClient::new(leader);
    let put = pb::PutRequest { key: SCRATCH_KEY.into(), ..Default::default() };
    within(TIMEOUT, client.put(put)).await?;
    let delete = pb::DeleteRangeRequest { key: SCRATCH_KEY.into(), ..Default::default() };
    let revision =
        within(TIMEOUT, client.delete_range(delete)).await?.header.unwrap_or_default().revision;
    within(TIMEOUT, client.compact(pb::CompactionRequest { revision, physical: true })).await?;
    Ok(revision)
}
