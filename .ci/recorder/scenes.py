"""What each picture shows, and the keys that lead there.

Invariant: a picture is taken when the screen shows what its description in the documentation says.
"""

import socket
import sys
from collections.abc import Callable, Iterator

from lab import ROOT, Lab, RecordingError
from rescue import repair, rescue
from shop import Shop
from svg import moving, still
from terminal import Camera, Terminal, opened

# The name of each picture, and the content of its file.
Pictures = Iterator[tuple[str, str]]
BAR = "[▁-█]"


def select_member(ui: Terminal, name: str) -> None:
    ui.press("Left", "Left", *["Right"] * (int(name[1:]) - 1))
    ui.until(f"│ {name}: ")


def start_service(lab: Lab, urls: list[str], name: str, *options: str) -> None:
    script = str(ROOT / "tests/services/service.py")
    lab.spawn(sys.executable, script, "--etcd", ",".join(urls), *options, ETCD_TUI_CLIENT=name)


def failover(lab: Lab) -> Pictures:
    # With etcd's failover the election takes long enough to be seen.
    Shop(lab.up("--failover etcd")[0]).fill()
    with opened(lab, "attach", rows=28) as ui:
        ui.until("● healthy", "★ leader")
        ui.press("b")
        ui.until(f"{BAR}{{34}}", "calls/s")
        leader, _ = lab.leader()
        select_member(ui, leader)
        camera = Camera(ui)
        camera.say(f"Three members under a load. {leader} leads, and one member may fail.")
        camera.hold(4)
        camera.say("Kill the leader.", key="X")
        camera.until(f"Kill {leader}")
        camera.hold(2.5)
        camera.say("The leader is dead. Writes wait for an election.", key="y")
        camera.until("at risk", rf"Leader .* (?!{leader})n\d +│", "writes work")
        camera.say("The other two have elected a leader. The clients have failed over.")
        camera.until("acknowledged")
        camera.hold(6)
        yield "cluster", still(ui.until("at risk", "writes work"))
        camera.say("Replace the dead member.", key="R")
        camera.until(f"Replace {leader}")
        camera.hold(3)
        camera.say("An empty member joins, catches up and gets a vote.", key="y")
        camera.hold(2.5)
        camera.until("● healthy")
        camera.say("Three members again. The timeline shows what the writes noticed.")
        camera.hold(6)
        if camera.seconds() > 32:
            raise RecordingError(
                f"the failover took {camera.seconds():.0f} s in all, which is too long to watch: "
                "record `failover cluster` again on a quiet machine"
            )
        yield "failover", moving(camera.frames, camera.seconds())


def browse(lab: Lab) -> Pictures:
    urls = lab.up()
    shop = Shop(urls[0])
    shop.fill()
    with opened(lab, "attach", columns=100, rows=26) as ui:
        ui.press("2")
        ui.until("▸ /")
        ui.press("Right")
        ui.select("config/")
        ui.press("Right")
        ui.select("checkout")
        all_read = r"(?s)\A(?!.*…)"
        yield "keys", still(ui.until("shop/checkout:2.9.0", r"shard-\\xff", "● healthy", all_read))
        ui.press("H")
        yield "history", still(ui.until("created", r'\+ +"replicas": 6'))
        ui.press("Escape")
        ui.until("┌ Keys")
        ui.select("sessions/")
        ui.press("d")
        yield "edit", still(ui.until("1,432 keys", "type /sessions/"))
    with opened(lab, "attach", columns=100, rows=26) as ui:
        ui.press("2")
        ui.until("▸ /")
        ui.press("/")
        ui.enter("v:shop/web:1.25")
        yield "values", still(ui.until("5 found in", "Kubernetes Pod", "image: "))
        ui.press("3")
        ui.until("newest first", "● live")
        for number in range(12, 400, 4):
            shop.orders(range(number, number + 4))
        yield "changes", still(ui.until("/orders/ .*%", "/stock/ .*%", "/orders/7499.*paid"))
    start_service(lab, urls, "checkout")
    with opened(lab, "attach", columns=110, rows=20) as ui:
        ui.press("4")
        yield "leases", still(ui.until("/locks/deploy: held", "/services/search", "/shop/members/"))


def faults(lab: Lab) -> Pictures:
    Shop(lab.up()[0]).fill()
    leader, url = lab.leader()
    start_service(lab, [url], "checkout")
    with opened(lab, "attach", columns=110, rows=36) as ui:
        ui.press("6")
        ui.until(f"Memory .*{BAR}{{7}}")
        lab.cli("fault leader fsync-delay 120")
        ui.press("Left", "Left", *["Right"] * (int(leader[1:]) - 1))
        slow = (r"writes take \d{3} ms", f"cause: {leader} is the leader, and its disk", r"Disk sync.* \d{3} ms")
        yield "metrics", still(ui.until(*slow, f"┌ {leader} ", f"Memory .*{BAR}{{12}}"))
    lab.cli("fault all none")
    with opened(lab, "attach") as ui:
        ui.press("8")
        lab.cli("link follower:1>follower:2 freeze")
        lab.cli("link leader>follower:1 delay 50")
        yield "links", still(ui.until("✗ frozen", "~ 50 ms", "B/s"))


def drill(lab: Lab) -> Pictures:
    lab.up("--failover etcd")
    with opened(lab, "attach", columns=100, rows=30) as ui:
        ui.until("● healthy")
        ui.press("9")
        ui.select("Kill the leader")
        ui.press("Enter")
        ui.confirm("Run kill-leader")
        yield "drill", still(ui.until("✓ PASS"))


def clients(lab: Lab) -> Pictures:
    urls = lab.up("--proxy")
    start_service(lab, urls, "checkout")
    start_service(lab, urls, "billing", "--bug", "no-require-leader")
    with opened(lab, "attach", columns=120, rows=36) as ui:
        ui.press("#")
        ui.until("billing", "checkout")
        ui.select("billing")
        lab.cli("client lose-answer --client billing --prefix /shop/orders/")
        ui.until(r"Calls ([4-9]\d|\d{3})")
        yield "clients", still(ui.until("require-leader", "lose-answer", "etcdserver: request"))


def learn(lab: Lab) -> Pictures:
    with opened(lab, "learn", rows=30) as ui:
        ui.until("page 1 of", "● healthy")
        ui.press("Right", "Right")
        ui.until("Two members fail", "put +▄{30}")
        ui.press("Down", "Down", "Enter")
        ui.until("n does it")
        ui.press("n")
        yield "learn", still(ui.until("no quorum", r"put .*[?×]{15}"))


def remote(lab: Lab) -> Pictures:
    """The remote clusters are local ones, which the program reaches by their URLs alone."""
    urls = lab.up(name="lab")
    Shop(urls[0]).fill()
    Shop(urls[0]).users()
    lab.environment["SECRET"] = "secret"
    lab.cli(f"context add prod {' '.join(urls)} --user root --password-from env:SECRET --color red")
    lab.up("--nodes 5")
    lab.up("--nodes 1", name="scratch")
    lab.cli("down scratch")
    # A port that is bound and does not listen refuses connections.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        lab.cli(f"context add edge http://127.0.0.1:{closed.getsockname()[1]}")
        with opened(lab, "", columns=100, rows=20) as ui:
            yield "home", still(ui.until("default .*healthy", "lab .*healthy", "prod .*healthy", "refused"))
        with opened(lab, "connect edge") as ui:
            yield "unreachable", still(ui.until("connection refused", "✗ unreachable"))
    with opened(lab, "connect prod --write", columns=100) as ui:
        ui.press("5")
        ui.until("oncall", "/locks/")
        ui.press("a")
        ui.enter("/config/checkout")
        yield "access", still(ui.until("Who can .* /config/checkout", "nobody else", r"\? help"))
        lab.cli("kill n3 --cluster lab")
        ui.press("1")
        ui.until("at risk", "unreachable", "writes work")
        select_member(ui, "n3")
        ui.press("R", "v")
        yield "replace", still(ui.until("Replace n3", "etcdctl member remove"))


SCENES: list[tuple[Callable[[Lab], Pictures], list[str]]] = [
    (browse, ["keys", "history", "edit", "values", "changes", "leases"]),
    (faults, ["metrics", "links"]),
    (drill, ["drill"]),
    (clients, ["clients"]),
    (learn, ["learn"]),
    (remote, ["home", "unreachable", "access", "replace"]),
    (repair, ["repair"]),
    (rescue, ["rescue"]),
    (failover, ["cluster", "failover"]),
]
