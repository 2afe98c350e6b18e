//! How a user's program is started on a local cluster: its variables, and placeholders such as `{endpoints}`.
//!
//! Invariants: the program and its children end with this process (see [`KEEPER`]). The user's own
//! settings for another cluster do not reach it.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    path::Path,
    process::Command,
};

pub use os::keeper::Daemons;

use crate::{Home, certificates::Certificates, engine::command::KEEPER, launch, spec::ClusterSpec};

/// etcdctl's variables for a cluster.
pub fn variables(home: &Home, spec: &ClusterSpec) -> BTreeMap<&'static str, String> {
    let mut variables = BTreeMap::from([("ETCDCTL_ENDPOINTS", spec.endpoints().join(","))]);
    variables.extend(spec.access.user.clone().map(|user| ("ETCDCTL_USER", user)));
    if spec.access.tls {
        let files = Certificates::of(&home.cluster(&spec.name));
        let files = [
            ("ETCDCTL_CACERT", files.authority),
            ("ETCDCTL_CERT", files.client),
            ("ETCDCTL_KEY", files.client_key),
        ];
        variables.extend(files.map(|(name, path)| (name, path.display().to_string())));
    }
    variables
}

/// Replaces the placeholders for the addresses and TLS files of a cluster. Those with a hyphen cannot be
/// mistaken for a variable in the user's own format strings.
pub fn fill(home: &Home, spec: &ClusterSpec, text: &str) -> String {
    let urls = spec.endpoints();
    let addresses: Vec<&str> = urls.iter().filter_map(|url| url.rsplit("://").next()).collect();
    let first = addresses.first().copied().unwrap_or_default();
    let (host, port) = first.rsplit_once(':').unwrap_or_default();
    let variables = variables(home, spec);
    let file = |name: &str| variables.get(name).cloned().unwrap_or_default();
    let values = [
        ("{endpoints}", urls.join(",")),
        ("{endpoints-json}", serde_json::json!(urls).to_string()),
        ("{host-ports}", addresses.join(",")),
        ("{host-ports-json}", serde_json::json!(addresses).to_string()),
        ("{first-endpoint}", urls.first().cloned().unwrap_or_default()),
        ("{first-host}", host.to_owned()),
        ("{first-port}", port.to_owned()),
        ("{ca-file}", file("ETCDCTL_CACERT")),
        ("{cert-file}", file("ETCDCTL_CERT")),
        ("{key-file}", file("ETCDCTL_KEY")),
    ];
    values.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
}

/// The command that runs `words`. `own` is the path of this program.
pub fn command(
    own: &Path,
    home: &Home,
    spec: &ClusterSpec,
    words: &[OsString],
    daemons: Daemons,
) -> Command {
    let filled = |word: &OsString| match word.to_str() {
        Some(text) => fill(home, spec, text).into(),
        None => word.clone(),
    };
    let scope = if daemons == Daemons::End { "all" } else { "session" };
    let mut command = Command::new(own);
    command.args([KEEPER, &std::process::id().to_string(), scope]).args(words.iter().map(filled));
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_for_another_cluster(name)) {
        command.env_remove(name);
    }
    os::descriptors::pass_original_limit(&mut command);
    command.envs(variables(home, spec));
    command.env(launch::NAME_VARIABLE, &spec.name).env("ETCD_TUI_HOME", home.path());
    // Tests call this program to inject faults, also if it is not installed.
    if let (Some(path), Some(own)) = (std::env::var_os("PATH"), own.parent())
        && let Ok(path) = std::env::join_paths(std::env::split_paths(&path).chain([own.into()]))
    {
        command.env("PATH", path);
    }
    command
}

/// Whether a variable of etcdctl says where a cluster is, or how to log in there.
fn is_for_another_cluster(name: &OsStr) -> bool {
    let starts =
        ["API", "AUTH", "CACERT", "CERT", "DISCOVERY", "INSECURE", "KEY", "PASSWORD", "USER"];
    let flag = name.to_str().and_then(|name| name.strip_prefix("ETCDCTL_"));
    flag.is_some_and(|flag| starts.iter().any(|start| flag.starts_with(start)))
}
