//! The order in which objects are written while controllers run. Pure.
//!
//! - The garbage collector deletes an object whose owner is missing, and a controller creates an empty
//!   one in place of a missing dependent. So an owner and its dependents share a transaction.
//! - Their dependents follow a moment later. If the collector saw one before its owner, it would check
//!   that owner, and find the owner above in its cache of deleted objects.
//! - A volume follows its claim, without which it would be released.
//!
//! Invariant: no object precedes one of its owners, unless they own each other.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::{Object, is_in_every_namespace};
use crate::edits::transaction::BYTES_MOST;

const COLLECTOR_SEES_WITHIN: Duration = Duration::from_millis(300);
const DEPTH_MAX: usize = 16;
/// Their controllers create other objects.
const WORKLOADS: [&str; 8] = [
    "deployments",
    "replicasets",
    "statefulsets",
    "daemonsets",
    "jobs",
    "cronjobs",
    "controllers",
    "pods",
];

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
    /// Objects with data that a controller may replace before they are written.
    pub raced: Vec<usize>,
}

fn own_stage(object: &Object) -> Stage {
    match object.name().resource {
        _ if object.is_deletion => Stage::Deletions,
        "namespaces" | "apiextensions.k8s.io/customresourcedefinitions" => Stage::Containers,
        "persistentvolumes" => Stage::Volumes,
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
    places
}

pub fn order(objects: &[Object], operations_most: usize) -> Order {
    let places = places(objects);
    let mut positions: Vec<usize> = (0..objects.len()).collect();
    positions.sort_by_key(|position| places[*position]);
    let has_encrypted = places.iter().any(|(stage, ..)| *stage == Stage::Encrypted);
    // An operator would generate new passwords for a custom resource whose Secrets are still missing.
    let family_of = |position: &usize| match places[*position] {
        (Stage::Custom | Stage::Encrypted, ..) if has_encrypted => (Stage::Encrypted, 0),
        (stage, head, _) => (stage, head),
    };
    let fits = |count: usize, bytes: usize| count <= operations_most && bytes <= BYTES_MOST;
    let (mut order, mut last_stage) = (Order::default(), Stage::Containers);
    let (mut count, mut bytes) = (0, 0);
    for family in positions.chunk_by(|a, b| family_of(a) == family_of(b)) {
        let (stage, size) =
            (family_of(&family[0]).0, family.iter().map(|position| objects[*position].size).sum());
        let is_deep = matches!(stage, Stage::Deep(_));
        let pause =
            if is_deep && stage != last_stage { COLLECTOR_SEES_WITHIN } else { Duration::ZERO };
        if !pause.is_zero() || !fits(count + family.len(), bytes + size) {
            order.breaks.insert(order.positions.len(), pause);
            (count, bytes) = (0, 0);
        }
        let is_split = family.len() > 1 && !fits(family.len(), size);
        let may_have_owner = family.iter().map(|position| &objects[*position]).any(|object| {
            object.is_new() && !["secrets", "configmaps"].contains(&object.name().resource)
        });
        order.raced.extend(family.iter().filter(|position| {
            let object = &objects[**position];
            let is_exposed = match places[**position] {
                (Stage::Encrypted, ..) => is_split && may_have_owner,
                _ => (is_deep || is_split) && object.is_claim(),
            };
            is_exposed && object.is_new()
        }));
        order.positions.extend(family);
        (count, bytes, last_stage) = (count + family.len(), bytes + size, stage);
    }
    order
}

#[cfg(test)]
mod tests {
    use client::kubernetes::{Metadata, Owner};

    use super::*;

    /// `KEY` or `KEY<OWNER`. The key is the uid, and a Secret `locked` is encrypted.
    fn ordered(list: &str, most: usize) -> (String, usize) {
        let object = |word: &str| {
            let mut names = word.split('<').map(str::to_owned);
            let uid = names.next().unwrap();
            let key = format!("/registry/{uid}").into_bytes();
            let owners = names.map(|uid| Owner { uid, ..Owner::default() }).collect();
            if word.ends_with("locked") {
                return Object { key, encryption_key: Some("key".into()), ..Object::default() };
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
                if order.breaks.contains_key(&at) { "|" } else { " " },
                objects[*position].name().name
            )
        };
        (order.positions.iter().enumerate().map(word).collect(), order.raced.len())
    }

    #[test]
    fn an_owner_shares_a_transaction_with_its_dependents() {
        let list = "configmaps/a/config namespaces/a persistentvolumeclaims/a/claim<statefulsets/a/db persistentvolumes/volume
            secrets/a/password<statefulsets/a/db serviceaccounts/a/default statefulsets/a/db";
        assert_eq!(ordered(list, 4), (" a default config|db claim password volume".to_owned(), 0));
    }

    #[test]
    fn a_claim_that_cannot_share_it_is_raced() {
        let list = "persistentvolumeclaims/a/claim<statefulsets/a/db statefulsets/a/db<x.io/ys/a/top x.io/ys/a/top";
        assert_eq!(ordered(list, 128), (" top db|claim".to_owned(), 1));
    }

    #[test]
    fn encrypted_objects_go_with_the_custom_resources() {
        let list = "jobs/a/job secrets/a/locked x.io/ys/a/top";
        assert_eq!(ordered(list, 2), (" job|top locked".to_owned(), 0));
        assert_eq!(ordered(list, 1).1, 1);
    }

    #[test]
    fn objects_that_own_each_other_are_all_written() {
        assert_eq!(ordered("jobs/a/x<jobs/a/y jobs/a/y<jobs/a/x", 128).0.len(), 4);
    }
}
