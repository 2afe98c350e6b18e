"""The operator who has only the terminal UI, at 80 by 24 characters.

Invariant: it presses a key only if the screen names it, and decides by the screen alone. `check` is the referee, and works
on a copy of its files, so that the UI learns nothing from that.
"""

import re
import shutil
import subprocess
import time

from on_call import STEPS_MAX, Operator
from world import eventually, shell

KEYS = {"enter": "Enter", "esc": "Escape", "tab": "Tab", "right": "Right", "^S": "C-s"}
# The UI ignores an answer that comes before a person could have read the question.
READING_S = 0.5
# It examines a cluster that looks healthy once a minute.
NOTICES_WITHIN_S = 150


def flat(text):
    return " ".join(text.replace("│", " ").split())


class ScreenOperator(Operator):
    def tmux(self, *words):
        command = ["tmux", "-u", "-f", "/dev/null", "-S", "tmux", *words]
        return subprocess.run(command, env=self.variables | {"LANG": "C.UTF-8"}, capture_output=True, text=True, check=True).stdout

    def screen(self):
        """tmux may be in the middle of a frame, so two captures must agree."""
        earlier = self.tmux("capture-pane", "-p")
        while (later := self.tmux("capture-pane", "-p")) != earlier:
            earlier = later
        return later

    def until(self, pattern, seconds=90):
        try:
            return eventually(pattern, lambda: re.search(pattern, self.screen()), seconds)
        except AssertionError:
            print(self.screen())
            raise

    def press(self, offer):
        """The first group of the pattern is the key."""
        self.until(offer)
        time.sleep(READING_S)
        found = self.until(offer)
        print(f"{found.string}press {found[1]}")
        self.tmux("send-keys", KEYS.get(found[1], found[1]))

    def hint(self, text):
        self.press(rf"(\S+) {text}\b.*\n\Z")

    def choose(self, text):
        self.press(rf"│ (\S)  {text}")

    def type(self, text, *keys):
        print(f"type {text}")
        self.tmux("send-keys", "-l", text)
        for key in keys:
            self.tmux("send-keys", key)

    def go_to_field(self, label):
        while (present := self.until(r"┘\n┌ (\w.*?) ─")[1]) != label:
            self.hint("field")
            self.until(rf"┘\n┌ (?!{present} ─)")

    def save_and_open(self):
        self.hint("save")
        self.until("It works|It does not work|addresses work|It is saved")
        self.hint("open")
        self.until(r"(?s)prod REMOTE READ-ONLY.*┌ (Quorum|Members)")

    def name_hosts(self, hosts):
        self.tmux("new", "-d", "-x", "80", "-y", "24", self.program)
        self.entries = [host.alias for host in hosts]
        self.press(r"(\S)  connect to an etcd")
        self.until("Letters, digits")
        self.type("prod")
        self.go_to_field("Reach by")
        self.press(r"Press (\S+) or left")
        self.until(r"\(•\) ssh")
        fields = {"Hosts": ",".join(self.entries), "May read key": "yes"}
        if "--user" in self.login():
            fields |= {"User": "root", "Password from": "env:PASSWORD"}
        for label, text in fields.items():
            self.go_to_field(label)
            self.type(text)
        self.save_and_open()
        self.hint("checks")
        self.until("OK prod", NOTICES_WITHIN_S)
        self.hint("back")

    def check(self):
        shutil.rmtree("referee", ignore_errors=True)
        shell("cp -a laptop referee || true")
        own = self.variables
        self.variables = {name: value.replace("/laptop", "/referee") for name, value in own.items()}
        try:
            return super().check()
        finally:
            self.variables = own

    def agreed_screen(self):
        """The page Checks, once it says what `check` says."""

        def agrees():
            result = self.check()
            step = result["next"] or {}
            advice = step.get("manual", "").split(". Give each")[0] or " ".join(step.get("command", [])).split(" --context")[0]
            for _ in range(20):
                text = flat(self.screen())
                is_same = f"{result['status'].upper()} prod:" in text and (f"next: {advice}" in text if step else "next:" not in text)
                if is_same and "checking again" not in text:
                    return text
                time.sleep(1)
            return print(self.screen())

        return eventually("a screen that agrees with check", agrees, NOTICES_WITHIN_S)

    def named(self, text):
        return [host for host in self.world.hosts if re.search(rf"\b{host.name}\b", text)]

    def take_manual_step(self, cause, step):
        """Works on the hosts, and chooses from the menu. Returns whether that opens a plan."""
        has_moved = any(host.alias not in self.entries and int(host.address.split(".")[3]) > 50 for host in self.world.hosts)
        if "--same-cluster" in step and has_moved:
            self.choose("change the hosts")
            self.until("Hosts of the members")
            self.type("".join(f",{host.alias}" for host in self.world.hosts if host.alias not in self.entries))
            self.entries = [host.alias for host in self.world.hosts]
            self.save_and_open()
            return False
        if "To keep that of" in step:
            (side,) = [side for side in cause.split("; ") if "marker" in side]
            self.choose(f"keep the data of {self.named(side)[0].name}")
            return True
        if "restore a backup on new hosts" in self.screen() and not self.world.hosts:
            self.choose("restore a backup on new hosts")
            return True
        if "go on with" in self.screen():
            self.choose("go on with")
            return True
        if wrong := re.search(r"includes all keys of (.*?)\.|loss of data, stop (.*?) and move", step):
            self.by_hand({"cause": "second-cluster", "members": [host.name for host in self.named(wrong[0])]})
        elif "compare the keys with `etcdctl" in step:
            sides = [{"members": [host.name for host in self.named(side)]} for side in cause.split("; ")]
            self.by_hand({"cause": "second-cluster", "members": [], "sides": sides})
        elif "free some space" in step:
            self.by_hand({"cause": "disk-full", "members": [host.name for host in self.named(cause)]})
        else:
            self.by_hand({"cause": "unknown", "members": [], "why": cause})
        self.choose("check again")
        return False

    def run_plans(self):
        """Answers all that is asked, until the last plan has ended."""
        while True:
            asked = r"type (prod) and press enter|(?m:^ (new hosts|backup|key of the CA):)|( run all)|· done|Plan\n┌.*\n│ ✗"
            found = self.until(asked, 400)
            if found[1]:
                print(found.string)
                self.transcript += flat(found.string)
                self.type("prod", "Enter")
                eventually("the end of the prompt", lambda found=found: re.findall(r"┌ .*\?", self.screen()) != re.findall(r"┌ .*\?", found.string))
            elif found[2]:
                hosts = range(1 if self.world.hosts else self.count)
                self.type({"backup": "backup.db", "key of the CA": "ca.key"}.get(found[2]) or ",".join(self.prepare_host() for _ in hosts), "Enter")
                eventually("the end of the prompt", lambda found=found: f"\n{found[0]}" not in self.screen())
            elif found[3] and "to try again" not in found.string:
                self.hint("run all")
                self.until("· running|· done|type prod|to try again")
            else:
                print(found.string)
                assert "· done" in found.string, "the advised plan has failed"
                if "A further plan follows" not in found.string:
                    return self.hint("back")

    def follow(self, judge):
        steps = []
        for _ in range(STEPS_MAX):
            if "┌ Checks" not in self.until(r"┌ Checks| checks.*\n\Z").string:
                self.hint("checks")
            advice = re.search(r"cause: (.*?) next: (.*?) (later:|note:|[✓▲✗?] quorum|└)", self.agreed_screen())
            if not advice:
                return steps
            steps.append(" ".join(advice[2].split()[:2]) + ";")
            if "next step" not in self.screen():
                self.hint("check again")
                continue
            self.hint("next step")
            if "Next step" not in self.until(r"┌ Next step|\A.*\n.* Plan").string or self.take_manual_step(advice[1], advice[2]):
                with judge.watching():
                    self.run_plans()
        raise AssertionError(f"no health after {STEPS_MAX} steps: {' '.join(steps)}")
