//! Finds the members that a host runs, or is set up to run. It changes nothing there.
//!
//! Invariant: what a process shows of itself beats its definition.

mod definitions;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use text::shell::quote;

use crate::shell::Shell;
use crate::site::parked;
use crate::ssh::Destination;
use crate::{ControlKind, ControlSettings, Error, Ids, Launch, Member, Process, Runs, Site};
use definitions::Definition;
pub use report::ONE_OFF;
use report::{Report, Running, Wanted};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const K3S_CONFIG: &str = "/var/lib/rancher/k3s/server/db/etcd/config";
const RKE2_CONFIG: &str = "/var/lib/rancher/rke2/server/db/etcd/config";
/// A unit names a file, which names a configuration file, which names the data directory.
const ROUNDS_MAX: usize = 5;
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// For so long, the flags and variables of a process that has opened its log are not read again.
const DETAILS_KEPT_FOR: Duration = Duration::from_secs(20);

type SharedInspector = Arc<tokio::sync::Mutex<Inspector>>;

static INSPECTORS: LazyLock<Mutex<HashMap<Option<Destination>, SharedInspector>>> =
    LazyLock::new(Mutex::default);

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
}

impl Inspector {
    /// A report that began after `since`.
    async fn report(&mut self, shell: &Shell, since: Instant) -> Result<Report, Error> {
        if let Some((_, report)) = self.last.as_ref().filter(|(began, _)| *began > since) {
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
        let units: Vec<String> = self.units.iter().map(quote).collect();
        let mut script =
            format!("{}\nknown={keys}\nreport {}\n", include_str!("report.sh"), units.join(" "));
        script.extend(self.paths.iter().map(Wanted::command));
        let late = |_| Err(Error::Failed("its host does not answer in time".to_owned()));
        let output =
            tokio::time::timeout(ANSWER_WITHIN, shell.run(&script)).await.unwrap_or_else(late);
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
}

#[derive(Clone, Debug, Default)]
pub struct Host {
    /// Its name and its addresses.
    pub addresses: Vec<String>,
    pub candidates: Vec<Candidate>,
    /// Whether an etcd runs there that this user may not look into, or in an unknown container.
    pub has_hidden: bool,
}

/// Looks at a host. `before` is how a member ran there when it was last seen.
pub async fn inspect(
    at: Option<&Destination>,
    settings: &ControlSettings,
    before: Option<&Site>,
) -> Result<Host, Error> {
    let (shell, since) = (Shell::at(at)?, Instant::now());
    // Looks that begin together then share one report.
    tokio::task::yield_now().await;
    let inspector = INSPECTORS.lock().entry(at.cloned()).or_default().clone();
    let mut inspector = inspector.lock().await;
    if let Some(Runs::Systemd { unit }) = before.and_then(|site| site.runs.as_ref())
        && inspector.units.insert(unit.clone())
    {
        inspector.last = None;
    }
    let mut host = Host::default();
    for _ in 0..ROUNDS_MAX {
        let report = inspector.report(&shell, since).await?;
        host = read(&report, settings, before);
        let wanted = report.wanted.into_inner();
        if wanted.is_subset(&inspector.paths) {
            break;
        }
        inspector.paths.extend(wanted);
        inspector.last = None;
    }
    Ok(host)
}

fn definitions(report: &Report) -> Vec<Definition> {
    let units = report.units.iter().filter_map(|shown| definitions::unit(shown, report));
    let containers = report.containers.iter().filter_map(|it| definitions::container(&it.0, &it.1));
    let manifest = report.file(MANIFEST).or(report.file(&parked(MANIFEST)));
    let manifest = manifest.and_then(|text| definitions::manifest(MANIFEST, &text));
    let embedded = [(Runs::K3s, K3S_CONFIG), (Runs::Rke2, RKE2_CONFIG)].map(|(runs, path)| {
        report.file(path)?;
        let launch =
            Launch { arguments: vec![format!("--config-file={path}")], ..Launch::default() };
        Some(Definition { runs, launch, pid: None, is_paused: false })
    });
    embedded.into_iter().flatten().chain(manifest).chain(units).chain(containers).collect()
}

fn has_started(definition: &Definition, running: &Running) -> bool {
    match (&definition.runs, &running.launch) {
        (Runs::K3s, launch) => launch.is_none(),
        (Runs::Rke2, Some(launch)) => launch.config_file() == definition.launch.config_file(),
        (Runs::StaticPod { .. }, Some(launch)) => {
            running.has_host_network && launch.name() == definition.launch.name()
        }
        (_, Some(_)) => definition
            .pid
            .is_some_and(|pid| Some(pid) == running.process.pid || pid == running.parent),
        (_, None) => false,
    }
}

fn candidate(
    report: &Report,
    runs: Runs,
    mut launch: Launch,
    process: Option<Process>,
) -> Candidate {
    launch.config = launch.config_file().and_then(|path| report.file(&launch.on_host(&path)?));
    let is_known = !launch.program.is_empty() || launch.config.is_some();
    let data = launch.wal_dir().filter(|_| is_known).and_then(|wal_dir| report.ids_in(&wal_dir));
    Candidate { runs, launch, process, data }
}

fn read(report: &Report, settings: &ControlSettings, before: Option<&Site>) -> Host {
    let commands = Runs::Commands { start: settings.start.clone(), stop: settings.stop.clone() };
    let has_commands = settings.start.is_some() || settings.kind == Some(ControlKind::Commands);
    let mut host = Host { addresses: report.addresses.clone(), ..Host::default() };
    let mut loose = report.processes.clone();
    let mut add =
        |runs, launch, process| host.candidates.push(candidate(report, runs, launch, process));
    for definition in definitions(report) {
        let running =
            loose.iter().position(|it| has_started(&definition, it)).map(|at| loose.remove(at));
        let Definition { runs, launch: defined, is_paused, .. } = definition;
        let remembered = before.filter(|site| site.runs.as_ref() == Some(&runs));
        let is_embedded = matches!(runs, Runs::K3s | Runs::Rke2);
        let launch = match running.as_ref().and_then(|it| it.launch.clone()) {
            Some(shown) if !is_embedded && !shown.directory.is_empty() => {
                Launch { mounts: defined.mounts, ..shown }
            }
            _ if !defined.program.is_empty() || is_embedded => defined,
            _ => match remembered {
                Some(site) => site.launch.clone(),
                None => continue,
            },
        };
        let process = running
            .map(|it| Process { is_paused: is_paused || it.process.is_paused, ..it.process });
        add(if has_commands { commands.clone() } else { runs }, launch, process);
    }
    let mut has_hidden = false;
    for running in loose.into_iter().filter(|it| it.has_host_network) {
        match running.launch {
            Some(launch) if running.has_host_files => {
                add(commands.clone(), launch, Some(running.process))
            }
            launch => has_hidden |= launch.is_some(),
        }
    }
    if let Some(site) =
        before.filter(|it| matches!(it.runs, Some(Runs::Commands { .. })) && !has_hidden)
    {
        add(commands, site.launch.clone(), None);
    }
    Host { has_hidden, ..host }
}

/// The host of a URL.
pub fn host_of(url: &str) -> Option<String> {
    net::Url::parse(url).ok().map(|url| url.host().to_owned())
}

pub fn is_loopback(host: &str) -> bool {
    let address = host.parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback() || it.is_unspecified())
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
    /// comes first. On a host that is not known to be the member's, only a process with its id counts.
    pub fn find(&self, member: &Member, is_its_host: bool) -> Option<&Candidate> {
        let rank = |it: &Candidate| {
            let has_id = it.ids().is_some_and(|ids| ids.member == member.id);
            let urls = it.launch.urls("initial-advertise-peer-urls");
            let has_url = urls.iter().any(|url| member.peer_urls.contains(url));
            let has_name = urls.is_empty() && it.ids().is_none() && it.launch.name() == member.name;
            let runs = it.process.is_some();
            let fits = (has_id && runs) || (is_its_host && (has_id || has_url || has_name));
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
