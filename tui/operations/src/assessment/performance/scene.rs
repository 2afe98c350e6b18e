//! The members whose speed is judged, and those whose requests suffer. Pure.
//!
//! Invariant: a member that is down for a known reason is neither a victim nor a suspect.

use etcd_facts::event::EventKind;
use hosts::{Runs, Site};

use super::super::state::State;
use super::super::{Cause, Fault};
use crate::inventory::{Inventory, MemberPerformance, Performance};
use crate::maintenance::{Contact, Witness};

/// The delay of a member that runs and does not respond.
const SILENT_US: u64 = 3_000_000;

pub struct Scene<'a> {
    pub inventory: &'a Inventory,
    pub performance: &'a Performance,
    pub members: Vec<&'a MemberPerformance>,
    /// With the mean time of their requests, in microseconds.
    pub sufferers: Vec<(&'a str, u64)>,
}

impl<'a> Scene<'a> {
    pub fn of(inventory: &'a Inventory, performance: &'a Performance) -> Self {
        let mut scene = Self { inventory, performance, members: Vec::new(), sufferers: Vec::new() };
        for member in &performance.members {
            let witness = scene.witness(member);
            let is_judged = match witness.map(|witness| State::of(inventory, witness)) {
                None | Some(State::Serves | State::Unknown) => true,
                Some(State::Stopped | State::Paused) => scene.comes_and_goes(member),
                Some(_) => false,
            };
            if !is_judged {
                continue;
            }
            scene.members.push(member);
            let is_silent = witness.is_some_and(|witness| {
                witness.is_voter() && witness.runs_etcd() && witness.contact == Contact::Silent
            });
            match performance.delay(member) {
                _ if !performance.is_long => {}
                Some(delay) if delay.is_harmful() => {
                    let mean_us =
                        if delay.is_always_slow() { delay.median_us } else { delay.mean_us };
                    scene.sufferers.push((&member.name, mean_us));
                }
                None if is_silent => scene.sufferers.push((&member.name, SILENT_US)),
                _ => {}
            }
        }
        scene
    }

    /// Whether it was seen to run again without anyone's help.
    fn comes_and_goes(&self, member: &MemberPerformance) -> bool {
        let looks = member.usage.known().map(|usage| usage.looks).unwrap_or_default();
        let starts = member.times_of(|kind| *kind == EventKind::Started);
        self.performance.is_long
            && (looks.stopped > 0 && !member.is_paused()
                || starts.len() > 2 && starts.iter().any(|at| self.is_in_period(*at)))
    }

    /// Whether a fault describes one moment of a member that comes and goes.
    pub fn outdates(&self, fault: &Fault) -> bool {
        let is_judged = |name: &String| self.members.iter().any(|member| member.name == *name);
        matches!(fault.cause, Cause::Stopped | Cause::Paused) && fault.members.iter().all(is_judged)
    }

    pub fn witness(&self, member: &MemberPerformance) -> Option<&'a Witness> {
        self.inventory.evidence.member(member.id?)
    }

    pub fn site(&self, member: &MemberPerformance) -> Option<&'a Site> {
        self.witness(member)?.host()
    }

    pub fn delay_us(&self, name: &str) -> Option<u64> {
        self.sufferers.iter().find(|(own, _)| *own == name).map(|(_, mean_us)| *mean_us)
    }

    /// The mean time that its process takes to respond at all.
    pub fn lateness_us(&self, member: &MemberPerformance) -> Option<u64> {
        self.performance.echo_delay(member).map(|delay| delay.mean_us)
    }

    pub fn is_in_period(&self, unix_ms: u64) -> bool {
        unix_ms + self.performance.period_ms >= self.performance.ended_unix_ms
    }

    /// At the end of the period.
    pub fn leader(&self) -> Option<&'a MemberPerformance> {
        let says_so = |member: &&&MemberPerformance| {
            member.activity.known().is_some_and(|activity| activity.leads)
        };
        let is_named = |member: &&&MemberPerformance| {
            member.activity.known().is_none() && self.has_led(&member.name)
        };
        self.members.iter().find(says_so).or_else(|| self.members.iter().find(is_named)).copied()
    }

    /// Before the period, or at its end.
    pub fn has_led(&self, name: &str) -> bool {
        self.members.iter().filter(|member| member.name == name).any(|member| {
            member.activity.known().is_some_and(|activity| activity.leads)
                || self.inventory.evidence.statuses().any(|status| Some(status.leader) == member.id)
        })
    }

    pub fn is_leader_alone(&self, names: &[String]) -> bool {
        matches!(names, [name] if self.leader().is_some_and(|leader| leader.name == *name))
    }

    /// The beginning of a sentence that goes on with `its …`.
    pub fn subject(&self, member: &MemberPerformance) -> String {
        let name = &member.name;
        if self.members.len() > 1 && self.is_leader_alone(std::slice::from_ref(name)) {
            format!("{name} is the leader, and")
        } else {
            format!("at {name},")
        }
    }

    /// What the operator changes to give it more: `etcd.service on h3`.
    pub fn owner(&self, member: &MemberPerformance) -> String {
        let name = &member.name;
        let Some(site) = self.site(member) else { return name.clone() };
        match &site.runs {
            Some(Runs::Systemd { unit }) => format!("{unit} on {}", site.host()),
            Some(Runs::Container { name, .. }) => {
                format!("the container {name} on {}", site.host())
            }
            Some(Runs::StaticPod { manifest, .. }) => {
                format!("the pod in {manifest} on {}", site.host())
            }
            Some(Runs::Pod { name, .. }) => format!("the pod {name}"),
            _ => format!("{name} on {}", site.host()),
        }
    }

    /// For a local cluster, the step that ends an injected fault.
    pub fn or_injected(&self, member: &MemberPerformance, step: String) -> String {
        if self.inventory.is_local() {
            format!("if you have injected that, remove it with `fault {} none`", member.name)
        } else {
            step
        }
    }
}
