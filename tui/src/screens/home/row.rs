//! The columns of Home.

use crate::messages::clusters::{ContextHealth, ContextSummary, LocalCluster, LocalState, Place};
use crate::screens::cluster::health_style;
use crate::widgets::table::{Column, Row};
use crate::widgets::theme::Tone;
use health::State;

/// A cluster as it is listed.
#[derive(Debug)]
pub struct ClusterRow {
    pub place: Place,
    pub name: String,
    state: (Tone, String),
    /// Why it has this state.
    pub reason: String,
    version: String,
    /// How it is reached.
    pub detail: String,
}

impl ClusterRow {
    pub fn local(cluster: &LocalCluster) -> Self {
        let nodes = text::count(cluster.nodes, "node");
        let (state, reason) = match cluster.state {
            LocalState::Running(state) => (health_text(state), cluster.reason.clone()),
            LocalState::Stopped => {
                ((Tone::Dim, "■ stopped".to_owned()), format!("{nodes}; enter starts it"))
            }
            LocalState::Silent => {
                let reason = "its supervisor does not respond".to_owned();
                ((Tone::Warn, "? unknown".to_owned()), reason)
            }
            LocalState::LaterRelease => {
                let reason = "it needs a later release of etcd-tui".to_owned();
                ((Tone::Warn, "? unknown".to_owned()), reason)
            }
            LocalState::Damaged => {
                let reason = "its files cannot be read".to_owned();
                ((Tone::Bad, "✗ damaged".to_owned()), reason)
            }
        };
        Self {
            place: Place::Local(cluster.name.clone()),
            name: cluster.name.clone(),
            state,
            reason,
            version: cluster.engine.clone(),
            detail: format!("{nodes} on this machine"),
        }
    }

    pub fn remote(context: &ContextSummary, health: Option<&ContextHealth>) -> Self {
        let (state, reason) = match (&context.problem, health) {
            (Some(problem), _) => ((Tone::Bad, "✗ not usable".to_owned()), problem.clone()),
            (None, Some(health)) if !health.connecting => {
                let is_lost = health.state == health::State::NoQuorum;
                let offer = if is_lost { "open it, then `:recover`; " } else { "" };
                (health_text(health.state), format!("{offer}{}", health.reason))
            }
            (None, _) => ((Tone::Dim, "… connecting".to_owned()), String::new()),
        };
        let mut detail = context.endpoints.join(", ");
        if let Some(user) = &context.user {
            detail.push_str(&format!(" as {user}"));
        }
        detail.push_str(if context.write { ", may be changed" } else { ", read-only" });
        Self {
            place: Place::Context(context.name.clone()),
            name: context.name.clone(),
            state,
            reason,
            version: health.and_then(|health| health.version.clone()).unwrap_or_default(),
            detail,
        }
    }

    fn machine(&self) -> &'static str {
        if matches!(self.place, Place::Local(_)) { "here" } else { "remote" }
    }
}

fn health_text(state: State) -> (Tone, String) {
    match state {
        State::Unknown => (Tone::Warn, "? unknown".to_owned()),
        state => {
            let (tone, glyph) = health_style(state);
            (tone, format!("{glyph} {}", state.label()))
        }
    }
}

impl Row for ClusterRow {
    type Id = Place;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("CLUSTER", |it| it.name.as_str().into()),
        Column::<Self>::text("WHERE", |it| it.machine().into()).priority(2),
        Column::<Self>::text("STATE", |it| it.state.1.as_str().into())
            .cell(|it| (it.state.0, it.state.1.clone())),
        Column::<Self>::text("VERSION", |it| it.version.as_str().into()).priority(3),
        Column::<Self>::text("REASON", |it| it.reason.as_str().into()).flexible(16).priority(1),
    ];

    fn id(&self) -> Place {
        self.place.clone()
    }
}
