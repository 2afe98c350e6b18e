//! How many keys a row of the tree stands for, and how large their values are.

/// A row of the tree.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Key(Vec<u8>),
    Directory(Vec<u8>),
}

/// Bytes of values. etcd tells them only by sending the values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Size {
    #[default]
    Unknown,
    MoreThan(u64),
    Exact(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub keys: u64,
    pub size: Size,
    /// The first keys of a directory.
    pub first: Vec<Glimpse>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glimpse {
    pub key: Vec<u8>,
    /// The beginning of its value in one line; `None` if that is not text.
    pub text: Option<String>,
}
