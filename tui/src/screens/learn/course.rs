//! The pages of the course, read from `assets/learn/*.toml`.
//!
//! A page is a list of steps. A step may ask a question first. Then an action is carried out, by
//! the reader or on request; conditions show whether its effect is visible; and when all of them
//! hold, an explanation follows. All words that a page refers to are checked when it is read.

use super::condition::Condition;
use crate::commands::operation::restore;
use protocol::{NodeAction, Request};
use serde::Deserialize;

/// The pages, in the order of the course.
const PAGES: [&str; 10] = [
    include_str!("../../../assets/learn/01-one-of-three.toml"),
    include_str!("../../../assets/learn/02-the-leader.toml"),
    include_str!("../../../assets/learn/03-two-of-three.toml"),
    include_str!("../../../assets/learn/04-replace.toml"),
    include_str!("../../../assets/learn/05-grow.toml"),
    include_str!("../../../assets/learn/06-quota.toml"),
    include_str!("../../../assets/learn/07-restore.toml"),
    include_str!("../../../assets/learn/08-isolate-leader.toml"),
    include_str!("../../../assets/learn/09-deaf-leader.toml"),
    include_str!("../../../assets/learn/10-lock.toml"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    pub id: String,
    pub title: String,
    /// The drill that tests the same.
    pub drill: Option<String>,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub text: String,
    pub question: Option<Question>,
    /// How the reader carries out the actions.
    pub hint: String,
    pub actions: Vec<CourseAction>,
    pub conditions: Vec<(String, Condition)>,
    pub explanation: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub text: String,
    pub answers: Vec<String>,
    /// Index of the correct answer.
    pub correct: usize,
}

/// Something that the course does on request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CourseAction {
    Requests(Vec<Request>),
    /// Replace the member that is down.
    ReplaceDead,
    /// Freeze the links to the leader, and those from it as well if `both_ways`.
    CutLeader {
        both_ways: bool,
    },
    Drill(String),
}

/// An error in a page.
#[derive(Debug, thiserror::Error)]
pub enum CourseError {
    #[error("page {0} of the course cannot be read: {1}")]
    Syntax(usize, toml::de::Error),
    #[error("page `{0}` of the course: {1}")]
    Content(String, String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PageFile {
    id: String,
    title: String,
    drill: Option<String>,
    step: Vec<StepFile>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StepFile {
    text: String,
    question: Option<String>,
    #[serde(default)]
    answers: Vec<String>,
    correct: Option<usize>,
    #[serde(default)]
    hint: String,
    #[serde(default)]
    actions: Vec<String>,
    #[serde(default)]
    conditions: Vec<ConditionFile>,
    explanation: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConditionFile {
    text: String,
    when: String,
}

/// The course that ships with the program. A test proves that it can be read.
pub fn builtin() -> Vec<Page> {
    parse(&PAGES).unwrap_or_default()
}

/// Reads pages, in order.
pub fn parse(texts: &[&str]) -> Result<Vec<Page>, CourseError> {
    let mut pages = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        let file: PageFile =
            toml::from_str(text).map_err(|error| CourseError::Syntax(index + 1, error))?;
        let steps = file.step.into_iter().map(step).collect::<Result<_, _>>();
        let steps = steps.map_err(|why| CourseError::Content(file.id.clone(), why))?;
        pages.push(Page { id: file.id, title: file.title, drill: file.drill, steps });
    }
    Ok(pages)
}

fn step(file: StepFile) -> Result<Step, String> {
    let question = match (file.question, file.correct) {
        (None, None) if file.answers.is_empty() => None,
        (Some(text), Some(correct)) if correct < file.answers.len() && file.answers.len() > 1 => {
            Some(Question { text, answers: file.answers, correct })
        }
        _ => return Err("a question has answers, and `correct` is the index of one".to_owned()),
    };
    let condition = |it: ConditionFile| Ok((it.text, Condition::parse(&it.when)?));
    Ok(Step {
        text: paragraphs(&file.text),
        question,
        hint: file.hint,
        actions: file.actions.iter().map(|it| CourseAction::parse(it)).collect::<Result<_, _>>()?,
        conditions: file.conditions.into_iter().map(condition).collect::<Result<_, String>>()?,
        explanation: paragraphs(&file.explanation),
    })
}

/// Joins the lines of each paragraph. An empty line begins the next one.
fn paragraphs(text: &str) -> String {
    let joined = text.trim().split("\n\n").map(|part| {
        part.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
    });
    joined.collect::<Vec<_>>().join("\n")
}

impl CourseAction {
    /// Reads `kill follower`, `grow 5`, `replace dead`.
    fn parse(words: &str) -> Result<Self, String> {
        let (name, rest) = words.split_once(' ').unwrap_or((words, ""));
        let act = |action| Request::Act { action, selector: rest.to_owned() };
        let count = || {
            let number = rest.parse::<usize>();
            number.map(Some).map_err(|_| format!("`{words}` needs a number"))
        };
        let request = match name {
            "kill" => act(NodeAction::Kill),
            "stop" => act(NodeAction::Stop),
            "start" => act(NodeAction::Start),
            "pause" => act(NodeAction::Pause),
            "resume" => act(NodeAction::Resume),
            "grow" => Request::Grow { nodes: count()? },
            "shrink" => Request::Shrink { nodes: count()? },
            "heal" if rest.is_empty() => Request::Heal,
            "backup" if rest.is_empty() => Request::Backup,
            "restore" if rest.is_empty() => return Ok(Self::Requests(restore())),
            // Kill all nodes and delete their data.
            "lose" if rest == "all" => {
                return Ok(Self::Requests(vec![act(NodeAction::Kill), act(NodeAction::Wipe)]));
            }
            "isolate" if rest == "leader" => return Ok(Self::CutLeader { both_ways: true }),
            "deafen" if rest == "leader" => return Ok(Self::CutLeader { both_ways: false }),
            "replace" if rest == "dead" => return Ok(Self::ReplaceDead),
            "drill" if !rest.is_empty() => return Ok(Self::Drill(rest.to_owned())),
            _ => return Err(format!("`{words}` is not an action of the course")),
        };
        Ok(Self::Requests(vec![request]))
    }
}

impl Step {
    /// Whether it deletes the data of nodes.
    pub fn wipes(&self) -> bool {
        let wipes = |it: &Request| matches!(it, Request::Act { action: NodeAction::Wipe, .. });
        self.actions
            .iter()
            .any(|it| matches!(it, CourseAction::Requests(all) if all.iter().any(wipes)))
    }
}

/// The cluster of the course, if the user names no other.
pub const CLUSTER: &str = "learn";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shipped_course_can_be_read_and_every_step_ends() {
        let pages = parse(&PAGES).expect("a course");
        assert_eq!(pages.len(), PAGES.len());
        for page in &pages {
            assert!(!page.steps.is_empty(), "{}", page.id);
            for step in &page.steps {
                let is_visible = !step.conditions.is_empty() || step.actions.is_empty();
                assert!(is_visible, "{}: an action has a visible effect", page.id);
                assert!(!step.explanation.is_empty(), "{}: a step explains", page.id);
                assert_eq!(step.actions.is_empty(), step.hint.is_empty(), "{}", page.id);
            }
            let same = pages.iter().filter(|other| other.id == page.id).count();
            assert_eq!(same, 1, "the id {} is unique", page.id);
        }
    }

    #[test]
    fn mistakes_are_named() {
        let page = |step: &str| {
            format!("id = 'a'\ntitle = 'A'\n[[step]]\ntext = ''\nexplanation = ''\n{step}")
        };
        let error = |step: &str| parse(&[&page(step)]).expect_err(step).to_string();
        assert!(error("actions = ['explode n1']").contains("`explode n1`"));
        assert!(error("conditions = [{ text = '', when = 'moon' }]").contains("`moon`"));
        assert!(error("question = '?'\nanswers = ['a', 'b']\ncorrect = 2").contains("correct"));
        assert!(error("question = '?'\nanswers = ['a', 'b']").contains("correct"));
        assert!(error("colour = 'red'").contains("page 1"));
        assert!(error("actions = ['grow much']").contains("number"));
    }

    #[test]
    fn paragraphs_are_joined() {
        assert_eq!(paragraphs("\na\n b\n\nc\n"), "a b\nc");
    }
}
