//! `logs`: prints the log of one node, or those of all nodes merged by time.
//!
//! On a terminal, lines are formatted for reading with local times, as on the log screen. A pipe or
//! a file gets the lines as the nodes wrote them.

use super::target::{Fallback, POLL_EVERY, Target};
use operations::remote::Remote;
use protocol::selector::{Eligible, Selector};
use std::io::{IsTerminal as _, stdout};
use std::process::ExitCode;
use std::time::Duration;
use text::order::Order as _;

use anyhow::{Context as _, bail};
use clap::Args;
use playground::logs::{self, Follower};
use playground::{Home, launch};
use protocol::ClusterView;

use crate::output;

/// Lines printed of each existing log.
const LINES: usize = 1000;
/// How often the files are read with `--follow`.
const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Logs {
    /// Local cluster or saved context; or a node, of the default cluster or of the one that a flag names
    pub name: Option<String>,
    /// Node [default: all nodes, merged by time]
    pub node: Option<String>,
    /// Keep printing new lines
    #[arg(short, long)]
    pub follow: bool,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(home: &Home, arguments: &Logs) -> anyhow::Result<ExitCode> {
    let Logs { name, node, target, .. } = arguments;
    let (name, node) =
        match (target.has_name() || target.client.has_typed("endpoints")) && node.is_none() {
            true => (None, name.clone()),
            false => (name.as_deref(), node.clone()),
        };
    let target = target.with_cluster(name)?;
    let (view, node, remote) = match target.local_name(None)? {
        Some(cluster) => {
            let (view, node) = find(home, cluster, node).await?;
            let node = node.map(|node| by_role(&view, node));
            (view, node, None)
        }
        None => {
            let remote = target.find(None).await?.controlled(POLL_EVERY).await?;
            if arguments.follow {
                remote.mirror_logs();
            }
            let view = remote.view();
            let node = node.map(|node| by_role(&view, node));
            (view, node, Some(remote))
        }
    };
    let nodes: Vec<(&str, &str)> = view
        .nodes
        .iter()
        .filter(|it| node.as_ref().is_none_or(|node| it.name == *node))
        .map(|it| (it.name.as_str(), it.log_path.as_str()))
        .collect();
    if nodes.is_empty() {
        let known: Vec<&str> = view.nodes.iter().map(|it| it.name.as_str()).collect();
        let node = node.unwrap_or_default();
        bail!("cluster {} has no node {node}: its nodes are {}", view.cluster, known.join(", "));
    }
    let labelled = nodes.len() > 1;
    let mut followers: Vec<(&str, Follower)> =
        nodes.iter().map(|(name, path)| (*name, Follower::from_end(*path))).collect();
    let mut existing = Vec::new();
    for (name, path) in &nodes {
        let lines = match &remote {
            // The copy begins with them.
            Some(_) if arguments.follow => Vec::new(),
            Some(remote) => remote_lines(remote, name, labelled).await?,
            None => logs::tail(path.as_ref(), 0, LINES)?,
        };
        existing.extend(lines.into_iter().map(|line| ((*name).to_owned(), line)));
    }
    let readable = stdout().is_terminal().then(tui::log_reader);
    let shown = |line: String| readable.as_ref().map_or(line.clone(), |read| read(&line));
    output::print(&render(existing, labelled, shown))?;
    if !arguments.follow {
        return Ok(ExitCode::SUCCESS);
    }
    loop {
        tokio::time::sleep(INTERVAL).await;
        let mut fresh = Vec::new();
        for (name, follower) in &mut followers {
            fresh.extend(follower.poll()?.into_iter().map(|line| ((*name).to_owned(), line)));
        }
        output::print(&render(fresh, labelled, shown))?;
    }
}

/// The member that a word such as `leader` stands for; any other word stays.
fn by_role(view: &ClusterView, word: String) -> String {
    let names = Selector::parse_for(&word, &view.nodes)
        .ok()
        .and_then(|it| it.resolve(view, Eligible::Any).ok());
    names.filter(|names| names.len() == 1).map_or(word, |mut names| names.remove(0))
}

/// The last lines of a remote member. Among `several`, one that cannot be read does not stop the others.
async fn remote_lines(remote: &Remote, name: &str, several: bool) -> anyhow::Result<Vec<String>> {
    let site = remote.cluster().site(name).cloned().unwrap_or_default();
    if let Some(trouble) = site.pod.as_ref().and_then(hosts::PodState::trouble) {
        output::print_error(&format!("! the pod of {name} {trouble}"));
    }
    match remote.fleet.log(&site).await.with_context(|| format!("cannot read the log of {name}")) {
        Err(error) if several => {
            output::print_error(&output::sentence(&error));
            Ok(Vec::new())
        }
        lines => lines,
    }
}

/// The local cluster and the node. A single name is a cluster, or else a node of the default cluster.
async fn find(
    home: &Home,
    name: &str,
    node: Option<String>,
) -> anyhow::Result<(ClusterView, Option<String>)> {
    let default = launch::default_name();
    if node.is_some() || home.cluster(name).exists() || !home.cluster(default).exists() {
        return Ok((launch::view(home, name).await?, node));
    }
    let view = launch::view(home, default).await?;
    if view.node(&by_role(&view, name.to_owned())).is_none() {
        let ls = advice::ls();
        bail!("{name} is neither a cluster nor a node of cluster {default}: see {ls}");
    }
    Ok((view, Some(name.to_owned())))
}

/// Merges lines by time; lines of one node keep their order.
fn render(
    mut lines: Vec<(String, String)>,
    labelled: bool,
    shown: impl Fn(String) -> String,
) -> String {
    if labelled {
        let mut times = std::collections::HashMap::new();
        let mut keyed: Vec<(String, (String, String))> = Vec::new();
        for (node, line) in lines {
            // A line without a time, as in a stack trace, belongs to the line before it.
            let last: &mut String = times.entry(node.clone()).or_default();
            if let Some(time) = timestamp(&line) {
                *last = time;
            }
            keyed.push((last.clone(), (node, line)));
        }
        keyed.order_by(|left, right| left.0.cmp(&right.0));
        lines = keyed.into_iter().map(|(_, line)| line).collect();
    }
    lines
        .into_iter()
        .map(|(node, line)| (node, shown(line)))
        .map(|(node, line)| if labelled { format!("{node} | {line}\n") } else { line + "\n" })
        .collect()
}

/// The time of a JSON log line; ISO times of one format sort as text.
fn timestamp(line: &str) -> Option<String> {
    let value: serde_json::Value = serde_json::from_str(line).ok()?;
    value.get("ts")?.as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_merged_by_time_and_stack_traces_stay_together() {
        let line = |node: &str, text: &str| (node.to_owned(), text.to_owned());
        let merged = render(
            vec![
                line("n1", r#"{"ts":"2026-01-01T00:00:01Z","msg":"a"}"#),
                line("n1", "trace of a"),
                line("n1", r#"{"ts":"2026-01-01T00:00:03Z","msg":"c"}"#),
                line("n2", r#"{"ts":"2026-01-01T00:00:02Z","msg":"b"}"#),
            ],
            true,
            |line| line,
        );
        let order: Vec<&str> = merged.lines().map(|line| &line[line.len() - 4..]).collect();
        assert_eq!(order, ["\"a\"}", "of a", "\"b\"}", "\"c\"}"]);
        assert!(merged.starts_with("n1 | {"));
    }

    #[test]
    fn one_node_is_printed_as_it_wrote() {
        assert_eq!(render(vec![("n1".into(), "x".into())], false, |line| line), "x\n");
    }
}
