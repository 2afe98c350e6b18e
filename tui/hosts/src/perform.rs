//! Carries out a task: looks at the host, verifies whose process and data are there, runs the script.
//!
//! Invariant: nothing is signalled or moved that shows the id of another member.

use protocol::NodeAction;

use crate::commands::{self, checks, copied_wal, script};
use crate::managers::ServiceManager;
use crate::shell::Shell;
use crate::stored::{
    applied_index, examine, examine_ours, read_keys, read_log, read_members, read_our_log, summary,
};
use crate::{
    Claim, Control as _, Error, Fleet, Ids, Need, Outcome, PodTask, Ran, RecentLog, Site, Task,
    condition, kube, snapshot, trial, usage, without_scripts,
};

pub async fn perform(fleet: &Fleet, name: &str, task: &Task, claim: Option<&Claim>) -> Ran {
    let mut commands = Vec::new();
    let outcome = async {
        // A check follows an inspection, and changes nothing.
        let seen = fleet.sites().into_iter().find(|it| it.name == name && it.known().is_ok());
        let site = match seen.filter(|_| {
            matches!(
                task,
                Task::Check(_)
                    | Task::ReadMembers
                    | Task::ReadCondition { .. }
                    | Task::ReadUsage { .. }
                    | Task::ReadRecentLog
            )
        }) {
            Some(site) => site,
            None => fleet.look_before_task(name).await?,
        };
        // Its failure is not shown, so it must not use up the notice of another service manager.
        if matches!(task, Task::ReadMembers | Task::ReadUsage { .. }) {
            return run(&site, task, claim).await;
        }
        if *task == Task::ReadRecentLog {
            let lines = fleet.last_lines(&site, RecentLog::LINES).await?;
            return Ok(Outcome::RecentLog(RecentLog::of(&lines)));
        }
        if let Task::ReadCondition { with_log } = task {
            if let Some(kube) = &fleet.reach.kube {
                return kube::perform(fleet, kube, &site, task, claim).await;
            }
            let mut condition = condition::read(&Shell::of(&site)?, &site).await?;
            if *with_log {
                let shell = Shell::of(&site)?;
                (condition.exit, condition.applied_index) =
                    tokio::join!(fleet.exit(&site), applied_index(&shell, &site));
            }
            return Ok(Outcome::Condition(condition));
        }
        has_same_manager(fleet, &site)?;
        if is_done(&site, task) {
            return Ok(Outcome::Done);
        }
        let listed: Vec<u64> =
            fleet.sites().iter().filter(|it| it.is_listed).map(|it| it.member.id).collect();
        refusal(&site, task, &listed).map_or(Ok(()), |why| Err(Error::Refused(why)))?;
        if let Task::Check(Need::PeerConnections { peers }) = task {
            return trial::try_peers(&site, peers, &fleet.sites()).await;
        }
        commands = commands::commands(&site, task);
        let outcome = match &fleet.reach.kube {
            Some(kube) => kube::perform(fleet, kube, &site, task, claim).await,
            None => run(&site, task, claim).await,
        };
        if task.writes() { after_change(fleet, name, task, outcome).await } else { outcome }
    };
    let outcome = outcome.await;
    Ran { commands, outcome }
}

/// Fails once if the member's service manager is no longer the one that the user knows.
fn has_same_manager(fleet: &Fleet, site: &Site) -> Result<(), Error> {
    let Some(found) = site.manager().map(|manager| manager.identity()) else { return Ok(()) };
    match fleet.owners.lock().insert(site.name.clone(), found.clone()) {
        Some(known) if known != found => Err(Error::Refused(format!(
            "{} now runs as {found}, not as {known}: nothing was done; repeat it if that is right",
            site.name
        ))),
        _ => Ok(()),
    }
}

/// Brings the site up to date, and adds the cause from the member's log to a failed start.
async fn after_change(
    fleet: &Fleet,
    name: &str,
    task: &Task,
    outcome: Result<Outcome, Error>,
) -> Result<Outcome, Error> {
    use NodeAction::{Kill, Restart, Start, Stop};
    let is_start = matches!(
        task,
        Task::Act(Start | Restart) | Task::Join { .. } | Task::Upgrade(_) | Task::NewCluster { .. }
    );
    fleet.note_change(name, is_start);
    if outcome.is_ok() && matches!(task, Task::Act(Kill | Stop)) {
        // The script has seen the process exit.
        fleet.update_site(name, |site| site.process = None);
        return outcome;
    }
    // The site keeps the failure. A one-off process has its own log, which its script quotes.
    let site = fleet.look(name, false).await.unwrap_or_default();
    let is_one_off = site.first_start("") == Some(crate::owner::FirstStart::OneOff);
    match (outcome, site.cause.filter(|_| !is_one_off)) {
        (Err(Error::Failed(why)), Some(cause)) => Err(Error::Failed(format!("{why}: {cause}"))),
        (outcome, _) => outcome,
    }
}

/// Whose process it is, and whose data.
fn ids_found(site: &Site) -> impl Iterator<Item = Ids> {
    site.process.as_ref().and_then(|process| process.ids).into_iter().chain(site.data)
}

/// Whether the task has nothing left to do.
pub fn is_done(site: &Site, task: &Task) -> bool {
    match task {
        Task::Act(NodeAction::Start) => site.process.is_some(),
        Task::Join { member, .. } => {
            site.process.is_some() && ids_found(site).any(|it| it.member == *member)
        }
        _ => false,
    }
}

/// The refusal for a process or data that is not the member's own.
fn foreign_data(site: &Site, is_own: &dyn Fn(Ids) -> bool) -> Option<String> {
    let name = &site.name;
    // All that is in the directory of a local node belongs to it.
    let Ids { member, cluster, .. } =
        ids_found(site).find(|ids| !is_own(*ids) && !site.is_local())?;
    if site.pod.is_some() {
        return Some(format!(
            "the volume of {name} has the data of member {member:x} of cluster {cluster:x}: if that is of no use, `wipe {name}` moves it aside"
        ));
    }
    let (host, directory) = (site.host(), site.launch.data_dir().unwrap_or_default());
    Some(format!(
        "{directory} on {host} belongs to member {member:x} of cluster {cluster:x}, not to {name}: nothing was touched"
    ))
}

/// A pod that has lost its volume bootstraps again, with the ids of its first start.
fn is_bootstrapped(site: &Site, ids: Ids) -> bool {
    let first = site.pod.as_ref().and_then(|pod| pod.bootstrap_ids);
    first.is_some_and(|own| (own.member, own.cluster) == (ids.member, ids.cluster))
}

/// Why a task is not carried out. `listed` are the ids of the present members.
pub fn refusal(site: &Site, task: &Task, listed: &[u64]) -> Option<String> {
    let name = &site.name;
    let foreign = |is_own: &dyn Fn(Ids) -> bool| foreign_data(site, is_own);
    let not_its_own = || foreign(&|ids| ids.member == site.member.id);
    let runs = || site.process.as_ref().map(|_| format!("{name} still runs: stop it first"));
    match task {
        Task::Pod(PodTask::Evict) => site.refusal(NodeAction::Restart),
        Task::Pod(PodTask::StartUtility | PodTask::Release) => site.rebuild_refusal(),
        // The volume of a pod is its own, whatever is on it.
        Task::Act(action @ (NodeAction::Stop | NodeAction::Wipe)) if site.pod.is_some() => {
            site.refusal(*action)
        }
        // An earlier attempt has started it.
        Task::Join { .. } if site.pod.is_some() && site.data.is_none() => site.rebuild_refusal(),
        Task::Act(action @ (NodeAction::Start | NodeAction::Restart)) => {
            site.refusal(*action).or_else(not_its_own).or_else(|| site.start_refusal())
        }
        Task::Act(action @ NodeAction::Wipe) => {
            site.refusal(*action).or_else(runs).or_else(not_its_own)
        }
        Task::Act(action @ NodeAction::Stop) => site.refusal(*action).or_else(not_its_own),
        Task::Act(action) => site
            .refusal(*action)
            .or_else(not_its_own)
            .or_else(|| site.process.is_none().then(|| format!("{name} is not running"))),
        // After the loss of its disk, a member may have started under the id that it had first.
        Task::Verify { cluster } => {
            site.rebuild_refusal().map(|why| why + &commands::replace_by_hand(site)).or_else(|| {
                foreign(&|ids| {
                    ids.member == site.member.id
                        || is_bootstrapped(site, ids)
                        || ids.cluster == *cluster && !listed.contains(&ids.member)
                })
            })
        }
        Task::MoveAside { cluster, member, .. } => site.rebuild_refusal().or_else(|| {
            foreign(&|ids| {
                ids.member == *member
                    || is_bootstrapped(site, ids)
                    || ids.cluster == *cluster && !listed.contains(&ids.member)
            })
        }),
        Task::Join { member, .. } => {
            site.rebuild_refusal().or_else(|| foreign(&|ids| ids.member == *member)).or_else(runs)
        }
        Task::CheckProgram(_) | Task::Upgrade(_) => {
            site.upgrade_refusal().or_else(not_its_own).or_else(|| site.start_refusal())
        }
        Task::Check(_)
        | Task::ReadMembers
        | Task::ReadCondition { .. }
        | Task::ReadUsage { .. }
        | Task::ReadRecentLog
        | Task::Unprepare { .. } => None,
        Task::InstallCertificate { .. } => site.renewal_refusal(),
        Task::Forget => Some(format!("{name} is not a node of a local cluster")),
        Task::ReadLog | Task::ReadKeys | Task::Examine if site.data.is_none() => {
            Some("its data is gone".to_owned())
        }
        Task::ReadLog | Task::ReadKeys | Task::Examine => not_its_own(),
        Task::Prepare { .. } => site.rebuild_refusal().or_else(not_its_own),
        Task::Copy { .. } => site.rebuild_refusal().or_else(runs).or_else(not_its_own),
        // The script knows whether the data in place is the new one already.
        Task::NewCluster { .. } => site.rebuild_refusal(),
    }
}

/// Runs the script of a task on the host of `site`.
pub async fn run(site: &Site, task: &Task, claim: Option<&Claim>) -> Result<Outcome, Error> {
    if site.is_local() {
        match task {
            Task::Check(need) if !os::is_linux() => return without_scripts::check(site, need),
            Task::CheckProgram(_) => os::require_linux("`upgrade` on a local cluster")?,
            _ => {}
        }
    }
    let shell = Shell::of(site)?;
    let is_ours = site.data.is_some_and(|ids| ids.is_ours);
    let manager = site.manager();
    let lines = match (task, manager.as_deref()) {
        (Task::CheckProgram(image), Some(manager)) if manager.image().is_some() => {
            return check_image(site, image);
        }
        (Task::CheckProgram(program), _) => return check_program(&shell, site, program).await,
        (Task::ReadMembers, _) => return read_members(&shell, site).await.map(Outcome::Members),
        (Task::ReadKeys, _) => return read_keys(&shell, site).await.map(Outcome::Keys),
        (Task::ReadLog, _) if is_ours => return read_our_log(&shell, site).await,
        (Task::ReadLog, _) => return read_log(&shell, site).await,
        (Task::ReadCondition { .. }, _) => {
            return condition::read(&shell, site).await.map(Outcome::Condition);
        }
        (Task::ReadUsage { period, peer_urls }, _) => {
            return Ok(Outcome::Usage(Box::new(usage::read(site, *period, peer_urls).await?)));
        }
        (Task::Prepare { snapshot: Some(original), revision, root_password, .. }, _) => {
            let raise = if can_raise_revision(&shell, site).await? {
                None
            } else {
                Some(commands::BUMP.saturating_add(*revision))
            };
            let mut copy = None;
            if raise.is_some() || root_password.is_some() {
                copy = Some(snapshot::changed_copy(original, raise, root_password.clone()).await?);
            }
            let file = Some(copy.as_ref().map_or(original.as_path(), |copy| copy.path()));
            shell.run_with(claim, &script(site, task).join("\n"), file).await?;
            return Ok(Outcome::Done);
        }
        (Task::Check(Need::TrialStart(kind)), _) => return trial::try_start(site, kind).await,
        (Task::Check(Need::PeerConnections { peers }), _) => {
            return trial::try_peers(site, peers, &[]).await;
        }
        (Task::Check(need), Some(manager)) => return check(&shell, site, manager, need).await,
        (Task::Examine, _) if is_ours => return examine_ours(&shell, site).await,
        (Task::Examine, _) => return examine(&shell, site).await,
        (Task::NewCluster { work, is_from_snapshot: false, cluster }, Some(manager))
            if !is_ours =>
        {
            let (before, wal_dir) = copied_wal(site, work);
            let patch = summary(&shell, &before.join("\n"), wal_dir).await?.commit_record();
            commands::new_cluster(site, manager, work, false, *cluster, patch.as_ref())
        }
        _ => script(site, task),
    };
    if !lines.is_empty() {
        // A first start may wait long for a quorum, and must not lock out those who restore one.
        // A preparation is the plan's own, whoever holds the lock by now.
        let claim = claim.filter(|_| !matches!(task, Task::Join { .. } | Task::Unprepare { .. }));
        let ran = shell.run_with(claim, &lines.join("\n"), None).await;
        if let Err(Error::Failed(why)) = &ran {
            return Err(Error::Failed(site.launch.variables.redact(why)));
        }
        ran?;
    }
    Ok(Outcome::Done)
}

async fn can_raise_revision(shell: &Shell, site: &Site) -> Result<bool, Error> {
    let script = format!("tool=$(tool_of {})\nraising \"$tool\" 1", commands::etcd(site));
    Ok(commands::is_ours(site) || !shell.run(&script).await?.is_empty())
}

async fn check(
    shell: &Shell,
    site: &Site,
    manager: &dyn ServiceManager,
    need: &Need,
) -> Result<Outcome, Error> {
    let mut bytes = 0;
    if let Need::NewCluster { snapshot: Some(file) } = need {
        let unreadable = |why| Error::Refused(format!("cannot read {}: {why}", file.display()));
        bytes = file.metadata().map_err(unreadable)?.len();
    }
    let output = shell.run(&checks::check(site, manager, need, bytes).join("\n")).await?;
    let output = String::from_utf8_lossy(&output);
    let notes = output.lines().filter_map(|it| it.strip_prefix("note ")).map(text::printable);
    // The revision of a snapshot can also be raised on this machine.
    let raises_revision = output.ends_with("raises\n") || bytes > 0;
    Ok(Outcome::Checked { notes: notes.collect(), raises_revision })
}

async fn check_program(shell: &Shell, site: &Site, program: &str) -> Result<Outcome, Error> {
    if !program.starts_with('/') {
        return Err(Error::Refused(format!(
            "{program} is not the full path of a binary on {}",
            site.host()
        )));
    }
    let output = shell.run(&commands::check_script(site, program)).await?;
    let output = String::from_utf8_lossy(&output);
    let all = |start: &'static str| {
        output.lines().filter_map(move |it| it.strip_prefix(start)).map(text::printable)
    };
    let not_etcd =
        || Error::Refused(format!("{program} is not etcd: its --version says otherwise"));
    let version = all("etcd Version: ").next().ok_or_else(not_etcd)?;
    Ok(Outcome::Program { version, removed: all("removed ").collect() })
}

fn check_image(site: &Site, image: &str) -> Result<Outcome, Error> {
    let is_plain = image.chars().all(|c| c.is_ascii_alphanumeric() || "./:@-_".contains(c));
    let (Some(version), true) = (etcd_facts::Version::of_image(image), is_plain) else {
        return Err(Error::Refused(format!(
            "{} runs from an image: name one with its version, like etcd:3.7.4-0",
            site.name
        )));
    };
    let flags =
        site.launch.settings().into_iter().filter_map(|it| Some(it.split_once('=')?.0.to_owned()));
    let removed = flags.filter(|flag| version.has_removed(flag)).collect();
    Ok(Outcome::Program { version: version.to_string(), removed })
}
