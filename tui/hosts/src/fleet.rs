//! Keeps the site of each member up to date: finds its host, and looks at it every few seconds.
//!
//! Invariant: a host that does not answer delays no other, and a look never replaces a later one.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::assignment::{assign_sites, settle_names};
use crate::inspect::{Candidate, Freshness};
use crate::ssh::Destination;
use crate::{
    Claim, ControlKind, ControlSettings, Error, Member, Memory, NewHost, Ran, Reach, Runs, Site,
    Task,
};

const LOOK_EVERY: Duration = Duration::from_secs(5);
/// While a host does not answer, other ways to it are tried after so many looks.
const LOOKS_PER_SEARCH: u32 = 6;

/// Runs the members of a cluster, or knows what does.
pub trait Control: Send + Sync {
    /// As last seen, also those that are no members any more.
    fn sites(&self) -> Vec<Site>;

    /// Where the progress of plans is kept, if not in the state directory.
    fn directory(&self) -> Option<std::path::PathBuf> {
        None
    }

    /// Takes the member list.
    fn expect(self: Arc<Self>, members: Vec<Member>);

    /// While the cluster is doubted, its members are not remembered.
    fn set_doubted(&self, _is_doubted: bool) {}

    /// Inspects all hosts now, at the same time.
    fn inspect(self: Arc<Self>) -> BoxFuture<'static, Vec<Site>>;

    /// Finds the etcd that the user has prepared on a host, and gives it a site.
    fn add_host(self: Arc<Self>, _host: String) -> BoxFuture<'static, Result<NewHost, Error>> {
        let why = "a local cluster has no hosts: leave out --on";
        Box::pin(async { Err(Error::Refused(why.to_owned())) })
    }

    /// The members that run on the hosts that the user has named, whatever the member list says.
    fn named_members(self: Arc<Self>) -> BoxFuture<'static, Vec<Site>> {
        Box::pin(async { Vec::new() })
    }

    /// Makes the saved context lead to the present members. Returns whether it has changed.
    fn update_context(&self) -> Result<bool, Error> {
        Ok(false)
    }

    /// Removes the utility pods that tasks have started.
    fn remove_utility_pods(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Carries out a task for the member with this name, unless another operator's claim conflicts.
    fn perform(
        self: Arc<Self>,
        name: String,
        task: Task,
        claim: Option<Claim>,
    ) -> BoxFuture<'static, Ran>;
}

/// The name of a saved context, and the function that makes it lead to these sites.
pub type UpdateContext = (String, fn(&str, &[Site]) -> Result<bool, Error>);

/// The members of a remote cluster on their hosts.
#[derive(Debug)]
pub struct Fleet {
    pub(crate) reach: Arc<Reach>,
    pub context: std::sync::OnceLock<UpdateContext>,
    pub(crate) settings: ControlSettings,
    memory: Option<Memory>,
    is_doubted: AtomicBool,
    sites: watch::Sender<Vec<Site>>,
    /// For each site that is being watched, when its latest look began.
    looked: Mutex<HashMap<String, Instant>>,
    look_now: watch::Sender<()>,
    /// The owner of each member as the user knows it: the first one found, or the last one reported.
    pub(crate) owners: Mutex<HashMap<String, crate::managers::Identity>>,
    /// When a task has last changed each member, and whether it has started it.
    changed: Mutex<HashMap<String, (Instant, bool)>>,
}

impl Fleet {
    /// `known` are the sites of an earlier session. No host is looked at before [`Self::watch`].
    pub fn new(
        reach: Arc<Reach>,
        settings: ControlSettings,
        memory: Option<Memory>,
        mut known: Vec<Site>,
    ) -> Arc<Self> {
        if let Some(memory) = &memory
            && known.iter().any(has_needless_secrets)
        {
            // The next session tries again.
            let _ = memory.save(&as_remembered(&known));
        }
        if let Some(kube) = reach.kube.as_ref().filter(|_| !known.is_empty()) {
            kube.add_sites(&mut known);
        }
        let (sites, look_now) = (watch::Sender::new(known), watch::Sender::new(()));
        let (looked, owners, changed, context) = Default::default();
        Arc::new(Self {
            reach,
            context,
            settings,
            memory,
            is_doubted: AtomicBool::new(false),
            sites,
            looked,
            look_now,
            owners,
            changed,
        })
    }

    /// Changes whenever a site does.
    pub fn changes(&self) -> watch::Receiver<Vec<Site>> {
        self.sites.subscribe()
    }

    /// Looks at all hosts now, because a member has stopped or begun to answer.
    pub fn look_again(&self) {
        self.look_now.send_replace(());
    }

    /// Takes a member list; a member keeps the site of the one that had its peer URL.
    pub fn take_members(&self, members: Vec<Member>) {
        self.update(|sites| {
            // A learner that has not started finds its site only if that is there before.
            if let Some(kube) = &self.reach.kube
                && members.iter().any(|member| member.name.is_empty())
            {
                kube.add_sites(sites);
            }
            assign_sites(sites, members);
            if let Some(kube) = &self.reach.kube {
                kube.add_sites(sites);
            }
        });
    }

    pub(crate) fn utility_image(&self) -> &str {
        self.settings
            .utility_image
            .as_deref()
            .unwrap_or(crate::kube::manifests::DEFAULT_UTILITY_IMAGE)
    }

    /// For a cluster in which no member answers: the flags of one say where to look for the others.
    pub async fn seed(self: &Arc<Self>, endpoints: &[String]) {
        if !self.reach.new_hosts.is_empty() {
            return;
        }
        if let Ok(mut access) = self.reach.discover(endpoints, &[], false).await {
            // The flags of one member may have the old addresses of the others.
            for own in
                crate::new_host::on_named_hosts(self).await.into_iter().map(|site| site.member)
            {
                if let Some(member) =
                    access.members.iter_mut().find(|member| member.name == own.name)
                    && !own.peer_urls.is_empty()
                {
                    member.peer_urls = own.peer_urls;
                }
            }
            self.clone().expect(access.members);
        }
    }

    /// Gives a member the name that its predecessor on another host had. No plan must be open.
    pub fn settle_names(&self) {
        if self.looked.lock().is_empty() {
            self.update(settle_names);
        }
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Vec<Site>)) {
        self.sites.send_if_modified(|sites| {
            let before = sites.clone();
            change(sites);
            if as_remembered(sites) != as_remembered(&before) {
                self.save(sites);
            }
            *sites != before
        });
    }

    fn save(&self, sites: &[Site]) {
        if let Some(memory) = &self.memory
            && !self.is_doubted.load(Ordering::Relaxed)
        {
            // Without it, less is known next time. That must not stop a rescue now.
            let _ = memory.save(&as_remembered(sites));
        }
    }

    /// Looks at the host of each member from now on, as long as the fleet is used.
    pub fn watch(self: &Arc<Self>) {
        for name in
            self.sites.borrow().iter().filter(|it| it.is_watched()).map(|it| it.name.clone())
        {
            if self.looked.lock().contains_key(&name) {
                continue;
            }
            self.looked.lock().insert(name.clone(), Instant::now());
            let (fleet, mut now) = (Arc::downgrade(self), self.look_now.subscribe());
            tokio::spawn(async move {
                let mut failures = 0;
                while let Some(fleet) = fleet.upgrade() {
                    let began = Instant::now();
                    // The site keeps the failure.
                    let is_lost = fleet
                        .look(&name, false)
                        .await
                        .is_err_and(|it| matches!(it, Error::Route(_)));
                    failures = if is_lost { failures + 1 } else { 0 };
                    if failures % LOOKS_PER_SEARCH == LOOKS_PER_SEARCH / 2 {
                        let _ = fleet.look(&name, true).await;
                    }
                    drop(fleet);
                    // A slow host gets time for its own work.
                    let pause = if is_lost {
                        LOOK_EVERY
                    } else {
                        (3 * began.elapsed()).clamp(LOOK_EVERY, 6 * LOOK_EVERY)
                    };
                    let _ = tokio::time::timeout(pause, now.changed()).await;
                }
            });
        }
    }

    /// Looks at the hosts of these sites, too, although they are no members.
    pub fn await_sites(&self, names: &[String]) {
        self.update(|sites| {
            sites.iter_mut().for_each(|site| site.is_awaited |= names.contains(&site.name))
        });
    }

    /// Looks at the host of a member. `is_lost` searches for other ways to a host that was known.
    pub async fn look(&self, name: &str, is_lost: bool) -> Result<Site, Error> {
        let is_first =
            self.sites.borrow().iter().any(|site| site.name == name && site.seen.is_none());
        self.look_with(
            name,
            is_lost,
            if is_first { Freshness::Recent(None) } else { Freshness::New },
        )
        .await
    }

    /// The same before a task. On a slow host it takes the inspection on which the task was decided.
    pub(crate) async fn look_before_task(&self, name: &str) -> Result<Site, Error> {
        let changed = self.changed.lock().get(name).map(|it| it.0.into_std());
        self.look_with(name, false, Freshness::Recent(changed)).await
    }

    /// Notes that a task has changed a member. Inspections that have begun earlier are outdated.
    pub(crate) fn note_change(&self, name: &str, is_start: bool) {
        self.changed.lock().insert(name.to_owned(), (Instant::now(), is_start));
        self.looked.lock().entry(name.to_owned()).and_modify(|latest| *latest = Instant::now());
    }

    pub(crate) fn update_site(&self, name: &str, change: impl FnMut(&mut Site)) {
        self.update(|sites| sites.iter_mut().filter(|site| site.name == name).for_each(change));
    }

    async fn look_with(
        &self,
        name: &str,
        is_lost: bool,
        freshness: Freshness,
    ) -> Result<Site, Error> {
        let current = || {
            let site = self.sites.borrow().iter().find(|site| site.name == name).cloned();
            site.ok_or_else(|| Error::Refused(format!("there is no member {name}")))
        };
        let (began, before) = (Instant::now(), current()?);
        let mut finding = std::pin::pin!(self.find(&before, is_lost, freshness));
        let found = match tokio::time::timeout(crate::SLOW_AFTER, &mut finding).await {
            Ok(found) => found,
            Err(_) => {
                self.update_site(name, |site| site.is_slow = !is_lost && site.pod.is_none());
                finding.await
            }
        };
        let found = found.and_then(|found| self.as_configured(name, found));
        if found.is_err() && is_lost {
            return found.and(Ok(before.clone()));
        }
        let mut cause = None;
        if let Ok((_, Candidate { runs, launch, process, pod, .. })) = &found {
            let identity = runs.manager(launch).identity();
            self.owners.lock().entry(name.to_owned()).or_insert(identity);
            if let Some(pod) = pod {
                cause = pod.exit.as_ref().map(|exit| exit.line.clone());
            } else if process.is_none() && self.changed.lock().get(name).is_some_and(|it| it.1) {
                cause = self.exit(&before).await.map(|exit| exit.line);
            }
        }
        let mut looked = self.looked.lock();
        let is_latest = looked.get(name).is_none_or(|latest| *latest <= began);
        if is_latest {
            looked.entry(name.to_owned()).and_modify(|latest| *latest = began);
            self.update_site(name, |site| {
                take(site, found.clone());
                site.cause = cause.take();
            });
        }
        let mut site = current()?;
        take(&mut site, found.clone());
        site.ssh.iter().for_each(|host| self.reach.add_gateway(host));
        self.reach.set_homes(&self.sites.borrow());
        found.map(|_| site)
    }

    fn as_configured(&self, name: &str, found: Found) -> Result<Found, Error> {
        // Release 0.2.0 saved the kind of the container in a unit, and of the unit of supervisord.
        let owner = &found.1.launch.owner;
        let fits = |kind| match kind {
            ControlKind::Container if owner.container.is_some() => true,
            ControlKind::Systemd if owner.is_supervisord => true,
            kind => kind == found.1.runs.kind(),
        };
        match self.settings.kind.filter(|kind| !fits(*kind)) {
            Some(kind) => Err(Error::Refused(format!(
                "the context says {kind}, and {name} runs as {}: change its [control]",
                found.1.runs
            ))),
            None => Ok(found),
        }
    }
}

pub fn as_remembered(sites: &[Site]) -> Option<Vec<serde_json::Value>> {
    let stored = |site: &Site| {
        let mut json = serde_json::to_value(to_remember(site)).ok()?;
        if is_plain_process(site) {
            json["launch"]["variables"] = serde_json::json!(site.launch.variables.expose());
        }
        Some(json)
    };
    sites.iter().map(stored).collect()
}

/// Once it has exited, nothing but our memory has the secrets for its next start.
fn is_plain_process(site: &Site) -> bool {
    matches!(site.runs, Some(Runs::Commands { start: None, .. }))
        && site.launch.owner.obstacle.is_none()
}

/// Releases up to 0.4.0 have stored all values whose names did not look secret.
fn has_needless_secrets(site: &Site) -> bool {
    !is_plain_process(site) && site.launch.variables != site.launch.variables.masked()
}

fn to_remember(site: &Site) -> Site {
    let mut site = site.clone();
    // These are read anew at each look.
    site.launch.config = None;
    if site.pod.is_some() {
        site.launch = crate::Launch::default();
    }
    site
}

pub(crate) type Found = (Option<Destination>, Candidate);

pub(crate) fn take(site: &mut Site, found: Result<Found, Error>) {
    site.is_slow = false;
    site.is_unreachable = matches!(found, Err(Error::Route(_) | Error::Late));
    site.timeouts = if matches!(found, Err(Error::Late)) { site.timeouts + 1 } else { 0 };
    let (ssh, found) = match found {
        Ok(found) => found,
        Err(error) => {
            (site.seen, site.process, site.data) = (Some(Err(error.to_string())), None, None);
            return;
        }
    };
    if site.member.id == 0 && !site.is_spare() {
        site.member.id = found.ids().map_or(0, |ids| ids.member);
        if found.pod.is_none() {
            site.member.client_urls = found.launch.urls("advertise-client-urls");
        }
    }
    if site.member.name == text::member_id(site.member.id) {
        site.member.name = found.launch.name();
        site.member.client_urls = found.launch.urls("advertise-client-urls");
    }
    let Candidate { runs, launch, process, data, addresses, pod } = found;
    *site = Site {
        ssh,
        runs: Some(runs),
        launch,
        process,
        data,
        addresses,
        pod,
        seen: Some(Ok(())),
        ..site.clone()
    };
}

impl Control for Fleet {
    fn sites(&self) -> Vec<Site> {
        self.sites.borrow().clone()
    }

    fn expect(self: Arc<Self>, members: Vec<Member>) {
        self.take_members(members);
        self.watch();
    }

    fn set_doubted(&self, is_doubted: bool) {
        if self.is_doubted.swap(is_doubted, Ordering::Relaxed) && !is_doubted {
            self.save(&self.sites.borrow());
        }
    }

    fn add_host(self: Arc<Self>, host: String) -> BoxFuture<'static, Result<NewHost, Error>> {
        Box::pin(async move { crate::new_host::add(&self, &host).await })
    }

    fn named_members(self: Arc<Self>) -> BoxFuture<'static, Vec<Site>> {
        Box::pin(async move { crate::new_host::on_named_hosts(&self).await })
    }

    fn update_context(&self) -> Result<bool, Error> {
        self.context.get().map_or(Ok(false), |(name, update)| update(name, &self.sites()))
    }

    fn perform(
        self: Arc<Self>,
        name: String,
        task: Task,
        claim: Option<Claim>,
    ) -> BoxFuture<'static, Ran> {
        Box::pin(async move { crate::perform::perform(&self, &name, &task, claim.as_ref()).await })
    }

    fn remove_utility_pods(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Some(kube) = &self.reach.kube
                && !kube.remove_utility_pods().await.is_empty()
            {
                self.inspect().await;
            }
        })
    }

    fn inspect(self: Arc<Self>) -> BoxFuture<'static, Vec<Site>> {
        Box::pin(async move {
            // The search for a host that was never found takes long, and goes on in the background.
            let is_wanted = |site: &Site| match site.seen {
                // A host that hangs must not delay each decision on the others.
                Some(_) => site.runs.is_some() && site.timeouts < 2,
                None => site.is_watched(),
            };
            let sites: Vec<Site> = self.sites().into_iter().filter(is_wanted).collect();
            futures::future::join_all(sites.iter().map(|site| self.look(&site.name, false))).await;
            self.sites()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_stored_only_for_a_plain_process() {
        for (runs, is_stored) in [
            (Runs::Commands { start: None, stop: None }, true),
            (Runs::Commands { start: Some("supervisorctl start etcd".into()), stop: None }, false),
            (Runs::Systemd { unit: "etcd.service".into() }, false),
        ] {
            let mut site = Site { runs: Some(runs), ..Site::default() };
            site.launch.set_variable("DSN", "marked");
            assert_eq!(has_needless_secrets(&site), !is_stored);
            let read: Site =
                serde_json::from_value(as_remembered(&[site]).unwrap().remove(0)).unwrap();
            assert_eq!(read.launch.variable("DSN"), is_stored.then_some("marked"));
        }
    }
}
