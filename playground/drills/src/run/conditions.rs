//! Evaluates the conditions of `await` and `check` steps once; `await` evaluates them again.
//!
//! # Invariant
//! A condition holds only if its evidence shows it. What a node did not report, or a selector that
//! matches no node, is never taken for a yes.

use std::time::Duration;

use protocol::selector::Eligible;
use protocol::{ClusterView, NodeState, NodeView};
use text::order::Order as _;
use tokio::time::Instant;

use super::context::{Context, InitialState};
use super::identity;
use super::member_api;
use crate::format::condition::{Condition, Probe};

/// How long one look waits for nodes to reach the leader's commit index: the supervisor asks each
/// node for its index a few times a second.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(50);

/// Evaluates a condition; the evidence is the `Ok` or the `Err`, as a sentence.
pub async fn holds(context: &Context, condition: &Condition) -> Result<String, String> {
    let view = context.view().await?;
    match condition {
        Condition::Leader { other_than: Some(nodes) } => {
            let others = context.names(nodes, &view, Eligible::Any)?;
            let node = view.running_leader().ok_or("no leader")?;
            says(!others.contains(&node.name), led(node))
        }
        Condition::State { nodes, state } => {
            in_state(&view, &context.names(nodes, &view, Eligible::Any)?, state)
        }
        Condition::Alarm(name) => alarm(context, &view, name.as_deref()).await,
        Condition::Probe { probe, works, at } => {
            probed(context, &view, *probe, *works, at.as_deref()).await
        }
        Condition::Value { key, value } => valued(context, &view, key, value.as_ref()).await,
        Condition::CaughtUp(nodes) => caught_up(context, &view, nodes).await,
        Condition::Identity(identity) => identity::holds(identity, context, &view).await,
        Condition::Application { fact, at_least, count } => {
            let now = context.application()?.fact(fact);
            let now = now.ok_or_else(|| format!("there is no counter {fact}"))?;
            says(now == *count || (*at_least && now > *count), format!("{fact}: {now}"))
        }
        Condition::Logged { nodes, text } => {
            let names = context.names(nodes, &view, Eligible::Any)?;
            let text = context.substitute(text);
            let nodes = view.nodes.iter().filter(|node| names.contains(&node.name));
            let mut found = nodes.filter_map(|node| Some((node, context.logged(node, &text)?)));
            match found.next() {
                Some((node, _)) => Ok(format!("{} logged {text:?}", node.name)),
                None => Err(format!("{} did not log {text:?}", names.join(", "))),
            }
        }
        plain => in_view(plain, &view, &context.beginning),
    }
}

/// Conditions that the supervisor's view decides alone, compared with the start of the drill.
fn in_view(
    condition: &Condition,
    view: &ClusterView,
    beginning: &InitialState,
) -> Result<String, String> {
    match condition {
        Condition::Healthy => {
            says(view.is_whole() && view.running_leader().is_some(), described(view))
        }
        Condition::Health(word) => says(view.health.as_str() == word, described(view)),
        Condition::Leader { other_than: None } => {
            view.running_leader().map(led).ok_or_else(|| "no leader".into())
        }
        Condition::LeaderSame(same) => {
            let now = view.running_leader().ok_or("no leader")?;
            let before = beginning.leader.as_ref().ok_or("the leader at the start is not known")?;
            let text = format!("leader at the start {before}, now {}", now.name);
            says((now.name == *before) == *same, text)
        }
        Condition::TermSame(same) => {
            let (before, now) = (beginning.term, view.term());
            let text = format!("term at the start {before}, now {now}");
            says(if *same { now == before } else { now > before }, text)
        }
        Condition::Voters(count) => {
            says(view.voters == *count, format!("{} voting members", view.voters))
        }
        other => Err(format!("{other} does not follow from the state of the nodes")),
    }
}

fn says(holds: bool, text: String) -> Result<String, String> {
    if holds { Ok(text) } else { Err(text) }
}

fn led(node: &NodeView) -> String {
    format!("{} leads term {}", node.name, node.term.unwrap_or(0))
}

fn described(view: &ClusterView) -> String {
    let odd = view.nodes.iter().filter(|node| node.state != NodeState::Running);
    let odd: Vec<String> =
        odd.map(|node| format!(", {} {}", node.name, node.state.as_str())).collect();
    format!("{}: {}{}", view.health.as_str(), view.reason, odd.concat())
}

fn in_state(view: &ClusterView, names: &[String], state: &str) -> Result<String, String> {
    let nodes: Vec<&NodeView> = names.iter().filter_map(|name| view.node(name)).collect();
    let all = nodes.len() == names.len() && nodes.iter().all(|node| node.state.as_str() == state);
    let told = nodes.iter().map(|node| match &node.why {
        Some(why) => format!("{} {}: {why}", node.name, node.state.as_str()),
        None => format!("{} {}", node.name, node.state.as_str()),
    });
    says(all && !nodes.is_empty(), told.collect::<Vec<_>>().join("; "))
}

async fn alarm(
    context: &Context,
    view: &ClusterView,
    name: Option<&str>,
) -> Result<String, String> {
    let node = view.running_leader().ok_or("no leader")?;
    let raised = member_api::alarms(context.target(node)?.channel).await?;
    let words: Vec<&str> = raised.iter().map(|(_, alarm)| alarm.as_str_name()).collect();
    let holds = match name {
        Some(name) => words.contains(&name),
        None => words.is_empty(),
    };
    says(holds, if words.is_empty() { "no alarm".into() } else { words.join(", ") })
}

/// Sends the request to every member in question at once. Without `at` the request works if one
/// member answers; with `at`, if all of these do. It fails if no member answers.
async fn probed(
    context: &Context,
    view: &ClusterView,
    probe: Probe,
    works: bool,
    at: Option<&str>,
) -> Result<String, String> {
    let names = match at {
        Some(nodes) => context.names(nodes, view, Eligible::Any)?,
        None => view.nodes.iter().map(|node| node.name.clone()).collect(),
    };
    if names.is_empty() {
        return Err("no node is selected".into());
    }
    // The clock ends the request; the limit of the call is never reached.
    let (limit, timeout) = (context.timeout, Duration::from_secs(86_400));
    let mut asked = tokio::task::JoinSet::new();
    for name in &names {
        let Some(node) = view.node(name) else { continue };
        let (target, name) = (context.target(node)?, name.clone());
        let clock = context.clock.clone();
        asked.spawn(async move {
            let (channel, key) = (target.channel, format!("{}probe", member_api::PREFIX));
            let answer = async {
                match probe {
                    Probe::Put => {
                        member_api::put(channel, &key, b"x".to_vec(), timeout).await.map(drop)
                    }
                    Probe::Get => member_api::get(channel, &key, false, timeout).await.map(drop),
                    Probe::SerializableGet => {
                        member_api::get(channel, &key, true, timeout).await.map(drop)
                    }
                }
            };
            let late = || Err(format!("no response within {limit:?}"));
            (
                name,
                clock
                    .timeout(limit, answer)
                    .await
                    .map_or_else(late, |it| it.map_err(|why| why.to_string())),
            )
        });
    }
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    while let Some(answer) = asked.join_next().await {
        match answer {
            Ok((name, Ok(()))) => good.push(name),
            Ok((name, Err(why))) => bad.push(format!("{name}: {why}")),
            Err(error) => bad.push(error.to_string()),
        }
    }
    good.order();
    bad.order();
    // Each named member must answer; otherwise one is enough to serve a client.
    let served = if at.is_some() { bad.is_empty() } else { !good.is_empty() };
    let text = match (good.is_empty(), bad.is_empty()) {
        (false, true) => format!("served by {}", good.join(", ")),
        (false, false) => format!("served by {}; {}", good.join(", "), bad.join("; ")),
        _ => bad.join("; "),
    };
    says(if works { served } else { good.is_empty() }, text)
}

async fn valued(
    context: &Context,
    view: &ClusterView,
    key: &str,
    wanted: Option<&String>,
) -> Result<String, String> {
    let node = view.running_leader().ok_or("no leader")?;
    let channel = context.target(node)?.channel;
    let whole = format!("{}{key}", context.key_prefix);
    let value = member_api::get(channel, &whole, false, Duration::from_secs(5)).await?;
    let text = match &value {
        Some(value) => format!("{whole} is {value:?}"),
        None => format!("{whole} does not exist"),
    };
    says(value.as_ref() == wanted, text)
}

/// Compares the nodes with one fixed index: what the leader had committed at the first look.
/// A target that moves with the load would never be reached exactly, and a tolerance would
/// accept nodes that have received nothing.
async fn caught_up(context: &Context, view: &ClusterView, nodes: &str) -> Result<String, String> {
    let names = context.names(nodes, view, Eligible::Any)?;
    let node = view.running_leader().ok_or("no leader")?;
    let target = node.commit_index.ok_or("the leader does not report its commit index")?;
    let deadline = Instant::now() + CATCH_UP_WAIT;
    let mut progress = applied(view, &names, target);
    while progress.is_err() && Instant::now() < deadline {
        tokio::time::sleep(CATCH_UP_PAUSE).await;
        progress = applied(&context.view().await?, &names, target);
    }
    progress
}

/// Whether every node has applied the log up to `target`.
fn applied(view: &ClusterView, names: &[String], target: u64) -> Result<String, String> {
    let index = |name: &String| view.node(name).and_then(|node| node.applied_index);
    let behind: Vec<String> = names
        .iter()
        .filter(|name| index(name).is_none_or(|index| index < target))
        .map(|name| match index(name) {
            Some(index) => format!("{name} has applied index {index} of {target}"),
            None => format!("{name} does not report its applied index"),
        })
        .collect();
    if names.is_empty() {
        return Err("no node is selected".into());
    }
    says(
        behind.is_empty(),
        match behind.is_empty() {
            true => format!("{} applied index {target}", names.join(", ")),
            false => behind.join("; "),
        },
    )
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use health::State;
    use protocol::{NodeView, Role};
    use tokio::sync::mpsc::Receiver;

    use super::*;

    /// Three running voters of term 4, led by n1, which has committed up to 537.
    fn view() -> ClusterView {
        let mut nodes: Vec<NodeView> = ["n1", "n2", "n3"]
            .map(|name| NodeView::new(name, NodeState::Running, Role::Follower))
            .into();
        nodes[0].role = Role::Leader;
        for node in &mut nodes {
            (node.term, node.applied_index) = (Some(4), Some(537));
        }
        nodes[0].commit_index = Some(537);
        ClusterView {
            cluster: "c".into(),
            engine: "builtin".into(),
            health: State::Healthy,
            reason: String::new(),
            needs_login: false,
            voters: 3,
            serving: 3,
            operation: None,
            ephemeral: false,
            event_seq: 0,
            nodes,
            capabilities: Vec::new(),
            links: Vec::new(),
            clients: None,
            client_links: Vec::new(),
            autopilot: None,
        }
    }

    fn beginning() -> InitialState {
        InitialState { leader: Some("n1".into()), term: 4, nodes: 3, ..InitialState::default() }
    }

    /// Every condition on the view holds, and fails after its subject was changed.
    #[test]
    fn a_false_condition_fails() {
        type Spoil = fn(&mut ClusterView);
        let at_risk: Spoil = |view| (view.health, view.serving) = (State::AtRisk, 2);
        let no_leader: Spoil = |view| view.nodes[0].role = Role::Unknown;
        let other_leader: Spoil = |view| {
            view.nodes[0].role = Role::Follower;
            view.nodes[1].role = Role::Leader;
        };
        let cases: [(&str, &[Spoil]); 6] = [
            (
                "healthy",
                &[
                    at_risk,
                    no_leader,
                    |view| view.nodes[2].state = NodeState::Starting,
                    |view| view.voters = 2,
                ],
            ),
            ("health healthy", &[at_risk]),
            ("leader", &[no_leader]),
            ("leader same", &[no_leader, other_leader]),
            ("term same", &[|view| view.nodes[1].term = Some(5)]),
            ("voters 3", &[|view| view.voters = 2]),
        ];
        for (text, spoilt) in cases {
            let condition: Condition = text.parse().unwrap();
            in_view(&condition, &view(), &beginning()).unwrap();
            for (at, spoil) in spoilt.iter().enumerate() {
                let mut view = view();
                spoil(&mut view);
                let held = in_view(&condition, &view, &beginning());
                assert!(held.is_err(), "{text}, case {at}: {held:?}");
            }
        }
        for text in ["leader changed", "term up"] {
            let condition: Condition = text.parse().unwrap();
            assert!(in_view(&condition, &view(), &beginning()).is_err(), "{text}");
        }
        let mut earlier = view();
        earlier.nodes.iter_mut().for_each(|node| node.term = Some(3));
        assert!(in_view(&Condition::TermSame(false), &earlier, &beginning()).is_err());
    }

    /// Shows these views, and then the last one.
    #[derive(Debug)]
    struct Views(parking_lot::Mutex<Vec<ClusterView>>);

    impl super::super::Supervisor for Views {
        fn view(&self) -> BoxFuture<'_, Result<ClusterView, String>> {
            let mut views = self.0.lock();
            let view = if views.len() > 1 { views.remove(0) } else { views[0].clone() };
            Box::pin(async { Ok(view) })
        }

        fn perform(&self, _: protocol::Request) -> BoxFuture<'_, Result<Vec<String>, String>> {
            Box::pin(async { Err("it only shows".into()) })
        }

        fn events(&self, _: u64) -> BoxFuture<'_, Option<Receiver<protocol::ClusterEvent>>> {
            Box::pin(async { None })
        }

        fn wire(&self, _: &str) -> Result<client::Wire, client::Failure> {
            Err(client::Failure::local("it only shows"))
        }
    }

    #[tokio::test]
    async fn the_term_of_a_new_leader_is_awaited_if_it_reports_the_old_one_first() {
        let mut early = view();
        (early.nodes[0].role, early.nodes[1].role) = (Role::Unknown, Role::Leader);
        let mut late = early.clone();
        late.nodes[1].term = Some(5);
        for (condition, expected) in [("term up", true), ("term same", false)] {
            let views = Views(vec![early.clone(), late.clone()].into());
            let mut context = Context::without_drill(std::sync::Arc::new(views));
            context.beginning = beginning();
            let held = holds(&context, &condition.parse().unwrap()).await;
            assert_eq!(held.is_ok(), expected, "{condition}: {held:?}");
        }
    }

    #[test]
    fn a_node_has_caught_up_only_if_it_reports_so() {
        let names = ["n2".to_owned()];
        let at = |index: Option<u64>| {
            let mut view = view();
            view.nodes[1].applied_index = index;
            applied(&view, &names, 537)
        };
        assert_eq!(at(Some(700)).unwrap(), "n2 applied index 537");
        assert_eq!(at(Some(160)).unwrap_err(), "n2 has applied index 160 of 537");
        assert_eq!(at(None).unwrap_err(), "n2 does not report its applied index");
        assert!(applied(&view(), &[], 537).is_err());
    }

    #[test]
    fn a_state_is_that_of_every_node_named() {
        let names = |names: &[&str]| names.iter().map(|it| it.to_string()).collect::<Vec<_>>();
        let mut view = view();
        view.nodes[1].state = NodeState::Exited;
        assert!(in_state(&view, &names(&["n2"]), "exited").is_ok());
        assert!(in_state(&view, &names(&["n1", "n2"]), "exited").is_err());
        assert!(in_state(&view, &names(&["n2", "n9"]), "exited").is_err());
        assert!(in_state(&view, &[], "exited").is_err());
    }
}
