//! Why one member does not serve. Pure.
//!
//! Invariant: data counts as lost or damaged only if the member's host or its log shows that.

use etcd_facts::exit::Sign;
use hosts::{ExitKind, Site};
use text::listed;

use crate::inventory::Inventory;
use crate::maintenance::{Contact, Witness};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Serves,
    Paused,
    /// Nothing shows that a start would fail.
    Stopped,
    /// These two have the line of its log.
    DoesNotStart(String),
    Damaged(String),
    WithoutData,
    /// Its data directory has that of another member.
    Displaced,
    /// Its pod has started without data, under the id of its first start.
    Bootstrapped,
    /// With what Kubernetes says about its pod.
    PodFails(String),
    /// Its container gets no further than its start script. With the same words.
    StuckInScript(String),
    NeverStarted,
    Moved,
    /// With ssh's words.
    HostDown(String),
    CutOff,
    /// A fault was injected into its links.
    LinkFault,
    Unknown,
}

impl State {
    pub fn of(inventory: &Inventory, member: &Witness) -> Self {
        let is_led = member.status.as_ref().is_none_or(|status| status.leader != 0);
        if member.serves() || member.contact == Contact::Learner && is_led && !member.is_displaced()
        {
            return Self::Serves;
        }
        match (&member.site, member.host()) {
            _ if let Some(pod) = member.pod() => super::pods::state(inventory, member, pod),
            (_, Some(site)) => Self::on_host(inventory, member, site),
            _ if member.member.name.is_empty() && inventory.evidence.quorum().is_some() => {
                Self::NeverStarted
            }
            (Some(site), None) if site.is_unreachable && !member.responds() => {
                Self::HostDown(site.known().err().unwrap_or_default())
            }
            _ => Self::Unknown,
        }
    }

    fn on_host(inventory: &Inventory, member: &Witness, site: &Site) -> Self {
        let condition = inventory.condition(&member.name);
        // etcd says that only without a log, so its data has come back since.
        let exit = condition
            .and_then(|condition| condition.exit.clone())
            .filter(|exit| exit.sign != Some(Sign::AlreadyBootstrapped) || site.data.is_none());
        let has_no_data = site.has_known_data_dir() && site.ids().is_none();
        match (&site.process, exit) {
            (Some(process), _) if process.is_paused => Self::Paused,
            _ if site.ids().is_some_and(|ids| ids.member != member.member.id) => Self::Displaced,
            _ if has_no_data && member.member.name.is_empty() => Self::NeverStarted,
            _ if has_no_data => Self::WithoutData,
            (_, Some(exit)) if matches!(exit.kind, ExitKind::DamagedData | ExitKind::LostData) => {
                Self::Damaged(exit.line)
            }
            (_, Some(exit)) if exit.kind == ExitKind::Fatal => Self::DoesNotStart(exit.line),
            (None, _) => Self::Stopped,
            _ if condition.is_some_and(|condition| condition.has_link_fault) => Self::LinkFault,
            _ if member.has_moved => Self::Moved,
            _ if !member.cut_from.is_empty() => Self::CutOff,
            _ => Self::Unknown,
        }
    }

    /// Whether a new member has to take its place.
    pub fn is_lost(&self) -> bool {
        matches!(
            self,
            Self::Damaged(_)
                | Self::WithoutData
                | Self::Displaced
                | Self::Bootstrapped
                | Self::NeverStarted
                | Self::HostDown(_)
        )
    }

    pub fn describe(&self, member: &Witness) -> String {
        let (name, urls) = (&member.name, member.member.peer_urls.join(","));
        match self {
            Self::Serves => format!("{name} serves"),
            Self::Paused => format!("{name} is paused"),
            Self::Stopped => format!("{name} is stopped"),
            Self::DoesNotStart(line) => format!("{name} has exited with an error ({line})"),
            Self::Damaged(line) => format!("the data of {name} is damaged ({line})"),
            Self::WithoutData | Self::Bootstrapped => format!("the data of {name} is gone"),
            Self::PodFails(trouble) => format!("the pod of {name} {trouble}"),
            Self::StuckInScript(trouble) => format!(
                "the pod of {name} {trouble}, and its start script does not bring etcd up or show its output"
            ),
            Self::Displaced => format!("the host of {name} has the data of another member"),
            Self::NeverStarted => format!("{name} was added at {urls}, and has never started"),
            Self::Moved => {
                let new = member.host().map(Site::configured_member).unwrap_or_default().peer_urls;
                format!("{name} listens at {}, but the member list has {urls}", new.join(","))
            }
            Self::HostDown(why) => format!("the host of {name} does not respond ({why})"),
            Self::CutOff => format!(
                "the host of {name} cannot connect to the peer port of {}",
                listed(&member.cut_from)
            ),
            Self::LinkFault => format!("the links of {name} have injected faults"),
            Self::Unknown if member.contact == Contact::Silent && member.status.is_some() => {
                format!("{name} runs, but finishes no linearizable read")
            }
            Self::Unknown => member.absence(),
        }
    }
}

/// The members with their states, by name.
pub fn all(inventory: &Inventory) -> Vec<(&Witness, State)> {
    let mut all: Vec<_> =
        inventory.evidence.listed().map(|member| (member, State::of(inventory, member))).collect();
    all.sort_by_key(|(member, _)| text::natural(&member.name));
    all
}
