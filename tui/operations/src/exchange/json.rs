//! Reads JSON documents, one after the other, without holding any of them in memory.
//!
//! # Invariant
//! A number keeps its digits: `1.50` is stored as `1.50`.

use super::layout::{Event, Layout};
use super::source::Source;
use super::{Take, at};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use std::cell::RefCell;
use std::{fmt, io};

pub fn read(
    source: &RefCell<Source<'_>>,
    layout: &mut Layout,
    take: &mut Take<'_>,
) -> Result<(), String> {
    let seen = RefCell::new(Seen::default());
    let mut json = serde_json::Deserializer::from_reader(Bytes { source, seen: &seen });
    let mut refusal = None;
    let mut give = |event: Option<Event>| {
        let mut seen = seen.borrow_mut();
        let event = event.unwrap_or_else(|| Event::Scalar(std::mem::take(&mut seen.number)));
        layout.step(event, seen.line, take).map_err(|it| refusal = Some(it)).is_ok()
    };
    let error = loop {
        match json.deserialize_any(Events(&mut give)) {
            Ok(()) if json.end().is_ok() => return Ok(()),
            Ok(()) => {}
            Err(error) => break error,
        }
    };
    if error.is_eof() && seen.borrow().line == 0 {
        return Err("it is empty".to_owned());
    }
    let (line, column) = (error.line(), error.column());
    let cause = error.to_string().replace(&format!(" at line {line} column {column}"), "");
    Err(refusal
        .unwrap_or_else(|| at(line, format!("this is not JSON: {cause} in column {column}"))))
}

/// What the parser does not tell about the bytes that it has read.
#[derive(Default)]
struct Seen {
    /// Of the last byte that is no white space.
    line: usize,
    /// The last characters that can be a number.
    number: Vec<u8>,
    in_number: bool,
}

/// Gives the parser one byte at a time, which is how it asks for them.
struct Bytes<'a, 'b> {
    source: &'a RefCell<Source<'b>>,
    seen: &'a RefCell<Seen>,
}

impl io::Read for Bytes<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (mut source, mut seen) = (self.source.borrow_mut(), self.seen.borrow_mut());
        let Some(place) = buffer.first_mut() else { return Ok(0) };
        let Some(byte) = source.byte() else { return Ok(0) };
        let in_number = matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        if in_number && !seen.in_number {
            seen.number.clear();
        }
        if in_number {
            seen.number.push(byte);
        }
        seen.in_number = in_number;
        if !byte.is_ascii_whitespace() {
            seen.line = source.line;
        }
        *place = byte;
        Ok(1)
    }
}

/// Passes on the events of a value, with `None` for a number, until the function returns false.
struct Events<'a>(&'a mut dyn FnMut(Option<Event>) -> bool);

impl Events<'_> {
    fn give<E: de::Error>(&mut self, event: impl Into<Option<Event>>) -> Result<(), E> {
        if (self.0)(event.into()) { Ok(()) } else { Err(E::custom("refused")) }
    }
}

impl<'de> DeserializeSeed<'de> for Events<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Events<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("keys and values")
    }

    fn visit_unit<E: de::Error>(mut self) -> Result<(), E> {
        self.give(Event::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.visit_str(&value.to_string())
    }

    fn visit_i64<E: de::Error>(mut self, _: i64) -> Result<(), E> {
        self.give(None)
    }

    fn visit_u64<E: de::Error>(mut self, _: u64) -> Result<(), E> {
        self.give(None)
    }

    fn visit_f64<E: de::Error>(mut self, _: f64) -> Result<(), E> {
        self.give(None)
    }

    fn visit_str<E: de::Error>(mut self, text: &str) -> Result<(), E> {
        self.give(Event::Scalar(text.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        self.give(Event::List)?;
        while list.next_element_seed(Events(self.0))?.is_some() {}
        self.give(Event::End)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        self.give(Event::Map)?;
        while map.next_key_seed(Events(self.0))?.is_some() {
            map.next_value_seed(Events(self.0))?;
        }
        self.give(Event::End)
    }
}
