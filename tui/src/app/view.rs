//! Draws the frame: header, the current screen, dialogs, messages, and the bottom line.
//!
//! Drawing only reads the model. It returns the clickable areas of the frame.

use super::model::{Model, Overlay, Toast};
use super::{confirm, help, hints, menu, palette};
use crate::cluster::shared::{SessionInfo, SnapshotFile};
use crate::commands::dialog::Prompt;
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::messages::clusters::Place;
use crate::screens::cluster::health_style;
use crate::screens::tab_key;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::{Hit, Hits};
use crate::widgets::layout;
use crate::widgets::theme::{Theme, Tone};
use operations::certificates::urgent;
use operations::time;
use ratatui::Frame;
use ratatui::layout::Rect;
use unicode_width::UnicodeWidthStr;

pub fn draw(model: &Model, theme: &Theme, frame: &mut Frame<'_>) -> Hits {
    let area = frame.area();
    let mut canvas =
        Canvas { buffer: frame.buffer_mut(), theme, hits: Hits::default(), cursor: None };
    canvas.tint(area, Tone::Text);
    if layout::is_too_small((area.width, area.height)) {
        too_small(&mut canvas, area);
        return canvas.hits;
    }
    header(model, &mut canvas);
    let size = model.shared.size;
    model.screen().draw(&model.shared, &mut canvas);
    match &model.overlay {
        Some(Overlay::Help(help)) => help::draw(model, help, &mut canvas),
        Some(Overlay::Palette(palette)) => palette::draw(model, palette, &mut canvas),
        Some(Overlay::Confirm(confirm)) => confirm::draw(confirm, &model.shared, &mut canvas),
        Some(Overlay::Menu(menu)) => menu::draw(model, menu, &mut canvas),
        Some(Overlay::Prompt(_)) | None => {}
    }
    if let Some(message) = &model.toast {
        toast(message, &mut canvas, layout::frame(size).body);
    }
    match &model.overlay {
        Some(Overlay::Prompt(it)) => prompt(it, &mut canvas, layout::frame(size).hints),
        _ => hints::draw(model, &mut canvas),
    }
    let (hits, cursor) = (canvas.hits, canvas.cursor);
    if let Some(at) = cursor {
        frame.set_cursor_position(at);
    }
    hits
}

/// Draws what is seen between two sessions.
pub fn draw_opening(place: &Place, theme: &Theme, frame: &mut Frame<'_>) {
    let area = frame.area();
    let mut canvas =
        Canvas { buffer: frame.buffer_mut(), theme, hits: Hits::default(), cursor: None };
    canvas.tint(area, Tone::Text);
    let text = match place {
        Place::Home => "Opening the list of clusters …".to_owned(),
        Place::Local(name) | Place::Context(name) | Place::NewHosts { context: name, .. } => {
            format!("Opening {name} …")
        }
        Place::New { name, .. } => format!("Creating the cluster {name} …"),
        Place::WithProxies => "Opening a cluster with proxies …".to_owned(),
        Place::Learn => "Opening the course …".to_owned(),
    };
    let lines = [(Tone::Title, text.as_str()), (Tone::Dim, "Keys that you press now are for it.")];
    let top = area.y + area.height.saturating_sub(lines.len() as u16) / 2;
    for (y, (tone, line)) in (top..area.bottom()).zip(lines) {
        let indent = area.width.saturating_sub(line.width() as u16) / 2;
        canvas.put(area.x + indent, y, area.width - indent, line, tone);
    }
}

fn too_small(canvas: &mut Canvas<'_>, area: Rect) {
    let (columns, rows) = layout::LEAST;
    let lines = [
        format!("{}×{} is too small", area.width, area.height),
        format!("make it {columns}×{rows} or more"),
        "(ctrl-c twice leaves)".to_owned(),
    ];
    for (index, line) in lines.iter().enumerate() {
        canvas.put(area.x, area.y + index as u16, area.width, line, Tone::Text);
    }
}

/// The first line says which cluster this is, whether the session may write, whether the cluster is
/// healthy, and who the user is. The second line has the screens.
fn header(model: &Model, canvas: &mut Canvas<'_>) {
    let header = layout::frame(model.shared.size).header;
    let row = Rect { height: 1, ..header };
    if !model.shared.session.has_cluster() {
        let title = [(Tone::Accent, " etcd-tui".to_owned())];
        canvas.line(row.x, row.y, row.width, &title);
        return;
    }
    tabs(model, canvas, Rect { y: header.y + 1, ..row });
    let (session, cluster) = (&model.shared.session, &model.shared.cluster);
    let (kind_tone, kind) = match (session.local, session.read_only) {
        (true, _) => (Tone::Dim, "LOCAL"),
        (false, true) => (Tone::Dim, "REMOTE READ-ONLY"),
        (false, false) => (Tone::Warn, "REMOTE WRITABLE"),
    };
    let (kind, state) = match &session.file {
        Some(file) => saved(file, session.utc_offset_s),
        None => {
            let (health, label) = model.shared.health();
            let (tone, glyph) = health_style(health.state);
            (kind, (tone, format!("{glyph} {label}")))
        }
    };
    let is_coloured = session.color.is_some();
    let title_tone = if is_coloured { Tone::Context } else { Tone::Title };
    let gap = if is_coloured { " " } else { "" };
    // With the order in which they are dropped in a narrow terminal: the highest number first.
    let mut pieces: Vec<(u8, Piece)> = vec![
        (4, (Tone::Accent, format!(" etcd-tui{gap}"))),
        (2, (title_tone, format!(" {} ", title(session, row.width)))),
        (1, (kind_tone, format!("{gap}{kind} "))),
        (0, state),
    ];
    pieces.extend(plan_progress(model).map(|piece| (0, piece)));
    pieces.extend(
        certificate_warning(model).filter(|_| model.shared.plan.is_none()).map(|piece| (1, piece)),
    );
    if session.unverified {
        pieces.insert(3, (1, (Tone::Bad, "TLS NOT VERIFIED ".to_owned())));
    }
    if let Some(file) = &session.file {
        pieces.extend(log_tail(file));
        let key = model.shared.keymap.key_for(Mode::Global, Action::Quit);
        if let (Some(cluster), Some(key)) = (&file.beside, key) {
            pieces.push((3, (Tone::Accent, format!("  {key}: back to {cluster}"))));
        }
    } else {
        let user = model.shared.user().map(|user| text::escape(user.as_bytes()));
        pieces.extend(user.map(|user| (3, (Tone::Text, format!("  as {user}")))));
    }
    if model.mouse_released {
        pieces.push((5, (Tone::Warn, "  mouse released (%)".to_owned())));
    }
    if let Some(revision) = cluster.revision() {
        let revision = text::number(revision.max(0) as u64);
        pieces.push((6, (Tone::Dim, format!("  rev {revision}"))));
    }
    if let Some(term) = cluster.term().filter(|_| session.file.is_none()) {
        pieces.push((7, (Tone::Dim, format!("  term {term}"))));
    }
    // Pieces are dropped whole: half a number would be a wrong number.
    let width = |pieces: &[(u8, Piece)]| pieces.iter().map(|(_, it)| it.1.width()).sum::<usize>();
    while pieces.iter().any(|(order, _)| *order > 0) && width(&pieces) > usize::from(row.width) {
        let last = pieces.iter().map(|(order, _)| *order).max();
        pieces.retain(|(order, _)| Some(*order) != last);
    }
    let pieces: Vec<Piece> = pieces.into_iter().map(|(_, piece)| piece).collect();
    canvas.line(row.x, row.y, row.width, &pieces);
}

fn plan_progress(model: &Model) -> Option<Piece> {
    let plan = model.shared.plan.as_ref()?;
    let (tone, text) = if plan.is_running {
        (Tone::Accent, format!("  ▸ {}", plan.step))
    } else if plan.is_asking {
        (Tone::Warn, "  ? a plan waits for you".to_owned())
    } else {
        (Tone::Warn, format!("  ‖ stopped at {}", plan.step))
    };
    Some((tone, text::fit(&text, usize::from(model.shared.size.0) * 2 / 5)))
}

/// The name of the cluster. A long list of endpoints is the first one and the number of the others.
fn title(session: &SessionInfo, width: u16) -> String {
    let is_list = session.endpoints.len() > 1 && session.title.contains(',');
    match is_list && session.title.width() > usize::from(width / 2) {
        true => format!("{} +{}", session.typed_name(), session.endpoints.len() - 1),
        false => session.title.clone(),
    }
}

/// The state of the most urgent certificate, if one is.
fn certificate_warning(model: &Model) -> Option<Piece> {
    let now_ms = model.shared.now.unix_ms;
    let (level, state) = urgent(&model.shared.cluster.certificates, now_ms).first()?.state(now_ms);
    Some((level.into(), format!("  ▲ certificate {state}")))
}

/// What the log of a data directory has added, and what is missing.
fn log_tail(file: &SnapshotFile) -> impl Iterator<Item = (u8, Piece)> {
    let gap = file.log.has_gap.then(|| "▲ log incomplete: see doctor".to_owned());
    let parts = [
        (0, Tone::Warn, gap),
        (1, Tone::Text, file.log.added()),
        (3, Tone::Warn, file.log.left_out()),
    ];
    parts
        .into_iter()
        .filter_map(|(order, tone, text)| Some((order, (tone, format!("  {}", text?)))))
}

fn saved(file: &SnapshotFile, offset_s: i32) -> (&'static str, Piece) {
    let text = match file.saved_unix_ms {
        Some(unix_ms) if file.store.is_some() => {
            format!("as of {} {}", time::date_and_second(unix_ms, offset_s), text::zone(offset_s))
        }
        Some(unix_ms) => format!("written {}", time::date_and_minute(unix_ms, offset_s)),
        None => "read-only".to_owned(),
    };
    (if file.store.is_some() { "BACKUP" } else { "SNAPSHOT FILE" }, (Tone::Text, text))
}

/// Draws the screens that the session has.
fn tabs(model: &Model, canvas: &mut Canvas<'_>, row: Rect) {
    let shown = model.screen().title();
    let mut tabs: Vec<Tab> = Vec::new();
    for (number, screen) in model.numbered() {
        let tone = match model.absence(screen) {
            _ if screen.title() == shown => Tone::TabOn,
            Some(_) if !(model.leads_to_course(screen) && model.shared.session.local) => continue,
            _ => Tone::Text,
        };
        tabs.push(Tab { number: Some(number), name: screen.title(), tone });
    }
    if model.screen().number().is_none() {
        tabs.push(Tab { number: None, name: shown, tone: Tone::TabOn });
    }
    let width = |tabs: &[Tab], is_tight| {
        tabs.iter().flat_map(|tab| tab.pieces(is_tight)).map(|(_, it)| it.width()).sum::<usize>()
    };
    // What gives way, in this order: spaces, and names from the right.
    let room = usize::from(row.width);
    let is_tight = width(&tabs, false) > room;
    while is_tight && width(&tabs, true) > room {
        if let Some(tab) = tabs.iter_mut().rfind(|it| it.tone == Tone::Text && !it.name.is_empty())
        {
            tab.name = "";
        } else {
            break;
        }
    }
    let mut x = row.x;
    for tab in tabs {
        let used = canvas.line(x, row.y, row.right().saturating_sub(x), &tab.pieces(is_tight));
        canvas.hit(Rect { x, width: used, ..row }, tab.number.map_or(Hit::Nothing, Hit::Tab));
        x += used;
    }
}

/// A screen in the header.
struct Tab {
    /// A page has none.
    number: Option<u8>,
    name: &'static str,
    tone: Tone,
}

impl Tab {
    fn pieces(&self, is_tight: bool) -> Vec<Piece> {
        let Self { name, tone, .. } = *self;
        let gap = (Tone::Text, " ".to_owned());
        let key_tone = if tone == Tone::Text { Tone::Key } else { tone };
        match (self.number.map(tab_key), is_tight) {
            (Some(key), false) => vec![(key_tone, format!(" {key}")), (tone, format!(" {name} "))],
            (Some(key), true) => vec![gap, (key_tone, key.to_string()), (tone, name.to_owned())],
            (None, false) => vec![gap, (tone, format!(" {name} "))],
            (None, true) => vec![gap, (tone, name.to_owned())],
        }
    }
}

/// Draws the prompt in the bottom line, and the problem with its text above it.
fn prompt(prompt: &Prompt, canvas: &mut Canvas<'_>, row: Rect) {
    let used = canvas.put(row.x, row.y, row.width / 2, &prompt.label, Tone::Key);
    let input = if prompt.is_secret { prompt.input.masked() } else { prompt.input.clone() };
    input.draw_line(canvas, Rect { x: used, width: row.width - used, ..row });
    let (tone, text) = match &prompt.problem {
        Some(problem) => (Tone::Bad, problem),
        None if !prompt.hint.is_empty() => (Tone::Dim, &prompt.hint),
        None => return,
    };
    let area = Rect { y: row.y - 1, ..row };
    canvas.tint(area, Tone::Text);
    canvas.put(
        area.x,
        area.y,
        area.width,
        &format!(" {text}{}", " ".repeat(usize::from(area.width).saturating_sub(text.width() + 1))),
        tone,
    );
}

/// Draws a message over the last lines of the body.
fn toast(toast: &Toast, canvas: &mut Canvas<'_>, body: Rect) {
    let width = usize::from(body.width).saturating_sub(4);
    let lines = text::wrap(&toast.text, width);
    let height = lines.len().min(3) as u16;
    let widest = lines.iter().map(|line| line.width()).max().unwrap_or(0);
    for (index, line) in lines.iter().take(3).enumerate() {
        let y = body.bottom() - height + index as u16;
        let padded = format!(" {line}{} ", " ".repeat(widest - line.width()));
        let x = body.right().saturating_sub(padded.width() as u16 + 1);
        let area = Rect::new(x, y, padded.width() as u16, 1);
        canvas.tint(area, Tone::Text);
        canvas.put(x, y, area.width, &padded, toast.tone);
    }
}
