//! What the terminal UI can ask of the program about the remote cluster that it shows.
//!
//! Invariant: nothing else keeps its connection, so the hosts of a replaced one are no longer watched.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use backup_store::Store;
use tui::{Answer, Reached, StoreState};

use super::{backup_to, report};
use crate::contexts::{self, Connection, Contexts, SavedContext};
use crate::snapshot_file::Source;
use crate::tui_bridge::{self, answer};

#[derive(Clone)]
pub struct OpenCluster(Arc<Mutex<Connection>>);

impl OpenCluster {
    pub fn new(connection: Connection) -> Self {
        Self(Arc::new(Mutex::new(connection)))
    }

    fn lock(&self) -> MutexGuard<'_, Connection> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn connection(&self) -> Connection {
        self.lock().clone()
    }
}

impl tui::OpenCluster for OpenCluster {
    fn reconnect(&self) -> Answer<Reached> {
        let open = self.clone();
        answer(async move {
            let connection = open.connection().again().await?;
            *open.lock() = connection.clone();
            Ok(tui_bridge::reach(connection))
        })
    }

    fn keep_write_access(&self, may_write: bool) {
        self.lock().write = may_write;
    }

    fn keep_store(&self, typed: String) -> Answer<PathBuf> {
        let open = self.clone();
        answer(async move {
            let place = contexts::store_place(&typed)?;
            let mut connection = open.lock();
            if connection.known_as.identity.is_saved_context() {
                let contexts = Contexts::open()?;
                contexts.save(
                    &connection.title,
                    &SavedContext {
                        backup: Some(place.clone()),
                        ..contexts.load(&connection.title)?
                    },
                )?;
            }
            connection.known_as.backup_store = Some(place.clone());
            Ok(place)
        })
    }

    fn read_store(&self, place: PathBuf, cluster_id: Option<u64>) -> Answer<StoreState> {
        let responding = cluster_id.map(|id| (self.connection().into(), id));
        let source = Source::of(&place);
        let read = move || {
            let latest = Store::open(&source.named, None).and_then(|store| store.latest());
            let axis = || match source.store()? {
                Some(store) => anyhow::Ok(store.axis((u64::MAX, i64::MAX))?),
                None => Ok(Vec::new()),
            };
            Ok((latest, axis().map_err(|error| crate::output::sentence(&error))))
        };
        answer(async move {
            let (latest, points) = crate::background::blocking(read).await?;
            Ok(StoreState {
                finding: backup_to::judge(&place, latest, None, responding, false).await,
                points,
            })
        })
    }

    fn back_up(&self, place: PathBuf) -> Answer<()> {
        let cluster = self.connection().into();
        let runtime = tokio::runtime::Handle::current();
        // A backup stays on one thread.
        answer(crate::background::blocking(move || {
            runtime.block_on(backup_to::snapshot(cluster, place))
        }))
    }

    fn report(&self, file: PathBuf) -> Answer<()> {
        let found = self.connection().into();
        answer(
            async move { report::write(found, &Default::default(), Some(&file), false, None).await },
        )
    }
}
