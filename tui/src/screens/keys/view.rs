//! Draws the screen Keys: the path, the tree, and the value pane.

use super::totals::size_text;
use super::tree::{Live, RowKind, Scan, Tree, TreeRow};
use super::{KeysScreen, value_view};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece, fit_middle};
use crate::widgets::hit::Hit;
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use client::key_range::{parent, separator};
use health::State;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

/// From this width on, the value is beside the tree and not below it.
const SIDE_BY_SIDE: u16 = 80;
/// The column of sizes, with its gap.
const SIZE: u16 = 10;
/// Whole keys need the room of that column in a narrower tree.
const SIZES_OF_WHOLE_KEYS_FROM: u16 = 50;

pub struct Parts {
    path: Rect,
    pub tree: Rect,
    pub value: Rect,
}

impl KeysScreen {
    /// A value that is alone covers the tree.
    pub(super) fn parts(&self, size: (u16, u16)) -> Parts {
        let parts = parts(size);
        if self.is_value_alone {
            Parts { value: parts.tree.union(parts.value), ..parts }
        } else {
            parts
        }
    }
}

pub fn parts(size: (u16, u16)) -> Parts {
    let body = layout::frame(size).body;
    let path = Rect { height: 1.min(body.height), ..body };
    let rest = Rect { y: path.bottom(), height: body.height - path.height, ..body };
    if body.width >= SIDE_BY_SIDE {
        let width = (body.width * 45 / 100).clamp(38, 70);
        let value = Rect { x: rest.x + width, width: rest.width - width, ..rest };
        return Parts { path, tree: Rect { width, ..rest }, value };
    }
    let height = rest.height.div_ceil(2);
    let value = Rect { y: rest.y + height, height: rest.height - height, ..rest };
    Parts { path, tree: Rect { height, ..rest }, value }
}

pub fn draw(screen: &KeysScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let parts = screen.parts(shared.size);
    path(screen, shared, canvas, parts.path);
    if !screen.is_value_alone {
        tree(screen, shared, canvas, parts.tree);
    }
    value_view::draw(screen, shared, canvas, parts.value);
}

/// Draws which keys are shown, and at which revision.
fn path(screen: &KeysScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let tree = &screen.tree;
    if let Some(revision) = tree.past {
        let revision = text::number(revision.max(0) as u64);
        let mut pieces = vec![
            (Tone::Title, format!(" {}", shown_keys(tree))),
            (Tone::Warn, format!("  as they were at revision {revision}")),
        ];
        if let Some(next) = screen.next_change() {
            let (at, key) = (text::number(next.revision.max(0) as u64), text::escape(&next.key));
            let verb = if next.deleted { "deleted" } else { "wrote" };
            let more =
                if next.keys > 1 { format!(" and {} more", next.keys - 1) } else { String::new() };
            pieces.push((Tone::Dim, format!("; then {at} {verb} {key}{more}")));
        }
        canvas.line(area.x, area.y, area.width, &pieces);
        return;
    }
    let shape = if tree.flat { "  flat" } else { "  tree" };
    let mut pieces: Vec<Piece> = vec![
        (Tone::Title, format!(" {}", shown_keys(tree))),
        tree.scan.as_ref().map_or_else(|| (Tone::Dim, shape.to_owned()), search_progress),
    ];
    if tree.revision > 0 && tree.scan.is_none() {
        let revision = text::number(tree.revision as u64);
        pieces.push((Tone::Dim, format!("  at revision {revision}")));
    }
    let is_led = !matches!(shared.cluster.health().state, State::NoLeader | State::NoQuorum);
    match tree.live {
        // It never changes.
        _ if shared.session.file.is_some() => {}
        _ if tree.scan.as_ref().is_some_and(|scan| scan.is_outdated) => {
            pieces.push((Tone::Warn, "  ▲ later writes are not searched: ^R".to_owned()));
        }
        Live::On if is_led => pieces.push((Tone::Good, "  ● live".to_owned())),
        Live::On | Live::Lost => pieces.push((Tone::Warn, "  ▲ updates paused".to_owned())),
        Live::Off => {}
    }
    if tree.serializable && tree.revision > 0 {
        let text = "  serializable: no leader is known, one member responds";
        pieces.push((Tone::Warn, text.to_owned()));
    }
    canvas.line(area.x, area.y, area.width, &pieces);
}

fn shown_keys(tree: &Tree) -> String {
    match (&tree.readable, tree.root.as_slice()) {
        (None, []) => "all keys".to_owned(),
        (Some(_), []) => format!("keys this user may read: {}", readable(tree)),
        (_, root) => format!("{}*", text::escape(root)),
    }
}

/// The ranges that the user may read.
fn readable(tree: &Tree) -> String {
    let ranges = tree.readable.iter().flatten().map(ToString::to_string);
    let ranges: Vec<String> = ranges.collect();
    if ranges.is_empty() { "none".to_owned() } else { ranges.join(", ") }
}

fn tree(screen: &KeysScreen, shared: &Shared, canvas: &mut Canvas<'_>, area: Rect) {
    let tree = &screen.tree;
    let title = tree_title(screen);
    let inner = canvas.frame(area, &title, !screen.focus_value);
    let has_directories = !tree.flat && tree.scan.is_none();
    let has_columns = has_directories || inner.width >= SIZES_OF_WHOLE_KEYS_FROM;
    let heads = if has_directories { " KEYS      SIZE " } else { " SIZE " };
    let taken: usize = title.iter().map(|(_, text)| text.width()).sum();
    if has_columns && !tree.rows.is_empty() && taken + 3 + heads.len() <= usize::from(inner.width) {
        let width = heads.len() as u16;
        canvas.put(inner.right() - width, area.y, width, heads, Tone::Dim);
    }
    if tree.rows.is_empty() {
        let (tone, text) = empty_text(tree, shared);
        let room = usize::from(inner.width.saturating_sub(2));
        let lines = text::wrap(&text, room);
        for (row, line) in lines.iter().take(usize::from(inner.height)).enumerate() {
            canvas.put(inner.x + 1, inner.y + row as u16, inner.width, line, tone);
        }
    }
    tree.list.draw(canvas, inner, tree.rows.len(), Hit::Row, |canvas, line, index| {
        let row = &tree.rows[index];
        if screen.marks.covers(row) {
            canvas.put(line.x, line.y, 1, "✓", Tone::Accent);
        }
        let cells = if has_columns { cells(screen, row) } else { String::new() };
        let width = (cells.width() as u16).min(line.width);
        canvas.put(line.right() - width, line.y, width, &cells, Tone::Dim);
        draw_row(tree, canvas, Rect { width: line.width - width, ..line }, row);
    });
}

/// The number of keys and the size, as they stand at the right of a row. `…` is still being read.
fn cells(screen: &KeysScreen, row: &TreeRow) -> String {
    let (keys, size) = match screen.totals.of(row) {
        Some(Ok(total)) => (text::number(total.keys), size_text(total.size)),
        Some(Err(_)) => ("?".to_owned(), "?".to_owned()),
        None => ("…".to_owned(), "…".to_owned()),
    };
    match row.kind {
        RowKind::Directory { .. } => format!(" {keys}{size:>0$} ", usize::from(SIZE)),
        RowKind::Key(_) => format!(" {size} "),
        RowKind::More { .. } | RowKind::Failed { .. } => String::new(),
    }
}

fn tree_title(screen: &KeysScreen) -> Vec<Piece> {
    let mut title = match (&screen.tree.scan, screen.tree.past) {
        (Some(scan), _) => {
            vec![(Tone::Title, format!("Find {}", text::escape(scan.needle.as_bytes())))]
        }
        (None, Some(revision)) => {
            let revision = text::number(revision.max(0) as u64);
            vec![(Tone::Warn, format!("Keys at revision {revision}, read-only"))]
        }
        (None, None) => vec![(Tone::Title, "Keys".to_owned())],
    };
    if screen.marks.len() > 0 {
        title.push((Tone::Accent, format!(" ✓ {}", text::number(screen.marks.len() as u64))));
    }
    title
}

fn search_progress(scan: &Scan) -> Piece {
    let found = text::number(scan.matches.len() as u64);
    let (scanned, total) = (text::number(scan.scanned), text::number(scan.total));
    match (&scan.stopped, scan.done) {
        (Some(reason), _) => {
            (Tone::Warn, format!("  {found} found in {scanned} of {total} keys, stopped: {reason}"))
        }
        (None, true) if scan.scanned == 1 => (Tone::Dim, format!("  {found} found in 1 key")),
        (None, true) => (Tone::Dim, format!("  {found} found in {scanned} keys")),
        (None, false) => {
            (Tone::Warn, format!("  {found} found so far, {scanned} of {total} keys read"))
        }
    }
}

fn empty_text(tree: &Tree, shared: &Shared) -> (Tone, String) {
    if let Some(scan) = &tree.scan {
        return match scan.done {
            true if scan.search.in_values.is_some() && scan.needle.trim().contains(' ') => {
                (Tone::Dim, "nothing matches; all after v: is one text".to_owned())
            }
            true => (Tone::Dim, "nothing matches; esc ends the search".to_owned()),
            false => (Tone::Dim, "searching …".to_owned()),
        };
    }
    let loading = tree.revision == 0;
    match tree.listings.get(&tree.root) {
        Some(listing) if listing.failure.is_some() => {
            let why = listing.failure.as_ref().map_or("", |f| f.text.as_str());
            (Tone::Bad, format!("cannot read the keys: {why}; trying again"))
        }
        _ if loading => (Tone::Dim, "reading …".to_owned()),
        _ if tree.readable.is_some() => {
            (Tone::Dim, format!("nothing here; this user may read: {}", readable(tree)))
        }
        _ if tree.root.is_empty() && shared.cluster.has_v2_keys => {
            (Tone::Warn, "only v2 keys, which are not shown here".to_owned())
        }
        _ if tree.root.is_empty() && shared.session.read_only => {
            (Tone::Dim, "there are no keys".to_owned())
        }
        _ if tree.root.is_empty() => {
            (Tone::Dim, "there are no keys yet: press n to write one".to_owned())
        }
        _ => (Tone::Dim, "no key begins with this: backspace goes up".to_owned()),
    }
}

fn draw_row(tree: &Tree, canvas: &mut Canvas<'_>, line: Rect, row: &TreeRow) {
    let indent = (row.depth * 2).min(line.width / 2);
    let x = line.x + 1 + indent;
    let room = line.right().saturating_sub(x);
    match &row.kind {
        RowKind::Directory { prefix, open } => {
            let glyph = if *open { "▾ " } else { "▸ " };
            let name = text::escape(&prefix[parent_length(tree, tree.head_of_chain(prefix))..]);
            let name = fit_middle(&name, usize::from(room.saturating_sub(2)));
            canvas.line(x, line.y, room, &[(Tone::Dim, glyph.into()), (Tone::Directory, name)]);
        }
        RowKind::Key(meta) => {
            let from =
                if tree.flat || tree.scan.is_some() { 0 } else { parent_length(tree, &meta.key) };
            // A key with the name of its directory has nothing else to show.
            let from = if from == meta.key.len() { 0 } else { from };
            let tone =
                if tree.changed.contains_key(&meta.key) { Tone::Changed } else { Tone::Text };
            let lease = if meta.lease == 0 { "" } else { " ttl" };
            let name = fit_middle(
                &text::escape(&meta.key[from..]),
                usize::from(room).saturating_sub(2 + lease.len()),
            );
            let pieces =
                [(Tone::Dim, "  ".to_owned()), (tone, name), (Tone::Dim, lease.to_owned())];
            canvas.line(x, line.y, room, &pieces);
        }
        RowKind::More { prefix } => {
            let loading = tree.listings.get(prefix).is_some_and(|l| l.loading.is_some());
            let text = if loading { "  … reading" } else { "  … more: move here to load them" };
            canvas.put(x, line.y, room, text, Tone::Dim);
        }
        RowKind::Failed { text, .. } => {
            canvas.put(x, line.y, room, &format!("  ✗ {text}"), Tone::Bad);
        }
    }
}

/// The length of the part of a name that its directory shows already.
fn parent_length(tree: &Tree, name: &[u8]) -> usize {
    let directory = parent(name).len();
    // A root may end inside a name. Then the first level shows the whole name.
    if directory < tree.root.len() {
        let root = parent(&tree.root).len();
        return if tree.root.last() == Some(&separator()) { tree.root.len() } else { root };
    }
    directory
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_are_inside_the_terminal_at_any_size() {
        for (width, height) in (0..140).flat_map(|width| (0..50).map(move |it| (width, it))) {
            let terminal = Rect::new(0, 0, width, height);
            let parts = parts((width, height));
            for part in [parts.path, parts.tree, parts.value] {
                assert_eq!(part.intersection(terminal).area(), part.area(), "{width}x{height}");
            }
        }
    }
}
