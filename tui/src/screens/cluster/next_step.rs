//! The diagnosis on the screen Cluster, and the key that opens its plan.
//!
//! Invariant: a diagnosis is dropped as soon as the health changes, and no plan starts by itself.

use operations::assessment::{Fault, Remedy, Repair, assess};
use operations::inventory::Inventory;

use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::theme::Tone;

/// In rounds of polling: how long a state must last, and how often it is examined again.
const SETTLES_WITHIN: u64 = 4;
const IMPAIRED_EVERY: u64 = 10;
const HEALTHY_EVERY: u64 = 60;

#[derive(Debug, Default)]
pub struct NextStep {
    fault: Option<Fault>,
    /// While there is a fault, it takes the place of the health that the polls show.
    pub health: Option<health::Health>,
    /// The health, the serving voters and the members that the fault is about.
    state: Option<(health::State, usize, usize)>,
    asked: Option<RequestId>,
    due_in_round: u64,
}

impl NextStep {
    pub fn polled(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        let cluster = &shared.cluster;
        let state = Some((cluster.health().state, cluster.voters().healthy, cluster.members.len()));
        // A drill, an operation and the autopilot repair the cluster themselves.
        let is_attended = shared.drills.running.is_some()
            || cluster.view.operation.is_some()
            || cluster.view.autopilot.is_some();
        if self.state != state
            || !is_shown && self.health.is_none()
            || is_attended
            || cluster.supervisor_gone
        {
            *self =
                Self { state, due_in_round: cluster.rounds + SETTLES_WITHIN, ..Self::default() };
        }
        let is_useful = !shared.session.local && cluster.members.len() > 1
            || shared.session.has_hosts
            || cluster.is_suspect();
        if is_useful && self.asked.is_none() && cluster.rounds >= self.due_in_round {
            let id = *self.asked.insert(out.next_id());
            out.send(Effect::Gather(
                id,
                Box::new(Inventory::of_polls(cluster, shared.now.unix_ms)),
            ));
        }
    }

    pub fn receive(&mut self, shared: &Shared, msg: Msg) -> Option<Msg> {
        let Msg::Reply(id, outcome) = &msg else { return Some(msg) };
        if self.asked.take_if(|asked| asked == id).is_none() {
            return Some(msg);
        }
        let assessment = match outcome {
            Ok(Reply::Inventory(inventory)) => Some(assess(inventory)),
            _ => None,
        };
        self.fault = assessment.as_ref().and_then(|assessment| assessment.faults.first().cloned());
        self.health =
            assessment.map(|assessment| assessment.health).filter(|_| self.fault.is_some());
        let is_impaired = self.fault.is_some() || shared.cluster.is_suspect();
        self.due_in_round =
            shared.cluster.rounds + if is_impaired { IMPAIRED_EVERY } else { HEALTHY_EVERY };
        None
    }

    /// The cause, cut to two lines of this width, and the step.
    pub fn lines(&self, width: usize) -> Vec<(Tone, String)> {
        let Some(Fault { why, remedy, sides, .. }) = &self.fault else { return Vec::new() };
        let step = match remedy {
            Remedy::Run(repair) => how_to_open(repair),
            Remedy::Manual(..) if !sides.is_empty() => {
                "run `check` in a shell: it shows each side, and how to keep it".to_owned()
            }
            Remedy::Manual(step, Some(repair)) => format!("{step}; then {}", how_to_open(repair)),
            Remedy::Manual(step, None) => step.clone(),
        };
        let cause = text::fit(&format!("cause: {why}"), (2 * width).saturating_sub(20));
        vec![(Tone::Warn, cause.trim_end().to_owned()), (Tone::Accent, format!("next: {step}"))]
    }

    pub fn open(&self, out: &mut Outbox) {
        match self.fault.as_ref().map(|fault| &fault.remedy) {
            Some(Remedy::Run(repair) | Remedy::Manual(_, Some(repair))) => match repair.plan() {
                Some(kind) => out.run(Command::OpenPlan(kind)),
                None => out.notify(Tone::Text, how_to_open(repair)),
            },
            Some(Remedy::Manual(..)) => out.notify(Tone::Text, "no plan can do this step for you"),
            None => out.notify(Tone::Text, "no fault is known now"),
        }
    }
}

fn how_to_open(repair: &Repair) -> String {
    let words = repair.arguments().join(" ");
    match (repair.plan(), repair) {
        (Some(_), _) => format!("press n to open the plan of `{words}`"),
        (None, Repair::Recover { .. }) => format!("run `{words}` on the command line"),
        (None, _) => format!("type `:{words}`"),
    }
}

#[cfg(test)]
mod tests {
    use client::members::Alarm;
    use operations::inventory::Depth;
    use operations::maintenance::Contact;

    use super::*;
    use crate::testing::{Scene, id, refused};

    fn examination(effect: &Effect) -> Option<RequestId> {
        match effect {
            Effect::Gather(id, _) => Some(*id),
            _ => None,
        }
    }

    /// Whether the screen asks for an examination while n3 is down.
    fn examines(scene: &mut Scene) -> bool {
        (0..20).any(|_| {
            scene.up(1, 1, 3).up(2, 1, 3).report(3, Err(refused())).round();
            scene.effects.iter().any(|effect| examination(effect).is_some())
        })
    }

    #[test]
    fn one_key_opens_the_plan_of_the_first_fault_and_changes_nothing() {
        for mut scene in [Scene::local(3), Scene::remote(3, false)] {
            assert!(scene.press(&["1", "n"]).toast().contains("no fault is known"));
            assert!(examines(&mut scene));
            let mut evidence = scene.model.shared.cluster.witnesses();
            evidence.witnesses[..2].iter_mut().for_each(|member| member.contact = Contact::Serves);
            evidence.alarms = Some(vec![Alarm { member: id(1), kind: "NOSPACE".into() }]);
            let found =
                Box::new(Inventory { evidence, depth: Depth::Quick, ..Inventory::default() });
            let text = scene.answer(examination, Ok(Reply::Inventory(found))).text();
            assert!(text.contains("press n to open the plan of `free-space"), "{text}");
            assert_eq!(scene.press(&["n"]).screen(), "Plan");
            let writes = |effect: &Effect| matches!(effect, Effect::Maintain(_, request) if request.writes());
            assert!(!scene.effects.iter().any(writes));
        }
    }

    #[test]
    fn the_faults_of_a_running_drill_get_no_advice() {
        let mut scene = Scene::local(3);
        scene.press(&["1"]).model.shared.drills.start("kill-follower");
        assert!(!examines(&mut scene));
    }
}
