"""Compares each answer of `check` and `ps` with the truth, which it has from the faults and from etcdctl.

Invariant: a statement fails only if it was false both before and after the command.
"""

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor

EXIT_CODES = {"ok": 0, "warning": 1, "critical": 2, "unknown": 3}
LOSSES = "lost_data damaged_data dead_host dead_majority dead_site"
CHANGES = "interrupted_plan half_repair failed_join"
HISTORIES = "lost_data empty_majority all_empty restored_one"
# The faults that can lead to each cause.
ORIGINS = {
    "no-route": "dead_host dead_majority dead_site address all_addresses",
    "second-cluster": HISTORIES,
    "other-cluster": HISTORIES,
    "other-data": HISTORIES,
    "disk-full": "full_disk",
    "certificate-expired": "expired",
    "certificate-lacks-name": "address all_addresses",
    "address-changed": "address all_addresses",
    "stopped": "dead_process full_disk interrupted_plan empty_majority",
    "quorum-lost": f"{LOSSES} {CHANGES} {HISTORIES} address all_addresses",
    "all-data-lost": f"{LOSSES} all_empty",
    "network": "partition",
    "slow-link": "partition address all_addresses",
    "slow-disk": "stalled_disk",
    # Until the operator names a host that has moved, no source has its new address.
    "host-down": "dead_host dead_majority dead_site address all_addresses",
    "data-lost": f"{HISTORIES} {CHANGES}",
    "data-damaged": f"damaged_data {HISTORIES}",
    "data-differs": "corrupt lower_revision empty_majority lost_data",
    "stale-alarm": "corrupt",
    "failed-join": CHANGES,
    "no-space": "no_space",
    "too-few-voters": f"{LOSSES} {CHANGES} learner",
    "learner": "learner interrupted_plan",
    "unfinished-plan": "interrupted_plan",
}
# These name only members that such a fault has hit.
ABOUT_VICTIMS = ["disk-full", "stopped", "network", "slow-disk", "host-down", "data-lost", "data-damaged", "data-differs", "second-cluster"]
# These may be true without a fault: a member is starting, this machine is busy, or etcd 3.5.1 has joined.
WITHOUT_FAULT = ["unknown", "slow", "cpu-shortage", "not-checked", "refuses-tokens"]
NOT_SERVING = ["stopped", "network", "host-down", "data-lost", "data-damaged", "quorum-lost", "unknown"]


class Answers:
    def __init__(self, world):
        self.world = world
        # The hosts that each fault has hit. None while a repair or a mishap judges the causes itself.
        self.victims = {}
        self.always = self.ever = set()

    def serving(self):
        with ThreadPoolExecutor(16) as pool:
            return {host for host, serves in zip(self.world.hosts, pool.map(self.world.serves, self.world.hosts)) if serves}

    @contextlib.contextmanager
    def around(self):
        before = self.serving()
        yield
        after = self.serving()
        self.always, self.ever = before & after, before | after

    def hit_by(self, faults):
        return {host for fault in faults.split() for host in (self.victims or {}).get(fault, [])}

    def judge_counts(self, text):
        names = sorted(host.name for host in self.ever)
        for count in re.findall(r"(\d+) of \d+ voters serve", text):
            assert len(self.always) <= int(count) <= len(self.ever), f"{count} voters are said to serve, but these do: {names}"
        assert not (self.always and re.search("no member responds:|there is no quorum|voters remain", text)), f"these serve: {names}"

    def judge_health(self):
        """For a cluster that is said to be OK, or healthy."""
        assert self.ever, "it is said to be healthy, but no member serves"
        readings = {host: self.world.etcdctl(host, "get", "marker", "skipped/~") for host in self.ever}
        contents = {str(reading.get("kvs")) for reading in readings.values() if reading}
        assert len(contents) < 2 and "None" not in contents, "it is said to be healthy, but members lack data or differ"
        for host in [host for host, reading in readings.items() if reading][:1]:
            voters = [row for row in self.world.must(host, "member", "list")["members"] if not row.get("isLearner")]
            assert len(self.always) <= len(voters) <= len(self.ever), f"it is said to be healthy, but {len(self.ever)} of {len(voters)} serve"

    def judge_cause(self, step):
        cause, named = step["cause"], set(step["members"])
        if cause in NOT_SERVING:
            assert not named & {host.name for host in self.always}, f"{cause} names a member that serves: {named}"
        if cause in WITHOUT_FAULT or self.victims is None:
            return
        origins = ORIGINS.get(cause, "")
        assert self.victims.keys() & origins.split(), f"no fault explains {cause}"
        if cause in ABOUT_VICTIMS:
            named = {name for name in named if not name.startswith("member ")}
            assert named <= {host.name for host in self.hit_by(origins)}, f"{cause} names the wrong members: {named}"

    def judge_check(self, code, result):
        (cluster,) = result["clusters"]
        status, steps = cluster["status"], [cluster["next"], *cluster["later"]] if cluster["next"] else []
        assert code == EXIT_CODES[status], f"{status} has the exit code {code}"
        assert steps or status == "ok", f"{status} has no next step"
        assert self.ever or status != "warning", "no member serves, and that is only a warning"
        self.judge_counts("\n".join([finding["text"] for finding in cluster["findings"]] + [step["why"] for step in steps]))
        if status == "ok":
            self.judge_health()
        for step in steps:
            self.judge_cause(step)

    def judge_ps(self, text, step):
        self.judge_counts(text)
        if re.match(r"cluster \S+ healthy", text):
            self.judge_health()
        advice = re.search(r"(?m)^Next:  etcd-tui (\S+ \S+)", text)
        if advice and step and "command" in step and self.always == self.ever:
            assert advice[1].split() == step["command"][:2], f"ps advises `{advice[1]}`, unlike check"

    def judge_repair(self, words, code, original):
        spoiled = self.hit_by(f"{LOSSES} {HISTORIES} interrupted_plan half_repair")
        intact = [host.name for host in original if host in self.world.hosts and host not in spoiled]
        assert words[0] != "restore" or not intact, f"a restore was advised, although {intact} had the data"
        # Only a start shows that the data of a stopped member is of no use. 3 says that a member is left out.
        is_excused = words[0] == "start" and any(host.name in words[1].split(",") for host in spoiled | self.hit_by("partition address all_addresses"))
        assert code in (0, 3) or is_excused, f"the advised `{' '.join(words[:2])}` has ended with {code}"
