//! The log of a member's pod, and what it shows about the member.
//!
//! Invariant: while a restarted container is not ready, the log of its previous run comes first.

use std::collections::HashMap;
use std::time::Duration;

use etcd_facts::log_line::{LogLine, bare};
use serde_json::Value;
use tokio::process::Child;
use tokio::time::Instant;

use super::{Kube, Pod, PodPhase};
use crate::{Error, Exit, ExitKind, child};

const LINES_FOR_SIGNS: usize = 300;
/// For a container that runs, and is not ready.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(10);
const KUBELET_ASKED_EVERY: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub struct Signs {
    pub exit: Option<Exit>,
    /// The id under which etcd has last run.
    pub member: Option<u64>,
    /// The revision of its database when etcd last started.
    pub start_revision: Option<i64>,
    /// Whether that exit was one of the previous run, and the present one has not come further yet.
    pub is_retrying: bool,
    pub runs_without_etcd: u32,
}

/// For each pod: the state in which its log was read, when, and what it showed.
pub type SignCache = parking_lot::Mutex<HashMap<String, (String, Instant, Signs)>>;

impl Signs {
    pub fn of(previous: &[String], present: &[String]) -> Self {
        let member_in = |line: &String| {
            let parsed = LogLine::parse(line)?;
            u64::from_str_radix(parsed.field("local-member-id")?, 16).ok().filter(|id| *id != 0)
        };
        let fatal = |log| Exit::of(log).filter(|exit| exit.kind != ExitKind::Unclear);
        let member = present.iter().rev().find_map(member_in);
        let earlier = fatal(previous).filter(|_| member.is_none());
        let lacks_etcd =
            |log: &&[String]| !log.is_empty() && !log.iter().any(|line| is_of_server(line));
        Self {
            runs_without_etcd: [present, previous].into_iter().take_while(lacks_etcd).count()
                as u32,
            is_retrying: earlier.is_some(),
            start_revision: start_revision(present).or_else(|| start_revision(previous)),
            exit: fatal(present).or(earlier).or_else(|| Exit::of(present)),
            member: member.or_else(|| previous.iter().rev().find_map(member_in)),
        }
    }
}

/// A start script runs etcdctl and etcdutl, which log in the server's format.
fn is_of_server(line: &str) -> bool {
    let of_tools =
        ["etcd-client", r#""logger":"client""#, "retry_interceptor.go", "snapshot/v3_snapshot.go"];
    let (head, _) = line.split_once(r#""msg":"#).unwrap_or_default();
    // etcdctl also warns of its own variables.
    let is_of_tool = of_tools.iter().any(|mark| head.contains(mark)) || line.contains("ETCDCTL_");
    LogLine::parse(line).is_some() && !is_of_tool
}

/// The first value of a field in a log of JSON lines.
fn first_value(log: &[String], field: &str) -> Option<Value> {
    let mut lines = log.iter().filter(|line| line.contains(field));
    lines.find_map(|line| serde_json::from_str::<Value>(line).ok()?.get(field).cloned())
}

fn start_revision(log: &[String]) -> Option<i64> {
    first_value(log, "current-rev")?.as_i64()
}

fn arguments(pod: &Pod, lines: usize) -> [String; 4] {
    let container = pod.temporary().map_or_else(|| pod.container_name(), |(name, _)| name);
    [
        "logs".to_owned(),
        pod.reference(),
        format!("--container={container}"),
        format!("--tail={lines}"),
    ]
}

impl Kube {
    async fn read_log(
        &self,
        pod: &Pod,
        lines: usize,
        flags: &[&str],
    ) -> Result<Vec<String>, Error> {
        let arguments = arguments(pod, lines);
        let output =
            self.kubectl.run(&[&arguments.each_ref().map(String::as_str), flags].concat()).await?;
        Ok(String::from_utf8_lossy(&output).lines().map(|line| bare(line).into_owned()).collect())
    }

    /// The logs of the previous and of the present run.
    async fn runs(&self, pod: &Pod, lines: usize) -> Result<[Vec<String>; 2], Error> {
        let present = self.read_log(pod, lines, &[]).await;
        // For a container that waits, the kubelet gives the last run by itself, or one line if that is gone.
        let has_last_run = pod.run().is_none() && present.as_ref().is_ok_and(|log| log.len() > 1);
        if pod.is_ready() || pod.state().restarts == 0 || pod.has_hold() || has_last_run {
            return Ok([Vec::new(), present?]);
        }
        match self.read_log(pod, lines, &["--previous"]).await {
            Ok(previous) if pod.run().is_some() || present.as_ref() != Ok(&previous) => {
                Ok([previous, present.unwrap_or_default()])
            }
            _ => Ok([Vec::new(), present?]),
        }
    }

    /// The API server gets a log from the kubelet itself.
    pub(super) async fn ask_kubelet(&self, pod: &mut Pod) {
        let known = self.kubelets.lock().get(&pod.node()).copied();
        if let Some((_, responds)) = known.filter(|(at, _)| at.elapsed() < KUBELET_ASKED_EVERY) {
            pod.has_live_node = responds;
            return;
        }
        let read = tokio::time::timeout(crate::SLOW_AFTER, self.read_log(pod, 0, &[])).await;
        pod.has_live_node = matches!(read, Ok(Ok(_)));
        self.kubelets.lock().insert(pod.node(), (Instant::now(), pod.has_live_node));
    }

    async fn existing(&self, name: &str) -> Result<Pod, Error> {
        self.pod(name)
            .await?
            .ok_or_else(|| Error::Refused(format!("the pod {name} does not exist")))
    }

    pub async fn log(&self, pod: &str, lines: usize) -> Result<Vec<String>, Error> {
        Ok(self.runs(&self.existing(pod).await?, lines).await?.concat())
    }

    pub async fn follow_log(&self, pod: &str, lines: usize) -> Result<Child, Error> {
        let pod = self.existing(pod).await?;
        // A refusal is an error here, and not an empty log.
        self.read_log(&pod, 0, &[]).await?;
        let started =
            self.kubectl.command(&[])?.args(arguments(&pod, lines)).arg("--follow").spawn();
        started.map_err(|error| child::not_run("kubectl", &error))
    }

    /// kubectl for the previous run, if there was one, and for the present one; with whether it must succeed.
    /// The kubelet may have removed the previous one, and gives neither a rotated file nor an earlier run.
    pub async fn whole_logs(&self, pod: &str) -> Result<Vec<(Child, bool)>, Error> {
        let pod = self.existing(pod).await?;
        let start = |flags: &[&str]| {
            let mut command = self.kubectl.command(&[])?;
            command.args(arguments(&pod, 0)).args(["--tail=-1", "--timestamps"]).args(flags);
            command.spawn().map_err(|error| child::not_run("kubectl", &error))
        };
        let mut runs = Vec::new();
        if pod.state().restarts > 0 {
            runs.push((start(&["--previous"])?, false));
        }
        runs.push((start(&[])?, true));
        Ok(runs)
    }

    async fn beginning(&self, pod: &Pod) -> Vec<String> {
        self.read_log(pod, 0, &["--tail=-1", "--limit-bytes=32768"]).await.unwrap_or_default()
    }

    /// The data directory with which it has started, unless the beginning of its log is gone.
    pub(super) async fn logged_data_dir(&self, pod: &Pod) -> Option<String> {
        first_value(&self.beginning(pod).await, "data-dir")?.as_str().map(str::to_owned)
    }

    /// A log that cannot be read shows nothing.
    pub(super) async fn signs(&self, pod: &Pod) -> Signs {
        let phase = pod.phase();
        if !matches!(phase, PodPhase::Running | PodPhase::Crashing | PodPhase::Stopped) {
            return Signs::default();
        }
        let state = format!("{} {} {:?}", pod.uid(), pod.container_status(), pod.temporary());
        if let Some((known, at, signs)) = self.signs.lock().get(&pod.name)
            && *known == state
            && (pod.is_ready() || phase == PodPhase::Stopped || at.elapsed() < READ_AGAIN_AFTER)
        {
            return signs.clone();
        }
        let read = tokio::time::timeout(crate::SLOW_AFTER, self.runs(pod, LINES_FOR_SIGNS)).await;
        let [previous, present] = read.ok().and_then(Result::ok).unwrap_or_default();
        let mut signs = Signs::of(&previous, &present);
        if present.len() >= LINES_FOR_SIGNS
            && let Ok(beginning) =
                tokio::time::timeout(crate::SLOW_AFTER, self.beginning(pod)).await
        {
            signs.start_revision = start_revision(&beginning).or(signs.start_revision);
        }
        self.signs.lock().insert(pod.name.clone(), (state, Instant::now(), signs.clone()));
        signs
    }
}
