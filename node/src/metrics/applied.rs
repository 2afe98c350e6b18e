//! Metrics of applied commands: puts, deletes, ranges and transactions.

use std::time::Duration;

use proto::command::command::Kind;
use proto::etcdserverpb::TxnResponse;

use super::Metrics;
use crate::state::apply::{Applied, Reply};
use crate::state::mvcc::{OpCounts, RecordKind};

/// etcd's name for a command, a label of its metrics.
pub fn op_name(kind: &Kind) -> &'static str {
    #[allow(unreachable_patterns, reason = "parts of the API add commands of their own")]
    match kind {
        Kind::Put(_) => "Put",
        Kind::DeleteRange(_) => "DeleteRange",
        Kind::Txn(_) => "Txn",
        Kind::Compaction(_) => "Compaction",
        Kind::LeaseGrant(_) => "LeaseGrant",
        Kind::LeaseRevoke(_) => "LeaseRevoke",
        Kind::LeaseCheckpoint(_) => "LeaseCheckpoint",
        Kind::Alarm(_) => "Alarm",
        Kind::MemberAttributes(_) => "ClusterMemberAttrSet",
        Kind::MemberUpdate(_) => "ClusterMemberUpdate",
        Kind::ClusterVersion(_) => "ClusterVersionSet",
        Kind::Downgrade(_) => "DowngradeInfoSet",
        Kind::V2(_) => "V2",
        _ => "Auth",
    }
}

impl Metrics {
    /// Records an applied command.
    pub fn applied(&self, op: &'static str, applied: &Applied, took: Duration) {
        self.apply_times.observe(op, applied.reply.is_ok(), took);
        let mut ops = OpCounts::default();
        match &applied.reply {
            Ok(Reply::Put(_)) => ops.puts = 1,
            Ok(Reply::DeleteRange(_)) => ops.deletes = 1,
            Ok(Reply::UnfinishedTxn(answer)) => answer.count(&mut ops),
            // The keys of expired or revoked leases.
            Ok(Reply::Done) => {
                ops.deletes = applied.changes.iter().map(Vec::len).sum::<usize>() as u64
            }
            _ => {}
        }
        self.count_ops(&ops);
        for change in applied.changes.iter().flatten() {
            if let RecordKind::Put(kv) = &change.record.kind {
                Self::add(&self.put_bytes, (kv.key().len() + kv.fields().value.len()) as u64);
            }
        }
    }

    /// Records a read-only transaction.
    pub fn read_txn(&self, response: &TxnResponse) {
        self.count_ops(&OpCounts { ranges: response.responses.len() as u64, ..Default::default() });
    }

    fn count_ops(&self, ops: &OpCounts) {
        Self::add(&self.ranges, ops.ranges);
        Self::add(&self.puts, ops.puts);
        Self::add(&self.deletes, ops.deletes);
        if ops.ranges + ops.puts + ops.deletes > 1 {
            Self::count(&self.txns);
        }
    }
}
