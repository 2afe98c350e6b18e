//! Draws the page Time: the axis, and below it the list of its points.

use super::TimeScreen;
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Canvas;
use crate::widgets::layout;
use crate::widgets::table::{Column, Look, Row};
use crate::widgets::theme::Tone;
use operations::time::date_and_second;
use protocol::time_axis::{Point, PointKind};
use ratatui::layout::Rect;

const LABEL_COLUMNS: u16 = 11;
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
            PointKind::BeforeDeletion(keys) => {
                (None, (Tone::Warn, format!("before deleting {}", text::keys(*keys))))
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
        Column::<Self>::number("REVISION", |it| Some(it.point.revision)).priority(3),
        Column::<Self>::number("WRITES", |it| Some(it.counts?[0] as i64)).priority(2),
        Column::<Self>::number("DELETIONS", |it| Some(it.counts?[1] as i64)).priority(1),
        Column::<Self>::text("NOTE", |it| it.note.1.as_str().into())
            .cell(|it| it.note.clone())
            .flexible(14),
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
    pub fn of(lines: &[Line], size: (u16, u16)) -> Self {
        let times = || lines.iter().map(|it| it.point.unix_ms);
        Self {
            from_ms: times().min().unwrap_or(0),
            until_ms: times().max().unwrap_or(0),
            columns: size.0.saturating_sub(LABEL_COLUMNS + 3).max(1),
        }
    }

    pub fn column(&self, unix_ms: u64) -> u16 {
        let since = unix_ms.clamp(self.from_ms, self.until_ms) - self.from_ms;
        (since * u64::from(self.columns - 1) / (self.until_ms - self.from_ms).max(1)) as u16
    }
}

/// The axis, which a low terminal lacks, and the list.
pub fn parts(size: (u16, u16)) -> (Rect, Rect) {
    let body = layout::frame(size).body;
    let axis = Rect { height: if body.height < 12 { 0 } else { 6 }, ..body };
    (axis, Rect { y: axis.bottom(), height: body.height - axis.height, ..body })
}

pub fn draw(screen: &TimeScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let ((axis, list), lines, offset_s) =
        (parts(shared.size), screen.table.rows(), shared.session.utc_offset_s);
    screen.table.draw(
        canvas,
        list,
        &Look { title: "Points in time", ..Look::default() },
        shared.now,
    );
    let scale = Scale::of(lines, shared.size);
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
    for (row, tone) in [(0, Tone::Accent), (1, Tone::Warn)] {
        let mut sums = vec![0; usize::from(scale.columns)];
        lines.iter().for_each(|it| {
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
        if let PointKind::Gap { until_ms, .. } = point.kind {
            let first = scale.column(point.unix_ms);
            put(
                first,
                2,
                &"·".repeat(usize::from(scale.column(until_ms).saturating_sub(first).max(1))),
                Tone::Bad,
            );
        }
    }
    for line in lines.iter().filter(|it| it.point.kind == PointKind::Snapshot) {
        put(scale.column(line.point.unix_ms), 2, "●", Tone::Good);
    }
    screen.table.current().map(|it| put(scale.column(it.point.unix_ms), 3, "▲", Tone::Title));
}
