//! Draws the screen Logs: the newest line at the bottom, JSON as text.

use super::axis;
use super::state::{LogsScreen, NodeLine};
use crate::cluster::shared::Shared;
use crate::keymap::action::Action;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::layout;
use crate::widgets::theme::Tone;
use etcd_facts::log_line::LogLine;
use operations::time::local_time;
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

pub fn draw(logs: &LogsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let offset_s = shared.session.utc_offset_s;
    let mut body = layout::frame(shared.size).body;
    let above = layout::take(&mut body, axis::height(&logs.past, shared));
    axis::draw(&logs.past, shared, canvas, above);
    let inner = canvas.frame(body, &title(logs, shared), true);
    let height = usize::from(inner.height);
    let room = usize::from(inner.width.saturating_sub(2));
    let names = shared.cluster.nodes().iter().map(|node| node.name.len());
    let longest_name = names.max().unwrap_or(0);
    // From the bottom up, because a wrapped line takes several rows.
    let mut rows: Vec<Vec<Piece>> = Vec::new();
    for line in logs.newest().skip(logs.back) {
        if rows.len() >= height {
            break;
        }
        let pieces = line_pieces(logs, line, longest_name, offset_s);
        if logs.wrap {
            rows.extend(wrapped(pieces, room).into_iter().rev());
        } else {
            rows.push(pieces);
        }
    }
    rows.truncate(height);
    if rows.is_empty() {
        let chosen = logs.past.chosen.as_ref();
        let text = match (logs.is_empty(), logs.filter.is_empty()) {
            _ if chosen.is_some_and(|it| it.asked.is_some()) => "reading its lines …",
            _ if chosen.is_some_and(|it| it.lines.is_empty()) => {
                "its lines could not be read again"
            }
            (true, _) => "no lines yet",
            (false, true) => "no lines of this node yet",
            (false, false) => "no line matches the filter; esc clears it",
        };
        canvas.put(inner.x + 1, inner.y, inner.width, text, Tone::Dim);
    }
    for (row, pieces) in rows.iter().rev().enumerate() {
        canvas.line(inner.x + 1, inner.y + row as u16, room as u16, pieces);
    }
}

fn title(logs: &LogsScreen, shared: &Shared) -> Vec<Piece> {
    let offset_s = shared.session.utc_offset_s;
    let node = logs.node.as_deref().unwrap_or("all nodes");
    let mut title = vec![(Tone::Title, format!("Logs {node}"))];
    if !logs.filter.is_empty() {
        title.push((Tone::Warn, format!(" /{}", logs.filter)));
    }
    let chosen = logs.past.chosen.as_ref();
    title.push(match (logs.paused, logs.back) {
        _ if chosen.is_some() => {
            let part = if chosen.is_some_and(|it| it.is_cut) { "the beginning of " } else { "" };
            let key = shared.key("Logs", Action::Follow);
            (Tone::Warn, format!(" ‖ {part}the episode, press {key} to follow"))
        }
        (false, _) => (Tone::Good, " ● following".to_owned()),
        (true, 0) => (Tone::Warn, " ‖ paused".to_owned()),
        (true, back) => {
            (Tone::Warn, format!(" ‖ {} below, press f to follow", text::count(back, "line")))
        }
    });
    if !logs.raw {
        title.push((Tone::Dim, format!(" {}", text::zone(offset_s))));
    }
    title.extend(chosen.and_then(|it| it.error.as_ref()).map(|why| (Tone::Bad, format!(" {why}"))));
    title
}

fn line_pieces(logs: &LogsScreen, line: &NodeLine, name_width: usize, offset_s: i32) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::new();
    if logs.node.is_none() {
        pieces.push((Tone::Node, format!("{:<name_width$} ", line.node)));
    }
    if logs.raw {
        pieces.push((Tone::Text, text::printable(&line.text)));
    } else {
        pieces.extend(readable(&line.text, offset_s));
    }
    pieces
}

/// Breaks a line into rows of at most `width` columns; continuation rows are indented.
fn wrapped(pieces: Vec<Piece>, width: usize) -> Vec<Vec<Piece>> {
    const INDENT: &str = "    ";
    let mut rows: Vec<Vec<Piece>> = vec![Vec::new()];
    let mut used = 0;
    for (tone, content) in pieces {
        let mut part = String::new();
        for cluster in content.graphemes(true) {
            let columns = cluster.width();
            if used + columns > width && used > INDENT.len() {
                push(&mut rows, tone, std::mem::take(&mut part));
                rows.push(vec![(Tone::Dim, INDENT.to_owned())]);
                used = INDENT.len();
            }
            used += columns;
            part.push_str(cluster);
        }
        push(&mut rows, tone, part);
    }
    rows
}

fn push(rows: &mut [Vec<Piece>], tone: Tone, part: String) {
    if let (Some(row), false) = (rows.last_mut(), part.is_empty()) {
        row.push((tone, part));
    }
}

/// Makes a JSON log line readable: `{"level":"info","ts":"…","msg":"…","a":1}` becomes
/// `15:04:05.123 info  msg  a=1`, in the zone `offset_s` seconds east of UTC.
pub fn readable(line: &str, offset_s: i32) -> Vec<Piece> {
    let Some(LogLine { time, level, message, fields, .. }) = LogLine::parse(line) else {
        return vec![(Tone::Text, text::printable(line))];
    };
    let clock = local_time(&time, offset_s).unwrap_or(time);
    let tone = match level.as_str() {
        "warn" | "warning" => Tone::Warn,
        "error" | "fatal" | "panic" | "dpanic" => Tone::Bad,
        "debug" | "trace" => Tone::Dim,
        _ => Tone::Text,
    };
    let mut pieces = vec![
        (Tone::Dim, format!("{clock:<12} ")),
        (if tone == Tone::Text { Tone::Dim } else { tone }, format!("{level:<5} ")),
        (tone, text::printable(&message)),
    ];
    for (name, value) in fields {
        pieces.push((Tone::Dim, format!("  {name}=")));
        pieces.push((Tone::Text, text::printable(&value)));
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(line: &str) -> String {
        readable(line, 0).into_iter().map(|(_, text)| text).collect()
    }

    #[test]
    fn json_lines_read_as_sentences() {
        let line = r#"{"level":"warn","ts":"2026-01-02T03:04:05.678901Z","caller":"x.go:1","msg":"lost leader","term":7}"#;
        assert_eq!(plain(line), "03:04:05.678 warn  lost leader  term=7");
        assert_eq!(readable(line, 0)[2].0, Tone::Warn);
    }

    #[test]
    fn wrapping_keeps_every_character_and_the_width() {
        let pieces = vec![(Tone::Dim, "12345678".to_owned()), (Tone::Bad, "abcdefghij".to_owned())];
        let rows = wrapped(pieces, 10);
        let texts: Vec<String> =
            rows.iter().map(|row| row.iter().map(|(_, text)| text.as_str()).collect()).collect();
        assert_eq!(texts, ["12345678ab", "    cdefgh", "    ij"]);
    }

    #[test]
    fn nested_fields_and_plain_lines_are_understood() {
        let line = r#"{"timestamp":"2026-01-02T03:04:05Z","level":"INFO","fields":{"message":"ready","id":1},"target":"node"}"#;
        assert_eq!(plain(line), "03:04:05     info  ready  id=1");
        assert_eq!(plain("panic:\tboom"), "panic: boom");
    }
}
