#!/usr/bin/env python3
"""Records in `logs` how each etcd of the tests fails, in each format and level, and through the real journal.

It needs root, systemd's programs and `.ci/install`, and runs in namespaces of its own. There it is pid 1, from
which etcd 3.4 concludes that it runs under systemd.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE.parents[2] / "tests/incidents"))

from world import PROGRAMS, eventually, shell

DATA, OUTPUT = Path("/run/data"), Path("/run/output")
KEPT_FIELDS = ["MESSAGE", "PRIORITY", "PACKAGE", "__REALTIME_TIMESTAMP"]


def succeeds(command):
    return subprocess.run(command.split(), capture_output=True, check=False).returncode == 0


def run(command, is_journaled, serves=False):
    """Returns the end of what it has logged, without the frames of stack traces and the text of the usage."""
    with open(OUTPUT, "w") as output:
        child = subprocess.Popen(["systemd-cat", *command] if is_journaled else command, stdout=output, stderr=output, env={})
    if serves:
        eventually("a write", lambda: succeeds(f"{PROGRAMS['3.7']}/etcdctl --command-timeout=1s put key value"))
        child.terminate()
    child.wait(60)
    if is_journaled:
        listing = shell(f"journalctl --sync; journalctl -o json --all _PID={child.pid}")
        entries = [{name: entry[name] for name in KEPT_FIELDS if name in entry} for entry in map(json.loads, listing.splitlines())]
        lines = [(str(entry["MESSAGE"]), json.dumps(entry)) for entry in entries]
    else:
        lines = [(line, line) for line in OUTPUT.read_text().splitlines()]
    kept = [line for text, line in lines if not re.match(r"\s|$|go\.|runtime\.|main\.|github\.|panic\(", text)]
    # The paths in the stack traces are those of the machine that has built etcd.
    return [re.sub(r"(?<=\\t)/[\w/.@+-]*/", "", line) for line in kept[-4 if serves else -6 :]]


def overwrite(pattern, offset, length):
    with open(next(DATA.glob(pattern)), "r+b") as file:
        file.seek(offset)
        file.write(b"\x55" * length)


def record(version, name, flags):
    command = ["/run/etcd", f"--data-dir={DATA}", "--heartbeat-interval=10", "--election-timeout=100", *flags]
    is_journaled = "journal" in name
    shutil.rmtree(DATA, ignore_errors=True)
    logs = {"stopped": run(command, is_journaled, serves=True)}
    overwrite("member/wal/*.wal", 200, 20)
    logs["damaged-log"] = run(command, is_journaled)
    overwrite("member/snap/db", 0, 8192)
    logs["damaged-database"] = run(command, is_journaled)
    shutil.rmtree(DATA)
    logs["unknown-flag"] = run([*command, "--no-such-flag"], is_journaled)
    tls = ["--listen-client-urls=https://localhost:2379", "--advertise-client-urls=https://localhost:2379"]
    logs["missing-certificate"] = run([*command, *tls, "--cert-file=/none", "--key-file=/none"], is_journaled)
    # The time that an operator needs for a repair is part of the record.
    time.sleep(1)
    logs["repaired"] = run(command, is_journaled, serves=True)
    text = "".join(f"== {case}\n" + "".join(f"{line}\n" for line in lines) for case, lines in logs.items())
    (HERE / f"logs/{version}-{name}.txt").write_text(text)


def main():
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", sys.executable, __file__])
    shell("""
        mount -t tmpfs run /run; mount -t tmpfs log /var/log; ip link set lo up
        printf '%032d\\n' 1 >/run/machine-id; mount --bind /run/machine-id /etc/machine-id""")
    (HERE / "logs").mkdir(exist_ok=True)
    for is_journaled in [False, True]:
        if is_journaled:
            subprocess.Popen(["/lib/systemd/systemd-journald"])
            eventually("the journal", lambda: succeeds("journalctl --sync"))
        for version, directory in PROGRAMS.items():
            shell(f"ln -sf {directory}/etcd /run/etcd")
            zap = ["--logger=zap"]
            formats = {"default": [], "warn": [*zap, "--log-level=warn"]}
            if is_journaled:
                formats = {"journal": [], "native-journal": [*zap, "--log-outputs=systemd/journal"]}
            elif version in ["3.6", "3.7"]:
                formats["console"] = ["--log-format=console"]
            for name, flags in formats.items():
                record(version, name, flags)


main()
