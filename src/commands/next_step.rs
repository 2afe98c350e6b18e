//! The next step of a diagnosis on the command line: as text, and as `next` in JSON.
//!
//! Invariant: a command reaches the same cluster in the same way as this process, and has no password.

use operations::assessment::{Cause, Fault, Remedy};
use operations::request::PlanRequest;
use serde::Serialize;
use text::shell::quote;

use super::target::Target;

/// Scripts read its fields, so they keep their names and meaning.
#[derive(Clone, Serialize)]
pub struct NextStep {
    cause: Cause,
    members: Vec<String>,
    why: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    manual: Option<String>,
    /// The command after a manual step, with placeholders in capitals.
    #[serde(skip_serializing_if = "Option::is_none")]
    then: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sides: Vec<health::sides::Side>,
}

impl NextStep {
    /// `naming` are the flags that name the cluster.
    pub fn of(fault: &Fault, naming: &[String]) -> Self {
        let Fault { cause, members, why, remedy, sides, .. } = fault.clone();
        let words =
            |request: PlanRequest| [&request.words()[..], naming, &["--write".to_owned()]].concat();
        let (command, manual, then) = match remedy {
            Remedy::Run(repair) => (Some(words(repair)), None, None),
            Remedy::Manual(step, None) if cause == Cause::DataDiffers && !sides.is_empty() => {
                let flags = Vec::from_iter(naming.iter().map(quote)).join(" ");
                (None, Some(format!("{step}. Give each of these commands `{flags} --write`")), None)
            }
            Remedy::Manual(step, then) => (None, Some(step), then.map(words)),
        };
        Self { cause, members, why, command, manual, then, sides }
    }
}

/// The first step in full, and the causes of the others.
pub fn lines(steps: &[NextStep]) -> Vec<String> {
    let Some((next, later)) = steps.split_first() else { return Vec::new() };
    let line = |words: &Vec<String>| {
        format!("etcd-tui {}", Vec::from_iter(words.iter().map(quote)).join(" "))
    };
    let mut lines = vec![format!("Cause: {}.", next.why)];
    lines.extend(next.command.iter().map(|words| format!("Next:  {}", line(words))));
    lines.extend(next.manual.iter().map(|step| format!("Next:  {step}.")));
    lines.extend(next.then.iter().map(|words| format!("Then:  {}", line(words))));
    lines.extend(later.iter().map(|step| format!("Later: {}.", step.why)));
    lines
}

pub fn all(faults: &[Fault], naming: &[String]) -> Vec<NextStep> {
    faults.iter().map(|fault| NextStep::of(fault, naming)).collect()
}

impl Target {
    /// The flags that name a cluster which has no context. `urls` are those of an argument.
    pub fn address_flags(&self, urls: Option<&str>) -> Vec<String> {
        let (client, route) = (self.client_for(urls), self.route.clone());
        let path = |file: Option<std::path::PathBuf>| file.map(|file| file.display().to_string());
        let bare = |url: &String| {
            crate::client_arguments::without_user(url).unwrap_or_else(|| url.clone())
        };
        let mut endpoints = Vec::from_iter(client.endpoints.iter().map(bare)).join(",");
        if !client.names_members() && !route.is_set() {
            endpoints = "127.0.0.1:2379".to_owned();
        }
        let mut words = Vec::new();
        for (flag, value) in [
            ("--ssh", Some(route.ssh.join(","))),
            ("--kube", route.kube),
            ("--pods", route.pods),
            ("--control", route.control.map(|kind| kind.to_string())),
            ("--start-command", route.start_command),
            ("--stop-command", route.stop_command),
            ("--logs-command", route.logs_command),
            ("--endpoints", Some(endpoints)),
            ("--discovery-srv", client.discovery_srv),
            ("--discovery-srv-name", client.discovery_srv_name),
            ("--cacert", path(client.cacert)),
            ("--cert", path(client.cert)),
            ("--key", path(client.key)),
        ] {
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                words.extend([flag.to_owned(), value]);
            }
        }
        if client.insecure_skip_tls_verify {
            words.push("--insecure-skip-tls-verify".to_owned());
        }
        [words, self.login_flags()].concat()
    }

    pub fn login_flags(&self) -> Vec<String> {
        let mut words = Vec::new();
        if self.route.read_key {
            words.push("--read-key".to_owned());
        }
        if let Some(image) = &self.route.utility_image {
            words.extend(["--utility-image".to_owned(), image.clone()]);
        }
        if let Some(user) = self.client.user.as_ref().filter(|_| self.client.has_typed("user")) {
            words.extend(["--user", user.split(':').next().unwrap_or_default()].map(str::to_owned));
        }
        words
    }
}
