//! `doctor`: examines stopped data directories, and says which of them is best.
//!
//! Invariant: only directories of one cluster are compared, and a damaged one is never the best.

mod page;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use node::doctor::{self, Engine, Report, Weight};
use node::state::membership::Member;
use protocol::UsageError;
use serde_json::{Value, json};
use text::order::Order as _;
use tokio::sync::oneshot;

use super::interrupt::{Interrupted, stop_signal};
use super::open::Directory;
use crate::output::{self, Meter};
use crate::{snapshot_file, state_dir};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 all directories are intact, 1 a directory is in use or cannot be \
                        read, 2 wrong usage, 3 a directory is damaged or does not start."
)]
pub struct Doctor {
    /// Data directories of stopped members, their subdirectories `member`, or archives of them
    #[arg(value_name = "DIR", required = true)]
    pub directories: Vec<PathBuf>,
    /// The member's --wal-dir; give only one DIR with it
    #[arg(long, value_name = "PATH")]
    pub wal_dir: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// One directory, and its place among those of its cluster.
struct Examined {
    path: String,
    report: Report,
    /// Entries of the newest log that it does not have, and whether that number is exact.
    lacks: Option<(u64, bool)>,
    is_best: bool,
}

impl Examined {
    fn status(&self) -> &'static str {
        match self.report.weight() {
            None | Some(Weight::Note) => "ok",
            Some(Weight::Unknown) if self.is_in_use() => "in-use",
            Some(Weight::Unknown) => "unknown",
            Some(Weight::Blocks) => "needs-fix",
            Some(Weight::Damage) => "damaged",
        }
    }

    fn is_in_use(&self) -> bool {
        self.report.problems.iter().any(|it| matches!(it, doctor::Problem::InUse))
    }

    fn engine(&self) -> Option<&'static str> {
        self.report.engine.map(|engine| match engine {
            Engine::Etcd => "etcd",
            Engine::Builtin => "builtin",
        })
    }

    fn name(&self) -> Option<&str> {
        let own =
            self.report.members.iter().flatten().find(|it| Some(it.id) == self.report.member_id);
        own.filter(|own| own.has_started()).map(|own| own.name.as_str())
    }

    /// Scripts read these fields, so they keep their names and meaning.
    fn json(&self) -> Value {
        let report = &self.report;
        let member = |it: &Member| {
            json!({
                "id": text::member_id(it.id),
                "name": it.has_started().then_some(&it.name),
                "peer_urls": it.peer_urls,
                "client_urls": it.client_urls,
                "is_learner": it.is_learner,
            })
        };
        let problems =
            report.problems.iter().map(|it| json!({ "kind": it.kind(), "text": it.to_string() }));
        json!({
            "path": self.path,
            "engine": self.engine(),
            "cluster_version": report.cluster_version,
            "member_id": report.member_id.map(text::member_id),
            "cluster_id": report.cluster_id.map(text::member_id),
            "name": self.name(),
            "members": report.members.as_ref().map(|all| all.iter().map(member).collect::<Value>()),
            "last_term": report.tip.as_ref().map(|tip| tip.term),
            "last_index": report.tip.as_ref().map(|tip| tip.index),
            "commit": report.commit,
            "applied": report.applied,
            "revision": report.revision,
            "database_revision": report.database_revision,
            "status": self.status(),
            "starts": report.starts(),
            "problems": problems.collect::<Value>(),
            "unconfirmed": report.unconfirmed.iter().map(ToString::to_string).collect::<Value>(),
            "best": self.is_best,
            "lacks": self.lacks.map(|(entries, _)| entries),
            "lacks_is_exact": self.lacks.map(|(_, exact)| exact),
        })
    }
}

pub async fn run(arguments: Doctor) -> anyhow::Result<ExitCode> {
    let Doctor { directories, wal_dir, json } = arguments;
    if wal_dir.is_some() && directories.len() > 1 {
        return Err(
            UsageError("--wal-dir belongs to one member: name one directory".to_owned()).into()
        );
    }
    if let [store] = &directories[..]
        && backup_store::is_store(store)
    {
        let problem =
            super::snapshot::store_status(&crate::snapshot_file::Source::of(store), json)?;
        return Ok(ExitCode::from(if problem.is_some() { 3 } else { 0 }));
    }
    let (finished, finish) = oneshot::channel();
    let work = async {
        let wal_dir = wal_dir.clone();
        std::thread::spawn(move || {
            let mut meter = Meter::default();
            let one = |path: &PathBuf| {
                meter.print(&format!("reading {} …", path.display()));
                examine(path, wal_dir.as_deref())
            };
            let all: Vec<Examined> = directories.iter().map(one).collect();
            drop(meter);
            // Refused after an interruption.
            let _ = finished.send(all);
        });
        finish.await
    };
    let mut all = tokio::select! {
        // The signals are caught before a copy is made.
        biased;
        () = stop_signal() => return Err(Interrupted("nothing was changed".to_owned()).into()),
        all = work => all?,
    };
    for cluster in clusters(&all) {
        compare(&mut all, cluster);
    }
    match json {
        true => output::print_json(
            &json!({ "directories": all.iter().map(Examined::json).collect::<Value>() }),
        )?,
        false => output::print(&(page::page(&all) + &page::salvage(&all, wal_dir.as_deref())))?,
    }
    Ok(ExitCode::from(match all.iter().filter_map(|it| it.report.weight()).max() {
        None | Some(Weight::Note) => 0,
        Some(Weight::Unknown) => 1,
        Some(Weight::Blocks | Weight::Damage) => 3,
    }))
}

fn examine(path: &Path, wal_dir: Option<&Path>) -> Examined {
    // Deleted with its content at the end of this function.
    let mut private = None;
    let mut room = |bytes| {
        let directory = private.insert(Directory::create(&state_dir::open()?)?);
        directory.check_room(bytes)?;
        anyhow::Ok(directory.dirs.path().join("copy"))
    };
    let mut room = |bytes| room(bytes).map_err(|error| io::Error::other(output::sentence(&error)));
    let report = match path
        .is_file()
        .then(|| snapshot_file::directory_in(path, &std::env::temp_dir()))
        .transpose()
    {
        Ok(extracted) => {
            doctor::examine(extracted.as_ref().map_or(path, |it| it.path()), wal_dir, &mut room)
        }
        Err(why) => {
            let problem = doctor::Problem::Unreadable {
                path: path.to_owned(),
                source: io::Error::other(why),
            };
            Report { problems: vec![problem], ..Report::default() }
        }
    };
    Examined { path: path.display().to_string(), report, lacks: None, is_best: false }
}

/// The positions of the directories of each cluster. Those of unknown clusters form one group.
fn clusters(all: &[Examined]) -> Vec<Vec<usize>> {
    let identity = |at: usize| all[at].report.cluster_id.map(|id| (id, all[at].report.engine));
    let mut groups: Vec<Vec<usize>> = Vec::new();
    for at in 0..all.len() {
        match groups.iter_mut().find(|group| identity(group[0]) == identity(at)) {
            Some(group) => group.push(at),
            None => groups.push(vec![at]),
        }
    }
    groups
}

/// Two directories whose logs have different histories.
fn fork<'a>(cluster: &[&'a Examined]) -> Option<(&'a Examined, &'a Examined)> {
    for shorter in cluster.iter().filter(|one| one.report.cluster_id.is_some()) {
        for longer in cluster {
            if let (Some(own), Some(other), Some(commit)) =
                (&shorter.report.tip, &longer.report.tip, longer.report.commit)
                && own.contradicts(other, commit)
            {
                return Some((shorter, longer));
            }
        }
    }
    None
}

/// What the database of each directory has.
fn sides(cluster: &[&Examined]) -> Vec<health::sides::Side> {
    let reading = |one: &&Examined| {
        let file = ["member/snap/db", "snap/db"]
            .iter()
            .find_map(|name| std::fs::File::open(Path::new(&one.path).join(name)).ok());
        let table = file.and_then(|file| hosts::keys_of_database(file).ok());
        health::sides::Reading {
            members: vec![one.path.clone()],
            revision: one.report.revision,
            table,
            is_in_step: false,
        }
    };
    health::sides::compare(&Vec::from_iter(cluster.iter().map(reading)))
}

/// Ranks the directories of one cluster by their logs.
fn compare(all: &mut [Examined], mut cluster: Vec<usize>) {
    if fork(&Vec::from_iter(cluster.iter().map(|at| &all[*at]))).is_some() {
        return;
    }
    // Of equal logs, the one that needs no fix and knows more to be committed comes first.
    cluster
        .order_by_key(|at| (all[*at].status() != "ok", std::cmp::Reverse(all[*at].report.commit)));
    let tip = |at: usize| Some((at, all[at].report.cluster_id.and(all[at].report.tip.clone())?));
    let (places, tips): (Vec<usize>, Vec<_>) = cluster.into_iter().filter_map(tip).unzip();
    let mut has_best = false;
    for ranked in doctor::rank(&tips) {
        let one = &mut all[places[ranked.copy]];
        one.lacks = Some((ranked.lacks, ranked.exact));
        one.is_best = !has_best
            && one.report.weight() < Some(Weight::Damage)
            && one.report.revision.is_some();
        has_best |= one.is_best;
    }
}
