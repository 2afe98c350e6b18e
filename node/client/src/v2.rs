//! Whether a member has keys of the v2 API, which neither v3 requests nor snapshots show.
//!
//! Invariant: only the top level is listed, so that a large store is not read.

use crate::Connector;
use std::time::Duration;

const RESPONSE_WITHIN: Duration = Duration::from_secs(2);

pub const SNAPSHOT_WARNING: &str = "warning: this cluster also has keys of the v2 API, which no snapshot contains: back up a data directory too";

/// `false` also if the member does not serve that API to this client.
pub async fn has_keys(connector: &Connector, url: &str) -> bool {
    let page = connector.page(url, "/v2/keys/", RESPONSE_WITHIN).await.unwrap_or_default();
    let listing: serde_json::Value = serde_json::from_slice(&page).unwrap_or_default();
    listing["node"]["nodes"][0].is_object()
}
