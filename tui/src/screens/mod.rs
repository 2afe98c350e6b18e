//! The screens: one folder each, with its state, update, view and tests.
//!
//! To add a screen, create a folder with a type that implements [`Screen`], add it to the list in
//! [`Screens`], and give it a section in `assets/keymap.toml`. Header, help, palette and `--frame`
//! find it there. If it shows a list, see [`table`](crate::widgets::table). A page that is opened from a screen, such as the history of a key, is a screen
//! without a number.

pub mod access;
pub mod backup;
pub mod backups;
pub mod certificates;
pub mod changes;
pub mod checks;
pub mod clients;
pub mod cluster;
pub mod compare;
pub mod connection;
pub mod deleted;
pub mod drills;
pub mod edit;
pub mod file;
pub mod history;
pub mod home;
pub mod journal;
pub mod keys;
pub mod learn;
pub mod leases;
pub mod links;
pub mod logs;
pub mod metrics;
pub mod plan;
pub mod space;
pub mod time;

use crate::cluster::shared::Shared;
use crate::commands::{Entry, Outbox};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::msg::Msg;
use crate::widgets::canvas::Canvas;
use crate::widgets::hit::Hit;
use crate::widgets::table::Tabular;
use ratatui::layout::Rect;

macro_rules! screens {
    ($($name:ident: $screen:ty,)*) => {
        /// The state of every screen.
        #[derive(Debug, Default)]
        pub struct Screens {
            $(pub $name: $screen,)*
        }

        impl Screens {
            pub fn all(&self) -> Vec<&dyn Screen> {
                vec![$(&self.$name),*]
            }

            pub fn all_mut(&mut self) -> Vec<&mut dyn Screen> {
                vec![$(&mut self.$name),*]
            }
        }
    };
}

screens! {
    cluster: cluster::ClusterScreen,
    // These two see changes of keys before the screen Keys takes them.
    history: history::HistoryScreen,
    deleted: deleted::DeletedScreen,
    keys: keys::KeysScreen,
    changes: changes::ChangesScreen,
    leases: leases::LeasesScreen,
    access: access::AccessScreen,
    metrics: metrics::MetricsScreen,
    logs: logs::LogsScreen,
    links: links::LinksScreen,
    backups: backups::BackupsScreen,
    drills: drills::DrillsScreen,
    learn: learn::LearnScreen,
    clients: clients::ClientsScreen,
    edit: edit::EditScreen,
    compare: compare::CompareScreen,
    journal: journal::JournalScreen,
    backup: backup::BackupScreen,
    certificates: certificates::CertificatesScreen,
    checks: checks::ChecksScreen,
    file: file::FileScreen,
    plan: plan::PlanScreen,
    space: space::SpaceScreen,
    time: time::TimeScreen,
    home: home::HomeScreen,
    connection: connection::ConnectionScreen,
}

/// What the header shows for the number of a screen: the key that it has in the shipped keymap.
pub fn tab_key(number: u8) -> char {
    char::from_digit(number.into(), 10).unwrap_or('#')
}

/// A screen. It owns its state, reads the shared state, and asks for everything else through the
/// [`Outbox`].
pub trait Screen {
    /// Its name in the header. The keymap section and `--frame` have the same name.
    fn title(&self) -> &'static str;

    /// Its number in the header, which is the same in every session; see [`tab_key`]. `None`
    /// for a page that is opened from another screen; its `back` leads there.
    fn number(&self) -> Option<u8>;

    /// What it shows, for the help: `show …`.
    fn about(&self) -> &'static str;

    /// Why this session does not have the screen; `None` if it has.
    fn absence(&self, _shared: &Shared) -> Option<String> {
        None
    }

    /// Whether it is of no use without an open cluster.
    fn needs_cluster(&self) -> bool {
        true
    }

    fn draw(&self, shared: &Shared, canvas: &mut Canvas<'_>);

    /// The actions for the hint bar, most useful first.
    fn hints(&self, shared: &Shared) -> Vec<Action>;

    /// Whether a bound action is of use in this session, so that the help lists it.
    fn offers(&self, _shared: &Shared, _action: Action) -> bool {
        true
    }

    /// The [list](crate::widgets::table) that has the focus, and the area in which it is drawn. The
    /// application moves in it, marks, sorts and filters; everything else reaches [`Screen::act`].
    fn table(&mut self, _shared: &Shared) -> Option<(&mut dyn Tabular, Rect)> {
        None
    }

    /// Whether page keys scroll something beside the list.
    fn pages_scroll_pane(&self) -> bool {
        false
    }

    /// Whether an action needs write access, which a read-only session then offers first.
    fn writes(&self, action: Action) -> bool {
        action.writes()
    }

    /// Carries out the action of a key.
    fn act(&mut self, shared: &Shared, out: &mut Outbox, action: Action);

    fn click(&mut self, _shared: &Shared, _out: &mut Outbox, _hit: Hit) {}

    /// The mouse wheel: lines down, or up if negative.
    fn wheel(&mut self, _shared: &Shared, _hit: Hit, _lines: i32) {}

    /// The screen is shown now, and was not before.
    fn opened(&mut self, _shared: &Shared, _out: &mut Outbox) {}

    /// Takes a message that is meant for this screen; returns any other.
    fn receive(&mut self, _shared: &Shared, _out: &mut Outbox, msg: Msg) -> Option<Msg> {
        Some(msg)
    }

    /// An edit with this title was made.
    fn edited(&mut self, _title: &str) {}

    /// Requests are made as another user now, who may see other keys.
    fn user_changed(&mut self, _shared: &Shared, _out: &mut Outbox) {}

    /// What would end unfinished or be lost if the session ended now.
    fn unfinished(&self) -> Option<String> {
        None
    }

    /// The supervisor refused a command or could not carry it out.
    fn command_failed(&mut self) {}

    /// Called once a second, after the members were polled.
    fn polled(&mut self, _shared: &Shared, _out: &mut Outbox) {}

    /// Called after every message, when the shared state is up to date.
    fn updated(&mut self, _shared: &Shared, _out: &mut Outbox, _is_shown: bool) {}

    /// Its commands in the palette.
    fn entries(&self, _shared: &Shared) -> Vec<Entry> {
        Vec::new()
    }

    /// The command for a word and its argument, as typed into the palette.
    fn typed(&self, _shared: &Shared, _word: &str, _argument: &str) -> Option<Entry> {
        None
    }

    /// The text in the prompt that the screen opened has changed.
    fn prompt_changed(&mut self, _text: &str) {}

    /// The text in the prompt was entered. An error keeps the prompt open and is shown.
    fn prompt_entered(
        &mut self,
        _shared: &Shared,
        _out: &mut Outbox,
        _text: &str,
    ) -> Result<(), String> {
        Ok(())
    }

    /// Completes what is typed behind a command of the palette, or into the screen's own prompt if
    /// `word` is empty. Returns `false` if there is nothing to complete.
    fn complete(&mut self, _: &Shared, _: &mut Outbox, _word: &str, _text: &str) -> bool {
        false
    }

    /// The mode in which keys are looked up while the screen edits text, if it does. Then it
    /// receives [`Screen::edit`] and [`Screen::paste`] instead of [`Screen::act`].
    fn editing(&self) -> Option<Mode> {
        None
    }

    /// A key while the screen edits text.
    fn edit(&mut self, _shared: &Shared, _out: &mut Outbox, _key: Key, _action: Option<Action>) {}

    fn paste(&mut self, _text: &str) {}

    /// Whether the data for a first frame has arrived.
    fn is_loaded(&self, _shared: &Shared) -> bool {
        true
    }

    /// Whether it shows something that changes with time alone.
    fn ages(&self) -> bool {
        false
    }
}
