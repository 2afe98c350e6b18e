//! Draws the screen Clients. A large terminal shows all panes; a small one shows the clients and
//! one other pane, with a line that names the rest.

use super::{ClientsScreen, Pane};
use crate::cluster::shared::Shared;
use crate::widgets::canvas::{Canvas, Piece};
use crate::widgets::hit::Hit;
use crate::widgets::layout::{self, take};
use crate::widgets::table::Look;
use crate::widgets::theme::Tone;
use ratatui::layout::Rect;

/// The smallest terminal that shows all panes.
const ALL_PANES_FROM: (u16, u16) = (120, 36);

struct Parts {
    /// The faults that are in force.
    faults: Rect,
    /// The names of the panes, if not all are shown.
    names: Rect,
    panes: Vec<(Pane, Rect)>,
}

fn parts(screen: &ClientsScreen, shared: &Shared) -> Parts {
    let mut rest = layout::frame(shared.size).body;
    let height = usize::from(rest.height);
    let clients = take(&mut rest, (screen.clients.rows().len() + 3).min(height / 3).max(4));
    let faults = take(&mut rest, notice(screen, shared).len().min(3));
    let mut panes = vec![(Pane::Clients, clients)];
    if shared.size.0 < ALL_PANES_FROM.0 || shared.size.1 < ALL_PANES_FROM.1 {
        let names = take(&mut rest, 1);
        panes.push((if screen.focus == Pane::Clients { Pane::Calls } else { screen.focus }, rest));
        return Parts { faults, names, panes };
    }
    let advice = advice_lines(screen, rest.width).len();
    let advice = take(&mut rest, (advice + 2).min(height / 4));
    let rows = |count: usize| if count == 0 { 3 } else { count + 3 };
    let (watches, leases) = (rows(screen.watches.rows().len()), rows(screen.leases.rows().len()));
    let wanted = rows(screen.methods.rows().len()).max(watches + leases);
    let most = usize::from(rest.height / 2);
    let middle = take(&mut rest, wanted.min(most).max(8));
    let methods = Rect { width: (middle.width * 4 / 7).min(86), ..middle };
    let mut right = Rect { x: methods.right(), width: middle.width - methods.width, ..middle };
    let room = usize::from(right.height);
    let watches =
        take(&mut right, watches.max(room / 2).min(room.saturating_sub(leases).max(room / 2)));
    panes.extend([
        (Pane::Advice, advice),
        (Pane::Methods, methods),
        (Pane::Watches, watches),
        (Pane::Leases, right),
        (Pane::Calls, rest),
    ]);
    Parts { faults, names: Rect::default(), panes }
}

/// Where the pane with the focus is drawn.
pub fn area_of_focus(screen: &ClientsScreen, shared: &Shared) -> Rect {
    let mut panes = parts(screen, shared).panes.into_iter();
    panes.find(|(pane, _)| *pane == screen.focus).map(|(_, area)| area).unwrap_or_default()
}

/// How many lines of advice do not fit into their pane, if that has the focus.
pub fn advice_overflow(screen: &ClientsScreen, shared: &Shared) -> usize {
    let area = area_of_focus(screen, shared);
    advice_lines(screen, area.width).len().saturating_sub(layout::inner_rows(area))
}

pub fn draw(screen: &ClientsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    if screen.clients.rows().is_empty() {
        return draw_without_clients(screen, shared, canvas);
    }
    let Parts { faults, names, panes } = parts(screen, shared);
    for (row, (tone, line)) in faults.rows().zip(notice(screen, shared)) {
        canvas.put(row.x + 1, row.y, row.width.saturating_sub(2), &line, tone);
    }
    for (pane, area) in &panes {
        draw_pane(screen, shared, canvas, *pane, *area);
        if *pane != screen.focus {
            canvas.hit(*area, Hit::Focus(*pane as usize));
        }
    }
    if names.height > 0 {
        draw_names(screen, canvas, names, panes[1].0);
    }
}

/// Why the figures are old, or the faults that are in force.
fn notice(screen: &ClientsScreen, shared: &Shared) -> Vec<Piece> {
    let rules: Vec<String> = screen.faults.iter().map(ToString::to_string).collect();
    let text = match &screen.outcome {
        _ if shared.cluster.supervisor_gone => shared.supervisor_gone_text(),
        Some(Err(problem)) => format!("the clients cannot be read: {problem}"),
        _ if rules.is_empty() => return Vec::new(),
        _ => format!("active faults (press h to remove them): {}", rules.join("; ")),
    };
    let lines = text::wrap(&format!("✗ {text}"), usize::from(shared.size.0.saturating_sub(2)));
    lines.into_iter().map(|line| (Tone::Bad, line)).collect()
}

fn draw_names(screen: &ClientsScreen, canvas: &mut Canvas<'_>, row: Rect, shown: Pane) {
    let Some(client) = screen.client() else { return };
    let behind = client.watches.iter().any(|watch| watch.behind > 0 || watch.silenced);
    let mut x = row.x + 1;
    for (pane, count, warns) in [
        (Pane::Calls, None, false),
        (Pane::Methods, Some(client.methods.len() as u64), false),
        (Pane::Watches, Some(client.watch_count), behind),
        (Pane::Leases, Some(client.lease_count), false),
        (Pane::Advice, Some(client.advice.len() as u64), !client.advice.is_empty()),
    ] {
        let count = count.map(|count| format!(" {}", text::number(count))).unwrap_or_default();
        let (tone, mark) = if warns { (Tone::Warn, " ▲") } else { (Tone::Text, "") };
        let tone = if pane == shown { Tone::TabOn } else { tone };
        let label = format!(" {}{count}{mark} ", pane.title());
        let width = canvas.put(x, row.y, row.right().saturating_sub(x), &label, tone);
        canvas.hit(Rect { x, width, ..row }, Hit::Focus(pane as usize));
        x += width;
    }
}

fn draw_pane(
    screen: &ClientsScreen,
    shared: &Shared,
    canvas: &mut Canvas<'_>,
    pane: Pane,
    area: Rect,
) {
    let (inactive, now) = (pane != screen.focus, shared.now);
    let look = |empty| Look {
        title: pane.title(),
        count_only: inactive,
        empty,
        inactive,
        hides_cursor: inactive && pane != Pane::Clients,
        ..Look::default()
    };
    let of_all = |listed: usize, all: Option<u64>| match all.filter(|all| *all > listed as u64) {
        Some(all) => vec![(Tone::Dim, format!(" listed, {} in all", text::number(all)))],
        None => Vec::new(),
    };
    let client = screen.client();
    match pane {
        Pane::Clients => screen.clients.draw(canvas, area, &look(""), now),
        Pane::Calls => draw_calls(screen, shared, canvas, area, look("its next calls appear here")),
        Pane::Methods => screen.methods.draw(canvas, area, &look("it has made no call"), now),
        Pane::Watches => {
            let note = of_all(screen.watches.rows().len(), client.map(|it| it.watch_count));
            screen.watches.draw(canvas, area, &Look { note, ..look("it watches nothing") }, now);
        }
        Pane::Leases => {
            let note = of_all(screen.leases.rows().len(), client.map(|it| it.lease_count));
            screen.leases.draw(canvas, area, &Look { note, ..look("it has no lease") }, now);
        }
        Pane::Advice => {
            let lines = advice_lines(screen, area.width);
            let hidden = lines.len().saturating_sub(layout::inner_rows(area));
            let first = screen.advice_scroll.min(hidden);
            let count = client.map_or(0, |it| it.advice.len());
            let more = if first < hidden { " ↓ more" } else { "" };
            let title =
                [(Tone::Title, pane.title().to_owned()), (Tone::Dim, format!(" {count}{more}"))];
            let inner = canvas.frame(area, &title, !inactive);
            for (row, (tone, line)) in inner.rows().zip(lines.into_iter().skip(first)) {
                canvas.put(row.x + 1, row.y, row.width.saturating_sub(2), &line, tone);
            }
        }
    }
}

/// The calls, and while they have the focus the whole text of the one under the cursor.
fn draw_calls(
    screen: &ClientsScreen,
    shared: &Shared,
    canvas: &mut Canvas<'_>,
    mut area: Rect,
    mut look: Look<'_>,
) {
    let name = screen.shown.as_deref().unwrap_or_default();
    look.note.push((Tone::Dim, format!(" of {}  ", text::printable(name))));
    look.note.push(match (screen.calls.is_at_top(), screen.has_gap) {
        (false, _) => (Tone::Warn, "‖ paused: esc shows the newest".to_owned()),
        _ if shared.cluster.supervisor_gone || matches!(screen.outcome, Some(Err(_))) => {
            (Tone::Warn, "▲ not updated".to_owned())
        }
        (true, true) => (Tone::Warn, "● live, too many to show all".to_owned()),
        (true, false) => (Tone::Good, "● live".to_owned()),
    });
    if let Some(call) = screen.calls.current().filter(|_| !look.inactive && area.height >= 8) {
        let above = usize::from(area.height - 2);
        let list = take(&mut area, above);
        let lines = [(Tone::Text, &call.subject), (call.result.0, &call.result.1)];
        for (row, (tone, line)) in area.rows().zip(lines) {
            canvas.put(row.x + 2, row.y, row.width.saturating_sub(3), line, tone);
        }
        area = list;
    }
    screen.calls.draw(canvas, area, &look, shared.now);
}

/// The advice for a pane of this width.
fn advice_lines(screen: &ClientsScreen, width: u16) -> Vec<Piece> {
    let room = usize::from(width.saturating_sub(6));
    let mut lines = Vec::new();
    for advice in screen.client().iter().flat_map(|client| &client.advice) {
        for (tone, mut mark, text) in
            [(Tone::Warn, "▲", &advice.seen), (Tone::Text, " ", &advice.fix)]
        {
            for line in text::wrap(&text::capitalized(&text::printable(text)), room) {
                lines.push((tone, format!("{} {line}", std::mem::replace(&mut mark, " "))));
            }
        }
    }
    if lines.is_empty() {
        lines.push((Tone::Dim, "its calls show none of the known mistakes".to_owned()));
    }
    lines
}

/// Says how to get proxies, or how to connect a client.
fn draw_without_clients(screen: &ClientsScreen, shared: &Shared, canvas: &mut Canvas<'_>) {
    let name = &shared.session.title;
    let command = |text: String| (Tone::Accent, format!("  {text}"));
    let words = |text: &str| (Tone::Text, text.to_owned());
    let mut lines = notice(screen, shared);
    lines.extend(match (&shared.cluster.view.clients, &screen.outcome) {
        _ if shared.cluster.nodes().is_empty() => vec![(Tone::Dim, "reading …".to_owned())],
        (None, _) => vec![
            (Tone::Title, "This cluster has no proxies for clients.".to_owned()),
            words("With them, this screen shows the calls, watches and leases of your applications, names their known mistakes, and injects faults into their calls."),
            words(""),
            words("Press enter to start a second cluster that has them, or create your own:"),
            command("etcd-tui up NAME --proxy".to_owned()),
        ],
        (Some(_), None) => vec![(Tone::Dim, "reading …".to_owned())],
        (Some(_), Some(Err(_))) => Vec::new(),
        (Some(_), Some(Ok(()))) => vec![
            (Tone::Title, "No client has connected yet.".to_owned()),
            words("Applications appear here when they use the endpoints that `env` prints. A process has the name of its binary, or the one in ETCD_TUI_CLIENT."),
words(""),
words("Try it in another terminal:"),
command(format!("eval \"$(etcd-tui env {})\"", text::shell::quote(name))),
            command("ETCD_TUI_CLIENT=a etcdctl watch --prefix /".to_owned()),
        ],
    });
    let title = [(Tone::Title, "Clients".to_owned())];
    let inner = canvas.frame(layout::frame(shared.size).body, &title, true);
    let room = inner.width.saturating_sub(2);
    let wrapped = lines.iter().flat_map(|(tone, line)| {
        let parts: Vec<String> = match tone {
            Tone::Accent => text::chop(line, room.into()).into_iter().map(str::to_owned).collect(),
            _ if line.is_empty() => vec![String::new()],
            _ => text::wrap(line, room.into()),
        };
        parts.into_iter().map(move |part| (*tone, part))
    });
    for (row, (tone, line)) in inner.rows().zip(wrapped) {
        canvas.put(row.x + 1, row.y, room, &line, tone);
    }
}
