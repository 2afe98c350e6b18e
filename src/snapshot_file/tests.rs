use std::io::Write as _;

use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::*;

fn database() -> Vec<u8> {
    let mut bytes: Vec<u8> = (0..251).cycle().take(20_480).collect();
    bytes[16..20].copy_from_slice(b"\xed\xda\x0c\xed");
    bytes
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    compress_to_vec(bytes, CompressionLevel::Fastest)
}

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, *bytes).unwrap();
    }
    archive.into_inner().unwrap()
}

fn zip(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    for (name, bytes) in files {
        archive.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(bytes).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// The database in a file with these bytes.
fn opened(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    let directory = tempfile::tempdir().unwrap();
    let named = directory.path().join("snapshot");
    std::fs::write(&named, bytes).unwrap();
    let file = SnapshotFile::open(&Source::of(&named), directory.path(), &Progress::default())?;
    assert_eq!(directory.path().read_dir().unwrap().count(), 1, "the copy has no name");
    Ok(std::fs::read(&file.path).unwrap())
}

#[test]
fn the_database_is_found_in_any_packing() {
    let db = database();
    let (start, end) = db.split_at(9000);
    let files =
        [("state.json", &b"{}"[..]), ("pki.gz", &gzip(b"x")), ("backup/db", &db), ("z", b"")];
    for (index, packed) in [
        db.clone(),
        [gzip(start), gzip(end)].concat(),
        [b"\x50\x2a\x4d\x18\x01\0\0\0x".to_vec(), zstd(start), zstd(end)].concat(),
        zip(&[("member/wal/../../../x", b"x"), ("db", &db)]),
        zip(&files),
        tar(&files),
        tar(&[("a/member/snap/db", &db)]),
        tar(&[("snap/monday.db", &db)]),
        gzip(&tar(&files)),
        zstd(&tar(&[("a.zip", &zip(&files))])),
    ]
    .iter()
    .enumerate()
    {
        assert!(opened(packed).unwrap() == db, "{index}");
    }
}

#[test]
fn a_refusal_names_the_cause() {
    let db = database();
    let cut = |bytes: Vec<u8>| bytes[..bytes.len() - 5].to_vec();
    let mut wrong_checksum = zstd(&db);
    *wrong_checksum.last_mut().unwrap() ^= 1;
    for (bytes, cause) in [
        (Vec::new(), "empty"),
        (b"<html>403</html>".to_vec(), "text"),
        (b"\xfd7zXZ\0".to_vec(), "xz -d"),
        (b"SQLite format 3\0".to_vec(), "SQLite"),
        (cut(gzip(&tar(&[("db", &db)]))), "gzip, and is damaged or truncated"),
        (cut(zip(&[("db", &db)])), "zip, and is damaged or truncated"),
        (tar(&[("db", &db)])[..10_240].to_vec(), "tar, and is damaged or truncated"),
        (wrong_checksum, "checksum"),
        (gzip(&[0; 100_000]), "gzip file that contains no etcd snapshot"),
        (zip(&[("monday", &db), ("friday", &db)]), "monday and friday"),
        ((0..5).fold(db.clone(), |inner, _| gzip(&inner)), "more than 4 times"),
    ] {
        let error = opened(&bytes).map(drop).expect_err(cause).to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}
