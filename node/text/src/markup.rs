//! Writes text into Markdown, HTML and XML.
//!
//! # Invariant
//! Whatever the text is, it is shown as text: it opens no element, link, cell or block.

/// Escapes text for elements and attributes of HTML and XML. Characters that XML cannot represent
/// are replaced.
pub fn html(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars().map(representable) {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            c => out.push(c),
        }
    }
    out
}

fn representable(c: char) -> char {
    match c {
        '\n' | '\t' => c,
        c if c.is_control() || c == '\u{fffe}' || c == '\u{ffff}' => '\u{fffd}',
        c => c,
    }
}

fn one_line(text: &str) -> String {
    text.replace(['\n', '\r', '\t'], " ").chars().map(representable).collect()
}

/// Escapes text for a heading, a paragraph, an item or a cell of Markdown. Line breaks become spaces.
pub fn markdown(text: &str) -> String {
    let characters: Vec<char> = one_line(text).trim_matches(' ').chars().collect();
    let digits = characters.iter().take_while(|c| c.is_ascii_digit()).count();
    let mut out = String::with_capacity(text.len());
    for (at, c) in characters.iter().enumerate() {
        let (before, after) = (characters[..at].last(), characters.get(at + 1));
        let in_word = [before, after].iter().all(|c| c.is_some_and(|c| c.is_alphanumeric()));
        let ends_word = after.is_none_or(|c| *c == ' ');
        let is_mark = match c {
            '\\' | '`' | '*' | '[' | ']' | '<' | '|' | '~' | '$' | '#' | '&' => true,
            '_' => !in_word,
            '>' | '=' => at == 0,
            '-' | '+' => at == 0 && (ends_word || after == Some(c)),
            '.' | ')' => at == digits && at > 0 && ends_word,
            _ => false,
        };
        out.extend(is_mark.then_some('\\').into_iter().chain([*c]));
    }
    out
}

/// Like [`markdown`] for what an author wrote: paragraphs stay, and so does `code` in backticks.
pub fn markdown_prose(text: &str) -> String {
    let paragraph = |text: &str| {
        let parts: Vec<&str> = text.split('`').collect();
        if parts.len().is_multiple_of(2) || text.contains("``") {
            return markdown(text);
        }
        let mut out = String::new();
        for (index, part) in parts.into_iter().enumerate() {
            let space = |is_there: bool| if is_there { " " } else { "" };
            if index % 2 == 1 {
                out += &format!("`{}`", one_line(part));
            } else {
                out += space(part.starts_with(char::is_whitespace));
                out += &markdown(part);
                out += space(part.ends_with(char::is_whitespace) && !part.trim().is_empty());
            }
        }
        out
    };
    let text = crate::unix(text);
    let paragraphs = text.split("\n\n").map(str::trim).filter(|text| !text.is_empty());
    paragraphs.map(paragraph).collect::<Vec<_>>().join("\n\n")
}

/// Text as code within a line or a cell. Text that could end the code or the cell is escaped instead.
pub fn markdown_code(text: &str) -> String {
    match text.contains(['`', '|']) || text.trim().is_empty() {
        true => markdown(text),
        false => format!("`{}`", one_line(text)),
    }
}

/// Lines in a fence that none of them can close.
pub fn markdown_block(text: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    let lines: String = crate::unix(text).chars().map(representable).collect();
    format!("{fence}text\n{}\n{fence}", lines.trim_end_matches('\n'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn html_has_no_markup_and_no_control_character() {
        let escaped = "&lt;b a=&quot;&#39;&amp;&quot;&gt;\u{fffd}[31m\n";
        assert_eq!(html("<b a=\"'&\">\u{1b}[31m\n"), escaped);
    }

    #[test]
    fn marks_of_markdown_are_escaped_and_other_text_is_left_readable() {
        for (text, escaped) in [
            ("<img/src=x> &amp;", r"\<img/src=x> \&amp;"),
            ("![a](b) *c* _d_ `e` ~f~ $g$", r"!\[a\](b) \*c\* \_d\_ \`e\` \~f\~ \$g\$"),
            ("a\\|b\r\n# c", r"a\\\|b  \# c"),
            ("    - a", r"\- a"),
            ("---", r"\---"),
            ("> a", r"\> a"),
            ("12. a", r"12\. a"),
            ("3.7.5 of etcd_server > -1 (n1)", "3.7.5 of etcd_server > -1 (n1)"),
        ] {
            assert_eq!(markdown(text), escaped);
        }
    }

    #[test]
    fn code_cannot_be_left() {
        assert_eq!(markdown_code("put <a>\nb"), "`put <a> b`");
        assert_eq!(markdown_code("a`<b>|"), r"a\`\<b>\|");
        assert_eq!(markdown_block("a\r````\n<b>\n"), "`````text\na\n````\n<b>\n`````");
        assert_eq!(markdown_prose("Run `a <b>`\nor <c>.\n\n`d"), "Run `a <b>` or \\<c>.\n\n\\`d");
    }
}
