//! The clusters that the program can open, and the health of the remote ones.
//!
//! The program knows them and passes them in as [`Clusters`], because files and local clusters are
//! not the business of this crate.

use crate::messages::clusters::{ClusterList, ContextFields, ContextHealth};
use crate::messages::msg::{Msg, Reply};
use client::{Credentials, Failure, FailureKind, User};
use operations::cluster::Cluster;
use operations::observer::Observer;
use operations::session::OtherCluster;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The error is a sentence for the user.
pub type Answer<T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send>>;

/// What the program knows of clusters.
pub trait Clusters: Send + Sync {
    fn list(&self) -> Answer<ClusterList>;

    /// The endpoints of a saved cluster and the user for them. Does not ask the user for anything: if
    /// the password is not known, requests are made without a user.
    fn reach(&self, context: String) -> Answer<(Vec<String>, Credentials)>;

    /// The same for the other side of a comparison or a copy, which may be a local cluster, too. It is
    /// an error if the password is not known, or if it `writes` to a cluster that is saved read-only.
    /// `None` for a URL that it does not know.
    fn other(&self, name: String, writes: bool) -> Answer<Option<OtherCluster>>;

    /// The fields of a saved cluster, or suggestions for a new one.
    fn read(&self, context: Option<String>) -> Answer<ContextFields>;

    /// Saves a cluster, in place of the one with the name `replaces`.
    fn save(&self, fields: ContextFields, replaces: Option<String>) -> Answer<()>;

    fn remove(&self, context: String) -> Answer<()>;

    /// Opens a saved cluster as this user from now on, unless it is saved with another one. The password
    /// is known until the program ends.
    fn keep_login(&self, context: String, user: User) -> Answer<()>;
}

/// Time between two polls of a cluster that is only listed.
const POLL_EVERY: Duration = Duration::from_secs(2);

/// The answer as the reply to a request.
pub async fn reply<T>(answer: Answer<T>, reply: fn(T) -> Reply) -> Result<Reply, Failure> {
    answer.await.map(reply).map_err(|text| Failure::new(FailureKind::Server, text))
}

/// Reports the health of a saved cluster whenever it changes. It is found out in the same way as that
/// of an open cluster.
pub async fn follow(clusters: Arc<dyn Clusters>, name: String, messages: mpsc::Sender<Msg>) {
    let report = |health| messages.send(Msg::ContextHealth(name.clone(), health));
    let (endpoints, credentials) = match clusters.reach(name.clone()).await {
        Ok(reached) => reached,
        Err(reason) => {
            let state = health::State::Unknown;
            let health = ContextHealth { state, connecting: false, reason, version: None };
            // Fails only when the session has ended.
            let _ = report(health).await;
            return;
        }
    };
    let observe = || Observer::start(endpoints.clone(), credentials.clone(), POLL_EVERY);
    let mut observer = observe();
    let mut reported = None;
    loop {
        observer.next().await;
        if observer.gone.is_some() {
            observer = observe();
        }
        let health = health_of(&observer.cluster);
        if reported.as_ref() != Some(&health) {
            reported = Some(health.clone());
            if report(health).await.is_err() {
                return;
            }
        }
    }
}

fn health_of(cluster: &Cluster) -> ContextHealth {
    let health::Health { mut state, mut reason } = cluster.health();
    // The list inspects no pods, so it goes by the endpoints alone.
    for endpoint in
        cluster.endpoints.iter().filter(|endpoint| cluster.given.contains(&endpoint.url))
    {
        if endpoint
            .failure
            .as_ref()
            .is_some_and(|failure| failure.kind == FailureKind::OtherCluster)
            && cluster.answers().next().is_some()
        {
            (state, reason) = (
                health::State::Split,
                format!("{} belongs to another cluster than the others", endpoint.url),
            );
        }
    }
    let failed = cluster.endpoints.iter().find_map(|endpoint| endpoint.failure.as_ref());
    // The step at which the connection failed says more than that there is no answer.
    if let Some(failure) = failed.filter(|_| cluster.answers().next().is_none())
        && state == health::State::Unknown
    {
        reason.clone_from(&failure.text);
    }
    let version = cluster.answers().map(|status| status.version.clone()).min();
    ContextHealth {
        state,
        connecting: state == health::State::Unknown && cluster.is_connecting(),
        reason,
        version: version.filter(|version| !version.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Scene, refused};

    #[test]
    fn a_cluster_that_cannot_be_reached_says_why() {
        let mut scene = Scene::new(false, true);
        scene.report(1, Err(refused()));
        let health = health_of(&scene.model.shared.cluster);
        assert_eq!(
            (health.state, health.reason.as_str()),
            (health::State::Unknown, "connection refused")
        );
        assert!(health_of(&Scene::remote(3, true).model.shared.cluster).reason.contains("3 of 3"));
    }
}
