//! How a member is started: its program, flags, variables and configuration file.
//!
//! Pure. As in etcd, a configuration file replaces all flags and variables, and a flag beats a variable.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use yaml_rust2::{Yaml, YamlLoader};

use crate::environment::{Environment, MASK, SECRET_SETTINGS};

/// Settings that make a member found a cluster or find one. They contradict `--initial-cluster`.
pub const FOUNDING: [&str; 6] = [
    "force-new-cluster",
    "discovery",
    "discovery-srv",
    "discovery-srv-name",
    "discovery-token",
    "discovery-endpoints",
];
/// Marks a member that runs only for one step of a plan.
pub const ONE_OFF: &str = "ONE_OFF_OF_ETCD_TUI";
const CONFIGS_KEPT: usize = 32;
const CONFIG_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Launch {
    pub program: String,
    /// They begin with `node` if the program is ours.
    pub arguments: Vec<String>,
    pub variables: Environment,
    pub directory: String,
    /// A name or a number.
    pub user: String,
    /// The text of the configuration file.
    pub config: Option<String>,
    /// The file that its output goes to.
    pub log: Option<String>,
    /// In a container: each directory, and where it is on the host.
    pub mounts: Option<Vec<(String, String)>>,
    pub owner: crate::Owner,
}

/// The first document of a YAML text. Aliases are not followed: they can grow without bounds.
pub fn yaml(text: &str) -> Option<Yaml> {
    use yaml_rust2::scanner::{Scanner, Token, TokenType};
    let text = text.trim_start_matches('\u{feff}');
    let is_alias = |token: Token| matches!(token.1, TokenType::Alias(_));
    if text.len() > CONFIG_BYTES_MAX || Scanner::new(text.chars()).any(is_alias) {
        return None;
    }
    YamlLoader::load_from_str(text).ok()?.into_iter().next()
}

/// The same for a configuration file. Each view of a cluster reads dozens of settings of each member, so
/// the last files are kept parsed.
pub fn parsed_config(text: &str) -> Option<Arc<Yaml>> {
    static PARSED: Mutex<BTreeMap<String, Option<Arc<Yaml>>>> = Mutex::new(BTreeMap::new());
    let mut parsed = PARSED.lock();
    if parsed.len() > CONFIGS_KEPT {
        parsed.clear();
    }
    parsed.entry(text.to_owned()).or_insert_with(|| yaml(text).map(Arc::new)).clone()
}

fn scalar(value: &Yaml) -> Option<String> {
    match value {
        Yaml::String(text) | Yaml::Real(text) => Some(text.clone()),
        Yaml::Integer(number) => Some(number.to_string()),
        Yaml::Boolean(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// A value as a flag has it, with commas between the items of a list.
fn flag_value(value: &Yaml) -> Option<String> {
    match value {
        Yaml::Array(items) => Some(items.iter().filter_map(scalar).collect::<Vec<_>>().join(",")),
        _ => scalar(value),
    }
}

pub fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.to_uppercase().replace('-', "_"))
}

/// Whether a path names etcd itself, and not one of its tools.
pub fn is_etcd(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let version = name.strip_prefix("etcd").map(|it| it.trim_start_matches(['-', '_', '.', 'v']));
    version.is_some_and(|it| it.is_empty() || it.starts_with(|c: char| c.is_ascii_digit()))
}

/// Whether a command runs a member, and no proxy or tool.
pub fn is_member(program: &str, arguments: &[String]) -> bool {
    match arguments.first() {
        Some(first) if first == "node" => program.contains("etcd-tui"),
        first => is_etcd(program) && first.is_none_or(|first| first.starts_with('-')),
    }
}

/// Replaces `$NAME`, `${NAME}` and `$(NAME)` where the variable is known.
pub fn expand(text: &str, variables: &[(String, String)]) -> String {
    let mut parts = text.split('$');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let inner = part.trim_start_matches(['{', '(']);
        let end = inner.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let (name, mut rest) = inner.split_at(end.unwrap_or(inner.len()));
        if inner.len() < part.len() {
            rest = rest.strip_prefix(['}', ')']).unwrap_or(rest);
        }
        match variables.iter().rfind(|(known, _)| known == name) {
            Some((_, value)) => out.extend([value.as_str(), rest]),
            None => out.extend(["$", part]),
        }
    }
    out
}

impl Launch {
    /// Finds etcd and its flags among the words of a command, which may be a shell's.
    pub fn of_words(words: &[String], variables: Vec<(String, String)>) -> Option<Self> {
        let bare = |word: &String| expand(word, &variables).replace(['"', '\''], "");
        let words: Vec<String> = words.iter().filter(|it| *it != "\\").map(bare).collect();
        let at = (0..words.len()).find(|at| is_member(&words[*at], &words[at + 1..]))?;
        let (program, arguments) = (words[at].clone(), words[at + 1..].to_vec());
        Some(Self { program, arguments, variables: variables.into(), ..Self::default() })
    }

    /// Whether it is started as `etcd-tui node`.
    pub fn is_ours(&self) -> bool {
        self.arguments.first().is_some_and(|first| first == "node")
    }

    /// Each flag with its value, and with its words.
    fn flags(&self) -> Vec<(&str, &str, &[String])> {
        let mut flags = Vec::new();
        let mut rest = &self.arguments[usize::from(self.is_ours())..];
        while let Some(word) = rest.first() {
            let flag = word.trim_start_matches('-');
            let (name, value, count) = match (flag.split_once('='), rest.get(1)) {
                (Some((name, value)), _) => (name, value, 1),
                (None, Some(value)) if !value.starts_with('-') => (flag, value.as_str(), 2),
                (None, _) => (flag, "true", 1),
            };
            flags.push((name, value, &rest[..count]));
            rest = &rest[count..];
        }
        flags
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name)
    }

    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.set(name, value);
    }

    pub(crate) fn has_flag(&self, flag: &str) -> bool {
        self.flags().iter().any(|(name, ..)| *name == flag)
    }

    fn given(&self, flag: &str) -> Option<String> {
        let given = self.flags().into_iter().rfind(|(name, ..)| *name == flag).map(|it| it.1);
        given.or_else(|| self.variable(&variable_of(flag))).map(str::to_owned)
    }

    /// The path of the configuration file, as the member sees it.
    pub fn config_file(&self) -> Option<String> {
        self.given("config-file").filter(|path| !path.is_empty())
    }

    /// The value of a setting, by the name of its flag.
    pub fn get(&self, flag: &str) -> Option<String> {
        let value = match &self.config {
            None => self.given(flag),
            Some(text) => {
                let config = parsed_config(text)?;
                let nested = match flag.strip_prefix("peer-") {
                    Some(key) => &config["peer-transport-security"][key],
                    None => &config["client-transport-security"][flag],
                };
                flag_value(&config[flag]).or_else(|| flag_value(nested))
            }
        };
        value.filter(|value| !value.is_empty())
    }

    pub fn is_set(&self, flag: &str) -> bool {
        // Go reads the first three in a flag, and YAML 1.1 the last four in a file.
        let is_true = |value: String| {
            matches!(&*value.to_lowercase(), "1" | "t" | "true" | "y" | "yes" | "on")
        };
        self.get(flag).is_some_and(is_true)
    }

    pub fn urls(&self, flag: &str) -> Vec<String> {
        let urls = self.get(flag).unwrap_or_default();
        let urls = urls.split(',').map(|url| url.trim().trim_end_matches('/').to_owned());
        urls.filter(|url| !url.is_empty()).collect()
    }

    /// The files that its settings tell it to log to.
    pub(crate) fn log_files(&self) -> Vec<String> {
        let mut outputs = self.urls("log-outputs");
        outputs.retain(|output| {
            !["default", "stderr", "stdout", "systemd/journal"].contains(&output.as_str())
        });
        outputs
    }

    /// The certificates and keys that it reads at its start.
    pub(crate) fn tls_files(&self) -> Vec<String> {
        let names = ["cert-file", "key-file", "trusted-ca-file"].into_iter();
        names
            .flat_map(|name| [self.get(name), self.get(&format!("peer-{name}"))])
            .flatten()
            .collect()
    }

    /// Every setting in force, as a flag, with a mask in the place of a secret.
    pub fn settings(&self) -> Vec<String> {
        let flag = |name: &str, value: &str| {
            let is_secret = SECRET_SETTINGS.contains(&name) && !value.is_empty();
            format!("--{name}={}", if is_secret { MASK } else { value })
        };
        if let Some(text) = &self.config {
            let keys = yaml(text).and_then(Yaml::into_hash).unwrap_or_default();
            return keys.iter().filter_map(|(k, v)| Some(flag(k.as_str()?, &scalar(v)?))).collect();
        }
        let of_variables = self.variables.shown().filter_map(|(name, value)| {
            Some(flag(&name.strip_prefix("ETCD_")?.to_lowercase().replace('_', "-"), value))
        });
        self.flags().into_iter().map(|it| flag(it.0, it.1)).chain(of_variables).collect()
    }

    pub fn name(&self) -> String {
        self.get("name").unwrap_or_else(|| "default".to_owned())
    }

    /// A path of the member from its own root.
    pub(crate) fn absolute(&self, path: &str) -> String {
        let path = std::path::Path::new("/").join(&self.directory).join(path);
        path.components().collect::<std::path::PathBuf>().display().to_string()
    }

    /// Its data directory as it names it.
    pub(crate) fn own_data_dir(&self) -> String {
        self.get("data-dir").unwrap_or_else(|| format!("{}.etcd", self.name()))
    }

    /// Where a path of the member is on its host; `None` if it is only in its container.
    pub fn on_host(&self, path: &str) -> Option<String> {
        let path = std::path::PathBuf::from(self.absolute(path));
        let Some(mounts) = &self.mounts else { return Some(path.to_str()?.to_owned()) };
        let inside = mounts.iter().filter(|(inner, _)| path.starts_with(inner));
        let (inner, outer) = inside.max_by_key(|(inner, _)| inner.len())?;
        let rest = path.strip_prefix(inner).ok()?.to_str()?;
        Some(format!("{outer}/{rest}").trim_end_matches('/').to_owned())
    }

    /// Its data directory on the host.
    pub fn data_dir(&self) -> Option<String> {
        self.on_host(&self.own_data_dir())
    }

    /// The directory of its log on the host.
    pub fn wal_dir(&self) -> Option<String> {
        match self.get("wal-dir") {
            Some(own) => self.on_host(&own),
            None => Some(format!("{}/member/wal", self.data_dir()?)),
        }
    }

    /// The same launch with other values for some settings, and without those that found a cluster.
    pub fn with(&self, settings: &[(&str, String)]) -> Self {
        self.changed(&[], settings)
    }

    /// The same launch with a log on standard error that shows when it is ready.
    pub(crate) fn logging_to_stderr(&self) -> Self {
        let mut settings = vec![("log-outputs", "stderr".to_owned())];
        let level = self.get("log-level").unwrap_or_default().to_lowercase();
        if ["debug", "warn", "warning", "error", "dpanic", "panic", "fatal"]
            .contains(&level.as_str())
        {
            settings.push(("log-level", "info".to_owned()));
        }
        let mut removed = vec!["log-output", "log-package-levels"];
        // etcd refuses to rotate standard error. A launch that already asks for that keeps its fault.
        if !["default", "stderr", "stdout"]
            .contains(&self.get("log-outputs").as_deref().unwrap_or("default"))
        {
            removed.push("enable-log-rotation");
        }
        self.changed(&removed, &settings)
    }

    /// As [`Self::with`], and without the settings `removed`.
    pub(crate) fn changed(&self, removed: &[&str], settings: &[(&str, String)]) -> Self {
        let mut names: Vec<&str> = settings.iter().map(|(name, _)| *name).collect();
        names.extend(FOUNDING.iter().chain(removed));
        let mut changed = self.clone();
        match &self.config {
            Some(text) => changed.config = Some(config_with(text, &names, settings)),
            None => changed.set_flags(&names, settings),
        }
        changed
    }

    /// Removes the flags and variables with these names, and adds the settings as flags.
    pub fn set_flags(&mut self, names: &[&str], settings: &[(&str, String)]) {
        let kept = self.flags().into_iter().filter(|(name, ..)| !names.contains(name));
        let mut arguments = self.arguments[..usize::from(self.is_ours())].to_vec();
        arguments.extend(kept.flat_map(|(.., words)| words.to_vec()));
        arguments.extend(settings.iter().map(|(name, value)| format!("--{name}={value}")));
        self.arguments = arguments;
        self.variables.retain(|variable| !names.iter().any(|it| variable_of(it) == variable));
    }
}

/// A configuration file without the keys `names`, and with the settings. All other lines stay.
fn config_with(text: &str, names: &[&str], settings: &[(&str, String)]) -> String {
    let value = |name: &str, value: &String| match name {
        "log-outputs" => serde_json::json!([value]),
        "heartbeat-interval" | "election-timeout" => serde_json::json!(value.parse::<u32>().ok()),
        _ => serde_json::json!(value),
    };
    if let Ok(serde_json::Value::Object(mut keys)) = serde_json::from_str(text) {
        keys.retain(|key, _| !names.contains(&key.as_str()));
        keys.extend(settings.iter().map(|(name, it)| ((*name).to_owned(), value(name, it))));
        return serde_json::Value::Object(keys).to_string();
    }
    let (mut out, mut is_dropped) = (String::new(), false);
    for line in text.trim_start_matches('\u{feff}').lines() {
        if line.starts_with(|c: char| c.is_alphanumeric() || "\"'".contains(c)) {
            let key = line.split(':').next().unwrap_or_default().trim_matches(['"', '\'', ' ']);
            is_dropped = names.contains(&key);
        }
        if !is_dropped && line != "..." {
            out.extend([line, "\n"]);
        }
    }
    out.extend(settings.iter().map(|(name, it)| format!("{name}: {}\n", value(name, it))));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn launch(command: &str, variables: &[(&str, &str)]) -> Launch {
        let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
        let variables = variables.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        Launch::of_words(&words, variables).unwrap()
    }

    #[test]
    fn settings_come_from_flags_in_every_spelling_and_from_variables() {
        let it = launch(
            "sh -c exec /bin/etcd -name a --client-cert-auth --data-dir=\"${BASE}/a\"",
            &[("BASE", "/var/lib"), ("ETCD_WAL_DIR", "/wal/")],
        );
        assert_eq!((it.name().as_str(), it.is_set("client-cert-auth")), ("a", true));
        assert_eq!(
            (it.data_dir().unwrap(), it.wal_dir().unwrap()),
            ("/var/lib/a".into(), "/wal".into())
        );
    }

    #[test]
    fn tools_and_proxies_are_no_members() {
        for command in
            ["etcdctl --endpoints=x", "etcd grpc-proxy start", "etcd-tui up", "etcd-operator"]
        {
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            assert_eq!(Launch::of_words(&words, Vec::new()), None, "{command}");
        }
        assert!(launch("/opt/etcd-tui node --name a", &[]).is_ours());
        assert_eq!(launch("etcd-v3.6.1", &[]).name(), "default");
    }

    #[test]
    fn a_changed_setting_is_given_once_and_the_others_stay() {
        let old = launch(
            "etcd --initial-cluster-state new --force-new-cluster --quota-backend-bytes 9",
            &[("ETCD_INITIAL_CLUSTER", "a=x"), ("GOGC", "50")],
        );
        let new = old.with(&[
            ("initial-cluster", "b=y".into()),
            ("initial-cluster-state", "existing".into()),
        ]);
        let flags =
            "--quota-backend-bytes 9 --initial-cluster=b=y --initial-cluster-state=existing";
        assert_eq!(new.arguments.join(" "), flags);
        assert_eq!(new.variables.expose(), [("GOGC".to_owned(), "50".to_owned())]);
    }

    #[test]
    fn a_configuration_file_replaces_the_flags_and_keeps_its_other_keys() {
        let yaml = "name: a\ninitial-cluster: >\n  a=x\nlog-outputs:\n- file\nclient-transport-security:\n  cert-file: /c\n";
        let json = r#"{"name": "a", "initial-cluster": "a=x", "client-transport-security": {"cert-file": "/c"}}"#;
        for text in [yaml, json] {
            let old = Launch { config: Some(text.into()), ..launch("etcd --name ignored", &[]) };
            let new =
                old.with(&[("initial-cluster", "b=\"y".into()), ("log-outputs", "stderr".into())]);
            assert_eq!(new.get("initial-cluster").unwrap(), "b=\"y", "{:?}", new.config);
            assert_eq!((new.name(), new.get("cert-file").unwrap()), ("a".into(), "/c".into()));
        }
    }

    #[test]
    fn a_path_in_a_container_is_found_by_the_longest_mount() {
        let mounts = [("/var", "/a"), ("/var/lib/etcd", "/b")].map(|(i, o)| (i.into(), o.into()));
        let it =
            Launch { mounts: Some(mounts.into()), ..launch("etcd --data-dir=/var/lib/etcd", &[]) };
        assert_eq!(it.wal_dir().unwrap(), "/b/member/wal");
        assert_eq!(
            (it.on_host("/var/lib/etcd2").unwrap().as_str(), it.on_host("/etc/x")),
            ("/a/lib/etcd2", None)
        );
    }
}
