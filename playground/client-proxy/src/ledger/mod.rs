//! What the clients have done: the latest calls, and an account for each client. Pure.
//!
//! Invariant: its size has a limit, whatever the clients do.

mod account;
mod mistakes;
mod retries;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use protocol::call::{Call, CallPage, Key, KeyUse, LeaseId};
use protocol::call_fault::CallRule;
use protocol::clients::{ClientView, WatchView};
use protocol::selector::Selector;

use crate::process::Caller;
use account::Account;

/// Memory for the latest calls.
const CALL_BYTES_MAX: usize = 8 << 20;
const PAGE_CALLS_MAX: usize = 1000;
/// Calls in a page that begins with no certain one.
const LATEST_CALLS: u64 = 200;
/// Further clients take the place of idle ones, or share the name [`OTHERS`].
const CLIENTS_MAX: usize = 100;
const OTHERS: &str = "others";
const NAME_CHARACTERS_MAX: usize = 32;
/// Watches and leases of a client that are listed.
const LISTED_MAX: usize = 100;

const SHARED_NAMES_MAX: usize = 16;

/// The client, member and method of a call.
type Names = [String; 3];

#[derive(Default)]
pub struct Ledger {
    /// Without their names: small blocks that are freed long after their use slow every allocation.
    calls: VecDeque<(Call, Arc<Names>)>,
    /// Names of recent calls, which later ones share.
    names: VecDeque<Arc<Names>>,
    bytes: usize,
    latest: u64,
    accounts: BTreeMap<String, Account>,
}

fn weight(call: &Call) -> usize {
    let of =
        |used: &KeyUse| size_of::<KeyUse>() + 2 * used.span.key.0.len() + used.span.end.0.len();
    2 * size_of::<Call>() + call.keys.iter().map(of).sum::<usize>()
}

/// A name that can stand in a link, and that selects no node.
fn plain_name(wanted: &str) -> String {
    let plain = |it: char| if it.is_ascii_alphanumeric() || "._".contains(it) { it } else { '-' };
    let name: String = wanted.chars().take(NAME_CHARACTERS_MAX).map(plain).collect();
    match name.trim_matches('-') {
        "" => "client".to_owned(),
        name if name == "rest" || name.parse::<Selector>().is_ok() => format!("client-{name}"),
        name => name.to_owned(),
    }
}

impl Ledger {
    /// Counts a new connection, and returns the name of its client.
    pub fn connected(
        &mut self,
        caller: Caller,
        member: &str,
        now_us: u64,
        is_running: impl Fn(u32) -> bool,
    ) -> String {
        let wanted = plain_name(&caller.name);
        let numbered = (2..).map(|number| format!("{wanted}-{number}"));
        let names = std::iter::once(wanted.clone()).chain(numbered).take(CLIENTS_MAX + 1);
        let pid_of = |name: &String| self.accounts.get(name).and_then(|account| account.pid);
        let own = names.clone().find(|name| caller.shares_name || pid_of(name) == caller.pid);
        let free = || names.clone().find(|name| !pid_of(name).is_some_and(&is_running));
        let mut name = own.or_else(free).unwrap_or(wanted.clone());
        if !self.accounts.contains_key(&name) && self.accounts.len() >= CLIENTS_MAX {
            let idle = self.accounts.iter().filter(|(_, account)| account.is_idle());
            match idle.min_by_key(|(_, account)| account.last_us).map(|(name, _)| name.clone()) {
                Some(idle) => drop(self.accounts.remove(&idle)),
                None => name = OTHERS.to_owned(),
            }
        }
        self.accounts.entry(name.clone()).or_default().connected(caller, member, now_us);
        name
    }

    pub fn disconnected(&mut self, client: &str, member: &str) {
        let Some(account) = self.accounts.get_mut(client) else { return };
        account
            .connections
            .entry(member.to_owned())
            .and_modify(|count| *count = count.saturating_sub(1));
        // A spare connection of a process that ended before it was found.
        if account.is_idle() && account.pid.is_none() && account.last_us.is_none() {
            self.accounts.remove(client);
        }
    }

    pub fn logged_in(&mut self, client: &str, user: &str) {
        if let Some(account) = self.accounts.get_mut(client) {
            account.user = Some(text::fit(&text::printable(user), 100));
        }
    }

    pub fn record(&mut self, mut call: Call) {
        self.latest += 1;
        call.seq = self.latest;
        if let Some(account) = self.accounts.get_mut(&call.client) {
            account.record(&call);
        }
        self.bytes += weight(&call);
        let names = [&mut call.client, &mut call.member, &mut call.method].map(std::mem::take);
        let names = self.share(names);
        self.calls.push_back((call, names));
        while self.bytes > CALL_BYTES_MAX
            && let Some((oldest, _)) = self.calls.pop_front()
        {
            self.bytes -= weight(&oldest);
        }
    }

    fn share(&mut self, names: Names) -> Arc<Names> {
        self.names.iter().find(|known| ***known == names).cloned().unwrap_or_else(|| {
            self.names.truncate(SHARED_NAMES_MAX - 1);
            self.names.push_front(Arc::new(names));
            self.names[0].clone()
        })
    }

    pub fn page(&self, since: Option<u64>) -> CallPage {
        let since = since.unwrap_or(self.latest.saturating_sub(LATEST_CALLS));
        let seen = self.calls.partition_point(|(call, _)| call.seq <= since);
        let whole = |(call, names): &(Call, Arc<Names>)| {
            let [client, member, method] = Names::clone(names);
            Call { client, member, method, ..call.clone() }
        };
        let calls = self.calls.range(seen..).take(PAGE_CALLS_MAX).map(whole).collect();
        CallPage { calls, latest: self.latest }
    }

    pub fn knows(&self, client: &str) -> bool {
        self.accounts.contains_key(client)
    }

    pub fn names(&self) -> Vec<String> {
        self.accounts.keys().cloned().collect()
    }

    pub fn pids(&self) -> Vec<u32> {
        self.accounts.values().filter_map(|account| account.pid).collect()
    }

    fn selected<'a>(&'a self, rule: &'a CallRule) -> impl Iterator<Item = &'a Account> {
        self.accounts.iter().filter(|(name, _)| rule.has_client(name)).map(|(_, account)| account)
    }

    /// The open connections that a rule selects.
    pub fn connections(&self, rule: &CallRule) -> usize {
        let all = self.selected(rule).flat_map(|account| &account.connections);
        all.filter(|(member, _)| rule.has_member(member)).map(|(_, count)| *count as usize).sum()
    }

    /// The leases that a rule selects. Some may have ended.
    pub fn leases(&self, rule: &CallRule) -> Vec<LeaseId> {
        self.selected(rule).flat_map(|account| account.leases(rule.prefix.as_ref())).collect()
    }

    /// All clients. `watches` are the open ones with their clients, `members` is the size of the cluster.
    pub fn views(
        &self,
        watches: Vec<(String, WatchView)>,
        members: usize,
        now_us: u64,
    ) -> Vec<ClientView> {
        let view = |(name, account): (&String, &Account)| {
            (name.clone(), account.view(name, members, now_us))
        };
        let mut views: BTreeMap<String, ClientView> = self.accounts.iter().map(view).collect();
        let writes = if watches.is_empty() { BTreeMap::new() } else { self.writes() };
        for (client, mut watch) in watches {
            let Some(view) = views.get_mut(&client) else { continue };
            view.watch_count += 1;
            if view.watches.len() < LISTED_MAX {
                let from = writes.range::<&Key, _>(&watch.span.key..);
                let inside = from.take_while(|(key, _)| watch.span.contains(key));
                let later = inside.flat_map(|(_, all)| all).filter(|it| **it > watch.revision);
                watch.behind = if watch.without_puts { 0 } else { later.count() as u64 };
                view.watches.push(watch);
            }
        }
        views.into_values().collect()
    }

    /// The revisions of the puts among the latest calls. A delete may have changed nothing.
    fn writes(&self) -> BTreeMap<&Key, Vec<i64>> {
        let mut writes: BTreeMap<&Key, Vec<i64>> = BTreeMap::new();
        for (call, _) in self.calls.iter().rev().take(5 * PAGE_CALLS_MAX) {
            for used in call.keys.iter().filter(|it| it.is_write() && it.fingerprint.is_some()) {
                writes.entry(&used.span.key).or_default().push(call.revision);
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests;
