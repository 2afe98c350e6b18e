//! Parses Prometheus' text format: one sample on each line, `name{label="value"} number`.
//!
//! A line that is not a sample is skipped, so a damaged page loses no more than what is damaged.

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample<'a> {
    pub name: &'a str,
    /// As written, without the braces.
    labels: &'a str,
    pub value: f64,
}

/// The samples of a page.
pub fn samples(page: &str) -> impl Iterator<Item = Sample<'_>> {
    page.lines().filter_map(Sample::parse)
}

impl<'a> Sample<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let line = line.trim();
        let end = line.find(|c: char| c == '{' || c.is_whitespace())?;
        let (name, rest) = line.split_at(end);
        if name.is_empty() || name.starts_with('#') {
            return None;
        }
        let (labels, rest) = match rest.strip_prefix('{') {
            Some(rest) => {
                let end = unquoted(rest, b'}')?;
                (&rest[..end], &rest[end + 1..])
            }
            None => ("", rest),
        };
        let mut words = rest.split_whitespace();
        let value = words.next()?.parse().ok()?;
        // A timestamp may follow.
        let is_complete = words.next().is_none_or(|time| time.parse::<i64>().is_ok());
        (is_complete && words.next().is_none()).then_some(Self { name, labels, value })
    }

    pub fn label(&self, name: &str) -> Option<Cow<'a, str>> {
        let mut rest = self.labels;
        loop {
            let (key, value) = rest.split_once('=')?;
            let value = value.trim_start().strip_prefix('"')?;
            let end = closing_quote(value)?;
            if key.trim() == name {
                return Some(unescape(&value[..end]));
            }
            rest = value[end + 1..].trim_start().strip_prefix(',')?;
        }
    }
}

/// Where a character is first found outside of quotes.
fn unquoted(text: &str, wanted: u8) -> Option<usize> {
    let mut at = 0;
    loop {
        match text.as_bytes().get(at)? {
            b'"' => at += closing_quote(&text[at + 1..])? + 2,
            byte if *byte == wanted => return Some(at),
            _ => at += 1,
        }
    }
}

/// The length of a quoted text, from after its first quote.
fn closing_quote(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    })
}

fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('n') => out.push('\n'),
                other => out.extend(other),
            },
            other => out.push(other),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parse(line: &str) -> Option<(&str, f64)> {
        Sample::parse(line).map(|sample| (sample.name, sample.value))
    }

    #[test]
    fn samples_have_a_name_labels_and_a_number() {
        assert_eq!(parse("a 1"), Some(("a", 1.0)));
        assert_eq!(parse("a{} 1.5e+06 1395066363000"), Some(("a", 1_500_000.0)));
        assert_eq!(parse("a_bucket{le=\"+Inf\"}\t+Inf"), Some(("a_bucket", f64::INFINITY)));
        assert!(parse("a NaN").is_some_and(|(_, value)| value.is_nan()));
        for other in
            ["", "#", "# HELP a b", "# TYPE a gauge", "a", "a b", "a{ 1", "a{x=\"} 1", "a 1 2 3"]
        {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn quoted_values_may_have_any_character() {
        let sample = Sample::parse(r#"a{x="}\"\\",b = "c,d=\"e\"\n", le="0.5",} 7"#).expect("one");
        assert_eq!(sample.value, 7.0);
        let label = |name| sample.label(name).map(Cow::into_owned);
        assert_eq!(label("x").as_deref(), Some("}\"\\"));
        assert_eq!(label("b").as_deref(), Some("c,d=\"e\"\n"));
        assert_eq!(label("le").as_deref(), Some("0.5"));
        assert_eq!(label("d"), None);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(page in r#"([a-z_{}="\\,# 0-9éλ]|\PC|\n){0,200}"#) {
            for sample in samples(&page) {
                sample.label("le");
            }
        }

        #[test]
        fn a_written_sample_is_read_back(value in any::<f64>(), text in "\\PC*") {
            let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let line = format!("a{{to=\"{escaped}\",le=\"1\"}} {value}");
            let sample = Sample::parse(&line).expect("a sample");
            let label = |name| sample.label(name).map(Cow::into_owned);
            prop_assert_eq!(label("to"), Some(text));
            prop_assert_eq!(label("le"), Some("1".to_owned()));
            prop_assert!(sample.value == value || value.is_nan());
        }
    }
}
