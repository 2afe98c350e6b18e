"""The operator, who runs `check` and does what it says.

Invariant: it does not know the faults. It knows its hosts, its CA and its backup.
"""

import json
import os
import pty
import re
import signal
import subprocess
import time
from pathlib import Path

from world import shell

STEPS_MAX = 14


class Operator:
    def __init__(self, program, world, random, count):
        self.program, self.world, self.random, self.count = program, world, random, count
        self.has_context, self.entries = False, []
        self.transcript, self.password = "", "secret"
        # Of the last command: the memory of its largest process, and its longest time without output.
        self.peak_kib = self.silence = 0
        here = Path.cwd()
        self.variables = {
            "PATH": f"{here}/bin:/usr/bin:/bin",
            "ETCD_TUI_HOME": f"{here}/laptop",
            "XDG_CONFIG_HOME": f"{here}/laptop/config",
            "PASSWORD": "secret",
        }

    def login(self):
        if self.world.has_users and not self.world.has_tls:
            self.variables["ETCDCTL_PASSWORD"] = self.password
            return ["--user", "root"]
        return ["--read-key"]

    def naming(self):
        return ["--context", "prod"] if self.has_context else ["--ssh", ",".join(self.entries), *self.login()]

    def name_hosts(self, hosts, *flags):
        self.entries = [host.alias for host in hosts]
        if self.has_context:
            route = ["--ssh", ",".join(self.entries), *self.login(), "--password-from=env:PASSWORD"]
            self.run(["context", "add", "prod", *route, *flags])

    def run(self, words, killed_after=None):
        """Runs a command on a terminal, and confirms its prompts. Returns its exit code and its output."""
        print(f"$ etcd-tui {' '.join(words)}")
        began, (terminal, device) = time.monotonic(), pty.openpty()
        streams = dict.fromkeys(["stdin", "stdout", "stderr"], device)
        child = subprocess.Popen(["setsid", "--ctty", self.program, *words], env=self.variables, **streams)
        os.close(device)
        said, pending, answered = "", b"", 0
        self.silence = 0
        while True:
            waits_since = time.monotonic()
            try:
                *lines, pending = (pending + os.read(terminal, 65536)).split(b"\r\n")
            except OSError:
                break
            self.silence = max(self.silence, time.monotonic() - waits_since)
            for line in lines:
                # A line of progress is overwritten by the next one.
                text = re.sub(r"\x1b\[[0-9;]*\w", "", line.decode(errors="replace")).split("\r")[-1]
                print(f"{time.monotonic() - began:4.0f} s  {text}")
                said += text + "\n"
            for name in re.findall(rb"Type (\S+) to", said.encode() + pending)[answered:]:
                os.write(terminal, name + b"\n")
                answered += 1
            if killed_after and said.count("✓") >= killed_after:
                os.kill(child.pid, signal.SIGKILL)
        os.close(terminal)
        _, status, usage = os.wait4(child.pid, 0)
        child.returncode, self.peak_kib = os.waitstatus_to_exitcode(status), usage.ru_maxrss
        print(f"exit code {child.returncode}")
        self.transcript += said
        return child.returncode, said

    def check(self):
        began, command = time.monotonic(), [self.program, "check", "--json", "--skip=metrics", *self.naming()]
        done = subprocess.run(command, env=self.variables, input="", capture_output=True, text=True, check=False)
        result = json.loads(done.stdout)
        findings = [finding["text"] for finding in result["clusters"][0]["findings"] if finding["status"] != "ok"]
        print(f"check, {time.monotonic() - began:.0f} s: {result['status']}: {result['next'] or findings}")
        return result

    def prepare_host(self, name=None):
        host = self.world.new_host(name)
        if self.random.random() < 0.5:
            host.install_like_debian()
        host.configure()
        return host.alias

    def by_hand(self, step):
        """Does a manual step, and returns the command that follows it."""
        hosts = [host for host in self.world.hosts if host.name in step["members"]]
        if step["cause"] == "disk-full":
            for host in hosts:
                shell(f"mount -o remount,size={self.world.disk} {host.data}")
        elif step["cause"] in ("second-cluster", "other-cluster"):
            for host in hosts:
                host.run("systemctl stop etcd.service; cd /var/lib/lab; mv member wrong.$$")
        elif step["cause"] == "other-data":
            for host in self.world.hosts:
                host.start()
        elif step["cause"] == "no-route":
            left = self.world.hosts
            if any(host.alias not in self.entries for host in left):
                return self.name_hosts(left, "--same-cluster")
            self.has_context, self.entries = False, [self.prepare_host() for _ in range(self.count)]
            return ["restore", "backup.db", "--on", ",".join(self.entries), *self.login(), "--write"]
        words = [{"CA-KEY": "ca.key", "BACKUP": "backup.db"}.get(word, word) for word in step.get("then", [])]
        if "HOST" in words:
            name = self.random.choice([None, *step["members"]])
            words[words.index("HOST")] = self.prepare_host(name)
        return words

    def follow(self, judge):
        """Returns the causes that `check` has named."""
        causes = []
        for _ in range(STEPS_MAX):
            result = self.check()
            step = result["next"]
            if not step and result["status"] == "ok":
                return causes
            causes.append(step["cause"] if step else "none")
            if step and (words := step.get("command") or self.by_hand(step)):
                with judge.watching():
                    self.run(words)
        raise AssertionError(f"no health after {STEPS_MAX} steps: {' '.join(causes)}")
