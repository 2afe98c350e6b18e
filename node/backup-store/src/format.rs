//! The files of a store, format 1. Pure.
//!
//! Invariant: a checksum covers every byte, and can be verified without the private key.

use std::io::{self, Read, Write as _};

use bytes::Bytes;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use prost::Message;
use proto::mvccpb::KeyValue;
use protocol::identity::ClusterIdentity;
use protocol::time_axis::Point;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub const FORMAT: u64 = 1;
pub const ROOT: &str = "store.json";
const MAGIC: &[u8; 8] = b"etcdchg1";
const INDEX_BYTES_MAX: u64 = 32 << 20;
const BLOCK_BYTES_MAX: u64 = 1 << 30;
/// Of times, counts and the numbers of files, so that their sums cannot overflow.
pub const NUMBER_MAX: u64 = 1 << 47;

#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error("it is truncated")]
    Truncated,
    #[error("its checksum is wrong")]
    Checksum,
    #[error("its contents are malformed")]
    Malformed,
}

/// `store.json`: the files that must exist. There may be newer ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Root {
    pub format: u64,
    pub first_snapshot: u64,
    pub last_snapshot: u64,
    pub last_changes: u64,
    /// Identifies the directory or prefix, so that a copy is recognised. 0 in release 0.3.0.
    pub written_in: u64,
    /// That of a continuous backup, until it has stopped in an orderly way.
    pub snapshot_every_ms: Option<u64>,
    /// Why the last attempt to take a snapshot has failed.
    pub snapshot_failure: Option<String>,
}

/// Whether a snapshot equals the previous one plus the changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proof {
    #[default]
    First,
    Equal,
    Different,
    NotCompared,
}

/// `snapshot-N.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Snapshot {
    pub number: u64,
    pub timeline: u64,
    pub cluster_id: String,
    pub unix_ms: u64,
    pub revision: i64,
    pub keys: u64,
    /// Of the file as it is stored, like `sha256`.
    pub bytes: u64,
    pub sha256: String,
    pub recipients: Vec<String>,
    pub auth_enabled: bool,
    pub auth_revision: u64,
    /// No file with a lower number has a later change.
    pub first_changes: u64,
    pub reason: String,
    pub proof: Proof,
    /// Release 0.3.0 wrote neither this nor `sample`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterIdentity>,
    /// It is left out of what commands print.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample: Option<Sample>,
    /// A coarse time axis since the previous snapshot. It is not printed either.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub axis: Option<Vec<Point>>,
    /// By how much the clock was set forward or back, if that began the timeline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_step_ms: Option<i64>,
}

/// The first keys of a cluster at a revision.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    pub revision: i64,
    /// The mod revision and the fingerprint of each.
    pub keys: Vec<(i64, u32)>,
    pub has_all_keys: bool,
}

/// Fingerprints are not encrypted, so that of a secret pair has only its numbers and lengths.
pub fn add_to_fingerprint(crc: &mut flate2::Crc, pair: &KeyValue, is_secret: bool) {
    let numbers = [
        pair.create_revision,
        pair.version,
        pair.lease,
        pair.key.len() as i64,
        pair.value.len() as i64,
    ];
    crc.update(numbers.map(i64::to_be_bytes).as_flattened());
    if !is_secret {
        crc.update(&pair.key);
        crc.update(&pair.value);
    }
}

impl Snapshot {
    pub fn for_printing(&self) -> Self {
        Self { sample: None, axis: None, ..self.clone() }
    }

    pub fn description_name(number: u64) -> String {
        format!("snapshot-{number:06}.json")
    }

    pub fn name(&self) -> String {
        format!(
            "snapshot-{:06}.db{}",
            self.number,
            if self.recipients.is_empty() { "" } else { ".age" }
        )
    }

    /// The number in the name of either file.
    pub fn number_in(name: &str) -> Option<u64> {
        let (digits, extension) = name.strip_prefix("snapshot-")?.split_once('.')?;
        let number =
            digits.parse().ok().filter(|it| *it < NUMBER_MAX && format!("{it:06}") == digits)?;
        ["json", "db", "db.age"].contains(&extension).then_some(number)
    }
}

/// The name of a file of changes. A merged one has the numbers of all that it replaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangesName {
    pub first: u64,
    pub last: u64,
    pub timeline: u64,
    /// The last one.
    pub revision: i64,
}

impl std::fmt::Display for ChangesName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "changes-{:010}-{:010}-t{}-r{}",
            self.first, self.last, self.timeline, self.revision
        )
    }
}

impl ChangesName {
    pub fn parse(name: &str) -> Option<Self> {
        let mut numbers =
            name.split('-').skip(1).map(|it| it.trim_start_matches(['t', 'r']).parse::<u64>().ok());
        let mut next = || numbers.next().flatten();
        let it = Self {
            first: next()?,
            last: next()?,
            timeline: next()?,
            revision: next()?.try_into().ok()?,
        };
        (it.to_string() == name && it.first <= it.last && it.last.max(it.timeline) < NUMBER_MAX)
            .then_some(it)
    }
}

/// The unencrypted head of a file of changes.
#[derive(Clone, PartialEq, Message)]
pub struct Index {
    #[prost(message, required, tag = "1")]
    pub end: Position,
    #[prost(message, repeated, tag = "2")]
    pub blocks: Vec<Block>,
    #[prost(message, repeated, tag = "3")]
    pub probes: Vec<Probe>,
    /// Granted TTLs by id; 0 for a lease that had ended.
    #[prost(btree_map = "int64, int64", tag = "4")]
    pub leases: std::collections::BTreeMap<i64, i64>,
}

/// Where a backup resumes.
#[derive(Clone, PartialEq, Message)]
pub struct Position {
    #[prost(uint64, tag = "1")]
    pub timeline: u64,
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
    #[prost(int64, tag = "3")]
    pub revision: i64,
    #[prost(uint64, tag = "4")]
    pub term: u64,
    #[prost(uint64, tag = "5")]
    pub unix_ms: u64,
    /// Of the puts of `revision`; 0 if it has none.
    #[prost(uint32, optional, tag = "6")]
    pub fingerprint: Option<u32>,
    #[prost(uint64, tag = "7")]
    pub bytes_per_revision: u64,
    /// Why the timeline began.
    #[prost(string, tag = "8")]
    pub reason: String,
    /// The bytes in use; 0 if unknown.
    #[prost(uint64, tag = "9")]
    pub database_bytes: u64,
    #[prost(sint64, optional, tag = "10")]
    pub clock_step_ms: Option<i64>,
}

/// Whole revisions, compressed and encrypted together.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Block {
    #[prost(uint32, tag = "1")]
    pub bytes: u32,
    #[prost(fixed32, tag = "2")]
    pub crc: u32,
    #[prost(bool, tag = "3")]
    pub is_encrypted: bool,
    /// The last one, like `unix_ms`.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    #[prost(uint64, tag = "5")]
    pub unix_ms: u64,
    #[prost(uint32, tag = "6")]
    pub puts: u32,
    #[prost(uint32, tag = "7")]
    pub deletions: u32,
    /// Where the bulk of the deletions begins.
    #[prost(int64, tag = "8")]
    pub deletion_revision: i64,
    #[prost(uint64, tag = "9")]
    pub deletion_ms: u64,
}

/// The response to a linearizable read.
#[derive(Clone, Copy, PartialEq, Message, Serialize)]
pub struct Probe {
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// Whether it is the first of a watch, so that the changes before it were seen late.
    #[prost(bool, tag = "3")]
    #[serde(skip)]
    pub is_first: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct Change {
    #[prost(bool, tag = "1")]
    pub is_deletion: bool,
    #[prost(message, required, tag = "2")]
    pub pair: KeyValue,
    #[prost(uint64, tag = "4")]
    pub seen_ms: u64,
}

pub fn crc(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// A line of JSON, and a line with its CRC.
pub fn encode_json(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let line = serde_json::to_string(value)?;
    Ok(format!("{line}\n{}\n", crc(line.as_bytes())).into_bytes())
}

pub fn decode_json<T: DeserializeOwned>(file: &mut dyn Read) -> Result<T, Flaw> {
    let mut bytes = Vec::new();
    file.take(1 << 20).read_to_end(&mut bytes)?;
    let (line, rest) =
        bytes.split_at(bytes.iter().position(|it| *it == b'\n').ok_or(Flaw::Truncated)?);
    if rest != format!("\n{}\n", crc(line)).as_bytes() {
        return Err(Flaw::Checksum);
    }
    serde_json::from_slice(line).map_err(|_| Flaw::Malformed)
}

pub fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes)?;
    encoder.finish()
}

fn decompress(bytes: &[u8], limit: u64) -> Result<Bytes, Flaw> {
    let mut plain = Vec::new();
    let read = GzDecoder::new(bytes).take(limit).read_to_end(&mut plain);
    read.is_ok_and(|count| (count as u64) < limit).then(|| plain.into()).ok_or(Flaw::Malformed)
}

fn take(file: &mut dyn Read, count: u32) -> Result<Vec<u8>, Flaw> {
    let mut bytes = Vec::new();
    file.take(count.into()).read_to_end(&mut bytes)?;
    (bytes.len() == count as usize).then_some(bytes).ok_or(Flaw::Truncated)
}

fn checked(file: &mut dyn Read, count: u32, expected: u32) -> Result<Vec<u8>, Flaw> {
    Some(take(file, count)?).filter(|it| crc(it) == expected).ok_or(Flaw::Checksum)
}

/// What precedes the blocks in a file.
pub fn encode_head(index: &[u8]) -> io::Result<Vec<u8>> {
    let index = compress(index)?;
    Ok([&MAGIC[..], &(index.len() as u32).to_be_bytes(), &crc(&index).to_be_bytes(), &index]
        .concat())
}

impl Index {
    pub fn read(file: &mut dyn Read) -> Result<Self, Flaw> {
        let head = take(file, 16)?;
        let mut numbers = head.strip_prefix(MAGIC).ok_or(Flaw::Malformed)?;
        let (count, crc) = (bytes::Buf::get_u32(&mut numbers), bytes::Buf::get_u32(&mut numbers));
        let index = Self::decode(decompress(&checked(file, count, crc)?, INDEX_BYTES_MAX)?)
            .map_err(|_| Flaw::Malformed)?;
        let of_blocks = index.blocks.iter().flat_map(|it| [it.unix_ms, it.deletion_ms]);
        let latest = index
            .probes
            .iter()
            .map(|it| it.unix_ms)
            .chain(of_blocks)
            .fold(index.end.unix_ms, u64::max);
        (latest < NUMBER_MAX).then_some(index).ok_or(Flaw::Malformed)
    }

    pub fn append(&mut self, later: &Self) {
        self.end.clone_from(&later.end);
        self.blocks.extend(&later.blocks);
        self.probes.extend(&later.probes);
        self.leases.extend(&later.leases);
    }
}

impl Block {
    pub fn read(&self, file: &mut dyn Read) -> Result<Vec<u8>, Flaw> {
        checked(file, self.bytes, self.crc)
    }
}

/// The changes in a decrypted block. They end after the first flaw.
pub fn changes(block: &[u8]) -> Result<impl Iterator<Item = Result<Change, Flaw>> + use<>, Flaw> {
    let mut rest = decompress(block, BLOCK_BYTES_MAX)?;
    Ok(std::iter::from_fn(move || {
        let change = (!rest.is_empty()).then(|| Change::decode_length_delimited(&mut rest))?;
        Some(change.map_err(|_| Flaw::Malformed).inspect_err(|_| rest.clear()))
    }))
}
