//! The line to type into: for the current screen, or for an argument that a command lacks.
//!
//! Invariant: a request reaches the page Plan only with all its arguments.

use operations::request::{Missing, PlanRequest};

use super::model::{Model, Overlay};
use crate::commands::Command;
use crate::commands::dialog::{Prompt, Purpose};
use crate::effects::files::in_home;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::effect::Effect;
use crate::widgets::theme::Tone;

impl Model {
    pub(super) fn prompt_key(&mut self, key: Key, action: Option<Action>) {
        let Some(Overlay::Prompt(prompt)) = &mut self.overlay else { return };
        match action {
            _ if prompt.purpose == Purpose::Filter => self.filter_key(key, action),
            Some(Action::Cancel) => self.overlay = None,
            Some(action @ (Action::Submit | Action::Complete))
                if prompt.purpose != Purpose::Screen =>
            {
                let purpose = prompt.purpose;
                let text = prompt.input.text();
                self.argument_key(purpose, &text, action);
            }
            Some(Action::Submit) => {
                let text = prompt.input.text();
                let mut screens = self.screens.all_mut();
                let screen = screens.swap_remove(self.current);
                match screen.prompt_entered(&self.shared, &mut self.out, &text) {
                    Ok(()) => self.overlay = None,
                    Err(problem) => prompt.problem = Some(problem),
                }
            }

            Some(Action::Complete) => {
                let text = prompt.input.text();
                self.with_screen(|screen, shared, out| {
                    screen.complete(shared, out, "", &text);
                });
            }
            _ => {
                prompt.input.press(key);
                self.prompt_changed();
            }
        }
    }

    pub(super) fn prompt_changed(&mut self) {
        let Some(Overlay::Prompt(prompt)) = &mut self.overlay else { return };
        prompt.problem = None;
        prompt.hint.clear();
        match prompt.purpose {
            Purpose::Filter => return self.filter_changed(),
            Purpose::Argument | Purpose::ReportFile => return,
            Purpose::Screen => {}
        }
        let text = prompt.input.text();
        self.with_screen(|screen, _, _| screen.prompt_changed(&text));
    }

    pub(super) fn request(&mut self, mut requests: Vec<PlanRequest>) {
        let is_running = self.screens.plan.is_running();
        if let Some(missing) =
            requests.iter().find_map(PlanRequest::missing).filter(|_| !is_running)
        {
            self.requests = requests;
            return self.ask_for(missing);
        }
        for file in requests.iter_mut().flat_map(PlanRequest::files_mut) {
            *file = in_home(&file.to_string_lossy());
        }
        if !is_running && requests.iter().any(PlanRequest::is_anew) {
            self.shared.cluster.saved_plans.clear();
        }
        self.screens.plan.request(&self.shared, &mut self.out, requests);
        self.show("Plan");
    }

    fn ask_for(&mut self, missing: Missing) {
        let store = self.shared.session.backup_store.clone().unwrap_or_default();
        let members =
            Vec::from_iter(self.shared.cluster.rows().into_iter().map(|row| row.name)).join("  ");
        let (prompt, hint) = match missing {
            Missing::Member => (Prompt::new(" member: ", ""), members.as_str()),
            Missing::Hosts => (
                Prompt::new(" new hosts: ", ""),
                "etcd must be installed there. Commas separate hosts, and tab completes one.",
            ),
            Missing::Backup => (
                Prompt::replacing(" backup: ", &store.to_string_lossy()),
                "Name a snapshot file, a data directory or a backup store. Tab completes it.",
            ),
            Missing::CaKey => (
                Prompt::new(" key of the CA: ", ""),
                "Name its file, which stays on this machine. Tab completes it.",
            ),
        };
        self.overlay = Some(Overlay::Prompt(Prompt {
            hint: hint.to_owned(),
            purpose: Purpose::Argument,
            ..prompt
        }));
    }

    fn take_argument(&mut self, text: &str) {
        let mut requests = std::mem::take(&mut self.requests);
        if let Some(request) = requests.iter_mut().find(|request| request.missing().is_some()) {
            request.fill(text);
        }
        self.out.run(Command::Request(requests));
    }

    pub(super) fn report(&mut self, file: Option<String>) {
        match file {
            None => {
                self.overlay = Some(Overlay::Prompt(Prompt {
                    purpose: Purpose::ReportFile,
                    ..Prompt::replacing(" report (.md or .html): ", "report.md")
                }))
            }
            Some(file) => {
                self.out.notify(Tone::Text, "querying the members for the report …");
                self.out.send(Effect::Report(file));
            }
        }
    }

    /// Enter or tab in a prompt of the application itself.
    fn argument_key(&mut self, purpose: Purpose, text: &str, action: Action) {
        let missing = self
            .requests
            .iter()
            .find_map(PlanRequest::missing)
            .filter(|_| purpose == Purpose::Argument);
        match (action, missing) {
            (Action::Complete, Some(Missing::Member)) => {}
            (Action::Complete, Some(Missing::Hosts)) => {
                self.out.send(Effect::CompleteHost(text.to_owned()))
            }
            (Action::Complete, _) => self.out.send(Effect::CompleteFile(text.to_owned())),
            _ if text.trim().is_empty() => {}
            _ => {
                self.overlay = None;
                match missing {
                    Some(_) => self.take_argument(text.trim()),
                    None => self.report(Some(text.trim().to_owned())),
                }
            }
        }
    }
}
