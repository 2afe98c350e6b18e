//! Widgets that the screens and dialogs share: drawing by tone, lists, text input, charts,
//! timelines, Markdown.

pub mod canvas;
pub mod chart;
pub mod hit;
pub mod layout;
pub mod list;
pub mod markdown;
pub mod table;
pub mod text_input;
pub mod theme;
pub mod timeline;
