//! The application: it owns the state, routes every message to the screen that it is for, executes
//! the commands of the screens, and draws the frame around them.

mod assessing;
mod clusters;
pub mod colors;
mod confirm;
mod edits;
mod guards;
mod help;
mod hints;
mod leaving;
mod lists;
mod menu;
mod model;
mod pages;
pub mod palette;
mod polling;
mod prompts;
mod reconnecting;
#[cfg(test)]
mod request_tests;
pub mod runtime;
#[cfg(test)]
mod tests;
mod update;
mod view;
mod write_mode;

pub use model::Model;
#[cfg(test)]
pub use model::Overlay;
pub use view::{draw, draw_opening};
