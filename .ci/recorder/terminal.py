"""The terminal UI in a tmux server of its own.

Invariant: a screen is returned only when it shows what was awaited and is drawn completely.
"""

import re
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import cells
from cells import Screen, Style
from lab import PATIENCE, Lab, RecordingError

POLL = 0.1


class Terminal:
    def __init__(self, lab: Lab, socket: str) -> None:
        self.lab, self.socket = lab, socket

    def tmux(self, *arguments: str) -> str:
        return self.lab.run("tmux", "-u", "-f", "/dev/null", "-S", self.socket, *arguments)

    def press(self, *keys: str) -> None:
        """Keys have tmux's names, such as `Enter`."""
        self.tmux("send-keys", *keys)

    def enter(self, line: str) -> None:
        self.tmux("send-keys", "-l", line)
        self.press("Enter")

    def look(self) -> Screen:
        """tmux may be in the middle of a frame, so two captures must agree."""
        capture = ("capture-pane", "-p", "-e", "-N")
        earlier = self.tmux(*capture)
        while (later := self.tmux(*capture)) != earlier:
            earlier = later
        return cells.parse(later)

    def wait(self, what: str, holds: Callable[[Screen], bool]) -> Screen:
        deadline = time.monotonic() + PATIENCE
        while not holds(screen := self.look()):
            if time.monotonic() > deadline or "Pane is dead" in cells.text(screen):
                shown = self.tmux("capture-pane", "-p", "-S", "-5")
                raise RecordingError(f"the screen does not show {what}:\n{shown}")
            time.sleep(POLL)
        return screen

    def until(self, *patterns: str) -> Screen:
        """Waits until all regular expressions match the screen."""
        return self.wait(
            f"all of {patterns}",
            lambda screen: all(re.search(pattern, cells.text(screen)) for pattern in patterns),
        )

    def confirm(self, question: str) -> None:
        """The UI ignores an answer that comes before the question could be read."""
        self.until(question)
        for _ in range(PATIENCE):
            time.sleep(1)
            if not re.search(question, cells.text(self.look())):
                return
            self.press("y")
        raise RecordingError(f"`y` does not answer {question}:\n{cells.text(self.look())}")

    def select(self, text: str) -> None:
        """Moves the cursor down to the row with this text in the leftmost pane."""
        row = rf"(?m)^│[^│\n]*{re.escape(text)}"
        while True:
            screen = self.until(row)
            at = cursor(screen)
            if at is not None and re.match(row, cells.text(screen[at:at + 1])):
                return
            self.leave_row(at)

    def leave_row(self, row: int | None) -> None:
        self.press("Down")
        self.wait("the cursor in the next row", lambda screen: cursor(screen) != row)


def cursor(screen: Screen) -> int | None:
    """The first row below the header and the tabs that has a background."""
    rows = range(2, len(screen))
    return next((y for y in rows if any(it.background != cells.BACKGROUND for _, it in screen[y])), None)


class Camera(Terminal):
    """A terminal that keeps each screen that it sees, with its real time and a caption below it."""

    def __init__(self, terminal: Terminal) -> None:
        super().__init__(terminal.lab, terminal.socket)
        self.frames: list[tuple[float, Screen]] = []
        self.began = time.monotonic()
        self.key, self.caption = "", ""
        # The caption gives the picture its width, because a shell does not fill its rows.
        self.columns = int(self.tmux("display-message", "-p", "#{pane_width}"))

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def say(self, caption: str, key: str = "") -> None:
        """Changes the caption, and presses the key that it shows."""
        self.key, self.caption = key, caption
        if key:
            self.press(key)

    def hold(self, seconds: float) -> None:
        """Gives the viewer time to read."""
        end = self.seconds() + seconds
        while self.seconds() < end:
            self.look()
            time.sleep(POLL)

    def look(self) -> Screen:
        screen = super().look()
        bar, key = Style("#ffffff", "#30363d", bold=True), Style(cells.BACKGROUND, "#f2cc60", bold=True)
        row = [(character, key) for character in (f" {self.key} " if self.key else "")]
        row += [(character, bar) for character in f" {self.caption}".ljust(self.columns - len(row))]
        frame = (*screen, (), tuple(row))
        if not self.frames or frame != self.frames[-1][1]:
            self.frames.append((self.seconds() if self.frames else 0, frame))
        return screen


@contextmanager
def running(lab: Lab, command: list[str], ready: str, columns: int, rows: int) -> Iterator[Terminal]:
    """Runs a command, and waits until the screen matches `ready`."""
    terminal = Terminal(lab, f"{tempfile.mkdtemp(dir=lab.home)}/tmux")
    terminal.tmux(
        "set", "-g", "remain-on-exit", "on", ";", "set", "-g", "status", "off", ";",
        "new-session", "-d", "-x", str(columns), "-y", str(rows), "env", *command,
    )
    try:
        terminal.until(ready)
        yield terminal
    finally:
        terminal.tmux("kill-server")


def opened(lab: Lab, arguments: str, columns: int = 90, rows: int = 24) -> AbstractContextManager[Terminal]:
    """Runs the program with these arguments, and waits for its first frame."""
    return running(lab, [lab.program, *arguments.split()], r"\? help", columns, rows)
