//! The ephemeral container in which a member with new data runs first: etcd itself, in the held pod, without
//! the chart's script, hook and probes. Pure.
//!
//! Invariant: a setting keeps its form, because etcd refuses one that is both a flag and a variable.

use serde_json::{Value, json};

use super::manifests::{TEMPORARY_PREFIX, with_ephemeral};
use super::settings::{is_unresolved, mount_sub_path};
use super::{Pod, list, string};
use crate::Launch;
use crate::launch::{FOUNDING, variable_of};
use crate::owner::joining;

/// An ephemeral container can have no `subPath`, so such a volume is mounted whole below this directory.
const WHOLE_VOLUMES: &str = "/etcd-tui";

fn has_sub_path(pod: &Pod, mount: &Value) -> bool {
    !mount_sub_path(mount, &pod.variables).is_empty()
}

/// A setting with its paths as the ephemeral container has them.
fn relocated(pod: &Pod, setting: &str) -> String {
    let relocate = |piece: &str| {
        let path = piece.trim_end_matches(['=', ',', ' ', '"', '\'', '\n']);
        match pod.mount(path).zip(pod.path_in_volume(path)) {
            Some(((mount, _), inner)) if path.starts_with('/') && has_sub_path(pod, mount) => {
                format!(
                    "{WHOLE_VOLUMES}/{}/{inner}{}",
                    string(&mount["name"]),
                    &piece[path.len()..]
                )
            }
            _ => piece.to_owned(),
        }
    };
    setting.split_inclusive(['=', ',', ' ', '"', '\'', '\n']).map(relocate).collect()
}

fn set(launch: &mut Launch, name: &str, value: String) {
    if launch.variable(&variable_of(name)).is_some() {
        launch.set_variable(&variable_of(name), &value);
    } else if value.is_empty() {
        launch.set_flags(&[name], &[]);
    } else {
        launch.set_flags(&[name], &[(name, value)]);
    }
}

/// Its launch as a member that joins. A changed configuration file is to be written to `config_path`.
pub fn launch(pod: &Pod, initial_cluster: &str, config_path: &str) -> Launch {
    let (mut launch, mut settings) = (pod.launch.clone(), joining(initial_cluster));
    if launch.config.is_some() {
        launch.config = launch.with(&settings).config.map(|text| relocated(pod, &text));
        settings = vec![("config-file", config_path.to_owned())];
    }
    settings.extend(FOUNDING.map(|name| (name, String::new())));
    for (name, value) in settings {
        set(&mut launch, name, value);
    }
    for value in launch.arguments.iter_mut().chain(launch.variables.expose_mut()) {
        *value = relocated(pod, value);
    }
    launch
}

/// Why its settings are not known well enough for a start without its own command.
pub fn obstacle(pod: &Pod) -> Option<String> {
    let own = &pod.launch;
    if let (Some(path), None) = (own.config_file(), &own.config) {
        return Some(format!(
            "its configuration file {path} is in no ConfigMap or Secret that can be read"
        ));
    }
    let needed = ["data-dir", "listen-client-urls", "initial-advertise-peer-urls"];
    if let Some(name) = needed.into_iter().find(|name| own.get(name).is_none()) {
        return Some(format!(
            "its pod does not show the setting {name}, which may come from a script, or from a ConfigMap that cannot be read"
        ));
    }
    let settings = launch(pod, "", "").settings();
    let computed = settings.iter().find(|setting| {
        is_unresolved(setting)
            && !crate::commands::is_secret(setting.split('=').next().unwrap_or_default())
    })?;
    // A new pod has no address yet.
    pod.json["status"].get("podIP")?;
    Some(format!("only its start script knows the value of {computed}"))
}

/// The pod with a further ephemeral container that runs `launch`.
pub fn with_container(pod: &Pod, launch: &Launch) -> Value {
    let literal = |text: &String| text.replace('$', "$$");
    let mut variables = list(&pod.container["env"]).to_vec();
    for (name, value) in launch
        .variables
        .expose()
        .iter()
        .filter(|variable| !pod.variables.contains(variable) && variable.0.starts_with("ETCD_"))
    {
        variables.retain(|variable| variable["name"] != name.as_str());
        variables.push(json!({"name": name, "value": literal(value)}));
    }
    // An ephemeral container has no resources of its own.
    for source in variables
        .iter_mut()
        .filter_map(|variable| variable.pointer_mut("/valueFrom/resourceFieldRef"))
    {
        source["containerName"] = json!(pod.container_name());
    }
    let mut mounts = Vec::new();
    for mut mount in list(&pod.container["volumeMounts"]).iter().cloned() {
        if has_sub_path(pod, &mount) {
            mount = json!({"name": mount["name"], "mountPath": format!("{WHOLE_VOLUMES}/{}", string(&mount["name"]))});
        }
        if !mounts.contains(&mount) {
            mounts.push(mount);
        }
    }
    let number = list(&pod.json["spec"]["ephemeralContainers"]).len() + 1;
    let container = json!({
        "name": format!("{TEMPORARY_PREFIX}{number}"),
        "image": pod.image(), "imagePullPolicy": "IfNotPresent",
        "command": [launch.program], "args": Vec::from_iter(launch.arguments.iter().map(literal)),
        "env": variables, "envFrom": pod.container["envFrom"], "volumeMounts": mounts,
        "workingDir": pod.container["workingDir"], "securityContext": pod.container["securityContext"],
    });
    with_ephemeral(pod, container)
}
