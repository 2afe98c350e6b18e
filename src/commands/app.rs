//! `app`: runs small client applications on a cluster, and checks what each guarantees.
//!
//! `drills::applications` runs the clients; this prints their events until Ctrl-C. Faults come
//! from other commands meanwhile. The keys are deleted at the end.

use std::{process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use drills::applications::{Application, client_names, counter_names, run::Setup};
use drills::workload::Target;
use playground::{Client, Home, PlaygroundError};
use protocol::{
    NodeState,
    application::{ApplicationKind, ApplicationReport},
};

use super::{arguments::ClusterOption, interrupt};
use crate::output;

/// How often new events are printed.
const PRINT_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a client's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the applications and what each guarantees
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Run an application until Ctrl-C; exits 2 if a guarantee was broken, 1 if it did not recover
    Run(Run),
}

#[derive(Debug, Args)]
pub struct Run {
    /// lock, fenced-lock, discovery, configuration or election
    pub application: ApplicationKind,
    #[command(flatten)]
    pub of: ClusterOption,
}

pub async fn dispatch(home: &Home, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List { json } => {
            let entry = |it: ApplicationKind| serde_json::json!({ "name": it.as_str(), "about": it.about(), "guarantee": it.claim() });
            output::print_either(
                json,
                &ApplicationKind::ALL.into_iter().map(entry).collect(),
                &list(),
            )?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Run(arguments) => run(home, &arguments).await,
    }
}

fn list() -> String {
    let mut text = String::new();
    for kind in ApplicationKind::ALL {
        let (clients, facts) = (client_names(kind).join(", "), counter_names(kind).join(", "));
        text.push_str(&format!(
            "{kind}: {}\n  guarantee: {}\n  clients: {clients}\n  counted: {facts}\n",
            kind.about(),
            kind.claim()
        ));
    }
    text + "\netcd-tui drill run ID --application NAME runs one during a drill.\n"
}

async fn run(home: &Home, arguments: &Run) -> anyhow::Result<ExitCode> {
    let client = Client::connect(home, &arguments.of.cluster).await?;
    let view = client.view().await?;
    if let Some(advice) = view.login_advice() {
        return Err(PlaygroundError::Refused(advice).into());
    }
    let targets = view.nodes.iter().filter(|node| node.state != NodeState::Removed);
    let targets: Vec<Target> = targets
        .map(|node| Target::new(&node.name, &node.client_url, client.session()))
        .collect::<Result<_, _>>()
        .map_err(|error| PlaygroundError::Refused(error.to_string()))?;
    let prefix = format!("application/{:x}/", std::process::id());
    let setup = Setup { targets, prefix, timeout: REQUEST_TIMEOUT };
    let application = Application::start(arguments.application, setup);
    let print = |line: String| match arguments.of.json {
        true => {
            output::print_error(&line);
            Ok(())
        }
        false => output::print_lines(&[line]),
    };
    print(format!("{}\nCtrl-C ends it.", arguments.application.about()))?;
    let stop = interrupt::stop_signal();
    tokio::pin!(stop);
    let mut next = 0;
    loop {
        next = print_events(&application, next, print)?;
        tokio::select! {
            () = &mut stop => break,
            () = tokio::time::sleep(PRINT_INTERVAL) => {}
        }
    }
    let report = application.finish().await;
    print_events(&application, next, print)?;
    output::print_either(arguments.of.json, &serde_json::to_value(&report)?, &summary(&report))?;
    Ok(match (report.violations.is_empty(), report.held()) {
        (false, _) => ExitCode::from(2),
        (true, false) => ExitCode::FAILURE,
        (true, true) => ExitCode::SUCCESS,
    })
}

/// Prints the events from number `next` on, and returns the number after the last one.
fn print_events(
    application: &Application,
    next: usize,
    print: impl Fn(String) -> std::io::Result<()>,
) -> std::io::Result<usize> {
    let (lines, next) = application.since(next);
    for line in lines {
        print(format!("{:8.2}s  {}", line.at.as_secs_f64(), line.text))?;
    }
    Ok(next)
}

fn summary(report: &ApplicationReport) -> String {
    let (counts, claim) = (report.counts(), &report.claim);
    let (name, verdict) = (&report.application, report.verdict());
    format!("{counts}\nguarantee: {claim}\n{name}: {verdict}\n")
}
