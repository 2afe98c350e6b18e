//! The report as one HTML file without external resources.
//!
//! # Invariant
//! Every text passes [`html`], so that log lines of nodes cannot contain markup.

use std::fmt::Write as _;

use playground::spec::ClusterSpec;
use protocol::drill::Verdict;

use super::{Report, chart};
use text::markup::html;

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:72rem;margin:2rem auto;\
padding:0 1rem;color:#1c2024;background:#fff}table{border-collapse:collapse;margin:1rem 0}\
td,th{border-bottom:1px solid #d8dde3;padding:.3rem .8rem;text-align:left;vertical-align:top}\
pre{background:#f3f5f7;padding:.8rem;overflow-x:auto;font-size:13px}svg{width:100%;height:auto}\
.v{display:inline-block;padding:.1rem .6rem;border-radius:.3rem;color:#fff}\
.PASS{background:#1a7f4b}.FAIL,.UNSAFE{background:#b42318}.ABORTED,.UNKNOWN,.SKIPPED{background:#6b7280}\
.no td{background:#fdecea}.key{display:inline-block;width:.8rem;height:.8rem;margin:0 .3rem 0 1rem}\
.marks{columns:2;padding:0;list-style:none}";

/// The whole page.
pub fn render(report: &Report) -> String {
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = page(&mut out, report);
    out
}

fn page(out: &mut String, report: &Report) -> std::fmt::Result {
    let (title, word) = (html(&report.title), report.verdict.as_str());
    writeln!(out, "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">")?;
    writeln!(out, "<title>{word}: {title}</title><style>{STYLE}</style></head><body>")?;
    writeln!(out, "<h1><span class=\"v {word}\">{word}</span> {title}</h1>")?;
    writeln!(out, "<p>{}</p>", html(&report.why))?;
    writeln!(out, "<p><b>Hypothesis.</b> {}</p>", html(&report.hypothesis))?;
    let seconds = report.duration_ms as f64 / 1000.0;
    writeln!(
        out,
        "<p>{}, {seconds:.1} s. {} {}, {}, etcd-tui {}, seed {}. Repeat: <code>{}</code></p>",
        report.started(),
        html(&report.engine),
        html(&report.engine_version),
        ClusterSpec::count(report.nodes),
        html(&report.tool_version),
        report.seed,
        html(&report.repeat)
    )?;
    if let Some(program) = &report.program {
        writeln!(out, "<h2>The program</h2><pre>{}</pre>", html(&program.whole_text()))?;
    }
    rows(out, report)?;
    chart::write(out, report)?;
    series(out, report)?;
    steps(out, report)?;
    consistency(out, report)?;
    application(out, report)?;
    writeln!(out, "<h2>What this teaches</h2><p>{}</p>", html(report.teaches.trim()))?;
    for excerpt in &report.logs {
        let (step, node) = (html(&excerpt.step), html(&excerpt.node));
        let lines = html(&excerpt.lines.join("\n"));
        writeln!(out, "<h3>{step}: log of {node}</h3><pre>{lines}</pre>")?;
    }
    writeln!(out, "</body></html>")
}

fn rows(out: &mut String, report: &Report) -> std::fmt::Result {
    writeln!(out, "<table><tr><th></th><th>what</th><th>expected</th><th>observed</th></tr>")?;
    for row in &report.table {
        let (class, tick) = (if row.ok { "yes" } else { "no" }, row.tick("✓", "✗"));
        let (what, expected) = (html(&row.what), html(&row.expected));
        let observed = html(&row.observed);
        writeln!(
            out,
            "<tr class=\"{class}\"><td>{tick}</td><td>{what}</td><td>{expected}</td>\
             <td>{observed}</td></tr>"
        )?;
    }
    writeln!(out, "</table>")
}

fn series(out: &mut String, report: &Report) -> std::fmt::Result {
    let heading = "<tr><th>request</th><th>ok</th><th>refused</th><th>unknown</th>\
                   <th>longest outage</th><th>p50</th><th>p99</th></tr>";
    writeln!(out, "<table>{heading}")?;
    for series in &report.series {
        writeln!(
            out,
            "<tr><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{} ms</td><td>{:.1} ms</td>\
             <td>{:.1} ms</td></tr>",
            html(&series.name),
            series.ok,
            series.refused,
            series.unknown,
            series.longest_outage_ms,
            series.p50_ms,
            series.p99_ms
        )?;
    }
    writeln!(out, "</table>")
}

fn steps(out: &mut String, report: &Report) -> std::fmt::Result {
    writeln!(out, "<h2>Steps</h2><table><tr><th>t+ms</th><th>step</th><th>result</th></tr>")?;
    for step in &report.steps {
        let class = if step.ok { "yes" } else { "no" };
        let (text, said) = (html(&step.text), html(&step.said));
        let at = step.at_ms;
        writeln!(
            out,
            "<tr class=\"{class}\"><td>{at}</td><td><code>{text}</code></td><td>{said}</td></tr>"
        )?;
    }
    let (at, said) = (report.rollback_ms, html(&report.rollback));
    writeln!(out, "<tr><td>{at}</td><td>rollback</td><td>{said}</td></tr></table>")
}

fn consistency(out: &mut String, report: &Report) -> std::fmt::Result {
    let it = &report.consistency;
    writeln!(out, "<h2>Consistency</h2>")?;
    if let Some(why) = &it.unjudged {
        return writeln!(out, "<p>The history was not checked: {}.</p>", html(why));
    }
    writeln!(
        out,
        "<p>{} acknowledged writes, {} linearizable and {} serializable reads, {} watch events, \
         {} unknown outcomes.</p>",
        it.acknowledged_writes,
        it.linearizable_reads,
        it.serializable_reads,
        it.watch_events,
        it.unknown
    )?;
    for violation in &it.violations {
        writeln!(out, "<pre>{}</pre>", html(violation))?;
    }
    debug_assert!(it.violations.is_empty() || report.verdict == Verdict::Unsafe);
    Ok(())
}

/// The application and whether its guarantee was kept.
fn application(out: &mut String, report: &Report) -> std::fmt::Result {
    let Some(it) = &report.application else { return Ok(()) };
    let (name, about, claim) = (html(&it.application), html(&it.about), html(&it.claim));
    let (verdict, counts) = (html(&it.verdict()), html(&it.counts()));
    writeln!(out, "<h2>Application: {name}</h2><p>{about}.</p>")?;
    writeln!(out, "<p><b>Guarantee.</b> {claim}.</p><p><b>Observed.</b> {verdict}.</p>")?;
    writeln!(out, "<p>{counts}.</p><table><tr><th>client</th><th>at the end</th></tr>")?;
    for client in &it.clients {
        let (name, text) = (html(&client.name), html(&client.text));
        writeln!(out, "<tr><td>{name}</td><td>{}{text}</td></tr>", client.state.prefix())?;
    }
    if let Some(outside) = &it.outside {
        writeln!(out, "<tr><td>outside the cluster</td><td>{}</td></tr>", html(outside))?;
    }
    writeln!(out, "</table><table><tr><th>t+ms</th><th>event</th></tr>")?;
    for happened in &it.happened {
        let text = html(&happened.text);
        writeln!(out, "<tr><td>{}</td><td>{text}</td></tr>", happened.at_ms)?;
    }
    writeln!(out, "</table>")
}
