//! Finds the changes that the controllers of Kubernetes would undo, or answer with a loss of data.
//!
//! Invariant: a hazard is always told. It stops the edit if an API server uses this etcd, unless the
//! user forces it. Controllers leave no sure trace in etcd, so they are taken to run then.

use std::collections::{BTreeMap, HashMap, HashSet};

use client::key_range::KeyRange;
use client::kubernetes::{self, Metadata, Owner};
use client::{Failure, Pool};

use super::{Object, WORKLOADS, first_keys, is_derived, resources};
use crate::edits::{EditPreview, KeySample};

/// How many objects of a resource show which encryption keys are in use.
const SAMPLED_OBJECTS: i64 = 50;

/// The worst first. Those from `NoNamespace` on do no harm, but leave something missing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    NamespaceWasTerminating,
    NamespaceIsTerminating,
    NamespaceIsNotEmpty,
    OtherEncryption,
    Ousts,
    Orphan,
    Raced,
    WasTerminating,
    VolumeIsTaken,
    NoNamespace,
    NoDefinition,
    NoVolume,
}

impl Hazard {
    fn cause(self, keys: &KeySample) -> String {
        match self {
            Self::NamespaceWasTerminating | Self::WasTerminating => format!(
                "{keys} was already terminating at that revision, so Kubernetes deletes it again"
            ),
            Self::NamespaceIsTerminating => format!(
                "{keys} is still terminating, so a running controller deletes its objects again"
            ),
            Self::NamespaceIsNotEmpty => {
                format!("this deletes {keys}, and leaves some of its objects behind")
            }
            Self::OtherEncryption => format!(
                "{keys} is not encrypted like the present objects, and one unreadable object breaks the list of its kind"
            ),
            Self::Ousts => format!(
                "this removes the present {keys} without the API server, which can lose its volumes, pods or address"
            ),
            Self::Orphan => {
                format!("the garbage collector deletes {keys} again, because the owners are gone")
            }
            Self::Raced => format!(
                "running controllers may delete or replace {keys}, which cannot be written in one transaction with the owners"
            ),
            Self::VolumeIsTaken => {
                format!("{keys} belongs to another claim now, so the old claim is lost")
            }
            Self::NoNamespace => {
                format!("{keys} does not exist, so no controller can create objects there")
            }
            Self::NoDefinition => {
                format!("{keys} does not exist, so its custom resources stay invisible")
            }
            Self::NoVolume => format!("the volume of {keys} was deleted, so the claim is lost"),
        }
    }

    fn fix(self) -> &'static str {
        match self {
            Self::NamespaceWasTerminating => {
                "`put-back --namespace NAME` without a time finds the state before that"
            }
            Self::NamespaceIsTerminating => {
                "wait until it is gone, or stop kube-controller-manager, run the command with --force, and start it again"
            }
            Self::NamespaceIsNotEmpty => "use `kubectl delete namespace`",
            Self::OtherEncryption => {
                "check that the API server's encryption configuration still has that key or `identity`, and run the command with --force"
            }
            Self::Ousts => {
                "keep it with `put-back --missing`, delete it with kubectl first, or accept that with --force"
            }
            Self::Orphan => {
                "first put the owners back from a time before their deletion, or accept that with --force"
            }
            Self::Raced => {
                "stop kube-controller-manager and the operators, run the command with --force, and start them again"
            }
            Self::WasTerminating => "choose an earlier time, or accept that with --force",
            Self::VolumeIsTaken => {
                "if that claim is gone, remove the volume's claimRef with kubectl; otherwise accept that with --force"
            }
            Self::NoNamespace | Self::NoDefinition => {
                "put that key back too, with a --revision from before its deletion"
            }
            Self::NoVolume => "etcd does not have the contents of volumes",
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

    pub fn add_orphan(&mut self, object: &Object) {
        let owners: Vec<_> =
            object.owners().iter().map(|owner| format!("{} {}", owner.kind, owner.name)).collect();
        self.add(
            Hazard::Orphan,
            &[&object.key, format!(" (of {})", owners.join(", ")).as_bytes()].concat(),
        );
    }

    async fn load_resources(&mut self) -> Result<(), Failure> {
        if self.resources.is_none() {
            self.resources = Some(resources(self.pool, 0).await?);
        }
        Ok(())
    }

    /// Whether objects of a resource are encrypted with this key, or not at all if it is `None`.
    async fn is_in_use(&self, prefix: &[u8], key: &Option<String>) -> Result<bool, Failure> {
        for limit in [1, SAMPLED_OBJECTS] {
            let present = first_keys(self.pool, KeyRange::of_prefix(prefix), 0, limit).await?;
            if present.is_empty()
                || present.iter().any(|pair| kubernetes::encryption_key(&pair.value) == *key)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a namespace has more objects than the edit deletes.
    async fn keeps_objects(
        &mut self,
        namespace: &str,
        objects: &[Object],
    ) -> Result<bool, Failure> {
        self.load_resources().await?;
        for resource in
            self.resources.iter().flatten().filter(|prefix| kubernetes::name(prefix) != "events")
        {
            let prefix = [resource, namespace.as_bytes(), b"/"].concat();
            let deleted = objects
                .iter()
                .filter(|object| object.is_deletion && object.key.starts_with(&prefix))
                .count();
            if first_keys(self.pool, KeyRange::of_prefix(&prefix), 0, deleted as i64 + 1)
                .await?
                .len()
                > deleted
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Failure> {
        let mut found = first_keys(self.pool, KeyRange::of_permission(key, &[]), 0, 1).await?;
        Ok(found.pop().map(|pair| pair.value.to_vec()))
    }

    /// A reference has the kind, and a key its plural, so all similar resources are tried.
    async fn has_owner(&mut self, owner: &Owner, namespace: &str) -> Result<bool, Failure> {
        self.load_resources().await?;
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
            let name = object.name();
            if object.is_deletion
                && name.is_namespace()
                && self.keeps_objects(name.name, objects).await?
            {
                self.add(Hazard::NamespaceIsNotEmpty, &object.key);
            }
            if !object.is_deletion
                && let Some(prefix) = kubernetes::prefix(&object.key)
                && checked_keys.insert((prefix, &object.encryption_key))
                && !self.is_in_use(prefix, &object.encryption_key).await?
            {
                self.add(Hazard::OtherEncryption, &object.key);
            }
            for (if_missing, key) in needed_by(object) {
                if !checked.insert(key.clone()) {
                    continue;
                }
                let present =
                    self.value(&key).await?.map(|value| Metadata::of(&value).unwrap_or_default());
                match (present, if_missing) {
                    (Some(Metadata { is_terminating: true, .. }), Hazard::NoNamespace) => {
                        self.add(Hazard::NamespaceIsTerminating, &key)
                    }
                    _ if written.contains(&key[..]) => {}
                    (None | Some(Metadata { is_terminating: true, .. }), Hazard::NoVolume) => {
                        self.add(if_missing, &object.key)
                    }
                    (None, _) => self.add(if_missing, &key),
                    (Some(Metadata { claim: Some(uid), .. }), _) if object.uid() != Some(&uid) => {
                        self.add(Hazard::VolumeIsTaken, &key)
                    }
                    (Some(_), _) => {}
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

    /// Adds the warnings, or refuses. A refusal names all hazards, because `--force` accepts all.
    pub async fn judge(self, is_forced: bool, preview: &mut EditPreview) -> Result<(), Failure> {
        let Some(worst) = self.found.keys().next().copied() else { return Ok(()) };
        let has_api_server = self.has_api_server().await?;
        let is_refused = !is_forced
            && (worst == Hazard::NamespaceWasTerminating
                || has_api_server && worst < Hazard::NoNamespace);
        let text = |(hazard, keys): (&Hazard, &KeySample)| {
            if is_refused || *hazard >= Hazard::NoNamespace {
                format!("{}: {}", hazard.cause(keys), hazard.fix())
            } else {
                hazard.cause(keys)
            }
        };
        let texts: Vec<String> = self.found.iter().map(text).collect();
        if is_refused {
            return Err(Failure::local(texts.join("; also, ")));
        }
        preview.warnings.extend(texts);
        preview.lacks_objects =
            has_api_server && self.found.keys().any(|hazard| *hazard >= Hazard::VolumeIsTaken);
        Ok(())
    }
}

fn own_hazard(object: &Object) -> Option<Hazard> {
    let name = object.name();
    let is_terminating = |metadata: &Option<Metadata>| {
        metadata.as_ref().is_some_and(|metadata| metadata.is_terminating)
    };
    // The collector takes a new uid under an old name for an update, and keeps the former dependents.
    let has_dependents = (WORKLOADS.contains(&name.resource) || name.resource.contains('/'))
        && name.resource != "pods"
        && !is_derived(&object.key);
    if is_terminating(&object.metadata) && name.resource != "pods" {
        Some(if name.is_namespace() {
            Hazard::NamespaceWasTerminating
        } else {
            Hazard::WasTerminating
        })
    } else if object.ousted_uid().is_some()
        && (object.is_claim() || has_dependents && !object.is_deletion)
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
