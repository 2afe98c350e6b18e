//! Draws a time axis, and below it the list of its points.

use super::axis::Axis;
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Column, Look, Row};
use crate::widgets::theme::Tone;
use operations::time::date_and_second;
use protocol::time_axis::{Point, PointKind, Removed};
use ratatui::layout::Rect;

const LABEL_COLUMNS: u16 = 11;
const SPAN_LEAST_MS: u64 = 10_000;
/// Columns from one time label to the next.
const LABELS_APART: u64 = 12;
const DAY_S: u64 = 24 * 3600;
const LABEL_STEPS_S: [u64; 16] =
    [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 10_800, 21_600, 43_200];
const BARS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

#[derive(Debug)]
pub struct Line {
    pub id: usize,
    pub point: Point,
    time: String,
    /// Writes and deletions.
    counts: Option<[u64; 2]>,
    note: (Tone, String),
}

impl Line {
    pub fn new(id: usize, point: &Point, shared: &Shared) -> Self {
        let (counts, note) = match &point.kind {
            PointKind::Changes { writes, deletions } => {
                (Some([*writes, *deletions]), (Tone::Text, String::new()))
            }
            PointKind::Snapshot => (None, (Tone::Good, "snapshot".to_owned())),
            PointKind::BeforeDeletion { keys, removed } => {
                let what = match (removed, text::keys(*keys)) {
                    (Removed::Unknown, keys) => keys,
                    (Removed::Prefix(prefix), keys) => format!("{keys}: {prefix}"),
                    (Removed::Namespace(name), keys) => {
                        format!("the namespace {} ({keys})", text::printable(name))
                    }
                };
                (None, (Tone::Warn, format!("before deleting {what}")))
            }
            PointKind::Unread { .. } => {
                (None, (Tone::Dim, "the changes after it are not read yet: open it".to_owned()))
            }
            PointKind::Gap { until_ms, why } => (
                None,
                (
                    Tone::Bad,
                    format!(
                        "gap of {}: {}",
                        text::duration(until_ms.abs_diff(point.unix_ms).div_ceil(1_000)),
                        text::printable(why)
                    ),
                ),
            ),
        };
        Self {
            id,
            point: point.clone(),
            time: date_and_second(point.unix_ms, shared.session.utc_offset_s),
            counts,
            note,
        }
    }
}

impl Row for Line {
    type Id = usize;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("TIME", |it| it.time.as_str().into()),
        Column::<Self>::number("REVISION", |it| Some(it.point.revision)).priority(1),
        Column::<Self>::number("WRITES", |it| Some(it.counts?[0] as i64)).priority(3),
        Column::<Self>::number("DELETIONS", |it| Some(it.counts?[1] as i64)).priority(2),
        Column::<Self>::text("NOTE", |it| it.note.1.as_str().into())
            .cell(|it| it.note.clone())
            .flexible(44),
    ];

    fn id(&self) -> usize {
        self.id
    }
}

pub struct Scale {
    from_ms: u64,
    until_ms: u64,
    columns: u16,
}

impl Scale {
    /// The zoomed span lies around the cursor.
    pub fn of(points: &Axis, size: (u16, u16)) -> Self {
        let times = || points.table.rows().iter().map(|line| line.point.unix_ms);
        let (first, last) = (times().min().unwrap_or(0), times().max().unwrap_or(0));
        let span = (last - first) >> points.zoom;
        let cursor = points.table.current().map_or(last, |line| line.point.unix_ms);
        let from_ms = cursor.saturating_sub(span / 2).clamp(first, last - span);
        Self {
            from_ms,
            until_ms: from_ms + span,
            columns: size.0.saturating_sub(LABEL_COLUMNS + 3).max(1),
        }
    }

    pub fn can_zoom_in(&self) -> bool {
        self.until_ms - self.from_ms > SPAN_LEAST_MS * 2
    }

    fn overlaps(&self, from_ms: u64, until_ms: u64) -> bool {
        from_ms <= self.until_ms && until_ms >= self.from_ms
    }

    /// Round local times, with their columns.
    fn labels(&self, offset_s: i32) -> impl Iterator<Item = (u16, String)> {
        let least = ((self.until_ms - self.from_ms) * LABELS_APART / u64::from(self.columns))
            .div_ceil(1_000);
        let step = LABEL_STEPS_S
            .into_iter()
            .find(|step| *step >= least)
            .unwrap_or(least.next_multiple_of(DAY_S));
        let local = self.from_ms.div_ceil(1_000).saturating_add_signed(offset_s.into());
        let times = (local.next_multiple_of(step)..).step_by(step as usize);
        times.map_while(move |local| {
            let unix_ms = local.saturating_sub_signed(offset_s.into()) * 1_000;
            if unix_ms > self.until_ms {
                return None;
            }
            let part = match (local % DAY_S, step) {
                (0, _) => "YYYY-".len().."YYYY-MM-DD".len(),
                (_, 60..) => "YYYY-MM-DD ".len().."YYYY-MM-DD hh:mm".len(),
                _ => "YYYY-MM-DD ".len().."YYYY-MM-DD hh:mm:ss".len(),
            };
            Some((
                self.column(unix_ms),
                format!("┴{}", date_and_second(unix_ms, offset_s).get(part)?),
            ))
        })
    }

    pub fn column(&self, unix_ms: u64) -> u16 {
        let since = unix_ms.clamp(self.from_ms, self.until_ms) - self.from_ms;
        (since * u64::from(self.columns - 1) / (self.until_ms - self.from_ms).max(1)) as u16
    }
}

/// The axis, which a low terminal lacks, and the list.
pub fn parts(body: Rect) -> (Rect, Rect) {
    let axis = Rect { height: if body.height < 12 { 0 } else { 6 }, ..body };
    (axis, Rect { y: axis.bottom(), height: body.height - axis.height, ..body })
}

pub fn draw(points: &Axis, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let (axis, list) = parts(area);
    points.table.draw(
        canvas,
        list,
        &Look {
            title: "Points in time",
            footer: points.table.current().map(|line| vec![line.note.clone()]),
            ..Look::default()
        },
        shared.now,
    );
    draw_axis(points, shared, canvas, axis);
}

fn draw_axis(points: &Axis, shared: &Shared, canvas: &mut Canvas<'_>, axis: Rect) {
    let (lines, offset_s) = (points.table.rows(), shared.session.utc_offset_s);
    let scale = Scale::of(points, shared.size);
    let [from, until] = [scale.from_ms, scale.until_ms].map(|it| date_and_second(it, offset_s));
    let inner = canvas.frame(
        axis,
        &[(Tone::Title, format!("{from} to {until} {}", text::zone(offset_s)))],
        false,
    );
    if inner.height < 4 {
        return;
    }
    for (row, label) in (0..).zip(["writes", "deletions", "covered"]) {
        canvas.put(inner.x + 1, inner.y + row, LABEL_COLUMNS, label, Tone::Dim);
    }
    let mut put = |column: u16, row: u16, text: &str, tone| {
        canvas.put(
            inner.x + LABEL_COLUMNS + column,
            inner.y + row,
            scale.columns - column,
            text,
            tone,
        )
    };
    let visible =
        || lines.iter().filter(|line| scale.overlaps(line.point.unix_ms, line.point.unix_ms));
    for (column, label) in scale.labels(offset_s) {
        if label.chars().count() <= usize::from(scale.columns - column) {
            put(column, 4, &label, Tone::Dim);
        }
    }
    for (row, tone) in [(0, Tone::Accent), (1, Tone::Warn)] {
        let mut sums = vec![0; usize::from(scale.columns)];
        visible().for_each(|it| {
            sums[usize::from(scale.column(it.point.unix_ms))] +=
                it.counts.unwrap_or_default()[usize::from(row)]
        });
        let most = sums.iter().copied().fold(1, u64::max);
        put(
            0,
            row,
            &sums.iter().map(|sum| BARS[(sum * 8).div_ceil(most) as usize]).collect::<String>(),
            tone,
        );
    }
    put(0, 2, &"━".repeat(scale.columns.into()), Tone::Good);
    for Line { point, .. } in lines {
        let (until_ms, mark, tone) = match point.kind {
            PointKind::Gap { until_ms, .. } => (until_ms, "·", Tone::Bad),
            PointKind::Unread { until_ms } => (until_ms, "?", Tone::Dim),
            _ => continue,
        };
        if scale.overlaps(point.unix_ms, until_ms) {
            let first = scale.column(point.unix_ms);
            put(
                first,
                2,
                &mark.repeat(usize::from(scale.column(until_ms).saturating_sub(first).max(1))),
                tone,
            );
        }
    }
    for line in visible().filter(|it| it.point.kind == PointKind::Snapshot) {
        put(scale.column(line.point.unix_ms), 2, "●", Tone::Good);
    }
    points.table.current().map(|it| put(scale.column(it.point.unix_ms), 3, "▲", Tone::Title));
}
