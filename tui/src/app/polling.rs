//! Does what an update of the cluster asks for.
//!
//! Invariant: after a restore, or when another cluster answers, no screen shows anything of the old one.

use super::model::Model;
use crate::messages::effect::Effect;
use crate::screens::Screens;
use crate::widgets::theme::Tone;
use operations::cluster::Polling;

impl Model {
    pub(super) fn follow(&mut self, polling: Vec<Polling>) {
        for order in polling {
            match order {
                Polling::Endpoints(urls) => self.out.send(Effect::Poll(urls)),
                Polling::Now => self.out.send(Effect::PollNow),
                Polling::Anew { why, is_other } => self.begin_anew(why, is_other),
            }
        }
    }

    /// Takes the progress of a plan into the model when it is sent to the disk.
    pub(super) fn keep_plans(&mut self, effects: &[Effect]) {
        for effect in effects {
            if let Effect::SavePlan(plan) = effect {
                self.shared.cluster.keep_plan((**plan).clone());
            }
        }
    }

    /// The permission to change a remote cluster does not hold for another one, unless a plan of
    /// this session is making that.
    fn begin_anew(&mut self, mut why: String, is_other: bool) {
        if self.shared.cluster.is_recovering() {
            why = "the new cluster responds".to_owned();
        }
        let is_other = is_other && !self.shared.cluster.is_recovering();
        let session = &mut self.shared.session;
        if is_other && !session.local && !std::mem::replace(&mut session.read_only, true) {
            why += "; this session is read-only now";
        }
        self.out.send(Effect::ForgetCluster);
        let polling = self.shared.cluster.begin_anew(&why);
        self.follow(polling);
        let is_planned = self.shared.cluster.is_recovering();
        if !is_planned && self.screens.plan.is_running() {
            let id = self.out.next_id();
            self.out.send(Effect::Maintain(id, operations::maintenance::Maintenance::Unlock));
        }
        self.reset_screens(is_planned);
        self.screens.plan.lose_request(&self.shared, &mut self.out);
        self.overlay = None;
        self.edits.clear();
        self.out.notify(Tone::Warn, why);
    }

    /// Makes the screens forget the cluster.
    pub(super) fn reset_screens(&mut self, keeps_plan: bool) {
        let offers = std::mem::take(&mut self.screens.cluster.offers);
        let backups = std::mem::take(&mut self.screens.backups);
        let Screens { logs, links, clients, drills, learn, home, connection, file, plan, .. } =
            std::mem::take(&mut self.screens);
        let plan = if keeps_plan { plan } else { Default::default() };
        self.screens = Screens {
            backups: backups.with_same_time(),
            logs,
            links,
            clients,
            drills,
            learn,
            home,
            connection,
            file,
            plan,
            ..Screens::default()
        };
        self.screens.cluster.offers = offers.anew();
        self.shared.identity = None;
        self.assess_again();
        let screen = self.screen();
        let stays = screen.title() == "Checks"
            || keeps_plan && screen.title() == "Plan"
            || !screen.needs_cluster();
        let is_page = screen.number().is_none();
        self.opened_from.truncate(1);
        if is_page && !stays {
            self.current = self.opened_from.pop().unwrap_or_default();
        }
        // The screen below a page is shown again without being opened.
        for index in self.opened_from.iter().chain([&self.current]) {
            self.screens.all_mut().swap_remove(*index).opened(&self.shared, &mut self.out);
        }
    }
}
