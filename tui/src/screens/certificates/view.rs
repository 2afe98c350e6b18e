//! Draws the page Certificates: the list, and all that is known of the selected one.

use super::CertificatesScreen;
use crate::cluster::shared::Shared;
use crate::widgets::canvas::Canvas;
use crate::widgets::layout;
use crate::widgets::table::{Column, Look, Row};
use crate::widgets::theme::Tone;
use operations::certificates::{Certificate, CertificateRole, date};
use operations::level::Level;
use operations::time::Now;
use ratatui::layout::Rect;

/// A certificate as it is now.
#[derive(Debug)]
pub struct CertificateLine {
    certificate: Certificate,
    left_ms: Option<i64>,
    state: (Level, String),
}

impl CertificateLine {
    pub fn new(certificate: &Certificate, now: Now) -> Self {
        Self {
            left_ms: certificate.seconds_left(now.unix_ms).map(|left| left * 1_000),
            state: certificate.state(now.unix_ms),
            certificate: certificate.clone(),
        }
    }
}

impl Row for CertificateLine {
    type Id = (CertificateRole, String, Option<String>);

    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("ROLE", |it| it.certificate.role.as_str().into()),
        Column::<Self>::text("MEMBER", |it| it.certificate.member.as_deref().unwrap_or("").into())
            .flexible(8)
            .priority(1),
        Column::<Self>::duration("LEFT", |it| it.left_ms.or(Some(0)))
            .cell(|it| (it.state.0.into(), it.state.1.clone())),
        Column::<Self>::text("UNTIL", |it| {
            it.certificate.not_after.map(date).unwrap_or_default().into()
        })
        .priority(2),
        Column::<Self>::text("WHERE", |it| it.certificate.place.as_str().into()).flexible(22),
        Column::<Self>::text("SUBJECT", |it| {
            it.certificate.subject.as_deref().unwrap_or("").into()
        })
        .flexible(12)
        .priority(3),
    ];

    fn id(&self) -> Self::Id {
        let Certificate { role, place, subject, .. } = &self.certificate;
        (*role, place.clone(), subject.clone())
    }
}

/// The list, and the details below it.
pub fn parts(size: (u16, u16)) -> (Rect, Rect) {
    let body = layout::frame(size).body;
    let below = (body.height / 2).min(7);
    let list = Rect { height: body.height - below, ..body };
    (list, Rect { y: list.bottom(), height: below, ..body })
}

pub fn draw(screen: &CertificatesScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let (list, details) = parts(shared.size);
    let (empty, note) = match screen.reading {
        Some(_) => ("reading …", vec![(Tone::Dim, " reading …".to_owned())]),
        None => ("no known address of this cluster uses TLS, so there are none", Vec::new()),
    };
    let look = Look { title: "Certificates", count_only: true, empty, note, ..Look::default() };
    screen.table.draw(canvas, list, &look, shared.now);
    let inner = canvas.frame(details, &[], false);
    let Some(CertificateLine { certificate, .. }) = screen.table.current() else { return };
    let (level, sentence) = certificate.judge(shared.now.unix_ms);
    let mut facts = vec![(Tone::from(level), text::capitalized(&sentence) + ".")];
    if let (Some(subject), Some(from)) = (&certificate.subject, certificate.not_before) {
        let subject = text::printable(subject);
        facts.push((Tone::Text, format!("Subject {subject}, valid from {}.", date(from))));
    }
    let width = inner.width.saturating_sub(2);
    let lines = facts.iter().flat_map(|(tone, fact)| {
        text::wrap(fact, usize::from(width)).into_iter().map(move |line| (*tone, line))
    });
    for (y, (tone, line)) in (inner.y..inner.bottom()).zip(lines) {
        canvas.put(inner.x + 1, y, width, &line, tone);
    }
}
