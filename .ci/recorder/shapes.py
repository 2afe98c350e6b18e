"""Box drawing, block and braille characters as SVG paths.

Invariant: a shape reaches the edges of its cell, so neighbours join whatever fonts the reader has.
"""

import unicodedata

WIDTH, HEIGHT = 9, 19
MIDDLE_X, MIDDLE_Y = WIDTH / 2, HEIGHT / 2
SIDES = {"LEFT": "L", "RIGHT": "R", "UP": "U", "DOWN": "D", "HORIZONTAL": "LR", "VERTICAL": "UD"}
# The column and the row of each bit of a braille pattern.
DOTS = [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3)]
SHADES = {"░": "faint", "▒": "half", "▓": "half"}
STYLES = (
    "path{shape-rendering:crispEdges}.faint{opacity:.25}.half{opacity:.5}"
    ".light,.heavy,.dashed,.curve,.dots{fill:none;stroke:currentColor}.heavy{stroke-width:3}"
    ".dashed{stroke-dasharray:2.5 2}.dots{stroke-width:3;stroke-linecap:round}"
    ".curve,.dots{shape-rendering:auto}"
)

# A class of STYLES, and path data.
Shape = tuple[str, str]


def is_shape(character: str) -> bool:
    return "─" <= character <= "▓" or character == "▕" or "⠀" <= character <= "⣿"


def draw(character: str, column: int, count: int) -> list[Shape]:
    """A run of `count` equal characters in the first row."""
    x = column * WIDTH
    if character in "─━╌┄":
        return [(weight(unicodedata.name(character)), f"M{x} {MIDDLE_Y}h{count * WIDTH}")]
    if "▀" <= character <= "█" or character in SHADES:
        height = round(HEIGHT * (ord(character) - ord("▀")) / 8) if character < "█" else HEIGHT
        top, bottom = (0, HEIGHT // 2) if character == "▀" else (HEIGHT - height, HEIGHT)
        return [(SHADES.get(character, "solid"), f"M{x} {top}h{count * WIDTH}V{bottom}H{x}z")]
    return [shape for index in range(count) for shape in single(character, x + index * WIDTH)]


def single(character: str, x: int) -> list[Shape]:
    if character >= "⠀":
        dots = [dot for bit, dot in enumerate(DOTS) if ord(character) >> bit & 1]
        return [("dots", f"M{x + 2.25 + 4.5 * across} {2.4 + 4.75 * down:g}h0") for across, down in dots]
    if character >= "▉":
        width = {"▐": -4, "▕": -1}.get(character) or ord("▐") - ord(character)
        return [("solid", f"M{x if width > 0 else x + WIDTH} 0h{width}v{HEIGHT}h{-width}z")]
    name = unicodedata.name(character)
    if "DIAGONAL" in name:
        strokes = {"╱": f"M{x} {HEIGHT}L{x + WIDTH} 0", "╲": f"M{x} 0l{WIDTH} {HEIGHT}"}
        return [("curve", strokes.get(character) or "".join(strokes.values()))]
    if "ARC" in name:
        edge, turn = (HEIGHT, MIDDLE_Y + 4) if "DOWN" in name else (0, MIDDLE_Y - 4)
        end = x + WIDTH if "RIGHT" in name else x
        return [("curve", f"M{x + MIDDLE_X} {edge}V{turn}Q{x + MIDDLE_X} {MIDDLE_Y} {end} {MIDDLE_Y}")]
    return arms(name, x)


def arms(name: str, x: int) -> list[Shape]:
    """Unicode names the arms of a character, as in `UP LIGHT AND HORIZONTAL HEAVY`."""
    shapes = []
    for part in name.split(" AND "):
        kind = weight(part if "LIGHT" in part or "HEAVY" in part else name)
        # An arm ends behind the middle by half of its width, which fills the corner.
        past = 1.5 if kind == "heavy" else 0.5
        paths = {
            "L": f"M{x} {MIDDLE_Y}h{MIDDLE_X + past:g}",
            "R": f"M{x + WIDTH} {MIDDLE_Y}h-{MIDDLE_X + past:g}",
            "U": f"M{x + MIDDLE_X} 0v{MIDDLE_Y + past:g}",
            "D": f"M{x + MIDDLE_X} {HEIGHT}v-{MIDDLE_Y + past:g}",
            "LR": f"M{x} {MIDDLE_Y}h{WIDTH}",
            "UD": f"M{x + MIDDLE_X} -.5v{HEIGHT + 1}",
        }
        shapes += [(kind, paths[SIDES[word]]) for word in part.split() if word in SIDES]
    return shapes


def weight(name: str) -> str:
    return "dashed" if "DASH" in name else "heavy" if "HEAVY" in name else "light"
