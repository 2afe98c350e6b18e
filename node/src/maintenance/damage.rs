//! Stops this member when a checksum shows that its applied state on disk is damaged.
//!
//! A value with a wrong checksum is never served. The member cannot keep running without it either:
//! watchers would miss events, the corruption check could not hash the history, and no snapshot
//! could be created. It stops with an error, and the next start sets the damaged store aside and
//! rebuilds it from snapshot and WAL, or from another member. It raises no CORRUPT alarm, which would stop the whole
//! cluster for damage that one member can repair by itself.

use std::sync::Arc;

use crate::consensus::inputs::StopReason;
use crate::context::ServerContext;

/// Waits until the store reports damage, then stops the server.
pub async fn watch(member: Arc<ServerContext>) {
    let why = member.store.corruption().await;
    tracing::error!(
        error = %why,
        "the applied state on disk is damaged; this member stops, and rebuilds it at its next start"
    );
    let _ = member.stop.send(StopReason(format!("the applied state is damaged: {why}")));
}
