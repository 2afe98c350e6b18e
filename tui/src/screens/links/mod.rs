//! The screen Links: a matrix of the directed links, a map, and keys that break links.
//!
//! The columns of the matrix are the nodes. A node has one row, for what it sends. A client has two,
//! for what it sends and what it receives, so that any number of clients fits.

mod map;
#[cfg(test)]
pub mod tests;
mod view;

pub use view::{brief, tone};

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::links::{LinkChange, refusal};
use crate::commands::nodes::entry;
use crate::commands::operation::Operation;
use crate::commands::selector::with_names;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::theme::Tone;
use protocol::{LinkFault, Role};

#[derive(Debug, Default)]
pub struct LinksScreen {
    /// Row and column of the matrix. A cell of the diagonal is a node.
    cursor: (usize, usize),
    /// The row under the cursor. The cursor stays on it when rows appear above.
    row: Option<MatrixRow>,
    /// Whether a change applies to the opposite link as well.
    both_ways: bool,
    /// What the open prompt asks for.
    prompt: LinkPrompt,
}

/// A row of the matrix.
#[derive(Clone, Debug, PartialEq, Eq)]
enum MatrixRow {
    Node(String),
    FromClient(String),
    ToClient(String),
}

impl MatrixRow {
    fn all(shared: &Shared) -> Vec<Self> {
        let clients = shared.cluster.client_names().iter();
        let clients =
            clients.flat_map(|it| [Self::FromClient(it.clone()), Self::ToClient(it.clone())]);
        shared.cluster.node_names().into_iter().map(Self::Node).chain(clients).collect()
    }

    fn name(&self) -> &str {
        let (Self::Node(name) | Self::FromClient(name) | Self::ToClient(name)) = self;
        name
    }

    /// Sender and receiver in the column of a node.
    fn link<'a>(&'a self, node: &'a str) -> (&'a str, &'a str) {
        match self {
            Self::ToClient(client) => (node, client),
            _ => (self.name(), node),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
enum LinkPrompt {
    #[default]
    Partition,
    Delay,
    Rate,
    Flap,
}

impl LinksScreen {
    /// Sender and receiver under the cursor; the same node on the diagonal.
    fn current(&self, shared: &Shared) -> Option<(String, String)> {
        let names = shared.cluster.node_names();
        let (from, to) = self.row.as_ref()?.link(names.get(self.cursor.1)?);
        Some((from.to_owned(), to.to_owned()))
    }

    /// Puts the cursor on the nearest cell that exists.
    fn go_to(&mut self, shared: &Shared, row: usize, column: usize) {
        let rows = MatrixRow::all(shared);
        let row = row.min(rows.len().saturating_sub(1));
        self.cursor = (row, column.min(shared.cluster.nodes().len().saturating_sub(1)));
        self.row = rows.into_iter().nth(row);
    }

    fn step(&mut self, shared: &Shared, down: isize, right: isize) {
        let (row, column) = self.cursor;
        self.go_to(shared, row.saturating_add_signed(down), column.saturating_add_signed(right));
    }

    fn open_prompt(&mut self, shared: &Shared, out: &mut Outbox, prompt: LinkPrompt) {
        if let Some(reason) = refusal(shared) {
            return out.notify(Tone::Warn, reason);
        }
        self.prompt = prompt;
        match prompt {
            LinkPrompt::Delay => out.prompt_replacing("delay in ms: ", "50±10"),
            LinkPrompt::Rate => out.prompt_replacing("limit in kB/s: ", "64"),
            LinkPrompt::Flap => {
                out.prompt_replacing("ms open / ms frozen: ", "300/700");
            }
            LinkPrompt::Partition => out.prompt("two sides: ", &leader_against_rest(shared)),
        }
    }

    /// Gives the link under the cursor a new state.
    fn change(&self, shared: &Shared, out: &mut Outbox, fault: LinkFault) {
        let Some((from, to)) = self.current(shared) else { return };
        if from == to {
            return out.notify(
                Tone::Text,
                format!("{from} has no link to itself: press i to isolate it"),
            );
        }
        let mut links = vec![(from.clone(), to.clone(), fault)];
        if self.both_ways {
            links.push((to.clone(), from.clone(), fault));
        }
        let arrow = if self.both_ways { "<>" } else { ">" };
        let title = format!("{fault} {from}{arrow}{to}");
        out.run(Command::Operate(Operation::Links(LinkChange { title, links })));
    }

    fn isolate(&self, shared: &Shared, out: &mut Outbox) {
        let Some(node) = self.row.as_ref().map(MatrixRow::name) else { return };
        match LinkChange::isolation(&shared.cluster, node) {
            Some(change) => out.run(Command::Operate(Operation::Links(change))),
            None => out.notify(Tone::Text, format!("{node} is the only node: it has no links")),
        }
    }
}

/// The partition that the prompt suggests: `n1|n2,n3`, if n1 is the leader.
fn leader_against_rest(shared: &Shared) -> String {
    let leader = shared.cluster.rows().into_iter().find(|row| row.role == Role::Leader);
    let names = shared.cluster.node_names();
    let Some(alone) = leader.map(|row| row.name).or_else(|| names.first().cloned()) else {
        return String::new();
    };
    let rest: Vec<String> = names.into_iter().filter(|name| *name != alone).collect();
    format!("{alone}|{}", rest.join(","))
}

impl Screen for LinksScreen {
    fn title(&self) -> &'static str {
        "Links"
    }

    fn number(&self) -> Option<u8> {
        Some(8)
    }

    fn about(&self) -> &'static str {
        "the links between nodes"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let capability = shared.missing_capability("link");
        capability.map(|missing| refusal(shared).unwrap_or(missing))
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![
            Action::Freeze,
            Action::LinkOk,
            Action::Heal,
            Action::Isolate,
            Action::Partition,
            Action::BothWays,
            Action::Delay,
            Action::Reset,
            Action::Rate,
            Action::Flap,
        ]
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Up => self.step(shared, -1, 0),
            Action::Down => self.step(shared, 1, 0),
            Action::Left => self.step(shared, 0, -1),
            Action::Right => self.step(shared, 0, 1),
            Action::First => self.go_to(shared, 0, 0),
            Action::Last => self.go_to(shared, usize::MAX, self.cursor.1),
            Action::BothWays => self.both_ways ^= true,
            Action::Refresh => out.send(Effect::PollNow),
            Action::Heal => out.run(Command::Operate(Operation::Heal)),
            Action::LinkOk => self.change(shared, out, LinkFault::Ok),
            Action::Freeze => self.change(shared, out, LinkFault::Freeze),
            Action::Reset => self.change(shared, out, LinkFault::Reset),
            Action::Delay => self.open_prompt(shared, out, LinkPrompt::Delay),
            Action::Rate => self.open_prompt(shared, out, LinkPrompt::Rate),
            Action::Flap => self.open_prompt(shared, out, LinkPrompt::Flap),
            Action::Partition => self.open_prompt(shared, out, LinkPrompt::Partition),
            Action::Isolate => self.isolate(shared, out),
            _ => {}
        }
    }

    fn click(&mut self, shared: &Shared, _out: &mut Outbox, hit: Hit) {
        if let Hit::Cell(row, column) = hit {
            self.go_to(shared, row.into(), column.into());
        }
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, is_shown: bool) {
        if is_shown {
            let row = MatrixRow::all(shared).iter().position(|it| Some(it) == self.row.as_ref());
            self.go_to(shared, row.unwrap_or(self.cursor.0), self.cursor.1);
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        if !shared.session.local {
            return Vec::new();
        }
        let names = shared.cluster.node_names();
        let isolate = |name: &String| {
            let change = LinkChange::isolation(&shared.cluster, name)?;
            let text = format!("isolate {name}");
            Some(entry(shared, text, "cut it off from all other nodes", Operation::Links(change)))
        };
        let show = |text: &str, about: &str| {
            Entry::new(text, about, Command::Show("Links")).refused(refusal(shared))
        };
        let mut list: Vec<Entry> =
            names.iter().chain(shared.cluster.client_names()).filter_map(isolate).collect();
        list.push(show("partition A|B", "cut all links between two sides"));
        list.push(show("bridge A B via C", "two sides that are both connected to a third"));
        list.push(show("link A>B FAULT", "freeze, delay or limit a single link"));
        list
    }

    fn prompt_entered(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        text: &str,
    ) -> Result<(), String> {
        let fault = match self.prompt {
            LinkPrompt::Partition => {
                let sides = with_names(shared, text)?;
                let change = LinkChange::partition(&shared.cluster, &sides)?;
                out.run(Command::Operate(Operation::Links(change)));
                return Ok(());
            }
            LinkPrompt::Delay => LinkFault::delay(text),
            LinkPrompt::Rate => LinkFault::rate(text),
            LinkPrompt::Flap => LinkFault::flap(text),
        };
        self.change(shared, out, fault.map_err(|error| error.to_string())?);
        Ok(())
    }
}
