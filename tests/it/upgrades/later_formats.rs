//! Files of a later release are refused with a sentence, and left as they are.

use std::fs;
use std::path::Path;

use crate::support::cluster::Cluster;
use crate::support::machine::Machine;
use crate::support::terminal::Terminal;
use crate::support::tools::Engine;

/// Writes the file, and asserts that each command refuses it and does not change it.
fn assert_refused(machine: &Machine, file: &Path, text: &str, commands: &[&str]) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
    for line in commands {
        let (status, said) = machine.run(&line.split(' ').collect::<Vec<_>>());
        assert_ne!(status, 0, "{line}: {said}");
        assert!(said.contains("has format 9") && said.contains("later release"), "{line}: {said}");
        assert!(said.lines().count() == 1 && !said.contains("damaged"), "{line}: {said}");
        assert_eq!(fs::read_to_string(file).unwrap(), text, "{line}");
    }
}

#[test]
fn a_later_plan_is_refused() {
    let machine = Machine::new();
    let plan = machine.directory("c").join("cluster.toml");
    let commands = ["up c -d", "ps c", "env c", "logs c", "down c --purge"];
    assert_refused(&machine, &plan, "format = 9\nnodes = 'otherwise'\n", &commands);
    assert!(machine.ok(&["ls"]).contains("later-release"));
}

#[test]
fn a_later_context_is_refused() {
    let machine = Machine::new();
    let file = machine.home.path().join("etcd-tui/contexts/c.toml");
    let commands = ["connect c", "context test c", "context add c a.invalid:1", "context remove c"];
    assert_refused(&machine, &file, "format = 9\nendpoints = 7\nroute = 'ssh'\n", &commands);
    assert!(machine.run(&["context", "list"]).1.contains("has format 9"));
}

#[test]
fn a_later_report_is_refused() {
    let machine = Machine::new();
    let file = machine.home.path().join("report.json");
    let compare = format!("drill compare {0} {0}", file.display());
    assert_refused(&machine, &file, r#"{"schema_version":9}"#, &[&compare]);
}

#[test]
fn a_later_journal_is_refused() {
    let (machine, cluster) = (Machine::new(), Cluster::start(Engine::Ours, 1, &[]));
    let journal = machine.home.path().join("journal");
    fs::create_dir(&journal).unwrap();
    fs::write(journal.join("format"), "9\n").unwrap();
    let home = machine.home.path().to_str().unwrap();
    let variables = [("ETCD_TUI_HOME", home), ("XDG_CONFIG_HOME", home)];
    let arguments = ["connect", "--write", "--endpoints", &cluster.endpoints()[0]];
    let mut terminal = Terminal::run(36, 300, &variables, &arguments);
    terminal.shows("1 of 1 voters");
    terminal.press(":journal\r");
    terminal.shows("has format 9");
    assert_eq!(fs::read_dir(&journal).unwrap().count(), 1);
}
