//! A timeline: when requests succeeded or failed, which faults were active, and who was the leader.
//!
//! A column stands for one or more cells of time and shows the worst of them. Columns begin at
//! fixed times, so that a moving picture does not flicker. Each result has its own symbol and
//! can be told without colour.

use crate::widgets::canvas::Canvas;
use crate::widgets::theme::Tone;
use protocol::timeline::{CELL_MS, Cell, Series, Timeline};
use ratatui::layout::Rect;
use text::order::Order as _;
use unicode_width::UnicodeWidthStr;

/// Which part of the timeline is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    /// The newest part, at least this many milliseconds if there is room.
    Newest(u64),
    /// Everything.
    Whole,
}

/// The columns of the picture and their times.
struct Scale {
    /// Where the first column is drawn.
    x: u16,
    columns: usize,
    /// Cells in each column.
    group: usize,
    /// The number of the first group that is drawn, counted from time 0.
    first: usize,
}

impl Scale {
    fn new(timeline: &Timeline, area: Rect, label: u16, show: Show) -> Self {
        let room = usize::from(area.width.saturating_sub(label)).max(1);
        let length = timeline.length();
        let wanted = match show {
            Show::Newest(ms) => (ms / CELL_MS) as usize,
            Show::Whole => length,
        };
        let group = wanted.div_ceil(room).max(1);
        let begin = (timeline.from_ms / CELL_MS) as usize;
        let last = (begin + length).div_ceil(group);
        let first = match show {
            Show::Newest(_) => last.saturating_sub(room).max(begin / group),
            Show::Whole => begin / group,
        };
        let columns = (last - first).min(room);
        // The newest column is at the right edge.
        let x = match show {
            Show::Newest(_) => area.right() - columns as u16,
            Show::Whole => area.x + label,
        };
        Self { x, columns, group, first }
    }

    /// When a column begins, in milliseconds.
    fn time(&self, column: usize) -> u64 {
        ((self.first + column) * self.group) as u64 * CELL_MS
    }

    /// The column of a time, if it is drawn.
    fn column(&self, ms: u64) -> Option<usize> {
        let group = (ms / CELL_MS) as usize / self.group;
        group.checked_sub(self.first).filter(|column| *column < self.columns)
    }
}

fn glyph(cell: Cell) -> (&'static str, Tone) {
    match cell {
        Cell::Empty => (" ", Tone::Dim),
        Cell::Ok => ("▄", Tone::Good),
        Cell::Late => ("▒", Tone::Warn),
        Cell::Refused => ("×", Tone::Bad),
        Cell::Unknown => ("?", Tone::Bad),
    }
}

/// The meaning of the symbols.
pub const LEGEND: &str = "▄ served  ▒ late  × refused  ? no response";

/// The rows that the whole timeline needs.
pub fn height(timeline: &Timeline) -> u16 {
    timeline.series.len() as u16 + 3
}

/// From this height on, faults and leader are drawn even if not all series fit.
const HEIGHT_FOR_FAULTS_AND_LEADER: u16 = 8;

/// How many series fit into a height.
pub fn fitting(timeline: &Timeline, height: u16) -> usize {
    let reserved = if height < HEIGHT_FOR_FAULTS_AND_LEADER { 0 } else { 2 };
    timeline.series.len().min(usize::from(height - reserved))
}

/// The series that are drawn, in their order. Those of the whole cluster are the most important,
/// then one for each member, then the others of the members with the most failures.
fn chosen(timeline: &Timeline, room: usize) -> Vec<&Series> {
    let failed = |it: &Series| it.cells.iter().filter(|cell| **cell >= Cell::Refused).count();
    let members: Vec<_> =
        timeline.series.iter().filter_map(|it| Some((of_member(it)?.0, failed(it)))).collect();
    let most = members.iter().map(|(_, failed)| *failed).max().unwrap_or(0);
    let is_hit =
        |name| members.iter().any(|(member, failed)| *member == name && 2 * failed >= most);
    let rank = |series| of_member(series).map(|(member, kind)| (kind > 0 && !is_hit(member), kind));
    let mut by_rank: Vec<usize> = (0..timeline.series.len()).collect();
    by_rank.order_by_key(|at| rank(&timeline.series[*at]));
    by_rank.truncate(room);
    by_rank.order();
    by_rank.into_iter().map(|at| &timeline.series[at]).collect()
}

/// The member of a series, if it has one, and the rank of its kind of request.
fn of_member(series: &Series) -> Option<(&str, usize)> {
    let (kind, member) = series.name.rsplit_once(' ')?;
    let kinds = ["serializable get", "linearizable get", "put", "watch"];
    Some((member, kinds.iter().position(|it| *it == kind)?))
}

/// Draws as much as fits. The series come first, then faults and leader, then the axis.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, timeline: &Timeline, show: Show) {
    if area.height == 0 || area.width < 20 {
        return;
    }
    let shown = chosen(timeline, fitting(timeline, area.height));
    let widest = timeline.series.iter().map(|series| series.name.width()).max().unwrap_or(0);
    let label = (widest.clamp(6, 22) as u16 + 1).min(area.width / 3);
    let scale = Scale::new(timeline, area, label, show);
    let spare = area.height.saturating_sub(shown.len() as u16);
    let mut y = area.y;
    if spare >= 2 {
        faults(canvas, area, y, timeline, &scale, label);
        y += 1;
    }
    for series in shown {
        canvas.put(area.x, y, label - 1, &series.name, Tone::Text);
        let begin = (timeline.from_ms / CELL_MS) as usize;
        for column in 0..scale.columns {
            let from = ((scale.first + column) * scale.group).saturating_sub(begin);
            let to = ((scale.first + column + 1) * scale.group).saturating_sub(begin);
            let cells = series.cells.get(from..to.min(series.cells.len())).unwrap_or_default();
            let (mark, tone) = glyph(cells.iter().copied().max().unwrap_or(Cell::Empty));
            canvas.put(scale.x + column as u16, y, 1, mark, tone);
        }
        y += 1;
    }
    if spare >= 1 {
        leaders(canvas, area, y, timeline, &scale, label);
        y += 1;
    }
    if spare >= 3 {
        axis(canvas, y, timeline, &scale, show);
    }
}

/// A line for as long as each fault lasted, with its name if there is room.
fn faults(
    canvas: &mut Canvas<'_>,
    area: Rect,
    y: u16,
    timeline: &Timeline,
    scale: &Scale,
    label: u16,
) {
    canvas.put(area.x, y, label - 1, "faults", Tone::Dim);
    if scale.columns == 0 {
        return;
    }
    let (start, end) = (scale.time(0), scale.time(scale.columns));
    // Faults in the same columns share a line.
    let mut shown: Vec<(usize, usize, String)> = Vec::new();
    for fault in &timeline.faults {
        let to = fault.to_ms.unwrap_or(end);
        if to < start || fault.from_ms >= end {
            continue;
        }
        let from = scale.column(fault.from_ms).unwrap_or(0);
        let last = scale.column(to).unwrap_or(scale.columns - 1);
        match shown.iter_mut().find(|(f, l, _)| (*f, *l) == (from, last)) {
            Some((.., label)) => *label = format!("{label}, {}", fault.label),
            None => shown.push((from, last, fault.label.clone())),
        }
    }
    for (from, last, label) in shown {
        for column in from..=last {
            canvas.put(scale.x + column as u16, y, 1, "─", Tone::Warn);
        }
        let room = (last + 1 - from) as u16;
        if room > 3 {
            let name = format!(" {label} ");
            canvas.put(scale.x + from as u16 + 1, y, room - 1, &name, Tone::Warn);
        }
    }
}

/// The name of each leader where its term began, dots while it led, `?` while there was none.
fn leaders(
    canvas: &mut Canvas<'_>,
    area: Rect,
    y: u16,
    timeline: &Timeline,
    scale: &Scale,
    label: u16,
) {
    canvas.put(area.x, y, label - 1, "leader", Tone::Dim);
    let mut shown: Option<(Option<&str>, u64)> = None;
    let mut free_from = 0;
    for column in 0..scale.columns {
        let at = scale.time(column + 1).saturating_sub(1);
        let Some(leader) = timeline.leader_at(at) else { continue };
        let now = (leader.node.as_deref(), leader.term);
        let x = scale.x + column as u16;
        if shown != Some(now) {
            shown = Some(now);
            if let Some(name) = &leader.node {
                let name = format!("{name} t{}", leader.term);
                let room = (scale.columns - column) as u16;
                let used = canvas.put(x, y, room, &name, Tone::Accent);
                free_from = column + usize::from(used);
                continue;
            }
            free_from = column;
        }
        if column >= free_from {
            let (mark, tone) =
                if leader.node.is_none() { ("?", Tone::Bad) } else { ("·", Tone::Accent) };
            canvas.put(x, y, 1, mark, tone);
        }
    }
}

fn axis(canvas: &mut Canvas<'_>, y: u16, timeline: &Timeline, scale: &Scale, show: Show) {
    let columns = scale.columns as u16;
    let end = timeline.from_ms + timeline.length() as u64 * CELL_MS;
    let (left, right) = match show {
        Show::Newest(_) => {
            let age = end.saturating_sub(scale.time(0));
            (format!("{} s ago", age / 1_000), "now".to_owned())
        }
        Show::Whole => (
            format!("{} s", timeline.from_ms / 1_000),
            format!("{}.{} s", end / 1_000, end % 1_000 / 100),
        ),
    };
    if usize::from(columns) < left.width() + right.width() + 1 {
        return;
    }
    canvas.put(scale.x, y, columns, &left, Tone::Dim);
    let x = scale.x + columns - right.width() as u16;
    canvas.put(x, y, columns, &right, Tone::Dim);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_of_a_member_that_fails_are_not_left_out() {
        let shown = |failures: [usize; 2]| {
            let mut timeline = Timeline::default();
            timeline.series.push(Series { name: "put".into(), cells: Vec::new() });
            for kind in ["put", "linearizable get", "serializable get"] {
                for (member, failed) in ["n1", "n2"].into_iter().zip(failures) {
                    let cells = vec![Cell::Refused; failed];
                    timeline.series.push(Series { name: format!("{kind} {member}"), cells });
                }
            }
            chosen(&timeline, 5).iter().map(|it| it.name.clone()).collect::<Vec<_>>().join(", ")
        };
        let of_each = "serializable get n1, serializable get n2";
        assert_eq!(shown([1, 9]), format!("put, put n2, linearizable get n2, {of_each}"));
        for alike in [[0, 0], [8, 9]] {
            let expected = format!("put, linearizable get n1, linearizable get n2, {of_each}");
            assert_eq!(shown(alike), expected);
        }
    }
}
