//! Tables of invalid input from clients, operators and disks, with the exact response to each.
//!
//! If etcd 3.5.1 has a comparable response, the same row is sent to it as well; a row explains each
//! difference. One process answers all rows of a table, so each row also shows that the previous
//! one did no harm.
//!
//! Cases with more than one request are tests of their own:
//! * watches: `wire_watch::{bad_ranges_are_cancelled, ids_are_given_and_taken,
//!   compaction_cancels_with_its_revision}`, denied ones `auth_wire::watch_refusals`
//! * users, tokens, permissions: `auth::{refused_changes, enabling, passwords}`,
//!   `auth_wire::{tokens, empty_ranges, methods_without_keys}`
//! * no quorum: `cluster::without_quorum`; learners: `members::a_learner_serves_little`; the
//!   five-second rule: `members::{the_five_second_rule, refusals}`
//! * moving the leader: `wire::leader_moves_are_the_leaders`
//! * over quota: `maintenance::a_full_database_and_the_way_out`; corrupt:
//!   `downgrade_and_corruption::a_corrupt_cluster`
//! * the gateway's JSON: `gateway::{refusals, requests_with_invalid_json, paths_and_methods,
//!   a_message_over_the_limit}`; v2: `v2`
//! * TLS to a port without it and the reverse: `tls::clients`
//! * certificates and keys: `tls::clients::contradicting_flags_are_refused_at_the_start`; unknown
//!   arguments: `node_command`
//! * every byte of the log and of snapshots: `consensus::wal::tests::damage`,
//!   `storage::snapshot_file::tests`

mod disk;
mod flags;
mod grpc;
mod http;
