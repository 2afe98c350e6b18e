//! Faults of calls: the list from which one is chosen for a client, and the entries of the palette.

use crate::cluster::shared::Shared;
use crate::commands::dialog::Prompt;
use crate::commands::nodes::entry;
use crate::commands::operation::Operation;
use crate::commands::{Command, Entry, Outbox, call_faults};
use crate::keymap::action::Action;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::list::List;
use crate::widgets::theme::Tone;
use protocol::UsageError;
use protocol::call_fault::{CallFault, CallRule};

const COUNT: usize = CallFault::ALL.len();
/// The columns for the name of a fault.
const NAME: u16 = 19;

/// The open list of faults. It is the question, so no other follows.
#[derive(Debug)]
pub struct FaultChoice {
    client: String,
    list: List,
}

fn rule_for(client: &str, fault: CallFault) -> CallRule {
    CallRule { client: Some(client.to_owned()), ..CallRule::new(fault) }
}

impl FaultChoice {
    pub fn new(client: String) -> Self {
        Self { client, list: List::default() }
    }

    /// Returns the list if it stays open.
    pub fn act(mut self, out: &mut Outbox, action: Action) -> Option<Self> {
        let rule = rule_for(&self.client, CallFault::ALL[self.list.cursor]);
        match action {
            Action::Open => out.run(Command::Perform(Operation::CallFault(rule))),
            Action::FaultOptions => {
                let hint = "--method Put  --prefix /jobs/  --at n1,n2  --times 3".to_owned();
                out.run(Command::Prompt(Prompt {
                    hint,
                    ..Prompt::new("client ", &format!("{rule} "))
                }));
            }
            Action::Back | Action::CallFault => {}
            _ => {
                self.list.act(action, COUNT, COUNT);
                return Some(self);
            }
        }
        None
    }

    pub fn click(mut self, out: &mut Outbox, hit: Hit) -> Option<Self> {
        let Hit::Row(row @ ..COUNT) = hit else { return None };
        match std::mem::replace(&mut self.list.cursor, row) == row {
            true => self.act(out, Action::Open),
            false => Some(self),
        }
    }

    pub fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        let (width, height) = shared.size;
        // The rows of other lists must not be taken for those of this one.
        canvas.hit(layout::frame(shared.size).body, Hit::Nothing);
        let rows = (COUNT as u16 + 4).min(height.saturating_sub(4));
        let title = [
            (Tone::Title, format!("Faults of {}", text::printable(&self.client))),
            (Tone::Dim, " enter injects one".to_owned()),
        ];
        let mut inner = canvas.window(layout::centred(shared.size, width.min(88), rows), &title);
        // In the list it may be cut.
        let about = CallFault::ALL[self.list.cursor].about();
        canvas.put(inner.x + 1, inner.bottom() - 1, inner.width - 1, about, Tone::Accent);
        inner.height -= 2;
        self.list.draw(canvas, inner, COUNT, Hit::Row, |canvas, line, index| {
            let fault = CallFault::ALL[index];
            canvas.put(line.x + 1, line.y, NAME, fault.as_str(), Tone::Title);
            let room = line.width.saturating_sub(NAME + 1);
            canvas.put(line.x + 1 + NAME, line.y, room, fault.about(), Tone::Text);
        });
    }
}

/// Each fault for the selected client, or for all while none is selected.
pub fn entries(shared: &Shared, client: Option<&String>) -> Vec<Entry> {
    let about = "inject a fault into the calls of an application";
    let open = Entry::new("client FAULT", about, Command::Show("Clients"));
    let mut entries = vec![open.refused(call_faults::refusal(shared))];
    if shared.cluster.view.clients.is_some() {
        entries.extend(CallFault::ALL.map(|fault| {
            let operation =
                Operation::CallFault(CallRule { client: client.cloned(), ..CallRule::new(fault) });
            entry(shared, operation.to_string(), fault.about(), operation)
        }));
    }
    entries
}

/// `lose-answer --client a --times 3`
pub fn parse(shared: &Shared, text: &str) -> Result<CallRule, String> {
    let rule: CallRule = text.parse().map_err(|error: UsageError| error.to_string())?;
    match rule.client.as_ref().filter(|name| !shared.cluster.client_names().contains(name)) {
        Some(unknown) => {
            Err(format!("there is no client {unknown}: the screen Clients lists them"))
        }
        None => Ok(rule),
    }
}

pub fn typed(shared: &Shared, argument: &str) -> Entry {
    let text = format!("client {argument}");
    match parse(shared, argument) {
        Ok(rule) => entry(shared, text, rule.fault.about(), Operation::CallFault(rule)),
        Err(problem) => Entry::new(text, "", Command::Nothing).refused(Some(problem)),
    }
}
