//! Compares two reports of a drill, as a Markdown table with the difference between their outages.

use std::fmt::Write as _;

use text::markup::markdown;

use super::{Report, Row};

/// Compares row by row. Rows belong together if they have the same subject and expectation.
pub fn render(left: &Report, right: &Report) -> String {
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = both(&mut out, left, right);
    out
}

fn both(out: &mut String, left: &Report, right: &Report) -> std::fmt::Result {
    if left.drill != right.drill {
        writeln!(
            out,
            "These are different drills: {} and {}.\n",
            markdown(&left.drill),
            markdown(&right.drill)
        )?;
    }
    let name = |it: &Report| markdown(&format!("{} {}", it.engine, it.engine_version));
    writeln!(out, "| {} | {} | {} | |", markdown(&left.drill), name(left), name(right))?;
    writeln!(out, "|---|---|---|---|")?;
    let (one, other) = (left.verdict.as_str(), right.verdict.as_str());
    writeln!(out, "| verdict | {one} | {other} | |")?;
    let key = |row: &Row| row.expected.clone();
    let mut rest: Vec<&Row> = right.table.iter().collect();
    for row in &left.table {
        let at = rest.iter().position(|it| key(it) == key(row) && same_kind(row, it));
        let matched = at.map(|at| rest.remove(at));
        let observed = matched.map_or("–", |it| it.observed.as_str());
        let difference = match (row.outage_ms, matched.and_then(|it| it.outage_ms)) {
            (Some(left), Some(right)) => format!("{:+} ms", right as i64 - left as i64),
            _ => String::new(),
        };
        line(out, row, &row.observed, observed, &difference)?;
    }
    rest.into_iter().try_for_each(|row| line(out, row, "–", &row.observed, ""))
}

/// Compares only the kind of request, because the nodes differ between runs.
fn same_kind(left: &Row, right: &Row) -> bool {
    let word = |row: &Row| row.what.split(' ').next().unwrap_or_default().to_string();
    word(left) == word(right) && left.outage_ms.is_some() == right.outage_ms.is_some()
}

fn line(
    out: &mut String,
    row: &Row,
    left: &str,
    right: &str,
    difference: &str,
) -> std::fmt::Result {
    writeln!(
        out,
        "| {}: {} | {} | {} | {difference} |",
        markdown(&row.what),
        markdown(&row.expected),
        markdown(left),
        markdown(right)
    )
}
