//! What the terminal UI can learn of other clusters: those of this machine, and the saved contexts.

use client::{Credentials, User};
use operations::session::{KnownAs, OtherCluster};
use playground::{Client, Home, launch};
use tui::{Answer, ClusterList, ContextFields, ContextSummary, LocalCluster, LocalState};

use crate::contexts::{self, Connection, Contexts, Opening, SavedContext};
use crate::{output, state_dir};

#[derive(Default)]
pub struct KnownClusters {
    /// The cluster beside which a snapshot file is shown.
    pub beside: Option<Connection>,
}

/// Runs some work; its error becomes a sentence.
pub fn answer<T>(work: impl Future<Output = anyhow::Result<T>> + Send + 'static) -> Answer<T> {
    Box::pin(async move { work.await.map_err(|error| output::sentence(&error)) })
}

fn as_other(connection: Connection, writes: bool) -> anyhow::Result<OtherCluster> {
    if writes && let Some(doubt) = &connection.doubt {
        anyhow::bail!("{doubt}: save it again with `context add` before you change it from here");
    }
    Ok(connection.into())
}

impl tui::Clusters for KnownClusters {
    fn list(&self) -> Answer<ClusterList> {
        answer(async {
            let (local, contexts) = (local(state_dir::open()).await, saved());
            let problem = local.as_ref().err().or(contexts.as_ref().err()).map(output::sentence);
            Ok(ClusterList {
                local: local.unwrap_or_default(),
                contexts: contexts.unwrap_or_default(),
                problem,
            })
        })
    }

    fn reach(&self, context: String) -> Answer<(Vec<String>, Credentials)> {
        answer(async move {
            let connection = Connection::unasked(&context).await?;
            Ok((connection.endpoints, connection.credentials))
        })
    }

    fn other(&self, name: String, writes: bool) -> Answer<Option<OtherCluster>> {
        let beside = self.beside.clone().filter(|beside| beside.title == name);
        answer(async move {
            if let Some(connection) = beside {
                return as_other(connection, writes).map(Some);
            }
            if name.contains("://") {
                return Ok(None);
            }
            if !Contexts::open()?.names()?.contains(&name) {
                let home = state_dir::open()?;
                if !home.cluster_names()?.contains(&name) {
                    anyhow::bail!("there is no cluster {name}; a space in a key is written \\x20");
                }
                let view = Client::connect(&home, &name).await?.view().await?;
                return Ok(Some(OtherCluster {
                    endpoints: view.endpoints(),
                    credentials: Credentials::default(),
                    known_as: KnownAs::local(&view),
                }));
            }
            let connection = Connection::unasked(&name).await?;
            if writes && !connection.write {
                anyhow::bail!(
                    "{name} is saved as read-only: e in the list of clusters changes that"
                );
            }
            if let Some(user) = &connection.credentials.user_without_password {
                anyhow::bail!("the password of {user} is not known yet: `:ctx {name}` asks for it");
            }
            as_other(connection, writes).map(Some)
        })
    }

    fn read(&self, context: Option<String>) -> Answer<ContextFields> {
        answer(async move {
            let kube_names = hosts::configured::kube_contexts().await;
            Ok(ContextFields {
                ssh_names: hosts::configured::ssh_hosts(),
                kube_names,
                ..fields_of(context).await?
            })
        })
    }

    fn save(&self, fields: ContextFields, replaces: Option<String>) -> Answer<()> {
        answer(async move {
            let contexts = Contexts::open()?;
            let is_new = replaces.as_ref() != Some(&fields.name);
            if is_new && contexts.names()?.contains(&fields.name) {
                anyhow::bail!("Name: there is a connection {} already", fields.name);
            }
            let before = replaces.as_ref().and_then(|name| contexts.load(name).ok());
            contexts.before_saving(&fields.name).await?;
            let mut context = SavedContext::of_fields(&fields, before).await?;
            let is_latest = contexts::is_yes("Same cluster", &fields.same_cluster)?;
            contexts.save(&fields.name, &context)?;
            let opened =
                Opening { is_latest, may_ask: false, ..Opening::new(&fields.name, &context) }
                    .open(&mut context.arguments())
                    .await;
            // The test that follows shows a failure.
            if let Some(place) = opened.ok().and_then(|opened| opened.kube_place) {
                context.pin(&place);
                contexts.save(&fields.name, &context)?;
            }
            match replaces.filter(|_| is_new) {
                Some(old) => contexts.retire(&old).await,
                None => Ok(()),
            }
        })
    }

    fn remove(&self, context: String) -> Answer<()> {
        answer(async move { Contexts::open()?.retire(&context).await })
    }

    fn keep_login(&self, context: String, user: User) -> Answer<()> {
        answer(async move { Contexts::open()?.keep_login(&context, &user) })
    }
}

/// Those of a saved context, or a suggestion for a new one.
async fn fields_of(context: Option<String>) -> anyhow::Result<ContextFields> {
    if let Some(name) = context {
        return Ok(Contexts::open()?.load(&name)?.fields(&name));
    }
    // A suggestion that cannot be made is no reason to refuse the user's own input.
    let found = contexts::found().await.unwrap_or_default();
    let known = Contexts::open()?.names()?;
    let new = found.into_iter().find(|found| !known.contains(&found.name));
    Ok(new.map_or_else(ContextFields::default, |new| ContextFields {
        origin: new.origin,
        ..new.context.fields(&new.name)
    }))
}

async fn local(home: anyhow::Result<Home>) -> anyhow::Result<Vec<LocalCluster>> {
    let listed = launch::list(&home?).await?;
    let clusters = listed.into_iter().map(|it| LocalCluster {
        state: match (it.health, it.state) {
            (Some(health), _) => LocalState::Running(health),
            (None, "silent") => LocalState::Silent,
            (None, "damaged") => LocalState::Damaged,
            (None, "later-release") => LocalState::LaterRelease,
            (None, _) => LocalState::Stopped,
        },
        name: it.cluster,
        engine: it.engine,
        nodes: it.nodes,
        reason: it.reason.unwrap_or_default(),
    });
    Ok(clusters.collect())
}

fn saved() -> anyhow::Result<Vec<ContextSummary>> {
    let contexts = Contexts::open()?;
    let summary = |name: String| match contexts.load(&name) {
        Ok(context) => ContextSummary {
            name,
            user: context.user_name(),
            endpoints: context.route_title().into_iter().chain(context.endpoints).collect(),
            write: context.write,
            color: context.color,
            problem: None,
        },
        Err(error) => {
            ContextSummary { name, problem: Some(output::sentence(&error)), ..Default::default() }
        }
    };
    Ok(contexts.names()?.into_iter().map(summary).collect())
}
