//! What a drill has found out about the user's program.

use protocol::clients::ClientAdvice;
use serde::{Deserialize, Serialize};

/// A bug of a program. Its name is part of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bug {
    Ends,
    LeaseNotReplaced,
    LeaseNotRenewed,
    CompactionIgnored,
    WatchSkipsChanges,
    WatchNotResumed,
    WatchSilent,
    RestoreUnnoticed,
    NoFailover,
    NoNewLogin,
    GivesUp,
    WritesTwice,
    StaleLeader,
    RetryStorm,
    BusyLoop,
    CallHangs,
    CheckFails,
}

impl Bug {
    /// The name, as in JSON.
    pub fn name(self) -> String {
        serde_json::to_value(self)
            .ok()
            .and_then(|it| it.as_str().map(str::to_owned))
            .unwrap_or_default()
    }

    /// Whether it is something that the program has not done in its time.
    pub fn is_omission(self) -> bool {
        !matches!(
            self,
            Self::Ends
                | Self::WritesTwice
                | Self::StaleLeader
                | Self::RetryStorm
                | Self::CallHangs
                | Self::CheckFails
        )
    }

    /// How it is usually fixed.
    pub fn fix(self) -> &'static str {
        match self {
            Self::Ends => {
                "Handle the error and try again. If the program exits on purpose and a service manager starts it again, add --restart."
            }
            Self::LeaseNotReplaced => {
                "When a renewal returns a TTL of 0 (in Go: the channel of KeepAlive closes), grant a new lease and put the keys again."
            }
            Self::LeaseNotRenewed => {
                "Renew every lease that you grant, and continue after a renewal has failed."
            }
            Self::CompactionIgnored => {
                "When a watch is cancelled as compacted, read the range again, replace the cache, and watch from the revision of that response plus one."
            }
            Self::WatchSkipsChanges => {
                "Watch again from the revision of the last event plus one, or read the range again first."
            }
            Self::WatchNotResumed => {
                "Watch in a loop: when the stream closes, wait a moment and watch again, on another member if need be."
            }
            Self::WatchSilent => {
                "Require a leader, so that a member that is cut off cancels the watch: WithRequireLeader in Go, the metadata hasleader: true, or the header Grpc-Metadata-hasleader: true. Then watch on another member."
            }
            Self::RestoreUnnoticed => {
                "Compare the revision and the cluster id in the responses with the last ones. If the revision has gone back, read the range again and watch from there. If you always restore with --bump-revision and --mark-compacted, a program that passes watch-compacted is safe: add --skip cluster-restored."
            }
            Self::NoFailover => {
                "Give the client all endpoints, and go to the next one when a call fails. If a load balancer does that in production, leave this drill out with --skip."
            }
            Self::NoNewLogin => {
                "On \"invalid auth token\", log in again and repeat the call. A watch needs a new stream with the new token."
            }
            Self::GivesUp => {
                "Treat an error of etcd as temporary: wait and retry, without a limit on the attempts. If its log shows such retries, they do not reach etcd: replace the client after repeated errors, or raise --patience."
            }
            Self::WritesTwice => {
                "A write that times out may have been applied. Give each job an id before the first attempt, and write it in a transaction that checks that this id is new."
            }
            Self::StaleLeader => {
                "Write in a transaction that compares the create revision of the leader's key, and stop leading when the lease is gone."
            }
            Self::RetryStorm => "Wait before each retry, and longer after each failure.",
            Self::BusyLoop => {
                "Leave a loop when its stream or channel is closed, and open a new one after a pause."
            }
            Self::CallHangs => {
                "Close a connection that does not respond; a deadline alone leaves it in use. HTTP/2 keepalive pings do that (in Go: DialKeepAliveTime and DialKeepAliveTimeout). If it has such a timeout, shorten that or raise --patience."
            }
            Self::CheckFails => "Its output and the program's calls show what differs.",
        }
    }
}

/// A bug, and the evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    pub bug: Bug,
    /// What the program did, in one sentence.
    pub what: String,
    /// The calls that show it, each with its time since the first fault.
    pub calls: Vec<String>,
    pub fix: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProgramReport {
    pub instances: usize,
    /// How many calls were judged.
    pub calls: usize,
    /// Each fails the drill.
    pub findings: Vec<Finding>,
    /// Without a finding, each makes the verdict UNKNOWN.
    #[serde(default)]
    pub undecided: Vec<String>,
    /// Risks that fail no drill.
    pub remarks: Vec<String>,
    pub advice: Vec<ClientAdvice>,
    /// The last lines that each instance has printed.
    pub output: Vec<String>,
}

impl ProgramReport {
    /// Findings and remarks as plain text. The program's output is shown with a finding.
    pub fn text(&self) -> String {
        let indented =
            |lines: &[String]| lines.iter().map(|line| format!("    {line}\n")).collect::<String>();
        let mut text = String::new();
        for Finding { bug, what, calls, fix } in &self.findings {
            text += &format!("{}: {what}\n{}  usual fix: {fix}\n", bug.name(), indented(calls));
        }
        if !self.findings.is_empty() && !self.output.is_empty() {
            text += &format!("  the program's last output:\n{}", indented(&self.output));
        }
        text + &self.remarks.iter().map(|remark| format!("remark: {remark}\n")).collect::<String>()
    }

    /// The same with the advice, for the reports in files.
    pub fn whole_text(&self) -> String {
        let advice = self.advice.iter().map(|it| format!("advice: {} {}\n", it.seen, it.fix));
        format!("calls judged: {}\n{}{}", self.calls, self.text(), advice.collect::<String>())
    }
}
