#!/usr/bin/env python3
"""Records what a release writes, as fixtures in releases/NAME.

    tests/upgrades/record.py PROGRAM NAME OLD_ETCD NEW_ETCD

Each archive has files that PROGRAM wrote. Beside it is what PROGRAM itself reads from them: requests
with their answers, one on each line. The tests expect the same answers from every later release.
Plans are interrupted on a cluster that is upgraded from OLD_ETCD to NEW_ETCD, which has its
`etcdutl` beside it. Needs GNU tar, openssl and tmux.
"""

import base64
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# The tests use the same values.
ADVERTISED = "http://member.invalid:2379"
BASE_PORT = 12700
PASSWORD = "secret"

# An age key for tests: each of its 32 bytes is 0x42.
AGE_KEY = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
AGE_RECIPIENT = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"

A_YEAR = 365 * 86400
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def b64(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


EVERYTHING = {"key": b64("\0"), "range_end": b64("\0")}


def eventually(what: str, attempt: Callable[[], object]) -> None:
    deadline, seen = time.monotonic() + 90, ""
    while time.monotonic() < deadline:
        try:
            if attempt():
                return
        except (OSError, RuntimeError) as error:
            seen = str(error)
        time.sleep(0.1)
    sys.exit(f"{what}: not in time; {seen}")


class Client:
    """A client of the JSON gateway and the v2 API."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.token = ""

    def send(self, method: str, path: str, body: str = "") -> Json:
        request = urllib.request.Request(self.url + path, body.encode() or None, method=method)
        if self.token:
            basic = "Basic " + b64(f"root:{PASSWORD}")
            request.add_header("Authorization", basic if path.startswith("/v2") else self.token)
        try:
            with OPENER.open(request, timeout=30) as answer:
                return dict(json.load(answer))
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{path}: {error.read()!r}") from error

    def call(self, path: str, **fields: object) -> Json:
        return self.send("POST", "/v3/" + path, json.dumps(fields))

    def put(self, key: str | bytes, value: str | bytes, lease: int = 0) -> int:
        answer = self.call("kv/put", key=b64(key), value=b64(value), lease=lease)
        return int(answer["header"]["revision"])

    def log_in(self) -> None:
        self.token = self.call("auth/authenticate", name="root", password=PASSWORD)["token"]

    def wait_healthy(self) -> None:
        eventually(self.url, lambda: self.send("GET", "/health")["health"] == "true")


def fill(client: Client) -> None:
    """Writes every kind of data."""
    for number in range(6):
        client.put("compacted", f"version {number}")
    client.call("kv/compaction", revision=5, physical=True)
    for lease in (7, 8, 9):
        client.call("lease/grant", ID=lease, TTL=A_YEAR)
    client.put("leased", "stays", lease=7)
    client.put("revoked", "goes", lease=8)
    client.call("lease/revoke", ID=8)
    client.put(b"\xff\0binary", bytes(range(256)))
    client.put("empty", "")
    client.put("again", "first life")
    client.call("kv/deleterange", key=b64("again"))
    client.put("again", "second life")
    puts = [{"request_put": {"key": b64(f"txn/{n}"), "value": b64("x" * n)}} for n in range(40)]
    client.call("kv/txn", success=puts)
    client.put("large", "0123456789" * 7000)
    client.call("kv/deleterange", key=b64("txn/1"), range_end=b64("txn/4"))
    client.put("large", "small now")
    for user in ("root", "alice"):
        client.call("auth/user/add", name=user, password=PASSWORD)
    client.call("auth/user/add", name="certified", options={"no_password": True})
    for user, role in (("root", "root"), ("alice", "reader")):
        client.call("auth/role/add", name=role)
        client.call("auth/user/grant", user=user, role=role)
    permission = {"permType": "READ", "key": b64("txn/"), "range_end": b64("txn0")}
    client.call("auth/role/grant", name="reader", perm=permission)
    client.send("PUT", "/v2/keys/directory/key", "value=one")
    client.send("PUT", "/v2/keys/directory/key", "value=two")
    client.send("PUT", "/v2/keys/empty", "dir=true")
    client.send("PUT", "/v2/keys/expiring", f"value=later&ttl={50 * A_YEAR}")
    client.send("POST", "/v2/keys/queue", "value=first")


def questions(client: Client, revision: int) -> Iterator[tuple[str, Json]]:
    """Requests that read all that `fill` has written, and later changes of keys."""
    for past in range(5, revision + 1):
        yield "/v3/kv/range", {**EVERYTHING, "revision": past}
    yield "/v3/kv/range", EVERYTHING
    yield "/v3/lease/leases", {}
    for lease in (7, 9):
        yield "/v3/lease/timetolive", {"ID": lease, "keys": True}
    yield "/v3/auth/status", {}
    yield "/v3/auth/user/list", {}
    for user in client.call("auth/user/list")["users"]:
        yield "/v3/auth/user/get", {"name": user}
    yield "/v3/auth/role/list", {}
    yield "/v3/auth/role/get", {"role": "reader"}
    yield "/v3/cluster/member/list", {"linearizable": True}
    yield "/v2/keys/?recursive=true&sorted=true", {}


def transcript(client: Client, revision: int) -> str:
    """The questions with their answers. `revision` is that of the last acknowledged write."""
    if int(client.call("kv/range", **EVERYTHING)["header"]["revision"]) != revision:
        sys.exit("the release has lost a write of its own")
    lines = []
    for path, body in questions(client, revision):
        is_v2 = path.startswith("/v2")
        answer = client.send("GET", path) if is_v2 else client.send("POST", path, json.dumps(body))
        lines.append(json.dumps({"path": path, "body": body, "answer": answer}) + "\n")
    return "".join(lines)


class Recorder:
    """Runs the program below a temporary directory, and writes the fixtures to `out`."""

    def __init__(self, program: Path, root: Path, out: Path, cleanup: ExitStack) -> None:
        # A copy, so that no fixture has the path of the original.
        self.program = shutil.copy(program, root / "etcd-tui")
        self.root, self.out, self.cleanup = root, out, cleanup
        self.environment = {
            # The hosts file has the variables of the members.
            "PATH": "/usr/local/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            "HOME": str(root),
            "XDG_RUNTIME_DIR": str(root),
            "ETCD_TUI_HOME": str(root / "local/home"),
        }

    def run(self, *words: object) -> str:
        command = [str(word) for word in words]
        return subprocess.check_output(command, env=self.environment, cwd=self.root, text=True)

    def url(self, keep: bool = False) -> str:
        """A free port; with `keep` one that stays bound and refuses connections."""
        bound = socket.socket()
        bound.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{bound.getsockname()[1]}"
        if keep:
            self.cleanup.enter_context(bound)
        else:
            bound.close()
        return url

    @contextmanager
    def member(
        self, directory: Path, peer: str, *flags: str, end: int = signal.SIGTERM
    ) -> Iterator[Client]:
        client = Client(self.url())
        command = [
            str(self.program), "node", "--name=member", f"--data-dir={directory}/data",
            f"--listen-client-urls={client.url}", f"--advertise-client-urls={ADVERTISED}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=member={peer}", "--bcrypt-cost=4", "--log-level=error",
            "--snapshot-count=5", "--snapshot-catchup-entries=2", *flags,
        ]  # fmt: skip
        with subprocess.Popen(command, env=self.environment) as process:
            try:
                client.wait_healthy()
                yield client
            finally:
                process.send_signal(end)

    def pack(self, directory: Path) -> None:
        """Packs a directory; the zeros of log segments become holes."""
        sparse = self.root / "sparse"
        self.run("cp", "-r", "--sparse=always", directory, sparse)
        self.run(
            "tar", "-C", sparse, "--sparse", "--sort=name", "--numeric-owner", "--owner=0",
            "--group=0", "--exclude=socket", "--exclude=node.log", "--exclude=supervisor.log",
            "-czf", self.out / f"{directory.name}.tar.gz", ".",
        )  # fmt: skip
        shutil.rmtree(sparse)

    def keep_member(self, directory: Path, revision: int, log_in: bool = False) -> None:
        """Packs a data directory with the answers that the release gives from a copy of it."""
        copy = directory.with_suffix(".copy")
        shutil.copytree(directory, copy)
        with self.member(copy, self.url(), f"--peer-proxy={self.url(keep=True)}") as client:
            if log_in:
                client.log_in()
            (directory / "answers.jsonl").write_text(transcript(client, revision))
        self.pack(directory)

    def stopped(self) -> None:
        """A member with authentication and an absent learner, stopped by SIGTERM."""
        with self.member(self.root / "stopped", self.url()) as client:
            fill(client)
            client.call("cluster/member/add", peerURLs=[self.url(keep=True)], isLearner=True)
            revision = client.put("last", "write")
            client.call("auth/enable")
        self.keep_member(self.root / "stopped", revision, log_in=True)

    def killed(self) -> None:
        """A member that gets SIGKILL right after a write."""
        with self.member(self.root / "killed", self.url(), end=signal.SIGKILL) as client:
            fill(client)
            revision = client.put("last", "write")
        self.keep_member(self.root / "killed", revision)

    def snapshots(self) -> None:
        """A member that has made a snapshot for another one, and that other one; log follows both."""
        made, received = self.root / "snapshot-made", self.root / "snapshot-received"
        first, second = self.url(), self.url()
        joining = [
            "--name=second",
            f"--initial-cluster=member={first},second={second}",
            "--initial-cluster-state=existing",
        ]
        with self.member(made, first) as client:
            fill(client)
            founder = client.call("cluster/member/list")["members"][0]["ID"]
            added = client.call("cluster/member/add", peerURLs=[second], isLearner=True)
            with self.member(received, second, *joining):
                revision = client.put("after", "the snapshot")
        # The founder can serve alone as long as the other one is a learner.
        self.keep_member(made, revision)
        with self.member(made, first) as client, self.member(received, second, *joining) as other:
            learner = added["member"]["ID"]
            eventually("promotion", lambda: client.call("cluster/member/promote", ID=learner))
            # The call may fail although leadership has moved. The removal works in either case.
            with suppress(RuntimeError):
                client.call("maintenance/transfer-leadership", targetID=learner)
            eventually("removal", lambda: other.call("cluster/member/remove", ID=founder))
            revision = other.put("alone", "now")
        self.keep_member(received, revision)

    def local(self) -> None:
        """A stopped local cluster of three, with the journal of a deletion in the terminal UI."""
        local, client = self.root / "local", Client(f"http://127.0.0.1:{BASE_PORT}")
        self.run(self.program, "up", "old", "-d", f"--base-port={BASE_PORT}", "--snapshot-count=500")
        try:
            fill(client)
            revision = client.put("/undo/key", "deleted in the terminal UI")
            if self.has_command("context"):
                self.delete_in_terminal(client)
                revision += 1
            (local / "answers.jsonl").write_text(transcript(client, revision))
            (local / "ps.json").write_text(self.run(self.program, "ps", "old", "--json"))
            self.supervisor()
        finally:
            self.run(self.program, "down", "old")
        self.pack(local)

    def supervisor(self) -> None:
        """The supervisor's hello, and its answer to the request for a view."""
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(os.readlink(self.root / "local/home/clusters/old/socket"))
            control.sendall(b'{"id":0,"request":"view"}\n')
            with control.makefile() as lines:
                sent = [json.loads(lines.readline()) for _ in range(2)]
        (self.out / "supervisor.json").write_text(json.dumps(sent) + "\n")

    def has_command(self, name: str) -> bool:
        """57e3135c has neither contexts nor a journal."""
        return f"\n  {name} " in self.run(self.program, "--help")

    def delete_in_terminal(self, client: Client) -> None:
        tmux = ["tmux", "-S", self.root / "tmux"]

        def shows(text: str) -> bool:
            return text in self.run(*tmux, "capture-pane", "-p")

        def confirmed() -> bool:
            self.run(*tmux, "send-keys", "y")
            # A question ignores keys that follow others at once.
            time.sleep(1)
            return "kvs" not in client.call("kv/range", key=b64("/undo/key"))

        self.run(*tmux, "new-session", "-d", "-x120", "-y36", self.program, "attach", "old")
        try:
            eventually("the terminal UI", lambda: shows("3 of 3 voters"))
            self.run(*tmux, "send-keys", ":go /undo/", "Enter")
            eventually("the key", lambda: shows("deleted in the terminal UI"))
            self.run(*tmux, "send-keys", "d")
            eventually("the deletion", confirmed)
            journal = self.root / "local/home/journal"
            eventually("its end", lambda: '"done":1' in next(journal.glob("*.jsonl")).read_text())
        finally:
            self.run(*tmux, "kill-server")

    def contexts(self) -> None:
        if not self.has_command("context"):
            return
        self.run(self.program, "context", "add", "plain", "http://127.0.0.1:2379")
        self.run(
            "openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=alice",
            "-keyout", "client.key", "-out", "client.crt",
        )  # fmt: skip
        self.run(
            self.program, "context", "add", "full", "https://a.invalid:2379,https://b.invalid:2379",
            "--write", "--user=alice", "--password-from=env:PASSWORD", "--color=red",
            "--cacert=client.crt", "--cert=client.crt", "--key=client.key",
            "--insecure-skip-tls-verify",
        )  # fmt: skip
        shutil.copytree(self.root / ".config/etcd-tui/contexts", self.out / "contexts")

    def report(self) -> None:
        """The report of a drill with an outage and an application."""
        drill = ["drill", "run", "pause-leader", "--application=fenced-lock", "--ci", "--out=reports"]
        # The report is written whatever the verdict.
        subprocess.run([self.program, *drill], env=self.environment, cwd=self.root, check=False)
        report = json.loads((self.root / "reports/pause-leader.json").read_text())
        (self.out / "report.json").write_text(json.dumps(report, separators=(",", ":")) + "\n")

    @contextmanager
    def running(self, *words: str, end: int) -> Iterator[Callable[[str], None]]:
        """Starts the program. Yields a function that waits for a line with some text."""
        with subprocess.Popen(
            [self.program, *words], env=self.environment, cwd=self.root, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        ) as process:  # fmt: skip

            def until(text: str) -> None:
                for line in process.stdout or []:
                    print(line, end="")
                    if text in line:
                        return
                sys.exit(f"{words[0]} has ended without {text!r}")

            try:
                yield until
            finally:
                process.send_signal(end)
                process.wait()

    def store(self, name: str, *flags: str) -> list[int]:
        """Two timelines, the first with changes. Returns revisions that can be restored."""
        with self.member(self.root / f"{name}-member", self.url()) as client:
            fill(client)
            revisions = [client.put("backup", "in the first snapshot")]
            backup = ["backup", client.url, f"--to=stores/{name}", *flags]
            with self.running(*backup, "--follow", end=signal.SIGINT) as until:
                until("saved and verified")
                client.call("lease/grant", ID=10, TTL=A_YEAR)
                revisions.append(client.put(b"\xfflater", bytes(range(256)), lease=10))
                client.call("kv/deleterange", key=b64("txn/"), range_end=b64("txn0"))
                revisions.append(client.put("backup", "in the changes"))
                client.call("auth/role/add", name="takes a snapshot")
                until("equals the previous one")
                revisions.append(client.put("backup", "after the second snapshot"))
            revisions.append(client.put("backup", "in the second timeline"))
            self.run(self.program, *backup)
        return revisions

    def stores(self) -> None:
        """A plain and an encrypted backup store, with commands and what they print."""
        stores, lines = self.root / "stores", []
        stores.mkdir()
        (stores / "key").write_text(AGE_KEY + "\n")
        for name, writing, reading in (
            ("plain", [], []),
            ("encrypted", [f"--encrypt-to={AGE_RECIPIENT}"], ["--identity=key"]),
        ):
            get = ["get", "", "--prefix", "--write-out=json", f"--snapshot={name}", *reading]
            commands = [[*get, f"--at={revision}"] for revision in self.store(name, *writing)]
            for words in [*commands, ["snapshot", "status", name, "--json", *reading]]:
                answer = json.loads(self.run("env", "-C", stores, self.program, *words))
                # It has the ids of the temporary member that shows the store.
                answer.pop("header", None)
                lines.append(json.dumps([words, answer]) + "\n")
        (stores / "answers.jsonl").write_text("".join(lines))
        self.pack(stores)

    def kill_etcd(self) -> None:
        """Kills members by their data directory. Those that a plan has started are no children."""
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if bytes(self.root / "members") in (process / "cmdline").read_bytes():
                    os.kill(int(process.name), signal.SIGKILL)

    def start_etcd(self, etcd: Path) -> list[Client]:
        peers = {name: self.url() for name in ("n1", "n2", "n3")}
        initial = ",".join(f"{name}={peer}" for name, peer in peers.items())
        clients = []
        self.cleanup.callback(self.kill_etcd)
        for name, peer in peers.items():
            url = self.url()
            command = [
                str(etcd), f"--name={name}", f"--data-dir={self.root}/members/{name}",
                f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                f"--initial-cluster={initial}",
            ]  # fmt: skip
            with (self.root / f"{name}.log").open("w") as log:
                subprocess.Popen(command, env=self.environment, cwd=self.root, stdout=log, stderr=log)
            clients.append(Client(url))
        for client in clients:
            client.wait_healthy()
        return clients

    def interrupt(self, after: str, *words: str) -> None:
        """Kills a plan after a step, keeps its file, and lets the release finish it."""
        words = (*words, "--context=prod", "--write")
        plans = self.root / "local/home/plans"
        with self.running(*words, end=signal.SIGKILL) as until:
            until(f"✓ {after}")
        (file,) = plans.glob("prod-*.json")
        shutil.copyfile(file, self.out / f"plans/{words[0]}.json")
        if "resuming at step" not in self.run(self.program, *words):
            sys.exit(f"the release does not resume its own {words[0]}")

    def remote(self, old: Path, new: Path) -> None:
        """Hosts, identities and interrupted plans of three etcd that run as plain processes."""
        for directory, program in (("old", old), ("new", new), ("new", new.with_name("etcdutl"))):
            (self.root / directory).mkdir(exist_ok=True)
            shutil.copy(program, self.root / directory)
        clients = self.start_etcd(self.root / "old/etcd")
        clients[0].put("key", "value")
        urls = ",".join(client.url for client in clients)
        self.run(self.program, "context", "add", "prod", urls, "--control=commands")
        shutil.copy(self.root / ".config/etcd-tui/contexts/prod.toml", self.out / "contexts")
        for memory in ("hosts", "identities", "names"):
            shutil.copytree(self.root / "local/home" / memory, self.out / memory)
        (self.out / "plans").mkdir()
        self.interrupt("restart n", "rolling-restart")
        self.interrupt("upgrade n", "upgrade", f"--to={self.root}/new/etcd")
        self.interrupt("remove n1", "replace", "n1")
        self.run(self.program, "kill", "n1,n2", "--context=prod", "--write", "--force")
        for member in ("n1", "n2"):
            shutil.rmtree(self.root / "members" / member)
        self.interrupt("copy the data", "recover", "--force")


def main() -> None:
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    out = Path(__file__).resolve().parent / "releases" / sys.argv[2]
    if out.exists():
        sys.exit(f"{out} exists, and the fixtures of a release never change")
    with ExitStack() as cleanup:
        root = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        (root / "out").mkdir()
        recorder = Recorder(Path(sys.argv[1]), root, root / "out", cleanup)
        recorder.stopped()
        recorder.killed()
        recorder.snapshots()
        recorder.local()
        recorder.contexts()
        recorder.report()
        recorder.stores()
        recorder.remote(Path(sys.argv[3]), Path(sys.argv[4]))
        shutil.copytree(root / "out", out)


if __name__ == "__main__":
    main()
