//! `snapshot`: saves, inspects, restores and exports snapshots in etcd's file format.
//!
//! `node::backup` reads and writes the files. Under the name `etcdutl` (a symlink) the program has
//! etcdutl's command line ([`etcdutl`]).

pub mod arguments;
pub mod etcdutl;
mod for_etcd;
mod print;
mod save;

use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use arguments::{Command, Export, FileCommand, Restore, Status};
use node::backup::{self, Progress, Restored, file::Hash};
use node::bootstrap::initial_cluster::InitialCluster;
use playground::dirs::ClusterDirs;
use playground::spec::ClusterSpec;
use playground::{Engine, PlaygroundError};
use serde_json::json;

use crate::etcd_flags::{self, NodeOptions, Request};
use crate::snapshot_file::{SnapshotFile, Source};
use crate::{download, output};

/// Runs a command of `etcd-tui snapshot`.
pub async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Save(arguments) => save::save(&arguments).await?,
        Command::File(command) => file(&command)?,
        Command::Export(arguments) => return export(&arguments),
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a command that needs only a file.
fn file(command: &FileCommand) -> anyhow::Result<()> {
    match command {
        FileCommand::Status(arguments) => status(arguments),
        FileCommand::Restore(arguments) if arguments.json => {
            output::print_json(&restore(arguments)?.json())
        }
        FileCommand::Restore(arguments) => Ok(output::print(&restore(arguments)?.sentences())?),
    }
}

/// Prints what a backup store covers. Returns its first problem.
pub fn store_status(source: &Source, as_json: bool) -> anyhow::Result<Option<String>> {
    let store =
        source.store().map_err(|it| source.explain(it))?.context("it is not a backup store")?;
    let status = store.status(&std::env::temp_dir()).map_err(|it| source.explain(it))?;
    output::print_either(as_json, &json!(status), &status.text())?;
    Ok(status.problems.into_iter().next())
}

fn status(arguments: &Status) -> anyhow::Result<()> {
    if arguments.moment.at.is_none() && backup_store::is_store(&arguments.file) {
        let problem = store_status(
            &arguments.moment.source(&arguments.file),
            arguments.json || arguments.write_out == arguments::Format::Json,
        )?;
        return problem.map_or(Ok(()), |it| bail!("{}: {it}", arguments.file.display()));
    }
    let file =
        SnapshotFile::open_whole(&arguments.moment.source(&arguments.file), &std::env::temp_dir())?;
    let status = backup::status(&file.path, &Progress::default())?;
    let format = if arguments.json { arguments::Format::Json } else { arguments.write_out };
    output::print(&print::status(&status, format))?;
    // Afterwards, because the figures of a damaged file tell whether it is worth a rescue.
    if file.hash()? == Hash::Check {
        backup::file::verify(&file.path, &Progress::default())?;
    }
    Ok(backup::examination::check_database(&file.path, &Progress::default())?)
}

/// A new data directory.
enum Made {
    Ours(PathBuf, Restored),
    Etcds(PathBuf),
}

impl Made {
    fn json(&self) -> serde_json::Value {
        match self {
            Self::Ours(data_dir, it) => json!({
                "engine": "builtin", "data_dir": data_dir.to_string_lossy(), "revision": it.revision,
                "member_id": text::member_id(it.member_id), "cluster_id": text::member_id(it.cluster_id),
            }),
            Self::Etcds(data_dir) => {
                json!({ "engine": "etcd", "data_dir": data_dir.to_string_lossy() })
            }
        }
    }

    fn sentences(&self) -> String {
        match self {
            Self::Ours(data_dir, restored) => format!(
                "restored {} records, revision {}, to {} as member {:x} of cluster {:x}\n{OURS}\n",
                restored.records,
                restored.revision,
                data_dir.display(),
                restored.member_id,
                restored.cluster_id,
            ),
            Self::Etcds(data_dir) => format!(
                "restored to {} with etcdutl\nthe directory is for etcd; an etcd-tui member \
                 cannot start on it\n",
                data_dir.display()
            ),
        }
    }
}

const OURS: &str = "the directory is for an etcd-tui member; etcd cannot start on it, and needs one \
                    made with --engine etcd";

/// The etcdutl that is to make the directory; `None` for one of ours.
fn chosen_etcdutl(arguments: &Restore) -> anyhow::Result<Option<PathBuf>> {
    match (arguments.engine.map(Engine::from), &arguments.etcdutl) {
        (Some(Engine::Builtin), Some(_)) => {
            let text = "--etcdutl makes a directory for etcd: leave out --engine builtin";
            Err(PlaygroundError::Usage(text.to_owned()).into())
        }
        (Some(Engine::Etcd), None) => for_etcd::find().map(Some),
        (_, named) => Ok(named.clone()),
    }
}

/// Whether the SHA-256 is verified. As in etcdutl, a file without one needs a flag.
fn hash(file: &SnapshotFile, arguments: &Restore) -> anyhow::Result<Hash> {
    if arguments.skip_hash_check {
        return Ok(Hash::Ignore);
    }
    let hash = file.hash()?;
    if hash == Hash::Ignore && !arguments.allow_missing_hash {
        // Fails if the file is cut off, or no database.
        backup::file::Backup::open(&file.path, hash, &Progress::default())?;
        bail!(
            "{}: a copy of member/snap/db has none; add --skip-hash-check",
            backup::Error::NoHash
        );
    }
    Ok(hash)
}

/// Creates a data directory.
fn restore(arguments: &Restore) -> anyhow::Result<Made> {
    if (arguments.bump_revision > 0) != arguments.mark_compacted {
        bail!(
            "--mark-compacted required if --revision-bump > 0: give both --bump-revision N and \
             --mark-compacted, or neither"
        );
    }
    let etcdutl = chosen_etcdutl(arguments)?;
    let member = member(arguments)?;
    let data_dir = match &arguments.data_dir {
        Some(data_dir) => data_dir.clone(),
        None => format!("{}.etcd", arguments.name).into(),
    };
    let room = data_dir.ancestors().find(|it| it.is_dir()).unwrap_or(Path::new("."));
    let file = SnapshotFile::open_whole(&arguments.moment.source(&arguments.file), room)?;
    let hash = hash(&file, arguments)?;
    if let Some(etcdutl) = etcdutl {
        // etcdutl leaves a part of the directory behind if the file is damaged.
        backup::file::Backup::open(&file.path, hash, &Progress::default())?;
        for_etcd::restore(&etcdutl, &file.path, hash, &data_dir, arguments)?;
        return Ok(Made::Etcds(data_dir));
    }
    let restored = backup::restore(&backup::RestoreOptions {
        file: file.path.clone(),
        hash,
        data_dir: data_dir.clone(),
        wal_dir: arguments.wal_dir.clone(),
        name: arguments.name.clone(),
        cluster: member
            .clustering
            .initial_cluster
            .iter()
            .map(|(name, urls)| (name.clone(), urls.iter().map(ToString::to_string).collect()))
            .collect(),
        token: member.clustering.token,
        bump_revision: arguments.bump_revision,
        progress: Progress::default(),
    })?;
    Ok(Made::Ours(data_dir, restored))
}

/// Restores the data of every node of a new local cluster from a file, for `up --from-snapshot`.
pub fn seed(source: &Source) -> impl Fn(&ClusterSpec, &ClusterDirs) -> Result<(), PlaygroundError> {
    move |spec, dirs| {
        if spec.engine != Engine::Builtin {
            return Err(PlaygroundError::Refused(
                "--from-snapshot needs the builtin engine; restore members of an etcd with \
                 `etcdutl snapshot restore`"
                    .to_owned(),
            ));
        }
        let refused = |error: &dyn std::fmt::Display| {
            PlaygroundError::Refused(format!("{}: {error}", source.named.display()))
        };
        let room = dirs.path().ancestors().find(|it| it.is_dir()).unwrap_or(Path::new("."));
        let snapshot = SnapshotFile::open_whole(source, room)
            .map_err(|it| PlaygroundError::Refused(output::sentence(&it)))?;
        let hash = snapshot.hash().map_err(|it| refused(&it))?;
        let members = spec.nodes.iter().map(|node| (node.name.clone(), vec![node.peer_url()]));
        let members: Vec<_> = members.collect();
        for node in &spec.nodes {
            let restored = backup::restore(&backup::RestoreOptions {
                file: snapshot.path.clone(),
                hash,
                data_dir: dirs.data(&node.name),
                wal_dir: None,
                name: node.name.clone(),
                cluster: members.clone(),
                token: spec.token.clone(),
                bump_revision: 0,
                progress: Progress::default(),
            });
            restored.map_err(|it| refused(&it))?;
        }
        Ok(())
    }
}

/// The options of the new member, with the same checks as the flags of a node.
fn member(arguments: &Restore) -> anyhow::Result<NodeOptions> {
    let words = [
        ("name", &arguments.name),
        ("initial-cluster", &arguments.initial_cluster),
        ("initial-cluster-token", &arguments.initial_cluster_token),
        ("initial-advertise-peer-urls", &arguments.initial_advertise_peer_urls),
    ];
    let words = words.map(|(flag, value)| format!("--{flag}={value}"));
    let no_file = |_: &str| Err(std::io::ErrorKind::NotFound.into());
    match etcd_flags::parse(&words, [], no_file)? {
        Request::Run(options) => {
            let texts =
                |urls: &[etcd_flags::HttpUrl]| urls.iter().map(ToString::to_string).collect();
            let advertised: Vec<String> = texts(&options.listen.advertise_peer);
            let listed = &options.clustering.initial_cluster;
            let cluster: Vec<(String, Vec<String>)> =
                listed.iter().map(|(name, urls)| (name.clone(), texts(urls))).collect();
            let name = &options.member.name;
            InitialCluster { name, advertised: &advertised, cluster: &cluster }.check_words()?;
            Ok(*options)
        }
        Request::Help | Request::Version => bail!("cannot read the flags of the member"),
    }
}

fn export(arguments: &Export) -> anyhow::Result<ExitCode> {
    let arguments::ExportFormat::Etcd = arguments.format;
    let source = Source {
        wal_dir: arguments.wal_dir.clone(),
        ..arguments.reading.source(&arguments.data_dir)
    };
    let part = download::Part::create(&arguments.file, download::Existing::Refuse)?;
    let room = download::directory_of(&arguments.file);
    let snapshot = SnapshotFile::open_whole(&source, room)?
        .into_hashed(&source, room)
        .map_err(|it| source.explain(it))?;
    let status = part.fill_from(&snapshot.path).map_err(|it| source.explain(it))?;
    part.publish()?;
    let (file, revision, size) = (
        arguments.file.to_string_lossy(),
        snapshot.revision.unwrap_or(status.revision),
        status.total_size,
    );
    let SnapshotFile { losses, log, unconfirmed, .. } = snapshot;
    let document = json!({
        "file": file, "revision": revision, "size": size, "keys": status.total_keys,
        "losses": losses, "unconfirmed": unconfirmed, "uncommitted": log.uncommitted,
    });
    output::print_either(
        arguments.json,
        &document,
        &format!("exported revision {revision} to {file}, {size} bytes\n"),
    )?;
    Ok(ExitCode::from(if losses.is_empty() { 0 } else { 3 }))
}

/// A plain snapshot for a plan or the supervisor. Its path depends only on the source and its revision, so that an
/// interrupted plan can resume.
pub struct Plain {
    pub path: PathBuf,
    _link: Option<tempfile::TempPath>,
    pub file: SnapshotFile,
}

impl Plain {
    pub fn of(source: &Source) -> anyhow::Result<Self> {
        let room = crate::state_dir::open()?.path().join("extracted");
        playground::dirs::create_dir(&room)?;
        let file = SnapshotFile::open_whole(source, &room)?;
        // The supervisor has another working directory.
        let named = source.named.canonicalize().unwrap_or_else(|_| source.named.clone());
        if !file.is_unpacked() {
            return Ok(Self { path: named, _link: None, file });
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(named.as_os_str().as_encoded_bytes());

        hasher.write_u64(file.in_store.unwrap_or_default().0);
        let path = room.join(format!(
            "{:016x}-{}{}",
            hasher.finish(),
            named.file_name().unwrap_or_default().display(),
            file.revision.map(|it| format!("-at-revision-{it}")).unwrap_or_default()
        ));
        // The link of a process that was killed.
        let _ = std::fs::remove_file(&path);
        std::os::unix::fs::symlink(&file.path, &path)?;
        Ok(Self { _link: Some(tempfile::TempPath::try_from_path(&path)?), path, file })
    }
}
