//! Clusters that share their id are kept apart in the journal, in backups and in what is remembered.

mod backups;
mod journal;
mod kube;
mod memory;

use std::process::Command;

use proto::etcdserverpb::{CompactionRequest, kv_client::KvClient};

use crate::support::machine::Machine;
use crate::support::node::Node;
use crate::support::ports::{self, Port};
use crate::support::terminal::Terminal;
use crate::support::tools::Engine;

/// Two single members with the same cluster id, member id and advertised URLs, saved as contexts.
struct Twins {
    prod: Node,
    staging: Node,
    machine: Machine,
    variables: Vec<(&'static str, String)>,
    _advertised: [Port; 2],
}

impl Twins {
    fn start() -> Self {
        let (machine, advertised) = (Machine::new(), [ports::reserve(), ports::reserve()]);
        let [client, peer] =
            advertised.each_ref().map(|port| format!("http://127.0.0.1:{}", port.number));
        let flags = [
            format!("--advertise-client-urls={client}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=db-0={peer}"),
        ];
        let [prod, staging] = ["prod", "staging"].map(|name| {
            let mut node = Node::new(Engine::Ours, machine.home.path(), name).with(&flags);
            node.name = "db-0".to_owned();
            node.start(&[]);
            node.wait_healthy();
            node.client().put(&format!("/{name}"), name).unwrap();
            machine.ok(&["context", "add", name, &node.client_url(), "--write"]);
            node
        });
        let id = |node: &Node| node.client().status().unwrap().header.unwrap().cluster_id;
        assert_eq!(id(&prod), id(&staging));
        Self { prod, staging, machine, variables: Vec::new(), _advertised: advertised }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.machine.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.machine.home.path()).envs(self.variables.clone());
        command
    }

    #[track_caller]
    fn says(&self, code: i32, line: &str, text: &str) -> String {
        let output = self.command(line).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(code) && said.contains(text),
            "{line}: {}: {said}",
            output.status
        );
        said
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.says(0, line, "")
    }

    fn terminal(&self, line: &str) -> Terminal {
        let home = self.machine.home.path().to_str().unwrap();
        let mut variables = vec![("ETCD_TUI_HOME", home), ("XDG_CONFIG_HOME", home)];
        variables.extend(self.variables.iter().map(|(name, value)| (*name, value.as_str())));
        Terminal::run(36, 200, &variables, &line.split(' ').collect::<Vec<_>>())
    }

    fn context_file(&self, name: &str) -> std::path::PathBuf {
        self.machine.home.path().join(format!("etcd-tui/contexts/{name}.toml"))
    }

    /// Puts each cluster at the address of the other, as a tunnel can.
    fn swap(&mut self) {
        self.prod.stop();
        self.staging.stop();
        std::mem::swap(&mut self.prod.directory, &mut self.staging.directory);
        for node in [&mut self.prod, &mut self.staging] {
            node.start(&[]);
            node.wait_healthy();
        }
    }
}

fn get(node: &Node, key: &str) -> Option<String> {
    node.client().get(key, false).unwrap()
}

fn compact(node: &Node) {
    let client = node.client();
    let revision = (0..5).map(|_| client.put("/later", "").unwrap()).max().unwrap();
    let request = CompactionRequest { revision, physical: true };
    client.wait(KvClient::new(client.channel()).compact(request)).unwrap();
}
