//! How good or bad the news in a sentence is. Its reader chooses a colour or a mark.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Neither.
    Text,
    /// Not known.
    Dim,
    Good,
    Warn,
    Bad,
}
