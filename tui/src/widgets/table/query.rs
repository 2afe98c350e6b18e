//! The language of filters: `web !test ~^n[12] size>10k lease!=none age<5m`.
//!
//! Terms are separated by spaces, and a row must pass all of them. A plain word must be part of a
//! text column, in any case unless the word has an upper case letter. `~` begins a regular
//! expression, `!` inverts a term, quotes keep spaces together. `column<value` compares; what the
//! value may be depends on the column.

use super::column::Value;
use regex::{Regex, RegexBuilder};
use text::parse::{self, ParseError};

/// Memory that a regular expression may take: a typed one needs a fraction of it.
const REGEX_BYTES: usize = 1 << 20;

/// What a column can be compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Number,
    Size,
    Time,
}

/// A column that terms can name.
#[derive(Clone, Debug)]
pub struct Known {
    pub name: String,
    pub kind: Kind,
    /// Whether its values change with time alone.
    pub passes: bool,
}

impl Known {
    pub fn new(name: &str, kind: Kind) -> Self {
        Self { name: name.to_owned(), kind, passes: false }
    }

    /// `size>10k`
    pub fn example(&self) -> String {
        let rest = match self.kind {
            Kind::Text => "=…",
            Kind::Number => ">10",
            Kind::Size => ">10k",
            Kind::Time => "<5m",
        };
        format!("{}{rest}", self.name)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Query {
    text: String,
    terms: Vec<Term>,
    depends_on_time: bool,
}

#[derive(Clone, Debug)]
struct Term {
    inverse: bool,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    Contains(Regex),
    Column(usize, Comparison, Bound),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    More,
    AtLeast,
    Like,
}

/// The longer of two that begin alike comes first.
const COMPARISONS: [(&str, Comparison); 7] = [
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("=", Comparison::Equal),
    ("<", Comparison::Less),
    (">", Comparison::More),
    ("~", Comparison::Like),
];

#[derive(Clone, Debug)]
enum Bound {
    /// `none`: no value.
    None,
    Number(i64),
    /// Matches the whole text for `=`, any part of it for `~`.
    Text(Regex),
}

impl Query {
    /// Reads a filter. The error says what is wrong and what could be written.
    pub fn parse(text: &str, columns: &[Known]) -> Result<Self, String> {
        let mut query = Self { text: text.trim().to_owned(), ..Self::default() };
        for word in words(text) {
            let (inverse, rest) = match word.strip_prefix('!') {
                Some(rest) => (true, rest),
                None => (false, word.as_str()),
            };
            // A term that is just begun.
            if rest.is_empty() || rest == "~" {
                continue;
            }
            let test = match (rest.strip_prefix('~'), comparison(rest)) {
                (Some(pattern), _) => Test::Contains(pattern_of(&unquoted(pattern))?),
                (None, Some((name, how, value))) => {
                    let (at, column) = find(columns, name, rest)?;
                    query.depends_on_time |= column.passes;
                    Test::Column(at, how, bound(column, how, &unquoted(value))?)
                }
                (None, None) => Test::Contains(pattern_of(&regex::escape(&unquoted(rest)))?),
            };
            query.terms.push(Term { inverse, test });
        }
        Ok(query)
    }

    /// The filter as it was typed.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// Whether a term is about this column.
    pub fn names(&self, column: usize) -> bool {
        self.terms.iter().any(|term| matches!(term.test, Test::Column(at, ..) if at == column))
    }

    pub fn depends_on_time(&self) -> bool {
        self.depends_on_time
    }

    /// Whether a row with this number of columns passes. `value` returns the value of a column.
    pub fn matches<'a>(&self, columns: usize, value: impl Fn(usize) -> Value<'a>) -> bool {
        self.terms.iter().all(|term| term.inverse != term.test.passes(columns, &value))
    }
}

impl Test {
    fn passes<'a>(&self, columns: usize, value: &impl Fn(usize) -> Value<'a>) -> bool {
        match self {
            Self::Contains(pattern) => (0..columns)
                .any(|at| matches!(value(at), Value::Text(text) if pattern.is_match(&text))),
            Self::Column(at, how, bound) => how.holds(&value(*at), bound),
        }
    }
}

impl Comparison {
    fn holds(self, value: &Value<'_>, bound: &Bound) -> bool {
        let equal = match (value, bound) {
            (Value::None, Bound::None) => true,
            (Value::Text(text), Bound::Text(pattern)) => pattern.is_match(text),
            (Value::Number(value), Bound::Number(bound)) => match self {
                Self::Less => return value < bound,
                Self::AtMost => return value <= bound,
                Self::More => return value > bound,
                Self::AtLeast => return value >= bound,
                _ => value == bound,
            },
            _ => false,
        };
        equal != (self == Self::NotEqual)
    }
}

/// Splits at spaces outside of quotes. The quotes stay.
fn words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quoted = false;
    for c in text.chars() {
        quoted ^= c == '"';
        match words.last_mut() {
            Some(word) if quoted || !c.is_whitespace() => word.push(c),
            _ => words.push(String::new()),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn unquoted(word: &str) -> String {
    word.replace('"', "")
}

/// `size>10k` → (size, >, 10k); `None` if the term does not begin with a name and a comparison.
fn comparison(term: &str) -> Option<(&str, Comparison, &str)> {
    let end = term.find(|c: char| !c.is_ascii_alphanumeric() && c != '-')?;
    let (name, rest) = term.split_at(end);
    let (sign, how) = COMPARISONS.iter().find(|(sign, _)| rest.starts_with(sign))?;
    name.starts_with(|c: char| c.is_ascii_alphabetic()).then(|| (name, *how, &rest[sign.len()..]))
}

fn find<'a>(columns: &'a [Known], name: &str, term: &str) -> Result<(usize, &'a Known), String> {
    let found = columns.iter().enumerate().find(|(_, it)| it.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        let names: Vec<&str> = columns.iter().map(|it| it.name.as_str()).collect();
        format!("no column {name} (known: {}). \"{term}\" in quotes is text", names.join(", "))
    })
}

fn bound(column: &Known, how: Comparison, value: &str) -> Result<Bound, String> {
    let Known { name, kind, .. } = column;
    let ordered = !matches!(how, Comparison::Equal | Comparison::NotEqual | Comparison::Like);
    if value == "none" && !ordered {
        return Ok(Bound::None);
    }
    match kind {
        Kind::Text if ordered => Err(format!("{name} is text: compare it with =, != or ~")),
        Kind::Text if value.is_empty() => Err(format!("{name}: write a text, or none")),
        Kind::Text if how == Comparison::Like => pattern_of(value).map(Bound::Text),
        Kind::Text => pattern_of(&format!("^{}$", regex::escape(value))).map(Bound::Text),
        _ if how == Comparison::Like => {
            Err(format!("{name} is not text: compare it with =, !=, < or >"))
        }
        Kind::Number => {
            number(value, count).ok_or_else(|| format!("{name}: write a number such as 120 or 10k"))
        }
        Kind::Size => number(value, |text| saturated(parse::size(text)))
            .ok_or_else(|| format!("{name}: write a size such as 500, 10k, 2M or 1G")),
        Kind::Time => number(value, |text| {
            saturated(parse::duration_in(text, "s").map(|it| it.as_millis() as u64))
        })
        .ok_or_else(|| format!("{name}: write a time such as 30s, 5m, 2h or 1d")),
    }
}

/// A number with a sign and separators, whose amount `read` knows.
fn number(text: &str, read: fn(&str) -> Option<i64>) -> Option<Bound> {
    let text = text.to_lowercase().replace([',', '_'], "");
    let (sign, amount) = text.strip_prefix('-').map_or((1, &*text), |amount| (-1, amount));
    Some(Bound::Number(sign * read(amount)?))
}

/// `120`, `1.5k`, `2m`.
fn count(text: &str) -> Option<i64> {
    let mut units = [("k", 1_000), ("m", 1_000_000), ("", 1)].into_iter();
    let (digits, factor) = units.find_map(|(unit, by)| Some((text.strip_suffix(unit)?, by)))?;
    let plain = digits.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    let value: f64 = digits.parse().ok().filter(|_| plain)?;
    Some(digits.parse().map_or((value * factor as f64) as i64, |it: i64| it.saturating_mul(factor)))
}

/// A bound may be larger than any value.
fn saturated(read: Result<u64, ParseError>) -> Option<i64> {
    match read {
        Err(ParseError::TooLarge(_)) => Some(i64::MAX),
        read => read.ok().map(u64::cast_signed),
    }
}

/// A regular expression. Case matters only if it has an upper case letter.
fn pattern_of(pattern: &str) -> Result<Regex, String> {
    let mut builder = RegexBuilder::new(pattern);
    builder.case_insensitive(!has_upper_case(pattern)).size_limit(REGEX_BYTES);
    builder.build().map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => "this regular expression is too large".to_owned(),
        // The last line says what is wrong; the others draw where.
        error => {
            let text = error.to_string();
            let last = text.lines().last().unwrap_or_default();
            format!("~{pattern}: {}", last.trim_start_matches("error: "))
        }
    })
}

/// Whether a letter is in upper case. `\S` and other classes do not count.
fn has_upper_case(pattern: &str) -> bool {
    let mut escaped = false;
    pattern.chars().any(|c| {
        let counts = !escaped && c.is_uppercase();
        escaped = !escaped && c == '\\';
        counts
    })
}
