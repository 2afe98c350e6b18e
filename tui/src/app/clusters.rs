//! Commands about other clusters than the one that is open.

use super::model::Model;
use crate::commands::ClusterCommand;
use crate::commands::visit::ask_to_visit;
use crate::messages::clusters::Place;
use crate::messages::effect::Outcome;
use crate::widgets::theme::Tone;

impl Model {
    pub(super) fn manage_clusters(&mut self, command: ClusterCommand) {
        let (screens, out) = (&mut self.screens, &mut self.out);
        match command {
            ClusterCommand::Visit(place) => self.visit(Outcome::Visit(place)),
            ClusterCommand::ShowFile(file) => self.visit(Outcome::OpenFile(file)),
            ClusterCommand::ShowTime { at, next } => self.visit(Outcome::ShowTime { at, next }),
            ClusterCommand::Edit(name) => {
                screens.connection.begin(out, name);
                self.show("Connection");
            }
            ClusterCommand::Reroute(name) => {
                screens.connection.reroute(out, name);
                self.show("Connection");
            }
            ClusterCommand::Test(name) => {
                screens.connection.begin(out, Some(name.clone()));
                screens.connection.test(out, name);
                self.show("Connection");
            }
            ClusterCommand::Remove(name) => screens.home.remove(out, name),
        }
    }

    /// A tab key alone must not take the user to another cluster.
    pub(super) fn offer_course(&mut self) {
        let purpose =
            format!("The course starts a cluster of its own, called {}.", crate::course::CLUSTER);
        self.out.run(ask_to_visit(&self.shared, Place::Learn, "Open the course", purpose));
    }

    /// Leaves this session for another cluster or a file.
    fn visit(&mut self, outcome: Outcome) {
        match &self.shared.drills.running {
            // This process carries out its steps.
            Some(drill) => {
                let text = format!("{drill} is running: wait for it to finish, or stop it (!)");
                self.out.notify(Tone::Warn, text);
            }
            None => self.leave_for(outcome),
        }
    }
}
