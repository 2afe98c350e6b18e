//! Operations on everything under the cursor, a directory or a key: copy, rename, export; and the
//! import of a file.

use super::marks::Marked;
use super::{KeysScreen, PromptFor};
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::widgets::theme::Tone;
use client::key_range::{KeyRange, separator};
use operations::edits::{Comparison, EditRequest, EditSource, Extent};
use std::path::PathBuf;

/// What an operation is about.
struct Selection {
    ranges: Vec<KeyRange>,
    name: String,
    /// The prefix that all of it has.
    prefix: Vec<u8>,
}

const INTO_ITSELF: &str = "keys cannot be renamed into their own directory or into its parent";

impl KeysScreen {
    /// The marked keys and directories, or those under the cursor.
    fn selection(&self) -> Option<Selection> {
        let marked = self.marked();
        let ranges = marked.iter().map(|it| match it {
            Marked::Key(key) => KeyRange::of_permission(key, &[]),
            Marked::Prefix(prefix) => KeyRange::of_prefix(prefix),
        });
        let ranges = ranges.collect();
        let (first, last) = (marked.first()?.name(), marked.last()?.name());
        if marked.len() == 1 {
            let name = match &marked[0] {
                Marked::Key(key) => text::escape(key),
                Marked::Prefix(prefix) => format!("all keys under {}", text::escape(prefix)),
            };
            return Some(Selection { ranges, name, prefix: first.to_vec() });
        }
        // They are sorted, so all have what the first and the last have in common.
        let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let directory = first[..common].iter().rposition(|byte| *byte == separator());
        let prefix = first[..directory.map_or(0, |at| at + 1)].to_vec();
        let name = format!("{} marked items in {}", marked.len(), text::escape(&prefix));
        Some(Selection { ranges, name, prefix })
    }

    pub(super) fn delete_selected(&mut self, out: &mut Outbox) {
        let Some(selection) = self.selection() else {
            return out.notify(Tone::Text, "put the cursor on a key or a directory");
        };
        self.marks.clear();
        let title = format!("delete {}", selection.name);
        let source = EditSource::Delete(selection.ranges);
        out.run(Command::Edit(EditRequest { title, source }));
    }

    /// Puts back what was at a revision; `into` the cluster beside a snapshot file.
    pub(super) fn put_back_selected(
        &mut self,
        out: &mut Outbox,
        revision: i64,
        into: Option<String>,
    ) {
        let Some(Selection { ranges, name, .. }) = self.selection() else {
            return out.notify(Tone::Text, "put the cursor on a key or a directory");
        };
        self.marks.clear();
        let title = match &into {
            Some(cluster) => format!("put back {name} from a snapshot into {cluster}"),
            None => format!("put back {name} as of revision {revision}"),
        };
        let source = EditSource::PutBack { ranges, revision, into, extent: Extent::Changed };
        out.run(Command::Edit(EditRequest { title, source }));
    }

    /// Opens the prompt of an operation.
    pub(super) fn ask_where(&mut self, shared: &Shared, out: &mut Outbox, asked: PromptFor) {
        let reads = matches!(asked, PromptFor::Export | PromptFor::Compare);
        if !reads && !Self::may_write(shared, out) {
            return;
        }
        self.prompt = asked;
        if asked == PromptFor::Import {
            return out.prompt("import file (.json .yaml .env .sh): ", "");
        }
        if asked == PromptFor::Compare {
            let directory = text::escape(&self.current_directory());
            return out.prompt(format!("compare {directory} with [CLUSTER] PREFIX: "), &directory);
        }
        let Some(Selection { prefix, .. }) = self.selection() else {
            return out.notify(Tone::Text, "put the cursor on a key or a directory");
        };
        let prefix = text::escape(&prefix);
        match asked {
            PromptFor::Copy => out.prompt(format!("copy {prefix} to [CLUSTER] NAME: "), &prefix),
            PromptFor::Rename => out.prompt(format!("rename {prefix} to: "), &prefix),
            _ => {
                let last = prefix.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
                let file = if last.is_empty() { "keys" } else { last };
                out.prompt("export to (.json .yaml .env .sh): ", &format!("{file}.json"));
            }
        }
    }

    /// Begins the operation with what was entered.
    pub(super) fn enter_where(&mut self, out: &mut Outbox, entered: &str) -> Result<(), String> {
        if self.prompt == PromptFor::Compare {
            let here = self.current_directory();
            let (cluster, there) = target(&here, entered, false)?;
            out.run(Command::Compare(Comparison { here, there, cluster, revision: 0 }));
            return Ok(());
        }
        let (title, source) = if self.prompt == PromptFor::Import {
            let path = path(entered)?;
            (format!("import {}", path.display()), EditSource::Import(path))
        } else {
            let selection = self.selection().ok_or("the row is not there any more")?;
            let Selection { ranges, name, prefix: from } = selection;
            if self.prompt == PromptFor::Export {
                let path = path(entered)?;
                let title = format!("export {name} to {}", path.display());
                (title, EditSource::Export(ranges, path))
            } else {
                let moves = self.prompt == PromptFor::Rename;
                let (cluster, to) = target(&from, entered, moves)?;
                let verb = if moves { "move" } else { "copy" };
                let place = cluster.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
                let mut title = format!("{verb} {name} to {}{place}", text::escape(&to));
                match cluster.is_none() && overlaps(&ranges, &to) {
                    true if moves => return Err(INTO_ITSELF.to_owned()),
                    true if to.starts_with(&from) => title += ", except those that are there",
                    _ => {}
                }
                (title, EditSource::Copy { ranges, from, to, moves, cluster })
            }
        };
        self.marks.clear();
        out.run(Command::Edit(EditRequest { title, source }));
        Ok(())
    }
}

/// The other name of a directory or key, and the name or URL of another cluster if one was entered
/// before it. A key that looks like both is written with `\x20` for its space.
fn target(from: &[u8], entered: &str, moves: bool) -> Result<(Option<String>, Vec<u8>), String> {
    let entered = entered.trim();
    let schemes = ["http://", "https://", "unix://", "unixs://"];
    let (first, rest) = entered.split_once(' ').unwrap_or((entered, ""));
    let is_url = schemes.iter().any(|scheme| first.starts_with(scheme));
    let is_word = first.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let (cluster, name) = match is_url || (is_word && !rest.is_empty() && !moves) {
        true => (Some(first.to_owned()), rest.trim()),
        false => (None, entered),
    };
    let mut to = match (&cluster, name) {
        (Some(_), "") => from.to_vec(),
        _ => text::unescape(name)?,
    };
    let is_directory = from.last() == Some(&separator());
    if is_directory && to.last() != Some(&separator()) {
        to.push(separator());
    }
    if cluster.is_some() {
        return match moves {
            true => Err("keys are copied to another cluster with Y, and not moved".to_owned()),
            false => Ok((cluster, to)),
        };
    }
    if to.is_empty() || to == from {
        return Err("enter another name".to_owned());
    }
    Ok((None, to))
}

/// Whether the new prefix lies in a selected directory, or has some of the selection in it.
fn overlaps(ranges: &[KeyRange], to: &[u8]) -> bool {
    let is_one_key = matches!(ranges, [only] if only.is_single());
    let overlaps = |range: &KeyRange| {
        range.start.starts_with(to) || range.prefix().is_some_and(|it| to.starts_with(it))
    };
    !is_one_key && ranges.iter().any(overlaps)
}

/// A path as it was typed. `~/` is the home directory.
fn path(entered: &str) -> Result<PathBuf, String> {
    let entered = entered.trim();
    if entered.is_empty() {
        return Err("enter the name of a file".to_owned());
    }
    let home = || std::env::var_os("HOME").map(PathBuf::from);
    let path = match entered.strip_prefix("~/") {
        Some(rest) => home().ok_or("HOME is not set")?.join(rest),
        None => PathBuf::from(entered),
    };
    std::path::absolute(path).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::effect::Effect;
    use crate::testing::*;

    #[test]
    fn a_directory_stays_a_directory_and_is_not_renamed_into_itself() {
        assert_eq!(target(b"/a/", "/b", true), Ok((None, b"/b/".to_vec())));
        assert_eq!(target(b"/a", "/b", true), Ok((None, b"/b".to_vec())));
        assert_eq!(target(b"/a/", "/a/old", false), Ok((None, b"/a/old/".to_vec())));
        let url = Some("http://b:1".to_owned());
        assert_eq!(target(b"/a/", "http://b:1", false), Ok((url.clone(), b"/a/".to_vec())));
        assert_eq!(target(b"/a/", "http://b:1 /b", false), Ok((url, b"/b/".to_vec())));
        assert!(target(b"/a/", "http://b:1", true).is_err());
        assert_eq!(target(b"/a/", "dev /b", false), Ok((Some("dev".into()), b"/b/".to_vec())));
        assert_eq!(target(b"a", "dev\\x20b", false), Ok((None, b"dev b".to_vec())));
        assert_eq!(target(b"/a", "/b c", false), Ok((None, b"/b c".to_vec())));
        let directory = [KeyRange::of_prefix(b"/a/")];
        for to in ["/a/", "/a", "/a/b/", "/", ""] {
            let target = target(b"/a/", to, true);
            assert!(target.map_or(true, |(_, to)| overlaps(&directory, &to)), "{to}");
        }
        let marked = [KeyRange::of_permission(b"a", &[]), KeyRange::of_prefix(b"b/")];
        assert!(overlaps(&marked, b"b/x") && !overlaps(&marked, b"archive/"));
        assert!(!overlaps(&[KeyRange::of_permission(b"/ab", &[])], b"/a"));
    }

    #[test]
    fn the_directory_under_the_cursor_is_renamed_and_exported() {
        let source = |scene: &Scene| {
            scene.effects.iter().find_map(|effect| match effect {
                Effect::PlanEdit { edit, .. } => Some(edit.source.clone()),
                _ => None,
            })
        };
        let mut scene = Scene::remote(3, false);
        scene.keys().press(&["down", "M", "ctrl-u"]).write("/b").press(&["enter"]);
        let ranges = vec![KeyRange::of_prefix(b"/app/")];
        let (from, to) = (b"/app/".to_vec(), b"/b/".to_vec());
        let (ranges_of_app, moves, cluster) = (ranges.clone(), true, None);
        let rename = EditSource::Copy { ranges: ranges_of_app, from, to, moves, cluster };
        assert_eq!(source(&scene), Some(rename));
        let mut scene = Scene::remote(3, true);
        scene.keys().press(&["down", "M"]);
        assert!(scene.offers_write_access());
        scene.press(&["esc"]);
        scene.press(&["x", "ctrl-u"]).write("/tmp/x.yaml").press(&["enter"]);
        assert_eq!(source(&scene), Some(EditSource::Export(ranges, "/tmp/x.yaml".into())));
    }
}
