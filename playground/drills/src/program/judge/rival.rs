//! The key and the value with which the drill takes over a lock. Pure.
//!
//! Invariant: they have the form that another instance of the program would give them.

use serde_json::Value;

/// In an election by prefix each candidate has a key with the id of its lease. Other locks have one key.
pub fn key(held: &[u8], lease: i64, own_lease: i64) -> Vec<u8> {
    let forms =
        |id: i64| [format!("{id:016x}"), format!("{id:x}"), format!("{id:X}"), id.to_string()];
    let renamed = |(old, new): (String, String)| {
        // A short id may be part of any name.
        let at = held.windows(old.len()).rposition(|it| it == old.as_bytes())?;
        let (head, tail) = (&held[..at], &held[at + old.len()..]);
        (old.len() >= 8 || (head.ends_with(b"/") && tail.is_empty()))
            .then(|| [head, new.as_bytes(), tail].concat())
    };
    forms(lease)
        .into_iter()
        .zip(forms(own_lease))
        .find_map(renamed)
        .unwrap_or_else(|| held.to_vec())
}

/// A value of the same form that names another owner: in each word one digit differs, or else one letter.
pub fn value(value: &[u8]) -> Vec<u8> {
    fn change_fields(value: &mut Value) {
        match value {
            Value::String(text) => {
                *text = String::from_utf8_lossy(&self::value(text.as_bytes())).into()
            }
            Value::Object(fields) => fields.values_mut().for_each(change_fields),
            Value::Number(number) => *number = number.as_u64().map_or(1, |it| it ^ 1).into(),
            _ => {}
        }
    }
    if let Ok(mut object @ Value::Object(_)) = serde_json::from_slice(value) {
        change_fields(&mut object);
        return object.to_string().into();
    }
    let mut value = value.to_vec();
    for word in value.split_mut(|byte| b" ,;|".contains(byte)) {
        let letter = word.iter().rposition(u8::is_ascii_alphabetic);
        if let Some(at) = word.iter().rposition(u8::is_ascii_digit).or(letter) {
            word[at] = if b"01aA".contains(&word[at]) { word[at] + 1 } else { word[at] - 1 };
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rival_has_its_own_key_where_each_candidate_has_one() {
        for (held, lease, rival) in [
            ("/e/1f", 31, "/e/ff"),
            ("/e/31", 31, "/e/255"),
            ("/e/123456789-a", 123_456_789, "/e/255-a"),
            ("/lock31", 31, "/lock31"),
        ] {
            assert_eq!(key(held.as_bytes(), lease, 255), rival.as_bytes());
        }
    }

    #[test]
    fn the_rival_has_a_value_that_the_program_can_read() {
        for (own, rival) in [
            (r#"{"id":"a","pid":7}"#, r#"{"id":"b","pid":6}"#),
            ("http://10.0.0.1:8080", "http://10.0.0.1:8081"),
            ("host-f 4719", "host-e 4718"),
            ("", ""),
        ] {
            assert_eq!(value(own.as_bytes()), rival.as_bytes());
        }
    }
}
