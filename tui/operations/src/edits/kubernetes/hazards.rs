//! Finds the changes that the controllers of Kubernetes would undo, or answer with a loss of data.
//!
//! Invariant: a hazard is always told. It stops the edit if an API server uses this etcd, unless the
//! user forces it. Controllers leave no sure trace in etcd, so they are taken to run then.

use std::collections::{BTreeMap, HashMap, HashSet};

use client::key_range::KeyRange;
use client::kubernetes::{self, Metadata, Owner};
use client::{Failure, Pool};

use super::{Object, first_keys, resources};
use crate::edits::KeySample;

/// How many objects of a resource show which encryption keys are in use.
const SAMPLED_OBJECTS: i64 = 50;
const WITHOUT_CONTROLLERS: &str =
    "stop kube-controller-manager and the operators, and run the command with --force";

/// The worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    NamespaceWasTerminating,
    NamespaceIsTerminating,
    OldEncryptionKey,
    Ousts,
    Orphan,
    Raced,
    WasTerminating,
    NoNamespace,
    NoDefinition,
    NoVolume,
}

impl Hazard {
    fn text(self, keys: &KeySample) -> String {
        match self {
            Self::NamespaceWasTerminating => format!(
                "{keys} was already terminating at that revision, so Kubernetes would delete its objects again: `put-back --namespace NAME` without a time finds the state before that"
            ),
            Self::NamespaceIsTerminating => format!(
                "{keys} is still terminating, so Kubernetes would delete its objects again: wait until it is gone, or {WITHOUT_CONTROLLERS}"
            ),
            Self::OldEncryptionKey => format!(
                "the present objects are encrypted with another key than {keys}, and one unreadable object breaks the list of its kind: check that the API server still has that key, and run the command with --force"
            ),
            Self::Ousts => format!(
                "this removes the present {keys}, so controllers may delete its volumes and dependents: delete it with kubectl first, or accept that with --force"
            ),
            Self::Orphan => format!(
                "the garbage collector would delete {keys} again, because the owners are gone: put those back too, as `put-back --namespace NAME` does, or accept that with --force"
            ),
            Self::Raced => format!(
                "controllers may delete or replace {keys}, which cannot be written in one transaction with the owners: {WITHOUT_CONTROLLERS}"
            ),
            Self::WasTerminating => format!(
                "{keys} was already terminating at that revision, so Kubernetes would delete it again: choose an earlier time, or accept that with --force"
            ),
            Self::NoNamespace => format!(
                "{keys} does not exist, so no controller can create objects there: put it back too"
            ),
            Self::NoDefinition => format!(
                "{keys} does not exist, so its custom resources stay invisible: put it back too"
            ),
            Self::NoVolume => format!(
                "the volume of {keys} was deleted, so the claim is lost: etcd does not have the contents of volumes"
            ),
        }
    }
}

pub struct Hazards<'a> {
    pool: &'a Pool,
    found: BTreeMap<Hazard, KeySample>,
    resources: Option<Vec<Vec<u8>>>,
}

impl<'a> Hazards<'a> {
    pub fn new(pool: &'a Pool) -> Self {
        Self { pool, found: BTreeMap::new(), resources: None }
    }

    pub fn add(&mut self, hazard: Hazard, key: &[u8]) {
        self.found.entry(hazard).or_default().add(key);
    }

    async fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Failure> {
        let mut found = first_keys(self.pool, KeyRange::of_permission(key, &[]), 0, 1).await?;
        Ok(found.pop().map(|pair| pair.value.to_vec()))
    }

    /// A reference has the kind, and a key its plural, so all similar resources are tried.
    async fn has_owner(&mut self, owner: &Owner, namespace: &str) -> Result<bool, Failure> {
        if self.resources.is_none() {
            self.resources = Some(resources(self.pool, 0).await?);
        }
        let kind = owner.kind.to_lowercase();
        let group = format!(".{}", owner.api_version.split('/').next().unwrap_or_default());
        for prefix in self.resources.iter().flatten() {
            let resource = kubernetes::name(prefix);
            if !resource.starts_with(kind.trim_end_matches('y')) && !resource.ends_with(&group) {
                continue;
            }
            for path in [format!("{namespace}/{}", owner.name), owner.name.clone()] {
                if let Some(value) = self.value(&[prefix, path.as_bytes()].concat()).await?
                    && Metadata::of(&value)
                        .is_none_or(|found| found.uid == owner.uid && !found.is_terminating)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// For each object, whether none of its owners exists after the edit.
    pub async fn orphans(&mut self, objects: &[Object]) -> Result<Vec<bool>, Failure> {
        let mut exists: HashMap<&str, bool> =
            objects.iter().filter_map(|object| Some((object.ousted_uid()?, false))).collect();
        exists.extend(objects.iter().filter_map(|object| Some((object.uid()?, true))));
        // An encrypted owner is known by its name alone.
        let encrypted: HashSet<&str> = objects
            .iter()
            .filter(|object| object.encryption_key.is_some())
            .map(|object| object.name().name)
            .collect();
        for object in objects {
            for owner in object.owners() {
                if !exists.contains_key(owner.uid.as_str()) {
                    let is_there = encrypted.contains(owner.name.as_str())
                        || object.replaced.as_ref().is_some_and(|now| now.owners.contains(owner))
                        || self
                            .has_owner(owner, object.name().namespace.unwrap_or_default())
                            .await?;
                    exists.insert(&owner.uid, is_there);
                }
            }
        }
        let (mut orphans, mut has_found_more) = (vec![false; objects.len()], true);
        while std::mem::take(&mut has_found_more) {
            for (object, is_orphan) in objects.iter().zip(&mut orphans) {
                let owners = object.owners();
                if !*is_orphan
                    && !owners.is_empty()
                    && owners.iter().all(|owner| !exists[owner.uid.as_str()])
                {
                    (*is_orphan, has_found_more) = (true, true);
                    exists.extend(object.uid().map(|uid| (uid, false)));
                }
            }
        }
        Ok(orphans)
    }

    /// Finds all hazards except orphans and races.
    pub async fn examine(&mut self, objects: &[Object]) -> Result<(), Failure> {
        let written: HashSet<&[u8]> = objects
            .iter()
            .filter(|object| !object.is_deletion)
            .map(|object| &object.key[..])
            .collect();
        let (mut checked, mut checked_keys) = (HashSet::new(), HashSet::new());
        for object in objects {
            if let Some(hazard) = own_hazard(object) {
                self.add(hazard, &object.key);
            }
            if let (Some(prefix), Some(key)) =
                (kubernetes::prefix(&object.key), &object.encryption_key)
                && checked_keys.insert((prefix, key))
            {
                let present =
                    first_keys(self.pool, KeyRange::of_prefix(prefix), 0, SAMPLED_OBJECTS).await?;
                if !present.is_empty()
                    && present
                        .iter()
                        .all(|pair| kubernetes::encryption_key(&pair.value).as_ref() != Some(key))
                {
                    self.add(Hazard::OldEncryptionKey, &object.key);
                }
            }
            for (if_missing, key) in needed_by(object) {
                if !checked.insert(key.clone()) {
                    continue;
                }
                match (self.value(&key).await?, if_missing) {
                    (Some(value), Hazard::NoNamespace) if Metadata::is_terminating(&value) => {
                        self.add(Hazard::NamespaceIsTerminating, &key)
                    }
                    (Some(_), _) => {}
                    (None, _) if written.contains(&key[..]) => {}
                    (None, Hazard::NoVolume) => self.add(if_missing, &object.key),
                    (None, _) => self.add(if_missing, &key),
                }
            }
        }
        Ok(())
    }

    async fn has_api_server(&self) -> Result<bool, Failure> {
        for prefix in
            ["masterleases/", "leases/kube-system/"].into_iter().flat_map(kubernetes::under_roots)
        {
            if !first_keys(self.pool, KeyRange::of_prefix(&prefix), 0, 1).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The warnings, or the refusal. That names all hazards, because `--force` accepts all.
    pub async fn verdict(self, is_forced: bool) -> Result<Vec<String>, Failure> {
        let texts: Vec<String> =
            self.found.iter().map(|(hazard, keys)| hazard.text(keys)).collect();
        match self.found.keys().next() {
            _ if is_forced => Ok(texts),
            Some(Hazard::NamespaceWasTerminating) => Err(Failure::local(texts[0].clone())),
            Some(worst) if *worst < Hazard::NoNamespace && self.has_api_server().await? => {
                Err(Failure::local(texts.join("; also, ")))
            }
            Some(_) | None => Ok(texts),
        }
    }
}

fn own_hazard(object: &Object) -> Option<Hazard> {
    let name = object.name();
    let is_terminating = |metadata: &Option<Metadata>| {
        metadata.as_ref().is_some_and(|metadata| metadata.is_terminating)
    };
    let owns_data = name.resource == "statefulsets" || name.resource.contains('.');
    if is_terminating(&object.metadata) && name.resource != "pods" {
        Some(if name.is_namespace() {
            Hazard::NamespaceWasTerminating
        } else {
            Hazard::WasTerminating
        })
    } else if object.ousted_uid().is_some()
        && (object.is_claim() || owns_data && !object.is_deletion)
    {
        Some(Hazard::Ousts)
    } else {
        None
    }
}

/// The keys without which a written object is of no use.
fn needed_by(object: &Object) -> Vec<(Hazard, Vec<u8>)> {
    let (name, mut paths) = (object.name(), Vec::new());
    if object.metadata.is_none() && object.encryption_key.is_none() {
        return Vec::new();
    }
    if let Some(namespace) = name.home() {
        paths.push((Hazard::NoNamespace, format!("namespaces/{namespace}")));
    }
    if let Some((group, plural)) = name.resource.split_once('/')
        && !["apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&group)
        && group.contains('.')
    {
        paths.push((
            Hazard::NoDefinition,
            format!("apiextensions.k8s.io/customresourcedefinitions/{plural}.{group}"),
        ));
    }
    if let Some(Metadata { volume: Some(volume), .. }) = &object.metadata {
        paths.push((Hazard::NoVolume, format!("persistentvolumes/{volume}")));
    }
    let root = kubernetes::core_root(&object.key);
    paths.into_iter().map(|(hazard, path)| (hazard, [root, path.as_bytes()].concat())).collect()
}
