//! The text of `doctor`: for each cluster a table, the problems, and the best directory.
//!
//! Invariant: what is unknown is shown as `?`.

use node::state::membership::Member;

use super::{Examined, clusters};

const HEAD: [&str; 9] =
    ["DIRECTORY", "MEMBER", "NAME", "STATUS", "TERM", "INDEX", "COMMIT", "APPLIED", "REVISION"];
/// The first column with numbers.
const NUMBERS: usize = 4;

pub(super) fn page(all: &[Examined]) -> String {
    let section =
        |places: Vec<usize>| section(&places.iter().map(|at| &all[*at]).collect::<Vec<_>>());
    clusters(all).into_iter().map(section).collect::<Vec<_>>().join("\n")
}

/// The command for each damaged directory of etcd whose cluster has no intact one here.
pub(super) fn salvage(all: &[Examined], wal_dir: Option<&std::path::Path>) -> String {
    let has_best = |one: &Examined| {
        all.iter().any(|it| it.is_best && it.report.cluster_id == one.report.cluster_id)
    };
    let line = |one: &Examined| {
        let command = wal_dir.map_or_else(
            || advice::salvage(&one.path),
            |log| advice::salvage_with_log(&one.path, &log.to_string_lossy()),
        );
        format!("{command} saves what is readable, and changes nothing\n")
    };
    all.iter()
        .filter(|it| it.status() == "damaged" && it.engine() == Some("etcd") && !has_best(it))
        .map(line)
        .collect()
}

fn section(cluster: &[&Examined]) -> String {
    let mut parts = Vec::new();
    if let Some(id) = cluster.first().and_then(|it| it.report.cluster_id) {
        parts.push(title(id, cluster));
    }
    if cluster.iter().any(|it| it.report.engine.is_some()) {
        let rows = cluster.iter().map(|it| row(it));
        let rows: Vec<_> = std::iter::once(HEAD.map(str::to_owned).to_vec()).chain(rows).collect();
        parts.push(text::table_with(&rows, |column| column >= NUMBERS));
    }
    parts.push(cluster.iter().map(|it| problems(it)).collect());
    parts.push(verdict(cluster));
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// The cluster with its members, as the best directory knows them.
fn title(id: u64, cluster: &[&Examined]) -> String {
    let knowing = cluster.iter().max_by_key(|it| (it.is_best, it.report.members.is_some()));
    let Some(knowing) = knowing else { return String::new() };
    let version = knowing.report.cluster_version.as_deref().map(|it| it.trim_end_matches(".0"));
    let engine = [knowing.engine(), version].into_iter().flatten().collect::<Vec<_>>().join(" ");
    let row = |it: &Member| {
        let role = if it.is_learner { "learner" } else { "voter" };
        let name = if it.has_started() { text::printable(&it.name) } else { "?".to_owned() };
        let urls = text::printable(&it.peer_urls.join(","));
        vec![format!("  {}", text::member_id(it.id)), name, role.to_owned(), urls]
    };
    let rows: Vec<_> = knowing.report.members.iter().flatten().map(row).collect();
    format!("cluster {} ({engine})\n{}", text::member_id(id), text::table(&rows))
}

fn row(one: &Examined) -> Vec<String> {
    let (report, tip) = (&one.report, one.report.tip.as_ref());
    let words = [
        Some(text::printable(&one.path)),
        report.member_id.map(text::member_id),
        one.name().map(text::printable),
        Some(one.status().to_owned()),
    ];
    let revision = report.revision.map(i64::unsigned_abs);
    let numbers =
        [tip.map(|it| it.term), tip.map(|it| it.index), report.commit, report.applied, revision];
    let cells = words.into_iter().chain(numbers.map(|number| number.map(text::number)));
    cells.map(|cell| cell.unwrap_or_else(|| "?".to_owned())).collect()
}

fn problems(one: &Examined) -> String {
    let problems = &one.report.problems;
    let mut lines: Vec<String> = problems.iter().map(|it| format!("  {it}\n")).collect();
    lines.extend(one.report.unconfirmed.iter().map(|part| format!("  {part}\n")));
    if !lines.is_empty() {
        let start = if one.report.starts() == Some(false) { " does not start" } else { "" };
        lines.insert(0, format!("{}{start}:\n", one.path));
    }
    lines.concat()
}

/// Which directory is best, and what the others lack.
fn verdict(cluster: &[&Examined]) -> String {
    let ranked: Vec<_> = cluster.iter().filter_map(|it| Some((it, it.lacks?))).collect();
    if let Some((one, other)) = super::fork(cluster) {
        return format!(
            "The logs of {} and {} have different histories, so none is best. A member may have lost its data and bootstrapped again.\n{}",
            one.path,
            other.path,
            String::from_iter(super::sides(cluster).iter().map(|side| format!("{side}.\n")))
        );
    }
    let newest =
        ranked.iter().filter(|(_, (lacks, _))| *lacks == 0).max_by_key(|(it, _)| it.is_best);
    let Some((newest, _)) = newest.filter(|_| cluster.len() > 1) else { return String::new() };
    let mut text = match cluster.iter().find(|it| it.is_best) {
        Some(best) if newest.is_best => format!("{} is best.\n", best.path),
        Some(best) => {
            format!("{} is the best intact one, but {} has a newer log.\n", best.path, newest.path)
        }
        None => format!("None is known to be intact; {} has the newest log.\n", newest.path),
    };
    for one in cluster.iter().filter(|it| !std::ptr::eq(**it, **newest)) {
        let difference = match one.lacks {
            None => "is not compared".to_owned(),
            Some((0, _)) => "has the same log".to_owned(),
            Some((lacks, exact)) => {
                let least = if exact { "" } else { "at least " };
                let entries = if lacks == 1 { "entry" } else { "entries" };
                format!("lacks {least}{} {entries} of that log", text::number(lacks))
            }
        };
        // The end of a damaged log says little about the database beside it.
        let last = newest.report.tip.as_ref().map(|tip| tip.index);
        let later = one.report.applied.filter(|applied| Some(*applied) > last).map(|applied| {
            format!(", but its database is newer: it has entry {}", text::number(applied))
        });
        text += &format!("  {} {difference}{}\n", one.path, later.unwrap_or_default());
    }
    text
}

#[cfg(test)]
mod tests {
    use node::doctor::{Problem, Report, Tip};

    use super::*;

    /// The verdict on directories `a`, `b`, … with their last index, applied index and damage.
    fn of(directories: &[(u64, u64, bool)]) -> String {
        let one = |(name, &(index, applied, is_damaged)): (char, &(u64, u64, bool))| {
            let report = Report {
                cluster_id: Some(1),
                tip: Some(Tip::new(2, index)),
                applied: Some(applied),
                revision: Some(1),
                problems: Vec::from_iter(is_damaged.then_some(Problem::CorruptAlarm)),
                ..Report::default()
            };
            Examined { path: name.to_string(), report, lacks: None, is_best: false }
        };
        let mut all: Vec<_> = ('a'..).zip(directories).map(one).collect();
        super::super::compare(&mut all, (0..directories.len()).collect());
        verdict(&all.iter().collect::<Vec<_>>())
    }

    #[test]
    fn a_damaged_directory_is_never_best_but_its_newer_data_is_mentioned() {
        assert_eq!(of(&[(9, 9, true), (9, 9, false)]), "b is best.\n  a has the same log\n");
        assert_eq!(
            of(&[(9, 9, true), (8, 8, false)]),
            "b is the best intact one, but a has a newer log.\n  b lacks 1 entry of that log\n"
        );
        assert!(of(&[(3, 9, true), (8, 8, false)]).ends_with("is newer: it has entry 9\n"));
        assert!(of(&[(3, 3, true), (8, 8, true)]).starts_with("None is known to be intact; b has"));
    }
}
