//! Completes the path of a key from the keys of the cluster, up to the next `/`.

use super::KeysScreen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::messages::effect::{Effect, ListQuery};
use crate::messages::msg::{Child, RequestId};

/// Names read for one completion. More begin with the typed text, if there are this many.
const NAMES_MOST: usize = 200;
/// Names that are shown if there are several.
const NAMES_SHOWN: usize = 20;

/// A completion that is being read.
#[derive(Clone, Debug)]
pub struct Completion {
    pub id: RequestId,
    typed: String,
    names: Vec<Child>,
}

impl KeysScreen {
    /// Reads the names that begin with a path. The answer changes the text that is being typed.
    pub(super) fn complete_path(&mut self, shared: &Shared, out: &mut Outbox, typed: &str) {
        if let Ok(path) = text::unescape(typed) {
            let completion = Completion { id: 0, typed: typed.to_owned(), names: Vec::new() };
            self.read_names(shared, out, completion, path.clone(), path);
        }
    }

    fn read_names(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        completion: Completion,
        prefix: Vec<u8>,
        from: Vec<u8>,
    ) {
        let id = out.next_id();
        self.completion = Some(Completion { id, ..completion });
        let query = ListQuery {
            prefix,
            from,
            flat: false,
            want: NAMES_MOST,
            revision: 0,
            serializable: shared.reads_serializable(),
        };
        out.send(Effect::List(id, query));
    }

    /// Takes names. In a large cluster, an answer may come before all are found.
    pub(super) fn on_names(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        mut completion: Completion,
        names: Vec<Child>,
        next: Option<Vec<u8>>,
    ) {
        completion.names.extend(names);
        match (next, text::unescape(&completion.typed)) {
            (Some(next), Ok(path)) if completion.names.len() < NAMES_MOST => {
                self.read_names(shared, out, completion, path, next);
            }
            (next, _) => completion.finish(out, next.is_none()),
        }
    }
}

impl Completion {
    /// Completes the path as far as all names agree. `complete` means that there are no others.
    fn finish(self, out: &mut Outbox, complete: bool) {
        let names: Vec<&[u8]> = self.names.iter().map(Child::name).collect();
        // Names that were not read may differ earlier.
        let common = match complete {
            true => common_start(&names),
            false => text::unescape(&self.typed).unwrap_or_default(),
        };
        let mut shown: Vec<String> =
            names.iter().take(NAMES_SHOWN).map(|name| text::escape(name)).collect();
        if names.len() > NAMES_SHOWN || !complete {
            shown.push("…".to_owned());
        }
        if names.is_empty() {
            shown = vec!["no key begins with this".to_owned()];
        }
        let path = if common.is_empty() { self.typed.clone() } else { text::escape(&common) };
        out.run(Command::Complete { typed: self.typed, path, names: shown });
    }
}

/// The longest start that all names have.
fn common_start(names: &[&[u8]]) -> Vec<u8> {
    let Some((first, others)) = names.split_first() else { return Vec::new() };
    let mut common = *first;
    for name in others {
        let equal = common.iter().zip(*name).take_while(|(a, b)| a == b).count();
        common = &common[..equal];
    }
    common.to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_agree_up_to_the_first_difference() {
        assert_eq!(common_start(&[b"/app/", b"/apple", b"/ap"]), b"/ap");
        assert_eq!(common_start(&[b"/app/"]), b"/app/");
        assert!(common_start(&[]).is_empty());
    }
}
