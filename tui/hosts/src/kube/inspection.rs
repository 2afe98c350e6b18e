//! Inspects the pod of a member, as `inspect` does for a host.
//!
//! Invariant: while a plan wants a member's volume and cannot read it, the member is unknown. Its data is
//! not taken to be gone.

use std::collections::HashMap;

use net::tls::Certificate;
use tokio::time::Instant;

use super::identity::Identity;
use super::manifests::UTILITY_ETCD;
use super::settings::is_unresolved;
use super::{Kube, Pod, PodPhase, PodState};
use crate::inspect::Candidate;
use crate::{Condition, Error, FileRole, Launch, Member, Process, Reach, Runs, Site};

/// Its launch as the scripts in the utility pod have it.
fn launch_in_utility(pod: &Pod) -> Launch {
    let mut launch = pod.launch.clone();
    launch.program = UTILITY_ETCD.to_owned();
    // The scripts run as the member's user, and use this only if that is root.
    launch.user = Identity::admissible(pod).user.to_string();
    // Otherwise the member would seem to have moved.
    if launch.get("initial-advertise-peer-urls").is_some_and(|urls| is_unresolved(&urls)) {
        launch.set_flags(&["initial-advertise-peer-urls"], &[]);
    }
    launch
}

impl Kube {
    fn runs_in(&self, pod: &Pod, obstacle: Option<String>) -> Runs {
        Runs::Pod {
            kubectl: self.kubectl.flags.clone(),
            name: pod.name.clone(),
            container: pod.container_name(),
            node: pod.node(),
            obstacle,
        }
    }

    /// Gives each pod a site, and has it watched, also if it runs no member.
    pub fn add_sites(&self, sites: &mut Vec<Site>) {
        let Some(listing) = self.last_listing() else { return };
        for pod in &listing.pods {
            // Its member may have another name than its settings have shown.
            if sites.iter().any(|site| site.is_listed && pod.is_place_of(&site.member)) {
                sites.retain(|site| site.is_listed || !pod.is_place_of(&site.member));
            }
            let name = crate::assignment::site_name(&pod.member());
            match sites
                .iter_mut()
                .filter(|site| site.name == name || pod.is_place_of(&site.member))
                .max_by_key(|site| site.is_listed)
            {
                Some(site) => {
                    site.is_awaited = true;
                    if site.member.client_urls.is_empty() {
                        site.member.client_urls.push(pod.client_url());
                    }
                    // That of a Service leads to any pod, even if only one member advertises it.
                    site.member
                        .client_urls
                        .sort_by_key(|url| !crate::host_of(url).is_some_and(|host| pod.has(&host)));
                    // Also one that cannot be inspected is known to be in a pod.
                    site.runs.get_or_insert_with(|| self.runs_in(pod, None));
                    site.pod.get_or_insert_with(|| pod.state());
                }
                None => {
                    let member = Member { id: pod.bootstrap_ids().member, ..pod.member() };
                    sites.push(Site { name, member, is_awaited: true, ..Site::default() });
                }
            }
        }
    }

    fn without_pod(&self, site: &Site) -> Candidate {
        let name = site.pod.as_ref().map_or(&site.name, |pod| &pod.name).clone();
        let (kubectl, container, node) = (self.kubectl.flags.clone(), String::new(), String::new());
        let runs = site.runs.clone().unwrap_or_else(|| Runs::Pod {
            kubectl,
            name: name.clone(),
            container,
            node,
            obstacle: None,
        });
        let hazards = Vec::from_iter(
            self.last_listing().and_then(|listing| listing.surroundings().waits_for(&name)),
        );
        let pod = Some(PodState { name, hazards, ..PodState::default() });
        Candidate {
            runs,
            launch: site.launch.clone(),
            process: None,
            data: None,
            addresses: Vec::new(),
            pod,
        }
    }

    pub async fn inspect(&self, site: &Site, utility_image: &str) -> Result<Candidate, Error> {
        let listing = self.listing_since(Instant::now()).await?;
        let is_wanted =
            site.pod.as_ref().is_some_and(|pod| self.utilities.wanted().contains(&pod.name));
        let in_between =
            || Error::Route(format!("the pod of {} is being created again", site.name));
        let by_name = listing.pods.iter().find(|pod| pod.name == site.member.name);
        let Some(pod) =
            by_name.or_else(|| listing.pods.iter().find(|pod| pod.is_place_of(&site.member)))
        else {
            return if is_wanted {
                Err(in_between())
            } else if site.runs.is_some()
                || listing.pods.iter().any(|pod| pod.is_sibling(&site.name))
            {
                Ok(self.without_pod(site))
            } else {
                Err(Error::Refused(format!("{} has no pod", site.name)))
            };
        };
        if pod.is_on_silent_node() {
            return Err(Error::Route(format!(
                "the node {} does not report to Kubernetes",
                pod.node()
            )));
        }
        if is_wanted && (pod.phase() == PodPhase::Terminating || pod.node().is_empty()) {
            return Err(in_between());
        }
        let around = listing.surroundings();
        let mut state = PodState {
            hazards: around.hazards(pod),
            rebuild_obstacle: around.rebuild_obstacle(pod),
            ..pod.state()
        };
        let (signs, data) = tokio::join!(
            self.signs(pod),
            self.utilities.data(&self.kubectl, pod, utility_image, state.deleted_claim())
        );
        if signs.is_retrying && state.phase == PodPhase::Running {
            state.phase = PodPhase::Crashing;
        }
        state.exit = signs.exit.filter(|exit| match state.phase {
            // A start script may outlive its etcd.
            PodPhase::Running => {
                !state.is_ready && exit.kind != crate::ExitKind::Unclear && !exit.is_of_earlier_run
            }
            PodPhase::Crashing => true,
            // etcd logs errors at each orderly end, too.
            _ => exit.kind != crate::ExitKind::Unclear,
        });
        (state.logged_member, state.has_utility) = (signs.member, data.is_some());
        state.runs_without_etcd = signs.runs_without_etcd;
        state.start_revision = signs.start_revision;
        let mut launch = launch_in_utility(pod);
        launch.owner.is_starting = matches!(state.phase, PodPhase::Creating | PodPhase::Temporary);
        Ok(Candidate {
            runs: self.runs_in(pod, around.obstacle(pod)),
            launch,
            process: pod.run().map(|started| Process { started, ..Process::default() }),
            data: data.transpose()?.flatten(),
            addresses: Vec::new(),
            pod: Some(state),
        })
    }
}

/// The certificates that can be read from its Secrets, and the clock of this machine.
pub async fn condition(reach: &Reach, site: &Site, pod: &Pod) -> Condition {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64;
    let (mut condition, mut read) = (Condition { now, ..Condition::default() }, HashMap::new());
    condition.running_for_s = pod.state().started_at.map(|start| (now - start).max(0) as u32);
    for (mut file, _) in crate::condition::files(site) {
        if file.role == FileRole::Client || pod.sources(&file.path).is_empty() {
            continue;
        }
        if !read.contains_key(&file.path) {
            read.insert(file.path.clone(), reach.read(&pod.source(&file.path)).await);
        }
        if let Ok(pem) = &read[&file.path] {
            file.certificates = Certificate::all_in(pem);
            condition.files.push(file);
        }
    }
    condition
}
