//! The order in which objects are written while controllers run. Pure.
//!
//! - The garbage collector deletes an object whose owner is missing, and a controller creates an empty
//!   one in place of a missing dependent. So an owner and its dependents share a transaction.
//! - Their dependents follow a moment later. If the collector saw one before its owner, it would check
//!   that owner, and find the owner above in its cache of deleted objects.
//! - Other objects have a transaction each. A watch of Kubernetes that breaks within a revision misses the
//!   rest of it (kubernetes#110210).
//! - A volume follows its claim, without which it would be released. If it still exists, they share a
//!   transaction, because its controller writes it as soon as the claim is back.
//!
//! Invariant: no object precedes one of its owners, unless they own each other.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use client::kubernetes::{Metadata, is_of_kubernetes};

use super::{Object, WORKLOADS, is_in_every_namespace};
use crate::edits::transaction::BYTES_MOST;

const COLLECTOR_SEES_WITHIN: Duration = Duration::from_secs(1);
const DEPTH_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Namespaces, and the definitions of custom resources.
    Containers,
    /// Configuration, claims, and keys of other programs.
    Passive,
    Workloads,
    Custom,
    /// Their owners are not known.
    Encrypted,
    /// With the number of owners above them.
    Deep(usize),
    Volumes,
    Deletions,
}

#[derive(Debug, Default)]
pub struct Order {
    /// Positions in the list of objects.
    pub positions: Vec<usize>,
    /// After how many changes a transaction begins, and the pause before it.
    pub breaks: BTreeMap<usize, Duration>,
    /// The breaks whose transaction need not wait for the previous one.
    pub concurrent: HashSet<usize>,
    /// Objects with data that a controller may replace before they are written.
    pub raced: Vec<usize>,
}

fn own_stage(object: &Object) -> Stage {
    match object.name().resource {
        _ if object.is_deletion => Stage::Deletions,
        "namespaces" | "apiextensions.k8s.io/customresourcedefinitions" => Stage::Containers,
        "persistentvolumes" => Stage::Volumes,
        // The records of Helm are large, and have no owner.
        "secrets" if object.name().name.starts_with("sh.helm.release.") => Stage::Passive,
        _ if object.encryption_key.is_some() && object.is_new() => Stage::Encrypted,
        resource if resource.contains('.') => Stage::Custom,
        resource if WORKLOADS.contains(&resource) => Stage::Workloads,
        _ => Stage::Passive,
    }
}

/// For each object its stage, the head of its family, and its depth below the new owners.
fn places(objects: &[Object]) -> Vec<(Stage, usize, usize)> {
    let (mut by_uid, mut namespaces) = (HashMap::new(), HashMap::new());
    for (position, object) in objects.iter().enumerate().filter(|(_, object)| object.is_new()) {
        by_uid.extend(object.uid().map(|uid| (uid, position)));
        if object.name().is_namespace() {
            namespaces.insert(object.name().home(), position);
        }
    }
    let own_place =
        |(position, object): (usize, &Object)| match namespaces.get(&object.name().namespace) {
            Some(namespace) if is_in_every_namespace(object.name()) => {
                (Stage::Containers, *namespace, 1)
            }
            _ => (own_stage(object), position, 0),
        };
    let mut places: Vec<_> = objects.iter().enumerate().map(own_place).collect();
    for _ in 0..DEPTH_MAX {
        for (position, object) in objects.iter().enumerate() {
            let owners = object
                .owners()
                .iter()
                .filter_map(|owner| Some(places[*by_uid.get(owner.uid.as_str())?]));
            let below = owners.map(|(stage, head, depth)| match depth {
                0 => (stage, head, 1),
                _ => (stage.max(Stage::Deep((depth + 1).min(DEPTH_MAX))), head, depth + 1),
            });
            if let Some(place) = below.max()
                && own_stage(object) != Stage::Volumes
            {
                places[position] = place;
            }
        }
    }
    for (position, object) in objects.iter().enumerate() {
        if let Some(Metadata { claim: Some(uid), .. }) = &object.metadata
            && let Some(claim) = by_uid.get(uid.as_str())
            && !object.is_new()
        {
            let (stage, head, depth) = places[*claim];
            places[position] = (stage, head, depth + 1);
        }
    }
    places
}

pub fn order(objects: &[Object], operations_most: usize) -> Order {
    let places = places(objects);
    let mut positions: Vec<usize> = (0..objects.len()).collect();
    positions.sort_by_key(|position| places[*position]);
    let may_own = |(object, (stage, ..)): (&Object, &(Stage, _, _))| {
        [Stage::Custom, Stage::Encrypted].contains(stage)
            && object.is_new()
            && !["secrets", "configmaps"].contains(&object.name().resource)
    };
    let has_unknown_owners = places.iter().any(|(stage, ..)| *stage == Stage::Encrypted)
        && objects.iter().zip(&places).any(may_own);
    // An operator would generate new passwords for a custom resource whose Secrets are still missing.
    let family_of = |position: &usize| match places[*position] {
        (Stage::Custom | Stage::Encrypted, ..) if has_unknown_owners => (Stage::Encrypted, 0),
        (stage @ Stage::Deep(_), ..) => (stage, *position),
        (stage, head, _) => (stage, head),
    };
    let fits = |count: usize, bytes: usize| count <= operations_most && bytes <= BYTES_MOST;
    let (mut order, mut last_stage) = (Order::default(), Stage::Containers);
    let mut was_independent = false;
    for family in positions.chunk_by(|a, b| family_of(a) == family_of(b)) {
        let (stage, size) =
            (family_of(&family[0]).0, family.iter().map(|position| objects[*position].size).sum());
        let is_deep = matches!(stage, Stage::Deep(_));
        let pause =
            if is_deep && stage != last_stage { COLLECTOR_SEES_WITHIN } else { Duration::ZERO };
        let is_independent = family.len() == 1 && !is_deep;
        if is_of_kubernetes(&objects[family[0]].key) {
            order.breaks.insert(order.positions.len(), pause);
            if is_independent && was_independent && stage == last_stage {
                order.concurrent.insert(order.positions.len());
            }
        }
        was_independent = is_independent;
        let is_split = family.len() > 1 && !fits(family.len(), size);
        order.raced.extend(family.iter().filter(|position| {
            let object = &objects[**position];
            let is_exposed = match places[**position] {
                (Stage::Encrypted, ..) => is_split,
                _ => (is_deep || is_split) && object.is_claim(),
            };
            is_exposed && object.is_new()
        }));
        order.positions.extend(family);
        last_stage = stage;
    }
    order
}

#[cfg(test)]
mod tests {
    use client::kubernetes::Owner;

    use super::*;

    /// `KEY` or `KEY<OWNER`. The key is the uid, and a Secret `locked` is encrypted.
    /// The volume `kept` exists, and is bound to the claim `a/claim`.
    fn ordered(list: &str, most: usize) -> (String, usize) {
        let object = |word: &str| {
            let mut names = word.split('<').map(str::to_owned);
            let uid = names.next().unwrap();
            let key = format!("/registry/{uid}").into_bytes();
            let owners = names.map(|uid| Owner { uid, ..Owner::default() }).collect();
            if word.ends_with("locked") {
                return Object { key, encryption_key: Some("key".into()), ..Object::default() };
            }
            if word.ends_with("kept") {
                let claim = Some("persistentvolumeclaims/a/claim".to_owned());
                let metadata = Some(Metadata { uid, claim, ..Metadata::default() });
                return Object { key, existed: true, metadata, ..Object::default() };
            }
            Object {
                key,
                metadata: Some(Metadata { uid, owners, ..Metadata::default() }),
                ..Object::default()
            }
        };
        let objects: Vec<_> = list.split_whitespace().map(object).collect();
        let order = order(&objects, most);
        let word = |(at, position): (usize, &usize)| {
            format!(
                "{}{}",
                if order.concurrent.contains(&at) {
                    "&"
                } else if order.breaks.contains_key(&at) {
                    "|"
                } else {
                    " "
                },
                objects[*position].name().name
            )
        };
        (order.positions.iter().enumerate().map(word).collect(), order.raced.len())
    }

    #[test]
    fn an_owner_shares_a_transaction_with_its_dependents() {
        let list = "configmaps/a/config namespaces/a persistentvolumeclaims/a/claim<statefulsets/a/db persistentvolumes/volume
            secrets/a/password<statefulsets/a/db serviceaccounts/a/default statefulsets/a/db";
        assert_eq!(ordered(list, 4), ("|a default|config|db claim password|volume".to_owned(), 0));
    }

    #[test]
    fn a_retained_volume_shares_a_transaction_with_its_claim() {
        let list = "jobs/a/job persistentvolumes/kept persistentvolumeclaims/a/claim";
        assert_eq!(ordered(list, 128), ("|claim kept|job".to_owned(), 0));
    }

    #[test]
    fn unrelated_objects_of_one_stage_do_not_wait_for_each_other() {
        let list =
            "secrets/a/s secrets/a/t jobs/a/i jobs/a/j jobs/a/k secrets/a/u<jobs/a/k jobs/a/l";
        assert_eq!(ordered(list, 128).0, "|s&t|i&j|k u|l");
    }

    #[test]
    fn a_claim_that_cannot_share_it_is_raced() {
        let list = "persistentvolumeclaims/a/claim<statefulsets/a/db statefulsets/a/db<x.io/ys/a/top x.io/ys/a/top";
        assert_eq!(ordered(list, 128), ("|top db|claim".to_owned(), 1));
    }

    #[test]
    fn encrypted_objects_go_with_the_custom_resources() {
        let list = "jobs/a/job secrets/a/locked x.io/ys/a/top";
        assert_eq!(ordered(list, 2), ("|job|top locked".to_owned(), 0));
        assert_eq!(ordered(list, 1).1, 1);
    }

    #[test]
    fn objects_that_own_each_other_are_all_written() {
        assert_eq!(ordered("jobs/a/x<jobs/a/y jobs/a/y<jobs/a/x", 128).0.len(), 4);
    }
}
