//! Selects directed links: one way, both ways, a partition, or a bridge.
//!
//! Each side is a selector of nodes, names of clients, or `rest` for all nodes that the other sides do not contain. All
//! sides are resolved with one view of the cluster, so that they refer to the same leader.

use std::collections::BTreeSet;

use protocol::ClusterView;

use crate::PlaygroundError;
use protocol::selector::{Eligible, Selector};

/// Selects all nodes that the other sides do not contain.
const REST: &str = "rest";

/// Directed links as pairs of node names.
pub type Pairs = BTreeSet<(String, String)>;

/// A selection of links.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum LinkSelector {
    /// From the first side to the second: `n1>n2`.
    OneWay(String, String),
    /// Between the two sides: `n1<>n2`.
    BothWays(String, String),
    /// Between all sides: `n1|n2,n3`.
    Partition(Vec<String>),
    /// Between the first two sides. Both still reach the third.
    Bridge(String, String, String),
}

impl LinkSelector {
    /// Parses `n1>n2` or `n1<>n2`.
    pub fn link(text: &str) -> Result<Self, PlaygroundError> {
        let (arrow, both) = if text.contains("<>") { ("<>", true) } else { (">", false) };
        let (from, to) = text.split_once(arrow).ok_or_else(|| {
            PlaygroundError::Usage(format!(
                "{text:?} is not a link: write 'n1>n2', 'leader>rest', or 'n1<>n2' for both \
                 directions, with quotes because > has a meaning in the shell"
            ))
        })?;
        let side = |text: &str| text.trim().trim_end_matches('-').to_owned();
        let (from, to) = (side(from), side(to));
        let cut = if both { Self::BothWays(from, to) } else { Self::OneWay(from, to) };
        cut.check()?;
        Ok(cut)
    }

    /// Parses `n1|n2,n3` or `leader|rest`. The sides may also be separate arguments.
    pub fn partition(words: &[String]) -> Result<Self, PlaygroundError> {
        let sides: Vec<String> = words
            .iter()
            .flat_map(|word| word.split('|'))
            .map(|side| side.trim().to_owned())
            .filter(|side| !side.is_empty())
            .collect();
        if sides.len() < 2 {
            return Err(PlaygroundError::Usage(
                "a partition needs at least two sides: write 'n1|n2,n3' or 'leader|rest', with \
                 quotes because | has a meaning in the shell"
                    .to_owned(),
            ));
        }
        let cut = Self::Partition(sides);
        cut.check()?;
        Ok(cut)
    }

    /// The links between the selected nodes and all others.
    pub fn isolate(selector: &str) -> Result<Self, PlaygroundError> {
        let cut = Self::BothWays(selector.to_owned(), REST.to_owned());
        cut.check()?;
        Ok(cut)
    }

    /// The links between two sides that both still reach a third.
    pub fn bridge(one: &str, other: &str, via: &str) -> Result<Self, PlaygroundError> {
        let cut = Self::Bridge(one.to_owned(), other.to_owned(), via.to_owned());
        cut.check()?;
        Ok(cut)
    }

    fn sides(&self) -> Vec<&str> {
        match self {
            Self::OneWay(one, other) | Self::BothWays(one, other) => vec![one, other],
            Self::Partition(sides) => sides.iter().map(String::as_str).collect(),
            Self::Bridge(one, other, via) => vec![one, other, via],
        }
    }

    /// The directed links that are selected, in this state of the cluster.
    pub fn resolve(&self, view: &ClusterView) -> Result<Pairs, PlaygroundError> {
        self.check()?;
        let sides = self.sides();
        let mut named: Vec<Option<Vec<String>>> = Vec::new();
        for side in &sides {
            named.push(match *side {
                REST => None,
                side => Some(ends(side, view)?),
            });
        }
        let taken: BTreeSet<String> = named.iter().flatten().flatten().cloned().collect();
        let rest =
            || view.nodes.iter().map(|node| &node.name).filter(|name| !taken.contains(*name));
        let sides: Vec<Vec<String>> = named
            .into_iter()
            .map(|side| side.unwrap_or_else(|| rest().cloned().collect()))
            .collect();
        if sides.iter().any(Vec::is_empty) {
            let why = "no node is left for one side: select fewer nodes on the other";
            return Err(PlaygroundError::Refused(why.to_owned()));
        }
        let mut pairs = Pairs::new();
        let mut add = |from: &[String], to: &[String]| {
            for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
                if from != to && (view.node(from).is_some() || view.node(to).is_some()) {
                    pairs.insert((from.clone(), to.clone()));
                }
            }
        };
        match (self, &sides[..]) {
            (Self::OneWay(..), [from, to]) => add(from, to),
            _ => {
                disjoint(&sides)?;
                // The last side of a bridge stays connected with both others.
                let apart = sides.len() - usize::from(matches!(self, Self::Bridge(..)));
                for (at, one) in sides[..apart].iter().enumerate() {
                    for other in &sides[at + 1..apart] {
                        add(one, other);
                        add(other, one);
                    }
                }
            }
        }
        if pairs.is_empty() {
            let why = "a node has no link to itself, and a client none to another client";
            return Err(PlaygroundError::Refused(why.to_owned()));
        }
        Ok(pairs)
    }

    /// Refuses names of clients, for when there is no cluster that could have any.
    pub fn check_without_clients(&self) -> Result<(), PlaygroundError> {
        let mut sides = self.sides().into_iter().filter(|side| *side != REST);
        Ok(sides.try_for_each(|side| side.parse::<Selector>().map(drop))?)
    }

    fn check(&self) -> Result<(), PlaygroundError> {
        let mut rests = 0;
        for side in self.sides() {
            match side {
                REST => rests += 1,
                // Only the cluster knows the names of its clients.
                _ if side.split(',').all(is_client_name) => {}
                _ => drop(side.parse::<Selector>()?),
            }
        }
        if rests > 1 {
            let why = "only one side can be rest: name the nodes of the others";
            return Err(PlaygroundError::Usage(why.to_owned()));
        }
        Ok(())
    }
}

fn is_client_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
}

/// The nodes and clients of one side.
fn ends(side: &str, view: &ClusterView) -> Result<Vec<String>, PlaygroundError> {
    let known = view.clients.as_deref().unwrap_or_default();
    let (mut clients, nodes): (Vec<String>, Vec<String>) =
        side.split(',').map(str::to_owned).partition(|name| known.contains(name));
    if !nodes.is_empty() {
        let selector = nodes.join(",").parse::<Selector>().map_err(|error| match known {
            _ if view.clients.is_none() => PlaygroundError::from(error),
            [] => PlaygroundError::Usage(format!("{error}; no client has connected yet")),
            _ => PlaygroundError::Usage(format!("{error}, or a client: {}", known.join(", "))),
        })?;
        clients.extend(selector.resolve(view, Eligible::Any)?);
    }
    Ok(clients)
}

fn disjoint(sides: &[Vec<String>]) -> Result<(), PlaygroundError> {
    let mut seen = BTreeSet::new();
    match sides.iter().flatten().find(|name| !seen.insert(*name)) {
        None => Ok(()),
        Some(name) => {
            Err(PlaygroundError::Refused(format!("{name} is on two sides: name each node once")))
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::view::{NodeState::Running, Role::*};

    use super::*;

    fn five() -> ClusterView {
        let role = |number| if number == 2 { Leader } else { Follower };
        let node = |number| protocol::NodeView::new(&format!("n{number}"), Running, role(number));
        ClusterView { nodes: (1..=5).map(node).collect(), ..ClusterView::default() }
    }

    fn text(pairs: &Pairs) -> String {
        let links = pairs.iter().map(|(from, to)| format!("{}{}", &from[1..], &to[1..]));
        links.collect::<Vec<_>>().join(" ")
    }

    fn pairs(cut: LinkSelector) -> String {
        text(&cut.resolve(&five()).unwrap())
    }

    #[test]
    fn links_have_a_direction() {
        assert_eq!(pairs(LinkSelector::link("n1>n2").unwrap()), "12");
        assert_eq!(pairs(LinkSelector::link("n1->n2,n3").unwrap()), "12 13");
        assert_eq!(pairs(LinkSelector::link("n1 <> n2").unwrap()), "12 21");
        assert_eq!(pairs(LinkSelector::link("leader>rest").unwrap()), "21 23 24 25");
        assert_eq!(pairs(LinkSelector::link("rest>leader").unwrap()), "12 32 42 52");
        assert_eq!(pairs(LinkSelector::link("all>n1").unwrap()), "21 31 41 51");
    }

    #[test]
    fn partitions_cut_both_ways_and_bridges_spare_one_side() {
        let partition = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|it| it.to_string()).collect();
            pairs(LinkSelector::partition(&words).unwrap())
        };
        assert_eq!(partition(&["n1,n2|n3"]), "13 23 31 32");
        assert_eq!(partition(&["n1,n2", "n3"]), "13 23 31 32");
        assert_eq!(partition(&["n1|n3|n5"]), "13 15 31 35 51 53");
        assert_eq!(pairs(LinkSelector::isolate("leader").unwrap()), "12 21 23 24 25 32 42 52");
        assert_eq!(
            pairs(LinkSelector::bridge("n1,n2", "n4,n5", "n3").unwrap()),
            "14 15 24 25 41 42 51 52"
        );
        assert_eq!(pairs(LinkSelector::bridge("n1", "rest", "n3").unwrap()), "12 14 15 21 41 51");
    }

    #[test]
    fn invalid_partitions_are_refused_with_a_sentence() {
        for text in ["n1", "", "n1>", ">n1", "x y>n1", "rest>rest", "n1>n2>n3", "n1<n2"] {
            let error = LinkSelector::link(text).unwrap_err();
            assert!(error.is_usage() && error.to_string().contains(' '), "{text:?}: {error}");
        }
        assert!(LinkSelector::partition(&["n1".to_owned()]).unwrap_err().is_usage());
        let refused = |cut: LinkSelector| cut.resolve(&five()).unwrap_err().to_string();
        assert!(refused(LinkSelector::link("n1>n1").unwrap()).contains("no link to itself"));
        assert!(refused(LinkSelector::link("n1<>n1").unwrap()).contains("two sides"));
        assert!(refused(LinkSelector::link("all>rest").unwrap()).contains("no node is left"));
        assert!(LinkSelector::link("x>n1").unwrap().resolve(&five()).unwrap_err().is_usage());
        let with_clients = ClusterView { clients: Some(vec!["a".into(), "b".into()]), ..five() };
        let isolated = LinkSelector::isolate("a").unwrap().resolve(&with_clients).unwrap();
        assert!(isolated.len() == 10 && isolated.iter().all(|(from, to)| from == "a" || to == "a"));
        assert!(LinkSelector::link("a>b").unwrap().resolve(&with_clients).is_err());
        assert!(refused(LinkSelector::link("n1>n9").unwrap()).contains("no node n9"));
    }
}
