//! Tests with input that is split at any place: keys stay the same, and answers of terminals give
//! none.

use crate::terminal::decoder::*;
use proptest::prelude::*;

/// Answers to queries, and reports that terminals send by themselves.
const ANSWERS: &[&[u8]] = &[
    b"\x1b]10;rgb:ffff/ffff/ffff\x1b\\",
    b"\x1b]11;rgb:0000/0000/0000\x07",
    b"\x1b]52;c;eHlYWQ0=\x1b\\",
    b"\x1bP>|tmux 3.3a\x1b\\",
    b"\x1bP1$r0;1 q\x1b\\",
    b"\x1bP1+r5463=7858\x1b\\",
    b"\x1b_Gi=31;OK\x1b\\",
    b"\x1b^Xy\r\x1b\\",
    b"\x1bXXy\r\x1b\\",
    b"\x1b[?62;4;22c",
    b"\x1b[>0;276;0c",
    b"\x1b[24;80R",
    b"\x1b[1;1R",
    b"\x1b[0n",
    b"\x1b[?2026;2$y",
    b"\x1b[?997;1n",
    b"\x1b[8;24;80t",
    b"\x1b[?0u",
    b"\x1b[I",
    b"\x1b[O",
    b"\x1b[MXy\r",
];

fn key(name: &str) -> Input {
    Input::Key(Key::parse(name).unwrap_or_else(|| panic!("no key {name}")))
}

/// Keys as terminals send them.
fn keys() -> Vec<(&'static [u8], Vec<Input>)> {
    vec![
        (b"X", vec![key("X")]),
        (b"y", vec![key("y")]),
        (b"\r", vec![key("enter")]),
        (b"\x13", vec![key("ctrl-s")]),
        (b"\x7f", vec![key("backspace")]),
        (b"\x1b[A", vec![key("up")]),
        (b"\x1bOB", vec![key("down")]),
        (b"\x1b[1;5C", vec![key("ctrl-right")]),
        (b"\x1b[3~", vec![key("delete")]),
        (b"\x1b[15~", vec![key("f5")]),
        (b"\x1bOP", vec![key("f1")]),
        (b"\x1b[[B", vec![key("f2")]),
        (b"\x1b[Z", vec![key("backtab")]),
        (b"\x1b[99;5u", vec![key("ctrl-c")]),
        ("é".as_bytes(), vec![key("é")]),
        ("鍵".as_bytes(), vec![key("鍵")]),
        (b"\x1b[<0;5;3M", vec![Input::Click(4, 2)]),
        (b"\x1b[<0;5;3m", vec![]),
        (b"\x1b[<65;5;3M", vec![Input::Wheel { column: 4, row: 2, down: true }]),
        (b"\x1b[200~Xy\r\x1b]10;\x1b[201~", vec![Input::Paste("Xy\r\x1b]10;".into())]),
    ]
}

/// Feeds the bytes cut at `cuts`, with pauses that are shorter than any deadline.
fn decode(bytes: &[u8], cuts: &[usize]) -> Vec<Input> {
    let mut decoder = Decoder::default();
    let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut % (bytes.len() + 1)).collect();
    cuts.extend([0, bytes.len()]);
    cuts.sort_unstable();
    let mut found = Vec::new();
    for (index, pair) in cuts.windows(2).enumerate() {
        let now = index as u64 * (ESCAPE_MS - 1);
        found.extend(decoder.idle(now));
        found.extend(decoder.read(&bytes[pair[0]..pair[1]], now));
    }
    found
}

proptest! {
    #[test]
    fn keys_are_the_same_wherever_reads_are_cut_and_answers_are_none(
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..12),
        cuts in prop::collection::vec(any::<usize>(), 0..12),
    ) {
        let keys = keys();
        let (mut bytes, mut expected) = (Vec::new(), Vec::new());
        for pick in picks {
            let index = pick.index(keys.len() + ANSWERS.len());
            match keys.get(index) {
                Some((sent, meant)) => {
                    bytes.extend_from_slice(sent);
                    expected.extend(meant.iter().cloned());
                }
                None => bytes.extend_from_slice(ANSWERS[index - keys.len()]),
            }
        }
        prop_assert_eq!(decode(&bytes, &cuts), expected);
    }

    #[test]
    fn after_any_bytes_and_silence_a_key_is_a_key(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
        let mut decoder = Decoder::default();
        decoder.read(&bytes, 0);
        decoder.idle(GIVE_UP_MS);
        prop_assert_eq!(decoder.read(b"y", GIVE_UP_MS + 1), vec![key("y")]);
    }
}

#[test]
fn answers_that_come_after_a_pause_are_still_none() {
    for answer in ANSWERS {
        for cut in 1..answer.len() {
            let mut decoder = Decoder::default();
            let mut found = decoder.read(&answer[..cut], 0);
            found.extend(decoder.idle(GIVE_UP_MS));
            found.extend(decoder.read(&answer[cut..], GIVE_UP_MS + 500));
            found.extend(decoder.idle(3 * GIVE_UP_MS));
            found.retain(|input| *input != key("esc"));
            // A rest of one or two bytes cannot be told from typing; it can open nothing.
            let rest = answer.len() - cut;
            assert!(found.is_empty() || rest < BURST, "{answer:?} cut at {cut}: {found:?}");
        }
    }
}

#[test]
fn escape_is_a_key_after_silence() {
    let mut decoder = Decoder::default();
    assert_eq!(decoder.read(b"\x1b", 100), []);
    assert_eq!(decoder.deadline_ms(), Some(100 + ESCAPE_MS));
    assert_eq!(decoder.idle(100 + ESCAPE_MS), [key("esc")]);
    assert_eq!(decoder.deadline_ms(), None);
    assert_eq!(decoder.read(b"]", 500), [key("]")], "typed, not the rest of a string");
    assert_eq!(decoder.read(b"\x1b\x1b", 600), [key("esc")]);
    assert_eq!(decoder.read(b"q", 700), [key("esc"), key("q")]);
}

#[test]
fn the_background_is_read_wherever_its_answer_is_split() {
    for (answer, background) in [
        (&b"\x1b]11;rgb:1e1e/2020/ffff\x1b\\"[..], Some([0x1e, 0x20, 0xff])),
        (b"\x1b]11;rgba:f/80/000/ffff\x07", Some([0xff, 0x80, 0])),
        (b"\x1b]10;rgb:ffff/ffff/ffff\x07", None),
        (b"\x1b]11;rgb:ffff//ffff\x07", None),
        (b"\x1b]11;rgb:00000000f/0/0\x07", None),
        (b"\x1b]11;?\x07", None),
    ] {
        let bytes = [answer, b"\x1b[?62;22cq"].concat();
        for at in 0..bytes.len() {
            let mut decoder = Decoder::default();
            let found = [decoder.read(&bytes[..at], 0), decoder.read(&bytes[at..], 1)].concat();
            assert_eq!(found, [key("q")]);
            assert_eq!(decoder.answers, Answers { background, has_attributes: true }, "{answer:?}");
        }
    }
}
