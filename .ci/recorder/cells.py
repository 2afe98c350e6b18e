"""The cells of a terminal, read from the output of `tmux capture-pane -e`.

Invariant: a cell has its final colours. Reverse video is already applied.
"""

import re
from dataclasses import dataclass, replace

BACKGROUND, FOREGROUND = "#0d1117", "#d8dee9"
# The dark theme names its colours itself. Only the name of a saved cluster has one of these.
PALETTE = [BACKGROUND, "#da3633", "#56d364", "#e3b341", "#6cb6ff", "#d2a8ff", "#39c5cf", "#ffffff"]


@dataclass(frozen=True)
class Style:
    colour: str = FOREGROUND
    background: str = BACKGROUND
    bold: bool = False
    underlined: bool = False
    reverse: bool = False


Cell = tuple[str, Style]
Row = tuple[Cell, ...]
Screen = tuple[Row, ...]


def restyle(style: Style, codes: list[int]) -> Style:
    """Applies the parameters of one SGR sequence. tmux ends an attribute only with a reset."""
    match codes:
        case []:
            return style
        case [38 | 48 as code, 2, red, green, blue, *rest]:
            style = paint(style, code, f"#{red:02x}{green:02x}{blue:02x}")
        case [38 | 48 as code, 5, index, *rest] if index < 16:
            style = paint(style, code, PALETTE[index % 8])
        case [39 | 49 as code, *rest]:
            style = paint(style, code, FOREGROUND if code == 39 else BACKGROUND)
        case [0, *rest]:
            style = Style()
        case [1, *rest]:
            style = replace(style, bold=True)
        case [4, *rest]:
            style = replace(style, underlined=True)
        case [7, *rest]:
            style = replace(style, reverse=True)
        case _:
            raise ValueError(f"the recorder does not know the SGR parameters {codes}")
    return restyle(style, rest)


def paint(style: Style, code: int, colour: str) -> Style:
    return replace(style, colour=colour) if code < 40 else replace(style, background=colour)


def parse(capture: str) -> Screen:
    """Each character takes one cell: the sample data has no wide ones."""
    style = Style()
    rows = []
    for line in capture.splitlines():
        row: list[Cell] = []
        for codes, character in re.findall(r"\x1b\[([\d;]*)m|(.)", line):
            if not character:
                style = restyle(style, [int(code or 0) for code in codes.split(";")])
            elif style.reverse:
                row.append((character, replace(style, colour=style.background, background=style.colour)))
            else:
                row.append((character, style))
        rows.append(tuple(row))
    return tuple(rows)


def text(screen: Screen) -> str:
    return "\n".join("".join(character for character, _ in row).rstrip() for row in screen)
