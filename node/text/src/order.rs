//! A stable sort that is compiled once. That of the standard library is compiled anew for each closure,
//! at about 5 kB of code each. This one runs slower, so code that sorts much keeps the other.
//!
//! Invariant: the result is that of `sort_by`.

use std::cmp::Ordering;

/// Sorts a slice.
pub trait Order<T> {
    /// Like `sort_by`.
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort`.
    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }

    /// Like `sort_by_key`.
    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let places = places(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(places, &mut |a, b| self.swap(a, b));
    }
}

/// The index that each element has in the sorted slice.
fn places(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sorted: Vec<usize> = (0..length).collect();
    sorted.sort_by(|a, b| compare(*a, *b));
    let mut places = vec![0; length];
    sorted.iter().enumerate().for_each(|(place, at)| places[*at] = place);
    places
}

fn permute(mut places: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for at in 0..places.len() {
        while places[at] != at {
            let place = places[at];
            swap(at, place);
            places.swap(at, place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_as_by_the_standard_library() {
        for length in 0..=6 {
            for number in 0..4u32.pow(length) {
                let mut list: Vec<_> = (0..length).map(|at| (number >> (2 * at) & 3, at)).collect();
                let mut expected = list.clone();
                expected.sort_by_key(|(key, _)| *key);
                list.order_by_key(|(key, _)| *key);
                assert_eq!(list, expected);
            }
        }
    }
}
