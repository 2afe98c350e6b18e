//! Draws the screen Cluster.

use super::{ClusterScreen, member_table, picture, time_axis};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::table::Tabular;
use crate::widgets::theme::Tone;
use client::FailureKind;
use health::State;
use operations::assessment::{Cause, Severity, assess};
use operations::inventory::{Check, Inventory};

use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

const V2_KEYS: &str = "there are keys of the v2 API: screens and snapshots have only those of v3";
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The rows below the members that are worth more than a second view of them.
const BELOW_LEAST: u16 = time_axis::HEIGHT_LEAST + 6;

/// Colour and symbol of a health state.
pub fn health_style(state: State) -> (Tone, &'static str) {
    match state {
        State::Unknown => (Tone::Dim, "…"),
        State::Healthy => (Tone::Good, "●"),
        State::Working | State::Degraded | State::AtRisk | State::NoLeader => (Tone::Warn, "▲"),
        State::WritesRefused | State::NoQuorum | State::Split => (Tone::Bad, "✗"),
    }
}

struct Parts {
    health: Rect,
    picture: Rect,
    members: Rect,
    time_axis: Rect,
    events: Rect,
    offers: Rect,
}

/// Divides the screen. Parts without room have no rows.
fn parts(
    size: (u16, u16),
    members: usize,
    health_lines: u16,
    offers: u16,
    wants_picture: bool,
) -> Parts {
    let mut rest = layout::frame(size).body;
    let health = layout::take(&mut rest, health_lines.into());
    // Borders, the head, the sentence about one, and at least three rows, so that the loss of a
    // member moves nothing.
    let table = members.max(3) as u16 + 4;
    let (picture, table) = match rest.height.checked_sub(picture::HEIGHT) {
        Some(left @ 1..) if wants_picture && picture::fits(size.0, members) => {
            match left >= table + BELOW_LEAST {
                true => (picture::HEIGHT, table),
                // The sentence about a member gives way to the timeline.
                false => (picture::HEIGHT + u16::from(left != time_axis::HEIGHT_LEAST), 0),
            }
        }
        _ => (0, table.min(rest.height.saturating_sub(5).max(4))),
    };
    let picture = layout::take(&mut rest, picture.into());
    let members = layout::take(&mut rest, table.into());
    // They give way to the timeline.
    let offers = offers.min(rest.height.checked_sub(time_axis::HEIGHT_LEAST).unwrap_or(1));
    let offers = layout::take(&mut rest, offers.into());
    let time_axis = match rest.height {
        0..time_axis::HEIGHT_LEAST => 0,
        // The events give way, since the timeline has the same story.
        rows @ time_axis::HEIGHT_LEAST..=8 => rows,
        9..=12 => time_axis::HEIGHT_LEAST,
        rows => (rows * 3 / 5).min(13),
    };
    let time_axis = layout::take(&mut rest, time_axis.into());
    Parts { health, picture, members, time_axis, events: rest, offers }
}

fn parts_of(screen: &ClusterScreen, shared: &Shared, health_lines: usize) -> Parts {
    // A filter is about the columns of the table, and only the table shows endpoints without members.
    let wants_picture = !screen.hides_picture
        && screen.members.filter().is_empty()
        && (shared.session.local || !shared.cluster.members.is_empty());
    let offers = screen.offers.shown(shared).len() as u16;
    parts(shared.size, screen.members.rows().len(), health_lines as u16, offers, wants_picture)
}

/// Where the table is drawn, or would be.
pub fn members_area(screen: &ClusterScreen, shared: &Shared) -> Rect {
    let health = health_lines(shared, usize::from(shared.size.0).saturating_sub(2));
    let parts = parts_of(screen, shared, health.len());
    if parts.members.is_empty() { parts.picture } else { parts.members }
}

pub fn draw(screen: &ClusterScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let width = shared.size.0;
    let health = health_lines(shared, usize::from(width).saturating_sub(2));
    let parts = parts_of(screen, shared, health.len());
    for (index, pieces) in health.iter().enumerate() {
        let y = parts.health.y + index as u16;
        if y < parts.health.bottom() {
            canvas.line(parts.health.x + 1, y, width.saturating_sub(2), pieces);
        }
    }
    if !parts.picture.is_empty() {
        picture::draw(&screen.members, true, shared, canvas, parts.picture);
    }
    member_table::draw(&screen.members, shared, canvas, parts.members);
    if !parts.time_axis.is_empty() {
        time_axis::draw(shared, canvas, parts.time_axis);
    }
    events(screen.events_scroll, shared, canvas, parts.events);
    screen.offers.draw(
        shared,
        screen.current_member().is_some_and(|it| super::is_down(&it)),
        canvas,
        parts.offers,
    );
}

/// The health sentence and all other problems, wrapped to `width`.
fn health_lines(shared: &Shared, width: usize) -> Vec<Vec<Piece>> {
    let (health, label) = shared.health();
    let (tone, glyph) = health_style(health.state);
    let label = format!("{glyph} {label}  ");
    let mut lines = Vec::new();
    let room = width.saturating_sub(label.width()).max(10);
    for (index, part) in text::wrap(&health.reason, room).into_iter().enumerate() {
        let head = if index == 0 { label.clone() } else { " ".repeat(label.width()) };
        lines.push(vec![(tone, head), (Tone::Text, part)]);
    }
    let mut next_step = super::advice::paragraphs(shared);
    if next_step.is_empty() {
        next_step = symptoms(shared);
    }
    let problems = circumstances(shared);
    for (tone, problem) in next_step.into_iter().chain(problems).chain(load(shared)) {
        for part in text::wrap(&problem, width) {
            lines.push(vec![(tone, part)]);
        }
    }
    let rows = usize::from(layout::frame(shared.size).body.height);
    if lines.len() > rows {
        lines.truncate(rows.saturating_sub(1));
        lines.push(vec![(
            Tone::Key,
            format!("press {} to read on", shared.key("Cluster", Action::Check)),
        )]);
    }
    lines
}

/// What the polls show, until an assessment has found the cause.
fn symptoms(shared: &Shared) -> Vec<(Tone, String)> {
    let cluster = &shared.cluster;
    let mut found = Vec::new();
    let unreachable = cluster.answers().next().is_none();
    let failed = cluster.endpoints.iter().find_map(|e| Some((&e.url, e.failure.as_ref()?)));
    if let (Some((url, failure)), true) = (failed, unreachable && !shared.session.local) {
        // The text of other failures says what to do.
        let advice = match failure.kind {
            FailureKind::Timeout => "; is the address right, and can it be reached from here?",
            FailureKind::Denied => "; keys that it may read are on screen 2",
            _ => "",
        };
        found.push((Tone::Bad, format!("{url}: {}{advice}", failure.text)));
        let again = match failure.kind {
            FailureKind::Login => "trying again every half minute",
            _ => "trying again every second",
        };
        found.push((Tone::Dim, again.to_owned()));
    }
    found.extend(findings(shared));
    found.extend(super::advice::unchecked(shared));
    for plan in &cluster.saved_plans {
        found.push((Tone::Accent, format!("{}: not finished, `:continue` opens it", plan.title)));
    }
    found
}

/// What else acts on the cluster, or is not shown of it.
fn circumstances(shared: &Shared) -> Vec<(Tone, String)> {
    let cluster = &shared.cluster;
    let mut found = Vec::from_iter(cluster.has_v2_keys.then(|| (Tone::Warn, V2_KEYS.to_owned())));
    if cluster.supervisor_gone {
        let up = advice::up(&shared.session.title);
        let text = format!("no node is running: leave (q), and {up} starts them again");
        found.push((Tone::Bad, text));
    }
    if let Some(operation) = &cluster.view.operation {
        found.push((Tone::Accent, operation.to_string()));
    }
    let autopilot = cluster.view.autopilot.iter().filter(|_| !cluster.supervisor_gone);
    found.extend(autopilot.map(|status| (Tone::Accent, format!("autopilot: {status}"))));
    found
}

/// The worst finding of each check that the polls alone can make, with the key that leads on.
fn findings(shared: &Shared) -> Vec<(Tone, String)> {
    let all = assess(&Inventory::of_polls(&shared.cluster, shared.now.unix_ms)).findings;
    let mut lines = Vec::new();
    let space = if shared.cluster.alarms.is_empty() { Check::Quota } else { Check::Alarms };
    for check in [Check::Members, space, Check::Certificates] {
        let problems = Vec::from_iter(
            all.iter()
                .filter(|finding| finding.check == check && finding.severity >= Severity::Warning),
        );
        let [first, others @ ..] = &problems[..] else { continue };
        let subject = if check == Check::Alarms { "alarm " } else { "" };
        let key = match first.cause() {
            Some(Cause::NoSpace) => ": press A to free space",
            Some(Cause::CertificateExpired | Cause::CertificateExpiring) => ": press C to see it",
            _ => "",
        };
        let more =
            if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
        let tone = if first.severity == Severity::Critical { Tone::Bad } else { Tone::Warn };
        lines.push((tone, format!("{subject}{}{more}{key}", first.text)));
    }
    lines
}

/// The progress of the load, and its result after the last fault.
fn load(shared: &Shared) -> impl Iterator<Item = Piece> {
    let progress =
        shared.load.iter().map(|it| (Tone::Accent, format!("load: {it} · press b to stop it")));
    progress.chain(shared.load_result.clone().map(|(level, text)| (level.into(), text)))
}

fn events(scroll: usize, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let offset_s = shared.session.utc_offset_s;
    let mut title =
        vec![(Tone::Title, "Events".to_owned()), (Tone::Dim, format!(" {}", text::zone(offset_s)))];
    if scroll > 0 {
        title.push((Tone::Dim, format!(" {scroll} newer above")));
    }
    let inner = canvas.frame(area, &title, false);
    canvas.hit(area, Hit::Pane);
    if inner.height == 0 {
        return;
    }
    let events = &shared.cluster.events;
    if events.is_empty() {
        let text = "nothing yet: elections, exits and membership changes appear here";
        canvas.put(inner.x + 1, inner.y, inner.width.saturating_sub(2), text, Tone::Dim);
    }
    let newest = events.iter().rev().skip(scroll);
    for (row, event) in newest.take(usize::from(inner.height)).enumerate() {
        let days = shared.now.unix_ms.saturating_sub(event.at.unix_ms) / DAY_MS;
        let at = match days {
            0 => text::clock(event.at.unix_ms, offset_s),
            days => format!("{:<8}", format!("{days}d ago")),
        };
        let pieces = [(Tone::Dim, format!("{at}  ")), (event.level.into(), event.text.clone())];
        canvas.line(inner.x + 1, inner.y + row as u16, inner.width.saturating_sub(2), &pieces);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_are_inside_the_terminal_at_any_size() {
        for (width, height) in (0..140).flat_map(|width| (0..50).map(move |it| (width, it))) {
            let terminal = Rect::new(0, 0, width, height);
            let parts = parts((width, height), 5, 1, 3, true);
            let Parts { health, picture, members, time_axis, events, offers } = parts;
            for part in [health, picture, members, time_axis, events, offers] {
                assert_eq!(part.intersection(terminal).area(), part.area(), "{width}x{height}");
            }
        }
    }
}
