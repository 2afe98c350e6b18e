//! The file format of drills: hypothesis, steps and expectations in TOML.
//!
//! Built-in drills and those of users have the same format (`assets/drills/README.md`, and
//! `assets/drills/schema.json` for editors). An invalid file is rejected before anything runs, with the
//! line, the key and the correction.
//!
//! # Invariants
//! - Every name that is used (`{victim}`, `from = "kill"`) is defined by an earlier step.
//! - An expectation is about one thing.

use std::collections::BTreeSet;
use std::time::Duration;

use playground::Settings;
use protocol::application::ApplicationKind;
use protocol::drill::DrillLevel;
use serde::{Deserialize, Serialize};

pub mod action;
pub mod condition;
pub mod program;
pub mod recovery;

use crate::applications::counter_names;
use action::{Action, Span};
use condition::Condition;

/// A drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drill {
    /// Its name on the command line.
    pub id: String,
    /// The path of a drill that is not in the catalogue; it replaces the name on the command line.
    #[serde(skip)]
    pub file: Option<String>,
    pub title: String,
    /// Position in the catalogue; drills of users come last.
    #[serde(default = "last")]
    pub number: u32,
    pub level: DrillLevel,
    /// A claim that the drill can refute.
    pub hypothesis: String,
    /// What the drill teaches.
    pub teaches: String,
    /// Address of etcd's documentation on the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docs: Option<String>,
    /// Time limit; after it the drill is aborted and rolled back.
    #[serde(default = "two_minutes")]
    pub abort_after: Span,
    #[serde(default)]
    pub requires: Requires,
    #[serde(default)]
    pub cluster: ClusterNeeds,
    #[serde(default)]
    pub workload: WorkloadSettings,
    /// An application that uses the cluster in addition to the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationKind>,
    /// Whether it judges the user's program, and is skipped without one.
    #[serde(default)]
    pub program: bool,
    /// Whether the steps are repeated until `program` has selected the member of each watch and lease.
    #[serde(default)]
    pub each_member: bool,
    /// Whether `put` and `value` mean the key as it is written, and not below the drill's prefix.
    #[serde(default)]
    pub real_keys: bool,
    #[serde(rename = "step")]
    pub steps: Vec<Step>,
    #[serde(default, rename = "expect")]
    pub expectations: Vec<Expectation>,
    /// Additional steps before the general rollback.
    #[serde(default, rename = "rollback")]
    pub rollback: Vec<Undo>,
}

fn last() -> u32 {
    1000
}

fn two_minutes() -> Span {
    Span(Duration::from_secs(120))
}

/// Requirements; the drill is skipped on a cluster that does not meet them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Requires {
    /// Supported engines; empty for all.
    pub engines: Vec<String>,
    /// Required capabilities that do not follow from the steps.
    pub capabilities: Vec<String>,
    /// Why the drill must not run on a user's cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_cluster: Option<String>,
}

/// The temporary cluster of the drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterNeeds {
    pub nodes: usize,
    /// Whether it has authentication, also if the command line adds no user.
    pub login: bool,
    /// Flags of all nodes.
    pub settings: Settings,
}

impl Default for ClusterNeeds {
    fn default() -> Self {
        Self { nodes: 3, login: false, settings: Settings::default() }
    }
}

/// The load during the drill.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadSettings {
    /// Interval between two requests of a client.
    pub pace: Span,
    /// Time limit of a request.
    pub timeout: Span,
    /// Time before the first step.
    pub warm_up: Span,
    /// Why the history is not checked: for drills that destroy data on purpose.
    pub unjudged: Option<String>,
    /// Why applications may lose their guarantees in this drill; otherwise that fails it.
    pub promises_may_break: Option<String>,
}

impl Default for WorkloadSettings {
    fn default() -> Self {
        Self {
            pace: Span(Duration::from_millis(25)),
            timeout: Span(Duration::from_secs(1)),
            warm_up: Span(Duration::from_secs(1)),
            unjudged: None,
            promises_may_break: None,
        }
    }
}

/// One step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    #[serde(rename = "do")]
    pub action: Action,
    /// A name for expectations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A name for its nodes in later steps.
    #[serde(default, rename = "as", skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// Wait before the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
    /// The step must be refused, with this text in the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The step is left out if it is refused, or does not apply to the program.
    #[serde(default)]
    pub optional: bool,
    /// The expectation about this step, for the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub says: Option<String>,
}

/// A step of the rollback.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Undo {
    #[serde(rename = "do")]
    pub action: Action,
}

/// The kind of request that an expectation is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExpectedRequest {
    Put,
    Get,
    SerializableGet,
    Watch,
    Keepalive,
}

impl ExpectedRequest {
    /// The name in reports.
    pub fn title(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "linearizable get",
            Self::SerializableGet => "serializable get",
            Self::Watch => "watch",
            Self::Keepalive => "lease keepalive",
        }
    }
}

/// An expectation about client requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    #[serde(rename = "lane")]
    pub request: ExpectedRequest,
    /// `cluster` (any member), `each`, nodes, or `not` and nodes.
    #[serde(default = "cluster")]
    pub at: String,
    /// The step at which it begins [default: the first fault].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The step at which it ends [default: the rollback].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Upper limit for the longest outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_at_most: Option<Span>,
    /// Lower limit for the longest outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage_at_least: Option<Span>,
    /// No request may succeed.
    #[serde(default)]
    pub never_served: bool,
    /// The expectation in words, for the table.
    pub says: String,
}

fn cluster() -> String {
    "cluster".into()
}

/// Why a file is not a valid drill.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}{place}: {reason}")]
pub struct FormatError {
    pub file: String,
    /// `:LINE`, if known.
    pub place: String,
    /// The mistake and the correction.
    pub reason: String,
}

impl Drill {
    /// Parses a drill. `file` is used in errors.
    ///
    /// # Errors
    /// The first mistake.
    pub fn parse(file: &str, text: &str) -> Result<Self, FormatError> {
        let drill: Self = toml::from_str(text).map_err(|error| {
            let line = error.span().map(|span| line_of(text, span.start));
            FormatError {
                file: file.into(),
                place: line.map_or_else(String::new, |line| format!(":{line}")),
                reason: explained(error.message(), error.span().map(|span| span.start), text),
            }
        })?;
        drill.check().map_err(|(word, reason)| {
            let at = text.find(&word).filter(|_| !word.is_empty());
            let place = at.map_or_else(String::new, |at| format!(":{}", line_of(text, at)));
            FormatError { file: file.into(), place, reason }
        })?;
        Ok(drill)
    }

    /// Checks what serde does not. The error has a word of the file, to find its line, and the reason.
    fn check(&self) -> Result<(), (String, String)> {
        let good = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if self.id.is_empty() || self.id.len() > 40 || !self.id.bytes().all(good) {
            let reason = format!("id {:?}: use up to 40 lower-case letters, digits, -", self.id);
            return Err(("id".into(), reason));
        }
        if self.steps.is_empty() {
            return Err((String::new(), "there is no [[step]]: a drill needs at least one".into()));
        }
        if !(1..=playground::spec::NODES_MAX).contains(&self.cluster.nodes) {
            let max = playground::spec::NODES_MAX;
            return Err(("nodes".into(), format!("cluster.nodes must be 1 to {max}")));
        }
        if let Err(error) = self.cluster.settings.check() {
            return Err(("[cluster".into(), error.to_string()));
        }
        if self.workload.pace.0.is_zero() || self.workload.timeout.0.is_zero() {
            return Err(("[workload]".into(), "pace and timeout must be above 0ms".into()));
        }
        let mut aliases = BTreeSet::new();
        let mut names = BTreeSet::new();
        for step in &self.steps {
            let text = step.action.to_string();
            // Braces have a meaning in the shell.
            if !matches!(step.action, Action::Run(_)) {
                check_names(&text, &aliases)?;
            }
            for nodes in step.action.selectors() {
                check_selector(nodes)?;
                self.check_nodes(nodes)?;
            }
            self.check_application(&step.action)?;
            if let Some(alias) = &step.alias {
                if step.action.nodes().is_none() {
                    let reason =
                        format!("`as` needs a step that selects nodes, and `{text}` does not");
                    return Err((format!("\"{alias}\""), reason));
                }
                aliases.insert(alias.as_str());
            }
            if let Some(name) = &step.name
                && !names.insert(name.as_str())
            {
                return Err((format!("\"{name}\""), format!("two steps have the name {name:?}")));
            }
        }
        for undo in &self.rollback {
            check_names(&undo.action.to_string(), &aliases)?;
        }
        self.expectations.iter().try_for_each(|it| check_expectation(it, &names, &aliases))
    }

    /// Checks that nodes like `n4` exist in the drill's cluster, or are added by a step.
    fn check_nodes(&self, text: &str) -> Result<(), (String, String)> {
        let grown = self.steps.iter().filter_map(|step| match step.action {
            Action::Grow(nodes) => Some(nodes),
            _ => None,
        });
        let most = grown.chain([self.cluster.nodes]).max().unwrap_or(0);
        let numbered = |name: &&str| {
            let number = name.strip_prefix('n').and_then(|number| number.parse::<usize>().ok());
            number.is_some_and(|number| number > most)
        };
        let list = text.strip_prefix("not ").unwrap_or(text);
        match list.split(',').find(numbered) {
            None => Ok(()),
            Some(name) => {
                let reason = format!(
                    "{text:?}: there is no node {name}, the drill's cluster has {most} nodes; set \
                     `nodes` under [cluster] for more"
                );
                Err((text.into(), reason))
            }
        }
    }

    /// Checks that a step about the application has one, with the named counter.
    fn check_application(&self, action: &Action) -> Result<(), (String, String)> {
        let text = action.to_string();
        if action.needs_program() && !self.program {
            let reason =
                format!("`{text}` is about the user's program: add `program = true` at the top");
            return Err((text, reason));
        }
        if action.needs_program()
            && matches!(action, Action::Act { nodes, .. } if nodes != "program")
        {
            return Err((
                text.clone(),
                format!("`{text}` is for nodes: write it as in `client crash a`"),
            ));
        }
        let fact = match action {
            Action::Client { .. } if self.program => return Ok(()),
            Action::Client { .. } => None,
            Action::Check(Condition::Application { fact, .. })
            | Action::Await { condition: Condition::Application { fact, .. }, .. } => Some(fact),
            _ => return Ok(()),
        };
        let Some(kind) = self.application else {
            let reason = format!(
                "`{text}` needs an application, as in `application = \"lock\"`, or `program = true`"
            );
            return Err((text, reason));
        };
        match fact.filter(|fact| !counter_names(kind).contains(&fact.as_str())) {
            None => Ok(()),
            Some(fact) => {
                let known = counter_names(kind).join(", ");
                Err((text, format!("{kind} has no counter {fact:?}; its counters are {known}")))
            }
        }
    }

    /// Whether it is a built-in drill for the user's program. Its steps say nothing about the cluster.
    pub fn is_of_suite(&self) -> bool {
        self.program && self.file.is_none()
    }

    /// All required capabilities.
    pub fn capabilities(&self) -> BTreeSet<String> {
        let of_steps = self.steps.iter().filter_map(|step| step.action.capability());
        of_steps.map(str::to_string).chain(self.requires.capabilities.iter().cloned()).collect()
    }
}

fn check_expectation(
    it: &Expectation,
    names: &BTreeSet<&str>,
    aliases: &BTreeSet<&str>,
) -> Result<(), (String, String)> {
    let at = format!("says = {:?}", it.says);
    check_names(&it.at, aliases)?;
    for step in [&it.from, &it.to].into_iter().flatten() {
        if !names.contains(step.as_str()) {
            let known: Vec<&str> = names.iter().copied().collect();
            let reason = match known.join(", ").as_str() {
                "" => format!("no step has the name {step:?}: give one `name = {step:?}`"),
                known => format!("no step has the name {step:?}; named steps are: {known}"),
            };
            return Err((format!("\"{step}\""), reason));
        }
    }
    let outage = it.outage_at_most.is_some() || it.outage_at_least.is_some();
    if outage == it.never_served {
        let reason = "an [[expect]] needs either outage_at_most and/or outage_at_least, or \
                      never_served = true";
        return Err((at, reason.into()));
    }
    Ok(())
}

/// Checks that every `{name}` in the text is defined.
fn check_names(text: &str, known: &BTreeSet<&str>) -> Result<(), (String, String)> {
    for part in text.split('{').skip(1) {
        let Some((name, _)) = part.split_once('}') else {
            return Err((text.into(), format!("{text:?}: a brace is not closed")));
        };
        if !known.contains(name) {
            let reason = format!(
                "{text:?}: no earlier step has `as = \"{name}\"`, which defines {{{name}}}"
            );
            return Err((text.into(), reason));
        }
    }
    Ok(())
}

/// Checks the syntax of a node selector that may contain names of earlier steps.
fn check_selector(text: &str) -> Result<(), (String, String)> {
    let mut known = String::new();
    for (at, part) in text.split('{').enumerate() {
        match part.split_once('}') {
            Some((_, rest)) if at > 0 => known.extend(["n1", rest]),
            _ => known.push_str(part),
        }
    }
    let list = known.strip_prefix("not ").unwrap_or(&known);
    let is_program = list == "program" || list.split(',').all(crate::format::program::is_instance);
    if matches!(list, "random" | "rest") || list.starts_with("client:") || is_program {
        return Ok(());
    }
    let parsed = list.parse::<protocol::selector::Selector>();
    parsed.map(drop).map_err(|error| (text.into(), error.to_string()))
}

fn line_of(text: &str, offset: usize) -> usize {
    text.get(..offset).unwrap_or_default().matches('\n').count() + 1
}

/// The parser's message, with the key or the fix that follows from the place of the mistake.
fn explained(message: &str, offset: Option<usize>, text: &str) -> String {
    let message = message.trim().replace('\n', ", ");
    let Some((before, behind)) = offset.and_then(|at| text.split_at_checked(at)) else {
        return message;
    };
    let start = before.rsplit('\n').next().unwrap_or_default();
    let line = format!("{start}{}", behind.lines().next().unwrap_or_default());
    let table = line.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match (table, start.split_once('=')) {
        (Some(list @ ("step" | "expect" | "rollback")), _) => {
            format!("[{list}] can stand there several times: write [[{list}]]")
        }
        (_, Some((key, _))) => format!("{}: {message}", key.trim()),
        _ => format!("{message}; see {} for a valid drill", advice::drill_example()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
id = "mine"
title = "Mine"
level = "basic"
hypothesis = "It holds."
teaches = "Something."

[[step]]
do = "kill leader"
as = "victim"
name = "kill"

[[step]]
do = "await leader other than {victim} within 10s"
says = "another leader"

[[expect]]
lane = "put"
from = "kill"
outage_at_most = "4s"
says = "a short outage"
"#;

    #[test]
    fn a_good_file_is_read_and_has_defaults() {
        let drill = Drill::parse("mine.toml", GOOD).unwrap();
        assert_eq!((drill.cluster.nodes, drill.number), (3, 1000));
        assert_eq!(drill.expectations[0].at, "cluster");
        assert_eq!(drill.capabilities().into_iter().collect::<Vec<_>>(), ["proc.kill"]);
        let again = toml::to_string(&drill).unwrap();
        assert_eq!(Drill::parse("again", &again).unwrap(), drill);
    }

    #[test]
    fn a_wrong_file_names_line_key_and_fix() {
        let cases = [
            ("kill leader", "explode leader", "mine.toml:9", "steps are:"),
            ("title = \"Mine\"", "titel = \"Mine\"", "mine.toml:3", "unknown field `titel`"),
            ("level = \"basic\"", "level = \"hard\"", "mine.toml:4", "intermediate"),
            ("title = \"Mine\"\n", "", "mine.toml", "missing field `title`"),
            ("\"4s\"", "\"soon\"", "mine.toml:20", "write 500ms, 3s or 2m"),
            ("from = \"kill\"", "from = \"boom\"", "mine.toml:19", "named steps are"),
            ("than {victim}", "than {other}", "mine.toml:14", "as = \"other\""),
            ("than {victim}", "than {victim", "mine.toml:14", "not closed"),
            (
                "outage_at_most = \"4s\"",
                "never_served = false",
                "mine.toml:21",
                "needs either outage_at_most",
            ),
            ("kill leader", "kill followerz", "mine.toml:9", "selects no node"),
            ("than {victim}", "than {victim},m2", "mine.toml:14", "selects no node"),
            ("lane = \"put\"", "lane = \"puts\"", "mine.toml:18", "serializable-get"),
            ("kill leader", "client pause holder", "mine.toml:9", "needs an application"),
            ("level = ", "application = \"locks\"\nlevel = ", "mine.toml:4", "use one of lock"),
            ("\"mine\"", "\"My Drill\"", "mine.toml:2", "lower-case"),
            ("id = \"mine\"", "id = 7", "mine.toml:2", "expected a string"),
            ("[[step]]", "[[step]", "mine.toml:8", "]"),
            ("kill leader", "kill n9", "mine.toml:9", "the drill's cluster has 3 nodes"),
            ("\"4s\"", "4", "mine.toml:20", "outage_at_most: invalid type: integer `4`"),
            ("\"4s\"", "4", "mine.toml:20", "such as \"500ms\", \"3s\" or \"2m\""),
            ("as = \"victim\"", "as = \"victim\"\nrefusd = \"x\"", "mine.toml:11", "refusd"),
        ];
        for (from, to, place, reason) in cases {
            assert!(GOOD.contains(from), "{from}");
            let error = Drill::parse("mine.toml", &GOOD.replacen(from, to, 1)).unwrap_err();
            let text = error.to_string();
            assert!(text.starts_with(place), "{to}: {text}");
            assert!(text.contains(reason), "{to}: {text}");
        }
    }

    #[test]
    fn a_table_that_should_be_a_list_is_answered_with_two_brackets() {
        let head = GOOD.split("[[step]]").next().unwrap();
        let one = format!("{head}[step]\ndo = \"kill leader\"\n");
        let error = Drill::parse("mine.toml", &one).unwrap_err().to_string();
        assert!(error.starts_with("mine.toml:8") && error.contains("[[step]]"), "{error}");
    }

    #[test]
    fn steps_cannot_be_missing() {
        let head = GOOD.split("[[step]]").next().unwrap();
        let error = Drill::parse("x", &format!("{head}step = []\n")).unwrap_err();
        assert!(error.reason.contains("no [[step]]"), "{error}");
    }
}
