//! Rewrites white space that etcd's parser takes and ours refuses: a tab after the colon of a key,
//! and lines inside brackets or quotes that are not indented.
//!
//! # Invariant
//! Only white space without meaning changes, and every line keeps its number.

/// What is open at the end of a line.
#[derive(Default)]
struct OpenMarks {
    brackets: usize,
    quote: Option<char>,
}

/// The text with a space after each key, and with indented continuation lines.
pub fn repaired(text: &str) -> String {
    let (mut out, mut open, mut indent) = (String::new(), OpenMarks::default(), 0);
    for line in text.split_inclusive('\n') {
        if open.brackets > 0 || open.quote.is_some() {
            // Bounded, so that the result stays in proportion to the text.
            out.push_str(&" ".repeat(indent.min(32) + 1));
        } else {
            indent = line.len() - line.trim_start_matches([' ', '-']).len();
        }
        copy_line(line, &mut open, &mut out);
    }
    out
}

fn copy_line(line: &str, open: &mut OpenMarks, out: &mut String) {
    // Brackets and quotes have a meaning only where a value may begin.
    let mut is_start = true;
    let mut before = ' ';
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        let is_tab_of_key = open.quote.is_none() && (before, character) == (':', '\t');
        out.push(if is_tab_of_key { ' ' } else { character });
        let next = characters.peek().copied().unwrap_or('\n');
        match (open.quote, character) {
            (Some('"'), '\\') if next != '\n' => out.extend(characters.next()),
            (Some('\''), '\'') if next == '\'' => out.extend(characters.next()),
            (Some(quote), _) if character == quote => (open.quote, is_start) = (None, false),
            (Some(_), _) | (None, ' ' | '\t') => {}
            (None, '#') if before.is_whitespace() => return out.extend(characters),
            (None, '"' | '\'') if is_start => open.quote = Some(character),
            (None, '[' | '{') if is_start => open.brackets += 1,
            (None, ']' | '}') => {
                (open.brackets, is_start) = (open.brackets.saturating_sub(1), false)
            }
            (None, ',') => is_start = open.brackets > 0,
            (None, ':') => is_start = next.is_whitespace() || matches!(before, '"' | '\''),
            (None, '-') => is_start &= next.is_whitespace(),
            _ => is_start = false,
        }
        before = character;
    }
}
