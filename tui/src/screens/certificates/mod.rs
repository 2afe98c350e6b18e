//! The page Certificates: when the certificates of members, client and authorities expire.
//!
//! It has them read whether it is shown or not, because the header warns of them.

#[cfg(test)]
pub mod tests;
mod view;

use super::Screen;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Entry, Outbox};
use crate::keymap::action::Action;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::widgets::canvas::Canvas;
use crate::widgets::table::{Table, Tabular};
use client::members::Member;
use operations::certificates::{is_secure, urgent};
use operations::time::Now;
use ratatui::layout::Rect;
use view::CertificateLine;

/// Rarely, because a member logs each handshake that it refuses.
const READ_EVERY_MS: u64 = 60 * 60 * 1_000;
/// While there is a warning, so that it ends soon after the renewal.
const READ_URGENT_EVERY_MS: u64 = 5 * 60 * 1_000;

#[derive(Debug, Default)]
pub struct CertificatesScreen {
    table: Table<CertificateLine>,
    reading: Option<RequestId>,
    asked: Option<Asked>,
}

/// When they were read last, and what the cluster was like.
#[derive(Debug)]
struct Asked {
    at: Now,
    members: Vec<Member>,
    answering: usize,
}

impl CertificatesScreen {
    fn read(&mut self, shared: &Shared, out: &mut Outbox) {
        let members = shared.cluster.members.clone();
        let endpoints = match shared.session.local {
            true => operations::certificates::client_urls(&members),
            false => shared.cluster.given.clone(),
        };
        let answering = shared.cluster.answers().count();
        self.asked = Some(Asked { at: shared.now, members: members.clone(), answering });
        let advertised = members.iter().flat_map(|it| it.client_urls.iter().chain(&it.peer_urls));
        if endpoints.iter().chain(advertised).any(|url| is_secure(url)) {
            let id = *self.reading.insert(out.next_id());
            out.send(Effect::ReadCertificates { id, endpoints, members });
        }
    }

    /// A member that comes back may have a new certificate.
    fn is_due(&self, shared: &Shared) -> bool {
        let Some(asked) = &self.asked else { return true };
        let is_urgent = !urgent(&shared.cluster.certificates, shared.now.unix_ms).is_empty();
        let every = if is_urgent { READ_URGENT_EVERY_MS } else { READ_EVERY_MS };
        shared.now.since(asked.at) >= every
            || asked.members != shared.cluster.members
            || asked.answering != shared.cluster.answers().count()
    }
}

impl Screen for CertificatesScreen {
    fn title(&self) -> &'static str {
        "Certificates"
    }

    fn number(&self) -> Option<u8> {
        None
    }

    fn about(&self) -> &'static str {
        "when the certificates expire"
    }

    fn absence(&self, shared: &Shared) -> Option<String> {
        let file = shared.session.file.is_some();
        file.then(|| "this is a snapshot file: it has no certificates".to_owned())
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>) {
        view::draw(self, shared, canvas);
    }

    fn hints(&self, _shared: &Shared) -> Vec<Action> {
        vec![Action::Refresh, Action::Sort, Action::Filter, Action::Back]
    }

    fn table(&mut self, shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        Some((&mut self.table, view::parts(shared.size).0))
    }

    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action) {
        match action {
            Action::Back => out.run(Command::Return),
            Action::Refresh => self.read(shared, out),
            _ => {}
        }
    }

    fn opened(&mut self, shared: &Shared, out: &mut Outbox) {
        self.read(shared, out);
    }

    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        match msg {
            Msg::Reply(id, Ok(Reply::CertificatesRead)) => {
                self.reading.take_if(|reading| *reading == id);
                None
            }
            other => Some(other),
        }
    }

    fn polled(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.reading.is_none() && self.is_due(shared) {
            self.read(shared, out);
        }
    }

    fn updated(&mut self, shared: &Shared, _out: &mut Outbox, is_shown: bool) {
        if is_shown {
            let line = |it| CertificateLine::new(it, shared.now);
            self.table.set(shared.cluster.certificates.iter().map(line).collect(), shared.now);
        }
    }

    fn entries(&self, shared: &Shared) -> Vec<Entry> {
        let about = "show when the TLS certificates expire";
        let entry = Entry::new("certificates", about, Command::Show("Certificates"));
        vec![entry.refused(self.absence(shared))]
    }

    fn is_loaded(&self, _shared: &Shared) -> bool {
        self.reading.is_none()
    }
}
