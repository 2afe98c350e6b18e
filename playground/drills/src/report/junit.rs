//! The report as JUnit XML: a test suite for the drill, a test case for each expectation.

use std::fmt::Write as _;

use protocol::drill::Verdict;

use super::Report;
use text::markup::html;

/// The whole file.
pub fn render(report: &Report) -> String {
    let mut out = String::new();
    // Writing to a string cannot fail.
    let _ = suite(&mut out, report);
    out
}

fn suite(out: &mut String, report: &Report) -> std::fmt::Result {
    let skipped = usize::from(report.verdict == Verdict::Skipped)
        + report.table.iter().filter(|row| row.undecided.is_some()).count();
    let application = report.application.as_ref();
    let bad = report.table.iter().filter(|row| row.failed()).count()
        + usize::from(application.is_some_and(|it| !it.is_well()));
    let whole = usize::from(!matches!(report.verdict, Verdict::Pass | Verdict::Skipped));
    let seconds = report.duration_ms as f64 / 1000.0;
    writeln!(out, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>")?;
    writeln!(
        out,
        "<testsuite name=\"drill {}\" tests=\"{}\" failures=\"{}\" skipped=\"{skipped}\" \
         time=\"{seconds:.3}\">",
        html(&report.drill),
        report.table.len() + 1 + usize::from(application.is_some()),
        bad + whole
    )?;
    let class = format!("{}.{}", html(&report.engine), html(&report.drill));
    writeln!(out, "  <testcase classname=\"{class}\" name=\"verdict\" time=\"{seconds:.3}\">")?;
    let why = html(&report.why);
    match report.verdict {
        Verdict::Pass => {}
        Verdict::Skipped => writeln!(out, "    <skipped message=\"{why}\"/>")?,
        verdict => {
            let violations = html(
                &(report.consistency.violations.join("\n")
                    + &report.program.as_ref().map(|it| it.text()).unwrap_or_default()),
            );
            let word = verdict.as_str();
            writeln!(out, "    <failure message=\"{word}: {why}\">{violations}</failure>")?;
        }
    }
    writeln!(out, "  </testcase>")?;
    if let Some(it) = &report.application {
        let name = html(&format!("application {}: {}", it.application, it.claim));
        write!(out, "  <testcase classname=\"{class}\" name=\"{name}\">")?;
        if !it.is_well() {
            write!(out, "<failure message=\"{}\"/>", html(&it.verdict()))?;
        }
        writeln!(out, "</testcase>")?;
    }
    for row in &report.table {
        let name = html(&format!("{}: {}", row.what, row.expected));
        write!(out, "  <testcase classname=\"{class}\" name=\"{name}\">")?;
        if let Some(why) = &row.undecided {
            write!(out, "<skipped message=\"{}\"/>", html(why))?;
        } else if !row.ok {
            write!(out, "<failure message=\"{}\"/>", html(&row.observed))?;
        }
        writeln!(out, "</testcase>")?;
    }
    writeln!(out, "</testsuite>")
}
