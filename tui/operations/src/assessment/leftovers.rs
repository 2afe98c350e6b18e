//! The notes about old data and unused copies that plans have left on the hosts. Pure.
//!
//! Invariant: the command that deletes them is given only while all voters serve and no data is in doubt.

use text::shell::quote;

use super::{Cause, Fault};
use crate::inventory::Inventory;
use crate::maintenance::Witness;

/// A plan that has found no old data leaves only a few marks.
const KIB_MIN: u64 = 32;

pub fn notes(inventory: &Inventory, faults: &[Fault]) -> Vec<String> {
    let is_about_data = |fault: &Fault| {
        matches!(
            fault.cause,
            Cause::UnfinishedPlan
                | Cause::SecondCluster
                | Cause::OtherCluster
                | Cause::DataDiffers
                | Cause::StaleAlarm
        )
    };
    let is_settled =
        inventory.evidence.voters().all(Witness::serves) && !faults.iter().any(is_about_data);
    let mut notes = Vec::new();
    for site in inventory.evidence.witnesses.iter().filter_map(Witness::host) {
        let Some(condition) = inventory.condition(&site.name) else { continue };
        let kib: u64 = condition.leftovers.iter().map(|left| left.kib).sum();
        if kib < KIB_MIN {
            continue;
        }
        let paths =
            Vec::from_iter(condition.leftovers.iter().map(|left| quote(&left.path))).join(" ");
        let advice = if is_settled {
            format!(
                ": when no repair runs and you no longer need it, run `rm -r {paths}` on {}",
                site.host()
            )
        } else {
            format!(" ({paths}): keep it until the cluster is repaired")
        };
        let size = text::size(kib as i64 * 1024);
        notes.push(text::printable(&format!(
            "repairs have left {size} of data beside that of {}{advice}",
            site.name
        )));
    }
    notes
}
