//! Line diff: the fewest lines that have to be removed and added to get from one text to another
//! (Myers, 1986).

/// A line of a diff, by its index in the texts that have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    Same { old: usize, new: usize },
    Removed(usize),
    Added(usize),
}

/// Texts with more differences are not compared line by line, which would take too long.
const DIFFERENCES_MOST: usize = 600;

/// Compares two texts. Lines that replace each other are shown as removed ones, then added ones.
pub fn compare<T: PartialEq>(old: &[T], new: &[T]) -> Vec<Line> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let rest = old.len().min(new.len()) - head;
    let ends = old.iter().rev().zip(new.iter().rev());
    let tail = ends.take(rest).take_while(|(a, b)| a == b).count();
    let (old_end, new_end) = (old.len() - tail, new.len() - tail);
    let mut lines: Vec<Line> = (0..head).map(|at| Line::Same { old: at, new: at }).collect();
    match middle(&old[head..old_end], &new[head..new_end]) {
        Some(middle) => lines.extend(middle.into_iter().map(|line| match line {
            Line::Same { old, new } => Line::Same { old: old + head, new: new + head },
            Line::Removed(at) => Line::Removed(at + head),
            Line::Added(at) => Line::Added(at + head),
        })),
        None => {
            lines.extend((head..old_end).map(Line::Removed));
            lines.extend((head..new_end).map(Line::Added));
        }
    }
    lines.extend((0..tail).map(|at| Line::Same { old: old_end + at, new: new_end + at }));
    for block in lines.chunk_by_mut(|a, b| is_same(a) == is_same(b)) {
        block.sort_by_key(|line| matches!(line, Line::Added(_)));
    }
    lines
}

fn is_same(line: &Line) -> bool {
    matches!(line, Line::Same { .. })
}

/// The shortest way from `old` to `new`; `None` if it is too long.
///
/// `reached[d][i]` is how far in `old` one gets with `d` differences on the diagonal `2 * i - d`. A
/// diagonal is the number of lines used of `old` less those of `new`.
fn middle<T: PartialEq>(old: &[T], new: &[T]) -> Option<Vec<Line>> {
    let (old_len, new_len) = (old.len() as isize, new.len() as isize);
    let mut reached: Vec<Vec<isize>> = Vec::new();
    for differences in 0..=DIFFERENCES_MOST {
        let mut row = Vec::with_capacity(differences + 1);
        for index in 0..=differences {
            let mut x = reached.last().map_or(0, |before| step(before, index).0);
            let diagonal = 2 * index as isize - differences as isize;
            let mut y = x - diagonal;
            while x < old_len && y < new_len && old[x as usize] == new[y as usize] {
                (x, y) = (x + 1, y + 1);
            }
            row.push(x);
            if x == old_len && y == new_len {
                return Some(way_back(&reached, (x, y), index));
            }
        }
        reached.push(row);
    }
    None
}

/// The place before the lines that are the same, and whether a line was removed to get there. The
/// other way is to add one.
fn step(before: &[isize], index: usize) -> (isize, bool) {
    let by_removing = index.checked_sub(1).and_then(|left| before.get(left)).map(|x| x + 1);
    match (by_removing, before.get(index)) {
        (Some(removed), Some(added)) if removed <= *added => (*added, false),
        (Some(removed), _) => (removed, true),
        (None, added) => (added.copied().unwrap_or_default(), false),
    }
}

fn way_back(reached: &[Vec<isize>], end: (isize, isize), mut index: usize) -> Vec<Line> {
    let (mut x, mut y) = end;
    let mut lines = Vec::new();
    // Before the first difference, all lines are the same.
    for before in reached.iter().rev().map(Some).chain([None]) {
        let (from, removed) = before.map_or((0, false), |before| step(before, index));
        while x > from {
            (x, y) = (x - 1, y - 1);
            lines.push(Line::Same { old: x as usize, new: y as usize });
        }
        if removed {
            (x, index) = (x - 1, index - 1);
            lines.push(Line::Removed(x as usize));
        } else if before.is_some() {
            y -= 1;
            lines.push(Line::Added(y as usize));
        }
    }
    lines.reverse();
    lines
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
