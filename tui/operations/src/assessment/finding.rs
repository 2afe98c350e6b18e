//! A finding: one statement about a cluster, with its check, its severity and the fault behind it. Pure.
//!
//! Invariant: the severity of a cause is decided here alone.

use serde::Serialize;

use super::{Cause, Fault};
use crate::inventory::{Check, Inventory};

/// The states of monitoring plugins, the worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Ok,
    Unknown,
    Warning,
    Critical,
}

impl Severity {
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Critical => 2,
            Self::Unknown => 3,
        }
    }

    pub fn label(self) -> &'static str {
        ["OK", "WARNING", "CRITICAL", "UNKNOWN"][usize::from(self.exit_code())]
    }
}

/// Scripts read its fields, so they keep their names and meaning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub check: Check,
    #[serde(rename = "status")]
    pub severity: Severity,
    pub text: String,
    /// Whether it is OK only in that it changes no status.
    #[serde(skip)]
    pub is_remark: bool,
    #[serde(skip)]
    pub(super) fault: Option<Fault>,
}

impl Check {
    pub fn fine(self, text: impl Into<String>) -> Finding {
        Finding {
            check: self,
            severity: Severity::Ok,
            text: text.into(),
            fault: None,
            is_remark: false,
        }
    }

    pub fn remark(self, text: impl Into<String>) -> Finding {
        Finding { is_remark: true, ..self.fine(text) }
    }

    /// `step` is advised unless the diagnosis explains it.
    pub fn problem(self, severity: Severity, cause: Cause, text: String, step: &str) -> Finding {
        self.with_fault(severity, cause.by_hand(&[], text, step, None))
    }

    pub fn unknown(self, text: impl Into<String>, step: &str) -> Finding {
        let step = format!("{step}, or leave this check out with --skip {}", self.name());
        self.problem(Severity::Unknown, Cause::NotChecked, text.into(), &step)
    }

    pub fn with_fault(self, severity: Severity, fault: Fault) -> Finding {
        Finding {
            check: self,
            severity,
            text: fault.why.clone(),
            fault: Some(fault),
            is_remark: false,
        }
    }
}

impl Finding {
    pub fn cause(&self) -> Option<Cause> {
        self.fault.as_ref().map(|fault| fault.cause)
    }

    pub(super) fn about(mut self, member: &str) -> Self {
        self.fault.iter_mut().for_each(|fault| fault.members = vec![member.to_owned()]);
        self
    }

    pub(super) fn of(fault: &Fault, inventory: &Inventory) -> Self {
        use Severity::{Critical, Ok, Unknown, Warning};
        let (check, severity) = match fault.cause {
            Cause::NoRoute | Cause::NoAccess | Cause::NotChecked => (Check::Quorum, Unknown),
            Cause::Unknown if !inventory.has_quorum() => (Check::Quorum, Unknown),
            Cause::QuorumLost | Cause::AllDataLost | Cause::OtherData => (Check::Quorum, Critical),
            Cause::SecondCluster | Cause::OtherCluster | Cause::MemberListsDiffer => {
                (Check::Members, Critical)
            }
            // An operator may intend these, and clients lack nothing.
            Cause::Learner | Cause::UnfinishedPlan => (Check::Members, Ok),
            Cause::TooFewVoters if inventory.evidence.voters().count() >= 3 => (Check::Members, Ok),
            Cause::TooFewVoters
            | Cause::RefusesTokens
            | Cause::Stopped
            | Cause::Paused
            | Cause::DoesNotStart
            | Cause::PodNotRunning
            | Cause::Network
            | Cause::HostDown
            | Cause::DataLost
            | Cause::DataDamaged
            | Cause::FailedJoin
            | Cause::Unknown => (Check::Members, Warning),
            Cause::DiskFull
            | Cause::AddressChanged
            | Cause::ClaimDeleted
            | Cause::CertificateUnusable
            | Cause::CertificateLacksName => (Check::Hosts, Warning),
            Cause::CertificateExpired => (Check::Certificates, Critical),
            Cause::CertificateExpiring => (Check::Certificates, Warning),
            Cause::DataDiffers => (Check::Hashes, Critical),
            Cause::NoSpace | Cause::QuotaTooSmall if inventory.alarms().is_empty() => {
                (Check::Quota, Warning)
            }
            Cause::NoSpace | Cause::QuotaTooSmall | Cause::StaleAlarm => (Check::Alarms, Critical),
            Cause::Lag => (Check::Lag, Warning),
            Cause::Slow
            | Cause::SlowDisk
            | Cause::Maintenance
            | Cause::SlowLink
            | Cause::CpuShortage
            | Cause::MemoryShortage
            | Cause::FileDescriptors
            | Cause::Restarts
            | Cause::Elections
            | Cause::HeavyClient => (Check::Metrics, Warning),
            Cause::MixedVersions => (Check::Versions, Warning),
            Cause::Backup => (Check::Backup, Warning),
        };
        check.with_fault(severity, fault.clone())
    }

    /// Puts a diagnosed fault in the place of its own, which knows only the symptom.
    pub(super) fn attribute(&mut self, diagnosed: &[Self]) {
        let Some(own) = &self.fault else { return };
        let is_same_subject = |other: &&Self| {
            other.check == self.check
                && other.severity > Severity::Ok
                && other.fault.as_ref().is_some_and(|fault| {
                    own.members.iter().all(|name| fault.members.contains(name))
                })
        };
        let is_disruptive = |other: &&Self| {
            other.cause() == Some(Cause::UnfinishedPlan)
                || other.severity > Severity::Ok
                    && other.cause() != Some(Cause::CertificateExpiring)
        };
        if let Some(cause) =
            diagnosed.iter().find(is_same_subject).or(diagnosed.iter().find(is_disruptive))
        {
            self.fault.clone_from(&cause.fault);
        }
    }
}
