//! The supervisor as the host of its nodes: it carries out the tasks of a plan.
//!
//! Invariant: each task can be repeated, and the data of a running node is never moved.

use protocol::request::HostTask;
use protocol::{Refusal, Reply};

use super::requests::{AwaitedState, refuse};
use super::{Answered, Supervisor};
use crate::faults::wal_files;
use crate::nodes::{Identity, Order};

impl Supervisor {
    pub(super) async fn host(&mut self, node: String, task: HostTask, answered: Answered) {
        match self.carry_out(&node, &task).await {
            Ok(()) if task == HostTask::Stop => {
                self.wait_for(AwaitedState::Down, vec![node], Vec::new(), answered)
            }
            // The client may have gone.
            result => drop(answered.send(result.map(|()| Reply::Done(Vec::new())))),
        }
    }

    async fn carry_out(&mut self, node: &str, task: &HostTask) -> Result<(), Refusal> {
        if self.spec.node(node).is_none() {
            self.create(node, task)?;
        }
        let order = match (task, self.nodes.is_live(node)) {
            (HostTask::Stop, _) => Order::Stop,
            // A wipe may have come after the plan's last inspection.
            (HostTask::Start, false) if !self.has_data(node) => {
                return Err(refuse(format!("the data of {node} is gone: `replace` it")));
            }
            (HostTask::Start, _) | (HostTask::Join(_) | HostTask::Adopt, true) => Order::Start,
            (HostTask::MoveAside | HostTask::Forget, true) => {
                return Err(refuse(format!("{node} is still running")));
            }
            (HostTask::MoveAside, false) => return self.move_aside(node),
            (HostTask::Forget, false) => return self.forget(node),
            (HostTask::Join(peers), false) => {
                self.renew(node, peers.clone())?;
                Order::Start
            }
            (HostTask::Adopt, false) => {
                // A flipped bit is in the old data, and its record names a file of the new.
                let _ = std::fs::remove_file(self.dirs.bit_flip(node));
                self.renew(node, self.spec.initial_cluster())?;
                Order::Start
            }
        };
        let effects = self.nodes.order(order, &[node.to_owned()], self.now()).map_err(refuse)?;
        self.execute(effects).await;
        Ok(())
    }

    fn has_data(&self, node: &str) -> bool {
        std::fs::read_dir(self.dirs.data(node)).is_ok_and(|mut entries| entries.next().is_some())
    }

    fn create(&mut self, node: &str, task: &HostTask) -> Result<(), Refusal> {
        let spec = self.spec.plan_joining()?;
        if spec.name != node || !matches!(task, HostTask::Join(_)) {
            return Err(refuse(format!("there is no node {node}")));
        }
        self.dirs.create_node(node)?;
        self.nodes.enroll(Identity {
            name: node.to_owned(),
            client_url: spec.client_url(),
            peer_url: spec.peer_url(),
            log_path: self.dirs.log(node).display().to_string(),
            member_id: None,
        });
        self.spec.enroll(spec);
        self.move_aside(node)
    }

    fn move_aside(&mut self, node: &str) -> Result<(), Refusal> {
        self.dirs.trash_data(node)?;
        wal_files::flip_back(&self.dirs.bit_flip(node))?;
        self.renew(node, self.spec.initial_cluster())
    }

    /// From now on the node can only join a cluster, and never found one.
    fn renew(&mut self, node: &str, initial_cluster: String) -> Result<(), Refusal> {
        self.spec.rejoin(node, initial_cluster);
        self.nodes.forget_member_id(node);
        Ok(self.spec.save(&self.dirs.spec())?)
    }

    fn forget(&mut self, node: &str) -> Result<(), Refusal> {
        self.dirs.trash_data(node)?;
        self.nodes.forget(node);
        self.close_proxy(node);
        self.spec.nodes.retain(|spec| spec.name != node);
        self.events.note(Some(node.to_owned()), "left the cluster".to_owned());
        self.save_state();
        Ok(self.spec.save(&self.dirs.spec())?)
    }
}
