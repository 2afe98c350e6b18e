//! Writes a bbolt file in one pass, from sorted input.
//!
//! Pages are written as soon as they are full: leaf pages first, and a branch page when its level
//! has enough children. The two meta pages at the start of the file are written last, because they
//! contain the root page. Without them an incomplete file is invalid.

use std::io::{Seek, SeekFrom, Write};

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

/// A B+ tree that is being written.
#[derive(Default)]
struct Tree {
    leaf: Vec<Item>,
    leaf_bytes: usize,
    last: Option<Vec<u8>>,
    /// Children without a branch page yet, for each level from the lowest up.
    levels: Vec<Vec<(Vec<u8>, u64)>>,
}

struct Item {
    flags: u32,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Item {
    fn bytes(&self) -> usize {
        ELEMENT + self.key.len() + self.value.len()
    }
}

impl<F: Write + Seek> Writer<F> {
    /// Starts a file; `file` must be empty, and should have a buffer.
    pub fn new(mut file: F) -> Result<Self, Error> {
        let meta_pages = [0; 2 * PAGE_BYTES];
        file.write_all(&meta_pages).map_err(|error| Error::Io("write", error))?;
        Ok(Self { file, next_page: 2, buckets: Vec::new() })
    }

    /// Writes one bucket. The keys must be in ascending order.
    pub fn bucket<E: From<Error>>(
        &mut self,
        name: &[u8],
        entries: impl IntoIterator<Item = Result<(Vec<u8>, Vec<u8>), E>>,
    ) -> Result<(), E> {
        let mut bucket = self.begin(name);
        for entry in entries {
            let (key, value) = entry?;
            bucket.put(key, value)?;
        }
        Ok(bucket.finish()?)
    }

    /// Starts a bucket, to be filled entry by entry.
    pub fn begin(&mut self, name: &[u8]) -> Bucket<'_, F> {
        Bucket { writer: self, name: name.to_vec(), tree: Tree::default() }
    }

    /// Completes the file, and returns it with its size in bytes.
    pub fn finish(mut self) -> Result<(F, u64), Error> {
        self.buckets.sort();
        let mut tree = Tree::default();
        for (name, root) in std::mem::take(&mut self.buckets) {
            let value = [root.to_le_bytes(), 0u64.to_le_bytes()].concat();
            self.put(&mut tree, Item { flags: ELEMENT_BUCKET, key: name, value })?;
        }
        let root = self.finish_tree(tree)?;
        let freelist = self.page(FLAG_FREELIST, 0, &[])?;
        let end = self.next_page;
        for transaction in [0, 1] {
            let page_size = PAGE_BYTES as u32;
            let meta = Meta { page_size, root, freelist, end, transaction };
            let mut page = Vec::with_capacity(PAGE_BYTES);
            PageHeader { id: transaction, flags: FLAG_META, count: 0, overflow: 0 }
                .encode(&mut page);
            meta.encode(&mut page);
            self.file
                .seek(SeekFrom::Start(transaction * PAGE_BYTES as u64))
                .and_then(|_| self.file.write_all(&page))
                .map_err(|error| Error::Io("write", error))?;
        }
        self.file.flush().map_err(|error| Error::Io("write", error))?;
        Ok((self.file, end * PAGE_BYTES as u64))
    }

    fn put(&mut self, tree: &mut Tree, item: Item) -> Result<(), Error> {
        if item.key.is_empty() || item.key.len() > KEY_BYTES_MAX {
            return Err(Error::KeyLength(item.key.len()));
        }
        if item.value.len() > VALUE_BYTES_MAX {
            return Err(Error::ValueLength(item.value.len()));
        }
        if tree.last.as_ref().is_some_and(|last| *last >= item.key) {
            return Err(Error::OutOfOrder);
        }
        tree.last = Some(item.key.clone());
        if !tree.leaf.is_empty() && PAGE_HEADER + tree.leaf_bytes + item.bytes() > PAGE_BYTES {
            self.flush_leaf(tree)?;
        }
        tree.leaf_bytes += item.bytes();
        tree.leaf.push(item);
        Ok(())
    }

    fn flush_leaf(&mut self, tree: &mut Tree) -> Result<(), Error> {
        let items = std::mem::take(&mut tree.leaf);
        tree.leaf_bytes = 0;
        let first = items.first().map(|item| item.key.clone()).unwrap_or_default();
        let id = self.leaf(&items)?;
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
            return self.leaf(&std::mem::take(&mut tree.leaf));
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

    fn leaf(&mut self, items: &[Item]) -> Result<u64, Error> {
        let mut elements = Vec::new();
        let mut data_bytes = 0;
        for (at, item) in items.iter().enumerate() {
            let position = (items.len() - at) * ELEMENT + data_bytes;
            for number in [position, item.key.len(), item.value.len()] {
                if elements.len() % ELEMENT == 0 {
                    elements.extend_from_slice(&item.flags.to_le_bytes());
                }
                // All three are below 2^31, because a large item has a page of its own.
                elements.extend_from_slice(&(number as u32).to_le_bytes());
            }
            data_bytes += item.key.len() + item.value.len();
        }
        let mut parts: Vec<&[u8]> = vec![&elements];
        parts.extend(items.iter().flat_map(|item| [&item.key[..], &item.value]));
        self.page(FLAG_LEAF, items.len(), &parts)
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

impl<F: Write + Seek> Bucket<'_, F> {
    /// Adds an entry; its key must be greater than all previous ones.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Error> {
        self.writer.put(&mut self.tree, Item { flags: 0, key, value })
    }

    /// Completes the bucket.
    pub fn finish(self) -> Result<(), Error> {
        let root = self.writer.finish_tree(self.tree)?;
        self.writer.buckets.push((self.name, root));
        Ok(())
    }
}
