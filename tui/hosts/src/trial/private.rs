//! Turns a member's launch into that of a trial: a cluster of one, with scratch data, on ports of the
//! loopback interface that the kernel chooses. Pure.
//!
//! Invariant: no setting remains that names the cluster, a service, or a file that the member writes.
//! Other settings stay, also wrong ones, so that the program itself judges them.

use super::verdict::NotPassed;
use crate::Launch;
use crate::launch::{FOUNDING, ONE_OFF, variable_of, yaml};

pub const ADDRESS: &str = "127.0.0.1:0";
const NAME: &str = "etcd-tui-trial";
const REMOVED: [&str; 11] = [
    "wal-dir",
    "listen-metrics-urls",
    "listen-client-http-urls",
    "enable-distributed-tracing",
    "experimental-enable-distributed-tracing",
    "discovery-proxy",
    "proxy",
    "peer-proxy",
    "die-with-parent",
    "fault-file",
    "owner-token-file",
];

/// `scratch` is the trial's directory as the program sees it.
pub fn launch(real: &Launch, scratch: &str) -> Result<Launch, NotPassed> {
    let settings = settings(real, scratch);
    let mut trial = real.logging_to_stderr().changed(&REMOVED, &settings);
    if real.config.is_some() {
        if !is_private(&trial, &settings) {
            return Err(NotPassed::untested(
                "its configuration file is not plain YAML with a line for each key",
            ));
        }
        trial.set_flags(&["config-file"], &[("config-file", format!("{scratch}/config"))]);
    } else {
        // etcd refuses a setting that is both a flag and a variable.
        for (name, value) in &settings {
            let variable = variable_of(name);
            if real.has_flag(name)
                && real.variable(&variable).is_some_and(|value| !value.is_empty())
            {
                trial.set_variable(&variable, value);
            }
        }
    }
    trial.variables.retain(crate::environment::is_name);
    trial.set_variable(ONE_OFF, "1");
    Ok(trial)
}

fn settings(real: &Launch, scratch: &str) -> Vec<(&'static str, String)> {
    // With TLS, the program loads the certificates.
    let url = |flag: &str| {
        let has_tls = real
            .urls(flag)
            .iter()
            .any(|url| url.starts_with("https:") || url.starts_with("unixs:"));
        format!("{}://{ADDRESS}", if has_tls { "https" } else { "http" })
    };
    let (peer, client) = (url("listen-peer-urls"), url("listen-client-urls"));
    let mut settings = vec![
        ("name", NAME.to_owned()),
        ("data-dir", format!("{scratch}/data")),
        ("initial-cluster", format!("{NAME}={peer}")),
        ("initial-cluster-token", NAME.to_owned()),
        ("listen-peer-urls", peer.clone()),
        ("initial-advertise-peer-urls", peer),
        ("listen-client-urls", client.clone()),
    ];
    // etcd refuses client URLs to listen at without any to advertise.
    if real.get("advertise-client-urls").is_some() || real.get("listen-client-urls").is_none() {
        settings.push(("advertise-client-urls", client));
    }
    if real.get("initial-cluster-state").is_some_and(|state| state == "existing") {
        settings.push(("initial-cluster-state", "new".to_owned()));
    }
    // Even a lone member waits for an election, so valid timers are shortened.
    let millis =
        |flag: &str, default: u32| real.get(flag).map_or(Ok(default), |value| value.parse());
    if let (Ok(heartbeat @ 1..), Ok(election @ ..=50_000)) =
        (millis("heartbeat-interval", 100), millis("election-timeout", 1000))
        && election / 5 >= heartbeat
    {
        settings.extend([("heartbeat-interval", "10".into()), ("election-timeout", "100".into())]);
    }
    settings
}

/// The file was edited by lines, so it is parsed again. etcd ignores the case of keys.
fn is_private(trial: &Launch, settings: &[(&str, String)]) -> bool {
    let Some(keys) = trial.config.as_deref().and_then(yaml).and_then(|config| config.into_hash())
    else {
        return false;
    };
    let is_harmless = |key: &str| {
        key == key.to_lowercase()
            && key != "<<"
            && !REMOVED.contains(&key)
            && !FOUNDING.contains(&key)
    };
    keys.keys().all(|key| key.as_str().is_some_and(is_harmless))
        && settings.iter().all(|(name, value)| trial.get(name).as_ref() == Some(value))
}
