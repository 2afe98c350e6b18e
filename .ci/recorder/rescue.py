"""The rescue of the tutorial, in the terminal UI and in a shell.

Invariant: the commands and their output are real. Only long waits are shortened.
"""

import tempfile
from collections.abc import Iterator
from pathlib import Path

from cells import Screen
from lab import Lab
from svg import moving
from terminal import Camera, opened, running

PROMPT = r"(?m)^\$\s*\n\s*\n"
# Seconds for which one screen stays at most.
STILL_MAX = 3.5


def shortened(frames: list[tuple[float, Screen]]) -> list[tuple[float, Screen]]:
    result, before, clock = [], 0.0, 0.0
    for at, screen in frames:
        clock += min(at - before, STILL_MAX)
        before = at
        result.append((clock, screen))
    return result


def chapter(camera: Camera, caption: str, *steps: tuple[str, str]) -> None:
    """Each step is a line to type, and what the screen shows after it."""
    camera.press("C-l")
    camera.say(caption)
    for line, shown in steps:
        camera.enter(line)
        camera.until(shown)
        camera.hold(1.5)
    camera.until(PROMPT)
    camera.hold(STILL_MAX)


def start_shop(lab: Lab) -> None:
    # `wipe` and `recover` print paths, so the state is not in the lab's home.
    state = lab.cleanup.enter_context(tempfile.TemporaryDirectory(prefix="", dir="/dev/shm"))
    lab.environment |= {"ETCD_TUI_HOME": state, "ETCD_TUI_CLUSTER": "tutorial"}
    lab.cleanup.callback(lab.environment.pop, "ETCD_TUI_HOME")
    lab.cleanup.callback(lab.cli, "down --all --now --purge")
    lab.up(name="tutorial")
    for fruit in ("apples 12", "pears 7", "plums 30"):
        lab.cli(f"put /shop/{fruit}")


def repair(lab: Lab) -> Iterator[tuple[str, str]]:
    start_shop(lab)
    lab.cli("kill n2,n3")
    lab.cli("wipe n2,n3")
    with opened(lab, "attach", columns=100, rows=30) as ui:
        ui.until("next: recover .press")
        camera = Camera(ui)
        camera.say("Two of three members have lost their data. The screen names the next step.")
        camera.hold(4)
        camera.say("The plan shows its steps first.", key="n")
        camera.until("run all")
        camera.hold(3)
        camera.say("It says what can be lost, and asks before it stops anything.", key="y")
        camera.until("type tutorial")
        camera.hold(4)
        camera.enter("tutorial")
        camera.say("The survivor starts a new cluster, and the others join it.")
        camera.until("· done")
        camera.say("Three members again, with all keys.")
        camera.hold(2)
    frames = shortened(camera.frames)
    yield "repair", moving(frames, frames[-1][0] + STILL_MAX)


def rescue(lab: Lab) -> Iterator[tuple[str, str]]:
    start_shop(lab)
    lab.cli("backup tutorial --to backups")
    path = f"PATH={Path(lab.program).parent}:{lab.environment['PATH']}"
    with running(lab, [path, "PS1=$ ", "bash", "--norc"], PROMPT, 130, 24) as shell:
        camera = Camera(shell)
        chapter(
            camera, "A prefix is deleted by mistake, and comes back from the backup.",
            ("etcd-tui del /shop/ --prefix", r"(?m)^3"),
            ("etcd-tui put-back /shop/ --snapshot backups --at 4", "done for 3"),
        )
        lab.cli("kill n2,n3")
        lab.cli("wipe n2,n3")
        chapter(
            camera, "Two of three members have lost their data. `check` names the next command.",
            ("etcd-tui check", "Next: +etcd-tui recover"),
        )
        chapter(
            camera, "`recover` says what can be lost, and asks before it stops anything.",
            ("etcd-tui recover --cluster tutorial --write", "Type "),
            ("tutorial", "writes work"),
        )
        chapter(
            camera, "Three members again, with all keys.",
            ("etcd-tui check", "3 of 3 voters serve"),
            ("etcd-tui get /shop/ --prefix", "plums"),
        )
    frames = shortened(camera.frames)
    yield "rescue", moving(frames, frames[-1][0] + STILL_MAX)
