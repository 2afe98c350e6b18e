//! Lays out the Markdown of reports: headings, lists, tables and fenced text.
//!
//! Anything else is shown as it is written, so that nothing of a report is lost.

use crate::widgets::canvas::Piece;
use crate::widgets::theme::Tone;
use unicode_width::UnicodeWidthStr;

/// The lines of a document, of at most `width` columns.
pub fn lines(document: &str, width: usize) -> Vec<Vec<Piece>> {
    let mut out: Vec<Vec<Piece>> = Vec::new();
    // The backticks with which fenced text has begun.
    let mut fence = 0;
    let mut table: Vec<Vec<String>> = Vec::new();
    for line in document.lines() {
        let line = line.trim_end();
        let ticks = line.len() - line.trim_start_matches('`').len();
        let fenced = fence > 0;
        if ticks >= fence.max(3) {
            fence = if fenced { 0 } else { ticks };
            continue;
        }
        if !fenced && line.starts_with('|') {
            table.extend(row(line));
            continue;
        }
        flush(&mut out, &mut table, width);
        if fenced {
            out.push(vec![(Tone::Dim, text::fit(&text::printable(line), width))]);
        } else {
            plain(&mut out, line, width);
        }
    }
    flush(&mut out, &mut table, width);
    out
}

fn plain(out: &mut Vec<Vec<Piece>>, line: &str, width: usize) {
    let heading = line.trim_start_matches('#');
    if heading.len() < line.len() && heading.starts_with(' ') {
        wrap(out, "", heading.trim(), width, Tone::Title);
        return;
    }
    let content = line.trim_start();
    let indent = " ".repeat((line.len() - content.len()).min(width / 4));
    match content.strip_prefix("- ").or_else(|| content.strip_prefix("* ")) {
        Some(item) => wrap(out, &format!("{indent}• "), item, width, Tone::Text),
        None => wrap(out, &indent, content, width, Tone::Text),
    }
}

/// Adds wrapped text behind a head; further lines are indented as far.
fn wrap(out: &mut Vec<Vec<Piece>>, head: &str, content: &str, width: usize, tone: Tone) {
    let content = unmarked(content);
    let room = width.saturating_sub(head.width()).max(1);
    for (index, line) in text::wrap(&content, room).into_iter().enumerate() {
        let head = if index == 0 { head.to_owned() } else { " ".repeat(head.width()) };
        out.push(vec![(Tone::Dim, head), (tone, line)]);
    }
}

/// Removes the marks for bold and code, and the backslashes that protect other marks.
fn unmarked(text: &str) -> String {
    let (mut out, mut is_code) = (String::new(), false);
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        match c {
            '`' => is_code = !is_code,
            _ if is_code => out.push(c),
            '\\' => out.push(characters.next_if(char::is_ascii_punctuation).unwrap_or(c)),
            '*' if characters.next_if_eq(&'*').is_some() => {}
            _ => out.push(c),
        }
    }
    text::printable(&out)
}

/// The cells of a table row; `None` for the line below the head.
fn row(line: &str) -> Option<Vec<String>> {
    let inner = line.trim_matches('|');
    if inner.chars().all(|c| matches!(c, '-' | ':' | '|' | ' ')) {
        return None;
    }
    let mut is_escaped = false;
    let cells = inner.split(|c| {
        let ends_cell = c == '|' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends_cell
    });
    Some(cells.map(|cell| unmarked(cell.trim())).collect())
}

/// Adds the table that was collected. If it is too wide, the widest columns are wrapped.
fn flush(out: &mut Vec<Vec<Piece>>, table: &mut Vec<Vec<String>>, width: usize) {
    let rows = std::mem::take(table);
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    if columns == 0 {
        return;
    }
    let mut widths: Vec<usize> = (0..columns)
        .map(|at| rows.iter().filter_map(|row| row.get(at)).map(|c| c.width()).max().unwrap_or(0))
        .collect();
    let room = width.saturating_sub(2 * (columns - 1));
    while widths.iter().sum::<usize>() > room {
        let Some(widest) = (0..columns).max_by_key(|at| widths[*at]) else { break };
        if widths[widest] <= 4 {
            break;
        }
        widths[widest] -= 1;
    }
    for (index, row) in rows.iter().enumerate() {
        let tone = if index == 0 { Tone::Title } else { Tone::Text };
        let cells: Vec<Vec<String>> = widths
            .iter()
            .enumerate()
            .map(|(at, width)| text::wrap(row.get(at).map_or("", String::as_str), *width))
            .collect();
        let height = cells.iter().map(Vec::len).max().unwrap_or(1);
        for line in 0..height {
            let piece = |(at, cell): (usize, &Vec<String>)| {
                let content = cell.get(line).map_or("", String::as_str);
                let gap = if at + 1 < columns { 2 } else { 0 };
                let padding = " ".repeat(widths[at].saturating_sub(content.width()) + gap);
                (tone, format!("{content}{padding}"))
            };
            out.push(cells.iter().enumerate().map(piece).collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(document: &str, width: usize) -> Vec<String> {
        let join = |line: Vec<Piece>| {
            line.into_iter().map(|(_, text)| text).collect::<String>().trim_end().to_owned()
        };
        lines(document, width).into_iter().map(join).collect()
    }

    #[test]
    fn headings_lists_and_tables_are_laid_out() {
        let document =
            "# Head\n\n- a `b` **c**\n- d\n\n| x | yy |\n|---|---|\n| 1 | 2 |\n| 333 | 4 |\n";
        assert_eq!(
            shown(document, 40),
            ["Head", "", "• a b c", "• d", "", "x    yy", "1    2", "333  4"]
        );
    }

    #[test]
    fn wide_tables_are_wrapped_and_no_word_is_lost() {
        let document = "| lane | expected |\n|--|--|\n| put | an outage of one or two timeouts |\n";
        for line in super::lines(document, 24) {
            let width: usize = line.iter().map(|(_, text)| text.width()).sum();
            assert!(width <= 24, "{line:?}");
        }
        let lines = shown(document, 24);
        let all = lines.join(" ");
        for word in ["put", "outage", "timeouts"] {
            assert!(all.contains(word), "{lines:?}");
        }
    }

    #[test]
    fn fenced_text_and_control_characters_are_shown_as_they_are() {
        assert_eq!(shown("```\n# not a head\n```", 40), ["# not a head"]);
        assert_eq!(shown("a\u{1b}[2Jb", 40), ["a [2Jb"]);
    }

    #[test]
    fn any_width_is_survived() {
        let document = "# h\n- item\n| a | b | c |\n|-|-|-|\n| 1 | 2 | 3 |\n```\nx\n```\ntext";
        for width in 0..20 {
            lines(document, width);
        }
    }

    #[test]
    fn escaped_text_is_shown_as_it_was() {
        let text = r"<a>|`b` **c** \";
        assert_eq!(
            shown(&format!("| {} | d |", text::markup::markdown(text)), 40),
            [format!("{text}  d")]
        );
        assert_eq!(shown(&text::markup::markdown_block("```\n# a"), 40), ["```", "# a"]);
    }
}
