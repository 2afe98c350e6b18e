//! What a lease is for: a lock, an election, a registered service, or other keys.

use crate::messages::leases::{LeaseContents, Queue};
use serde_json::Value;

/// Sorted as the list shows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Lock,
    Election,
    Service,
    Other,
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purpose {
    pub kind: Kind,
    /// Of the lock, election or service; otherwise the first key.
    pub name: String,
    /// How many clients get the lock earlier: 0 for the holder or leader.
    pub place: usize,
    /// How many clients wait for the lock, or are candidates beside the leader.
    pub waiting: usize,
    /// The address of a service, or the value of a candidate.
    pub value: String,
}

impl Purpose {
    pub fn of(lease: i64, contents: &LeaseContents) -> Self {
        if let Some(queue) = contents.queues.first() {
            return Self::of_claim(lease, queue);
        }
        if contents.is_denied {
            let name = "keys that this user may not read".to_owned();
            return Self::plain(Kind::Other, name, String::new());
        }
        let Some(key) = contents.keys.first() else {
            return Self::plain(Kind::Empty, String::new(), String::new());
        };
        match service(key, &contents.value) {
            Some((name, address)) => Self::plain(Kind::Service, name, address),
            None => Self::plain(Kind::Other, text::escape(key), String::new()),
        }
    }

    fn plain(kind: Kind, name: String, value: String) -> Self {
        Self { kind, name, place: 0, waiting: 0, value }
    }

    fn of_claim(lease: i64, queue: &Queue) -> Self {
        let place = queue.claims.iter().position(|claim| claim.meta.lease == lease);
        let own = place.and_then(|place| queue.claims.get(place));
        let value = own.map(|claim| &claim.value[..]).unwrap_or_default();
        if let Some((_, address)) = own.and_then(|claim| service(&claim.meta.key, value)) {
            return Self::plain(Kind::Service, text::escape(&queue.name), address);
        }
        Self {
            kind: kind(queue),
            name: text::escape(&queue.name),
            place: place.unwrap_or(0),
            waiting: queue.claims.len().saturating_sub(1),
            value: text::readable(value),
        }
    }
}

/// Candidates of an election have a value, clients of a lock have none.
pub fn kind(queue: &Queue) -> Kind {
    match queue.claims.iter().all(|claim| claim.value.is_empty()) {
        true => Kind::Lock,
        false => Kind::Election,
    }
}

/// Name and address of a service, as etcd's gRPC naming or CoreDNS store them.
fn service(key: &[u8], value: &[u8]) -> Option<(String, String)> {
    let value: Value = serde_json::from_slice(value).ok()?;
    let key = text::escape(key);
    if let Some(address) = value.get("Addr").and_then(Value::as_str) {
        let name = key.rsplit_once('/').map_or(&*key, |(name, _)| name);
        return Some((name.to_owned(), text::printable(address)));
    }
    let host = text::printable(value.get("host")?.as_str()?);
    // `/skydns/org/example/web` is `web.example.org`.
    let labels: Vec<&str> = key.strip_prefix("/skydns/")?.rsplit('/').collect();
    let address = match value.get("port").and_then(Value::as_u64) {
        Some(port) if port > 0 => format!("{host}:{port}"),
        _ => host,
    };
    Some((labels.join("."), address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::leases::Claim;
    use crate::testing::key;

    fn with_value(name: &str, value: &str) -> Purpose {
        let contents = LeaseContents {
            keys: vec![name.into()],
            key_count: 1,
            value: value.into(),
            ..LeaseContents::default()
        };
        Purpose::of(7, &contents)
    }

    #[test]
    fn services_are_recognised_by_their_values() {
        let grpc = r#"{"Op":0,"Addr":"10.0.0.7:8080","Metadata":null}"#;
        let dns = r#"{"host":"10.0.0.7","port":8080,"ttl":60}"#;
        for (key, value, kind, name, address) in [
            ("services/web/10.0.0.7:8080", grpc, Kind::Service, "services/web", "10.0.0.7:8080"),
            (
                "/skydns/org/example/web/x1",
                dns,
                Kind::Service,
                "x1.web.example.org",
                "10.0.0.7:8080",
            ),
            ("/app/x1", dns, Kind::Other, "/app/x1", ""),
            ("/app/x1", "", Kind::Other, "/app/x1", ""),
        ] {
            let purpose = with_value(key, value);
            assert_eq!((purpose.kind, &*purpose.name, &*purpose.value), (kind, name, address));
        }
        assert_eq!(Purpose::of(7, &LeaseContents::default()).kind, Kind::Empty);
    }

    #[test]
    fn the_oldest_key_holds_the_lock() {
        let claim = |lease: i64, value: &str| {
            let mut meta = key(&format!("deploy/{lease:x}"), lease);
            meta.lease = lease;
            Claim { meta, value: value.into() }
        };
        let mut queue = Queue { name: b"deploy".to_vec(), ..Queue::default() };
        queue.claims = vec![claim(5, ""), claim(9, "")];
        let purpose = |lease, queue: &Queue| {
            let queues = vec![queue.clone()];
            Purpose::of(lease, &LeaseContents { queues, ..LeaseContents::default() })
        };
        let holder = purpose(5, &queue);
        assert_eq!((holder.kind, holder.place, holder.waiting), (Kind::Lock, 0, 1));
        assert_eq!(purpose(9, &queue).place, 1);
        queue.claims = vec![claim(5, "n1"), claim(9, "n2")];
        let candidate = purpose(9, &queue);
        assert_eq!((candidate.kind, &*candidate.value), (Kind::Election, "n2"));
    }
}
