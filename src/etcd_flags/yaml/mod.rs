//! Parses the YAML of a configuration file like etcd: the first document counts, the last of
//! repeated keys counts, and `<<` merges maps.
//!
//! The library only supplies events. Its loader refuses repeated keys, copies every alias, and
//! recurses without a limit.
//!
//! # Invariant
//! With all aliases expanded, a document is at most [`DEPTH_MAX`] deep and [`SIZE_MAX`] large.

mod scalar;
mod white_space;

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use yaml_rust2::parser::{Event, Parser};

pub use scalar::Scalar;

const DEPTH_MAX: usize = 1000;
/// In bytes of text, and [`NODE_SIZE`] for each node.
const SIZE_MAX: usize = 16 << 20;
const NODE_SIZE: usize = 16;

/// Why a text is not a document.
#[derive(Debug, thiserror::Error)]
pub enum YamlError {
    #[error("{0}")]
    Syntax(#[from] yaml_rust2::ScanError),
    #[error("the key in line {0} is not text")]
    Key(usize),
    #[error("the value of << in line {0} is not a map or a list of maps")]
    Merge(usize),
    #[error("the !!binary value in line {0} is not text in base64")]
    Binary(usize),
    #[error("line {0} is nested more than {DEPTH_MAX} levels deep; remove that nesting")]
    TooDeep(usize),
    #[error("its aliases expand to more than 16 MiB in line {0}; write the values without aliases")]
    TooLarge(usize),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Scalar(Scalar),
    List(Vec<Rc<Value>>),
    /// In the order of the lines, with the entries of merged maps in place of `<<`.
    Map(Vec<Entry>),
}

/// One key of a map with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Where the key stands, from 1.
    pub line: usize,
    pub key: Rc<str>,
    pub value: Rc<Value>,
    /// Whether the same key occurs again below.
    pub is_overridden: bool,
}

/// The first document of a file.
pub struct Document {
    pub root: Rc<Value>,
    /// The first line of a later document that is not empty.
    pub ignored_from: Option<usize>,
}

/// Parses a text. An error is that of the text as it was written.
pub fn load(text: &str) -> Result<Document, YamlError> {
    let text = text.trim_start_matches('\u{feff}');
    parse(text).or_else(|error| match error {
        YamlError::Syntax(_) => parse(&white_space::repaired(text)).map_err(|_| error),
        error => Err(error),
    })
}

fn parse(text: &str) -> Result<Document, YamlError> {
    let mut parser = Parser::new_from_str(text);
    let mut tree = Tree::default();
    loop {
        match parser.next_token()? {
            (Event::DocumentEnd | Event::StreamEnd, _) => break,
            (event, mark) => tree.take(event, mark.line())?,
        }
    }
    let root = tree.root.unwrap_or_else(|| Rc::new(Value::Null));
    Ok(Document { root, ignored_from: next_content(&mut parser) })
}

fn next_content(parser: &mut Parser<std::str::Chars<'_>>) -> Option<usize> {
    loop {
        match parser.next_token() {
            Ok((Event::StreamEnd, _)) => return None,
            Ok((Event::DocumentStart | Event::DocumentEnd, _)) => {}
            Ok((Event::Scalar(text, ..), _)) if text.is_empty() => {}
            Ok((_, mark)) => return Some(mark.line()),
            Err(error) => return Some(error.marker().line()),
        }
    }
}

/// A complete value, with its size and depth when its aliases are expanded.
#[derive(Clone)]
struct Node {
    value: Rc<Value>,
    size: usize,
    depth: usize,
}

/// A list or map whose end has not come yet.
struct Collection {
    is_map: bool,
    anchor: usize,
    /// With their lines. In a map, keys and values alternate.
    children: Vec<(usize, Rc<Value>)>,
    /// The size of the document before it.
    size_before: usize,
    depth: usize,
}

/// Builds a document from events.
#[derive(Default)]
struct Tree {
    open: Vec<Collection>,
    anchors: HashMap<usize, Node>,
    size: usize,
    root: Option<Rc<Value>>,
}

impl Tree {
    fn take(&mut self, event: Event, line: usize) -> Result<(), YamlError> {
        match event {
            Event::MappingStart(anchor, _) | Event::SequenceStart(anchor, _) => {
                let is_map = matches!(event, Event::MappingStart(..));
                let (children, size_before) = (Vec::new(), self.size);
                self.open.push(Collection { is_map, anchor, children, size_before, depth: 1 });
                self.size += NODE_SIZE;
            }
            Event::MappingEnd | Event::SequenceEnd => self.close(line)?,
            Event::Scalar(text, style, anchor, tag) => {
                let size = NODE_SIZE + text.len();
                let value = scalar::value(text, style, tag).ok_or(YamlError::Binary(line))?;
                self.size += size;
                self.add(Node { value: Rc::new(value), size, depth: 0 }, anchor, line)?;
            }
            Event::Alias(anchor) => {
                // An alias inside its own anchor has no value yet.
                let empty = || Node { value: Rc::new(Value::Null), size: NODE_SIZE, depth: 0 };
                let node = self.anchors.get(&anchor).cloned().unwrap_or_else(empty);
                self.size += node.size;
                self.add(node, 0, line)?;
            }
            _ => {}
        }
        if self.open.len() > DEPTH_MAX {
            return Err(YamlError::TooDeep(line));
        }
        if self.size > SIZE_MAX { Err(YamlError::TooLarge(line)) } else { Ok(()) }
    }

    fn close(&mut self, line: usize) -> Result<(), YamlError> {
        let Some(Collection { is_map, anchor, children, size_before, depth }) = self.open.pop()
        else {
            return Ok(());
        };
        let value = if is_map {
            let entries = entries(&children)?;
            // Merged entries are copies.
            self.size += entries.len().saturating_sub(children.len()) * NODE_SIZE;
            Value::Map(entries)
        } else {
            Value::List(children.into_iter().map(|(_, value)| value).collect())
        };
        self.add(Node { value: Rc::new(value), size: self.size - size_before, depth }, anchor, line)
    }

    /// Adds a complete value to its collection; `anchor` is 0 if it has none.
    fn add(&mut self, node: Node, anchor: usize, line: usize) -> Result<(), YamlError> {
        if self.open.len() + node.depth > DEPTH_MAX {
            return Err(YamlError::TooDeep(line));
        }
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        match self.open.last_mut() {
            Some(parent) => {
                parent.depth = parent.depth.max(node.depth + 1);
                parent.children.push((line, node.value));
            }
            None => self.root = Some(node.value),
        }
        Ok(())
    }
}

/// The entries of a map. Of several maps in one `<<`, the first has priority.
fn entries(children: &[(usize, Rc<Value>)]) -> Result<Vec<Entry>, YamlError> {
    let mut all = Vec::new();
    for [(line, key), (_, value)] in children.as_chunks().0 {
        let key = match &**key {
            Value::Scalar(key) => key.text(),
            Value::Null => "null",
            _ => return Err(YamlError::Key(*line)),
        };
        if key != "<<" {
            let (key, value) = (key.into(), value.clone());
            all.push((Entry { line: *line, key, value, is_overridden: false }, false));
            continue;
        }
        let maps = match &**value {
            Value::List(maps) => maps,
            _ => std::slice::from_ref(value),
        };
        for map in maps.iter().rev() {
            match &**map {
                Value::Map(merged) => all.extend(merged.iter().map(|it| (it.clone(), true))),
                Value::Null => {}
                _ => return Err(YamlError::Merge(*line)),
            }
        }
    }
    let mut below = HashSet::new();
    let mut entries = Vec::new();
    for (mut entry, is_merged) in all.into_iter().rev() {
        entry.is_overridden = !below.insert(entry.key.clone());
        // To override a merged entry is the purpose of a merge, and worth no warning.
        if !(is_merged && entry.is_overridden) {
            entries.push(entry);
        }
    }
    entries.reverse();
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<(usize, String, bool)> {
        let document = load(text).unwrap();
        let Value::Map(entries) = &*document.root else { panic!("{text}") };
        entries.iter().map(|it| (it.line, it.key.to_string(), it.is_overridden)).collect()
    }

    #[test]
    fn a_key_may_stand_twice_and_has_a_line() {
        let text = "a: [x, {b: 1}]\n\n\"a\": {c: 2}\nd: 3\n";
        let expected = [(1, "a".into(), true), (3, "a".into(), false), (4, "d".into(), false)];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn documents_that_are_not_a_map_of_scalars_are_refused() {
        assert!(matches!(load("[a, b]: 1"), Err(YamlError::Key(1))));
        assert!(matches!(load("a: ["), Err(YamlError::Syntax(_))));
        assert!(matches!(load("a: 1\n<<: text"), Err(YamlError::Merge(2))));
    }

    /// Lines that each use the one before, by the alias in place of `*`.
    fn chain(first: &str, next: &str, lines: usize) -> String {
        let line = |at| format!("a{at}: &a{at} {}\n", next.replace('*', &format!("*a{} ", at - 1)));
        format!("a0: &a0 {first}\n{}", (1..lines).map(line).collect::<String>())
    }

    #[test]
    fn aliases_that_expand_without_bounds_are_refused() {
        let long = "x".repeat(100_000);
        for text in [
            chain("[x]", "[*, *, *, *]", 40),
            chain("[]", "{a: *, b: *}", 80),
            chain("{k: v}", "{<<: [*, *, *]}", 40),
            chain(&long, &format!("[{}]", "*,".repeat(200)), 2),
        ] {
            assert!(matches!(load(&text), Err(YamlError::TooLarge(_))), "{:.80}", text);
        }
        assert!(load(&chain("[x]", "[*, *, *, *]", 5)).is_ok());
    }

    #[test]
    fn deep_nesting_is_refused_in_every_notation() {
        for text in ["- ".repeat(50_000), "? ".repeat(50_000), chain("x", "[*]", 1200)] {
            assert!(matches!(load(&text), Err(YamlError::TooDeep(_))), "{:.80}", text);
        }
        for text in ["[".repeat(50_000), "{a: ".repeat(50_000)] {
            assert!(load(&text).is_err());
        }
        assert!(load(&"- ".repeat(DEPTH_MAX)).is_ok());
    }
}
