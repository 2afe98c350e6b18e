//! `report`: one page about a cluster for a colleague.
//!
//! Invariant: the page has no key, no value and no credential, and all text from the cluster is
//! escaped.

use operations::certificates::{self, Certificate};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use health::rules::RULES;
use operations::assessment::assess;
use operations::cluster::Cluster;
use operations::cluster::member_row::MemberRow;
use operations::inventory::{Inventory, Metrics};
use operations::time;
use serde::Serialize;
use text::markup;

use super::check::{Checked, Scope};
use super::target::{Found, Target};
use crate::output::{self, Meter};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 the report was written, whatever it says; 1 it was not; 2 wrong usage."
)]
pub struct Report {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    /// File to create [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Format of the report [default: html for a file that ends in .html, or else markdown]
    #[arg(long, value_enum)]
    pub format: Option<PageFormat>,
    /// Print the same as JSON
    #[arg(long, conflicts_with = "format")]
    pub json: bool,
    #[command(flatten)]
    pub scope: Scope,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PageFormat {
    Markdown,
    Html,
}

/// The document of `report --json`. Scripts read its fields, so they keep their names and meaning.
#[derive(Serialize)]
struct Page {
    #[serde(flatten)]
    checked: Checked,
    /// In UTC.
    time: String,
    cluster_id: Option<String>,
    revision: Option<i64>,
    members: Vec<PageMember>,
    certificates: Vec<Certificate>,
    #[serde(skip)]
    tables: Vec<(&'static str, Vec<Vec<String>>)>,
}

#[derive(Serialize)]
struct PageMember {
    name: String,
    member_id: Option<String>,
    role: protocol::Role,
    state: &'static str,
    endpoint: Option<String>,
    version: Option<String>,
    term: Option<u64>,
    lag: Option<u64>,
    db_size: Option<i64>,
    db_size_in_use: Option<i64>,
    quota: Option<i64>,
}

const MEMBER_COLUMNS: [&str; 11] = [
    "member", "id", "role", "state", "endpoint", "version", "term", "lag", "database", "in use",
    "quota",
];

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "?".to_owned(), |it| it.to_string())
}

impl PageMember {
    fn of(row: MemberRow) -> Self {
        let status = row.status.as_ref().filter(|_| row.healthy());
        Self {
            member_id: row.id.map(text::member_id),
            role: row.role,
            state: row.state_label(),
            version: status.map(|it| it.version.clone()),
            term: status.map(|it| it.term),
            lag: row.lag,
            db_size: status.map(|it| it.db_size),
            db_size_in_use: status.and_then(|it| it.db_in_use),
            quota: status.and_then(|it| it.quota),
            name: row.name,
            endpoint: row.endpoint,
        }
    }

    fn cells(&self) -> Vec<String> {
        let mut cells = vec![
            self.name.clone(),
            or_unknown(self.member_id.as_ref()),
            self.role.as_str().to_owned(),
            self.state.to_owned(),
            or_unknown(self.endpoint.as_ref()),
            or_unknown(self.version.as_ref()),
            or_unknown(self.term),
            or_unknown(self.lag),
        ];
        cells.extend(
            [self.db_size, self.db_size_in_use, self.quota]
                .map(|it| or_unknown(it.map(text::size))),
        );
        cells
    }
}

fn with_heading(heading: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Vec<Vec<String>> {
    std::iter::once(heading.iter().map(|it| (*it).to_owned()).collect()).chain(rows).collect()
}

fn certificates_table(inventory: &Inventory) -> Vec<Vec<String>> {
    let row = |it: &Certificate| {
        vec![
            it.role.as_str().to_owned(),
            it.place.clone(),
            or_unknown(it.subject.as_ref()),
            or_unknown(it.not_after.map(certificates::date)),
            it.state(inventory.unix_ms).1,
        ]
    };
    with_heading(
        &["role", "where", "subject", "valid until", "state"],
        inventory.certificates.iter().map(row),
    )
}

fn metrics_table(inventory: &Inventory) -> Vec<Vec<String>> {
    let read: Vec<_> = inventory
        .metrics
        .iter()
        .filter_map(|(name, it)| Some((name.as_str(), it.known()?)))
        .collect();
    let heading: Vec<&str> =
        std::iter::once("metric").chain(read.iter().map(|(name, _)| *name)).collect();
    let value = |metrics: &Metrics, metric| {
        Some(metrics.values.iter().find(|measured| measured.metric == metric)?.value.clone())
    };
    let measured =
        RULES.iter().filter(|rule| read.iter().any(|(_, it)| value(it, rule.metric).is_some()));
    let rows = measured.map(|rule| {
        let values = read.iter().map(|(_, it)| or_unknown(value(it, rule.metric)));
        std::iter::once(rule.title.to_owned()).chain(values).collect()
    });
    with_heading(&heading, rows)
}

impl Page {
    fn new(checked: Checked, cluster: &Cluster, inventory: &Inventory) -> Self {
        let members: Vec<PageMember> = cluster.rows().into_iter().map(PageMember::of).collect();
        let findings = checked.findings.iter().map(|it| {
            vec![it.check.name().to_owned(), it.severity.label().to_owned(), it.text.clone()]
        });
        let mut tables = vec![
            ("Checks", with_heading(&["check", "status", "finding"], findings)),
            (
                "Next steps",
                with_heading(&["advice"], checked.steps().into_iter().map(|line| vec![line])),
            ),
            ("Members", with_heading(&MEMBER_COLUMNS, members.iter().map(PageMember::cells))),
            ("Certificates", certificates_table(inventory)),
            ("Metrics, over two seconds", metrics_table(inventory)),
        ];
        tables.retain(|(_, rows)| rows.len() > 1);
        Self {
            time: time::date_and_minute(inventory.unix_ms, 0),
            cluster_id: cluster.answers().next().map(|it| text::member_id(it.cluster_id)),
            revision: cluster.revision(),
            checked,
            members,
            certificates: inventory.certificates.clone(),
            tables,
        }
    }

    /// The title and the two paragraphs below it.
    fn head(&self) -> [String; 3] {
        let (id, revision) = (or_unknown(self.cluster_id.as_ref()), or_unknown(self.revision));
        [
            format!("etcd cluster {}", self.checked.cluster),
            format!("{}: {}", self.checked.status.label(), self.checked.headline),
            format!("Cluster id {id}, revision {revision}, at {} UTC.", self.time),
        ]
    }

    fn markdown(&self) -> String {
        let [title, summary, facts] = self.head().map(|it| markup::markdown(&it));
        let mut page = format!("# {title}\n\n{summary}\n\n{facts}\n");
        for (title, rows) in &self.tables {
            page += &format!("\n## {title}\n\n");
            for (index, row) in rows.iter().enumerate() {
                let cells: Vec<String> = row.iter().map(|cell| markup::markdown(cell)).collect();
                page += &format!("| {} |\n", cells.join(" | "));
                if index == 0 {
                    page += &format!("|{}\n", "---|".repeat(row.len()));
                }
            }
        }
        page
    }

    fn html(&self) -> String {
        let [title, summary, facts] = self.head().map(|it| markup::html(&it));
        let mut page = format!(
            "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>{title}</title>\n<style>{STYLE}</style>\n\
             <h1>{title}</h1>\n<p><b>{summary}</b></p>\n<p>{facts}</p>\n"
        );
        for (title, rows) in &self.tables {
            page += &format!("<h2>{title}</h2>\n<table>\n");
            for (index, row) in rows.iter().enumerate() {
                let tag = if index == 0 { "th" } else { "td" };
                let cells: String = row
                    .iter()
                    .map(|cell| format!("<{tag}>{}</{tag}>", markup::html(cell)))
                    .collect();
                page += &format!("<tr>{cells}</tr>\n");
            }
            page += "</table>\n";
        }
        page + "</html>\n"
    }
}

const STYLE: &str = ":root{color-scheme:light dark}body{font:15px/1.5 system-ui,sans-serif;margin:2em}\
    table{border-collapse:collapse}th,td{padding:.2em .8em;text-align:left;border-bottom:1px solid #8884}";

pub async fn run(arguments: &Report) -> anyhow::Result<ExitCode> {
    let found = arguments.target.find(arguments.name.as_deref()).await?;
    write(found, &arguments.scope, arguments.output.as_ref(), arguments.json, arguments.format)
        .await?;
    Ok(ExitCode::SUCCESS)
}

pub async fn write(
    found: Found,
    scope: &Scope,
    file: Option<&PathBuf>,
    as_json: bool,
    format: Option<PageFormat>,
) -> anyhow::Result<()> {
    if let Some(file) = file.filter(|file| file.exists()) {
        anyhow::bail!("{} exists already: choose another name", file.display());
    }
    let mut meter = Meter::default();
    meter.print("querying the members …");
    let (cluster, mut inventory) = scope.examine(found.clone()).await;
    inventory.forget_key_names();
    drop(meter);
    let page = Page::new(
        Checked::new(found.title, assess(&inventory), &found.naming),
        &cluster,
        &inventory,
    );
    let is_html = file
        .and_then(|it| it.extension())
        .is_some_and(|it| it.eq_ignore_ascii_case("html") || it.eq_ignore_ascii_case("htm"));
    let text = match (as_json, format) {
        (true, _) => serde_json::to_string_pretty(&page)? + "\n",
        (_, Some(PageFormat::Html)) => page.html(),
        (_, None) if is_html => page.html(),
        _ => page.markdown(),
    };
    match file {
        None => output::print(&text)?,
        Some(file) => std::fs::File::create_new(file)
            .and_then(|mut opened| opened.write_all(output::visible(&text).as_bytes()))
            .with_context(|| format!("cannot write {}", file.display()))?,
    }
    Ok(())
}
