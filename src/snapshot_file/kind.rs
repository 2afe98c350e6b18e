//! Tells from the first bytes of a file what it is. The name of a file decides nothing.

/// Enough for both meta pages of a database, of which the first may be damaged.
pub const HEAD_BYTES: u64 = 8192;
/// Follows the header of a meta page.
const BBOLT: &[u8] = b"\xed\xda\x0c\xed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Database,
    Gzip,
    Zstd,
    Zip,
    Tar,
    /// No snapshot that can be read; with what it is, and what to do.
    Other(&'static str),
    Unknown,
}

const ENCRYPTED: &str = "encrypted: decrypt it first";
const PACKINGS: [(&[u8], &str); 8] = [
    (b"\xfd7zXZ\0", "compressed with xz: extract it with `xz -d`"),
    (b"BZh", "compressed with bzip2: extract it with `bzip2 -d`"),
    (b"\x04\x22\x4d\x18", "compressed with lz4: extract it with `lz4 -d`"),
    (b"7z\xbc\xaf", "compressed with 7-Zip: extract it with `7z x`"),
    (b"Salted__", ENCRYPTED),
    (b"age-encryption.org/", ENCRYPTED),
    (b"-----BEGIN AGE ENCRYPTED", ENCRYPTED),
    (b"-----BEGIN PGP MESSAGE", ENCRYPTED),
];

impl Kind {
    /// What to do about a compression or an encryption that is not read here.
    pub fn foreign_packing(head: &[u8]) -> Option<&'static str> {
        PACKINGS.iter().find(|(magic, _)| head.starts_with(magic)).map(|(_, what)| *what)
    }

    pub fn of(head: &[u8]) -> Self {
        let has = |at: usize, magic: &[u8]| head.get(at..).is_some_and(|it| it.starts_with(magic));
        if let Some(what) = Self::foreign_packing(head) {
            return Self::Other(what);
        }
        let is_text = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
        match head {
            [] => Self::Other("empty: save the snapshot again"),
            _ if has(0, b"SQLite format 3\0") => {
                Self::Other("a SQLite database (k3s without etcd), not a snapshot")
            }
            _ if has(16, BBOLT) => Self::Database,
            [0x1f, 0x8b, ..] => Self::Gzip,
            // The second is a frame without data, with which pzstd begins.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Self::Zip,
            _ if has(257, b"ustar") => Self::Tar,
            _ if has(4096 + 16, BBOLT) => Self::Database,
            _ if head.iter().all(is_text) => {
                Self::Other("text, not an etcd database: `etcdctl snapshot save` makes one")
            }
            _ => Self::Unknown,
        }
    }
}
