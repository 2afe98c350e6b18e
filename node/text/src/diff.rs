//! Line diff: the lines that have to be removed and added to get from one text to another.
//!
//! The search of `similar` is bounded without a clock, so the same texts always give the same diff.

use similar::DiffTag;
use similar::algorithms::{Capture, Compact, Replace, myers};
use std::collections::HashMap;
use std::hash::Hash;

/// A line of a diff, by its index in the texts that have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    Same { old: usize, new: usize },
    Removed(usize),
    Added(usize),
}

/// Compares two texts. Lines that replace each other are shown as removed ones, then added ones.
pub fn compare<T: Eq + Hash>(old: &[T], new: &[T]) -> Vec<Line> {
    let mut numbers = HashMap::new();
    let mut number = |line| {
        let next = numbers.len();
        *numbers.entry(line).or_insert(next)
    };
    let old: Vec<usize> = old.iter().map(&mut number).collect();
    compare_numbers(&old, &new.iter().map(number).collect::<Vec<_>>())
}

/// Not generic, and with one algorithm of `similar`: all six for each kind of line take long to compile.
fn compare_numbers(old: &[usize], new: &[usize]) -> Vec<Line> {
    let mut steps = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff(&mut steps, old, 0..old.len(), new, 0..new.len());
    let mut lines = Vec::new();
    for step in steps.into_inner().into_inner().into_ops() {
        let (tag, old, new) = step.as_tag_tuple();
        match tag {
            DiffTag::Equal => lines.extend(old.zip(new).map(|(old, new)| Line::Same { old, new })),
            _ => lines.extend(old.map(Line::Removed).chain(new.map(Line::Added))),
        }
    }
    for block in lines.chunk_by_mut(|a, b| is_same(a) == is_same(b)) {
        block.sort_by_key(|line| matches!(line, Line::Added(_)));
    }
    lines
}

fn is_same(line: &Line) -> bool {
    matches!(line, Line::Same { .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The length of the longest common subsequence, by the book.
    fn common(old: &[u8], new: &[u8]) -> usize {
        let mut table = vec![vec![0; new.len() + 1]; old.len() + 1];
        for (i, a) in old.iter().enumerate() {
            for (j, b) in new.iter().enumerate() {
                table[i + 1][j + 1] = match a == b {
                    true => table[i][j] + 1,
                    false => table[i][j + 1].max(table[i + 1][j]),
                };
            }
        }
        table[old.len()][new.len()]
    }

    /// Both texts, as the diff has them.
    fn sides(lines: &[Line]) -> (Vec<usize>, Vec<usize>) {
        let old = lines.iter().filter_map(|line| match line {
            Line::Same { old, .. } | Line::Removed(old) => Some(*old),
            Line::Added(_) => None,
        });
        let new = lines.iter().filter_map(|line| match line {
            Line::Same { new, .. } | Line::Added(new) => Some(*new),
            Line::Removed(_) => None,
        });
        (old.collect(), new.collect())
    }

    proptest! {
        #[test]
        fn a_diff_has_every_line_in_order_and_is_as_short_as_possible(
            old in prop::collection::vec(0..4u8, 0..24),
            new in prop::collection::vec(0..4u8, 0..24),
        ) {
            let lines = compare(&old, &new);
            let expected = ((0..old.len()).collect(), (0..new.len()).collect());
            prop_assert_eq!(sides(&lines), expected);
            for line in &lines {
                if let Line::Same { old: a, new: b } = line {
                    prop_assert_eq!(old[*a], new[*b]);
                }
            }
            prop_assert_eq!(lines.iter().filter(|line| is_same(line)).count(), common(&old, &new));
        }
    }

    #[test]
    fn very_different_texts_are_replaced_as_a_whole() {
        let (old, new): (Vec<i32>, Vec<i32>) = ((0..5_000).collect(), (5_000..9_000).collect());
        let lines = compare(&old, &new);
        assert_eq!(lines.len(), 9_000);
        assert_eq!((lines[0], lines[5_000]), (Line::Removed(0), Line::Added(0)));
    }
}
