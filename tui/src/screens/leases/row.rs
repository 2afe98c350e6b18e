//! A lease as a row of the list.

use super::known::{Known, RevisionTimes};
use super::purpose::{Kind, Purpose};
use crate::widgets::table::{Column, Row};
use crate::widgets::theme::Tone;
use operations::time::Now;

const BAR_COLUMNS: usize = 8;

#[derive(Clone, Debug)]
pub struct LeaseRow {
    pub lease: i64,
    /// `None` until a member was asked about it, as the other facts.
    expires: Option<Now>,
    left_s: Option<i64>,
    granted_s: Option<i64>,
    keys: Option<i64>,
    kind: &'static str,
    purpose: String,
    /// Whether it has its lock or leads, and does not wait.
    is_first: bool,
}

impl Row for LeaseRow {
    type Id = i64;

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("LEASE", |row| text::lease_id(row.lease).into()).priority(3).always(),
        Column::<Self>::until("LEFT", |row| row.expires).cell(left_cell),
        Column::<Self>::duration("OF", |row| row.granted_s.map(|it| it * 1_000)).priority(4),
        Column::<Self>::number("KEYS", |row| row.keys).priority(2),
        Column::<Self>::text("KIND", |row| row.kind.into()).cell(kind_cell),
        Column::<Self>::text("FOR", |row| row.purpose.as_str().into())
            .flexible(20)
            .cell(purpose_cell),
    ];

    fn id(&self) -> i64 {
        self.lease
    }

    fn note(&self) -> Option<String> {
        self.granted_s.is_none().then(|| "…".to_owned())
    }
}

fn left_cell(row: &LeaseRow) -> (Tone, String) {
    let Some(left_s) = row.left_s else { return (Tone::Dim, "?".to_owned()) };
    let share = left_s as f64 / row.granted_s.unwrap_or(1).max(1) as f64;
    let filled = (share.clamp(0.0, 1.0) * BAR_COLUMNS as f64).ceil() as usize;
    let bar = "■".repeat(filled) + &"·".repeat(BAR_COLUMNS - filled);
    // Clients renew when a third of the time has passed.
    let tone = if share < 0.25 { Tone::Warn } else { Tone::Text };
    (tone, format!("{} {bar}", text::duration(left_s as u64)))
}

fn kind_cell(row: &LeaseRow) -> (Tone, String) {
    (Tone::Dim, row.kind.to_owned())
}

fn purpose_cell(row: &LeaseRow) -> (Tone, String) {
    let tone = if row.is_first { Tone::Text } else { Tone::Dim };
    (tone, row.purpose.clone())
}

impl LeaseRow {
    pub fn unknown(lease: i64) -> Self {
        Self {
            lease,
            expires: None,
            left_s: None,
            granted_s: None,
            keys: None,
            kind: "",
            purpose: String::new(),
            is_first: false,
        }
    }

    pub fn new(lease: i64, known: &Known, revisions: &RevisionTimes, now: Now) -> Self {
        let left_s = known.left_s(now);
        let kind = match known.purpose.kind {
            Kind::Lock => "lock",
            Kind::Election => "election",
            Kind::Service => "service",
            Kind::Other | Kind::Empty => "other",
        };
        Self {
            lease,
            expires: left_s.map(|left_s| now.plus_ms(left_s as u64 * 1_000)),
            left_s,
            granted_s: Some(known.granted_s),
            keys: Some(known.contents.key_count as i64),
            kind,
            purpose: purpose(lease, known, revisions, now),
            is_first: known.purpose.place == 0,
        }
    }
}

/// What the keys of the lease are for.
fn purpose(lease: i64, known: &Known, revisions: &RevisionTimes, now: Now) -> String {
    let Purpose { kind, name, place, waiting, value } = &known.purpose;
    let age = || {
        if let Some(at) = known.holds_since {
            return Some(format!(" for {}", text::duration(now.since(at) / 1_000)));
        }
        let queue = known.contents.queues.first()?;
        let claim = queue.claims.iter().find(|claim| claim.meta.lease == lease)?;
        let age = revisions.age(claim.meta.create_revision, now)?;
        // A holder may have waited for most of that time.
        Some(if *place == 0 { format!("; requested {age} ago") } else { format!(" for {age}") })
    };
    match (kind, place) {
        (Kind::Lock, 0) => {
            let wait = match waiting {
                0 => String::new(),
                1 => ", 1 waits".to_owned(),
                more => format!(", {} wait", text::number(*more as u64)),
            };
            match (known.holds_since, age().unwrap_or_default()) {
                (Some(_), age) => format!("{name}: held{age}{wait}"),
                (None, age) => format!("{name}: held{wait}{age}"),
            }
        }
        (Kind::Lock, place) => {
            format!("{name}: waits{}, number {place} in the queue", age().unwrap_or_default())
        }
        (Kind::Election, 0) => {
            format!("{name}: {value} leads, {} more", text::count(*waiting, "candidate"))
        }
        (Kind::Election, _) => format!("{name}: {value} is a candidate"),
        (Kind::Service, _) => format!("{name} → {value}"),
        (Kind::Other, _) => match known.contents.key_count {
            0 | 1 => name.clone(),
            more => format!("{name} and {} more", text::count(more - 1, "key")),
        },
        (Kind::Empty, _) => "no keys".to_owned(),
    }
}
