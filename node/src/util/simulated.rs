//! What differs on a thread that runs the simulation: random numbers repeat, and files are tiny.
//!
//! Invariant: outside of this crate's unit tests, no thread runs the simulation.

#[cfg(test)]
thread_local! {
    /// The last random number, on a thread that runs the simulation.
    static LAST: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
}

/// This thread runs a new history of the simulation from now on.
#[cfg(test)]
pub fn begin() {
    LAST.set(Some(0));
}

/// This thread runs other tests from now on.
#[cfg(test)]
pub fn end() {
    LAST.set(None);
}

/// A random number for the name or the contents of a file.
pub fn random_number() -> u64 {
    #[cfg(test)]
    if let Some(last) = LAST.get() {
        let next = last.wrapping_add(0x9e37_79b9_7f4a_7c15);
        LAST.set(Some(next));
        return next;
    }
    rand::random()
}

/// The size `real`, or in the simulation one that its few small records reach.
#[cfg(test)]
pub fn size(real: usize, tiny: usize) -> usize {
    if LAST.get().is_some() { tiny } else { real }
}

/// The size `real`.
#[cfg(not(test))]
pub const fn size(real: usize, _tiny: usize) -> usize {
    real
}
