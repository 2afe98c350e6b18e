//! An etcd in a pod, as `kubectl get pods -o json` describes it: its names, its settings and its files. Pure.
//!
//! Invariant: a file is read from its Secret or ConfigMap where it has one, so the image needs no shell.

use std::path::Path;

use serde_json::Value;

use super::manifests::UTILITY_LABEL;
use super::settings::{self, Referents, Variables, is_unresolved};
use super::{list, string};
use crate::inspect::{host_of, is_loopback};
use crate::{Ids, Launch, Member, Source};

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    pub namespace: String,
    pub launch: Launch,
    /// As the kubelet sets them, before any script.
    pub variables: Variables,
    pub json: Value,
    pub container: Value,
    /// Whether its kubelet was asked, and has responded.
    pub has_live_node: bool,
    /// The Secret of `envFrom` that has the password of root.
    password_secret: Option<String>,
}

const ROOT_PASSWORD: &str = "ETCD_ROOT_PASSWORD";

impl Pod {
    pub fn of(json: &Value, referents: &mut Referents) -> Option<Self> {
        let metadata = &json["metadata"];
        if metadata["ownerReferences"][0]["kind"] == "Job"
            || metadata["labels"].get(UTILITY_LABEL).is_some()
        {
            return None;
        }
        let mut found = Vec::new();
        for container in list(&json["spec"]["containers"])
            .iter()
            .filter(|container| settings::may_be_etcd(json, container))
        {
            let variables = settings::variables(json, container, referents);
            if let Some((sign, launch)) = settings::launch(json, container, variables.clone()) {
                found.push((
                    (sign, container["name"] == "etcd"),
                    container.clone(),
                    launch,
                    variables,
                ));
            }
        }
        let ((sign, _), container, mut launch, variables) =
            found.into_iter().rev().max_by_key(|(rank, ..)| *rank)?;
        launch.directory = string(&container["workingDir"]);
        let password_secret = list(&container["envFrom"])
            .iter()
            .filter_map(|source| source["secretRef"]["name"].as_str())
            .rfind(|name| {
                referents.data("secret", name).is_some_and(|data| data.contains_key(ROOT_PASSWORD))
            })
            .map(str::to_owned);
        let (name, namespace) = (string(&metadata["name"]), string(&metadata["namespace"]));
        let mut pod = Self {
            name,
            namespace,
            launch,
            variables,
            json: json.clone(),
            container,
            has_live_node: false,
            password_secret,
        };
        let config_sources =
            pod.launch.config_file().map(|path| pod.sources(&path)).unwrap_or_default();
        pod.launch.config = config_sources.iter().find_map(|source| match source {
            Source::ConfigMap { name, key } => referents.data("configmap", name)?.get(key).cloned(),
            Source::Secret { name, key } => referents.data("secret", name)?.get(key).cloned(),
            _ => None,
        });
        // Without an entry point in between, a single member has etcd's defaults.
        let is_readable =
            pod.launch.config_file().is_none() && referents.read.values().all(Option::is_some);
        if sign == settings::Sign::Command
            && is_readable
            && pod.launch.get("listen-peer-urls").is_none()
            && pod.launch.get("listen-client-urls").is_some()
        {
            for (name, default) in
                [("name", "default"), ("initial-advertise-peer-urls", "http://localhost:2380")]
            {
                if pod.launch.get(name).is_none() {
                    pod.launch.arguments.push(format!("--{name}={default}"));
                }
            }
        }
        Some(pod)
    }

    /// Its name for kubectl.
    pub fn reference(&self) -> String {
        format!("pod/{}", self.name)
    }

    pub fn uid(&self) -> String {
        string(&self.json["metadata"]["uid"])
    }

    pub fn container_name(&self) -> String {
        string(&self.container["name"])
    }

    pub fn node(&self) -> String {
        text::printable(&string(&self.json["spec"]["nodeName"]))
    }

    pub fn owner(&self) -> &Value {
        &self.json["metadata"]["ownerReferences"][0]
    }

    /// Its number in its StatefulSet.
    pub fn ordinal(&self) -> Option<u64> {
        self.name.rsplit('-').next()?.parse().ok()
    }

    /// Its namespace and its StatefulSet. The pods of one cluster have the same.
    pub fn group(&self) -> String {
        let name = if self.owner()["kind"] == "Node" {
            String::new()
        } else {
            string(&self.owner()["name"])
        };
        format!("{}/{name}", self.namespace)
    }

    /// Whether this is its address or one of its names.
    pub fn has(&self, host: &str) -> bool {
        let label = host.split('.').next().unwrap_or(host);
        self.json["status"]["podIP"] == host
            || self.name == label
            || self.json["spec"]["hostname"] == label
    }

    pub fn is_place_of(&self, member: &Member) -> bool {
        let mut urls = member.peer_urls.iter().chain(&member.client_urls);
        member.name == self.name
            || member.name == self.member().name
            || urls.any(|url| host_of(url).is_some_and(|host| self.has(&host)))
    }

    /// Whether this can only be the name of a pod like this one.
    pub fn is_sibling(&self, host: &str) -> bool {
        let stem = |name: &str| name.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned();
        let is_address = host.parse::<std::net::IpAddr>().is_ok() && !is_loopback(host);
        is_address || stem(host.split('.').next().unwrap_or(host)) == stem(&self.name)
    }

    /// Its own client URL.
    pub fn client_url(&self) -> String {
        let is_own =
            |url: &String| !is_unresolved(url) && host_of(url).is_some_and(|host| self.has(&host));
        if let Some(url) = self.launch.urls("advertise-client-urls").into_iter().find(is_own) {
            return url;
        }
        let scheme = if self.launch.get("cert-file").is_some() { "https" } else { "http" };
        let port = self
            .launch
            .urls("listen-client-urls")
            .iter()
            .find_map(|url| port_of(url))
            .unwrap_or(2379);
        match self.json["spec"]["subdomain"].as_str() {
            Some(service) => format!(
                "{scheme}://{}.{service}.{}.svc.cluster.local:{port}",
                self.name, self.namespace
            ),
            None => format!("{scheme}://{}:{port}", self.name),
        }
    }

    /// The member that its settings describe, without an id.
    pub fn member(&self) -> Member {
        let name = self.launch.get("name").filter(|name| !is_unresolved(name));
        let mut peer_urls = self.launch.member().peer_urls;
        peer_urls.retain(|url| !is_unresolved(url));
        Member {
            name: name.unwrap_or_else(|| self.name.clone()),
            peer_urls,
            client_urls: vec![self.client_url()],
            ..Member::default()
        }
    }

    /// The ids that it gives itself when it bootstraps without data.
    pub fn bootstrap_ids(&self) -> Ids {
        let token =
            self.launch.get("initial-cluster-token").unwrap_or_else(|| "etcd-cluster".to_owned());
        let id = |member: &Member| {
            state::membership::members::member_id(&member.peer_urls, &token, None)
        };
        let cluster = state::membership::members::cluster_id(
            crate::access::initial_members(&self.launch).iter().map(id),
        );
        Ids { member: id(&self.member()), cluster, is_ours: false }
    }

    /// The mount that a path of its container is on, and its volume.
    pub fn mount(&self, path: &str) -> Option<(&Value, &Value)> {
        let path = self.launch.absolute(path);
        let mounts = list(&self.container["volumeMounts"]).iter();
        let mounts =
            mounts.filter(|mount| Path::new(&path).starts_with(string(&mount["mountPath"])));
        let mount = mounts.max_by_key(|mount| string(&mount["mountPath"]).len())?;
        Some((
            mount,
            list(&self.json["spec"]["volumes"])
                .iter()
                .find(|volume| volume["name"] == mount["name"])?,
        ))
    }

    /// The mounts of its data and of its log, each once.
    pub fn data_mounts(&self) -> Vec<(&Value, &Value)> {
        let directories = [self.launch.data_dir(), self.launch.wal_dir()];
        let mut mounts: Vec<_> =
            directories.iter().flatten().filter_map(|path| self.mount(path)).collect();
        mounts.dedup();
        mounts
    }

    /// Whether its data would be deleted with it.
    pub fn has_volatile_data(&self) -> bool {
        let is_lasting = |path: String| {
            self.mount(&path).is_some_and(|(_, volume)| {
                volume.get("emptyDir").is_none() && volume.get("ephemeral").is_none()
            })
        };
        match self.launch.get("data-dir") {
            Some(data) if !is_unresolved(&data) => {
                !is_lasting(data) || !self.launch.wal_dir().is_some_and(is_lasting)
            }
            _ => self.claims().is_empty(),
        }
    }

    /// Where a path of its container is inside its volume.
    pub fn path_in_volume(&self, path: &str) -> Option<String> {
        let ((mount, _), path) = (self.mount(path)?, self.launch.absolute(path));
        let rest = Path::new(&path).strip_prefix(string(&mount["mountPath"])).ok()?.to_str()?;
        Some(
            format!("{}/{rest}", settings::mount_sub_path(mount, &self.variables))
                .trim_matches('/')
                .to_owned(),
        )
    }

    /// The keys from which the kubelet may have made a file. In a projected volume, the last source wins.
    pub fn sources(&self, path: &str) -> Vec<Source> {
        let Some(((_, volume), file)) = self.mount(path).zip(self.path_in_volume(path)) else {
            return Vec::new();
        };
        let key_in = |object: &Value| match list(&object["items"]) {
            [] if file.contains('/') => None,
            [] => Some(file.clone()),
            items => items
                .iter()
                .find(|item| item["path"] == file.as_str())
                .map(|item| string(&item["key"])),
        };
        let source = |part: &Value| match (part.get("secret"), part.get("configMap")) {
            (Some(secret), _) => Some(Source::Secret {
                name: string(&secret["secretName"]) + &string(&secret["name"]),
                key: key_in(secret)?,
            }),
            (_, Some(map)) => {
                Some(Source::ConfigMap { name: string(&map["name"]), key: key_in(map)? })
            }
            _ => None,
        };
        list(&volume["projected"]["sources"])
            .iter()
            .rev()
            .chain([volume])
            .filter_map(source)
            .collect()
    }

    /// Where a file of its container can be read.
    pub fn source(&self, path: &str) -> Source {
        match &self.sources(path)[..] {
            [] => Source::InPod {
                pod: self.name.clone(),
                container: self.container_name(),
                path: path.to_owned(),
            },
            [only] => only.clone(),
            several => Source::FirstOf(several.to_vec()),
        }
    }

    /// Where the password of root is, as Bitnami's chart sets it.
    pub fn root_password(&self) -> Option<Source> {
        if let Some(file) = self.launch.variable("ETCD_ROOT_PASSWORD_FILE") {
            return Some(self.source(file));
        }
        let Some(variable) =
            list(&self.container["env"]).iter().find(|variable| variable["name"] == ROOT_PASSWORD)
        else {
            return Some(Source::Secret {
                name: self.password_secret.clone()?,
                key: ROOT_PASSWORD.to_owned(),
            });
        };
        let secret = &variable["valueFrom"]["secretKeyRef"];
        Some(Source::Secret {
            name: secret["name"].as_str()?.to_owned(),
            key: string(&secret["key"]),
        })
    }
}

pub fn port_of(url: &str) -> Option<u16> {
    url.rsplit(':').next()?.parse().ok()
}
