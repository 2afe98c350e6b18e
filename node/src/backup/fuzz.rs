//! The fuzzer's entry to database files of etcd: their pages, and the rows in their buckets.

use crate::backup::file::Hash;
use crate::backup::{Progress, RestoreOptions, restore, status};
use crate::state::membership::Members;
use crate::util::fuzz::parts;
use bbolt::format::{FLAG_META, Meta, PageHeader, u32_at, u64_at};

/// The smallest page size, which keeps inputs short.
const PAGE_BYTES: usize = 512;

/// Reads a file as `snapshot status` and `snapshot restore` do. Each part begins a page. A part `M` has
/// the page size, root, end and transaction of a meta page. Other parts are written as they are.
pub fn database(input: &[u8]) -> bool {
    let mut bytes = Vec::new();
    for (id, (tag, part)) in (0..).zip(parts(input)) {
        if tag == b'M' {
            let page_size = u32_at(part, 0).unwrap_or_default();
            let [root, end, transaction] =
                [4, 12, 20].map(|at| u64_at(part, at).unwrap_or_default());
            PageHeader { id, flags: FLAG_META, count: 0, overflow: 0 }.encode(&mut bytes);
            Meta { page_size, root, freelist: 0, end, transaction }.encode(&mut bytes);
        } else {
            bytes.extend_from_slice(part);
        }
        bytes.extend_from_slice(&[0; PAGE_BYTES][..bytes.len().wrapping_neg() % PAGE_BYTES]);
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), bytes).expect("a database");
    let options = RestoreOptions {
        file: file.path().to_owned(),
        hash: Hash::Ignore,
        data_dir: Default::default(),
        wal_dir: None,
        name: String::new(),
        cluster: Vec::new(),
        token: String::new(),
        bump_revision: 1,
        progress: Progress::default(),
    };
    let summarized = status(&options.file, &options.progress).is_ok();
    restore::examine(&options, Members::default()).is_ok() && summarized
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("bbolt", database);
}
