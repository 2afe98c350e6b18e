//! Clients as text.

use protocol::clients::{ClientView, ClientsView, LeaseView, MethodView, WatchView};

/// Watches and leases of a client that are shown. `--json` has more.
const SHOWN_MAX: usize = 10;

pub fn clients(view: &ClientsView) -> String {
    let mut parts: Vec<String> = view.clients.iter().map(client).collect();
    if parts.is_empty() {
        parts.push("no client has connected yet\n".to_owned());
    }
    parts.extend(view.faults.iter().map(|rule| format!("active fault: {rule}\n")));
    parts.join("\n")
}

fn client(client: &ClientView) -> String {
    let process =
        client.pid.map(|pid| format!("{}, pid {pid}", client.program.as_deref().unwrap_or("?")));
    let place = match client.members().join(", ") {
        members if members.is_empty() => "not connected".to_owned(),
        members => format!("connected to {members}"),
    };
    let user = client.user.as_ref().map(|user| format!(" as {user}")).unwrap_or_default();
    let process = process.unwrap_or_else(|| "unknown process".to_owned());
    let mut lines = vec![format!("{} ({process}): {place}{user}", client.name)];
    let head = ["METHOD", "CALLS", "PER SECOND", "ERRORS", "SENT", "RECEIVED", "P50", "P99"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(client.methods.iter().map(method));
    if rows.len() > 1 {
        lines.extend(text::table_with(&rows, |column| column > 0).lines().map(str::to_owned));
    }
    let more = |count: u64, what: &str| {
        count.checked_sub(SHOWN_MAX as u64 + 1).map(|more| format!("and {} more {what}", more + 1))
    };
    lines.extend(
        client.watches.iter().take(SHOWN_MAX).map(watch).chain(more(client.watch_count, "watches")),
    );
    lines.extend(
        client.leases.iter().take(SHOWN_MAX).map(lease).chain(more(client.lease_count, "leases")),
    );
    lines.extend(
        client.advice.iter().map(|advice| format!("advice: {} {}", advice.seen, advice.fix)),
    );
    lines.join("\n  ") + "\n"
}

fn method(it: &MethodView) -> Vec<String> {
    let size = |bytes: u64| text::size(bytes.try_into().unwrap_or(i64::MAX));
    vec![
        it.method.clone(),
        text::number(it.calls),
        format!("{:.1}", it.calls_per_second),
        text::number(it.errors),
        size(it.sent_bytes),
        size(it.received_bytes),
        text::latency(it.latency_p50_us),
        text::latency(it.latency_p99_us),
    ]
}

fn watch(it: &WatchView) -> String {
    let behind =
        (it.behind > 0).then(|| format!(", {} behind", text::count(it.behind as usize, "write")));
    let silenced = if it.silenced { ", silenced" } else { "" };
    format!(
        "watch {} at {}: revision {}{}{silenced}",
        it.span,
        it.member,
        it.revision,
        behind.unwrap_or_default()
    )
}

fn lease(it: &LeaseView) -> String {
    let renewed = it.renewed_ms_ago.map(|ms| format!("renewed {:.1} s ago", ms as f64 / 1000.0));
    let keys: String = it.keys.iter().map(|key| format!(", {key}")).collect();
    format!(
        "lease {}: TTL {} s, {}{keys}",
        it.id,
        it.ttl,
        renewed.as_deref().unwrap_or("never renewed")
    )
}
