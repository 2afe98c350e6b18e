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
    /// Whether the buckets may be those of another transaction than the last.
    pub is_older: bool,
    pub has_both_metas: bool,
    /// The keys that were read, and whose values end in a sector of zeros.
    pub ending_in_zeros: Vec<Vec<u8>>,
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
        let mut salvaged = Self {
            reader: Reader::without_buckets(file, whole),
            is_older: false,
            has_both_metas: !metas.contains(&None),
            ending_in_zeros: Vec::new(),
        };
        let age = metas.into_iter().flatten().position(|meta| salvaged.use_root(meta.root));
        salvaged.is_older = age != Some(0);
        Ok(salvaged)
    }

    /// Begins again, with the buckets of this page. Returns whether it has any.
    fn use_root(&mut self, root: u64) -> bool {
        let reader = &mut self.reader;
        reader.meta.root = root;
        reader.used.fill(0);
        reader.buckets.clear();
        if reader.read_buckets().is_err() {
            reader.buckets.clear();
        }
        !reader.buckets.is_empty()
    }

    /// If no meta page leads to a root page, takes the one for which `rank` is highest.
    pub fn search_root(&mut self, rank: impl Fn(&mut Self) -> u64) {
        if !self.reader.buckets.is_empty() {
            return;
        }
        let pages = 2..self.reader.meta.end;
        let is_root = |number: &u64| {
            self.reader.page(*number).is_ok_and(|page| {
                page.header.flags == FLAG_LEAF
                    && page.leaf(0).is_ok_and(|leaf| leaf.flags & ELEMENT_BUCKET != 0)
            })
        };
        let roots: Vec<u64> = pages.filter(is_root).collect();
        let best =
            roots.into_iter().max_by_key(|root| if self.use_root(*root) { rank(self) } else { 0 });
        self.use_root(best.unwrap_or(0));
    }

    /// The entries of a bucket in key order, with an error for each damaged place.
    pub fn entries(&mut self, bucket: &[u8]) -> impl Iterator<Item = Result<Entry, Error>> {
        let Self { reader, ending_in_zeros, .. } = self;
        let lost =
            reader.buckets.is_empty().then_some(Err(Error::NoMeta("no root page is intact")));
        let root = reader.buckets.iter().find(|(name, _)| name == bucket);
        let mut walk = root.map(|(_, root)| LeafCursor::new(root.clone()));
        let leaves = std::iter::from_fn(move || walk.as_mut()?.next(reader).transpose());
        lost.into_iter().chain(leaves.map(|leaf| {
            let leaf = leaf?;
            if leaf.ends_in_zeros {
                ending_in_zeros.push(leaf.key.clone());
            }
            Ok((leaf.key, leaf.value))
        }))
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
