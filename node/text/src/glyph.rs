//! Finds invisible characters in keys and values. With them, two different keys could look the
//! same.
//!
//! Text is examined in grapheme clusters: a letter with its marks, an emoji with its modifiers.
//! Characters that a terminal does not draw, or that change the direction of the text, are
//! invisible.

use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

/// The clusters of a text, and whether each is visible.
pub fn clusters(text: &str) -> impl Iterator<Item = (&str, bool)> {
    text.graphemes(true).map(|cluster| (cluster, is_visible(cluster)))
}

/// Whether all characters of a cluster are visible.
fn is_visible(cluster: &str) -> bool {
    let mut before = None;
    let all = cluster.chars().all(|c| {
        let shown =
            if is_hidden(c) { before.is_some_and(|before| shapes(before, c)) } else { true };
        before = Some(c);
        shown
    });
    all && cluster.width() > 0
}

/// Characters that are not drawn: control characters, white space other than spaces, joiners,
/// selectors, tags, and direction marks. The ideographic space is as wide as its text.
fn is_hidden(c: char) -> bool {
    c.is_control()
        || (c.is_whitespace() && !matches!(c, ' ' | '\u{3000}'))
        || matches!(c,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
            | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e0fff}')
}

/// Whether a hidden character changes the form of the one before it, as some scripts require.
fn shapes(before: char, hidden: char) -> bool {
    let is_symbol = matches!(before, '\u{2190}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}');
    match hidden {
        '\u{200c}' | '\u{200d}' => {
            // Arabic, the scripts of India, Burmese, Khmer and Mongolian join letters.
            let joins = matches!(before, '\u{620}'..='\u{dff}' | '\u{1000}'..='\u{109f}'
                | '\u{1780}'..='\u{18af}');
            joins || is_symbol || before == '\u{fe0f}'
        }
        '\u{fe0e}' | '\u{fe0f}' => is_symbol || matches!(before, '0'..='9' | '#' | '*' | '©' | '®'),
        // The flags of England, Scotland and Wales.
        '\u{e0020}'..='\u{e007f}' => matches!(before, '\u{1f3f4}' | '\u{e0020}'..='\u{e007f}'),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(text: &str) -> Vec<&str> {
        clusters(text).filter(|(_, visible)| !visible).map(|(cluster, _)| cluster).collect()
    }

    #[test]
    fn text_of_every_script_is_visible() {
        for text in [
            "नमस्ते दुनिया",
            "สวัสดี น้ำ",
            "தமிழ்",
            "ကို",
            "می\u{200c}خواهم",
            "क्\u{200d}ष",
            "👩‍👩‍👧 👍🏽 ❤️ 1️⃣ 🇩🇪 🏴‍☠️",
            "🏴\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}",
            "cafe\u{301} 鍵\u{3000}ключ",
        ] {
            assert_eq!(hidden(text), [""; 0], "{text}");
        }
    }

    #[test]
    fn invisible_characters_are_found() {
        for c in
            "\u{0}\u{7f}\u{85}\u{a0}\u{ad}\u{200b}\u{200e}\u{202e}\u{2066}\u{2028}\u{feff}\u{2800}"
                .chars()
        {
            assert_eq!(hidden(&format!("a{c}b")).len(), 1, "{c:?}");
        }
        assert_eq!(hidden("a\u{200d}b"), ["a\u{200d}"], "Latin letters are not joined");
        assert_eq!(hidden("a\u{fe0f}"), ["a\u{fe0f}"]);
        assert_eq!(hidden("\u{301}"), ["\u{301}"], "a mark without a letter");
    }
}
