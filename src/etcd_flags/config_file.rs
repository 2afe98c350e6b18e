//! `--config-file`: parses etcd's YAML into the same settings as flags.
//!
//! A key is the name of a flag; four keys are maps whose entries have names of their own ([`NESTED`]).
//! As in etcd, a file replaces all flags and variables. Unknown keys are ignored, as in etcd, because
//! files of real installations contain them. Each gets a warning with the most similar key, since an
//! ignored key may be one that requires client certificates.
//!
//! A number as a duration means nanoseconds, as in etcd; text is like `5s`. Lists are joined by
//! commas. A key without a value counts as not set.

use super::FlagError;
use super::groups::legacy;
use super::syntax::{Origin, Settings};
use super::table::{self, Kind};
use super::yaml::{self, Entry, Value};

/// Keys in maps, and their flags.
const NESTED: &[(&str, &str)] = &[
    ("client-transport-security.cert-file", "cert-file"),
    ("client-transport-security.key-file", "key-file"),
    ("client-transport-security.client-cert-file", "client-cert-file"),
    ("client-transport-security.client-key-file", "client-key-file"),
    ("client-transport-security.client-cert-auth", "client-cert-auth"),
    ("client-transport-security.trusted-ca-file", "trusted-ca-file"),
    ("client-transport-security.auto-tls", "auto-tls"),
    ("client-transport-security.allowed-hostname", "client-cert-allowed-hostname"),
    ("peer-transport-security.cert-file", "peer-cert-file"),
    ("peer-transport-security.key-file", "peer-key-file"),
    ("peer-transport-security.client-cert-file", "peer-client-cert-file"),
    ("peer-transport-security.client-key-file", "peer-client-key-file"),
    ("peer-transport-security.client-cert-auth", "peer-client-cert-auth"),
    ("peer-transport-security.trusted-ca-file", "peer-trusted-ca-file"),
    ("peer-transport-security.auto-tls", "peer-auto-tls"),
    ("peer-transport-security.allowed-cn", "peer-cert-allowed-cn"),
    ("peer-transport-security.allowed-hostname", "peer-cert-allowed-hostname"),
    ("peer-transport-security.skip-client-san-verification", "peer-skip-client-san-verification"),
    ("socket-options.reuse-port", "socket-reuse-port"),
    ("socket-options.reuse-address", "socket-reuse-address"),
    ("discovery-config.token", "discovery-token"),
    ("discovery-config.client.endpoints", "discovery-endpoints"),
    ("discovery-config.client.dial-timeout", "discovery-dial-timeout"),
    ("discovery-config.client.request-timeout", "discovery-request-timeout"),
    ("discovery-config.client.keepalive-time", "discovery-keepalive-time"),
    ("discovery-config.client.keepalive-timeout", "discovery-keepalive-timeout"),
    ("discovery-config.client.secure.cert", "discovery-cert"),
    ("discovery-config.client.secure.key", "discovery-key"),
    ("discovery-config.client.secure.cacert", "discovery-cacert"),
    ("discovery-config.client.secure.insecure-transport", "discovery-insecure-transport"),
    (
        "discovery-config.client.secure.insecure-skip-tls-verify",
        "discovery-insecure-skip-tls-verify",
    ),
    ("discovery-config.client.auth.username", "discovery-user"),
    ("discovery-config.client.auth.password", "discovery-password"),
    // etcd spells this one differently in files.
    ("experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries"),
];

/// Flags for which etcd takes an empty text in a file as not set. Templates write such texts.
const EMPTY_IS_DEFAULT: &[&str] = &[
    "advertise-client-urls",
    "auth-token",
    "backend-bbolt-freelist-type",
    "discovery-fallback",
    "initial-advertise-peer-urls",
    "initial-cluster-state",
    "listen-client-urls",
    "listen-peer-urls",
    "log-format",
    "log-level",
    "metrics",
];
/// The search for a similar key is slow, so it is made only for short keys, in the first warnings.
const HINTS_MAX: usize = 100;
const HINTED_KEY_BYTES_MAX: usize = 100;

/// Parses the text of the file at `path`.
pub fn read(path: &str, text: &str) -> Result<Settings, FlagError> {
    let bad = |mut reason: String| {
        // It looks like a space, and comes with text that was copied from a web page.
        if let Some(at) = text.lines().position(|line| line.contains('\u{a0}')) {
            reason += &format!("; replace the no-break space in line {} by a space", at + 1);
        }
        FlagError::ConfigFile { path: path.to_owned(), reason }
    };
    let document = yaml::load(text).map_err(|error| bad(error.to_string()))?;
    let mut settings = Settings::of_file(path);
    match (&*document.root, document.ignored_from) {
        (Value::Null, None) => {}
        // etcd would start an empty member in the default directory.
        (Value::Null, Some(line)) => {
            let why = "only the first document counts, and it is empty; remove the second ---";
            return Err(bad(format!("{why} above line {line}")));
        }
        (root @ Value::Map(_), _) => walk("", root, &mut settings).map_err(bad)?,
        _ => return Err(bad("it is not a map of keys and values".into())),
    }
    if let Some(line) = document.ignored_from {
        warn(&mut settings, line, "the rest is ignored, because only the first document counts");
    }
    Ok(settings)
}

fn walk(prefix: &str, map: &Value, settings: &mut Settings) -> Result<(), String> {
    let Value::Map(entries) = map else { return Err(format!("invalid {prefix}")) };
    for &Entry { line, ref key, ref value, is_overridden } in entries {
        let path = if prefix.is_empty() { key.to_string() } else { format!("{prefix}.{key}") };
        if is_overridden {
            let text = format!("{path:?} is overridden by the same key below");
            warn(settings, line, &text);
            continue;
        }
        // Go matches keys in any letter case.
        let known = path.to_ascii_lowercase();
        // The entries below it are probably not indented; etcd does not start, either.
        if **value == Value::Null && known == "peer-transport-security" {
            return Err(format!("invalid {path}"));
        }
        // Any other key without a value is ignored, known or not.
        if **value == Value::Null {
            continue;
        }
        let begins = format!("{known}.");
        if NESTED.iter().any(|(nested, _)| nested.starts_with(&begins)) {
            walk(&known, value, settings)?;
            continue;
        }
        let Some(flag) = find(&known) else {
            let is_cheap =
                settings.warnings.len() < HINTS_MAX && known.len() <= HINTED_KEY_BYTES_MAX;
            let meant = is_cheap
                .then(|| meant(&known))
                .flatten()
                .map(|key| format!(" (did you mean {key:?}?)"));
            let text = format!("{path:?} is unknown and ignored{}", meant.unwrap_or_default());
            warn(settings, line, &text);
            continue;
        };
        let text =
            text(value, flag.kind).or_else(|| legacy::is_ignored(flag.name).then(String::new));
        let text = text.ok_or_else(|| format!("invalid value for {path:?} in line {line}"))?;
        if !(text.is_empty() && EMPTY_IS_DEFAULT.contains(&flag.name)) {
            settings.give(flag.name, Origin::File, text);
        }
    }
    Ok(())
}

fn warn(settings: &mut Settings, line: usize, text: &str) {
    let file = settings.file().unwrap_or_default();
    let warning = format!("{file}, line {line}: {text}");
    settings.warnings.push(warning);
}

/// The flag of a key. Flags with a key in a map have no top-level key.
fn find(path: &str) -> Option<&'static table::Flag> {
    match NESTED.iter().find(|(nested, _)| *nested == path) {
        Some((_, flag)) => table::find(flag),
        // A request to the program, and no setting.
        None if path == "version" => None,
        None if NESTED.iter().any(|(nested, flag)| *flag == path && nested.contains('.')) => None,
        None => table::find(path),
    }
}

/// The known key that is most similar to an unknown one.
fn meant(path: &str) -> Option<&'static str> {
    let (map, word) = path.rsplit_once('.').unwrap_or(("", path));
    // The name of a flag whose key in files is another one.
    if let Some((key, _)) = NESTED.iter().find(|(_, flag)| *flag == word) {
        return Some(key);
    }
    let nested = NESTED.iter().map(|(nested, _)| *nested);
    let top = table::flags().map(|flag| flag.name).filter(|name| find(name).is_some());
    let siblings = nested.chain(top).filter_map(|key| {
        let (its_map, its_word) = key.rsplit_once('.').unwrap_or(("", key));
        (its_map == map).then_some((key, its_word))
    });
    let distance = |its_word: &str| {
        // Former names lack a prefix: `ca-file` became `trusted-ca-file`.
        let longer = its_word.strip_suffix(word).is_some_and(|rest| rest.ends_with('-'));
        if longer { 0 } else { strsim::damerau_levenshtein(word, its_word) }
    };
    let closest = siblings.map(|(key, its_word)| (distance(its_word), key)).min()?;
    (closest.0 * 3 <= word.len()).then_some(closest.1)
}

/// A value as the text of a flag.
fn text(value: &Value, kind: Kind) -> Option<String> {
    let scalar = match (value, kind) {
        (Value::Scalar(scalar), _) => scalar,
        (Value::List(parts), Kind::Text | Kind::List) => {
            let parts = parts.iter().filter(|part| ***part != Value::Null);
            let parts: Option<Vec<String>> = parts.map(|part| text(part, kind)).collect();
            return Some(parts?.join(","));
        }
        _ => return None,
    };
    Some(match (kind, scalar.integer()) {
        (Kind::Number, Some(number)) => number.to_string(),
        // etcd treats negative durations like 0.
        (Kind::Duration, Some(number)) => format!("{}ns", number.max(0)),
        // etcd parses YAML 1.1, which has more words for booleans.
        (Kind::Boolean, _) => match scalar.text().to_ascii_lowercase().as_str() {
            "yes" | "on" | "y" => "true".to_owned(),
            "no" | "off" | "n" => "false".to_owned(),
            _ => scalar.normal_text(),
        },
        _ => scalar.normal_text(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_flags::{NodeOptions, Request, parse};

    fn from_file(text: &str) -> Result<NodeOptions, FlagError> {
        let words = ["--config-file=/etc/etcd.yml".to_string(), "--name=flag".into()];
        let variables = [("ETCD_NAME".to_string(), "variable".to_string())];
        let read = |path: &str| {
            assert_eq!(path, "/etc/etcd.yml");
            Ok(text.to_string())
        };
        match parse(&words, variables, read)? {
            Request::Run(options) => Ok(*options),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn with_a_file_nothing_else_counts() {
        let options = from_file("name: file\nheartbeat-interval: 50\npre-vote: false").unwrap();
        assert_eq!(options.member.name, "file");
        assert_eq!(options.member.timing.heartbeat.as_millis(), 50);
        assert!(!options.member.pre_vote);
        assert_eq!(from_file("").unwrap().member.name, "default");
    }

    #[test]
    fn a_key_without_a_value_is_not_given() {
        let options = from_file("wal-dir:\ninitial-cluster:\nname: a\n").unwrap();
        assert_eq!(options.member.wal_dir, None);
        assert_eq!(options.clustering.initial_cluster[0].0, "a");
    }

    #[test]
    fn the_wrong_setting_is_named() {
        let cases = [
            ("client-transport-security: 1", "invalid client-transport-security"),
            ("peer-transport-security:\ncert-file: /x", "invalid peer-transport-security"),
            ("- a\n- b", "not a map"),
            ("name:\u{a0}a", "no-break space in line 1"),
            ("name: [a", "/etc/etcd.yml"),
            ("heartbeat-interval: fast", "\"fast\" for heartbeat-interval in /etc/etcd.yml"),
            ("heartbeat-interval: {a: 1}", "invalid value for \"heartbeat-interval\""),
            ("name: {a: 1}", "invalid value for \"name\""),
        ];
        for (text, expected) in cases {
            let error = from_file(text).unwrap_err();
            assert!(error.to_string().contains(expected), "{text}: {error}");
            assert_eq!(error.exit_code(), 1, "{text}");
        }
    }

    /// The messages about the keys of a valid file.
    fn warnings(text: &str) -> Vec<String> {
        let warnings = from_file(text).unwrap().warnings;
        warnings.iter().map(|it| it.trim_start_matches("/etc/etcd.yml, ").to_owned()).collect()
    }

    #[test]
    fn unknown_keys_are_ignored_with_a_warning_that_names_the_likely_one() {
        for (text, warning) in [
            ("nmae: x", "line 1: \"nmae\" is unknown and ignored (did you mean \"name\"?)"),
            ("name: a\nfoo: 1", "line 2: \"foo\" is unknown and ignored"),
            (
                "peer-transport-security:\n  peer-client-cert-auth: true",
                "line 2: \"peer-transport-security.peer-client-cert-auth\" is unknown and \
                 ignored (did you mean \"peer-transport-security.client-cert-auth\"?)",
            ),
            (
                "client-transport-security: {ca-file: /x}",
                "line 1: \"client-transport-security.ca-file\" is unknown and ignored (did you mean \
                 \"client-transport-security.trusted-ca-file\"?)",
            ),
            (
                "client-cert-auth: true",
                "line 1: \"client-cert-auth\" is unknown and ignored (did you mean \
                 \"client-transport-security.client-cert-auth\"?)",
            ),
        ] {
            assert_eq!(warnings(text), [warning]);
        }
        assert!(warnings("foo:\nclient-transport-security:\n  bar:\n").is_empty());
    }

    #[test]
    fn the_last_of_equal_keys_counts_in_any_letter_case() {
        let options = from_file("name: a\nName: b\nheartbeat-interval: 50").unwrap();
        assert_eq!((options.member.name.as_str(), options.warnings.len()), ("b", 0));
        let options = from_file("name: a\nname: b").unwrap();
        assert_eq!(options.member.name, "b");
        assert_eq!(
            warnings("name: a\nname: b"),
            ["line 1: \"name\" is overridden by the same key below"]
        );
        // A repeated map replaces the first one completely.
        let text = "Peer-Transport-Security: {auto-tls: on}\nmetrics: basic";
        assert!(from_file(text).unwrap().security.peer_auto);
    }

    #[test]
    fn settings_that_later_versions_removed_are_ignored_in_files() {
        let text = "proxy: on\nv2-deprecation: not-yet\ncompaction-batch-limit: 6\n\
                    experimental-compaction-batch-limit: 5";
        let options = from_file(text).unwrap();
        assert!(options.warnings.iter().any(|it| it.starts_with("proxy: on is ignored")));
        assert!(from_file("proxy: 'off'").unwrap().warnings.is_empty());
    }

    #[test]
    fn durations_are_nanoseconds_or_text_and_lists_are_joined() {
        for (kind, value, expected) in [
            (Kind::Duration, "5000000000", Some("5000000000ns")),
            (Kind::Duration, "5e9", Some("5000000000ns")),
            (Kind::Duration, "-1", Some("0ns")),
            (Kind::Duration, "5s", Some("5s")),
            (Kind::Number, "-1", Some("-1")),
            (Kind::Text, "1", Some("1")),
            (Kind::Text, "1e3", Some("1e3")),
            (Kind::Text, "[a, b]", Some("a,b")),
            (Kind::Number, "[a, b]", None),
        ] {
            assert_eq!(
                text(&yaml::load(value).unwrap().root, kind).as_deref(),
                expected,
                "{value}"
            );
        }
    }

    /// etcd 3.7 reads each of these files in this way.
    #[test]
    fn other_notations_of_the_same_settings_have_the_same_result() {
        let quota = "quota-backend-bytes: 8589934592\n";
        let plain = from_file(&format!("name: a\n{quota}")).unwrap();
        for text in [
            "\u{feff}name: a\nQUOTA",
            "\u{feff}# comment\nname: a\nQUOTA",
            "\u{feff}---\r\nname: a\r\nQUOTA",
            "%YAML 1.1\n---\nname: a\nQUOTA...\n",
            "name: a\nQUOTA---\n",
            "name: a\nQUOTA---\nname: b\n",
            "name: a\nQUOTA---\n[[[\n",
            "name: a\nquota-backend-bytes: 8.589934592e+09",
            "name: a\nquota-backend-bytes: 8_589_934_592",
            "name: a\nquota-backend-bytes: !!float 8589934592",
            "{\n\t\"name\":\t\"a\",\n\t\"quota-backend-bytes\": 8589934592\n}",
            "name:\ta # it's [\nQUOTA",
            "name: !!binary YQ==\nQUOTA",
            "name: a\nx: [1,\n2]\ny: \"one\ntwo\"\nz: 'it''s\n['\nQUOTA",
            "name: a\ncipher-suites: [\n]\nQUOTA",
            "x: &x {name: a}\ny: &y {name: b, quota-backend-bytes: 8589934592}\n<<: [*x, *y]",
            "<<: {name: b}\nname: a\nQUOTA",
            "x: &x name\n*x : a\nQUOTA",
            "name: a\nwal-dir: NULL\nlog-level: ''\ninitial-cluster-state: \"\"\nQUOTA",
            "name: a\nversion: 3.5\nconfig: {a: 1}\nQUOTA",
        ] {
            let options = from_file(&text.replace("QUOTA", quota)).expect(text);
            assert_eq!(NodeOptions { warnings: Vec::new(), ..options }, plain, "{text}");
        }
    }

    #[test]
    fn settings_in_later_documents_are_not_dropped_in_silence() {
        assert!(warnings("name: a\n---\n# nothing\n").is_empty());
        assert!(warnings("name: a\n---\ndata-dir: d\n")[0].starts_with("line 3: the rest is"));
        let error = from_file("---\n---\ndata-dir: d\n").unwrap_err().to_string();
        assert!(error.contains("remove the second --- above line 3"), "{error}");
    }

    proptest::proptest! {
        #[test]
        fn no_text_is_too_odd_to_be_answered(text in ".{0,200}") {
            let _ = read("/f", &text);
        }
    }
}
