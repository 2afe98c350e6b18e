"""The blind test of slow clusters: does `check` name the cause of the harm that an innocent client measures?

Invariant: the program gets only a context. A verdict follows from its JSON, the client's times and the scenario.
"""

import collections
import json
import os
import random
import re
import shutil
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path

from slow_clients import TIMEOUT_S, Application, is_calm, is_harmed
from slow_faults import FAULTS, HARMLESS, Harmless, Idle
from slow_lab import Lab
from world import PROGRAMS, ROOT

PREFIX = "slow:"
LIMIT_S = 300
BASELINE_S, WINDOW_S = 3, 8
SCENARIOS = FAULTS | HARMLESS
ROLES = ["leader", "follower"]
UNEXPLAINED = ["slow", "unknown"]
# The first three are for runs with harm. "mild" has too little harm to demand a cause, and no untrue one.
VERDICTS = ["right", "silent", "wrong", "quiet", "false warning", "mild", "wrong while mild", "disturbed", "broken"]
BAD_MOVE = "moving the leader has not helped"


class Choices:
    def __init__(self, description):
        seed, *words = description.removeprefix(PREFIX).split(",")
        self.given = dict(word.split("=") for word in words if "=" in word)
        if unknown := [word for word in words if "=" not in word and word not in [*PROGRAMS, *SCENARIOS, *ROLES]]:
            sys.exit(f"{unknown[0]} is no version, no role and none of: {' '.join(SCENARIOS)}")
        self.seed, self.random = int(seed), random.Random(f"slow {int(seed)}")

        def choose(options, known):
            chosen = self.random.choice(list(options))
            return next((word for word in words if word in known), chosen)

        self.version, self.role = choose(PROGRAMS, PROGRAMS), choose(ROLES, ROLES)
        self.name = choose(FAULTS if self.seed % 3 else HARMLESS, SCENARIOS)
        self.count = int(self.given.get("members", self.random.choice([3, 3, 3, 3, 5])))
        self.has_tls = int(self.given.get("tls", self.random.choice([0, 0, 1])))
        self.strength = float(self.given.get("strength", round(self.random.random(), 2)))
        self.route = self.given.get("route", "ssh")
        if self.route not in ["ssh", "endpoints"]:
            sys.exit("the route is ssh or endpoints")

    def __str__(self):
        shape = f"members={self.count},tls={self.has_tls},route={self.route}"
        return f"{PREFIX}{self.seed},{self.version},{shape},{self.name},{self.role},strength={self.strength}"


class Run:
    def __init__(self, program, description):
        self.program, self.description, self.choices = program, description, Choices(description)
        print(self.choices)
        self.lab = Lab(self.choices.version, self.choices.has_tls, self.choices.count)
        self.scenario = SCENARIOS[self.choices.name](self.lab, self.choices)

    def tui(self, *words):
        here, began = Path.cwd(), time.monotonic()
        variables = {"PATH": f"{here}/bin:/usr/bin:/bin", "ETCD_TUI_RECORD_DIR": str(here)}
        variables |= {"ETCD_TUI_HOME": f"{here}/laptop", "XDG_CONFIG_HOME": f"{here}/laptop/config"}
        command = ["nsenter", "--net=/run/netns/laptop", self.program, *words]
        done = subprocess.run(command, env=variables, input="", capture_output=True, text=True, check=False)
        print(f"$ etcd-tui {' '.join(words)}\n{done.stderr}{done.stdout}exit code {done.returncode} after {time.monotonic() - began:.1f} s")
        return done

    def add_context(self):
        if self.choices.route == "ssh":
            route = ["--ssh", ",".join(host.alias for host in self.lab.hosts), "--read-key"]
        else:
            route = ["--endpoints", ",".join(host.url(2379) for host in self.lab.hosts)]
            route += ["--cacert=ca.crt", "--cert=judge.crt", "--key=judge.key"] * self.choices.has_tls
        assert self.tui("context", "add", "prod", *route).returncode == 0, "the context was not saved"

    def check(self):
        result = json.loads(self.tui("check", "prod", "--json").stdout)
        if Path("inventory.json").exists():
            shutil.copy("inventory.json", ROOT / f"target/incidents/{self.description}.json")
            if "RECORD" in os.environ:
                shutil.copy("inventory.json", ROOT / f"tui/operations/inventories/{self.choices.name}.json")
        return result

    def revision(self):
        return self.lab.world.must(self.lab.hosts[0], "get", "marker")["header"]["revision"]

    def has_baseline(self):
        """It gives a busy machine three tries."""
        for _ in range(3):
            times = self.application.measure("baseline", time.monotonic(), BASELINE_S)
            if is_calm(times):
                return True
        return False

    def judge_cause(self, step, elections):
        if not step or step["cause"] in UNEXPLAINED:
            return "silent"
        verdict = self.scenario.judge(step)
        # Elections that a fault has caused are a true symptom.
        return "silent" if verdict == "wrong" and step["cause"] == "elections" and elections > 1 else verdict

    def judge(self, result, times, was_calm, elections):
        step, is_ok = result["next"], result["status"] == "ok"
        if is_calm(times) and was_calm and not elections and not self.scenario.is_unstable:
            return "quiet" if is_ok else "false warning"
        cause = "silent" if is_ok else self.judge_cause(step, elections)
        if isinstance(self.scenario, Harmless):
            # What the client has felt comes from the machine, whose processors are short.
            if is_harmed(times) or elections or (step and step["cause"] == "cpu-shortage"):
                return "disturbed"
        elif is_harmed(times) or self.scenario.is_unstable:
            return cause
        return "wrong while mild" if cause == "wrong" else "mild"

    def move_leader(self, result, before):
        """Follows that advice, and says what it has done for the clients of the other members."""
        steps = filter(None, [result["next"], *result["clusters"][0].get("later", [])])
        offer = re.search(r"`etcdctl --endpoints=(\S+) move-leader (\w+)`", " ".join(step.get("manual") or "" for step in steps))
        if not offer:
            return ""
        old = next(host for host in self.lab.hosts if host.url(2379) == offer[1])
        if self.lab.leader() is not old:
            return "; the leader has changed by itself"
        if not self.lab.world.etcdctl(old, "move-leader", offer[2], seconds=20):
            return f"; {BAD_MOVE}: the command has failed"
        # A write that the move has dropped must time out first.
        time.sleep(TIMEOUT_S + 0.5)
        after = self.application.measure("after the move", time.monotonic(), WINDOW_S)
        before, after = ({name: each for name, each in times.items() if name[0] != old.name} for times in [before, after])
        was, now = (sum(each.typical + each.tenth for each in times.values()) for times in [before, after])
        return "; moving the leader has helped" if now < 0.7 * was else f"; {BAD_MOVE}"

    def run(self):
        lab, scenario = self.lab, self.scenario
        scenario.equip()
        lab.start_all()
        scenario.prepare()
        self.add_context()
        is_idle = isinstance(scenario, Idle)
        self.application = Application(lab.hosts, writes=not is_idle)
        if not self.has_baseline():
            return "disturbed: the baseline is not calm"
        leader = lab.leader()
        scenario.host = leader if self.choices.role == "leader" else self.choices.random.choice([host for host in lab.hosts if host is not leader])
        revision = is_idle and self.revision()
        scenario.begin()
        began, terms = time.monotonic(), len(lab.terms())
        print(f"{self.choices.name} on {scenario.host.name}, while {leader.name} leads: {scenario.parameters}")
        was_calm = is_calm(self.application.measure("before check", began, scenario.lead_s))
        began = time.monotonic()
        result = self.check()
        seconds = time.monotonic() - began
        # A quick look must not escape a fault that comes and goes.
        times = self.application.measure("during check", began, WINDOW_S)
        elections = len(lab.terms()) - terms
        print(f"{elections} elections; {lab.leader().name} leads. {scenario.evidence()}")
        assert not is_idle or self.revision() == revision, "check has changed the revision"
        verdict, step = self.judge(result, times, was_calm, elections), result["next"]
        answer = " ".join([result["status"], *([step["cause"], *step["members"]] if step else [])])
        worst = f"typical {max(each.typical for each in times.values()):.3f} s, a tenth {max(each.tenth for each in times.values()):.3f} s"
        move = self.move_leader(result, times) if verdict != "disturbed" else ""
        return f"{verdict}: on {scenario.host.name}, {worst}; check says in {seconds:.0f} s: {answer}{move}"


def inside(program, description):
    """The last line of the output begins with the verdict. No thread is waited for."""

    def give_up(error):
        traceback.print_exception(error)
        print(f"broken: {error!r}")
        os._exit(1)

    threading.excepthook = lambda failure: give_up(failure.exc_value)
    try:
        print(Run(program, description).run())
    except Exception as error:  # noqa: BLE001
        give_up(error)
    os._exit(0)


def summarize(lines):
    """Prints the counts of the runs that have ended with these lines. Returns whether they meet the aim."""
    counts = collections.Counter(verdict if (verdict := line.split(":")[0]) in VERDICTS else "broken" for line in lines)
    harmful, bad_moves = sum(counts[verdict] for verdict in VERDICTS[:3]), sum(BAD_MOVE in line for line in lines)
    is_met = 10 * counts["right"] >= 9 * harmful and counts["wrong"] + counts["wrong while mild"] <= 1
    is_met &= not (counts["false warning"] or counts["broken"] or bad_moves) and 2 * counts["disturbed"] < len(lines)
    with_harm, others = (", ".join(f"{counts[verdict]} {verdict}" for verdict in part) for part in [VERDICTS[:3], VERDICTS[3:]])
    print(
        f"{len(lines)} runs, {harmful} with harm: {with_harm}; others: {others}; "
        f"{bad_moves} useless moves of the leader; the aim is {'met' if is_met else 'missed'}"
    )
    return is_met
