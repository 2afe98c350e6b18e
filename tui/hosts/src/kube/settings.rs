//! Finds the container of etcd in a pod, and resolves its variables and flags as the kubelet does. Pure.
//!
//! Invariant: what cannot be resolved keeps its `$`, and no password is taken from a Secret.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{list, string};
use crate::Launch;
use crate::commands::is_secret;
use crate::launch::{expand, is_etcd, is_member};

pub type Variables = Vec<(String, String)>;

/// The ConfigMaps and Secrets that pods refer to, by names such as `configmap/etcd`.
#[derive(Clone, Debug, Default)]
pub struct Referents {
    /// `None` for one that cannot be read.
    pub read: BTreeMap<String, Option<BTreeMap<String, String>>>,
    /// Those that were asked for, and are still to be read.
    pub wanted: BTreeSet<String>,
}

impl Referents {
    pub fn data(&mut self, kind: &str, name: &str) -> Option<&BTreeMap<String, String>> {
        let reference = format!("{kind}/{name}");
        if !self.read.contains_key(&reference) {
            self.wanted.insert(reference.clone());
        }
        self.read.get(&reference)?.as_ref()
    }
}

/// Replaces `$(NAME)` where the variable is known. `$$` is one `$`.
fn expand_as_kubelet(text: &str, variables: &Variables) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        if let Some((name, tail)) = after.strip_prefix('(').and_then(|inner| inner.split_once(')'))
            && let Some((_, value)) = variables.iter().rfind(|(known, _)| known == name)
        {
            out.push_str(value);
            rest = tail;
        } else {
            out.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    out + rest
}

/// A field of the downward API, such as `metadata.labels['app']`.
fn field(pod: &Value, path: &str) -> Option<String> {
    let at = |path: &str| path.split('.').fold(pod, |parent, key| &parent[key]);
    if let Some((map, key)) = path.strip_suffix("']").and_then(|path| path.split_once("['")) {
        return Some(string(&at(map)[key]));
    }
    match at(path) {
        Value::Array(addresses) => {
            Some(Vec::from_iter(addresses.iter().map(|entry| string(&entry["ip"]))).join(","))
        }
        value => value.as_str().map(str::to_owned),
    }
}

fn value_from(
    pod: &Value,
    name: &str,
    source: &Value,
    referents: &mut Referents,
) -> Option<String> {
    if let Some(path) = source["fieldRef"]["fieldPath"].as_str() {
        return field(pod, path);
    }
    let (kind, reference) = match source.get("secretKeyRef") {
        Some(_) if is_secret(name) => return None,
        Some(reference) => ("secret", reference),
        None => ("configmap", source.get("configMapKeyRef")?),
    };
    referents.data(kind, reference["name"].as_str()?)?.get(reference["key"].as_str()?).cloned()
}

pub fn variables(pod: &Value, container: &Value, referents: &mut Referents) -> Variables {
    let mut known = vec![("HOSTNAME".to_owned(), string(&pod["metadata"]["name"]))];
    for source in list(&container["envFrom"]) {
        let (kind, reference) = match source.get("secretRef") {
            Some(reference) => ("secret", reference),
            None => ("configmap", &source["configMapRef"]),
        };
        for (key, value) in referents.data(kind, &string(&reference["name"])).into_iter().flatten()
        {
            let name = string(&source["prefix"]) + key;
            if kind == "configmap" || !is_secret(&name) {
                known.push((name, value.clone()));
            }
        }
    }
    for variable in list(&container["env"]) {
        let name = string(&variable["name"]);
        let value = match variable.get("valueFrom") {
            Some(source) => value_from(pod, &name, source, referents),
            None => Some(expand_as_kubelet(&string(&variable["value"]), &known)),
        };
        known.retain(|(earlier, _)| *earlier != name);
        known.extend(value.map(|value| (name, value)));
    }
    known
}

pub fn mount_sub_path(mount: &Value, variables: &Variables) -> String {
    string(&mount["subPath"]) + &expand_as_kubelet(&string(&mount["subPathExpr"]), variables)
}

/// Whether a value still has a part that only the container itself could fill in.
pub fn is_unresolved(value: &str) -> bool {
    value.contains(['$', '`', '}'])
}

/// The last start of etcd in a shell script. Plain assignments are followed, and nothing else.
fn in_script(pod: &Value, script: &str, mut variables: Variables) -> Option<Launch> {
    let mut script = script.replace("\\\n", " ").replace("$(hostname)", "${HOSTNAME}");
    if let Some(address) = pod["status"]["podIP"].as_str() {
        script = script.replace("$(hostname -i)", address);
    }
    let (mut assigned, mut found) = (BTreeMap::new(), None);
    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    for command in lines.flat_map(|line| line.split([';', '&', '|'])) {
        let words = command
            .split_whitespace()
            .take_while(|word| !word.contains('>') && !word.starts_with('#'));
        let words: Vec<String> = words
            .skip_while(|word| ["export", "exec", "then", "else"].contains(word))
            .map(Into::into)
            .collect();
        match words.first().and_then(|word| word.split_once('=')) {
            Some((name, value)) => {
                let mut value = expand(value, &variables).replace(['"', '\''], "");
                // Which of two assignments is reached is not known.
                if words.len() > 1
                    || assigned
                        .insert(name.to_owned(), value.clone())
                        .is_some_and(|earlier| earlier != value)
                {
                    value = format!("${name}");
                }
                variables.retain(|(earlier, _)| earlier != name);
                variables.push((name.to_owned(), value));
            }
            None if words.first().is_some_and(|program| is_member(program, &words[1..])) => {
                found = Launch::of_words(&words, variables.clone());
            }
            None => {}
        }
        if found.is_none() {
            found = Launch::of_words(&words, variables.clone()).filter(has_peers);
        }
    }
    found
}

fn has_peers(launch: &Launch) -> bool {
    ["listen-peer-urls", "listen-client-urls", "config-file"]
        .iter()
        .any(|flag| launch.has_flag(flag))
}

/// How sure it is that a container runs the member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sign {
    Name,
    Settings,
    Command,
}

/// How a container starts etcd; `None` if it does not.
pub fn launch(pod: &Value, container: &Value, variables: Variables) -> Option<(Sign, Launch)> {
    let command = list(&container["command"]).iter().chain(list(&container["args"]));
    let words: Vec<String> =
        command.map(|word| expand_as_kubelet(&string(word), &variables)).collect();
    for (at, program) in words.iter().enumerate() {
        let launch = Launch {
            program: program.clone(),
            arguments: words[at + 1..].to_vec(),
            variables: variables.clone().into(),
            ..Launch::default()
        };
        if program.contains(char::is_whitespace) {
            if let Some(launch) = in_script(pod, program, variables.clone()) {
                return Some((Sign::Command, launch));
            }
        } else if !program.starts_with('-')
            && is_member(program, &launch.arguments)
            && (at == 0 || has_peers(&launch))
        {
            return Some((Sign::Command, launch));
        } else if at == 0 && is_etcd(program) {
            // A proxy or a gateway.
            return None;
        }
    }
    // The image has an entry point of its own.
    let is_shell = words.iter().any(|word| word.contains(char::is_whitespace));
    let arguments =
        words.into_iter().skip_while(|word| is_shell || !word.starts_with("--")).collect();
    let launch = Launch {
        program: "etcd".to_owned(),
        arguments,
        variables: variables.into(),
        ..Launch::default()
    };
    if launch.get("listen-peer-urls").is_some() {
        Some((Sign::Settings, launch))
    } else if container["name"] == "etcd" {
        Some((Sign::Name, launch))
    } else {
        None
    }
}

/// Whether the objects that a container refers to are worth reading. A namespace has other pods, too.
pub fn may_be_etcd(pod: &Value, container: &Value) -> bool {
    string(&container["image"]).contains("etcd")
        || launch(pod, container, variables(pod, container, &mut Referents::default())).is_some()
}
