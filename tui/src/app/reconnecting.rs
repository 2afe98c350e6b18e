//! Replaces the connection to a remote cluster, so that the session knows what a new one would.
//!
//! Invariant: the old connection stays while a plan, an edit or a dialog needs it.

use operations::cluster::Cluster;
use operations::request::PlanRequest;

use super::model::Model;
use crate::commands::Command;
use crate::messages::effect::{Effect, Remembrance};
use crate::widgets::theme::Tone;

/// Rounds of polling after which a plan no longer waits for silent hosts.
const SURVEYED_WITHIN: u64 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reconnection {
    #[default]
    None,
    Connecting,
    /// The first answers of members and hosts are awaited.
    Surveying,
}

impl Model {
    pub fn begin_with(&mut self, request: PlanRequest) {
        self.enter(Reconnection::Surveying);
        self.out.run(Command::Request(vec![request]));
    }

    fn enter(&mut self, reconnection: Reconnection) {
        self.reconnection = reconnection;
        self.shared.is_reconnecting = reconnection != Reconnection::None;
    }

    pub(super) fn reconnect(&mut self, remembrance: Remembrance) {
        if self.screens.plan.is_running() {
            return self
                .out
                .notify(Tone::Text, "a plan is running: the cluster is checked when it has ended");
        }
        self.assess_again();
        if self.shared.session.can_reconnect {
            self.screens.plan.close_unfinished(&mut self.out);
            self.enter(Reconnection::Connecting);
            self.out.send(Effect::Reconnect(remembrance));
        } else {
            self.screens.certificates = Default::default();
        }
    }

    pub fn can_change_connection(&self) -> bool {
        self.overlay.is_none()
            && self.edits.is_empty()
            && self.screen().editing().is_none()
            && self.unfinished().is_empty()
            && !self.screens.plan.is_cleaning_up()
    }

    pub(super) fn on_reconnected(&mut self, outcome: Result<Vec<String>, String>) {
        let endpoints = match outcome {
            Ok(endpoints) => endpoints,
            Err(why) => {
                self.enter(Reconnection::None);
                return self.shared.cluster.note(
                    self.shared.now,
                    operations::level::Level::Warn,
                    format!("the connection was not renewed: {why}"),
                );
            }
        };
        self.enter(Reconnection::Surveying);
        let mut cluster = Cluster::default();
        cluster.events = std::mem::take(&mut self.shared.cluster.events);
        cluster.history = std::mem::take(&mut self.shared.cluster.history);
        cluster.given.clone_from(&endpoints);
        let polling = cluster.sync_endpoints();
        self.shared.cluster = cluster;
        self.shared.session.endpoints = endpoints;
        self.follow(polling);
        // Their tasks have ended with the old connection.
        self.screens.logs = Default::default();
        self.screens.home = Default::default();
        self.screens.file = Default::default();
        let selected = self.screens.keys.tree.current_key().cloned();
        self.reset_screens(true);
        if let Some(meta) = selected {
            self.screens.keys.tree.want(&meta.key);
        }
    }

    /// After each round of polls.
    pub(super) fn follow_survey(&mut self) {
        let cluster = &self.shared.cluster;
        let are_hosts_seen = !self.shared.session.has_hosts
            || !cluster.sites.is_empty()
                && cluster.sites.iter().all(|site| !site.is_watched() || site.seen.is_some());
        if self.reconnection == Reconnection::Surveying
            && (cluster.is_surveyed() && are_hosts_seen || cluster.rounds > SURVEYED_WITHIN)
        {
            self.enter(Reconnection::None);
        }
    }
}
