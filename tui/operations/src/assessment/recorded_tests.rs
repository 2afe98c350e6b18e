//! The assessment of inventories that were recorded on real etcd, where `tests/incidents` has judged each answer.

use std::fmt::Write as _;
use std::path::Path;

use super::*;
use crate::inventory::Fact;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/inventories");

fn recorded() -> Vec<(String, Inventory)> {
    let mut all = Vec::new();
    for file in std::fs::read_dir(DIRECTORY).unwrap().flatten() {
        if let Some(name) = file.file_name().to_str().unwrap().strip_suffix(".json") {
            all.push((
                name.to_owned(),
                serde_json::from_slice(&std::fs::read(file.path()).unwrap()).unwrap(),
            ));
        }
    }
    all.sort_by(|one, other| one.0.cmp(&other.0));
    assert!(all.len() > 20);
    all
}

#[test]
fn each_incident_has_its_verdict_and_its_advice() {
    let mut text = String::new();
    for (name, inventory) in recorded() {
        let assessment = assess(&inventory);
        writeln!(
            text,
            "{name}: {}, {}: {}",
            assessment.status().label(),
            assessment.health.state.as_str(),
            assessment.headline()
        )
        .unwrap();
        for Fault { cause, members, remedy, .. } in &assessment.faults {
            let step = match remedy {
                Remedy::Run(repair) => repair.words().join(" "),
                Remedy::Manual(step, _) => step.clone(),
            };
            writeln!(text, "    {cause:?} [{}]: {step}", members.join(", ")).unwrap();
        }
    }
    let golden = Path::new(DIRECTORY).join("expected.txt");
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(&golden, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(golden).unwrap());
}

#[test]
fn whatever_is_skipped_ok_means_that_all_voters_serve_and_all_else_has_a_step() {
    for (name, mut inventory) in recorded() {
        for kept in 0..=Check::SKIPPABLE.len() {
            inventory.skipped = Check::SKIPPABLE[kept..].to_vec();
            let assessment = assess(&inventory);
            if assessment.status() == Severity::Ok {
                assert!(inventory.evidence.voters().all(|voter| voter.serves()), "{name}");
                assert!(
                    inventory.sides().is_empty() && inventory.evidence.doubt.is_none(),
                    "{name}"
                );
            } else {
                assert!(!assessment.faults.is_empty(), "{name}");
            }
        }
    }
}

#[test]
fn a_quick_look_at_a_large_database_advises_no_other_repair() {
    for (name, mut inventory) in recorded() {
        let full = assess(&inventory).faults.into_iter().next();
        inventory.depth = Depth::Quick;
        inventory.metrics.clear();
        inventory.performance = Fact::NotAsked;
        for status in
            inventory.evidence.witnesses.iter_mut().filter_map(|member| member.status.as_mut())
        {
            status.db_in_use = Some(1 << 30);
        }
        if let Fact::Known(comparison) = &mut inventory.comparison {
            comparison.basis = Default::default();
            comparison.sides.iter_mut().for_each(|side| side.keys = None);
        }
        if let Some(Fault { remedy: Remedy::Run(repair), cause, .. }) =
            assess(&inventory).faults.into_iter().next()
        {
            let of_full = match full.map(|fault| fault.remedy) {
                Some(Remedy::Run(repair)) => Some(repair),
                // Only a longer look sees that a member comes and goes, and what to do about that first.
                Some(Remedy::Manual(_, then))
                    if [Cause::Paused, Cause::Stopped].contains(&cause) =>
                {
                    then
                }
                _ => None,
            };
            assert_eq!(Some(repair), of_full, "{name}");
        }
    }
}

#[test]
fn advice_to_restore_names_the_store_of_the_context() {
    let mut advised = 0;
    for (name, mut inventory) in recorded() {
        inventory.backup_store = Some("/backups/prod".into());
        for fault in assess(&inventory).faults {
            let Remedy::Manual(_, then) = fault.remedy else { continue };
            let mut requests = Vec::from_iter(then);
            for choice in fault.choices {
                if let Choice::Run(_, chosen) = choice {
                    requests.extend(chosen);
                }
            }
            for words in
                requests.iter().map(|request| request.words()).filter(|words| words[0] == "restore")
            {
                assert!(words.iter().any(|word| word == "/backups/prod"), "{name}: {words:?}");
                advised += 1;
            }
        }
    }
    assert!(advised > 0);
}

fn healthy() -> Inventory {
    let is_healthy =
        |inventory: &Inventory| inventory.metrics.len() == 3 && assess(inventory).faults.is_empty();
    recorded().into_iter().map(|(_, inventory)| inventory).find(is_healthy).unwrap()
}

#[test]
fn no_voter_may_fail_while_two_followers_have_no_link() {
    let mut inventory = healthy();
    let hub = inventory.evidence.named("cp1").unwrap().member.id;
    for (name, status) in [("cp2", Severity::Ok), ("cp3", Severity::Warning)] {
        let Some(Fact::Known(metrics)) = inventory.metrics.get_mut(name) else { panic!() };
        metrics.connected_peers = [hub].into();
        assert_eq!(assess(&inventory).status(), status);
    }
    assert!(assess(&inventory).headline().contains("no connection to each other"));
}

#[test]
fn the_network_is_not_blamed_for_the_missing_link_of_a_member_that_has_moved() {
    let mut inventory = healthy();
    let hub = inventory.evidence.named("cp1").unwrap().member.id;
    for name in ["cp2", "cp3"] {
        let Some(Fact::Known(metrics)) = inventory.metrics.get_mut(name) else { panic!() };
        metrics.connected_peers = [hub].into();
    }
    let causes =
        |inventory: &Inventory| Vec::from_iter(assess(inventory).faults.iter().map(|it| it.cause));
    assert_eq!(causes(&inventory), [Cause::Network]);
    inventory.evidence.witnesses.iter_mut().find(|it| it.name == "cp2").unwrap().has_moved = true;
    assert_eq!(causes(&inventory), [Cause::AddressChanged]);
    assert!(assess(&inventory).headline().contains("one more loss may stop writes"));
}

#[test]
fn a_member_that_was_forced_out_is_not_simply_replaced() {
    let mut inventory = healthy();
    inventory.voters_before = 3;
    inventory.evidence.witnesses[1..].iter_mut().for_each(|former| former.is_listed = false);
    assert!(matches!(members::too_few(&inventory).unwrap().remedy, Remedy::Run(_)));
    let launch = &mut inventory.evidence.witnesses[0].site.as_mut().unwrap().launch;
    launch.config = None;
    launch.arguments.push("--force-new-cluster=true".into());
    let fault = members::too_few(&inventory).unwrap();
    assert!(fault.why.contains("only copy") && matches!(fault.remedy, Remedy::Manual(..)));
}
