//! Pictures of the documentation: golden screens drawn as SVG files.
//!
//! A golden screen holds the text of a frame and the tone of each cell, and the golden tests hold
//! it to what the program draws. So a picture that agrees with its golden screen shows the program as
//! it is. `cargo run -p tui --example pictures` writes all of them; a test fails when one is out of
//! date.
//!
//! Text is drawn as text, in runs that are stretched to the width of their cells, because readers have
//! different fonts. Borders and charts are drawn as shapes, so that rows join without gaps.

use crate::widgets::theme::{TONES, Theme, ThemeError, Tone};
use ratatui::style::{Color, Modifier, Style};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use unicode_width::UnicodeWidthChar;

/// Where the pictures are, from the root of the repository.
const DIRECTORY: &str = "docs/pictures";

/// Each picture's name, its golden screen, and its text for readers who do not see it.
const PICTURES: &[(&str, &str, &str)] = &[
    ("cluster", "cluster-leader-down-80x24", "One of three members was killed; another one leads"),
    ("keys", "keys-tree-80x24", "Keys as a tree, and the value of the selected one"),
    ("learn", "learn-explained-80x24", "A page of the course: two of three members are dead"),
    ("metrics", "metrics-120x36", "Why writes are slow: the disk of the leader"),
    ("clients", "clients-120x36", "Two clients, one with advice and a fault of its calls"),
    ("links", "links-faulty-80x24", "Links between three members, one frozen and one slow"),
    (
        "drill",
        "drill-recovered-80x24",
        "A drill: the leader is killed, and another member takes over",
    ),
    ("search", "keys-value-search-80x24", "A search in the values of all keys, with its progress"),
    ("values", "keys-value-search-120x36", "A Kubernetes pod, decoded to YAML"),
    ("history", "history-80x24", "The versions of a key, and the difference between two of them"),
    ("edit", "edit-preview-80x24", "The preview of deleting 1,432 keys"),
    ("leases", "leases-80x24", "Leases: a lock with its queue, a service, and a session"),
    ("home", "home-80x24", "Local and remote clusters with their health"),
    ("access", "access-who-80x24", "Users, roles and permissions, and who can read one key"),
    ("unreachable", "cluster-unreachable-80x24", "A member that refuses the connection"),
    ("backup", "backup-80x24", "The page that saves a snapshot of a member"),
    ("changes", "changes-80x24", "The latest changes, and the prefixes that are written most"),
    ("replace", "plan-replace-member-80x24", "The plan that replaces a dead member, step by step"),
];

const CELL_WIDTH: usize = 9;
const CELL_HEIGHT: usize = 19;
const FONT_SIZE: usize = 15;
const MARGIN: usize = 12;

/// Distance from the top of a row to the line its letters stand on.
const BASELINE: usize = 14;

const BACKGROUND: &str = "#0d1117";
const FOREGROUND: &str = "#d8dee9";

/// A picture as a file.
pub struct PictureFile {
    pub path: PathBuf,
    pub svg: String,
}

/// Why the pictures cannot be drawn.
#[derive(Debug, thiserror::Error)]
pub enum PictureError {
    #[error("{0}: {1}")]
    Golden(PathBuf, std::io::Error),
    #[error(transparent)]
    Theme(#[from] ThemeError),
}

/// Draws all pictures in the colours of the default theme.
pub fn draw_all() -> Result<Vec<PictureFile>, PictureError> {
    let crate_root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let theme = Theme::named("ansi")?;
    let draw_one = |(name, golden, description): &(&str, &str, &str)| {
        let golden = crate_root.join(format!("testscripts/{golden}.txt"));
        let screen = std::fs::read_to_string(&golden)
            .map_err(|error| PictureError::Golden(golden.clone(), error))?;
        let path = crate_root.join("..").join(DIRECTORY).join(format!("{name}.svg"));
        Ok(PictureFile { path, svg: draw(&cells(&screen), &theme, description) })
    };
    PICTURES.iter().map(draw_one).collect()
}

/// A character at its place on the screen, and how it is drawn.
#[derive(Clone, Copy)]
struct Cell {
    character: char,
    tone: Tone,
}

/// The rows of a golden screen: its text, an empty line, and one letter a cell for the tone.
fn cells(golden: &str) -> Vec<Vec<Cell>> {
    let lines: Vec<&str> = golden.lines().collect();
    let height = lines.len() / 2;
    let tone_of = |letter: char| {
        TONES.iter().find(|(.., known)| *known == letter).map_or(Tone::Text, |(tone, ..)| *tone)
    };
    let row = |y: usize| {
        let mut tones = lines.get(height + 1 + y).unwrap_or(&"").chars();
        let mut row = Vec::new();
        for character in lines[y].chars() {
            row.push(Cell { character, tone: tones.next().map_or(Tone::Text, tone_of) });
            // A wide character covers the cell after it.
            for _ in 1..character.width().unwrap_or(1) {
                tones.next();
                row.push(Cell { character: ' ', ..row[row.len() - 1] });
            }
        }
        // Spaces at the end of a row were cut, but may have a background.
        row.extend(tones.map(|letter| Cell { character: ' ', tone: tone_of(letter) }));
        row
    };
    (0..height).map(row).collect()
}

/// Foreground and background of a cell, as a terminal with a dark background shows them.
fn colours(style: Style) -> (&'static str, Option<&'static str>) {
    let colour = match style.fg {
        Some(Color::DarkGray) => "#7d8590",
        Some(Color::Red) => "#ff7b72",
        Some(Color::Green) => "#56d364",
        Some(Color::Yellow) => "#e3b341",
        Some(Color::Blue) => "#6cb6ff",
        Some(Color::Magenta) => "#d2a8ff",
        Some(Color::Cyan) => "#39c5cf",
        _ => FOREGROUND,
    };
    let is_reversed = style.add_modifier.contains(Modifier::REVERSED);
    if is_reversed { (BACKGROUND, Some(colour)) } else { (colour, None) }
}

fn draw(rows: &[Vec<Cell>], theme: &Theme, description: &str) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let (width, height) =
        (columns * CELL_WIDTH + 2 * MARGIN, rows.len() * CELL_HEIGHT + 2 * MARGIN);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         width=\"{width}\" height=\"{height}\" role=\"img\">\n<title>{}</title>\n\
         <rect width=\"{width}\" height=\"{height}\" rx=\"8\" fill=\"{BACKGROUND}\"/>\n\
         <g transform=\"translate({MARGIN} {MARGIN})\" font-size=\"{FONT_SIZE}\" font-family=\"\
         ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono',monospace\">\n",
        escaped(description)
    );
    for (tone, ..) in TONES {
        let style = theme.style(tone);
        let (foreground, background) = colours(style);
        let drawing = Drawing::of(rows, tone);
        if let Some(background) = background.filter(|_| !drawing.area.is_empty()) {
            let _ = writeln!(svg, "<path fill=\"{background}\" d=\"{}\"/>", drawing.area);
        }
        if !drawing.lines.is_empty() {
            let _ = writeln!(svg, "<path stroke=\"{foreground}\" d=\"{}\"/>", drawing.lines);
        }
        if !drawing.blocks.is_empty() {
            let _ = writeln!(
                svg,
                "<path fill=\"{foreground}\" shape-rendering=\"crispEdges\" d=\"{}\"/>",
                drawing.blocks
            );
        }
        if !drawing.text.is_empty() {
            let bold = style.add_modifier.contains(Modifier::BOLD);
            let underlined = style.add_modifier.contains(Modifier::UNDERLINED);
            let weight = if bold { " font-weight=\"bold\"" } else { "" };
            let line = if underlined { " text-decoration=\"underline\"" } else { "" };
            let _ = writeln!(svg, "<g fill=\"{foreground}\"{weight}{line}>\n{}</g>", drawing.text);
        }
    }
    svg + "</g>\n</svg>\n"
}

/// What the cells of one tone look like: elements for text, path data for the rest.
#[derive(Default)]
struct Drawing {
    area: String,
    lines: String,
    blocks: String,
    text: String,
}

impl Drawing {
    fn of(rows: &[Vec<Cell>], tone: Tone) -> Self {
        let mut drawing = Self::default();
        for (y, row) in rows.iter().enumerate() {
            let mut x = 0;
            while x < row.len() {
                if row[x].tone != tone {
                    x += 1;
                    continue;
                }
                let length = row[x..].iter().take_while(|cell| cell.tone == tone).count();
                let run: Vec<char> = row[x..x + length].iter().map(|cell| cell.character).collect();
                rectangle(&mut drawing.area, x, y, length, 8);
                drawing.add_run(&run, x, y);
                x += length;
            }
        }
        drawing.add_verticals(rows, tone);
        drawing
    }

    /// Adds neighbouring cells of one row.
    fn add_run(&mut self, run: &[char], x: usize, y: usize) {
        let mut at = 0;
        while at < run.len() {
            let character = run[at];
            let alike = run[at..].iter().take_while(|next| **next == character).count();
            let length = if character == ' ' {
                alike
            } else if let Some(eighths) = block_height(character) {
                rectangle(&mut self.blocks, x + at, y, alike, eighths);
                alike
            } else if arms(character).is_some() {
                self.add_horizontal(run, x, y, at)
            } else {
                let text = text_length(&run[at..]);
                self.add_text(&run[at..at + text], x + at, y);
                text
            };
            at += length;
        }
    }

    /// Adds the horizontal line that begins at `at`; returns how many cells it covers.
    fn add_horizontal(&mut self, run: &[char], x: usize, y: usize, at: usize) -> usize {
        let joins = |pair: &[char]| {
            let [left, right] = [pair[0], pair[1]].map(arms);
            left.is_some_and(|arms| arms.right) && right.is_some_and(|arms| arms.left)
        };
        let length = 1 + run[at..].windows(2).take_while(|pair| joins(pair)).count();
        let (first, last) = (arms(run[at]), arms(run[at + length - 1]));
        let from = (x + at) * CELL_WIDTH + if first.is_some_and(|a| a.left) { 0 } else { 4 };
        let to = (x + at + length - 1) * CELL_WIDTH
            + if last.is_some_and(|a| a.right) { CELL_WIDTH } else { 4 };
        if to > from + 1 {
            let _ = write!(self.lines, "M{from} {}.5H{to}", y * CELL_HEIGHT + CELL_HEIGHT / 2);
        }
        length
    }

    /// Adds the vertical lines of all columns.
    fn add_verticals(&mut self, rows: &[Vec<Cell>], tone: Tone) {
        let arms_at = |x: usize, y: usize| {
            let cell = rows.get(y).and_then(|row| row.get(x)).filter(|cell| cell.tone == tone);
            cell.and_then(|cell| arms(cell.character))
        };
        for x in 0..rows.iter().map(Vec::len).max().unwrap_or(0) {
            let mut from = None;
            for y in 0..rows.len() {
                let Some(arms) = arms_at(x, y).filter(|arms| arms.up || arms.down) else {
                    continue;
                };
                let (top, middle) = (y * CELL_HEIGHT, y * CELL_HEIGHT + CELL_HEIGHT / 2);
                let begin = *from.get_or_insert(if arms.up { top } else { middle });
                let goes_on = arms.down && arms_at(x, y + 1).is_some_and(|next| next.up);
                if !goes_on {
                    let end = if arms.down { top + CELL_HEIGHT } else { middle + 1 };
                    let _ = write!(self.lines, "M{}.5 {begin}V{end}", x * CELL_WIDTH + 4);
                    from = None;
                }
            }
        }
    }

    fn add_text(&mut self, text: &[char], x: usize, y: usize) {
        let (left, line) = (x * CELL_WIDTH, y * CELL_HEIGHT + BASELINE);
        let width = text.len() * CELL_WIDTH;
        let text = escaped(&text.iter().collect::<String>());
        let _ = writeln!(
            self.text,
            "<text x=\"{left}\" y=\"{line}\" textLength=\"{width}\">{text}</text>"
        );
    }
}

/// How many characters are drawn as one text: up to the next shape or two spaces.
fn text_length(run: &[char]) -> usize {
    let ends = |at: &usize| {
        let next = run.get(at + 1).copied().unwrap_or(' ');
        let is_shape = arms(run[*at]).is_some() || block_height(run[*at]).is_some();
        is_shape || run[*at] == ' ' && (next == ' ' || arms(next).is_some())
    };
    (0..run.len()).find(ends).unwrap_or(run.len())
}

/// In which directions a character of a border has lines.
#[derive(Clone, Copy)]
struct Arms {
    left: bool,
    right: bool,
    up: bool,
    down: bool,
}

fn arms(character: char) -> Option<Arms> {
    let (left, right, up, down) = match character {
        '─' => (true, true, false, false),
        '│' => (false, false, true, true),
        '┌' => (false, true, false, true),
        '┐' => (true, false, false, true),
        '└' => (false, true, true, false),
        '┘' => (true, false, true, false),
        _ => return None,
    };
    Some(Arms { left, right, up, down })
}

/// The eighths of a cell that a character of a chart fills from below.
fn block_height(character: char) -> Option<usize> {
    let eighths = (character as usize).checked_sub('▁' as usize)? + 1;
    (eighths <= 8).then_some(eighths)
}

fn rectangle(path: &mut String, x: usize, y: usize, length: usize, eighths: usize) {
    let height = (CELL_HEIGHT * eighths).div_ceil(8);
    let top = (y + 1) * CELL_HEIGHT - height;
    let (left, right) = (x * CELL_WIDTH, (x + length) * CELL_WIDTH);
    let _ = write!(path, "M{left} {top}H{right}v{height}H{left}z");
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pictures_of_the_documentation_show_the_present_screens() {
        let pictures = draw_all().expect("pictures");
        for picture in &pictures {
            if std::env::var_os("UPDATE_GOLDENS").is_some() {
                std::fs::write(&picture.path, &picture.svg).expect("written");
            }
            let file = std::fs::read_to_string(&picture.path).unwrap_or_default();
            let path = picture.path.display();
            assert!(file == picture.svg, "{path} is out of date: UPDATE_GOLDENS=1 draws it anew");
        }
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(DIRECTORY);
        let files = std::fs::read_dir(directory).expect("the pictures").count();
        assert_eq!(files, pictures.len(), "{DIRECTORY} has files that are not drawn any more");
    }

    #[test]
    fn text_is_escaped_and_borders_are_lines() {
        let golden = "┌─ <a&b> ┐\n└────────┘\n\n---bbbbb--\n----------\n";
        let theme = Theme::named("ansi").expect("a theme");
        let svg = draw(&cells(golden), &theme, "a < b");
        assert!(svg.contains("<title>a &lt; b</title>"), "{svg}");
        assert!(svg.contains(">&lt;a&amp;b&gt;</text>"), "{svg}");
        assert!(!svg.contains('┌'), "{svg}");
    }
}
