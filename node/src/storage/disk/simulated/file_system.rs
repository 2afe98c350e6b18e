//! The directories and files of one simulated disk, with the errors that Linux gives.
//!
//! # Invariant
//! Every change passes `begin_change` first, and every change of a name is in the journal until a sync
//! covers it. An inode is kept while it has a name, is open, or can come back after a power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use nix::errno::Errno;

use super::Choose;
use super::contents::Contents;
use super::journal::{InodeId, Journal, OldEntry};
use crate::storage::disk::Clock;

const ROOT: InodeId = 0;

/// The capacity of a disk without a limit.
const CAPACITY_DEFAULT: u64 = 1 << 40;

type Entries = BTreeMap<OsString, InodeId>;

enum Body {
    File(Contents),
    Directory(Entries),
}

struct Inode {
    body: Body,
    names: usize,
    opened: usize,
}

/// A name in a directory, which need not exist.
type Place<'a> = (InodeId, &'a OsStr);

pub(in crate::storage::disk) struct FileSystem {
    root: PathBuf,
    inodes: BTreeMap<InodeId, Inode>,
    next_inode: InodeId,
    nameless: BTreeSet<InodeId>,
    journal: Journal,
    changes_left: Option<u64>,
    pub(super) has_stopped: bool,
    pub(super) capacity: Option<u64>,
    pub(super) power_losses: u64,
    pub clock: Clock,
    /// The virtual time that each change takes.
    pub(super) latency: Duration,
}

impl fmt::Debug for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.fmt(f)
    }
}

/// The functions of `disk`.
impl FileSystem {
    pub fn read(&mut self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.contents_at(path)?.bytes().to_vec())
    }

    pub fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.entries(self.find(directory)?)?.keys().map(|name| directory.join(name)).collect())
    }

    pub fn size(&self, path: &Path) -> io::Result<u64> {
        Ok(self.inodes[&self.find(path)?].size())
    }

    pub fn is_dir(&self, path: &Path) -> bool {
        self.find(path).is_ok_and(|inode| self.entries(inode).is_ok())
    }

    pub fn exists(&self, path: &Path) -> bool {
        self.find(path).is_ok()
    }

    pub fn create_dir_all(&mut self, directory: &Path) -> io::Result<()> {
        let mut at = ROOT;
        for name in self.below_root(directory)? {
            at = match self.entries(at)?.get(name) {
                Some(inode) => *inode,
                None => self.create((at, name), Body::Directory(Entries::new()))?,
            };
        }
        self.entries(at).map(drop).map_err(|_| Errno::EEXIST.into())
    }

    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let (source, target, inode) = (self.place(from)?, self.place(to)?, self.find(from)?);
        let replaced = self.inode_at(target);
        if replaced == Some(inode) {
            return Ok(());
        }
        if to.starts_with(from) {
            return Err(Errno::EINVAL.into());
        }
        match (self.entries(inode).is_ok(), replaced.map(|it| self.entries(it))) {
            (true, Some(Ok(entries))) if !entries.is_empty() => Err(Errno::ENOTEMPTY.into()),
            (true, Some(Err(_))) => Err(Errno::ENOTDIR.into()),
            (false, Some(Ok(_))) => Err(Errno::EISDIR.into()),
            _ => self.change_names(&[(target, Some(inode)), (source, None)]),
        }
    }

    pub fn hard_link(&mut self, original: &Path, link: &Path) -> io::Result<()> {
        let (inode, link) = (self.find(original)?, self.free_place(link)?);
        self.contents(inode).map_err(|_| Errno::EPERM)?;
        self.change_names(&[(link, Some(inode))])
    }

    pub fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        self.contents_at(path)?;
        self.change_names(&[(self.place(path)?, None)])
    }

    pub fn remove_dir_all(&mut self, directory: &Path) -> io::Result<()> {
        for path in self.list(directory)? {
            if self.is_dir(&path) { self.remove_dir_all(&path) } else { self.remove_file(&path) }?;
        }
        self.change_names(&[(self.place(directory)?, None)])
    }

    pub fn sync_directory(&mut self, directory: &Path) -> io::Result<()> {
        let directory = self.find(directory)?;
        self.begin_change()?;
        self.journal.sync(directory, |inode| self.nameless.contains(&inode));
        self.free_inodes();
        Ok(())
    }

    pub fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.find(path)?;
        Ok(self.capacity.unwrap_or(CAPACITY_DEFAULT).saturating_sub(self.used()))
    }
}

/// What open files and the owner of the disk need.
impl FileSystem {
    pub(super) fn new(root: PathBuf) -> Self {
        let inode = Inode { body: Body::Directory(Entries::new()), names: 1, opened: 0 };
        Self {
            root,
            inodes: BTreeMap::from([(ROOT, inode)]),
            next_inode: ROOT + 1,
            nameless: BTreeSet::new(),
            journal: Journal::default(),
            changes_left: None,
            has_stopped: false,
            capacity: None,
            power_losses: 0,
            clock: Clock::Virtual(Arc::new(Instant::now().into())),
            latency: Duration::ZERO,
        }
    }

    pub(super) fn create_file(&mut self, path: &Path) -> io::Result<()> {
        self.create(self.free_place(path)?, Body::File(Contents::default())).map(drop)
    }

    pub(super) fn open(&mut self, path: &Path) -> io::Result<InodeId> {
        let inode = self.find(path)?;
        self.contents(inode)?;
        self.inode(inode).opened += 1;
        Ok(inode)
    }

    pub(super) fn close(&mut self, inode: InodeId) {
        self.inode(inode).opened -= 1;
    }

    pub(super) fn contents(&mut self, inode: InodeId) -> io::Result<&mut Contents> {
        match &mut self.inode(inode).body {
            Body::File(contents) => Ok(contents),
            Body::Directory(_) => Err(Errno::EISDIR.into()),
        }
    }

    pub(super) fn contents_at(&mut self, path: &Path) -> io::Result<&mut Contents> {
        self.contents(self.find(path)?)
    }

    pub(super) fn stop_after(&mut self, changes: Option<u64>) {
        (self.changes_left, self.has_stopped) = (changes, false);
    }

    /// Counts one changing operation, or refuses it.
    pub(super) fn begin_change(&mut self) -> io::Result<()> {
        self.clock.sleep(self.latency);
        match &mut self.changes_left {
            Some(0) => {
                self.has_stopped = true;
                return Err(Errno::EIO.into());
            }
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    pub(super) fn used(&self) -> u64 {
        self.inodes.values().filter(|inode| inode.names + inode.opened > 0).map(Inode::size).sum()
    }

    /// The greatest length that the file can have.
    pub(super) fn length_max(&self, inode: InodeId) -> u64 {
        let free = self.capacity.map_or(CAPACITY_DEFAULT, |it| it.saturating_sub(self.used()));
        self.inodes[&inode].size().saturating_add(free)
    }

    pub(super) fn files(&self) -> Vec<(PathBuf, u64)> {
        let named = self.walk().into_iter().filter(|(_, inode)| self.entries(*inode).is_err());
        named.map(|(path, inode)| (path, self.inodes[&inode].size())).collect()
    }

    pub(super) fn lose_power(&mut self, choose: Choose) {
        self.power_losses += 1;
        for old in self.journal.lose_power(choose) {
            self.set_entry((old.directory, &old.name), old.inode);
        }
        // A lost directory takes the names in it along.
        let mut names = BTreeMap::from([(ROOT, 1)]);
        for (_, inode) in self.walk() {
            *names.entry(inode).or_default() += 1;
        }
        self.nameless.clear();
        self.inodes.retain(|id, _| names.contains_key(id));
        for (id, inode) in &mut self.inodes {
            (inode.names, inode.opened) = (names[id], 0);
            if let Body::File(contents) = &mut inode.body {
                contents.lose_power(choose);
            }
        }
    }
}

/// Names.
impl FileSystem {
    fn inode(&mut self, inode: InodeId) -> &mut Inode {
        self.inodes.get_mut(&inode).expect("an inode that is in use is kept")
    }

    fn entries(&self, directory: InodeId) -> io::Result<&Entries> {
        match &self.inodes[&directory].body {
            Body::Directory(entries) => Ok(entries),
            Body::File(_) => Err(Errno::ENOTDIR.into()),
        }
    }

    fn below_root<'a>(&self, path: &'a Path) -> io::Result<&'a Path> {
        path.strip_prefix(&self.root).map_err(|_| Errno::EXDEV.into())
    }

    fn find(&self, path: &Path) -> io::Result<InodeId> {
        self.below_root(path)?.iter().try_fold(ROOT, |directory, name| {
            self.entries(directory)?.get(name).copied().ok_or_else(|| Errno::ENOENT.into())
        })
    }

    fn place<'a>(&self, path: &'a Path) -> io::Result<Place<'a>> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EINVAL)?;
        let directory = self.find(parent)?;
        self.entries(directory).map(|_| (directory, name))
    }

    fn free_place<'a>(&self, path: &'a Path) -> io::Result<Place<'a>> {
        let place = self.place(path)?;
        if self.inode_at(place).is_some() { Err(Errno::EEXIST.into()) } else { Ok(place) }
    }

    fn inode_at(&self, (directory, name): Place) -> Option<InodeId> {
        self.entries(directory).ok()?.get(name).copied()
    }

    /// All paths below the root.
    fn walk(&self) -> BTreeMap<PathBuf, InodeId> {
        let (mut found, mut waiting) = (BTreeMap::new(), vec![(self.root.clone(), ROOT)]);
        while let Some((path, inode)) = waiting.pop() {
            for (name, entry) in self.entries(inode).into_iter().flatten() {
                found.insert(path.join(name), *entry);
                waiting.push((path.join(name), *entry));
            }
        }
        found
    }

    fn create(&mut self, place: Place, body: Body) -> io::Result<InodeId> {
        let inode = self.next_inode;
        self.next_inode += 1;
        self.inodes.insert(inode, Inode { body, names: 0, opened: 0 });
        self.nameless.insert(inode);
        self.change_names(&[(place, Some(inode))]).map(|()| inode)
    }

    /// One atomic operation.
    fn change_names(&mut self, changes: &[(Place, Option<InodeId>)]) -> io::Result<()> {
        self.begin_change()?;
        let operation = changes.iter().map(|&((directory, name), inode)| OldEntry {
            directory,
            name: name.to_owned(),
            inode: self.set_entry((directory, name), inode),
        });
        let operation = operation.collect();
        self.journal.push(operation);
        Ok(())
    }

    /// Returns what the name meant before.
    fn set_entry(&mut self, (directory, name): Place, new: Option<InodeId>) -> Option<InodeId> {
        let Body::Directory(entries) = &mut self.inode(directory).body else {
            unreachable!("a place is in a directory");
        };
        let old = match new {
            Some(inode) => entries.insert(name.to_owned(), inode),
            None => entries.remove(name),
        };
        if let Some(inode) = new {
            self.inode(inode).names += 1;
            self.nameless.remove(&inode);
        }
        if let Some(inode) = old {
            self.inode(inode).names -= 1;
            if self.inode(inode).names == 0 {
                self.nameless.insert(inode);
            }
        }
        old
    }

    fn free_inodes(&mut self) {
        if self.nameless.is_empty() {
            return;
        }
        let restorable = self.journal.restorable();
        self.nameless.retain(|inode| {
            let needed = restorable.contains(inode) || self.inodes[inode].opened > 0;
            if !needed {
                self.inodes.remove(inode);
            }
            needed
        });
    }
}

impl Inode {
    fn size(&self) -> u64 {
        match &self.body {
            Body::File(contents) => contents.bytes().len() as u64,
            Body::Directory(_) => 0,
        }
    }
}
