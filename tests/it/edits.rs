//! Edits and undo of the crate `operations`, on a running member.

use std::sync::Arc;
use std::time::Instant;

use client::key_range::KeyRange;
use client::{Credentials, Pool};
use operations::edits::{
    Content, EditOutcome, EditPreview, EditRequest, EditSource, EditUpdate, KeyEdit, ShortEdit,
};
use operations::journal::Journal;
use operations::session::ClusterSession;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::support::cluster::Cluster;
use crate::support::tools::Engine;

const PREFIX: &str = "/etcd-tui-test/";

struct Session {
    context: ClusterSession,
    _directory: tempfile::TempDir,
}

fn on_member(test: impl AsyncFnOnce(&str)) {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(test(&cluster.nodes[0].client_url()));
}

fn session(url: &str) -> Session {
    let directory = tempfile::tempdir().expect("a directory");
    let pool = Arc::new(Pool::new(Credentials::default()));
    pool.set_endpoints(&[url.to_owned()]);
    let journal = Some(Journal::new(directory.path()));
    let context = ClusterSession {
        pool,
        journal,
        cluster: "test".to_owned(),
        others: None,
        means: Default::default(),
    };
    Session { context, _directory: directory }
}

impl Session {
    /// Plans an edit, makes it if it changes something, and returns what was planned and done. With
    /// `stop_at`, it is dropped when so many keys are done, as if the program was killed.
    async fn run(&self, source: EditSource, stop_at: Option<u64>) -> (EditPreview, EditOutcome) {
        let (sender, mut updates) = mpsc::channel(16);
        let edit = EditRequest { title: "test".to_owned(), source };
        let (mut planned, task) = self.context.clone().plan_and_make(edit, None, sender);
        let mut tasks = JoinSet::new();
        tasks.spawn(task);
        let mut preview = EditPreview::default();
        while let Some(update) = updates.recv().await {
            match update {
                EditUpdate::Planned(it) if it.total() == 0 => return (it, EditOutcome::default()),
                EditUpdate::Planned(it) => {
                    preview = it;
                    planned.make();
                }
                EditUpdate::Progress { done, .. } if preview.total() > 0 => {
                    if stop_at.is_some_and(|least| done >= least) {
                        return (preview, EditOutcome { done, ..EditOutcome::default() });
                    }
                }
                EditUpdate::Progress { .. } => {}
                EditUpdate::Refused(failure) => panic!("refused: {}", failure.text),
                EditUpdate::Ended(outcome) => return (preview, outcome),
                EditUpdate::Exported { .. } => return (preview, EditOutcome::default()),
            }
        }
        panic!("the edit ended without an outcome");
    }

    /// All keys below the prefix with their values.
    async fn keys(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut pages = client::pages::Pages::new(vec![KeyRange::of_prefix(PREFIX.as_bytes())], 0);
        let mut keys = Vec::new();
        while let Some(kvs) = pages.next(&self.context.pool).await.expect("read") {
            keys.extend(kvs.iter().map(|kv| (kv.key.to_vec(), kv.value.to_vec())));
        }
        keys
    }

    /// Deletes everything below the prefix, and creates this many keys.
    async fn fill(&self, count: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.run(everything(), None).await;
        let put = |number: usize| KeyEdit {
            key: format!("{PREFIX}a/{number:07}").into_bytes(),
            expect: 0,
            new: Some(Content { value: format!("value {number} \0").into_bytes(), lease: 0 }),
        };
        let (_, outcome) = self.run(EditSource::Keys((0..count).map(put).collect()), None).await;
        assert_eq!(outcome.done, count as u64);
        self.keys().await
    }
}

fn everything() -> EditSource {
    EditSource::Delete(vec![KeyRange::of_prefix(PREFIX.as_bytes())])
}

fn put(key: &str, value: &str, expect: i64) -> EditRequest {
    let new = Some(Content { value: value.into(), lease: 0 });
    let key = format!("{PREFIX}{key}").into_bytes();
    EditRequest::keys("put", vec![KeyEdit { key, expect, new }])
}

#[test]
fn a_deleted_prefix_comes_back_even_after_a_kill() {
    on_member(async |url| {
        let session = session(url);
        let before = session.fill(20_000).await;
        let started = Instant::now();
        let (preview, outcome) = session.run(everything(), None).await;
        assert_eq!(
            (preview.deleted, outcome.done, session.keys().await.len()),
            (20_000, 20_000, 0)
        );
        eprintln!("deleted 20,000 keys in {:?}", started.elapsed());
        let started = Instant::now();
        let (preview, outcome) = session.run(EditSource::Undo(None), None).await;
        assert_eq!((preview.created, outcome.done), (20_000, 20_000));
        eprintln!("undone in {:?}", started.elapsed());
        assert!(session.keys().await == before);
        // Killed in the middle.
        let (_, outcome) = session.run(everything(), Some(1_000)).await;
        // The transactions that were under way are applied before a later one.
        session.context.clone().edit(put("later", "", 0)).await.expect("written");
        session.run(EditSource::Undo(None), None).await;
        let left = session.keys().await.len();
        assert!(left < 20_000 && left > 0, "{left} left, {} done", outcome.done);
        let (preview, _) = session.run(EditSource::Undo(None), None).await;
        assert_eq!((preview.created, preview.same), (20_000 - left as u64, left as u64));
        assert!(session.keys().await == before);
        session.run(everything(), None).await;
    });
}

#[test]
fn an_undo_leaves_alone_what_was_written_since_and_can_be_undone() {
    on_member(async |url| {
        let session = session(url);
        session.fill(3).await;
        session.run(everything(), None).await;
        let written = session.context.clone().edit(put("a/0000001", "newer", 0)).await;
        assert!(
            matches!(written, Ok(ShortEdit::Written { revision }) if revision > 0),
            "{written:?}"
        );
        let late = session.context.clone().edit(put("a/0000001", "late", 0)).await;
        assert!(matches!(late, Ok(ShortEdit::Conflict(keys)) if keys.len() == 1));
        let Ok(entries) = session.context.clone().entries().await else {
            panic!("no journal");
        };
        let deletion = entries.iter().rev().nth(1).expect("an entry");
        assert!(deletion.command.starts_with("etcdctl del --prefix"), "{}", deletion.command);
        let undo = EditSource::Undo(Some(deletion.id.clone()));
        let (preview, outcome) = session.run(undo, None).await;
        assert_eq!((preview.created, preview.refused.count, outcome.done), (2, 1, 2));
        assert_eq!(preview.refused.names, [format!("{PREFIX}a/0000001")]);
        assert_eq!(session.keys().await.len(), 3);
        let Ok(entries) = session.context.clone().entries().await else {
            panic!("no journal");
        };
        let undo = EditSource::Undo(entries.last().map(|entry| entry.id.clone()));
        let (preview, _) = session.run(undo, None).await;
        assert_eq!((preview.deleted, session.keys().await.len()), (2, 1));
        session.run(everything(), None).await;
    });
}

#[test]
fn an_undo_does_not_take_back_what_another_client_did_in_its_place() {
    on_member(async |url| {
        let (session, other) = (session(url), session(url));
        let before = session.fill(3).await;
        let (sender, mut updates) = mpsc::channel(16);
        let edit = EditRequest { title: "test".to_owned(), source: everything() };
        let (mut planned, task) = session.context.clone().plan_and_make(edit, None, sender);
        let task = tokio::spawn(task);
        while !matches!(updates.recv().await.expect("a plan"), EditUpdate::Planned(_)) {}
        other.run(EditSource::Delete(vec![KeyRange::of_prefix(&before[2].0)]), None).await;
        planned.make();
        task.await.expect("made");
        let (preview, _) = session.run(EditSource::Undo(None), None).await;
        assert_eq!(preview.created, 2);
        assert!(session.keys().await == before[..2]);
        session.run(everything(), None).await;
    });
}

#[test]
fn keys_are_renamed_copied_exported_and_imported() {
    on_member(async |url| {
        let session = session(url);
        let before = session.fill(300).await;
        let (from, to) = (format!("{PREFIX}a/").into_bytes(), format!("{PREFIX}b/").into_bytes());
        let copy = |moves| EditSource::Copy {
            ranges: vec![KeyRange::of_prefix(&from)],
            from: from.clone(),
            to: to.clone(),
            moves,
            cluster: None,
        };
        let (preview, outcome) = session.run(copy(true), None).await;
        assert_eq!((preview.created, preview.deleted, outcome.done), (300, 300, 600));
        let renamed = session.keys().await;
        assert!(renamed.len() == 300 && renamed.iter().all(|(key, _)| key.starts_with(&to)));
        session.run(EditSource::Undo(None), None).await;
        assert!(session.keys().await == before);
        let elsewhere = EditSource::Copy {
            ranges: vec![KeyRange::of_prefix(&from)],
            from: from.clone(),
            to: to.clone(),
            moves: false,
            cluster: Some(url.to_owned()),
        };
        let (preview, outcome) = session.run(elsewhere, None).await;
        assert_eq!((preview.created, outcome.done), (300, 300));
        session.run(EditSource::Undo(None), None).await;
        assert!(session.keys().await == before);
        for name in ["keys.json", "keys.yaml", "keys.sh"] {
            let path = session._directory.path().join(name);
            let ranges = vec![KeyRange::of_prefix(PREFIX.as_bytes())];
            session.run(EditSource::Export(ranges, path.clone()), None).await;
            session.run(everything(), None).await;
            let (preview, _) = session.run(EditSource::Import(path.clone()), None).await;
            assert_eq!(preview.created, 300, "{name}");
            assert!(session.keys().await == before, "{name}");
            let (preview, _) = session.run(EditSource::Import(path), None).await;
            assert_eq!((preview.same, preview.total()), (300, 0), "{name}");
        }
        session.run(everything(), None).await;
    });
}
