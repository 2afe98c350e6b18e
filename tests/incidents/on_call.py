"""The operator, who runs `check` and does what it says.

Invariant: it does not know the faults. It knows its hosts, its CA, its backup and what its data looks like.
"""

import json
import os
import pty
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

from answers import Answers
from world import shell

STEPS_MAX = 14
# How often in a row it accepts the advice to look again.
WAITS_MAX = 4


class Operator:
    def __init__(self, program, world, random, count):
        self.program, self.world, self.random, self.count = program, world, random, count
        self.has_context, self.entries = False, []
        self.transcript, self.password = "", "secret"
        self.answers, self.original, self.record_as = Answers(world), [], None
        # Of the last command: the memory of its largest process, and its longest time without output.
        self.peak_kib = self.silence = 0
        here = Path.cwd()
        self.variables = {
            "PATH": f"{here}/bin:/usr/bin:/bin",
            "ETCD_TUI_HOME": f"{here}/laptop",
            "XDG_CONFIG_HOME": f"{here}/laptop/config",
            "PASSWORD": "secret",
            "ETCD_TUI_RECORD_DIR": str(here),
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

    def run(self, words, killed_after=None, hangs_up=False):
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
                if hangs_up:
                    os.killpg(child.pid, signal.SIGHUP)
                else:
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

    def look(self, *words):
        with self.answers.around():
            return subprocess.run([self.program, *words, *self.naming()], env=self.variables, input="", capture_output=True, text=True, check=False)

    def check(self):
        began, done = time.monotonic(), self.look("check", "--json")
        result = json.loads(done.stdout)
        findings = [finding["text"] for finding in result["clusters"][0]["findings"] if finding["status"] != "ok"]
        print(f"check, {time.monotonic() - began:.0f} s: {result['status']}: {findings}\n    next: {result['next']}")
        self.answers.judge_check(done.returncode, result)
        if self.record_as and Path("inventory.json").exists():
            shutil.copy("inventory.json", f"{self.record_as}.json")
        self.record_as = None
        return result

    def ps(self, step):
        text = self.look("ps").stdout
        print("ps:", *re.findall(r"(?m)^(?:cluster|Next).*", text))
        self.answers.judge_ps(text, step)

    def right_side(self, step):
        """The one with most of the keys that the cluster had before the incident."""

        def old_keys(side):
            host = next(host for host in self.world.hosts if host.name == side["members"][0])
            found = self.world.etcdctl(host, "get", "m", "x", "--keys-only", "--consistency=s")
            return found.get("count", 0) if found else int(b"right-value" in b"".join(map(Path.read_bytes, host.data.glob("member/snap/db"))))

        return max(step["sides"], key=old_keys)

    def keep_right_side(self, step):
        first = self.right_side(step)["members"][0]
        for command in re.findall("`(.*?)`", re.search(rf"To keep that of {first}\b[^.]*", step["manual"])[0]):
            code, _ = self.run([*command.split(), *self.naming(), "--write"])
            self.answers.judge_repair(command.split(), code, self.original)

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
            if not hosts:
                wrong = [name for side in step["sides"] if side != self.right_side(step) for name in side["members"]]
                hosts = [host for host in self.world.hosts if host.name in wrong]
            for host in hosts:
                host.run("systemctl stop etcd.service; cd /var/lib/lab; mv member wrong.$$")
        elif step["cause"] == "data-differs":
            self.keep_right_side(step)
        elif step["cause"] in ("network", "slow-link", "slow-disk", "unknown"):
            for host in self.world.hosts:
                if re.search(rf"\b{host.name}\b", step["why"]):
                    host.run("nft flush ruleset; kill -KILL $(cat /var/tmp/stall.pid); rm /var/tmp/stall.pid")
        elif step["cause"] == "other-data":
            for host in self.world.hosts:
                host.start()
        elif "--same-cluster" in step["manual"] and any(host.alias not in self.entries for host in (hosts if step["cause"] == "host-down" else self.world.hosts)):
            return self.name_hosts(self.world.hosts, "--same-cluster")
        elif step["cause"] == "no-route":
            self.has_context, self.entries = False, [self.prepare_host() for _ in range(self.count)]
            return ["restore", "backup.db", "--on", ",".join(self.entries), *self.login(), "--write"]
        words = [{"CA-KEY": "ca.key", "BACKUP": "backup.db"}.get(word, word) for word in step.get("then", [])]
        if "HOST" in words:
            name = self.random.choice([None, *step["members"]])
            words[words.index("HOST")] = self.prepare_host(name)
        return words

    def follow(self, judge):
        """Returns the causes that `check` has named."""
        causes, last, repeats = [], None, 0
        for _ in range(STEPS_MAX):
            step = self.check()["next"]
            self.ps(step)
            if not step:
                return causes
            causes.append(step["cause"])
            advice = (step["cause"], step["members"], step.get("command"), self.answers.ever, list(self.entries))
            last, repeats = advice, repeats + 1 if advice == last else 0
            may_pass = step["cause"] in ("unknown", "slow", "cpu-shortage") or step.get("manual", "").startswith("check again")
            assert repeats <= WAITS_MAX * may_pass, f"the advice for {step['cause']} brings no progress"
            if words := step.get("command") or self.by_hand(step):
                with judge.watching():
                    self.answers.judge_repair(words, self.run(words)[0], self.original)
        raise AssertionError(f"no health after {STEPS_MAX} steps: {' '.join(causes)}")
