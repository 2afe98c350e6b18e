//! The reducer: takes a message into the model and returns the effects to execute.
//!
//! It never waits and reads no clock. A message goes to the shared state or to the screen that it
//! is for; then the commands that screens and dialogs have put into the outbox are executed. A
//! read-only session drops every effect that writes, wherever it comes from.

use super::help::Help;
use super::model::{Model, Overlay, Toast};
use super::palette::Palette;
use crate::cluster::shared::Shared;
use crate::commands::dialog::Confirm;
use crate::commands::{Command, Outbox, next_step};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::access::Identity;
use crate::messages::effect::{Effect, Outcome, Remembrance};
use crate::messages::msg::Msg;
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::screens::Screen;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use operations::cluster::{PollResult, Polling};
use operations::edits::EditUpdate;
use operations::edits::{Comparison, EditRequest};
use operations::level::Level;
use operations::plans::PlanKind;
use operations::time::Now;
use protocol::DrillOutcome;
use protocol::drill::Verdict;
use std::path::PathBuf;

/// How long a message is shown.
const TOAST_MS: u64 = 6_000;

impl Model {
    /// Begins the session.
    pub fn start(&mut self, now: Now) -> Vec<Effect> {
        self.shared.now = now;
        self.shared.cluster.given.clone_from(&self.shared.session.endpoints);
        let polling = self.shared.cluster.sync_endpoints();
        self.follow(polling);
        if self.shared.session.course {
            self.out.send(Effect::StartLiveRequests);
        }
        self.with_screen(|screen, shared, out| screen.opened(shared, out));
        self.finish()
    }

    /// Takes a message.
    pub fn update(&mut self, msg: Msg, now: Now) -> Vec<Effect> {
        self.shared.now = now;
        if self.toast.as_ref().is_some_and(|toast| toast.until.mono_ms <= now.mono_ms) {
            self.toast = None;
        }
        self.route(msg);
        self.finish()
    }

    /// Shows a message for a few seconds.
    pub fn notify(&mut self, tone: Tone, text: impl Into<String>) {
        let until = self.shared.now.plus_ms(TOAST_MS);
        self.toast = Some(Toast { tone, text: text.into(), until });
    }

    pub(super) fn route(&mut self, msg: Msg) {
        let too_small = layout::is_too_small(self.shared.size);
        self.screens.compare.is_outdated |= matches!(msg, Msg::Edit(_, EditUpdate::Ended(_)));
        match msg {
            // Without a visible screen the session can only be left.
            Msg::Key(key) if too_small => {
                if self.shared.keymap.action(Mode::Global, key) == Some(Action::Interrupt) {
                    self.interrupt();
                }
            }
            Msg::Paste(_) if too_small => {}
            Msg::Key(key) => self.on_key(key),
            Msg::Paste(text) => self.on_paste(&text),
            Msg::Click(hit) => self.on_click(hit),
            Msg::Wheel(hit, lines) => self.on_wheel(hit, lines),
            Msg::Resize(width, height) => self.shared.size = (width, height),
            Msg::Tick => {}
            Msg::Drawn => {
                if let Some(Overlay::Confirm(confirm)) = &mut self.overlay {
                    confirm.drawn(self.shared.now);
                }
            }
            Msg::Poll(result) => self.on_poll(result),
            Msg::Reply(id, outcome) if self.assessing.asked == Some(id) => {
                self.on_inventory(outcome)
            }
            Msg::Reconnected(outcome) => self.on_reconnected(outcome),
            Msg::Note(text) => self.shared.cluster.note(self.shared.now, Level::Text, text),
            Msg::Reported(Ok(file)) => self.notify(Tone::Good, format!("wrote {file}")),
            Msg::Reported(Err(why)) => self.notify(Tone::Bad, why),
            Msg::Supervisor(update) => self.on_supervisor(update),
            Msg::PlanNotSaved(cause) => self.screens.plan.not_saved(&cause),
            Msg::SavedPlans(plans) => self.shared.cluster.saved_plans = plans,
            Msg::SupervisorGone => {
                let text = self.shared.supervisor_gone_text();
                let polling = self.shared.cluster.on_supervisor_gone(self.shared.now, text);
                self.follow(polling);
            }
            Msg::LeaderMoved { name, outcome } => {
                match outcome {
                    Ok(()) => self.notify(Tone::Good, format!("moved leadership to {name}")),
                    Err(failure) => {
                        let text = format!("leadership was not moved to {name}: {}", failure.text);
                        self.notify(Tone::Bad, text);
                    }
                }
                self.out.send(Effect::PollNow);
            }
            Msg::Files { typed, path, names } if self.overlay.is_some() => {
                self.complete_path(&typed, &path, &names)
            }
            Msg::Identity(identity) => self.on_identity(identity),
            Msg::Reply(id, outcome) if self.edits.contains_key(&id) => self.on_edited(id, outcome),
            Msg::Terminate => self.out.send(Effect::Quit(Outcome::Detached)),
            msg => {
                // For one of the screens, whether it is shown or not.
                let mut rest = Some(msg);
                for screen in self.screens.all_mut() {
                    let Some(msg) = rest.take() else { break };
                    rest = screen.receive(&self.shared, &mut self.out, msg);
                }
            }
        }
    }

    fn on_poll(&mut self, result: PollResult) {
        let round_ended = result == PollResult::RoundEnded;
        let members_before = self.shared.cluster.members.clone();
        let polling = self.shared.cluster.on_poll(self.shared.now, result);
        let cluster = &self.shared.cluster;
        // What watches the hosts does not know the addresses of a new cluster.
        if cluster.is_recovering()
            && self.shared.session.has_hosts
            && cluster.members != members_before
        {
            self.out.send(Effect::ExpectMembers(cluster.members.clone()));
        }
        self.follow(polling);
        if round_ended {
            for screen in self.screens.all_mut() {
                screen.polled(&self.shared, &mut self.out);
            }
            self.tick_list();
            self.follow_survey();
            self.assess_if_due();
        }
    }

    /// The first answer changes nothing: the requests were those of this user already.
    fn on_identity(&mut self, identity: Identity) {
        let before = self.shared.identity.replace(identity);
        if before.is_some_and(|before| Some(&before) != self.shared.identity.as_ref()) {
            for screen in self.screens.all_mut() {
                screen.user_changed(&self.shared, &mut self.out);
            }
        }
    }

    fn on_supervisor(&mut self, update: SupervisorUpdate) {
        let polling = match update {
            SupervisorUpdate::View(view) => self.shared.cluster.on_view(self.shared.now, *view),
            SupervisorUpdate::Event(event) => self.shared.cluster.on_event(self.shared.now, event),
            SupervisorUpdate::Sites(sites) => {
                self.shared.cluster.sites = sites;
                Vec::new()
            }
            SupervisorUpdate::Measurements(earlier) => {
                self.shared.cluster.begin_charts(&earlier, self.shared.now);
                Vec::new()
            }
            SupervisorUpdate::Drills(cards) => {
                self.shared.drills.catalogue = cards;
                Vec::new()
            }
            SupervisorUpdate::Drill(progress) => {
                self.shared.drills.on_progress(*progress);
                Vec::new()
            }
            SupervisorUpdate::Load(progress) => return self.shared.on_load(progress),
            SupervisorUpdate::LoadResult(level, text) => {
                return self.shared.on_load_result(level, text);
            }
            SupervisorUpdate::Clients(report) => {
                return self.screens.clients.take(&self.shared, report);
            }
            SupervisorUpdate::DrillEnded(report) => {
                self.on_drill_ended(*report);
                vec![Polling::Now]
            }
            SupervisorUpdate::CommandFailed(text) => {
                self.shared.drills.on_refusal();
                for screen in self.screens.all_mut() {
                    screen.command_failed();
                }
                self.shared.cluster.note(self.shared.now, Level::Bad, text.clone());
                self.notify(Tone::Bad, text);
                Vec::new()
            }
        };
        self.follow(polling);
    }

    fn on_drill_ended(&mut self, report: DrillOutcome) {
        let level = match report.verdict {
            Verdict::Pass => Level::Good,
            Verdict::Skipped | Verdict::Unknown | Verdict::Aborted => Level::Warn,
            Verdict::Fail | Verdict::Unsafe => Level::Bad,
        };
        let text = format!("drill {}: {}, {}", report.id, report.verdict.as_str(), report.why);
        if self.shared.drills.on_report(report) {
            self.shared.cluster.note(self.shared.now, level, text.clone());
            if self.screen().title() != "Drills" {
                self.notify(level.into(), text);
            }
        }
    }

    /// Executes the commands in the outbox and everything that follows from them, and takes its
    /// effects.
    fn finish(&mut self) -> Vec<Effect> {
        self.execute_commands();
        for (index, screen) in self.screens.all_mut().into_iter().enumerate() {
            screen.updated(&self.shared, &mut self.out, index == self.current);
        }
        self.execute_commands();
        if self.shared.plan.is_some() {
            self.update_question_to_leave();
        }
        self.shared.plan = self.screens.plan.progress(&self.shared);
        if let Some((tone, text)) = self.out.notice.take() {
            self.notify(tone, text);
        }
        let effects = std::mem::take(&mut self.out.effects);
        let effects = self.without_unconfirmed(effects);
        self.keep_plans(&effects);
        self.without_writes(effects)
    }

    fn show_history(&mut self, key: Vec<u8>) {
        self.screens.history.show(&self.shared, &mut self.out, key);
        self.show("History");
    }

    fn open_plan(&mut self, kind: PlanKind) {
        self.screens.plan.open(&self.shared, &mut self.out, kind);
        self.show("Plan");
    }

    fn offer_drill(&mut self, id: String) {
        self.show_drill(&id);
        self.screens.drills.offer(&self.shared, &mut self.out);
    }

    fn execute_commands(&mut self) {
        while !self.out.commands.is_empty() {
            for command in std::mem::take(&mut self.out.commands) {
                if self.lacks_write_access(&command) {
                    self.ask_to_write(command);
                } else {
                    self.execute(command);
                }
            }
        }
    }

    fn execute(&mut self, command: Command) {
        let (shared, out) = (&mut self.shared, &mut self.out);
        match command {
            Command::Nothing => {}
            Command::Request(requests) => self.request(requests),
            Command::Menu(menu) => self.overlay = Some(Overlay::Menu(menu)),
            Command::Assess => self.assess_again(),
            Command::Reconnect(remembrance) => self.reconnect(remembrance),
            Command::UseStore(place) => shared.session.backup_store = Some(place),
            Command::Report(file) => self.report(file),
            Command::ShowKeys(prefix) => {
                self.show_keys(|keys, shared, out| keys.show_prefix(shared, out, prefix))
            }
            Command::FindKeys(text) => {
                self.show_keys(|keys, shared, out| keys.find(shared, out, &text))
            }
            Command::CreateKey(key) => {
                self.show_keys(|keys, shared, out| keys.create(shared, out, &key))
            }
            Command::ShowChanges(prefix) => self.show_changes(prefix),
            Command::ShowDeleted { prefix, since } => self.show_deleted(prefix, since),
            Command::Operate(operation) => operation.start(shared, out),
            Command::Perform(operation) => operation.perform(shared, out),
            Command::Ask(confirm) => self.ask(confirm),
            Command::ConfirmEdit(id, edit) => self.confirmed = Some(Effect::Edit(id, edit)),
            Command::PerformWithOutage(operation, absent) => {
                operation.perform_with_outage(shared, out, absent)
            }
            Command::ConfirmStep(prompt) => self.screens.plan.confirm(shared, out, &prompt),
            Command::Prompt(prompt) => self.overlay = Some(Overlay::Prompt(prompt)),
            Command::Act(action) => self.act(action),
            Command::Show(title) => self.show(title),
            Command::Return => self.close_page(),
            Command::ActOn(title, action) => {
                self.show(title);
                self.out.run(Command::Act(action));
            }
            Command::RevokeLeases(leases) => self.screens.leases.revoke(out, leases),
            Command::ShowAccess(question) => self.show_access(&question),
            Command::Access(request) => self.screens.access.request(out, request),
            Command::Edit(edit) => self.edit(edit),
            Command::ShowHistory(key) => self.show_history(key),
            Command::ShowPast { revision, key } => self.show_past(revision, &key),
            Command::ShowSpace(prefix) => self.show_space(prefix),
            Command::Compare(comparison) => self.compare(comparison),
            Command::EditBytes { outside } => self.screens.keys.edit_bytes(out, outside),
            Command::ReplaceFile => self.screens.keys.replace_file(out),
            Command::ExplainMember(name) => self.explain_member(name),
            Command::ShowLogs(node) => self.show_logs(node),
            Command::OpenPlan(kind) => self.open_plan(kind),
            Command::ShowDrill(id) => self.show_drill(&id),
            Command::OfferDrill(id) => self.offer_drill(id),
            Command::Quit(outcome) => out.send(Effect::Quit(outcome)),
            Command::UseTheme(name) => out.send(Effect::UseTheme(name)),
            Command::Clusters(command) => self.manage_clusters(command),
            Command::Complete { typed, path, names } => self.complete_path(&typed, &path, &names),
            Command::AskPurge => self.ask_to_purge(),
            Command::AskToWrite => self.ask_to_write(Command::Nothing),
            Command::ReadOnly => self.set_read_only(true),
            Command::AllowWrites(then) => self.allow_writes(*then),
            Command::OpenFile(file) => self.open_file(file),
        }
    }

    fn open_file(&mut self, file: PathBuf) {
        self.screens.file.open(&self.shared, &mut self.out, file);
        self.show("File");
    }

    fn compare(&mut self, comparison: Comparison) {
        self.screens.compare.begin(&mut self.out, comparison);
        self.show("Compare");
    }

    fn show_past(&mut self, revision: i64, key: &[u8]) {
        self.screens.keys.show_past(&self.shared, &mut self.out, revision);
        self.screens.keys.tree.want(key);
        self.show("Keys");
    }

    /// Shows the screen with this title, if the session has it.
    pub(super) fn show(&mut self, title: &str) {
        let Some(index) = self.index_of(title) else { return };
        let screen = self.screens.all()[index];
        if self.leads_to_course(screen) {
            return self.offer_course();
        }
        if let Some(reason) = self.absence(screen) {
            return self.out.notify(Tone::Warn, reason);
        }
        if screen.number().is_some() {
            self.opened_from.clear();
        } else if index != self.current {
            self.opened_from.push(self.current);
        }
        self.current = index;
        self.with_screen(|screen, shared, out| screen.opened(shared, out));
    }

    fn show_number(&mut self, number: u8) {
        // Two screens that no session has together may share a number.
        let title = self
            .present()
            .chain(self.numbered())
            .find(|(own, _)| *own == number)
            .map(|(_, screen)| screen.title());
        if let Some(title) = title {
            self.show(title);
        }
    }

    /// Leaves a page for the screen that it was opened from. That screen continues as it was.
    fn close_page(&mut self) {
        if let Some(index) = self.opened_from.pop() {
            self.current = index;
        }
    }

    pub(super) fn with_screen(&mut self, work: impl FnOnce(&mut dyn Screen, &Shared, &mut Outbox)) {
        let mut screens = self.screens.all_mut();
        work(screens.swap_remove(self.current), &self.shared, &mut self.out);
    }

    fn on_key(&mut self, key: Key) {
        let action = self.shared.keymap.action(self.mode(), key);
        // Wherever the user is.
        if action.or(self.shared.keymap.action(Mode::Global, key)) == Some(Action::Suspend) {
            return self.suspend();
        }
        self.on_action(key, action);
    }

    /// A key with its action, if it has one: for the dialog, the screen's editor, or the screen.
    fn on_action(&mut self, key: Key, action: Option<Action>) {
        match &self.overlay {
            Some(Overlay::Help(_)) => self.help_key(key, action),
            Some(Overlay::Palette(_)) => self.palette_key(key, action),
            Some(Overlay::Confirm(_)) => self.confirm_key(key, action),
            Some(Overlay::Prompt(_)) => self.prompt_key(key, action),
            Some(Overlay::Menu(_)) => self.menu_key(key, action),
            None if self.screen().editing().is_some() => {
                self.with_screen(|screen, shared, out| screen.edit(shared, out, key, action));
            }
            None => {
                if let Some(action) = action {
                    self.out.run(Command::Act(action));
                }
            }
        }
    }

    /// Carries out an action that is the same everywhere, or leaves it to the screen.
    fn act(&mut self, action: Action) {
        match action {
            Action::Quit => self.ask_to_quit(),
            Action::Interrupt => self.interrupt(),
            Action::Suspend => self.suspend(),
            Action::Help => self.overlay = Some(Overlay::Help(Help::default())),
            Action::Palette => self.overlay = Some(Overlay::Palette(Palette::default())),
            Action::Mouse => self.toggle_mouse(),
            Action::Secrets => self.toggle_secrets(),
            Action::StopDrill => self.stop_drill(),
            Action::ShowPlan => self.show("Plan"),
            Action::NextStep => next_step::take(&self.shared, &mut self.out),
            Action::Check => self.show("Checks"),
            Action::CheckAgain => self.reconnect(Remembrance::Keep),
            Action::Screen(number) => self.show_number(number),
            Action::Home if self.offers(action) => self.show("Home"),
            Action::Undo if self.offers(action) => self.edit(EditRequest::undo_last()),
            _ => self.act_on_screen(action),
        }
    }

    /// Leaves the mouse to the terminal, or takes it again.
    fn toggle_mouse(&mut self) {
        self.mouse_released ^= true;
        self.out.send(Effect::CaptureMouse(!self.mouse_released));
        if self.mouse_released {
            let text = "mouse capture is off, so you can select text; % turns it on";
            self.out.notify(Tone::Text, text);
        }
    }

    fn stop_drill(&mut self) {
        let drills = &mut self.shared.drills;
        match (&drills.running, drills.stopping) {
            (None, _) => self.out.notify(Tone::Text, "no drill is running"),
            (Some(id), true) => {
                self.out.notify(Tone::Text, format!("{id} is already being rolled back"));
            }
            (Some(id), false) => {
                self.out.notify(Tone::Warn, format!("stopping {id} and rolling back …"));
                self.out.send(Effect::Supervisor(SupervisorCommand::StopDrill));
                drills.stopping = true;
            }
        }
    }

    fn on_paste(&mut self, text: &str) {
        match &mut self.overlay {
            Some(Overlay::Help(help)) if help.typing => help.filter.paste(text),
            Some(Overlay::Help(_) | Overlay::Menu(_)) => {}
            Some(Overlay::Palette(palette)) => palette.paste(text),
            Some(Overlay::Prompt(prompt)) => {
                prompt.input.paste(text);
                self.prompt_changed();
            }
            Some(Overlay::Confirm(Confirm { typed: Some(typed), .. })) => typed.input.paste(text),
            // It is no answer, but it counts as input.
            Some(Overlay::Confirm(confirm)) => {
                confirm.accepts_answer(self.shared.now);
            }
            None => self.with_screen(|screen, _, _| screen.paste(text)),
        }
    }

    fn on_click(&mut self, hit: Hit) {
        match hit {
            Hit::Hint(action) => self.on_action(Key::char('\0'), Some(action)),
            Hit::Button(index) => self.click_button(index),
            Hit::Entry(index) if matches!(self.overlay, Some(Overlay::Menu(_))) => {
                self.choose_in_menu(index)
            }
            Hit::Entry(index) => self.choose_entry(index),
            _ if self.overlay.is_some() || self.screen().editing().is_some() => {}
            Hit::Tab(number) => self.show_number(number),
            _ => self.click_on_screen(hit),
        }
    }

    fn on_wheel(&mut self, hit: Hit, lines: i32) {
        match &self.overlay {
            Some(Overlay::Help(_)) => self.scroll_help(i64::from(lines)),
            Some(Overlay::Palette(_)) => self.step_palette(i64::from(lines.signum())),
            Some(_) => {}
            None if self.screen().editing().is_some() => {}
            None => self.wheel_on_screen(hit, lines),
        }
    }
}
