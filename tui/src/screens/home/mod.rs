//! Home: all clusters that the program can open, with their health.
//!
//! It is the only screen of a session without a cluster, and a page in all others.

mod row;
#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::dialog::{Confirm, Question, Subject};
use crate::commands::{ClusterCommand, Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::clusters::{ClusterList, ContextHealth, Place};
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Table, Tabular};
use crate::widgets::theme::Tone;
use operations::cluster::quorum::Severity;
use operations::time::Now;
use ratatui::layout::Rect;
use row::ClusterRow;
use std::collections::HashMap;

/// How often the clusters are listed while the screen is shown.
const LIST_EVERY_MS: u64 = 2_000;
const NEW_CLUSTER: &str = "default";
const NODES: usize = 3;
/// More nodes than this cannot be created.
const NODES_MOST: usize = 9;

#[derive(Debug, Default)]
pub struct HomeScreen {
    table: Table<ClusterRow>,
    list: ClusterList,
    /// By the names of the contexts.
    health: HashMap<String, ContextHealth>,
    listing: Option<RequestId>,
    listed: Option<Now>,
    /// The contexts whose health is followed.
    followed: Vec<String>,
    removing: Option<RequestId>,
    /// Whether the cursor was put on the cluster of this session.
    is_placed: bool,
    /// The context for whose new hosts the prompt asks.
    restoring: Option<String>,
}

impl HomeScreen {
    fn request_list(&mut self, out: &mut Outbox) {
        let id = out.next_id();
        self.listing = Some(id);
        out.send(Effect::ListClusters(id));
    }

    fn arrange(&mut self, now: Now) {
        let contexts = self.list.contexts.iter();
        let remote = contexts.map(|it| ClusterRow::remote(it, self.health.get(&it.name)));
        let rows = self.list.local.iter().map(ClusterRow::local).chain(remote);
        self.table.set(rows.collect(), now);
    }

    /// Puts the cursor on the cluster of this session when the list is read for the first time.
    fn select_open(&mut self, shared: &Shared) {
        if std::mem::replace(&mut self.is_placed, true) {
            return;
        }
        let title = shared.session.title.clone();
        let place = if shared.session.local { Place::Local(title) } else { Place::Context(title) };
        self.table.select(&place, shared.now);
    }

    /// The saved cluster under the cursor.
    fn context(&self, out: &mut Outbox) -> Option<String> {
        match self.table.current().map(|row| &row.place) {
            Some(Place::Context(name)) => Some(name.clone()),
            Some(Place::Local(name)) => {
                let purge = advice::purge(name);
                out.notify(Tone::Text, format!("{name} is on this machine: {purge} deletes it"));
                None
            }
            _ => None,
        }
    }

    fn ask_for_name(&self, out: &mut Outbox) {
        let is_free = |name: &&String| self.list.local.iter().all(|known| known.name != **name);
        let numbered = (2..100).map(|number| format!("lab{number}"));
        let names: Vec<String> =
            [NEW_CLUSTER, "lab"].map(str::to_owned).into_iter().chain(numbered).collect();
        let name = names.iter().find(is_free).map_or("", String::as_str);
        out.prompt(" name and number of nodes: ", &format!("{name} {NODES}"));
    }

    fn ask_to_remove(&self, out: &mut Outbox) {
        let Some(name) = self.context(out) else { return };
        let question = Question {
            title: format!("Remove {name} from this list?"),
            lines: vec!["The cluster and its data stay as they are.".to_owned()],
            severity: Severity::Harmless,
        };
        let remove = Command::Clusters(ClusterCommand::Remove(name));
        let confirm = Confirm::cancel_or(Subject::Fixed(question), "Remove".to_owned(), remove);
        out.run(Command::Ask(confirm));
    }

    /// Removes a context, which the user has confirmed.
    pub fn remove(&mut self, out: &mut Outbox, name: String) {
        let id = out.next_id();
        self.removing = Some(id);
        out.send(Effect::RemoveContext(id, name));
    }
}

fn new_hosts(context: String, text: &str) -> Result<Place, String> {
    match operations::request::list(text) {
        hosts if hosts.is_empty() => {
            Err("name the hosts on which a backup is to be restored".to_owned())
        }
        hosts => Ok(Place::NewHosts { context, hosts }),
    }
}

/// `NAME` or `NAME NODES`.
fn new_cluster(text: &str) -> Result<Place, String> {
    let usage = || format!("write a name and a number of nodes up to {NODES_MOST}, such as lab 3");
    let mut words = text.split_whitespace();
    let name = words.next().ok_or_else(usage)?.to_owned();
    let nodes = words.next().map_or(Ok(NODES), |word| word.parse().map_err(|_| usage()))?;
    if words.next().is_some() || !(1..=NODES_MOST).contains(&nodes) {
        return Err(usage());
    }
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match name.chars().all(allowed) && !name.starts_with('-') {
        true => Ok(Place::New { name, nodes }),
        false => Err("a name has lower-case letters, digits and dashes".to_owned()),
    }
}

impl Screen for HomeScreen {
    fn title(&self) -> &'static str {
        "Home"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "all clusters"
    }

    fn needs_cluster(&self) -> bool {
        false
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        let on_contexts = [
            Action::EditConnection,
            Action::TestConnection,
            Action::RemoveContext,
            Action::Restore,
        ];
        match self.table.current().map(|row| &row.place) {
            Some(Place::Context(_)) => [vec![Action::Open], on_contexts.to_vec()].concat(),
            Some(_) => vec![Action::Open],
            None => Vec::new(),
        }
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.table, view::parts(shared.size).list))
    }

    fn act(&mut self, _shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Open => {
                if let Some(row) = self.table.current() {
                    out.run(Command::Clusters(ClusterCommand::Visit(row.place.clone())));
                }
            }
            Action::Back => out.run(Command::Return),
            Action::Refresh => self.request_list(out),
            Action::NewCluster => {
                self.restoring = None;
                self.ask_for_name(out);
            }
            Action::Restore => {
                self.restoring = self.context(out);
                if let Some(name) = &self.restoring {
                    out.prompt(format!(" new hosts for {name}: "), "");
                }
            }
            Action::Connect => out.run(Command::Clusters(ClusterCommand::Edit(None))),
            Action::Learn => out.run(Command::Clusters(ClusterCommand::Visit(Place::Learn))),
            Action::EditConnection => {
                if let Some(name) = self.context(out) {
                    out.run(Command::Clusters(ClusterCommand::Edit(Some(name))));
                }
            }
            Action::TestConnection => {
                if let Some(name) = self.context(out) {
                    out.run(Command::Clusters(ClusterCommand::Test(name)));
                }
            }
            Action::RemoveContext => self.ask_to_remove(out),
            _ => {}
        }
    }

    fn prompt_entered(
        &mut self,
        _shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let place = match self.restoring.clone() {
            Some(context) => new_hosts(context, text)?,
            None => new_cluster(text)?,
        };
        if let Place::New { name, .. } = &place
            && self.list.local.iter().any(|known| known.name == *name)
        {
            return Err(format!("there is a cluster {name} already"));
        }
        out.run(Command::Clusters(ClusterCommand::Visit(place)));
        Ok(())
    }

    fn receive(&mut self, shared: &Shared, out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::ContextHealth(name, health) => {
                self.health.insert(name, health);
                self.arrange(shared.now);
            }
            Msg::Reply(id, outcome) if self.listing == Some(id) => {
                self.listing = None;
                self.listed = Some(shared.now);
                match outcome {
                    Ok(Reply::Clusters(list)) => self.list = list,
                    Ok(_) => {}
                    Err(failure) => self.list.problem = Some(failure.text),
                }
                self.arrange(shared.now);
                self.select_open(shared);
            }
            Msg::Reply(id, outcome) if self.removing == Some(id) => {
                self.removing = None;
                if let Err(failure) = outcome {
                    out.notify(Tone::Bad, failure.text);
                }
                self.request_list(out);
            }
            other => return Some(other),
        }
        None
    }

    /// Lists the clusters, often while they are shown and otherwise once for the palette.
    fn updated(&mut self, shared: &Shared, out: &mut Outbox, is_shown: bool) {
        if !shared.session.knows_clusters {
            return;
        }
        let due = match self.listed {
            None => true,
            Some(at) => is_shown && shared.now.since(at) >= LIST_EVERY_MS,
        };
        if due && self.listing.is_none() {
            self.request_list(out);
        }
        let usable = self.list.contexts.iter().filter(|it| is_shown && it.problem.is_none());
        let wanted: Vec<String> = usable.map(|context| context.name.clone()).collect();
        if wanted != self.followed {
            self.followed.clone_from(&wanted);
            self.health.retain(|name, _| wanted.contains(name));
            out.send(Effect::FollowContexts(wanted));
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        if !shared.session.knows_clusters {
            return Vec::new();
        }
        let list = Entry::new("ctx", "show all clusters", Command::Act(Action::Home));
        let visit = |name: &String, about: String, place: Place| {
            Entry::new(
                format!("ctx {name}"),
                about,
                Command::Clusters(ClusterCommand::Visit(place)),
            )
        };
        let contexts = self.list.contexts.iter().map(|it| {
            let about = format!("switch to {}", it.endpoints.join(","));
            visit(&it.name, about, Place::Context(it.name.clone()))
        });
        let local = self.list.local.iter().map(|it| {
            let about = "switch to this cluster of this machine".to_owned();
            visit(&it.name, about, Place::Local(it.name.clone()))
        });
        let about = "connect to a cluster that runs elsewhere";
        let connect = Entry::new("connect", about, Command::Clusters(ClusterCommand::Edit(None)));
        [list, connect].into_iter().chain(contexts).chain(local).collect()
    }

    fn complete(&mut self, _: &Shared, out: &mut Outbox, word: &str, text: &str) -> bool {
        let takes_host = word.is_empty() && self.restoring.is_some();
        if takes_host {
            out.send(Effect::CompleteHost(text.to_owned()));
        }
        takes_host
    }

    fn ages(&self) -> bool {
        true
    }
}
