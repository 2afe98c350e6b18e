"""A temporary home in which the program runs.

Invariant: nothing of the user's environment is read, and no cluster, process or file outlives the lab.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Seconds for each step, enough for a busy machine.
PATIENCE = 120
SETTINGS = 'theme = "dark"\n'


class RecordingError(Exception):
    """A picture cannot be made. The message says what was expected, and what was there."""


class Lab:
    def __init__(self, program: Path, home: Path, cleanup: ExitStack) -> None:
        self.program, self.home, self.cleanup = str(program), home, cleanup
        self.environment = {
            "PATH": os.environ["PATH"], "HOME": str(home), "ETCD_TUI_HOME": str(home / "state"),
            "LANG": "C.UTF-8", "TZ": "UTC", "COLORTERM": "truecolor", "SHELL": "/bin/sh",
        }

    def run(self, *command: str) -> str:
        try:
            return subprocess.run(
                command, env=self.environment, cwd=self.home, stdin=subprocess.DEVNULL,
                capture_output=True, encoding="utf-8", timeout=PATIENCE, check=True,
            ).stdout
        except subprocess.CalledProcessError as error:
            raise RecordingError(f"{error}\n{error.stdout}{error.stderr}") from error
        except (subprocess.TimeoutExpired, FileNotFoundError) as error:
            raise RecordingError(str(error)) from error

    def cli(self, arguments: str) -> str:
        """Runs a command of the program. No argument has a space."""
        return self.run(self.program, *arguments.split())

    def spawn(self, *command: str, **variables: str) -> None:
        process = subprocess.Popen(
            command, env=self.environment | variables, cwd=self.home,
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)

    def up(self, options: str = "", name: str = "default") -> list[str]:
        """Starts a cluster, and returns its client URLs."""
        self.cli(f"up {name} --detach {options}")
        variables = self.cli(f"env {name}")
        return variables.partition("ETCDCTL_ENDPOINTS=")[2].split()[0].strip("'\";").split(",")

    def leader(self) -> tuple[str, str]:
        """The name and the client URL of the leader of the default cluster."""
        self.cli("wait leader")
        table = self.cli("ps")
        if found := re.search(r"^(\S+) +running +\d+ +leader .* (http\S+)", table, re.MULTILINE):
            return found[1], found[2]
        raise RecordingError(f"no node leads:\n{table}")


@contextmanager
def temporary(program: Path) -> Iterator[Lab]:
    with ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="etcd-tui-pictures-")))
        settings = home / ".config/etcd-tui/config.toml"
        settings.parent.mkdir(parents=True)
        settings.write_text(SETTINGS)
        # The offers to a new user would take rows from the Cluster screen.
        (home / "state").mkdir(mode=0o700)
        (home / "state/tried").mkdir()
        tour = ("kill-leader", "start", "replace", "lose-quorum", "regain-quorum")
        for offer in ("sample-keys", "load", *tour):
            (home / "state/tried" / offer).touch()
        lab = Lab(program, home, cleanup)
        cleanup.callback(lab.cli, "down --all --now --purge")
        yield lab
