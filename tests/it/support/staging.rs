//! Plain processes on this machine, which the program controls as a remote cluster.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use super::cluster::Cluster;
use super::machine::{self, Machine};
use super::tools::Engine;

/// A cluster that is saved as the context `staging`.
pub struct Staging {
    pub machine: Machine,
    pub cluster: Cluster,
}

impl Staging {
    pub fn start(machine: Machine, engine: Engine, variables: &[(&str, &str)]) -> Self {
        Self::of(machine, engine, 3, variables)
    }

    pub fn of(machine: Machine, engine: Engine, count: usize, variables: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::prepare(engine, count, &[]);
        cluster.environment =
            variables.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        (0..count).for_each(|index| cluster.spawn(index));
        cluster.nodes.iter_mut().for_each(|node| node.wait_healthy());
        machine.ok(&[
            "context",
            "add",
            "staging",
            &cluster.endpoints().join(","),
            "--control=commands",
            "--write",
        ]);
        Self { machine, cluster }
    }

    pub fn run(&self, words: &str) -> (i32, String) {
        let words: Vec<&str> = words.split(' ').chain(["--context=staging"]).collect();
        self.machine.run(&words)
    }

    pub fn says(&self, status: i32, words: &str, text: &str) -> String {
        let (actual, said) = self.run(words);
        assert!(actual == status && said.contains(text), "{words}: {actual}: {said}");
        said
    }

    /// Runs a command, and kills it after a line for which `is_last` holds. Returns whether there was one;
    /// otherwise the command has succeeded.
    pub fn crash(&self, words: &str, mut is_last: impl FnMut(&str) -> bool) -> bool {
        let words: Vec<&str> = words.split(' ').chain(["--context=staging"]).collect();
        let mut plan = self
            .machine
            .command(&words)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let (mut lines, mut said) = (
            BufReader::new(plan.stdout.take().unwrap()).lines().map(Result::unwrap),
            String::new(),
        );
        let is_killed = lines.any(|line| {
            said += &format!("{line}\n");
            is_last(&line)
        });
        if is_killed {
            plan.kill().unwrap();
        }
        assert!(plan.wait().unwrap().success() || is_killed, "{words:?}: {said}");
        is_killed
    }

    /// n1 and n2 end, and lose their data.
    pub fn lose_two(&mut self) {
        self.says(0, "kill n1,n2 --write --force", "n2 is killed");
        for node in &mut self.cluster.nodes[..2] {
            node.kill();
            std::fs::remove_dir_all(&node.directory).unwrap();
        }
    }

    pub fn column(&self, field: &str) -> Vec<String> {
        column(&self.machine.ok(&["ps", "staging", "--json"]), field)
    }
}

impl Drop for Staging {
    /// Those that the program has started are no children of the test.
    fn drop(&mut self) {
        for node in &self.cluster.nodes {
            let directory = node.directory.to_string_lossy().into_owned();
            for entry in std::fs::read_dir("/proc").unwrap().flatten() {
                let command = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
                if let (true, Ok(pid)) = (
                    String::from_utf8_lossy(&command).contains(&directory),
                    entry.file_name().to_string_lossy().parse(),
                ) {
                    machine::kill(pid);
                }
            }
        }
    }
}

/// The values of a field of all nodes in the document of `ps --json`.
pub fn column(ps: &str, field: &str) -> Vec<String> {
    let ps: serde_json::Value = serde_json::from_str(ps).unwrap();
    let text = |it: &serde_json::Value| {
        it[field].as_str().map_or_else(|| it[field].to_string(), str::to_owned)
    };
    ps["nodes"].as_array().unwrap().iter().map(text).collect()
}
