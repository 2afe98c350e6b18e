//! Writes a bbolt file in one pass, from sorted input.
//!
//! Pages are written as soon as they are full: leaf pages first, and a branch page when its level
//! has enough children. The two meta pages at the start of the file are known last, because they
//! contain the root page. So the writer returns them, and the caller puts them in front.
//!
//! # Invariant
//! The same input gives the same bytes. So a first pass into a sink finds the [`Head`] of a stream.

use std::io::Write;

use super::Error;
use super::format::{
    ELEMENT, ELEMENT_BUCKET, FLAG_BRANCH, FLAG_FREELIST, FLAG_LEAF, FLAG_META, KEY_BYTES_MAX, Meta,
    PAGE_HEADER, PageHeader, VALUE_BYTES_MAX,
};

const PAGE_BYTES: usize = 4096;
/// Minimum number of children of a branch page. When a full page is written, this many children are
/// kept for the next page of the level.
const CHILDREN_MIN: usize = 2;

/// A file that is being written.
pub struct Writer<F> {
    file: F,
    next_page: u64,
    /// Name and root page of each finished bucket.
    buckets: Vec<(Vec<u8>, u64)>,
}

/// The beginning of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Head {
    /// The meta pages, which precede what the [`Writer`] wrote.
    pub pages: Vec<u8>,
    /// The size of the whole file in bytes.
    pub size: u64,
}

impl Head {
    /// The length of [`Self::pages`].
    pub const BYTES: u64 = 2 * PAGE_BYTES as u64;
}

/// A B+ tree that is being written.
#[derive(Default)]
struct Tree {
    leaf: Vec<Item>,
    /// The keys and values of `leaf`.
    data: Vec<u8>,
    last: Vec<u8>,
    /// Children without a branch page yet, for each level from the lowest up.
    levels: Vec<Vec<(Vec<u8>, u64)>>,
}

struct Item {
    flags: u32,
    key_bytes: usize,
    value_bytes: usize,
}

impl<F: Write> Writer<F> {
    /// Starts the part of a file that follows its [`Head`]. `file` should have a buffer.
    pub fn new(file: F) -> Self {
        Self { file, next_page: 2, buckets: Vec::new() }
    }

    /// Writes one bucket. The keys must be in ascending order.
    pub fn bucket(
        &mut self,
        name: &[u8],
        entries: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
    ) -> Result<(), Error> {
        let mut bucket = self.begin(name);
        for (key, value) in entries {
            bucket.put(key.as_ref(), value.as_ref())?;
        }
        bucket.finish()
    }

    /// Starts a bucket, to be filled entry by entry.
    pub fn begin(&mut self, name: &[u8]) -> Bucket<'_, F> {
        Bucket { writer: self, name: name.to_vec(), tree: Tree::default() }
    }

    /// Completes the file, without a flush.
    pub fn finish(mut self) -> Result<(Head, F), Error> {
        self.buckets.sort();
        let mut tree = Tree::default();
        for (name, root) in std::mem::take(&mut self.buckets) {
            let value = [root.to_le_bytes(), 0u64.to_le_bytes()].concat();
            self.put(&mut tree, ELEMENT_BUCKET, &name, &value)?;
        }
        let root = self.finish_tree(tree)?;
        let freelist = self.page(FLAG_FREELIST, 0, &[])?;
        let end = self.next_page;
        let mut pages = Vec::new();
        for transaction in [0, 1] {
            PageHeader { id: transaction, flags: FLAG_META, count: 0, overflow: 0 }
                .encode(&mut pages);
            Meta { page_size: PAGE_BYTES as u32, root, freelist, end, transaction }
                .encode(&mut pages);
            pages.resize(pages.len().next_multiple_of(PAGE_BYTES), 0);
        }
        Ok((Head { pages, size: end * PAGE_BYTES as u64 }, self.file))
    }

    fn put(&mut self, tree: &mut Tree, flags: u32, key: &[u8], value: &[u8]) -> Result<(), Error> {
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(Error::KeyLength(key.len()));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(Error::ValueLength(value.len()));
        }
        if *tree.last >= *key {
            return Err(Error::OutOfOrder);
        }
        key.clone_into(&mut tree.last);
        let bytes = (tree.leaf.len() + 1) * ELEMENT + tree.data.len() + key.len() + value.len();
        if !tree.leaf.is_empty() && PAGE_HEADER + bytes > PAGE_BYTES {
            self.flush_leaf(tree)?;
        }
        tree.leaf.push(Item { flags, key_bytes: key.len(), value_bytes: value.len() });
        tree.data.extend_from_slice(key);
        tree.data.extend_from_slice(value);
        Ok(())
    }

    fn flush_leaf(&mut self, tree: &mut Tree) -> Result<(), Error> {
        let first = tree.data[..tree.leaf.first().map_or(0, |item| item.key_bytes)].to_vec();
        let id = self.leaf(&tree.leaf, &tree.data)?;
        tree.leaf.clear();
        tree.data.clear();
        self.child(tree, 0, first, id)
    }

    /// Adds a page to the branch level above it, and writes a branch page if that level is full.
    fn child(
        &mut self,
        tree: &mut Tree,
        level: usize,
        first: Vec<u8>,
        id: u64,
    ) -> Result<(), Error> {
        if tree.levels.len() == level {
            tree.levels.push(Vec::new());
        }
        let children = &mut tree.levels[level];
        children.push((first, id));
        let bytes: usize = children.iter().map(|(key, _)| ELEMENT + key.len()).sum();
        if PAGE_HEADER + bytes <= PAGE_BYTES || children.len() < 2 * CHILDREN_MIN {
            return Ok(());
        }
        let kept = children.split_off(children.len() - CHILDREN_MIN);
        let full = std::mem::replace(children, kept);
        self.branch_into(tree, level, full)
    }

    fn branch_into(
        &mut self,
        tree: &mut Tree,
        level: usize,
        children: Vec<(Vec<u8>, u64)>,
    ) -> Result<(), Error> {
        let first = children.first().map(|(key, _)| key.clone()).unwrap_or_default();
        let id = self.branch(&children)?;
        self.child(tree, level + 1, first, id)
    }

    /// Writes the remaining pages of a tree and returns its root page.
    fn finish_tree(&mut self, mut tree: Tree) -> Result<u64, Error> {
        if tree.levels.is_empty() {
            return self.leaf(&tree.leaf, &tree.data);
        }
        if !tree.leaf.is_empty() {
            self.flush_leaf(&mut tree)?;
        }
        let mut level = 0;
        loop {
            let children = std::mem::take(&mut tree.levels[level]);
            let top = level + 1 == tree.levels.len();
            match children.as_slice() {
                [(_, only)] if top => return Ok(*only),
                _ if top => return self.branch(&children),
                _ => self.branch_into(&mut tree, level, children)?,
            }
            level += 1;
        }
    }

    fn leaf(&mut self, items: &[Item], data: &[u8]) -> Result<u64, Error> {
        let mut elements = Vec::with_capacity(items.len() * ELEMENT);
        let mut data_bytes = 0;
        for (at, item) in items.iter().enumerate() {
            let position = (items.len() - at) * ELEMENT + data_bytes;
            elements.extend_from_slice(&item.flags.to_le_bytes());
            for number in [position, item.key_bytes, item.value_bytes] {
                // All three are below 2^31, because a large item has a page of its own.
                elements.extend_from_slice(&(number as u32).to_le_bytes());
            }
            data_bytes += item.key_bytes + item.value_bytes;
        }
        self.page(FLAG_LEAF, items.len(), &[&elements, data])
    }

    fn branch(&mut self, children: &[(Vec<u8>, u64)]) -> Result<u64, Error> {
        let mut elements = Vec::new();
        let mut data = Vec::new();
        for (at, (key, id)) in children.iter().enumerate() {
            let position = (children.len() - at) * ELEMENT + data.len();
            elements.extend_from_slice(&(position as u32).to_le_bytes());
            elements.extend_from_slice(&(key.len() as u32).to_le_bytes());
            elements.extend_from_slice(&id.to_le_bytes());
            data.extend_from_slice(key);
        }
        self.page(FLAG_BRANCH, children.len(), &[&elements, &data])
    }

    /// Writes a page with its overflow pages.
    fn page(&mut self, flags: u16, count: usize, contents: &[&[u8]]) -> Result<u64, Error> {
        let id = self.next_page;
        let bytes = contents.iter().fold(PAGE_HEADER, |bytes, part| bytes + part.len());
        let pages = bytes.div_ceil(PAGE_BYTES);
        let mut header = Vec::with_capacity(PAGE_HEADER);
        // The casts are lossless: a page has at most some hundred elements, and less than 2^31
        // bytes.
        PageHeader { id, flags, count: count as u16, overflow: (pages - 1) as u32 }
            .encode(&mut header);
        let padding = &[0; PAGE_BYTES][..pages * PAGE_BYTES - bytes];
        for part in [&header[..]].iter().chain(contents).chain([&padding]) {
            self.file.write_all(part).map_err(|error| Error::Io("write", error))?;
        }
        self.next_page += pages as u64;
        Ok(id)
    }
}

/// A bucket that is being filled.
pub struct Bucket<'a, F> {
    writer: &'a mut Writer<F>,
    name: Vec<u8>,
    tree: Tree,
}

impl<F: Write> Bucket<'_, F> {
    /// Adds an entry; its key must be greater than all previous ones.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.writer.put(&mut self.tree, 0, key, value)
    }

    /// Completes the bucket.
    pub fn finish(self) -> Result<(), Error> {
        let root = self.writer.finish_tree(self.tree)?;
        self.writer.buckets.push((self.name, root));
        Ok(())
    }
}
