"""Records the pictures of the documentation from real clusters. Needs tmux.

Times, ids and leaders differ in every run, so record only the pictures whose screens have changed.
"""

import argparse
import signal
import socket
import sys
from pathlib import Path

import lab
from scenes import SCENES


def record(program: Path, names: list[str]) -> None:
    for scene, pictures in SCENES:
        if not set(pictures) & set(names):
            continue
        with lab.temporary(program) as place:
            for name, picture in scene(place):
                for private in (f"{place.home.parent}/", str(lab.ROOT), f" {socket.gethostname()} "):
                    if private in picture:
                        raise lab.RecordingError(f"{name} shows {private}")
                if name in names:
                    size = (lab.ROOT / f"docs/pictures/{name}.svg").write_bytes(picture.encode())
                    print(f"docs/pictures/{name}.svg ({size // 1000} kB)", flush=True)


def main() -> None:
    known = [name for _, pictures in SCENES for name in pictures]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="a release build of etcd-tui")
    parser.add_argument("names", nargs="*", help=f"all by default: {', '.join(known)}")
    options = parser.parse_args()
    if unknown := set(options.names) - set(known):
        parser.error(f"there is no picture {min(unknown)}: choose {', '.join(known)}")
    # An exit runs the clean-up; the default action of these signals does not.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        record(options.program.resolve(), options.names or known)
    except lab.RecordingError as error:
        sys.exit(f"recorder: {error}")


main()
