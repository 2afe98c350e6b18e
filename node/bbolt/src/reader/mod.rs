//! Reads bbolt files, including damaged and malicious ones.

mod salvage;

pub use salvage::Salvaged;

use std::io::{Read, Seek, SeekFrom};

use super::Error;
use super::format::{
    ELEMENT, ELEMENT_BUCKET, FLAG_BRANCH, FLAG_LEAF, KEY_BYTES_MAX, META, Meta, PAGE_HEADER,
    PageHeader, u32_at, u64_at,
};

/// Page sizes to try for the position of the second meta page if the first one is damaged.
const PAGE_SIZES: [u64; 8] = [4096, 512, 1024, 2048, 8192, 16_384, 32_768, 65_536];
/// Maximum depth of a tree. Branch pages have at least two children, so valid trees are less deep.
const DEPTH_MAX: usize = 64;
/// Maximum number of buckets; etcd has ten.
const BUCKETS_MAX: usize = 1024;

const SECTOR: usize = 512;

const MISPLACED: &str = "a search would not find its keys";

/// An open bbolt file.
pub struct Reader<F> {
    file: F,
    meta: Meta,
    /// One bit per page, set when the page is read.
    used: Vec<u64>,
    buckets: Vec<(Vec<u8>, Root)>,
    /// The keys that were read, and whose values have zeros in whole sectors but not beside those.
    pub with_zeroed_sectors: Vec<Vec<u8>>,
}

/// The root page of a bucket.
#[derive(Clone, Debug)]
enum Root {
    Page(u64),
    Inline(Vec<u8>),
}

/// A page in memory; `number` is for error messages.
struct DatabasePage {
    number: u64,
    header: PageHeader,
    bytes: Vec<u8>,
}

/// One element of a leaf page.
struct Leaf {
    flags: u32,
    key: Vec<u8>,
    value: Vec<u8>,
    /// Whether the value reaches into a sector that has only zeros.
    ends_in_zeros: bool,
    has_zeroed_sectors: bool,
}

impl<F: Read + Seek> Reader<F> {
    /// Opens a file and reads the names of its buckets.
    pub fn open(mut file: F) -> Result<Self, Error> {
        let size = file.seek(SeekFrom::End(0)).map_err(|error| Error::Io("read", error))?;
        let meta = find_meta(&mut file)?;
        let needed = meta.end.saturating_mul(u64::from(meta.page_size));
        if needed > size {
            return Err(Error::Truncated { found: size, needed });
        }
        let mut reader = Self::without_buckets(file, meta);
        reader.read_buckets()?;
        Ok(reader)
    }

    fn without_buckets(file: F, meta: Meta) -> Self {
        let used = vec![0; usize::try_from(meta.end / 64 + 1).unwrap_or(0)];
        Self { file, meta, used, buckets: Vec::new(), with_zeroed_sectors: Vec::new() }
    }

    fn read_buckets(&mut self) -> Result<(), Error> {
        let meta = self.meta;
        let mut walk = LeafCursor::new(Root::Page(meta.root));
        while let Some(leaf) = walk.next(self)? {
            let bad = |why| Error::Page { page: meta.root, why };
            if leaf.flags & ELEMENT_BUCKET == 0 {
                return Err(bad("an entry outside of any bucket"));
            }
            let root = u64_at(&leaf.value, 0).ok_or(bad("the head of a bucket is cut off"))?;
            let inline = leaf.value.get(ELEMENT..).unwrap_or_default();
            if self.buckets.len() >= BUCKETS_MAX || inline.len() > meta.page_size as usize {
                return Err(bad("too many buckets, or an inline bucket that is too large"));
            }
            let root = if root == 0 { Root::Inline(inline.to_vec()) } else { Root::Page(root) };
            self.buckets.push((leaf.key, root));
        }
        Ok(())
    }

    /// After all buckets were read: checks that every other page is in the list of free pages, once.
    /// etcd usually stores no such list.
    pub fn check_free_pages(&mut self) -> Result<(), Error> {
        if self.meta.freelist == u64::MAX {
            return Ok(());
        }
        let list = self.page(self.meta.freelist)?;
        let mut numbers = (PAGE_HEADER..).step_by(8).map_while(|at| u64_at(&list.bytes, at));
        let count = match list.header.count {
            u16::MAX => numbers.next().unwrap_or(0) as usize,
            count => count.into(),
        };
        numbers
            .take(count)
            .try_for_each(|page| self.claim(page).map_err(|why| Error::Page { page, why }))?;
        match (2..self.meta.end).find(|page| self.claim(*page).is_ok()) {
            Some(page) => Err(Error::Page { page, why: "it is neither in use nor free" }),
            None => Ok(()),
        }
    }

    fn claim(&mut self, page: u64) -> Result<(), &'static str> {
        let (word, bit) = ((page / 64) as usize, 1 << (page % 64));
        let word = self.used.get_mut(word).ok_or("it lies outside the file")?;
        if *word & bit != 0 {
            return Err("it is in use twice");
        }
        *word |= bit;
        Ok(())
    }

    /// Size of the database in bytes; the file may be longer.
    pub fn size(&self) -> u64 {
        self.meta.end * u64::from(self.meta.page_size)
    }

    /// The names of all buckets, in order.
    pub fn buckets(&self) -> Vec<Vec<u8>> {
        self.buckets.iter().map(|(name, _)| name.clone()).collect()
    }

    /// The entries of a bucket; none if the bucket does not exist. Each bucket can be read only
    /// once, because a second use of a page is an error.
    pub fn entries(&mut self, bucket: &[u8]) -> Entries<'_, F> {
        let found = self.buckets.iter().position(|(name, _)| name == bucket);
        let walk = found.map(|at| LeafCursor::new(self.buckets[at].1.clone()));
        Entries { reader: self, walk }
    }

    /// Reads a page with its overflow pages. An error if one of them was read before.
    fn page(&mut self, number: u64) -> Result<DatabasePage, Error> {
        let bad = |why| Error::Page { page: number, why };
        let page_size = u64::from(self.meta.page_size);
        if number < 2 || number >= self.meta.end {
            return Err(bad("it lies outside the file"));
        }
        let failed = |error| Error::Io("read", error);
        self.file.seek(SeekFrom::Start(number * page_size)).map_err(failed)?;
        let mut head = [0; PAGE_HEADER];
        self.file.read_exact(&mut head).map_err(failed)?;
        let header = PageHeader::decode(&head).ok_or(bad("its header is cut off"))?;
        if header.id != number {
            return Err(bad("it has the number of another page"));
        }
        let last = number + u64::from(header.overflow);
        if last >= self.meta.end {
            return Err(bad("it runs over the end of the file"));
        }
        (number..=last).try_for_each(|page| self.claim(page)).map_err(bad)?;
        let size = (last - number + 1) * page_size - PAGE_HEADER as u64;
        let mut bytes = head.to_vec();
        (&mut self.file).take(size).read_to_end(&mut bytes).map_err(failed)?;
        DatabasePage { number, header, bytes }.checked()
    }
}

/// The number of the last transaction.
pub fn transaction<F: Read + Seek>(file: &mut F) -> Result<u64, Error> {
    Ok(find_meta(file)?.transaction)
}

/// The newer valid one of the two meta pages.
fn find_meta<F: Read + Seek>(file: &mut F) -> Result<Meta, Error> {
    let mut meta_at = |offset: u64| -> Result<Result<Meta, &'static str>, Error> {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(offset))
            .and_then(|_| file.take((PAGE_HEADER + META) as u64).read_to_end(&mut bytes))
            .map_err(|error| Error::Io("read", error))?;
        Ok(Meta::decode(&bytes))
    };
    let first = meta_at(0)?;
    let sizes = match &first {
        Ok(meta) => vec![u64::from(meta.page_size)],
        Err(_) => PAGE_SIZES.to_vec(),
    };
    let mut best = first;
    for size in sizes {
        match (meta_at(size)?, &best) {
            (Ok(second), Ok(first)) if second.transaction > first.transaction => best = Ok(second),
            (Ok(second), Err(_)) if u64::from(second.page_size) == size => best = Ok(second),
            _ => {}
        }
    }
    best.map_err(Error::NoMeta)
}

/// Whether a run of zeros fills sectors exactly, between bytes that are not sparse. `offset` is that of
/// the value in its page.
fn has_zeroed_sectors(value: &[u8], offset: usize) -> bool {
    const MARGIN: usize = 8;
    let is_dense = |at: usize| value.get(at..at + MARGIN).is_some_and(|bytes| !bytes.contains(&0));
    let first = (offset + MARGIN).next_multiple_of(SECTOR) - offset;
    (first..value.len()).step_by(SECTOR).filter(|start| is_dense(start - MARGIN)).any(|start| {
        let zeros = value[start..].iter().take_while(|byte| **byte == 0).count();
        zeros > 0 && zeros.is_multiple_of(SECTOR) && is_dense(start + zeros)
    })
}

impl DatabasePage {
    /// Refuses overlapping elements, which could expand a small page to a large amount of data.
    fn checked(self) -> Result<Self, Error> {
        let mut sizes = 0;
        if self.header.flags == FLAG_LEAF {
            for index in 0..self.header.count {
                let [_, _, key_size, value_size] = self.numbers(self.element(index))?;
                sizes += u64::from(key_size) + u64::from(value_size);
            }
        }
        if sizes > self.bytes.len() as u64 {
            return Err(self.bad("its elements overlap"));
        }
        Ok(self)
    }

    fn bad(&self, why: &'static str) -> Error {
        Error::Page { page: self.number, why }
    }

    fn element(&self, index: u16) -> usize {
        PAGE_HEADER + usize::from(index) * ELEMENT
    }

    /// `length` bytes at `position`, relative to the element at `element`.
    fn slice(&self, element: usize, position: u32, length: u32) -> Result<&[u8], Error> {
        // Sums of 32-bit numbers cannot overflow 64 bits.
        let from = element as u64 + u64::from(position);
        let to = from + u64::from(length);
        let range = usize::try_from(from).ok().zip(usize::try_from(to).ok());
        range
            .and_then(|(from, to)| self.bytes.get(from..to))
            .ok_or_else(|| self.bad("an element lies outside the page"))
    }

    fn numbers<const N: usize>(&self, element: usize) -> Result<[u32; N], Error> {
        let mut numbers = [0; N];
        for (at, number) in numbers.iter_mut().enumerate() {
            *number = u32_at(&self.bytes, element + 4 * at)
                .ok_or_else(|| self.bad("it has more elements than fit"))?;
        }
        Ok(numbers)
    }

    fn leaf(&self, index: u16) -> Result<Leaf, Error> {
        let element = self.element(index);
        let [flags, position, key_size, value_size] = self.numbers(element)?;
        let key = self.slice(element, position, key_size)?.to_vec();
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(self.bad("a key has an invalid size"));
        }
        let value = self.slice(element, position.saturating_add(key_size), value_size)?.to_vec();
        let end = element + position as usize + key.len() + value.len();
        let sector = &self.bytes[(end - 1) / SECTOR * SECTOR..];
        // Many values end with one zero, among them all of Kubernetes.
        let ends_in_zeros = end % SECTOR != 1 && sector.iter().take(SECTOR).all(|byte| *byte == 0);
        let has_zeroed_sectors = has_zeroed_sectors(&value, end - value.len());
        Ok(Leaf { flags, key, value, ends_in_zeros, has_zeroed_sectors })
    }

    /// The lowest key that the child may have.
    fn separator(&self, index: u16) -> Result<&[u8], Error> {
        let [position, size] = self.numbers(self.element(index))?;
        self.slice(self.element(index), position, size)
    }

    fn child(&self, index: u16) -> Result<u64, Error> {
        let element = self.element(index);
        u64_at(&self.bytes, element + 8).ok_or_else(|| self.bad("it has more elements than fit"))
    }
}

/// Iterates over the leaf elements of a tree, in key order.
struct LeafCursor {
    /// The root page, until the iteration starts.
    root: Option<Root>,
    /// Pages from the root down to the current leaf, each with its next element.
    path: Vec<(DatabasePage, u16)>,
    last: Option<Vec<u8>>,
    /// The highest separator on the way to the next leaf element.
    floor: Vec<u8>,
}

impl LeafCursor {
    fn new(root: Root) -> Self {
        Self { root: Some(root), path: Vec::new(), last: None, floor: Vec::new() }
    }

    fn next<F: Read + Seek>(&mut self, reader: &mut Reader<F>) -> Result<Option<Leaf>, Error> {
        match self.root.take() {
            Some(Root::Page(number)) => self.path.push((reader.page(number)?, 0)),
            Some(Root::Inline(bytes)) => {
                let number = reader.meta.root;
                let header = PageHeader::decode(&bytes)
                    .ok_or(Error::Page { page: number, why: "an inline bucket is cut off" })?;
                if header.flags != FLAG_LEAF {
                    return Err(Error::Page {
                        page: number,
                        why: "an inline bucket is not a leaf page",
                    });
                }
                self.path.push((DatabasePage { number, header, bytes }.checked()?, 0));
            }
            None => {}
        }
        while let Some((page, index)) = self.path.last_mut() {
            if ![FLAG_LEAF, FLAG_BRANCH].contains(&page.header.flags) {
                let error = page.bad("it is neither a branch nor a leaf page");
                self.path.pop();
                return Err(error);
            }
            if *index >= page.header.count {
                self.path.pop();
                continue;
            }
            let at = *index;
            *index += 1;
            match page.header.flags {
                FLAG_LEAF => {
                    let leaf = page.leaf(at)?;
                    if self.last.as_ref().is_some_and(|last| *last >= leaf.key) {
                        return Err(page.bad("its keys are not in ascending order"));
                    }
                    if leaf.key < std::mem::take(&mut self.floor) {
                        return Err(page.bad(MISPLACED));
                    }
                    self.last = Some(leaf.key.clone());
                    return Ok(Some(leaf));
                }
                _ => {
                    let (child, separator) = (page.child(at)?, page.separator(at)?);
                    if self.last.as_deref() >= Some(separator) {
                        return Err(page.bad(MISPLACED));
                    }
                    self.floor = separator.max(&self.floor).to_vec();
                    if self.path.len() >= DEPTH_MAX {
                        return Err(Error::Page { page: child, why: "the tree is too deep" });
                    }
                    self.path.push((reader.page(child)?, 0));
                }
            }
        }
        Ok(None)
    }
}

/// The entries of one bucket, in key order. The iteration ends after an error.
pub struct Entries<'a, F> {
    reader: &'a mut Reader<F>,
    walk: Option<LeafCursor>,
}

impl<F: Read + Seek> Iterator for Entries<'_, F> {
    type Item = Result<(Vec<u8>, Vec<u8>), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let walk = self.walk.as_mut()?;
        let next = match walk.next(self.reader) {
            Ok(Some(leaf)) if leaf.flags & ELEMENT_BUCKET != 0 => {
                let page = self.reader.meta.root;
                Some(Err(Error::Page { page, why: "a bucket inside a bucket" }))
            }
            Ok(Some(leaf)) => {
                if leaf.has_zeroed_sectors {
                    self.reader.with_zeroed_sectors.push(leaf.key.clone());
                }
                Some(Ok((leaf.key, leaf.value)))
            }
            Ok(None) => None,
            Err(error) => Some(Err(error)),
        };
        if !matches!(next, Some(Ok(_))) {
            self.walk = None;
        }
        next
    }
}
