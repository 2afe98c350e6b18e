//! The availability chart of the HTML report: one SVG with a row for each kind of request.
//!
//! Faults are numbered on the time axis and listed with their text below it, because labels beside
//! the lines would cover each other. Outages are those of the table (see `Timeline::cells`).

use std::fmt::Write as _;

use protocol::timeline::{CELL_MS, Cell};

use super::Report;
use text::markup::html;

/// Width of the time axis.
const WIDTH: f64 = 900.0;
/// Width of the names of rows.
const NAMES: f64 = 180.0;
/// Height of a row.
const ROW: f64 = 18.0;
/// Approximate number of labels on the time axis.
const TICKS: u64 = 10;

/// Colours and their meaning; an empty cell has none.
const LEGEND: [(Cell, &str, &str); 4] = [
    (Cell::Ok, "#2f9e5f", "served"),
    (Cell::Late, "#e0a800", "served after an outage"),
    (Cell::Refused, "#d9480f", "refused"),
    (Cell::Unknown, "#b42318", "no response"),
];

fn colour(cell: Cell) -> Option<&'static str> {
    LEGEND.iter().find(|(known, ..)| *known == cell).map(|(_, colour, _)| *colour)
}

/// Writes legend, chart and the list of faults.
pub fn write(out: &mut String, report: &Report) -> std::fmt::Result {
    let cells = report.series.iter().map(|series| series.picture.cells.len()).max().unwrap_or(0);
    if cells == 0 {
        return Ok(());
    }
    let chart = Chart { end_ms: cells as u64 * CELL_MS, rows: report.series.len() };
    writeln!(out, "<h2>Availability</h2><p>")?;
    for (_, colour, words) in LEGEND {
        writeln!(out, "<span class=\"key\" style=\"background:{colour}\"></span>{words} ")?;
    }
    let (width, height) = (NAMES + WIDTH + 10.0, chart.y(chart.rows + 2) + ROW);
    writeln!(out, "</p><svg viewBox=\"0 0 {width} {height}\" role=\"img\">")?;
    for (row, series) in report.series.iter().enumerate() {
        chart.row(out, row, &series.name, &series.picture.cells)?;
    }
    chart.leaders(out, report)?;
    chart.axis(out)?;
    let marks = marks(report);
    for (mark, at_ms, _) in &marks {
        chart.mark(out, mark, *at_ms)?;
    }
    writeln!(out, "</svg><ul class=\"marks\">")?;
    for (mark, at_ms, text) in &marks {
        let (seconds, text) = (*at_ms as f64 / 1000.0, html(text));
        writeln!(out, "<li><b>{mark}</b> {seconds:.1} s: <code>{text}</code></li>")?;
    }
    writeln!(out, "</ul>")
}

/// The faults with their numbers, and `R`, the rollback.
fn marks(report: &Report) -> Vec<(String, u64, String)> {
    let faults = report.steps.iter().filter(|step| step.fault).enumerate();
    let faults = faults.map(|(at, step)| ((at + 1).to_string(), step.at_ms, step.text.clone()));
    faults.chain([("R".to_owned(), report.rollback_ms, "rollback".to_owned())]).collect()
}

struct Chart {
    end_ms: u64,
    rows: usize,
}

impl Chart {
    fn x(&self, ms: u64) -> f64 {
        NAMES + ms.min(self.end_ms) as f64 / self.end_ms as f64 * WIDTH
    }

    /// The upper edge of a row. The numbers of faults are above the first one.
    fn y(&self, row: usize) -> f64 {
        (row as f64 + 1.0) * ROW
    }

    fn row(&self, out: &mut String, row: usize, name: &str, cells: &[Cell]) -> std::fmt::Result {
        let (y, name) = (self.y(row), html(name));
        writeln!(out, "<text x=\"0\" y=\"{}\" font-size=\"12\">{name}</text>", y + 12.0)?;
        let mut at = 0;
        for run in cells.chunk_by(|left, right| left == right) {
            let (from, to) = (at as u64 * CELL_MS, (at + run.len()) as u64 * CELL_MS);
            at += run.len();
            if let Some(colour) = run.first().and_then(|cell| colour(*cell)) {
                let (left, wide) = (self.x(from), self.x(to) - self.x(from));
                writeln!(
                    out,
                    "<rect x=\"{left:.1}\" y=\"{y}\" width=\"{wide:.1}\" height=\"{}\" \
                     fill=\"{colour}\"><title>{name} {from}–{to} ms</title></rect>",
                    ROW - 4.0
                )?;
            }
        }
        Ok(())
    }

    /// A bar for each leader, with its name if there is room.
    fn leaders(&self, out: &mut String, report: &Report) -> std::fmt::Result {
        let y = self.y(self.rows);
        writeln!(out, "<text x=\"0\" y=\"{}\" font-size=\"12\">leader</text>", y + 12.0)?;
        let ends = report.leader.iter().skip(1).map(|next| next.from_ms).chain([self.end_ms]);
        for (span, to_ms) in report.leader.iter().zip(ends) {
            let Some(node) = &span.node else { continue };
            let (left, right) = (self.x(span.from_ms), self.x(to_ms));
            let text = html(&format!("{node}, term {}", span.term));
            writeln!(
                out,
                "<rect x=\"{left:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"{}\" fill=\"#dbe4f0\" \
                 stroke=\"#fff\"><title>{text}</title></rect>",
                right - left,
                ROW - 4.0
            )?;
            // A character is about 6 units wide.
            if right - left > text.chars().count() as f64 * 6.0 {
                let (x, y) = (left + 3.0, y + 11.0);
                writeln!(out, "<text x=\"{x:.1}\" y=\"{y}\" font-size=\"11\">{text}</text>")?;
            }
        }
        Ok(())
    }

    fn axis(&self, out: &mut String) -> std::fmt::Result {
        let (y, step) = (self.y(self.rows + 1), tick_seconds(self.end_ms));
        for seconds in (0..=self.end_ms / 1000).step_by(step as usize) {
            let x = self.x(seconds * 1000);
            writeln!(
                out,
                "<line x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{y}\" y2=\"{}\" stroke=\"#6b7280\"/>\
                 <text x=\"{x:.1}\" y=\"{}\" font-size=\"11\" text-anchor=\"middle\">{seconds} s</text>",
                y + 4.0,
                y + 16.0
            )?;
        }
        Ok(())
    }

    fn mark(&self, out: &mut String, mark: &str, at_ms: u64) -> std::fmt::Result {
        let (x, bottom) = (self.x(at_ms), self.y(self.rows + 1));
        writeln!(
            out,
            "<line x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"14\" y2=\"{bottom}\" stroke=\"#1c2024\" \
             stroke-dasharray=\"3 2\"/><text x=\"{x:.1}\" y=\"11\" font-size=\"11\" \
             text-anchor=\"middle\">{mark}</text>"
        )
    }
}

/// Whole seconds between two labels of the axis: 1, 2 or 5 times a power of ten.
fn tick_seconds(end_ms: u64) -> u64 {
    let least = (end_ms / 1000).div_ceil(TICKS).max(1);
    let power = 10u64.pow(least.ilog10());
    [1, 2, 5, 10].into_iter().map(|step| step * power).find(|step| *step >= least).unwrap_or(least)
}

#[cfg(test)]
mod tests {
    use protocol::timeline::LeaderSpan;

    use super::*;
    use crate::report::{StepReport, tests::report};

    #[test]
    fn labels_of_the_axis_are_round_and_few() {
        let table = [(0, 1), (900, 1), (10_000, 1), (11_000, 2), (45_000, 5), (120_000, 20)];
        for (end_ms, seconds) in table {
            assert_eq!(tick_seconds(end_ms), seconds, "{end_ms}");
        }
    }

    #[test]
    fn faults_are_numbered_and_listed_with_their_time() {
        let mut report = report("x");
        report.series[0].picture.cells = vec![Cell::Ok, Cell::Unknown, Cell::Ok];
        let step = |text: &str, fault| StepReport {
            text: text.into(),
            fault,
            at_ms: 100,
            took_ms: 1,
            ok: true,
            said: String::new(),
        };
        report.steps = vec![step("kill <n1>", true), step("check healthy", false)];
        report.rollback_ms = 250;
        report.leader = vec![LeaderSpan { from_ms: 0, node: Some("n2".into()), term: 3 }];
        let mut out = String::new();
        write(&mut out, &report).unwrap();
        assert!(out.contains("<b>1</b> 0.1 s: <code>kill &lt;n1&gt;</code>"), "{out}");
        assert!(out.contains("<b>R</b> 0.2 s") && !out.contains("check healthy"), "{out}");
        assert!(out.contains(">n2, term 3</text>") && out.contains(">0 s</text>"), "{out}");
    }
}
