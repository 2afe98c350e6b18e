//! Runs the user's `kubectl`.
//!
//! Invariant: the API server's reason for a refusal is read here, once, and is a type from then on.

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::{Error, child};

const ANSWER_WITHIN_SECONDS: u64 = 30;

/// kubectl with the flags that name a context and a namespace.
#[derive(Clone, Debug, Default)]
pub struct Kubectl {
    pub flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    NotFound,
    AlreadyExists,
    Forbidden,
    QuotaExceeded,
    /// For an eviction: a disruption budget does not allow it.
    TooManyRequests,
    /// The API server or an admission rule has refused it for another reason.
    Rejected,
    NoAnswer,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    pub reason: Reason,
    pub text: String,
}

impl Failure {
    fn no_answer(text: impl ToString) -> Self {
        Self { reason: Reason::NoAnswer, text: text.to_string() }
    }

    /// kubectl has one exit code for all failures. It prints the reason of the server's `Status` in brackets.
    pub fn read(stderr: &[u8]) -> Self {
        let stderr = String::from_utf8_lossy(stderr);
        let lines: Vec<&str> =
            stderr.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        let is_status = |line: &&str| {
            line.starts_with("Error from server")
                || line.starts_with("The ") && line.contains(" is invalid")
        };
        let Some(first) = lines.iter().position(is_status) else {
            let last = lines.last().unwrap_or(&"it has failed").trim_start_matches("error: ");
            return Self::no_answer(format!("kubectl: {}", text::printable(last)));
        };
        // An admission webhook may answer with several lines.
        let whole = lines[first..].join(" ");
        let named =
            whole.strip_prefix("Error from server (").and_then(|rest| rest.split_once("): "));
        let (name, message) = named.unwrap_or(("", &whole));
        let reason = match name {
            "NotFound" => Reason::NotFound,
            "AlreadyExists" => Reason::AlreadyExists,
            "Forbidden" if message.contains("exceeded quota") => Reason::QuotaExceeded,
            "Forbidden" => Reason::Forbidden,
            "TooManyRequests" => Reason::TooManyRequests,
            "Timeout" | "ServerTimeout" | "ServiceUnavailable" => Reason::NoAnswer,
            _ => Reason::Rejected,
        };
        let message = text::fit(&text::printable(message), 600);
        Self { reason, text: format!("kubectl: {}", message.trim_end()) }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.reason {
            Reason::NoAnswer => Self::Route(failure.text),
            _ => Self::Failed(failure.text),
        }
    }
}

pub fn answer_within() -> Duration {
    Duration::from_secs(crate::timeout::seconds_or(ANSWER_WITHIN_SECONDS))
}

impl Kubectl {
    pub fn command(&self, arguments: &[&str]) -> Result<Command, Error> {
        let mut kubectl = child::command("kubectl")?;
        kubectl.args(&self.flags).args(arguments);
        Ok(kubectl)
    }

    pub async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, Failure> {
        self.run_with_input(arguments, b"").await
    }

    /// Runs a command that takes an object.
    pub async fn send(&self, arguments: &[&str], object: &Value) -> Result<(), Failure> {
        let arguments = [arguments, &["--filename=-"]].concat();
        self.run_with_input(&arguments, object.to_string().as_bytes()).await.map(drop)
    }

    pub async fn get(&self, what: &[&str]) -> Result<Value, Failure> {
        let output = self
            .run(&[&["get"], what, &["--output=json", "--request-timeout=5s"]].concat())
            .await?;
        serde_json::from_slice(&output).map_err(|error| {
            Failure::no_answer(format!("kubectl: its output is not JSON: {error}"))
        })
    }

    async fn run_with_input(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, Failure> {
        let mut command = self.command(arguments).map_err(Failure::no_answer)?;
        let running = async {
            let mut kubectl = command.stdin(Stdio::piped()).spawn()?;
            if let Some(mut pipe) = kubectl.stdin.take() {
                // If it has ended already, its output says why.
                let _ = pipe.write_all(input).await;
            }
            kubectl.wait_with_output().await
        };
        match tokio::time::timeout(answer_within(), running).await {
            Ok(Ok(output)) if output.status.success() => Ok(output.stdout),
            Ok(Ok(output)) => Err(Failure::read(&output.stderr)),
            Ok(Err(error)) => Err(Failure::no_answer(child::not_run("kubectl", &error))),
            Err(_) => Err(Failure::no_answer("kubectl: the API server does not respond")),
        }
    }
}
