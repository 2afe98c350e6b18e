//! The report as Markdown.
//!
//! # Invariant
//! Every text passes [`text::markup`], so that values and log lines cannot contain markup.

use std::fmt::Write as _;

use playground::spec::ClusterSpec;
use protocol::timeline::{CELL_MS, Cell};
use text::markup::{markdown, markdown_block, markdown_code, markdown_prose};

use super::{Report, SeriesReport};

/// Cells in a line; if there are more, several are combined.
const CELLS_MAX: usize = 100;

/// The whole report.
pub fn render(report: &Report) -> String {
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = write_all(&mut out, report);
    out
}

fn write_all(out: &mut String, report: &Report) -> std::fmt::Result {
    writeln!(out, "# {}: {}\n", report.verdict.as_str(), markdown(&report.title))?;
    writeln!(out, "{}\n", markdown(&report.why))?;
    writeln!(out, "| | |\n|---|---|")?;
    writeln!(out, "| drill | {} |", markdown_code(&report.drill))?;
    writeln!(out, "| started | {} |", report.started())?;
    writeln!(
        out,
        "| engine | {} {} |",
        markdown(&report.engine),
        markdown(&report.engine_version)
    )?;
    writeln!(out, "| cluster | {} |", ClusterSpec::count(report.nodes))?;
    writeln!(out, "| seed | {} |", report.seed)?;
    writeln!(out, "| duration | {:.1} s |", report.duration_ms as f64 / 1000.0)?;
    writeln!(out, "| repeat | {} |\n", markdown_code(&report.repeat))?;
    writeln!(out, "**Hypothesis.** {}\n", markdown_prose(&report.hypothesis))?;
    if let Some(program) = &report.program {
        writeln!(out, "## The program\n\n{}\n", markdown_block(&program.whole_text()))?;
    }
    table(out, report)?;
    availability(out, report)?;
    steps(out, report)?;
    consistency(out, report)?;
    application(out, report)?;
    members(out, report)?;
    writeln!(out, "## What this teaches\n\n{}\n", markdown_prose(&report.teaches))?;
    if let Some(docs) = &report.docs {
        let is_link = docs.starts_with("https://")
            && !docs.contains(|c: char| c <= ' ' || c == '<' || c == '>');
        writeln!(out, "More: {}\n", if is_link { format!("<{docs}>") } else { markdown(docs) })?;
    }
    logs(out, report)
}

fn table(out: &mut String, report: &Report) -> std::fmt::Result {
    if report.table.is_empty() {
        return Ok(());
    }
    writeln!(out, "## Expected and observed\n\n| | what | expected | observed |")?;
    writeln!(out, "|---|---|---|---|")?;
    for row in &report.table {
        let tick = row.tick("✓", "✗");
        let (what, expected) = (markdown(&row.what), markdown(&row.expected));
        writeln!(out, "| {tick} | {what} | {expected} | {} |", markdown(&row.observed))?;
    }
    writeln!(out)
}

fn availability(out: &mut String, report: &Report) -> std::fmt::Result {
    if report.series.is_empty() {
        return Ok(());
    }
    let width = report.series.iter().map(|series| series.name.chars().count()).max().unwrap_or(0);
    let cells = report.series.iter().map(|series| series.picture.cells.len()).max().unwrap_or(0);
    let join = cells.div_ceil(CELLS_MAX).max(1);
    let millis = join as u64 * CELL_MS;
    writeln!(
        out,
        "## Availability\n\nA cell is {millis} ms: █ served, ▓ served after an outage, ▒ \
         refused, ░ no response, · no request.\n"
    )?;
    writeln!(out, "```text")?;
    writeln!(out, "{:width$} {}", "faults", bands(report, cells.div_ceil(join), millis))?;
    for series in &report.series {
        let shown = picture(series, join);
        writeln!(out, "{:width$} {shown}", series.name)?;
    }
    writeln!(out, "```\n")?;
    for span in &report.leader {
        let node = markdown(span.node.as_deref().unwrap_or("no node"));
        writeln!(out, "- t+{} ms: {node} is leader, term {}", span.from_ms, span.term)?;
    }
    writeln!(out, "\n| request | ok | refused | unknown | longest outage | p50 | p99 | p99.9 |")?;
    writeln!(out, "|---|---|---|---|---|---|---|---|")?;
    for series in &report.series {
        let SeriesReport { name, ok, refused, unknown, longest_outage_ms: outage, .. } = series;
        let name = markdown(name);
        writeln!(
            out,
            "| {name} | {ok} | {refused} | {unknown} | {outage} ms | {:.1} | {:.1} | {:.1} ms |",
            series.p50_ms, series.p99_ms, series.p999_ms
        )?;
    }
    writeln!(out)
}

/// A line with a number at each fault and an `R` at the rollback.
fn bands(report: &Report, cells: usize, millis: u64) -> String {
    let mut line = vec!['─'; cells];
    for (number, step) in report.steps.iter().filter(|step| step.fault).enumerate() {
        let at = (step.at_ms / millis.max(1)) as usize;
        if let Some(cell) = line.get_mut(at) {
            *cell = char::from_digit(number as u32 % 9 + 1, 10).unwrap_or('*');
        }
    }
    if let Some(cell) = line.get_mut((report.rollback_ms / millis.max(1)) as usize) {
        *cell = 'R';
    }
    line.into_iter().collect()
}

fn picture(series: &SeriesReport, join: usize) -> String {
    let worst = |cells: &[Cell]| cells.iter().copied().max().unwrap_or_default().block();
    series.picture.cells.chunks(join).map(worst).collect()
}

fn steps(out: &mut String, report: &Report) -> std::fmt::Result {
    if report.steps.is_empty() {
        return Ok(());
    }
    writeln!(out, "## Steps\n\n| t+ms | took | step | result |\n|---|---|---|---|")?;
    for step in &report.steps {
        let tick = if step.ok { "" } else { "✗ " };
        let (text, said) = (markdown_code(&step.text), markdown(&step.said));
        writeln!(out, "| {} | {} | {text} | {tick}{said} |", step.at_ms, step.took_ms)?;
    }
    writeln!(out, "| {} | | rollback | {} |\n", report.rollback_ms, markdown(&report.rollback))
}

fn consistency(out: &mut String, report: &Report) -> std::fmt::Result {
    let it = &report.consistency;
    writeln!(out, "## Consistency\n")?;
    if let Some(why) = &it.unjudged {
        return writeln!(out, "The history was not checked: {}.\n", markdown(why));
    }
    writeln!(
        out,
        "{} acknowledged writes, {} linearizable and {} serializable reads, {} watch events, {} \
         unknown outcomes, {} keys checked for linearizability, {} members with equal hashes.\n",
        it.acknowledged_writes,
        it.linearizable_reads,
        it.serializable_reads,
        it.watch_events,
        it.unknown,
        it.keys_searched,
        it.equal_hashes
    )?;
    for violation in &it.violations {
        writeln!(out, "{}\n", markdown_block(violation))?;
    }
    it.undecided.iter().try_for_each(|why| writeln!(out, "- undecided: {}", markdown(why)))
}

/// The application and whether its guarantee was kept.
fn application(out: &mut String, report: &Report) -> std::fmt::Result {
    let Some(it) = &report.application else { return Ok(()) };
    writeln!(out, "## Application: {}\n\n{}.\n", markdown(&it.application), markdown(&it.about))?;
    writeln!(
        out,
        "**Guarantee.** {}.\n\n**Observed.** {}.\n",
        markdown(&it.claim),
        markdown(&it.verdict())
    )?;
    writeln!(out, "{}.\n\n| client | at the end |\n|---|---|", markdown(&it.counts()))?;
    for client in &it.clients {
        let text = markdown(&client.text);
        writeln!(out, "| {} | {}{text} |", markdown(&client.name), client.state.prefix())?;
    }
    if let Some(outside) = &it.outside {
        writeln!(out, "| outside the cluster | {} |", markdown(outside))?;
    }
    writeln!(out)?;
    for happened in &it.happened {
        writeln!(out, "- t+{} ms: {}", happened.at_ms, markdown(&happened.text))?;
    }
    writeln!(out)
}

fn members(out: &mut String, report: &Report) -> std::fmt::Result {
    if report.members_before.is_empty() {
        return Ok(());
    }
    writeln!(out, "## Members\n\n| before | after |\n|---|---|")?;
    let count = report.members_before.len().max(report.members_after.len());
    let line = |list: &[String], at: usize| list.get(at).map(|it| markdown(it)).unwrap_or_default();
    for at in 0..count {
        let (before, after) = (line(&report.members_before, at), line(&report.members_after, at));
        writeln!(out, "| {before} | {after} |")?;
    }
    writeln!(out)
}

fn logs(out: &mut String, report: &Report) -> std::fmt::Result {
    if report.logs.is_empty() {
        return Ok(());
    }
    writeln!(out, "## Logs around the steps\n")?;
    for excerpt in &report.logs {
        let (step, node) = (markdown_code(&excerpt.step), markdown(&excerpt.node));
        writeln!(out, "{step}, log of {node}:\n\n{}\n", markdown_block(&excerpt.lines.join("\n")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::overview::{self, Run};
    use super::super::{compare, html, tests::report};
    use super::*;

    #[test]
    fn no_text_of_a_report_becomes_markup() {
        let text = || "`|\n<img/src=x>".to_owned();
        let report = Report {
            why: text(),
            hypothesis: text(),
            teaches: text(),
            docs: Some(text()),
            engine_version: text(),
            repeat: text(),
            members_before: vec![text()],
            ..report(&text())
        };
        let runs = [Run { name: text(), reports: vec![report.clone()] }];
        for page in
            [render(&report), compare::render(&report, &report), overview::render(&runs, &[])]
        {
            assert!(page.contains(r"\`\| \<img"), "{page}");
            assert!(!page.replace(r"\<", "").contains('<'), "{page}");
        }
        assert!(!html::render(&report).contains("<img"));
    }
}
