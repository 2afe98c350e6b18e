//! Finds the members that a host runs, or is set up to run. It changes nothing there.
//!
//! Invariant: what a process shows of itself beats its definition.

mod candidates;
mod definitions;
mod report;
#[cfg(test)]
mod tests;
mod wrappers;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use text::shell::quote;

pub use crate::addresses::{host_of, is_loopback};
use crate::shell::Shell;

use crate::ssh::Destination;
use crate::{ControlSettings, Error, Ids, Launch, Member, Process, Runs, Site};
use candidates::read;
use report::{Report, Running};
pub use report::{Wanted, ids};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const K3S_CONFIG: &str = "/var/lib/rancher/k3s/server/db/etcd/config";
const RKE2_CONFIG: &str = "/var/lib/rancher/rke2/server/db/etcd/config";
/// A unit names a file, which names a configuration file, which names the data directory.
const ROUNDS_MAX: usize = 5;
/// The limit of a container engine, as long as no member depends on it.
const ENGINE_SECONDS: u64 = 5;

/// For so long, the flags and variables of a process that has opened its log are not read again.
const DETAILS_KEPT_FOR: Duration = Duration::from_secs(20);

type SharedInspector = Arc<tokio::sync::Mutex<Inspector>>;

static INSPECTORS: LazyLock<Mutex<HashMap<Option<Destination>, SharedInspector>>> =
    LazyLock::new(Mutex::default);

/// Which report an inspection accepts.
#[derive(Clone, Copy)]
pub enum Freshness {
    /// One that begins after the request.
    New,
    /// Also the last one, if less time has passed since it ended than another would take, and it began
    /// after this change of the host.
    Recent(Option<Instant>),
}

/// Runs the reports of one host, one at a time. All looks that wait share the next one.
#[derive(Default)]
struct Inspector {
    /// The paths and units that were wanted, so that the next look takes one round.
    paths: BTreeSet<Wanted>,
    units: BTreeSet<String>,
    /// The last report with these, and when it began.
    last: Option<(Instant, Result<Report, Error>)>,
    /// When all processes were last read in full.
    read_in_full: Option<Instant>,
    /// How long the last report took.
    took: Duration,
    needs_engine: bool,
}

impl Inspector {
    async fn report(
        &mut self,
        shell: &Shell,
        since: Instant,
        freshness: Freshness,
    ) -> Result<Report, Error> {
        let is_recent = |began: Instant| matches!(freshness, Freshness::Recent(changed) if Some(began) > changed && since < began + 2 * self.took);
        if let Some((_, report)) = self
            .last
            .as_ref()
            .filter(|(began, report)| *began > since || report.is_ok() && is_recent(*began))
        {
            return report.clone();
        }
        let (began, mut known) = (Instant::now(), Vec::new());
        match (&self.last, self.read_in_full) {
            (Some((_, Ok(last))), Some(at)) if began - at < DETAILS_KEPT_FOR => {
                known.extend(last.processes.iter().filter(|it| it.process.ids.is_some()).cloned())
            }
            _ => self.read_in_full = Some(began),
        }
        let keys = quote(&known.iter().map(Running::key).collect::<Vec<_>>().join(" "));
        let of_known = known
            .iter()
            .map(|it| &it.lineage.unit)
            .filter(|unit| unit.ends_with(".service") && !unit.starts_with("user:"));
        let units: Vec<String> = self.units.iter().chain(of_known).map(quote).collect();
        let seconds =
            if self.needs_engine { crate::host_timeout().as_secs() } else { ENGINE_SECONDS };
        let mut script = format!(
            "{}\nknown={keys} engine_seconds={seconds}\nreport {}\n",
            include_str!("report.sh"),
            units.join(" ")
        );
        script.extend(self.paths.iter().map(Wanted::command));
        let output = tokio::time::timeout(crate::host_timeout(), shell.run(&script))
            .await
            .unwrap_or(Err(Error::Late));
        self.took = began.elapsed();
        self.last.insert((began, output.map(|it| Report::parse(&it, &known)))).1.clone()
    }
}

/// An etcd on a host.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub runs: Runs,
    pub launch: Launch,
    pub process: Option<Process>,
    pub data: Option<Ids>,
    /// The name and the addresses of its host.
    pub addresses: Vec<String>,
    pub pod: Option<crate::PodState>,
}

#[derive(Clone, Debug, Default)]
pub struct Host {
    /// Its name and its addresses.
    pub addresses: Vec<String>,
    pub candidates: Vec<Candidate>,
    /// Whether an etcd runs there that this user may not look into, or in an unknown container.
    pub has_hidden: bool,
    /// Whether a process or a unit hints at a member in a container.
    may_have_containers: bool,
}

/// Looks at a host. `before` is how a member ran there when it was last seen.
pub async fn inspect(
    at: Option<&Destination>,
    settings: &ControlSettings,
    before: Option<&Site>,
    freshness: Freshness,
) -> Result<Host, Error> {
    let (shell, since) = (Shell::at(at)?, Instant::now());
    // Looks that begin together then share one report.
    tokio::task::yield_now().await;
    let inspector = INSPECTORS.lock().entry(at.cloned()).or_default().clone();
    let mut inspector = inspector.lock().await;
    if let Some(unit) = before.and_then(Site::unit).filter(|unit| *unit != "etcd.service")
        && inspector.units.insert(unit)
    {
        inspector.last = None;
    }
    // What any report is asked for, and what this member needed before.
    let empty = Report::default();
    read(&empty, settings, before);
    let mut wanted = empty.wanted.into_inner();
    wanted.extend(before.iter().flat_map(|site| site.launch.owner.sources.clone()));
    let mut needs_engine =
        before.is_some_and(|site| is_in_engine(site.runs.as_ref(), &site.launch));
    let (mut found, mut rounds) = (Ok(Host::default()), 0);
    loop {
        if !wanted.is_subset(&inspector.paths) || needs_engine && !inspector.needs_engine {
            inspector.paths.extend(wanted);
            inspector.needs_engine |= needs_engine;
            inspector.last = None;
        }
        if rounds == ROUNDS_MAX || rounds > 0 && inspector.last.is_some() {
            return found;
        }
        let report = inspector.report(&shell, since, freshness).await?;
        let host = read(&report, settings, before);
        let failed = unanswered(&report, &host, before);
        needs_engine = failed.is_some();
        found = failed.map_or(Ok(host), |it| {
            Err(Error::Failed(format!(
                "{it} fails on its host, so what runs the member is unknown: try {it} there"
            )))
        });
        (wanted, rounds) = (report.wanted.into_inner(), rounds + 1);
    }
}

fn is_in_engine(runs: Option<&Runs>, launch: &Launch) -> bool {
    matches!(runs, Some(Runs::Container { .. })) || launch.owner.container.is_some()
}

/// The program that has failed, if it may own a member. Many hosts have a client without its daemon.
fn unanswered<'a>(report: &'a Report, host: &Host, before: Option<&Site>) -> Option<&'a str> {
    let is_needed = |program: &&str| match (*program, before.filter(|site| site.runs.is_some())) {
        ("systemctl", site) => report.has_systemd || site.is_some_and(|it| it.unit().is_some()),
        (_, Some(site)) => is_in_engine(site.runs.as_ref(), &site.launch),
        (_, None) => host.may_have_containers,
    };
    report.failed.iter().map(String::as_str).find(is_needed)
}

impl Candidate {
    pub fn ids(&self) -> Option<Ids> {
        self.process.as_ref().and_then(|process| process.ids).or(self.data)
    }
}

impl Host {
    /// Whether the member advertises an address of this host.
    pub fn is_address_of(&self, member: &Member) -> bool {
        let is_own = |host: String| {
            let is_named = |own: &String| host == *own || host.split('.').next() == Some(own);
            is_loopback(&host) || self.addresses.iter().any(is_named)
        };
        member.peer_urls.iter().filter_map(|url| host_of(url)).any(is_own)
    }

    /// The etcd that is this member: by its id, else by its peer URL, else by its name. One that runs
    /// comes first. On a host that is not known to be the member's, only its id counts.
    pub fn find(&self, member: &Member, is_its_host: bool) -> Option<&Candidate> {
        let rank = |it: &Candidate| {
            let has_id = it.ids().is_some_and(|ids| ids.member == member.id);
            let urls = it.launch.urls("initial-advertise-peer-urls");
            let has_url = urls.iter().any(|url| member.peer_urls.contains(url));
            // Clusters that share this machine may share their names, too.
            let is_on_loopback =
                urls.iter().filter_map(|url| host_of(url)).any(|host| is_loopback(&host));
            let has_name = !is_on_loopback && it.ids().is_none() && it.launch.name() == member.name;
            let runs = it.process.is_some();
            // A copy of its data on another host has another name, or the address of the original.
            let has_moved_here = (it.launch.name() == member.name
                || member.name == text::member_id(member.id))
                && urls
                    .iter()
                    .filter_map(|url| host_of(url))
                    .any(|host| self.addresses.contains(&host));
            let fits = (has_id && (runs || has_moved_here))
                || (is_its_host && (has_id || has_url || has_name));
            fits.then_some((!runs, !has_id, !has_url))
        };
        let ranked = self.candidates.iter().filter_map(|it| Some((rank(it)?, it)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, it)| it)
    }
}

/// Whose log a directory of this machine holds.
pub fn ids_in(wal_dir: &str) -> Option<Ids> {
    use std::io::Read as _;
    let files = std::fs::read_dir(wal_dir).ok()?.flatten().map(|entry| entry.path());
    let last = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).max()?;
    let mut head = Vec::new();
    std::fs::File::open(last).ok()?.take(256).read_to_end(&mut head).ok()?;
    report::ids(&head)
}
