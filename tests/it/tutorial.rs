//! Runs the commands of `docs/tutorial.md`. A comment `# shows: TEXT` says what the output must have.

use std::process::{Child, Stdio};

use crate::support::eventually;
use crate::support::machine::Machine;

struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_commands_of_the_tutorial_rescue_its_cluster() {
    let (machine, directory) = (Machine::new(), tempfile::tempdir().unwrap());
    let (mut variables, mut background, mut shown) = (Vec::new(), Vec::new(), 0);
    for line in
        include_str!("../../docs/tutorial.md").lines().filter_map(|line| line.strip_prefix("    "))
    {
        let (line, expected) = line.split_once("# shows: ").unwrap_or((line, ""));
        let command = |words: &[&str]| {
            let mut command = machine.command(words);
            command.envs(variables.clone()).current_dir(&directory);
            command
        };
        let run = |words: &[&str]| {
            let output = command(words).output().unwrap();
            let has_text = String::from_utf8_lossy(&output.stdout).contains(expected);
            // The exit code of `check` is the health of the cluster.
            if has_text && (output.status.success() || words[0] == "check") {
                Ok(())
            } else {
                Err(format!("{line}: {output:?}"))
            }
        };
        match &Vec::from_iter(line.split_whitespace())[..] {
            ["export", variable] => variables.push(variable.split_once('=').unwrap()),
            ["unset", _] => variables.clear(),
            ["kill", "$!"] => background.clear(),
            ["etcd-tui", words @ .., ">", _, "2>&1", "&"] => {
                background.push(Background(
                    command(words).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(),
                ));
            }
            // These only read, and a reader is slower than this test.
            ["etcd-tui", words @ ..] if ["check", "snapshot"].contains(&words[0]) => {
                eventually(line, || run(words))
            }
            // The reader answers its prompt.
            ["etcd-tui", words @ ..] if words[0] == "recover" => {
                run(&[words, &["--force"]].concat()).unwrap()
            }
            ["etcd-tui", words @ ..] => run(words).unwrap(),
            _ => panic!("this test cannot run `{line}`"),
        }
        shown += usize::from(!expected.is_empty());
    }
    assert!(shown > 5, "only {shown} outputs were checked");
}
