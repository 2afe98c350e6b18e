//! Runs drills for the terminal UI.
//!
//! One drill runs at a time: on the cluster that is shown or, if that one is unsuitable, on a
//! cluster of its own with the same programs. When the user leaves the UI, the drill is stopped,
//! and this program ends after the rollback.

use drills::{Drill, catalogue, placement::summary, report, run};
use playground::{Home, PlaygroundError, spec::ClusterSpec, spec::EngineChoice};
use protocol::{ApplicationKind, ClusterView, DrillOutcome, DrillProgress, DrillSummary};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tui::SupervisorUpdate;

use crate::output;

/// The drills of one session.
pub struct DrillRunner {
    home: Home,
    cluster: String,
    drills: Vec<Drill>,
    running: Option<(watch::Sender<bool>, JoinHandle<()>)>,
}

impl DrillRunner {
    pub fn new(home: Home, cluster: String) -> Self {
        // A test proves that the built-in drills can be read.
        Self { home, cluster, drills: catalogue::all().unwrap_or_default(), running: None }
    }

    /// The catalogue, with where each drill would run now.
    pub fn catalogue(&self, view: &ClusterView) -> Vec<DrillSummary> {
        self.drills.iter().map(|drill| summary(drill, view)).collect()
    }

    /// Starts a drill. Its progress and result are sent to `updates`.
    pub fn start(
        &mut self,
        id: &str,
        application: Option<ApplicationKind>,
        own_cluster: bool,
        updates: mpsc::Sender<SupervisorUpdate>,
    ) -> Result<(), PlaygroundError> {
        if self.running.as_ref().is_some_and(|(_, task)| !task.is_finished()) {
            return Err(PlaygroundError::Refused("another drill is running: ! stops it".into()));
        }
        let Some(drill) = self.drills.iter().find(|drill| drill.id == id).cloned() else {
            return Err(PlaygroundError::Usage(format!("unknown drill {id}")));
        };
        let program = std::env::current_exe().map_err(|error| {
            PlaygroundError::Refused(format!("cannot locate the etcd-tui executable: {error}"))
        })?;
        let engine = match own_cluster {
            true => {
                let spec = ClusterSpec::load(&self.home.cluster(&self.cluster).spec())?;
                EngineChoice::like(&spec, drill.cluster.nodes)
            }
            false => EngineChoice::default(),
        };
        let options = run::RunOptions {
            home: self.home.clone(),
            program,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: (!own_cluster).then(|| self.cluster.clone()),
            remote: None,
            engine,
            seed: 1,
            application,
            detours: Default::default(),
            extras: Default::default(),
        };
        let (stop, stopped) = watch::channel(false);
        self.running = Some((stop, tokio::spawn(run_drill(options, drill, stopped, updates))));
        Ok(())
    }

    pub fn stop(&self) {
        if let Some((stop, _)) = &self.running {
            stop.send_replace(true);
        }
    }

    /// Stops the running drill and waits for its rollback.
    pub async fn close(&mut self) {
        self.stop();
        if let Some((_stop, task)) = self.running.take() {
            if !task.is_finished() {
                output::print_error("etcd-tui: stopping the drill and rolling back its changes …");
            }
            // Fails only after a panic, which has been reported.
            let _ = task.await;
        }
    }
}

async fn run_drill(
    options: run::RunOptions,
    drill: Drill,
    stopped: watch::Receiver<bool>,
    updates: mpsc::Sender<SupervisorUpdate>,
) {
    let (sender, mut changes) = watch::channel(DrillProgress::default());
    let running = run::run(options, drill, stopped, &sender);
    tokio::pin!(running);
    let report = loop {
        tokio::select! {
            report = &mut running => break report,
            Ok(()) = changes.changed() => {
                let progress = changes.borrow_and_update().clone();
                // A full channel drops this state: the next one replaces it, and the drill must not
                // wait for a terminal.
                let _ = updates.try_send(SupervisorUpdate::Drill(Box::new(progress)));
            }
        }
    };
    let last = sender.borrow().clone();
    let outcome = DrillOutcome {
        id: report.drill.clone(),
        title: report.title.clone(),
        verdict: report.verdict,
        why: report.why.clone(),
        report: report::markdown::render(&report),
    };
    // These fail only when the UI has ended.
    let _ = updates.send(SupervisorUpdate::Drill(Box::new(last))).await;
    let _ = updates.send(SupervisorUpdate::DrillEnded(Box::new(outcome))).await;
}
