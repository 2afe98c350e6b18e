//! A member's environment variables. Pure.
//!
//! Invariant: a value is secret unless its name is known to be harmless. `Debug` and `Serialize` never
//! write a secret: it leaves this type only by its name, or through a method that is called `expose…`.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize, Serializer};

use crate::launch::{FOUNDING, ONE_OFF, variable_of};

pub const MASK: &str = "(hidden)";
/// The settings of etcd that may hold a password or a token, also as part of a URL.
pub const SECRET_SETTINGS: [&str; 8] = [
    "auth-token",
    "discovery",
    "discovery-endpoints",
    "discovery-password",
    "discovery-proxy",
    "discovery-token",
    "discovery-user",
    "initial-cluster-token",
];
/// The harmless variables besides etcd's other settings. `ETCDCTL_KEY` is a path.
const HARMLESS: &str = "
    HOME HOSTNAME LANG LC_ALL LD_LIBRARY_PATH LOGNAME PATH PWD SHELL SHLVL TERM TMPDIR TZ USER
    GODEBUG GOGC GOMAXPROCS GOMEMLIMIT GOTRACEBACK SSL_CERT_DIR SSL_CERT_FILE
    ETCDCTL_API ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCD_FAST_FAILOVER ETCD_UNSUPPORTED_ARCH
";
/// A shorter value, such as `yes`, also occurs in texts that do not quote it.
const RECOGNISABLE_BYTES: usize = 8;

#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Environment(Vec<(String, String)>);

pub fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

pub fn is_harmless(name: &str) -> bool {
    static NAMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let flags = etcd_facts::FLAGS.split_whitespace();
        let settings = flags.filter(|flag| !SECRET_SETTINGS.contains(flag)).map(variable_of);
        settings.chain(HARMLESS.split_whitespace().map(str::to_owned)).collect()
    });
    name == ONE_OFF || NAMES.contains(name)
}

impl Environment {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.retain(|known| known != name);
        self.0.push((name.to_owned(), value.to_owned()));
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.0.retain(|(name, _)| is_kept(name));
    }

    /// All names and values. They must not reach a command line or the output.
    pub(crate) fn expose(&self) -> &[(String, String)] {
        &self.0
    }

    pub(crate) fn expose_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    /// All names, with a mask in the place of each secret. etcd takes an empty variable for unset.
    pub(crate) fn shown(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| {
            let is_shown = is_harmless(name) || value.is_empty();
            (name.as_str(), if is_shown { value } else { MASK })
        })
    }

    pub(crate) fn masked(&self) -> Self {
        self.shown().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// A text of etcd's without the secrets that it quotes, which are those of variables with its prefix.
    pub fn redact(&self, text: &str) -> String {
        let mut text = Vec::from_iter(text.split('\n').map(without_logged_value)).join("\n");
        // A token may be the name of the cluster, and so a part of its paths and URLs.
        let is_public = |part: &str| self.shown().any(|(_, value)| value.contains(part));
        for (_, value) in self.0.iter().filter(|(name, _)| name.starts_with("ETCD_")) {
            for line in value.lines().filter(|line| line.len() >= RECOGNISABLE_BYTES) {
                if text.contains(line) && !is_public(line) {
                    text = text.replace(line, MASK);
                }
            }
        }
        text
    }
}

/// At its start, etcd logs each variable with its prefix, and the value comes last in that line.
fn without_logged_value(line: &str) -> String {
    match logged_secret(line) {
        Some(rest) => {
            let end = if rest.ends_with("\"}") { "\"}" } else { "" };
            format!("{}{MASK}{end}", &line[..line.len() - rest.len()])
        }
        None => line.to_owned(),
    }
}

/// The rest of such a line from a secret value on.
fn logged_secret(line: &str) -> Option<&str> {
    let (_, fields) = line.split_once(" environment variable")?;
    let variable = &fields[fields.find("ETCD_")?..];
    let (name, rest) = variable.split_at(variable.find(['=', '"'])?);
    if is_harmless(name) {
        return None;
    }
    match rest.strip_prefix('=') {
        Some(value) => Some(value),
        None => rest.split_once("\"variable-value\":")?.1.trim_start().strip_prefix('"'),
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.shown()).finish()
    }
}

impl Serialize for Environment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The start of a new member must know that these are set, in order to unset them.
        let is_founding = |name: &str| FOUNDING.iter().any(|flag| variable_of(flag) == name);
        serializer
            .collect_seq(self.shown().filter(|(name, _)| is_harmless(name) || is_founding(name)))
    }
}

impl From<Vec<(String, String)>> for Environment {
    fn from(variables: Vec<(String, String)>) -> Self {
        Self(variables)
    }
}

impl FromIterator<(String, String)> for Environment {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(variables: I) -> Self {
        Self(variables.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_are_known_to_be_harmless_are_written() {
        let mut environment = Environment::default();
        for name in ["DSN", "ETCD_BACKUP_URL", "ETCD_DISCOVERY", "ETCDCTL_USER", "https_proxy"] {
            environment.set(name, "marked-4711");
        }
        environment.set("ETCD_NAME", "member-one");
        for text in [
            format!("{environment:?}"),
            serde_json::to_string(&environment).unwrap(),
            environment.redact("member-one cannot parse marked-4711"),
        ] {
            assert!(text.contains("member-one") && !text.contains("marked"), "{text}");
        }
    }

    #[test]
    fn a_secret_is_taken_out_of_the_log_without_being_known() {
        for line in [
            r#"{"msg":"unrecognized environment variable","environment-variable":"ETCD_PW=VALUE"}"#,
            r#"{"msg":"recognized and used environment variable","variable-name":"ETCD_DISCOVERY","variable-value":"VALUE"}"#,
            "W | pkg/flags: unrecognized environment variable ETCD_PW=VALUE",
        ] {
            let logged = line.replace("VALUE", r#"a\"} b"#);
            assert_eq!(without_logged_value(&logged), line.replace("VALUE", MASK));
        }
        let harmless = "I | pkg/flags: recognized and used environment variable ETCD_NAME=a";
        assert_eq!(without_logged_value(harmless), harmless);
    }
}
