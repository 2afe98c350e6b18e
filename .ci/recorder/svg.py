"""Screens as SVG files: still, or moving by CSS, which GitHub plays in an <img>.

Invariant: every run of text is stretched to its cells, so columns align in any monospaced font.
"""

import re
from collections import defaultdict
from html import escape
from itertools import groupby

import shapes
from cells import BACKGROUND, Row, Screen, Style
from shapes import HEIGHT, WIDTH

MARGIN, BASELINE = 10, 14
FONT = "15px ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono',monospace"


class Drawing:
    """One file. Equal rows and equal styles are written once."""

    def __init__(self) -> None:
        self.rows: dict[Row, str] = {}
        self.classes: dict[str, str] = {}

    def named(self, css: str) -> str:
        return self.classes.setdefault(css, f"c{len(self.classes)}")

    def screen(self, screen: Screen) -> str:
        names = [self.rows.setdefault(row, f"r{len(self.rows)}") for row in screen]
        return "".join(f'<use href="#{name}" y="{y * HEIGHT}"/>' for y, name in enumerate(names))

    def row(self, row: Row) -> str:
        paths: dict[str, str] = defaultdict(str)
        backgrounds, texts, column = "", "", 0
        for style, cells in groupby(row, key=lambda cell: cell[1]):
            run = "".join(character for character, _ in cells)
            if style.background != BACKGROUND:
                [(_, area)] = shapes.draw("█", column, len(run))
                backgrounds += f'<path fill="{style.background}" d="{area}"/>'
            # Words with single spaces between them, or a repeated symbol.
            for found in re.finditer(r"[!-~]+(?: [!-~]+)*|(\S)\1*", run):
                word, start = found[0], column + found.start()
                if not shapes.is_shape(word[0]):
                    texts += self.text(word, start, style)
                    continue
                colour = self.named(f"color:{style.colour};fill:{style.colour}")
                for kind, path in shapes.draw(word[0], start, len(word)):
                    paths[f"{colour} {kind}"] += path
            column += len(run)
        return backgrounds + "".join(f'<path class="{k}" d="{d}"/>' for k, d in paths.items()) + texts

    def text(self, word: str, column: int, style: Style) -> str:
        css = f"fill:{style.colour}" + ";font-weight:700" * style.bold
        css += ";text-decoration:underline" * style.underlined
        if word.isascii():
            place = f'x="{column * WIDTH}" textLength="{len(word) * WIDTH}"'
        else:
            # A symbol may come from another font, with another width.
            css += ";text-anchor:middle"
            place = 'x="' + " ".join(str((column + at + 0.5) * WIDTH) for at in range(len(word))) + '"'
        return f'<text class="{self.named(css)}" {place} y="{BASELINE}">{escape(word, quote=False)}</text>'

    def file(self, screen: Screen, body: str, css: str = "") -> str:
        width = max(map(len, screen)) * WIDTH + 2 * MARGIN
        height = len(screen) * HEIGHT + 2 * MARGIN
        rows = "".join(f'<g id="{name}">{self.row(row)}</g>\n' for row, name in self.rows.items())
        classes = "".join(f".{name}{{{rule}}}" for rule, name in self.classes.items())
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
            f'width="{width}" height="{height}">\n'
            f"<style>text{{font:{FONT}}}{classes}{shapes.STYLES}{css}</style>\n<defs>\n{rows}</defs>\n"
            f'<rect width="{width}" height="{height}" rx="8" fill="{BACKGROUND}"/>\n'
            f'<svg x="{MARGIN}" y="{MARGIN}" width="{width - 2 * MARGIN}" height="{height - 2 * MARGIN}">\n'
            f"{body}\n</svg>\n</svg>\n"
        )


def still(screen: Screen) -> str:
    drawing = Drawing()
    return drawing.file(screen, drawing.screen(screen))


def moving(frames: list[tuple[float, Screen]], seconds: float) -> str:
    """The frames, each with the second at which it appears, stand on a strip that jumps upwards."""
    drawing = Drawing()
    strip, steps = "", ""
    for index, (second, screen) in enumerate(frames):
        offset = index * (len(screen) + 1) * HEIGHT
        strip += f'<g transform="translate(0 {offset})">{drawing.screen(screen)}</g>\n'
        steps += f"{100 * second / seconds:.2f}%{{transform:translateY(-{offset}px)}}"
    css = f"#strip{{animation:play {seconds:.1f}s step-end infinite}}@keyframes play{{{steps}}}"
    return drawing.file(frames[0][1], f'<g id="strip">\n{strip}</g>', css)
