//! Runs a plan on the command line: prints each step when it has ended, and prompts for each risk.

use std::process::ExitCode;

use clap::Args;
use futures::future::BoxFuture;
use operations::cluster::risk::{self, Risk};
use operations::observer::Observer;
use operations::plan_run::{Operator, PlanRun, StepReport, StepState};
use operations::plans::{Argument, Consent, Finding, NodePlan, PlanKind, Status};
use operations::session::ClusterSession;

use super::interrupt::{Interrupted, or_interrupted, terminal_lost};
use super::next_step;
use super::target::{Found, POLL_EVERY, Permission};
use crate::output::{self, Meter};
use crate::{local_control, state_dir};

pub const EXIT_CODES: &str = "Exit codes: 0 done, 1 a step or a check has failed, 2 wrong usage, 3 done with a step left out.";

/// Each step waits for a poll, and those of local nodes cost nothing.
const LOCAL_POLL_EVERY: std::time::Duration = std::time::Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Args)]
pub struct PlanFlags {
    /// Accept outages and losses without a prompt; all checks still run
    #[arg(long)]
    pub force: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub permission: Permission,
}

fn line(step: &StepReport) -> String {
    let mark = match step.state {
        StepState::Planned => '·',
        StepState::Done => '✓',
        StepState::LeftOut => '–',
        StepState::Failed => '✗',
    };
    format!("{mark} {}: {}", step.label, step.text)
}

fn with_commands(step: &StepReport) -> Vec<String> {
    [line(step)].into_iter().chain(step.commands.iter().map(|it| format!("    {it}"))).collect()
}

fn check_line(finding: &Finding) -> String {
    let mark = match finding.status {
        Status::Passed => '✓',
        Status::Warning => '!',
        Status::Failed => '✗',
    };
    format!("{mark} preflight: {}", finding.text)
}

/// The user of a command line.
pub struct Terminal<'a> {
    title: &'a str,
    flags: PlanFlags,
    meter: Meter,
    /// The commands that the running step leaves to the user, until they are printed.
    commands: Option<Vec<String>>,
    /// The facts that were printed before a prompt.
    said: Vec<String>,
    is_prompting: bool,
}

impl<'a> Terminal<'a> {
    pub fn new(title: &'a str, flags: PlanFlags) -> Self {
        Self {
            title,
            flags,
            meter: Meter::default(),
            commands: None,
            said: Vec::new(),
            is_prompting: false,
        }
    }

    fn print(&mut self, lines: &[String]) -> anyhow::Result<()> {
        self.meter = Meter::default();
        if !self.flags.json {
            output::print_lines(lines)?;
        }
        Ok(())
    }
}

impl Operator for Terminal<'_> {
    fn consent(&self) -> Consent {
        if self.flags.force { Consent::All } else { Consent::None }
    }

    fn explain(&mut self, plan: &PlanRun, risks: &[Risk]) {
        let mut facts = plan.facts();
        facts.retain(|fact| !self.said.contains(fact));
        let lines: Vec<String> = facts.iter().map(|fact| format!("  {fact}")).collect();
        if self.print(&lines).is_err() {
            lines.iter().for_each(|line| output::print_error(line));
        }
        self.said.extend(facts);
        if self.flags.force {
            for risk in risks {
                if !self.said.contains(&risk.text) {
                    output::print_error(&format!("! --force accepts: {}", risk.text));
                    self.said.push(risk.text.clone());
                }
            }
        }
    }

    fn confirms(&mut self, risks: &[Risk]) -> BoxFuture<'_, bool> {
        let sentences = Vec::from_iter(risk::statements(risks).into_iter().map(text::capitalized));
        let (risk, name) = (sentences.join(".\n"), tui::typed_name(self.title));
        Box::pin(async move {
            self.is_prompting = true;
            let is_confirmed = output::confirms(&risk, &name).await;
            self.is_prompting = false;
            is_confirmed
        })
    }

    fn progress(&mut self, text: &str, is_users_turn: bool) {
        if let Some(lines) = self.commands.take_if(|_| is_users_turn) {
            self.meter = Meter::default();
            lines.iter().for_each(|line| output::print_error(line));
        }
        self.meter.print(text);
    }

    fn warn(&mut self, text: &str) {
        if !self.flags.permission.dry_run {
            self.meter = Meter::default();
            output::print_error(&format!("! {text}"));
        }
    }
}

/// Opens a plan on a cluster that has no route.
pub async fn open(
    found: &Found,
    kind: &PlanKind,
    argument: Option<Argument>,
    is_anew: bool,
) -> anyhow::Result<PlanRun> {
    let joining =
        if let PlanKind::Nodes(NodePlan::Add(names)) = kind { names.clone() } else { Vec::new() };
    let (observer, context) = observe(found, joining).await?;
    Ok(PlanRun::open(observer, context, kind, argument, is_anew).await?)
}

/// Begins to poll a cluster that has no route. `joining` are the local nodes that are about to be created.
pub async fn observe(
    found: &Found,
    joining: Vec<String>,
) -> anyhow::Result<(Observer, ClusterSession)> {
    let every = if found.view.is_some() { LOCAL_POLL_EVERY } else { POLL_EVERY };
    let mut observer = Observer::start(found.endpoints.clone(), found.credentials.clone(), every);
    let mut context = found.edits(observer.pool.clone())?;
    if found.view.is_some() {
        let control = local_control::start(&state_dir::open()?, &found.title, joining).await?;
        observer.cluster.given = hosts::Control::sites(&*control)
            .into_iter()
            .flat_map(|it| it.member.client_urls)
            .collect();
        observer.control_by(control.clone(), &found.title);
        context.means.control = Some(control);
    }
    Ok((observer, context))
}

async fn carry_out_until_signal(
    plan: &mut PlanRun,
    terminal: &mut Terminal<'_>,
    interrupted: &str,
) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        () = terminal_lost() => Err(Interrupted(interrupted.to_owned()).into()),
        ended = or_interrupted(carry_out(plan, terminal), || interrupted.to_owned()) => ended,
    }
}

/// Runs the steps that are left, or shows them. `interrupted` says what Ctrl-C leaves behind.
pub async fn run(
    mut plan: PlanRun,
    found: &Found,
    flags: PlanFlags,
    interrupted: &str,
) -> anyhow::Result<ExitCode> {
    let (title, dry_run) = (&found.title, flags.permission.dry_run);
    let mut terminal = Terminal::new(title, flags);
    if let Some(next) = plan.next().filter(|_| plan.is_resumed()) {
        terminal
            .print(&[format!("resuming at step {} of the plan that was interrupted", next + 1)])?;
    }
    if dry_run {
        let checks = async {
            plan.dry_run(&mut terminal).await;
            anyhow::Ok(())
        };
        let ended = or_interrupted(checks, || "nothing was changed".to_owned()).await;
        plan.clean_up().await;
        ended?;
    } else {
        let ended = carry_out_until_signal(&mut plan, &mut terminal, interrupted).await;
        plan.close().await;
        plan.show_progress(&mut terminal);
        if terminal.is_prompting {
            return Err(
                Interrupted("the step that needs confirmation has not run".to_owned()).into()
            );
        }
        ended?;
    }
    let Terminal { said, meter, .. } = terminal;
    drop(meter);
    let steps = plan.steps();
    let has = |state| steps.iter().any(|step| step.state == state);
    let is_refused = plan.findings().iter().any(|it| it.status == Status::Failed);
    if flags.json {
        output::print_json(&document(&plan, title, dry_run))?;
    } else {
        let mut facts = if dry_run { plan.facts() } else { plan.result() };
        facts.retain(|fact| !said.contains(fact));
        output::print_lines(&facts)?;
        if dry_run {
            output::print_lines(
                &steps
                    .iter()
                    .flat_map(with_commands)
                    .chain(plan.findings().iter().map(check_line))
                    .collect::<Vec<_>>(),
            )?;
        }
        output::print_lines(&Vec::from_iter(
            plan.way_on().map(|it| text::capitalized(&format!("{it}."))),
        ))?;
        if (is_refused || has(StepState::Failed)) && plan.cluster().is_suspect() {
            output::print_lines(&next_step::lines(&next_step::all(
                &plan.diagnose().await,
                &found.naming,
            )))?;
        }
    }
    Ok(ExitCode::from(match (is_refused || has(StepState::Failed), has(StepState::LeftOut)) {
        (true, _) => 1,
        (false, true) => 3,
        (false, false) => 0,
    }))
}

fn document(plan: &PlanRun, title: &str, dry_run: bool) -> serde_json::Value {
    let mut document = serde_json::json!({ "cluster": title, "dry_run": dry_run, "steps": plan.steps(), "checks": plan.findings(), "way_on": plan.way_on() });
    for (name, value) in plan.json_fields() {
        document[name] = value;
    }
    document
}

async fn carry_out(plan: &mut PlanRun, terminal: &mut Terminal<'_>) -> anyhow::Result<()> {
    while let Some(next) = plan.next() {
        let step = &plan.steps()[next];
        terminal.commands = step.needs_user.then(|| with_commands(step));
        plan.run_step(terminal).await;
        let steps = plan.steps();
        // A row of check marks would read as if the steps had run.
        let is_repetition = next > 0 && steps[next - 1].text == steps[next].text;
        if !(is_repetition && plan.is_needless()) {
            terminal.print(&[line(&steps[next])])?;
        }
    }
    Ok(())
}
