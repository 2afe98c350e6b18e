//! Carries out a task for a member in a pod: the usual script in its utility pod, between requests to
//! Kubernetes.
//!
//! # Invariants
//! - A hold ends with its pod, so each task that changes data first holds the pod that is there now.
//! - The preflight checks the deletions that a plan declares as such, and [`Work::check_deletion`] all others.

use protocol::NodeAction;
use text::shell::{printf, quote};
use tokio::time::{Instant, sleep};

use super::control::Mode::Real;
use super::identity::Identity;
use super::{Kube, POLL_EVERY, Pod, PodPhase, first_start, hazards, inspection, manifests};
use crate::lines::{enter, paths};
use crate::shell::Shell;
use crate::{Claim, Error, Fleet, Need, Outcome, PodTask, Site, Task, run};

/// One task on one pod.
struct Work<'a> {
    fleet: &'a Fleet,
    kube: &'a Kube,
    claim: Option<&'a Claim>,
    site: Site,
    pod: Pod,
}

pub async fn perform(
    fleet: &Fleet,
    kube: &Kube,
    site: &Site,
    task: &Task,
    claim: Option<&Claim>,
) -> Result<Outcome, Error> {
    let state = site.pod.clone().unwrap_or_default();
    let absent = || Error::Refused(format!("the pod {} does not exist", state.name));
    let pod = kube.pod(&state.name).await?.ok_or_else(absent)?;
    let mut work = Work { fleet, kube, claim, site: site.clone(), pod: pod.clone() };
    match task {
        Task::ReadCondition { .. } => {
            return Ok(Outcome::Condition(inspection::condition(&fleet.reach, site, &pod).await));
        }
        Task::Check(Need::Start) => {
            work.check_certificates().await?;
            return Ok(Outcome::Checked {
                notes: kube.check_restart(&pod).await?,
                raises_revision: false,
            });
        }
        Task::Pod(PodTask::Evict) => return kube.evict(&pod).await,
        Task::Pod(PodTask::StartUtility) => {
            work.check_certificates().await?;
            let utility = manifests::utility(
                &pod,
                fleet.utility_image(),
                &Identity::admissible(&pod),
                state.deleted_claim(),
            );
            kube.check_rebuild(&pod, &utility).await?;
            work.start_utility().await?;
        }
        Task::Pod(PodTask::Release) => work.release().await?,
        Task::Act(NodeAction::Kill) => kube.delete(&pod, &["--now"]).await?,
        Task::Act(NodeAction::Start) if pod.has_hold() => kube.end_hold(&pod).await?,
        // A recovery goes on with the volume of the new pod.
        Task::Act(NodeAction::Start | NodeAction::Restart) if state.has_utility => {
            drop(kube.recreate(&pod).await?)
        }
        Task::Act(NodeAction::Start | NodeAction::Restart) => kube.delete(&pod, &[]).await?,
        Task::Act(NodeAction::Stop) => work.hold().await?,
        Task::Act(NodeAction::Wipe) => {
            let moved = work
                .move_aside(&format!(
                    "etcd-tui-wiped-{}",
                    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
                ))
                .await;
            moved.and(kube.utilities.close(&kube.kubectl, &pod.name).await)?;
        }
        Task::MoveAside { work: directory, cluster, .. } if state.deleted_claim().is_some() => {
            work.take_new_volume(directory, *cluster).await?
        }
        Task::MoveAside { work: directory, .. } => work.move_aside(directory).await?,
        Task::Join { work: directory, initial_cluster, .. } => {
            work.first_start(directory, initial_cluster).await?
        }
        Task::NewCluster { work: directory, cluster, .. } => {
            work.new_cluster(task, directory, *cluster).await?
        }
        _ => return run(site, task, claim).await,
    }
    Ok(Outcome::Done)
}

impl Work<'_> {
    fn holder(&self) -> &str {
        self.claim.map_or("etcd-tui", |claim| &claim.holder)
    }

    async fn look(&mut self) -> Result<(), Error> {
        self.site = self.fleet.look(&self.site.name, false).await?;
        Ok(())
    }

    async fn script(&self, lines: &[String]) -> Result<(), Error> {
        Shell::of(&self.site)?.run_with(self.claim, &lines.join("\n"), None).await.map(drop)
    }

    /// Connections that are open outlive their certificates.
    async fn check_certificates(&self) -> Result<(), Error> {
        let condition = inspection::condition(&self.fleet.reach, &self.site, &self.pod).await;
        for file in &condition.files {
            if file
                .certificates
                .iter()
                .all(|certificate| certificate.validity.not_after < condition.now)
            {
                let source = self.pod.source(&file.path);
                return Err(Error::Refused(format!(
                    "{source} has no certificate that is still valid, so a new pod could not connect: renew it"
                )));
            }
        }
        Ok(())
    }

    async fn check_deletion(&self) -> Result<(), Error> {
        if self.pod.phase() == PodPhase::Terminating {
            return Ok(());
        }
        tokio::try_join!(self.check_certificates(), self.kube.check_return(&self.pod)).map(drop)
    }

    async fn recreate_held(&mut self) -> Result<(), Error> {
        self.check_deletion().await?;
        self.pod = self.kube.recreate_held(&self.pod, self.holder()).await?;
        Ok(())
    }

    async fn start_utility(&mut self) -> Result<(), Error> {
        self.kube.utilities.want(&self.pod.name);
        self.look().await
    }

    async fn hold(&mut self) -> Result<(), Error> {
        let is_guarded = self.site.has_shell() && hazards::hook(&self.pod).is_some();
        let kept = quote(&self.site.work_path(".etcd-tui-kept"));
        let guard = |site: &Site, function: &str| {
            [paths(site), format!(r#"{function} {kept} "$data/member" "$wal""#)]
        };
        if is_guarded && !self.pod.has_hold() {
            self.script(&guard(&self.site, "keep_from_hook")).await?;
        }
        // Only the end of a pod stops an ephemeral container.
        if matches!(self.pod.phase(), PodPhase::Temporary | PodPhase::Terminating) {
            self.recreate_held().await?;
        } else {
            self.pod = self.kube.hold(self.pod.clone(), self.holder()).await?;
        }
        self.look().await?;
        if is_guarded {
            self.script(&guard(&self.site, "take_back_from_hook")).await?;
            self.look().await?;
        }
        Ok(())
    }

    async fn move_aside(&mut self, directory: &str) -> Result<(), Error> {
        self.start_utility().await?;
        self.hold().await?;
        run(
            &self.site,
            &Task::MoveAside { work: directory.to_owned(), cluster: 0, member: 0 },
            self.claim,
        )
        .await?;
        let note = manifests::data_note(&self.pod, Some(&self.site.work_path(directory)));
        Ok(self.kube.patch(&self.pod, &note, Real).await?)
    }

    /// The new pod may start before it is held, and its script may join the cluster. That member is the successor
    /// then, and keeps its data.
    async fn take_new_volume(&mut self, directory: &str, cluster: u64) -> Result<(), Error> {
        self.recreate_held().await?;
        self.start_utility().await?;
        let bootstrapped =
            self.site.pod.as_ref().and_then(|pod| pod.bootstrap_ids).map(|ids| ids.member);
        let has_joined = self
            .site
            .data
            .is_some_and(|ids| ids.cluster == cluster && Some(ids.member) != bootstrapped);
        if has_joined { Ok(()) } else { self.move_aside(directory).await }
    }

    async fn new_cluster(
        &mut self,
        task: &Task,
        directory: &str,
        old_cluster: u64,
    ) -> Result<(), Error> {
        let has_new_data = self.site.data.is_some_and(|ids| ids.cluster != old_cluster);
        if has_new_data && self.site.process.is_some() {
            return run(&self.site, task, self.claim).await.map(drop);
        }
        if self.pod.phase() != PodPhase::Temporary {
            self.hold().await?;
            run(&self.site, task, self.claim).await?;
        }
        let member = self.pod.member();
        let alone =
            Vec::from_iter(member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
        self.first_start(directory, &alone.join(",")).await
    }

    /// Runs etcd in an ephemeral container, and returns when it has a log.
    async fn first_start(&mut self, directory: &str, initial_cluster: &str) -> Result<(), Error> {
        if self.pod.phase() != PodPhase::Temporary {
            if self.pod.phase() != PodPhase::Stopped {
                self.hold().await?;
            }
            let launch = first_start::launch(
                &self.pod,
                initial_cluster,
                &format!("{}/config", self.site.work_path(directory)),
            );
            let mut lines = enter(&self.site, directory);
            lines.extend(
                launch
                    .config
                    .iter()
                    .map(|text| format!("{} >\"$work/config\"", printf(text.as_bytes()))),
            );
            lines.push(r#"forget_removal "$data" "$work"; unblock_start "$data""#.to_owned());
            self.script(&lines).await?;
            self.kube.add_container(&self.pod, &launch, Real).await?;
        }
        let began = Instant::now();
        while began.elapsed() < crate::host_timeout() {
            self.look().await?;
            if self.site.pod.as_ref().is_none_or(|pod| pod.phase != PodPhase::Temporary) {
                let block = r#"(fail_to_join "$data" "$wal" "$work") || true"#.to_owned();
                self.script(&[enter(&self.site, directory), vec![block]].concat()).await?;
                return Err(Error::Failed("etcd has exited in its ephemeral container".to_owned()));
            }
            if self.site.data.is_some() && self.site.process.is_some() {
                return Ok(self
                    .kube
                    .patch(&self.pod, &manifests::data_note(&self.pod, None), Real)
                    .await?);
            }
            sleep(POLL_EVERY).await;
        }
        Err(Error::Failed(format!(
            "etcd has not started in its ephemeral container: see `kubectl describe pod {}`",
            self.pod.name
        )))
    }

    /// Lets the StatefulSet create the pod anew, which leaves nothing of the repair.
    async fn release(&mut self) -> Result<(), Error> {
        self.check_deletion().await?;
        if let Some(ids) = self.site.data {
            // The scripts of Bitnami's image, and of others, keep the member's id in a file.
            let is_expected = self.pod.launch.variable("BITNAMI_DEBUG").is_some();
            let renew = format!(
                r#"for file in "$data/member_id" {}; do [ ! -f "$file" ] || echo {id:x} >"$file"; done
if {is_expected}; then echo {id:x} >"$data/member_id"; fi"#,
                quote(&self.site.work_path("member_id")),
                id = ids.member
            );
            self.script(&[paths(&self.site), renew]).await?;
        }
        self.kube.utilities.close(&self.kube.kubectl, &self.pod.name).await?;
        if self.pod.has_hold() { self.kube.delete(&self.pod, &[]).await } else { Ok(()) }
    }
}
