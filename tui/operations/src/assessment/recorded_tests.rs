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
        for status in
            inventory.evidence.witnesses.iter_mut().filter_map(|member| member.status.as_mut())
        {
            status.db_in_use = Some(1 << 30);
        }
        if let Fact::Known(comparison) = &mut inventory.comparison {
            comparison.basis = Default::default();
            comparison.sides.iter_mut().for_each(|side| side.keys = None);
        }
        if let Some(Fault { remedy: repair @ Remedy::Run(_), .. }) =
            assess(&inventory).faults.into_iter().next()
        {
            assert_eq!(Some(repair), full.map(|fault| fault.remedy), "{name}");
        }
    }
}

#[test]
fn advice_to_restore_names_the_store_of_the_context() {
    let mut advised = 0;
    for (name, mut inventory) in recorded() {
        inventory.backup_store = Some("/backups/prod".into());
        for fault in assess(&inventory).faults {
            let Remedy::Manual(_, requests) = fault.remedy else { continue };
            for words in requests.iter().map(|request| request.words()).filter(|words| words[0] == "restore") {
                assert!(words.iter().any(|word| word == "/backups/prod"), "{name}: {words:?}");
                advised += 1;
            }
        }
    }
    assert!(advised > 0);
}
