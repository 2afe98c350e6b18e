//! `du`: prints what takes the space of a cluster's database, or of a snapshot file.
//!
//! It changes nothing. The measurement is [`operations::space`].

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use node::backup::file::{self, Hash};
use operations::space::{self, Entry, EntryKind, History, Progress, Space, SpaceRequest, Usage};
use playground::PlaygroundError;

use super::target::Target;
use crate::output::{self, Meter};
use crate::snapshot_file::{SnapshotFile, Source};
use crate::state_dir;

/// Entries of each list in the text.
const TOP: usize = 10;

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev")))]
pub struct Du {
    /// Local cluster, saved context, client URLs, snapshot file (may be compressed), data directory, or backup store
    #[arg(value_name = "CLUSTER|FILE")]
    pub what: Option<String>,
    #[command(flatten)]
    pub moment: super::open::Moment,
    /// Measure only the keys that begin with this
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Levels of prefixes to list
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub depth: usize,
    /// Entries of each list [default: 10, and with --json all that are known]
    #[arg(long, value_name = "N")]
    pub top: Option<usize>,
    /// Take no snapshot: read the keys, and estimate their history
    #[arg(long)]
    pub estimate: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(arguments: Du) -> anyhow::Result<ExitCode> {
    let space = measure(&arguments).await?;
    let text = match arguments.json {
        true => format!("{:#}\n", space.json(arguments.depth, arguments.top.unwrap_or(usize::MAX))),
        false => report(&space, arguments.depth, arguments.top.unwrap_or(TOP)),
    };
    output::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

async fn measure(arguments: &Du) -> anyhow::Result<Space> {
    let prefix = text::unescape(&arguments.prefix)
        .map_err(|why| PlaygroundError::Usage(format!("--prefix: {why}")))?;
    let home = state_dir::open().map(|home| home.path().to_owned());
    let directory = home.unwrap_or_else(|_| std::env::temp_dir());
    let request = |of_context: Option<char>| {
        let separator = of_context.unwrap_or(crate::settings::load_separator()?) as u8;
        let (prefix, directory) = (prefix.clone(), directory.clone());
        anyhow::Ok(SpaceRequest { prefix, separator, estimate: arguments.estimate, directory })
    };
    let mut meter = Meter::default();
    let report = |progress: Progress| meter.print(&progress.to_string());
    if let Some(path) = file_named(arguments) {
        let measured = of_file(&path, &arguments.moment, &request(None)?, report).await;
        return measured.map_err(|it| Source::of(&path).explain(it));
    }
    if arguments.moment.at.is_some() {
        return Err(PlaygroundError::Usage(
            "--at needs the path of a backup store or a snapshot".to_owned(),
        )
        .into());
    }
    let found = arguments.target.find(arguments.what.as_deref()).await?;
    let request = request(found.separator)?;
    let measured = space::measure(&*found.pool().await?, &request, report).await;
    measured.with_context(|| format!("cannot measure {}", found.title))
}

/// The argument, if it is a file or looks like the path of one.
fn file_named(arguments: &Du) -> Option<PathBuf> {
    let name = arguments.what.as_deref().filter(|_| !arguments.target.has_name())?;
    let path = Path::new(name);
    let is_path = !name.contains(':') && (name.contains('/') || name.ends_with(".db"));
    (is_path
        || backup_store::is_store(path)
            && !super::target::is_local(name)
            && !super::target::is_saved(name)
        || path.is_file()
        || path.join("member").is_dir())
    .then(|| path.to_owned())
}

async fn of_file(
    named: &Path,
    moment: &super::open::Moment,
    request: &SpaceRequest,
    report: impl FnMut(Progress),
) -> anyhow::Result<Space> {
    playground::dirs::create_dir(&request.directory)?;
    // A rebuilt file would not show the free pages of etcd's database.
    let member = node::doctor::member_directory(named);
    let is_etcds = moment.at.is_none()
        && matches!(
            node::doctor::engine(named, &member, &member.join("wal")),
            Ok(node::doctor::Engine::Etcd)
        );
    let source = moment.source(&if is_etcds { member.join("snap/db") } else { named.to_owned() });
    let snapshot = SnapshotFile::open(&source, &request.directory, &Default::default())?;
    let path = &snapshot.path;
    if snapshot.hash()? == Hash::Check {
        file::verify(path, &node::backup::Progress::default())?;
    }
    let before = file::transaction(path)?;
    let measured = space::measure_file(File::open(path)?, request, report).await;
    if file::transaction(path)? != before {
        bail!("a running member writes to it; name the member's client URL instead");
    }
    let mut space = measured?;
    space.notes.extend(is_etcds.then(|| {
        "This is the database alone, without the writes that are only in the log.".to_owned()
    }));
    space.notes.extend(snapshot.notes(&source));
    Ok(space)
}

/// The totals, and a table for each list that is not empty.
fn report(space: &Space, depth: usize, top: usize) -> String {
    let text: String = space.summary().into_iter().map(|(_, line)| line + "\n").collect();
    let indented =
        |(level, entry): (usize, Entry)| (entry.usage, "  ".repeat(level - 1) + &entry.label(0));
    let keys = |list: &[Entry]| list.iter().take(top).map(|it| (it.usage, it.label(0))).collect();
    let resources = space.resources.iter().take(top).map(|it| (it.usage, it.name.clone()));
    let outline = space.root.outline(depth, top);
    // The largest keys are listed already if there are no directories.
    let has_directories =
        outline.is_empty() || outline.iter().any(|(_, it)| it.kind == EntryKind::Prefix);
    let lists: [(&str, Vec<(Usage, String)>); 4] = [
        ("PREFIX", outline.into_iter().map(indented).collect()),
        ("KUBERNETES RESOURCE", resources.collect()),
        ("LARGEST KEYS", if has_directories { keys(&space.largest) } else { Vec::new() }),
        ("HOTTEST KEYS", keys(&space.hottest)),
    ];
    let mut rows = Vec::new();
    for (title, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
        let head = ["TOTAL", "SHARE", "PRESENT", "HISTORY", "KEYS", "OLD VERSIONS", title];
        rows.extend([Vec::new(), head.map(str::to_owned).to_vec()]);
        rows.extend(list.into_iter().map(|(usage, name)| row(space, &usage, name)));
    }
    text + &text::table_with(&rows, |column| column < 6)
}

fn row(space: &Space, usage: &Usage, name: String) -> Vec<String> {
    let size = |bytes: u64| text::size(bytes as i64);
    let of_history = |text: String| match space.history {
        History::Unknown => "?".to_owned(),
        History::Estimated => format!("~{text}"),
        History::Measured => text,
    };
    vec![
        size(usage.total()),
        format!("{:.1} %", usage.percent_of(&space.root.usage)),
        size(usage.bytes),
        of_history(size(usage.history_bytes)),
        text::number(usage.keys),
        of_history(text::number(usage.old_versions)),
        name,
    ]
}
