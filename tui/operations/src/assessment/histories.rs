//! Which data is right, if there are two clusters or the members of one differ. The rule is the same on hosts and
//! in pods. Pure.
//!
//! Invariant: a fault names members as the wrong ones only if another side has all of their keys. Otherwise it shows
//! the sides, and the operator chooses.

use health::sides::{Side, complete, describe};
use protocol::NodeAction;
use text::listed;

use super::state::State;
use super::{Cause, Choice, Fault, data};
use crate::inventory::{Depth, Inventory};
use crate::maintenance::Witness;
use crate::request::{PlanRequest, Recovery};

/// What must be decided before anything is repaired.
pub fn question(inventory: &Inventory) -> Option<Fault> {
    second_cluster(inventory)
        .or_else(|| not_read(inventory))
        .or_else(|| different_data(inventory))
        .or_else(|| other_cluster(inventory))
}

/// The members that a majority can replace without a loss.
pub fn outvoted(inventory: &Inventory) -> Vec<String> {
    let sides = inventory.sides();
    if sides.is_empty() {
        return data::condemned(inventory);
    }
    complete(sides)
        .filter(|side| side.is_majority_of(sides))
        .map(|side| side.others(sides))
        .unwrap_or_default()
}

fn has_pods(inventory: &Inventory) -> bool {
    inventory.sites().any(|site| site.pod.is_some())
}

/// The members that are dispensable, and the beginning of the step.
fn decision(sides: &[Side]) -> (Vec<String>, String) {
    match complete(sides) {
        Some(side) => {
            let others = side.others(sides);
            let text = format!("decide which data to keep: that of {} includes all keys of {}", listed(&side.members), listed(&others));
            (others, text)
        }
        None => (Vec::new(), "decide which data to keep, which neither the majority nor the revision shows: compare the keys with `etcdctl get --consistency=s`, or `open` the data directory of a stopped member".to_owned()),
    }
}

fn second_cluster(inventory: &Inventory) -> Option<Fault> {
    let sides = &inventory.clusters;
    if sides.is_empty() {
        return None;
    }
    let evidence = &inventory.evidence;
    let (wrong, decision) = decision(sides);
    let count = if sides.len() == 2 { "two" } else { "several" };
    let fault = if has_pods(inventory) {
        let why = format!(
            "the pods run {count} clusters, and clients may reach either: {}",
            describe(sides)
        );
        let step = format!(
            "{decision}. Then `wipe` the members of the wrong cluster, whose data stays on their volumes"
        );
        Cause::SecondCluster.by_hand(
            &wrong,
            why,
            &step,
            (!wrong.is_empty()).then(|| PlanRequest::Act(NodeAction::Wipe, wrong.clone())),
        )
    } else if !evidence.listed().any(Witness::runs) {
        let why =
            format!("none of the known members runs, but others serve: {}", describe(&sides[1..]));
        let step = "if that is the right cluster, name only its hosts with --ssh, or save them with `context add`. Otherwise stop it on its hosts, and move its data directories away";
        Cause::SecondCluster.by_hand(&[], why, step, None).or(Choice::ChangeConnection)
    } else {
        let step = format!(
            "{decision}. Save what clients have written to the wrong cluster with `export`. Then stop its members on their hosts, and move their data directories away"
        );
        Cause::SecondCluster.by_hand(
            &wrong,
            format!("there are {count} clusters: {}", describe(sides)),
            &step,
            None,
        )
    };
    Some(Fault { sides: sides.clone(), ..fault })
}

/// A look that has not read the data gives no advice about it.
fn not_read(inventory: &Inventory) -> Option<Fault> {
    let has_alarm =
        inventory.evidence.listed().any(|member| inventory.evidence.is_corrupt(member.member.id));
    let is_partial = inventory.depth < Depth::Full
        && inventory.sides().iter().any(|side| side.keys.is_none())
        && outvoted(inventory).is_empty();
    if inventory.may_read_data() && !is_partial
        || inventory.sides().is_empty() && !(has_alarm && inventory.has_quorum())
    {
        return None;
    }
    let why = "the data of the members differs, and it was not read to find out how".to_owned();
    Some(Cause::DataDiffers.by_hand(
        &[],
        why,
        "run `check` with all its checks, which compares their keys",
        None,
    ))
}

fn different_data(inventory: &Inventory) -> Option<Fault> {
    let sides = inventory.sides();
    // Without a quorum, `recover` asks which survivor is right.
    if sides.is_empty() || !inventory.has_quorum() || !outvoted(inventory).is_empty() {
        return None;
    }
    let (wrong, mut step) = decision(sides);
    step += ". The other data is moved aside on its hosts";
    let has_alarm = inventory.alarms().iter().any(|alarm| alarm.kind == "CORRUPT");
    let mut choices = Vec::new();
    for side in sides {
        let requests = way_to_keep(inventory, side);
        let mut commands = Vec::from_iter(requests.iter().map(|request| format!("`{request}`")));
        if has_alarm && matches!(requests.last(), Some(PlanRequest::Recover(_))) {
            commands.insert(0, "`etcdctl alarm disarm`".to_owned());
        }
        let members = listed(&side.members);
        step += &format!(". To keep that of {members}, run {}", listed(&commands));
        choices.push(Choice::Run(format!("keep the data of {members}"), requests));
    }
    let fault = Cause::DataDiffers.by_hand(
        &wrong,
        format!("the members have different data: {}", describe(sides)),
        &step,
        None,
    );
    Some(Fault { sides: sides.to_vec(), choices, ..fault })
}

fn way_to_keep(inventory: &Inventory, side: &Side) -> Vec<PlanRequest> {
    let evidence = &inventory.evidence;
    let others = side.others(inventory.sides());
    let serving =
        evidence.voters().filter(|voter| voter.serves() && side.members.contains(&voter.name));
    if serving.count() >= health::quorum(evidence.voters().count()) {
        // etcd may refuse to change its members while a voter is down.
        let stopped = evidence.voters().filter(|voter| {
            State::of(inventory, voter) == State::Stopped
                && voter.pod().is_none()
                && !others.contains(&voter.name)
        });
        let stopped = Vec::from_iter(stopped.map(|voter| voter.name.clone()));
        let start = (!stopped.is_empty()).then_some(PlanRequest::Act(NodeAction::Start, stopped));
        let replacements = others.into_iter().map(|name| PlanRequest::replace(name, Vec::new()));
        return start.into_iter().chain(replacements).collect();
    }
    let mut running = others.clone();
    running.retain(|name| {
        evidence.named(name).is_some_and(|member| member.runs() && member.pod().is_none())
    });
    let mut requests = Vec::new();
    if !running.is_empty() {
        requests.push(PlanRequest::Act(NodeAction::Stop, running));
    }
    requests.push(PlanRequest::Act(NodeAction::Wipe, others));
    requests.push(PlanRequest::Recover(Recovery {
        from: side.members.first().cloned(),
        ..Recovery::default()
    }));
    requests
}

fn other_cluster(inventory: &Inventory) -> Option<Fault> {
    let why = format!(
        "this may not be the cluster that was here before: {}",
        inventory.evidence.doubt.as_ref()?
    );
    let names = |responds: bool| {
        Vec::from_iter(
            inventory
                .evidence
                .listed()
                .filter(|member| member.responds() == responds)
                .map(|member| member.name.clone()),
        )
    };
    let mut step = format!(
        "look at its keys. If it is the right cluster, or its data has been put back since, accept it: run `context add` again with all its flags. If it has started empty after a loss of data, stop {} and move that data away{}",
        listed(&names(true)),
        if has_pods(inventory) { " with `wipe`" } else { "" }
    );
    match &names(false)[..] {
        [] => step += ". If all data is lost, `restore` a backup",
        silent => {
            step += &format!(
                ". Until then, neither start nor replace {}, which may have the last copy of the old data",
                listed(silent)
            )
        }
    }
    let mut fault = Cause::OtherCluster.by_hand(&names(true), why, &step, None);
    if names(false).is_empty() {
        fault.choices.push(Choice::Run(
            "restore a backup".to_owned(),
            vec![PlanRequest::restore(inventory.backup_store.clone())],
        ));
    }
    Some(fault.or(Choice::AcceptCluster))
}
