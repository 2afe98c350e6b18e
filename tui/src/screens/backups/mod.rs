//! The screen Backups: how fresh the cluster's backup store is, and its points in time.
//!
//! Invariant: a store that could not be read is never shown as good.

#[cfg(test)]
pub mod tests;

use client::Failure;
use operations::request::{BackupState, PlanRequest, Restoration};
use operations::time::Now;
use protocol::time_axis::{Point, PointKind, Removed};
use ratatui::layout::Rect;

use super::Screen;
use super::checks::severity_style;
use super::time::axis::Axis;
use super::time::view;
use crate::cluster::shared::Shared;
use crate::commands::{ClusterCommand, Command, Outbox};
use crate::keymap::action::Action;
use crate::messages::clusters::StoreState;
use crate::messages::effect::{AfterRestore, Effect, StoreRequest};
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::{Canvas, Piece, paragraphs};
use crate::widgets::layout;
use crate::widgets::table::Tabular;
use crate::widgets::theme::Tone;

/// While it is shown. Each reading of a store in S3 costs some tens of requests.
const READ_EVERY_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub struct BackupsScreen {
    axis: Axis,
    /// The timeline and revision on which the cursor begins.
    pub looked_at: Option<(u64, i64)>,
    /// Whether the store is being named for a backup.
    is_backup_due: bool,
    state: Option<StoreState>,
    read_at: Option<Now>,
    asked: Option<(RequestId, StoreRequest)>,
    /// Why the user's last request has failed.
    failure: Option<String>,
}

fn time_of(point: &Point) -> String {
    format!("{}@{}", point.revision, point.timeline)
}

impl BackupsScreen {
    fn ask(&mut self, out: &mut Outbox, request: StoreRequest) {
        let id = out.next_id();
        self.asked = Some((id, request.clone()));
        out.send(Effect::Store(id, request));
    }

    /// A new screen whose cursor begins where the user has put this one's.
    pub fn with_same_time(self) -> Self {
        let chosen = self.chosen().map(|point| (point.timeline, point.revision));
        Self { looked_at: chosen.or(self.looked_at), ..Self::default() }
    }

    /// The point at the cursor, unless that only follows the latest one.
    fn chosen(&self) -> Option<Point> {
        let line = self.axis.table.current().filter(|line| line.id > 0 || self.looked_at.is_some());
        line.map(|line| line.point.clone())
    }

    fn is_backing_up(&self) -> bool {
        matches!(self.asked, Some((_, StoreRequest::BackUp(_))))
    }

    fn on_reply(&mut self, shared: &Shared, out: &mut Outbox, outcome: Result<Reply, Failure>) {
        self.asked = None;
        self.read_at = Some(shared.now);
        match outcome {
            Ok(Reply::Store(state)) => {
                let chosen = self.chosen();
                let shown = chosen
                    .as_ref()
                    .map_or(self.looked_at.unwrap_or((u64::MAX, i64::MAX)), |point| {
                        (point.timeline, point.revision)
                    });
                self.axis.load(shared, state.points.as_deref().unwrap_or_default(), shown);
                if let Some(id) = self
                    .axis
                    .table
                    .rows()
                    .iter()
                    .position(|line| Some(&line.point) == chosen.as_ref())
                {
                    self.axis.table.select(&id, shared.now);
                }
                self.state = Some(*state);
            }
            Ok(Reply::StoreKept(place)) => {
                if std::mem::take(self).is_backup_due {
                    self.ask(out, StoreRequest::BackUp(place.clone()));
                }
                out.run(Command::UseStore(place));
            }
            Ok(_) => {
                self.read_at = None;
                out.notify(Tone::Good, "the snapshot is saved and verified");
            }
            Err(failure) => self.failure = Some(failure.text),
        }
    }

    fn use_point(&self, shared: &Shared, out: &mut Outbox, action: Action) {
        let point = self.axis.table.current().map(|line| &line.point);
        let show =
            |point, next| Command::Clusters(ClusterCommand::ShowTime { at: time_of(point), next });
        match (action, point) {
            (_, Some(Point { kind: PointKind::Gap { .. }, .. })) => out.notify(
                Tone::Warn,
                "this time is not covered: choose a row before or after the gap",
            ),
            (Action::Restore, _) => {
                out.run(Command::Request(vec![PlanRequest::Restore(Restoration {
                    file: point.and(shared.session.backup_store.clone()),
                    state: BackupState { at: point.map(time_of), identity: None },
                    ..Restoration::default()
                })]))
            }
            (_, None) => out.notify(Tone::Text, "there is no backup to choose"),
            (Action::PutBack, Some(point)) => out.run(match &point.kind {
                PointKind::BeforeDeletion { removed: Removed::Namespace(name), .. } => {
                    Command::restore_namespace(name, time_of(point))
                }
                _ => show(point, AfterRestore::Compare),
            }),
            (_, Some(point)) => out.run(show(point, AfterRestore::Keys)),
        }
    }

    /// The lines above the axis, and the area that they leave.
    fn head(&self, shared: &Shared) -> (Vec<Piece>, Rect) {
        let mut head =
            Vec::from_iter(self.failure.iter().map(|why| (Tone::Bad, format!("✗ {why}"))));
        match (&shared.session.backup_store, &self.state) {
            (None, _) => head.push((Tone::Text, format!("No backup store is known for {}. Press {} to name a directory or a bucket, new or existing.", shared.session.title, shared.key("Backups", Action::BackupStore)))),
            (Some(place), _) if self.is_backing_up() => head.push((Tone::Accent, format!("saving a snapshot to {} …", place.display()))),
            (Some(place), None) => head.push((Tone::Dim, format!("reading {} …", place.display()))),
            (_, Some(StoreState { finding, points })) => {
                let (tone, glyph) = severity_style(finding.severity);
                let at = text::clock(self.read_at.unwrap_or(shared.now).unix_ms, shared.session.utc_offset_s);
                head.push((tone, format!("{glyph} {} (read at {at})", finding.text)));
                head.extend(points.clone().err().filter(|why| !finding.text.contains(why)).map(|why| (Tone::Warn, why)));
            }
        }
        let deletions = self
            .axis
            .table
            .rows()
            .iter()
            .filter(|line| matches!(line.point.kind, PointKind::BeforeDeletion { .. }))
            .count();
        if deletions > 0 {
            head.push((
                Tone::Warn,
                format!(
                    "▲ {}: press {} to go to the moment before",
                    text::count(deletions, "large deletion"),
                    shared.key("Backups", Action::NextDeletion)
                ),
            ));
        }
        let mut rest = layout::frame(shared.size).body;
        let lines = paragraphs(&head, usize::from(rest.width.saturating_sub(2)));
        layout::take(&mut rest, lines.len());
        (lines, rest)
    }
}

impl Screen for BackupsScreen {
    fn title(&self) -> &'static str {
        "Backups"
    }

    fn number(&self) -> Option<u8> {
        Some(8)
    }

    fn about(&self) -> &'static str {
        "the backups"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        (!shared.session.can_reconnect)
            .then(|| "only a remote cluster has a backup store: `:open` shows any".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        let (head, rest) = self.head(shared);
        canvas.lines(layout::frame(shared.size).body, &head);
        if !self.axis.table.rows().is_empty() {
            view::draw(&self.axis, shared, canvas, rest);
        }
    }

    fn hints(&self, shared: &Shared) -> Vec<Action> {
        match (&shared.session.backup_store, self.axis.table.current()) {
            (None, _) => vec![Action::BackupStore, Action::Restore],
            (_, None) => vec![Action::BackUpNow, Action::BackupStore, Action::Restore],
            _ => vec![
                Action::PutBack,
                Action::Restore,
                Action::BackUpNow,
                Action::Open,
                Action::BackupStore,
                Action::ZoomIn,
                Action::ZoomOut,
            ],
        }
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        let area = view::parts(self.head(shared).1).1;
        Some((&mut self.axis.table, area))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        self.failure = None;
        self.is_backup_due = action == Action::BackUpNow;
        match (action, shared.session.backup_store.clone()) {
            (Action::BackUpNow | Action::BackupStore, _) if self.is_backing_up() => {}
            (Action::BackUpNow, Some(place)) => self.ask(out, StoreRequest::BackUp(place)),
            (Action::BackUpNow | Action::BackupStore, place) => out.prompt_replacing(
                " directory or s3://BUCKET/PREFIX: ",
                &place.unwrap_or_default().to_string_lossy(),
            ),
            (Action::Open | Action::PutBack | Action::Restore, _) => {
                self.use_point(shared, out, action)
            }
            (Action::Refresh, _) => self.read_at = None,
            _ => self.axis.act(shared, out, action),
        }
    }

    fn opened(&mut self, _shared: &Shared, _out: &mut Outbox) {
        self.read_at = None;
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, outcome) if self.asked.as_ref().is_some_and(|(own, _)| *own == id) => {
                self.on_reply(shared, out, outcome)
            }
            other => return Some(other),
        }
        None
    }

    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let is_due = self.read_at.is_none_or(|at| shared.now.since(at) >= READ_EVERY_MS);
        if is_shown
            && is_due
            && self.asked.is_none()
            && shared.cluster.rounds > 0
            && let Some(place) = &shared.session.backup_store
        {
            self.ask(out, StoreRequest::Read(place.clone()));
        }
    }

    fn prompt_entered(
        &mut self,
        _shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        match text.trim() {
            "" => return Err("write a directory or a bucket; tab completes a directory".to_owned()),
            place => self.ask(out, StoreRequest::Keep(place.to_owned())),
        }
        Ok(())
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        if word.is_empty() {
            out.send(Effect::CompleteFile(text.to_owned()));
        }
        word.is_empty()
    }

    fn unfinished(&self) -> Option<String> {
        self.is_backing_up()
            .then(|| "▲ The snapshot for the backup store is not complete.".to_owned())
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.asked.is_none()
    }
}
