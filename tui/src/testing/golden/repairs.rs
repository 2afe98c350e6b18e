//! Golden screens of an operator's way from a connection to a repair.

use super::check;
use crate::screens::{backups, checks, connection, keys, plan};

#[test]
fn advice_and_menus() {
    let mut scene = checks::tests::advised(
        "the host of n1 does not respond",
        "bring that host back, or install etcd on a new one",
    );
    check("cluster-advice", &mut scene);
    check("member-menu", scene.press(&["enter"]));
    check("checks", scene.press(&["esc", "i"]));
}

#[test]
fn connection_backups_and_plan() {
    check("connection-ssh", &mut connection::tests::by_ssh());
    check("backups", &mut backups::tests::stored());
    check("plan-quit", plan::tests::running().press(&["q"]));
}

#[test]
fn long_keys() {
    check("keys-long", &mut keys::name_tests::pods());
    check("keys-value-alone", keys::name_tests::pods().press(&["enter"]));
}
