//! The fuzzer's entries to the files of etcd: the pages and rows of its database, and its log.

use crate::backup::file::Hash;
use crate::backup::tail;
use crate::backup::{Progress, RestoreOptions, restore, status};
use crate::state::apply::State;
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
    let _ =
        super::salvage::salvage(file.path(), super::salvage::Evidence::Nothing, &options.progress);
    let summarized = status(&options.file, &options.progress).is_ok();
    restore::examine(&options, Members::default()).is_ok() && summarized
}

/// Reads etcd's log and applies it. A part `1` to `5` is the data of a record of that type, and `S`
/// begins a segment. Other parts are written as they are.
pub fn etcd_log(input: &[u8]) -> bool {
    let (mut segments, mut bytes, mut chain) = (Vec::new(), Vec::new(), 0);
    for (tag, part) in parts(input) {
        match tag {
            b'S' => segments.push(std::mem::take(&mut bytes)),
            b'1'..=b'5' => {
                bytes.extend(etcd_log::frame(i64::from(tag - b'0'), part.to_vec(), &mut chain))
            }
            _ => bytes.extend_from_slice(part),
        }
    }
    let (mut reader, mut entries) = (etcd_log::Reader::default(), Vec::new());
    for (sequence, bytes) in segments.iter().chain([&bytes]).enumerate() {
        let name = format!("{sequence:016x}-{:016x}.wal", 0);
        let keep = |entry| tail::keep(&mut entries, 0, entry);
        reader.read_segment(&name, &bytes[..], keep).expect("bytes in memory");
    }
    let log = tail::Log { summary: reader.finish(), entries };
    let _ = log.summary.commit_record();
    etcd_log::rank(&Vec::from_iter(
        log.summary.tip().into_iter().chain([etcd_log::Tip::new(2, 3)]),
    ));
    tail::replay(&mut State::default(), &log).0.gap.is_none()
}

#[test]
fn the_corpus_is_replayed() {
    crate::util::fuzz::replay("bbolt", database);
    crate::util::fuzz::replay("etcd-log", etcd_log);
}
