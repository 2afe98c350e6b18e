//! The fuzzer: gives libFuzzer's inputs to the entry function that `FUZZ_TARGET` names.
//!
//! Each entry function is in a file `fuzz.rs` beside its parser, where a test replays its corpus.

#![no_main]

use std::sync::LazyLock;

#[path = "../../../src/etcd_flags/fuzz.rs"]
mod config;
#[path = "../../../src/etcd_flags/mod.rs"]
#[allow(dead_code, unused_imports)]
mod etcd_flags;

#[path = "../../../node/backup-store/src/at.rs"]
#[allow(dead_code)]
mod at;
#[path = "../../../node/backup-store/src/format.rs"]
#[allow(dead_code)]
mod format;
#[path = "../../../node/backup-store/src/fuzz.rs"]
mod store;

static ENTRY: LazyLock<fn(&[u8]) -> bool> =
    LazyLock::new(|| match std::env::var("FUZZ_TARGET").unwrap_or_default().as_str() {
        "backup-store" => store::store_file,
        "bbolt" => node::backup::fuzz::database,
        "config" => config::config_file,
        "etcd-log" => node::backup::fuzz::etcd_log,
        "frames" => node::consensus::transport::fuzz::frames,
        "gateway" => node::api::gateway_request,
        "log" => node::consensus::wal::fuzz::log,
        "records" => node::storage::store::fuzz::records,
        "snapshot" => node::storage::snapshot_file::fuzz::snapshot,
        other => panic!("FUZZ_TARGET names no target: {other:?}"),
    });

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    ENTRY(input);
});
