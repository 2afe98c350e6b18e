//! Reads what is left of a damaged file.
//!
//! A *stray* page is a leaf page that no intact tree leads to. It lay below a damaged branch page, or
//! it is free and still has its old contents.
//!
//! Invariant: wherever entries of a bucket may be missing, an error stands in their place.

use std::io::{Read, Seek, SeekFrom};

use super::{LeafCursor, PAGE_SIZES, Reader, find_meta};
use crate::Error;
use crate::format::{ELEMENT_BUCKET, FLAG_LEAF, META, Meta, PAGE_HEADER};

type Entry = (Vec<u8>, Vec<u8>);

/// A file that may be damaged anywhere.
pub struct Salvaged<F> {
    reader: Reader<F>,
    /// Whether the buckets are those of the transaction before the last.
    pub is_older: bool,
}

impl<F: Read + Seek> Salvaged<F> {
    /// Takes the buckets of the newest transaction whose root page is intact, or none.
    pub fn open(mut file: F) -> Result<Self, Error> {
        let size = file.seek(SeekFrom::End(0)).map_err(|error| Error::Io("read", error))?;
        let page_size = find_meta(&mut file).map_or(PAGE_SIZES[0], |meta| meta.page_size.into());
        let mut metas = [0, page_size].map(|at| {
            let mut bytes = [0; PAGE_HEADER + META];
            file.seek(SeekFrom::Start(at)).and_then(|_| file.read_exact(&mut bytes)).ok()?;
            Meta::decode(&bytes).ok()
        });
        metas.sort_by_key(|meta| std::cmp::Reverse(meta.map(|it| it.transaction)));
        let whole = Meta {
            page_size: page_size as u32,
            root: 0,
            freelist: 0,
            end: size / page_size,
            transaction: 0,
        };
        for (age, meta) in metas.into_iter().flatten().enumerate() {
            let mut reader = Reader::without_buckets(file, Meta { root: meta.root, ..whole });
            if reader.read_buckets().is_ok() {
                return Ok(Self { reader, is_older: age > 0 });
            }
            file = reader.file;
        }
        Ok(Self { reader: Reader::without_buckets(file, whole), is_older: false })
    }

    /// The entries of a bucket in key order, with an error for each damaged place.
    pub fn entries(&mut self, bucket: &[u8]) -> impl Iterator<Item = Result<Entry, Error>> {
        let reader = &mut self.reader;
        let lost =
            reader.buckets.is_empty().then_some(Err(Error::NoMeta("no root page is intact")));
        let root = reader.buckets.iter().find(|(name, _)| name == bucket);
        let mut walk = root.map(|(_, root)| LeafCursor::new(root.clone()));
        let leaves = std::iter::from_fn(move || walk.as_mut()?.next(reader).transpose());
        lost.into_iter().chain(leaves.map(|leaf| leaf.map(|it| (it.key, it.value))))
    }

    /// The entries of all leaf pages that were not read yet, whichever bucket they belong to.
    pub fn strays(&mut self) -> impl Iterator<Item = Entry> {
        let pages = (2..self.reader.meta.end).filter_map(|number| self.reader.page(number).ok());
        let leaves = pages
            .filter(|page| page.header.flags == FLAG_LEAF)
            .flat_map(|page| (0..page.header.count).filter_map(move |index| page.leaf(index).ok()));
        leaves.filter(|leaf| leaf.flags & ELEMENT_BUCKET == 0).map(|leaf| (leaf.key, leaf.value))
    }
}
