//! The member table. In a narrow terminal the least important columns are dropped. A member that
//! does not answer shows the reason instead of old numbers.

use super::member_note;
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Column, Look, Row, Table};
use crate::widgets::theme::Tone;
use client::members::MemberStatus;
use health::rules::{LAG_HIGH, QUOTA_HIGH};
use operations::cluster::member_row::{MemberRow, Reach};
use protocol::{NodeState, Role};
use ratatui::layout::Rect;

/// A member in the table.
#[derive(Debug)]
pub struct MemberLine {
    pub row: MemberRow,
    /// Why it does not answer, if it does not.
    reason: Option<String>,
    /// Whether the leader is sending it a snapshot.
    pub gets_snapshot: bool,
}

impl MemberLine {
    pub fn new(shared: &Shared, row: MemberRow, gets_snapshot: bool) -> Self {
        let reason = (!row.healthy()).then(|| match gets_snapshot {
            true => "the leader sends it a snapshot".to_owned(),
            false => reason(shared, &row),
        });
        Self { row, reason, gets_snapshot }
    }

    fn status(&self) -> Option<&MemberStatus> {
        self.row.status.as_ref()
    }

    fn pid(&self) -> Option<i64> {
        self.row.process.as_ref()?.pid.map(i64::from)
    }
}

impl Row for MemberLine {
    /// Names can be missing or equal; a node keeps its name when its member is replaced.
    type Id = (String, Option<u64>);

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("NAME", |it| it.row.name.as_str().into())
            .cell(|it| (Tone::Title, it.row.name.clone()))
            .flexible(24)
            .always(),
        Column::<Self>::text("ROLE", |it| it.row.role.as_str().into())
            .cell(|it| role_cell(&it.row))
            .always(),
        Column::<Self>::text("STATE", |it| it.row.state_label().into())
            .cell(|it| state_cell(&it.row))
            .always(),
        Column::<Self>::text("ID", |it| it.row.id.map(text::member_id).unwrap_or_default().into())
            .priority(6)
            .always(),
        Column::<Self>::number("TERM", |it| Some(it.status()?.term as i64)).priority(5),
        Column::<Self>::number("APPLIED", |it| Some(it.status()?.applied_index? as i64))
            .priority(2),
        Column::<Self>::number("COMMIT", |it| Some(it.status()?.commit_index as i64)).priority(7),
        Column::<Self>::number("LAG", |it| Some(it.row.lag? as i64)).cell(lag_cell).priority(2),
        Column::<Self>::size("DB", |it| Some(it.status()?.db_size)).priority(3),
        Column::<Self>::size("IN USE", |it| it.status()?.db_in_use).priority(7),
        Column::<Self>::size("QUOTA", |it| it.status()?.quota)
            .cell(|it| quota_cell(&it.row))
            .priority(4),
        Column::<Self>::duration("RTT", |it| Some(it.row.rtt_us as i64 / 1_000))
            .cell(|it| (Tone::Text, text::latency(it.row.rtt_us)))
            .priority(1),
        // Without separators, so that it can be copied into a command.
        Column::<Self>::number("PID", Self::pid)
            .cell(|it| (Tone::Text, it.pid().map_or("–".to_owned(), |pid| pid.to_string())))
            .priority(4),
        Column::<Self>::duration("UPTIME", |it| {
            Some(it.row.node.as_ref()?.uptime_seconds? as i64 * 1_000)
        })
        .priority(4),
        Column::<Self>::number("RESTARTS", |it| match it.row.pod() {
            Some(pod) => Some(pod.restarts.into()),
            None => Some(it.row.node.as_ref().filter(|node| node.host.is_none())?.restarts.into()),
        })
        .priority(8),
        Column::<Self>::text("VERSION", |it| it.status().map_or("", |it| &it.version).into())
            .priority(8),
    ];

    fn id(&self) -> Self::Id {
        (self.row.name.clone(), self.row.id.filter(|_| self.row.process.is_none()))
    }

    fn note(&self) -> Option<String> {
        self.reason.clone()
    }
}

pub fn role_cell(row: &MemberRow) -> (Tone, String) {
    match row.role {
        _ if row.leaderless() => (Tone::Warn, "▲ no leader".to_owned()),
        _ if row.cut_off => (Tone::Warn, "▲ cut off".to_owned()),
        Role::Leader => (Tone::Accent, "★ leader".to_owned()),
        Role::Follower => (Tone::Text, "· follower".to_owned()),
        Role::Learner => (Tone::Text, "○ learner".to_owned()),
        Role::Unknown => (Tone::Dim, "? unknown".to_owned()),
    }
}

pub fn state_cell(row: &MemberRow) -> (Tone, String) {
    let word = row.state_label();
    let (role, glyph) = match (&row.node, row.reach) {
        (Some(node), _) if node.state == NodeState::Paused => (Tone::Warn, "‖"),
        (Some(node), _) if matches!(node.state, NodeState::Stopped | NodeState::Exited) => {
            (Tone::Bad, "✗")
        }
        (Some(node), _) if node.state != NodeState::Running => (Tone::Warn, "◌"),
        (_, Reach::Answers) if row.pod().is_some_and(|pod| !pod.ready) => (Tone::Warn, "▲"),
        (_, Reach::Answers) => (Tone::Good, "●"),
        (_, Reach::Slow) => (Tone::Warn, "▲"),
        (_, Reach::Silent) if row.has_no_route() => (Tone::Warn, "?"),
        (_, Reach::Silent) => (Tone::Bad, "✗"),
        (_, Reach::NotPolled) => (Tone::Dim, "◌"),
    };
    (role, format!("{glyph} {word}"))
}

/// Cells of the quota bar.
const BAR: usize = 8;

/// The quota, and how much of it is in use (`■`) and taken up by free pages (`□`). Full blocks
/// would look empty on the selected row, whose colours are reversed.
fn quota_cell(row: &MemberRow) -> (Tone, String) {
    let status = row.status.as_ref();
    let Some((status, quota, percent)) =
        status.and_then(|status| Some((status, status.quota?, status.quota_percent()?)))
    else {
        return (Tone::Dim, "–".to_owned());
    };
    // Rounded up, so that a little is visible, and full only when it is.
    let cells = |bytes: i64| (bytes as f64 / quota as f64 * BAR as f64).ceil() as usize;
    let size = cells(status.db_size).min(if percent < 100 { BAR - 1 } else { BAR });
    let in_use = cells(status.in_use_at_most()).min(size);
    let bar = ["■".repeat(in_use), "□".repeat(size - in_use), "·".repeat(BAR - size)].concat();
    let tone = match percent {
        ..QUOTA_HIGH => Tone::Text,
        QUOTA_HIGH..100 => Tone::Warn,
        _ => Tone::Bad,
    };
    (tone, format!("[{bar}] {}", text::size(quota)))
}

fn lag_cell(line: &MemberLine) -> (Tone, String) {
    match line.row.lag {
        _ if line.gets_snapshot => (Tone::Warn, "snapshot".to_owned()),
        None => (Tone::Dim, "–".to_owned()),
        Some(0) => (Tone::Text, "0".to_owned()),
        Some(lag) if lag >= LAG_HIGH => (Tone::Warn, format!("{lag} ▲")),
        Some(lag) => (Tone::Text, lag.to_string()),
    }
}

pub fn draw(table: &Table<MemberLine>, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let cluster = &shared.cluster;
    let mut look = Look { title: "Members", count_only: true, ..Look::default() };
    if cluster.leader().is_none() && !cluster.members.is_empty() {
        let from = cluster.member_name(cluster.members_from);
        look.note.push((Tone::Warn, format!(" as listed by {from}")));
    }
    look.footer = table.current().map(|line| member_note::note(shared, line));
    table.draw(canvas, area, &look, shared.now);
}

/// Why the member does not answer, as far as known.
pub fn reason(shared: &Shared, row: &MemberRow) -> String {
    let mut parts = Vec::new();
    match (&row.node, &row.failure) {
        (Some(node), _) if node.why.is_some() => parts.extend(node.why.clone()),
        (Some(node), _) if node.state == NodeState::Paused => {
            parts.push("frozen".to_owned());
        }
        (Some(node), _) if !node.state.is_live() => parts.push("no process runs".to_owned()),
        (_, Some(failure)) => parts.push(failure.text.clone()),
        (None, None) if row.endpoint.is_none() && row.named => {
            parts.push("it has no address of its own, as behind a load balancer".to_owned())
        }
        (None, None) if row.endpoint.is_none() => {
            parts.push("added, but has not joined yet".to_owned());
        }
        (_, None) => parts.push("no response yet".to_owned()),
    }
    if let (Some(at), Some(_)) = (row.answered, &row.failure) {
        let age = shared.now.since(at) / 1_000;
        parts.push(format!("last seen {} ago", text::duration(age)));
    }
    parts.join(" · ")
}
