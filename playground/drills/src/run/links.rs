//! Carries out steps about links between nodes. As on the command line, one side may be `rest`: all
//! nodes that the other side does not contain.

use std::collections::BTreeMap;

use playground::PlaygroundError;
use playground::link_selector::LinkSelector;
use protocol::selector::Eligible;
use protocol::{ClusterView, LinkFault, Request};

use super::context::Context;
use super::perform::requested;
use crate::format::action::Action;

/// Carries out a step about links.
pub async fn set(context: &Context, view: &ClusterView, action: &Action) -> Result<String, String> {
    match action {
        Action::Partition { left, right } => {
            let (left, right) = sides(context, view, left, right)?;
            cut(context, &left, &right).await
        }
        Action::Link { from, to, fault } => {
            let (one, other) = sides(context, view, from.trim_end_matches('<'), to)?;
            let link = |from: &[String], to: &[String]| {
                requested(
                    context,
                    Request::Link { from: from.join(","), to: to.join(","), fault: *fault },
                )
            };
            let said = link(&one, &other).await?;
            if from.ends_with('<') {
                Ok(format!("{said}; {}", link(&other, &one).await?))
            } else {
                Ok(said)
            }
        }
        Action::Bridge { one, other, via } => {
            let side = |text: &String| context.substitute(text);
            bridge(context, view, &side(one), &side(other), &side(via)).await
        }
        Action::Heal => requested(context, Request::Heal).await,
        other => Err(format!("{other} is not about links")),
    }
}

/// Freezes all links between the given nodes and the others.
pub async fn isolate(
    context: &Context,
    view: &ClusterView,
    names: &[String],
) -> Result<String, String> {
    cut(context, names, &others(view, names)).await
}

/// Resolves two sides, one of which may be `rest`.
fn sides(
    context: &Context,
    view: &ClusterView,
    one: &str,
    other: &str,
) -> Result<(Vec<String>, Vec<String>), String> {
    let of = |side: &str| context.names(side, view, Eligible::Any);
    Ok(match (one, other) {
        (one, "rest") => {
            let one = of(one)?;
            let rest = others(view, &one);
            (one, rest)
        }
        ("rest", other) => {
            let other = of(other)?;
            (others(view, &other), other)
        }
        (one, other) => (of(one)?, of(other)?),
    })
}

fn others(view: &ClusterView, without: &[String]) -> Vec<String> {
    let names = view.nodes.iter().map(|node| node.name.clone());
    names.filter(|name| !without.contains(name)).collect()
}

/// Freezes all links between two sides.
async fn cut(context: &Context, left: &[String], right: &[String]) -> Result<String, String> {
    for (from, to) in [(left, right), (right, left)] {
        let fault = LinkFault::Freeze;
        requested(context, Request::Link { from: from.join(","), to: to.join(","), fault }).await?;
    }
    Ok(format!("{} and {} are cut off from each other", left.join(", "), right.join(", ")))
}

/// Freezes all links between two sides that both still reach a third.
async fn bridge(
    context: &Context,
    view: &ClusterView,
    one: &str,
    other: &str,
    via: &str,
) -> Result<String, String> {
    let said = |error: PlaygroundError| error.to_string();
    let cut = LinkSelector::bridge(one, other, via).map_err(said)?;
    let mut targets: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (from, to) in cut.resolve(view).map_err(said)? {
        targets.entry(from).or_default().push(to);
    }
    for (from, to) in targets {
        let request = Request::Link { from, to: to.join(","), fault: LinkFault::Freeze };
        requested(context, request).await?;
    }
    Ok(format!("{one} and {other} reach each other only via {via}"))
}
