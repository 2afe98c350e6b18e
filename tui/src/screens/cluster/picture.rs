//! The picture of the members: the quorum as seats, a card for each member, and lines from the leader
//! to those that get its log.
//!
//! Invariant: it shows what the members and the supervisor have reported. A member of which nothing is
//! known is neither a filled seat nor an empty one.

use super::member_note;
use super::member_table::{MemberLine, role_cell, state_cell};
use crate::cluster::shared::Shared;
use crate::screens::links::{brief, tone as fault_tone};
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::table::{Row, Table};
use crate::widgets::theme::Tone;
use health::rules::LAG_HIGH;
use health::{Seen, State};
use operations::cluster::Cluster;
use operations::cluster::member_row::MemberRow;
use protocol::{LinkFault, Role};
use ratatui::layout::Rect;
use ratatui::widgets::{Block, BorderType, Widget};
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// The frame, the seats, the lines and the cards. One more row has the sentence about a member.
pub const HEIGHT: u16 = 4 + CARD_HEIGHT;
const CARD_HEIGHT: u16 = 5;
const CARD_LEAST: u16 = 15;
const CARD_MOST: u16 = 32;

/// Whether the cards of this many members fit side by side.
pub fn fits(width: u16, members: usize) -> bool {
    (1..=usize::from(width.saturating_sub(4) / CARD_LEAST)).contains(&members)
}

/// The rows that [`draw_cards`] needs; 0 if the cards do not fit side by side.
pub fn cards_height(shared: &Shared) -> usize {
    if fits(shared.size.0, shared.cluster.rows().len()) { HEIGHT.into() } else { 0 }
}

/// The picture for another screen, in which no member is selected.
pub fn draw_cards(shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let mut table = Table::default();
    table.set(
        shared.cluster.rows().into_iter().map(|row| MemberLine::new(shared, row, false)).collect(),
        shared.now,
    );
    draw(&table, false, shared, canvas, area);
}

pub fn draw(
    table: &Table<MemberLine>,
    has_focus: bool,
    shared: &Shared,
    canvas: &mut Canvas<'_>,
    area: Rect,
) {
    let cluster = &shared.cluster;
    let mut title = vec![(Tone::Title, "Quorum".to_owned())];
    title.extend(cluster.term().map(|term| (Tone::Dim, format!(" term {term}"))));
    let inner = canvas.frame(area, &title, has_focus);
    let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
    let rows: Vec<&MemberRow> = table.rows().iter().map(|line| &line.row).collect();
    centre(canvas, inner, inner.y, &seats(shared, &rows, inner.width));
    let count = table.shown().count() as u16;
    let pitch = (inner.width / count.max(1)).min(CARD_MOST + 4);
    let width = if pitch >= 22 { pitch - 2 } else { pitch }.min(CARD_MOST);
    let left = inner.x + (inner.width - pitch * count + pitch - width) / 2;
    let current = table.current().map(Row::id).filter(|_| has_focus);
    let mut cards = Vec::new();
    for (index, (line, is_marked)) in table.shown().enumerate() {
        let place = Rect::new(left + index as u16 * pitch, inner.y + 2, width, CARD_HEIGHT);
        card(cluster, &rows, canvas, line, place, current == Some(line.id()));
        let mark = if is_marked { "✓ " } else { "" };
        let tone = if current == Some(line.id()) { Tone::TabOn } else { Tone::Title };
        let name = format!(" {mark}{} ", text::fit(&line.row.name, usize::from(width - 7)));
        canvas.put(place.x + 1, place.y, width - 4, &name, tone);
        canvas.hit(place, if has_focus { Hit::Row(index) } else { Hit::Nothing });
        cards.push((line, place));
    }
    lines(cluster, canvas, &cards, inner);
    if let Some(line) = table.current().filter(|_| area.height > HEIGHT) {
        canvas.line(inner.x, inner.bottom() - 1, inner.width, &member_note::note(shared, line));
    }
}

fn centre(canvas: &mut Canvas<'_>, area: Rect, y: u16, pieces: &[Piece]) {
    let width: usize = pieces.iter().map(|(_, text)| text.width()).sum();
    let indent = area.width.saturating_sub(width as u16) / 2;
    canvas.line(area.x + indent, y, area.width - indent, pieces);
}

/// `needed [■ ■]  spare [□]   writes work`: the voters fill the seats from the left.
fn seats(shared: &Shared, rows: &[&MemberRow], width: u16) -> Vec<Piece> {
    let cluster = &shared.cluster;
    let led = rows.iter().any(|row| row.role == Role::Leader);
    let seat = |row: &&MemberRow| match row.seen(led) {
        Seen::Serves => (0, Tone::Good, "██"),
        Seen::Unseen(_) => (1, Tone::Dim, "??"),
        Seen::Lost => (2, Tone::Bad, "░░"),
    };
    let mut seats: Vec<_> = rows.iter().filter(|row| row.voter).map(seat).collect();
    seats.order_by_key(|(order, ..)| *order);
    let mut pieces = Vec::new();
    if !cluster.members.is_empty() || !cluster.nodes().is_empty() {
        let (needed, spare) = seats.split_at(health::quorum(seats.len()).min(seats.len()));
        for (name, seats) in [("needed", needed), ("spare", spare)] {
            if !seats.is_empty() {
                pieces.push((Tone::Text, name.to_owned()));
                pieces.extend(seats.iter().map(|(_, tone, seat)| (*tone, format!(" {seat}"))));
                pieces.push((Tone::Text, if width < 60 { "  " } else { "    " }.to_owned()));
            }
        }
    }
    let has_lost_leader = rows.iter().any(|row| is_lost_leader(row));
    let (tone, writes) = match shared.health().0.state {
        State::Degraded | State::AtRisk if has_lost_leader => (Tone::Warn, "? writes may wait"),
        State::Healthy | State::Degraded | State::AtRisk if is_leader_cut_off(cluster, rows) => {
            (Tone::Warn, "? writes may wait")
        }
        State::Healthy | State::Working | State::Degraded | State::AtRisk => {
            (Tone::Good, "● writes work")
        }
        State::NoLeader => (Tone::Warn, "▲ writes wait"),
        State::Split => (Tone::Bad, "✗ data differs"),
        State::WritesRefused | State::NoQuorum => (Tone::Bad, "✗ writes fail"),
        State::Unknown => (Tone::Dim, "? writes"),
    };
    pieces.push((tone, writes.to_owned()));
    pieces
}

fn is_unseen(row: &MemberRow) -> bool {
    matches!(row.seen(true), Seen::Unseen(_))
}

/// Whether cut links leave the leader without a quorum. The members notice that only after a timeout.
fn is_leader_cut_off(cluster: &Cluster, rows: &[&MemberRow]) -> bool {
    let Some(leader) = rows.iter().find(|row| row.role == Role::Leader) else { return false };
    let is_cut = |row: &MemberRow| {
        fault_between(cluster, &leader.name, &row.name).is_some_and(LinkFault::is_cut)
    };
    let voters = || rows.iter().filter(|row| row.voter);
    let reached = voters().filter(|row| row.serves(true) && !is_cut(row)).count();
    voters().any(|row| is_cut(row)) && reached < health::quorum(voters().count())
}

/// Whether the others still name a leader that has stopped answering here.
fn is_lost_leader(row: &MemberRow) -> bool {
    row.role == Role::Leader && !row.healthy() && row.seen(true) == Seen::Lost
}

/// A node is none after its member was removed, and before one is added.
pub fn is_member(cluster: &Cluster, row: &MemberRow) -> bool {
    let is_listed = cluster.members.iter().any(|member| Some(member.id) == row.id);
    !row.is_removed() && (is_listed || cluster.members.is_empty())
}

fn card(
    cluster: &Cluster,
    rows: &[&MemberRow],
    canvas: &mut Canvas<'_>,
    line: &MemberLine,
    place: Rect,
    is_selected: bool,
) {
    let row = &line.row;
    let (tone, head) = match row.healthy() {
        true if is_unseen(row) => (Tone::Dim, "? overdue".to_owned()),
        true => role_cell(row),
        false if line.gets_snapshot => (Tone::Warn, "◌ catching up".to_owned()),
        false => state_cell(row),
    };
    // A process that runs and does not answer is not well.
    let tone = if !row.healthy() && tone == Tone::Good { Tone::Warn } else { tone };
    let (border, border_tone) = match tone {
        Tone::Accent => (BorderType::Rounded, tone),
        _ if !row.healthy() || !row.voter || is_unseen(row) => {
            (BorderType::LightDoubleDashed, tone)
        }
        Tone::Text => (BorderType::Rounded, Tone::Good),
        _ => (BorderType::Rounded, tone),
    };
    let border = match border {
        BorderType::Rounded if is_selected => BorderType::Thick,
        _ if is_selected => BorderType::HeavyDoubleDashed,
        light => light,
    };
    let block = Block::bordered().border_type(border).border_style(canvas.theme.style(border_tone));
    block.render(place.intersection(canvas.buffer.area), canvas.buffer);
    let (x, width) = (place.x + 2, place.width - 4);
    canvas.put(x, place.y + 1, width, &head, tone);
    let log = match (line.gets_snapshot, width) {
        (true, 17..) => vec![(Tone::Warn, "⇊ gets a snapshot".to_owned())],
        (true, _) => vec![(Tone::Warn, "⇊ snapshot".to_owned())],
        (false, _) => log(cluster, row, width),
    };
    canvas.line(x, place.y + 2, width, &log);
    let (tone, detail) = detail(cluster, rows, row, width);
    canvas.put(x, place.y + 3, width, &detail, tone);
}

/// How much of the committed log it has applied. Of a member that does not answer, as last seen.
fn log(cluster: &Cluster, row: &MemberRow, width: u16) -> Vec<Piece> {
    let status =
        row.status.as_ref().filter(|it| Some(it.member_id) == row.id && is_member(cluster, row));
    let Some((status, commit)) = status.zip(cluster.answers().map(|it| it.commit_index).max())
    else {
        return vec![(Tone::Dim, "log ?".to_owned())];
    };
    let lag = commit.saturating_sub(status.progress());
    // Its data may have gone since.
    if !row.healthy()
        && (lag == 0 || cluster.site(&row.name).is_some_and(|site| site.start_refusal().is_some()))
    {
        return vec![(Tone::Dim, "log ?".to_owned())];
    }
    let tone = match lag {
        _ if !row.healthy() || is_unseen(row) || row.leaderless() => Tone::Dim,
        LAG_HIGH.. => Tone::Warn,
        _ => Tone::Chart,
    };
    let (label, behind) = match (width >= 18, lag) {
        (true, 0) => ("log ", format!("{:>8}", "✓")),
        (true, _) => ("log ", format!("{:>8}", format!(" -{}", text::number(lag)))),
        (false, 0) => ("", format!("{:>6}", "✓")),
        (false, _) => ("", format!("{:>6}", format!(" -{lag}"))),
    };
    let cells = usize::from(width).saturating_sub(label.len() + behind.width());
    let missing = lag as f64 / commit.max(1) as f64 * cells as f64;
    // Members are asked at different instants, so a few entries mean nothing while it serves.
    let is_noise = row.serves(true) && lag < LAG_HIGH;
    let missing = (if is_noise { missing.floor() } else { missing.ceil() } as usize).min(cells);
    let number_tone = if tone == Tone::Warn { tone } else { Tone::Dim };
    vec![
        (Tone::Dim, label.to_owned()),
        (tone, "━".repeat(cells - missing)),
        (Tone::Dim, "┄".repeat(missing)),
        (number_tone, behind),
    ]
}

/// The worse fault of the two links between these members.
fn fault_between(cluster: &Cluster, a: &str, b: &str) -> Option<LinkFault> {
    let faults = [(a, b), (b, a)].into_iter().filter_map(|(from, to)| cluster.link(from, to));
    faults.map(|link| link.fault).filter(|it| *it != LinkFault::Ok).max_by_key(|it| it.is_cut())
}

/// The most important further thing about a member.
fn detail(cluster: &Cluster, rows: &[&MemberRow], row: &MemberRow, width: u16) -> Piece {
    let of_link = |other: &&MemberRow| {
        Some((fault_between(cluster, &row.name, &other.name)?, other.name.clone()))
    };
    let links: Vec<(LinkFault, String)> = rows.iter().filter_map(of_link).collect();
    let alarm = cluster.alarms.iter().find(|alarm| Some(alarm.member) == row.id);
    let fault = row.process.as_ref().and_then(|node| node.faults.first());
    let worst = links.iter().map(|(fault, _)| *fault).max_by_key(|fault| fault.is_cut());
    match (alarm, worst, fault, &row.status) {
        _ if !is_member(cluster, row) => (Tone::Dim, "no member".to_owned()),
        (Some(alarm), ..) => (Tone::Bad, format!("alarm {}", alarm.kind)),
        (_, Some(worst), ..) => {
            let ends = links.iter().filter(|(fault, _)| *fault == worst);
            let ends: Vec<&str> = ends.map(|(_, name)| name.as_str()).collect();
            (fault_tone(worst), format!("{} ↔ {}", brief(worst), ends.join(",")))
        }
        (_, _, Some(fault), _) => (Tone::Warn, format!("▲ {fault}")),
        _ if row.role == Role::Learner && row.lag.is_some_and(|lag| lag >= LAG_HIGH) => {
            (Tone::Warn, "catching up".to_owned())
        }
        _ if row.role == Role::Learner => (Tone::Text, "no vote yet".to_owned()),
        (.., Some(status)) if row.healthy() => {
            let size = text::size(status.db_size);
            let both = format!("{size} · {}", text::latency(row.rtt_us));
            (Tone::Dim, if both.width() <= usize::from(width) { both } else { size })
        }
        _ => (Tone::Dim, row.node.as_ref().and_then(|node| node.why.clone()).unwrap_or_default()),
    }
}

/// The lines from the leader to the other members, each ending in the state of its link.
fn lines(cluster: &Cluster, canvas: &mut Canvas<'_>, cards: &[(&MemberLine, Rect)], area: Rect) {
    let y = area.y + 1;
    let mut rows = cards.iter().map(|(line, place)| (&line.row, place));
    let Some((leader, from)) = rows.find(|(row, _)| row.role == Role::Leader) else {
        let text = match cluster.health().state {
            _ if cluster.leader().is_some() => return,
            State::NoQuorum => (Tone::Bad, "no leader: too few members are left to elect one"),
            _ if cards.iter().any(|(line, _)| line.row.healthy()) => {
                (Tone::Warn, "no leader: the members try to elect one")
            }
            _ => return,
        };
        return centre(canvas, area, y, &[(text.0, text.1.to_owned())]);
    };
    if is_lost_leader(leader) {
        let text = format!("the leader {} does not respond; no other is elected yet", leader.name);
        return centre(canvas, area, y, &[(Tone::Warn, text)]);
    }
    let port = |place: &Rect| place.right() - 3;
    let is_target = |(line, _): &&(&MemberLine, Rect)| {
        line.row.id != leader.id && is_member(cluster, &line.row)
    };
    let mut ports: Vec<u16> = cards.iter().filter(is_target).map(|(_, it)| port(it)).collect();
    if ports.is_empty() {
        return;
    }
    ports.push(port(from));
    ports.order();
    let (first, last) = (ports[0], ports[ports.len() - 1]);
    for x in first..=last {
        let glyph = match x {
            _ if x == first => "╭",
            _ if x == last => "╮",
            _ if ports.contains(&x) => "┬",
            _ => "─",
        };
        canvas.put(x, y, 1, glyph, Tone::BorderFocus);
    }
    canvas.put(port(from), from.y, 1, "┴", Tone::Accent);
    for (line, place) in cards.iter().filter(is_target) {
        let row = &line.row;
        let (tone, glyph) = match fault_between(cluster, &leader.name, &row.name) {
            Some(fault) if fault.is_cut() => (Tone::Bad, "✗"),
            _ if line.gets_snapshot => (Tone::Warn, "⇊"),
            _ if is_unseen(row) => (Tone::Dim, "?"),
            _ if !row.serves(true) => (Tone::Bad, "✗"),
            Some(_) => (Tone::Warn, "~"),
            None => (Tone::Accent, "▼"),
        };
        canvas.put(port(place), place.y, 1, glyph, tone);
    }
}
