//! An etcd in a pod, as `kubectl get pods -o json` describes it.
//!
//! Pure.

use serde_json::Value;

use crate::inspect::{host_of, is_loopback};
use crate::launch::expand;
use crate::{Launch, Source};

/// Labels and owners by which operators mark what they manage.
const NOT_OPERATORS: [&str; 3] = ["Helm", "Tiller", "kustomize"];

#[derive(Clone, Debug)]
pub struct Pod {
    pub name: String,
    pub namespace: String,
    pub launch: Launch,
    pod: Value,
    container: Value,
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The variables of a container whose values the pod itself has.
fn variables(pod: &Value, container: &Value) -> Vec<(String, String)> {
    let mut known = vec![("HOSTNAME".to_owned(), string(&pod["metadata"]["name"]))];
    for variable in list(&container["env"]) {
        let field = variable["valueFrom"]["fieldRef"]["fieldPath"].as_str();
        let field = field.and_then(|path| pod.pointer(&format!("/{}", path.replace('.', "/"))));
        if let Some(value) = field.unwrap_or(&variable["value"]).as_str() {
            known.push((string(&variable["name"]), expand(value, &known)));
        }
    }
    known
}

impl Pod {
    pub fn all_in(json: &Value) -> Vec<Self> {
        list(&json["items"]).iter().filter_map(Self::of).collect()
    }

    fn of(pod: &Value) -> Option<Self> {
        let (container, launch) =
            list(&pod["spec"]["containers"]).iter().find_map(|container| {
                let command = list(&container["command"]).iter().chain(list(&container["args"]));
                let command: Vec<String> = command.map(string).collect();
                let words: Vec<String> =
                    command.join(" ").split_whitespace().map(Into::into).collect();
                let variables = variables(pod, container);
                let launch = Launch::of_words(&words, variables.clone()).or_else(|| {
                    // The image has a script of its own.
                    let is_member =
                        variables.iter().any(|(name, _)| name == "ETCD_LISTEN_PEER_URLS");
                    let arguments = words.into_iter().filter(|it| it.starts_with("--")).collect();
                    (is_member || container["name"] == "etcd").then(|| Launch {
                        arguments,
                        variables,
                        ..Launch::default()
                    })
                })?;
                Some((container.clone(), launch))
            })?;
        let (name, namespace) =
            (string(&pod["metadata"]["name"]), string(&pod["metadata"]["namespace"]));
        let is_job = pod["metadata"]["ownerReferences"][0]["kind"] == "Job";
        (!is_job).then(|| Self { name, namespace, launch, pod: pod.clone(), container })
    }

    pub fn container(&self) -> String {
        string(&self.container["name"])
    }

    pub fn node(&self) -> String {
        text::printable(&string(&self.pod["spec"]["nodeName"])).to_string()
    }

    /// Its namespace and its StatefulSet. The pods of one cluster have the same.
    pub fn group(&self) -> String {
        let owner = &self.pod["metadata"]["ownerReferences"][0];
        let name = if owner["kind"] == "Node" { String::new() } else { string(&owner["name"]) };
        format!("{}/{name}", self.namespace)
    }

    /// Tells this run of its container from others; `None` if it does not run.
    pub fn run(&self) -> Option<String> {
        let mut statuses = list(&self.pod["status"]["containerStatuses"]).iter();
        let status =
            statuses.find(|it| it["name"] == self.container["name"]).unwrap_or(&Value::Null);
        let runs = self.pod["status"]["phase"] == "Running"
            && (status.is_null() || status["state"]["running"].is_object());
        runs.then(|| format!("{}/{}", string(&self.pod["metadata"]["uid"]), status["restartCount"]))
    }

    /// Whether this is its address or one of its names.
    pub fn has(&self, host: &str) -> bool {
        let label = host.split('.').next().unwrap_or(host);
        self.pod["status"]["podIP"] == host
            || self.name == label
            || self.pod["spec"]["hostname"] == label
    }

    /// Whether this can only be the name of a pod like this one.
    pub fn is_sibling(&self, host: &str) -> bool {
        let stem = |name: &str| name.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned();
        let is_address = host.parse::<std::net::IpAddr>().is_ok() && !is_loopback(host);
        is_address || stem(host.split('.').next().unwrap_or(host)) == stem(&self.name)
    }

    /// Its own client URL.
    pub fn client_url(&self) -> String {
        let is_own = |url: &String| host_of(url).is_some_and(|host| self.has(&host));
        self.launch.urls("advertise-client-urls").into_iter().find(is_own).unwrap_or_else(|| {
            let scheme = if self.launch.get("cert-file").is_some() { "https" } else { "http" };
            let host = match self.pod["spec"]["subdomain"].as_str() {
                Some(service) => {
                    format!("{}.{service}.{}.svc.cluster.local", self.name, self.namespace)
                }
                None => self.name.clone(),
            };
            format!("{scheme}://{host}:2379")
        })
    }

    /// The ports that it listens on for clients and metrics.
    pub fn ports(&self) -> Vec<u16> {
        let urls = ["listen-client-urls", "listen-metrics-urls", "listen-peer-urls"]
            .map(|it| self.launch.urls(it));
        urls.iter().flatten().filter_map(|url| url.rsplit(':').next()?.parse().ok()).collect()
    }

    /// The volume that a path of its container is on, and the rest of the path.
    fn volume(&self, path: &str) -> Option<(&Value, String)> {
        let path = std::path::Path::new(path);
        let mounts = list(&self.container["volumeMounts"]).iter();
        let mounts = mounts.filter(|it| path.starts_with(string(&it["mountPath"])));
        let mount = mounts.max_by_key(|it| string(&it["mountPath"]).len())?;
        let rest = path.strip_prefix(string(&mount["mountPath"])).ok()?.to_str()?;
        let rest = if rest.is_empty() { string(&mount["subPath"]) } else { rest.to_owned() };
        Some((
            list(&self.pod["spec"]["volumes"]).iter().find(|it| it["name"] == mount["name"])?,
            rest,
        ))
    }

    /// Where a file of its container can be read.
    pub fn source(&self, path: &str) -> Source {
        let in_secret = self.volume(path).and_then(|(volume, file)| {
            let name = volume["secret"]["secretName"].as_str()?.to_owned();
            let item =
                list(&volume["secret"]["items"]).iter().find(|it| it["path"] == file.as_str());
            Some(Source::Secret { name, key: item.map_or(file.clone(), |it| string(&it["key"])) })
        });
        in_secret.unwrap_or_else(|| Source::InPod {
            pod: self.name.clone(),
            container: self.container(),
            path: path.to_owned(),
        })
    }

    /// Where the password of root is, as Bitnami's chart sets it.
    pub fn root_password(&self) -> Option<Source> {
        if let Some(file) = self.launch.variable("ETCD_ROOT_PASSWORD_FILE") {
            return Some(self.source(file));
        }
        let variable =
            list(&self.container["env"]).iter().find(|it| it["name"] == "ETCD_ROOT_PASSWORD")?;
        let secret = &variable["valueFrom"]["secretKeyRef"];
        Some(Source::Secret {
            name: secret["name"].as_str()?.to_owned(),
            key: string(&secret["key"]),
        })
    }

    /// Why it must not be deleted.
    pub fn obstacle(&self) -> Option<String> {
        let owner = &self.pod["metadata"]["ownerReferences"][0]["kind"];
        let manager = self.pod["metadata"]["labels"]["app.kubernetes.io/managed-by"].as_str();
        let data = self.launch.get("data-dir");
        let is_kept =
            |dir: String| self.volume(&dir).is_some_and(|(it, _)| it.get("emptyDir").is_none());
        let has_claim = list(&self.pod["spec"]["volumes"])
            .iter()
            .any(|it| it.get("persistentVolumeClaim").is_some());
        Some(match manager.filter(|it| !NOT_OPERATORS.contains(it)) {
            _ if owner == "Node" => {
                "it is a static pod, which the API server cannot stop: use --ssh".to_owned()
            }
            Some(operator) => format!(
                "the operator {} manages it, and would undo the change",
                text::printable(operator)
            ),
            None if owner != "StatefulSet" => {
                "no StatefulSet would create its pod again".to_owned()
            }
            None if !data.map_or(has_claim, is_kept) => {
                "its data would be deleted with its pod".to_owned()
            }
            None => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn chart() -> Value {
        json!({
            "metadata": {"name": "db-etcd-1", "namespace": "shop", "ownerReferences": [{"kind": "StatefulSet", "name": "db-etcd"}],
                "labels": {"app.kubernetes.io/managed-by": "Helm"}},
            "spec": {
                "containers": [{"name": "main", "volumeMounts": [{"name": "certs", "mountPath": "/certs/"}, {"name": "data", "mountPath": "/etcd"}],
                    "env": [
                        {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                        {"name": "ETCD_DATA_DIR", "value": "/etcd/data"},
                        {"name": "ETCD_LISTEN_PEER_URLS", "value": "http://0.0.0.0:2380"},
                        {"name": "ETCD_ADVERTISE_CLIENT_URLS", "value": "https://db-etcd.shop:2379,https://$(POD).peers.shop:2379"},
                        {"name": "ETCD_ROOT_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "root"}}}]}],
                "volumes": [{"name": "certs", "secret": {"secretName": "tls"}}, {"name": "data", "persistentVolumeClaim": {}}]},
            "status": {"phase": "Running", "podIP": "10.1.0.7"}})
    }

    #[test]
    fn a_pod_of_a_chart_names_its_own_url_and_its_secrets() {
        let pod = Pod::of(&chart()).unwrap();
        assert_eq!(pod.client_url(), "https://db-etcd-1.peers.shop:2379");
        assert_eq!(
            pod.source("/certs/ca.crt"),
            Source::Secret { name: "tls".into(), key: "ca.crt".into() }
        );
        assert_eq!(
            pod.root_password(),
            Some(Source::Secret { name: "db".into(), key: "root".into() })
        );
        assert_eq!(pod.obstacle(), None);
        assert!(pod.has("10.1.0.7") && !pod.has("db-etcd-10.peers"));
        assert!(pod.is_sibling("db-etcd-10.peers") && !pod.is_sibling("db-etcd.shop"));
    }

    #[test]
    fn a_pod_is_not_deleted_if_that_loses_it_or_is_undone() {
        let cases = [
            (
                "/metadata/labels",
                json!({"app.kubernetes.io/managed-by": "etcd-druid"}),
                "etcd-druid",
            ),
            ("/metadata/ownerReferences", json!([{"kind": "Node"}]), "--ssh"),
            ("/metadata/ownerReferences", json!([]), "no StatefulSet"),
            ("/spec/volumes/1", json!({"name": "data", "emptyDir": {}}), "its data"),
        ];
        for (path, value, reason) in cases {
            let mut pod = chart();
            *pod.pointer_mut(path).unwrap() = value;
            assert!(Pod::of(&pod).unwrap().obstacle().unwrap().contains(reason), "{reason}");
        }
    }
}
