"""The data of a web shop, written through etcd's JSON gateway. It is the same in every run."""

import base64
import hashlib
import json
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlsplit

from lab import PATIENCE, ROOT, RecordingError

CHECKOUT = {
    "image": "shop/checkout:2.8.1", "replicas": 3, "timeout": "2s", "currencies": ["EUR", "USD"],
    "database": {"host": "db-1.shop.example", "pool": 20},
}
# The fields that each later version of /config/checkout changes.
RELEASES: list[dict[str, object]] = [
    {"timeout": "5s"}, {"replicas": 4}, {"image": "shop/checkout:2.9.0", "replicas": 6},
]
ROLES = {
    "checkout": {"/config/": "READ", "/orders/": "READWRITE", "/services/": "READWRITE"},
    "deploy": {"/config/": "READWRITE", "/locks/": "READWRITE"},
    "support": {"/orders/": "READ"},
}
USERS = {"root": ["root"], "ci": ["deploy"], "checkout": ["checkout"], "oncall": ["deploy", "support"]}


def encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def digest(number: int) -> str:
    return hashlib.sha256(str(number).encode()).hexdigest()


class Shop:
    def __init__(self, url: str) -> None:
        self.address = urlsplit(url).netloc

    def call(self, method: str, **request: Any) -> Any:
        connection = HTTPConnection(self.address, timeout=PATIENCE)
        connection.request("POST", f"/v3/{method}", json.dumps(request))
        response = connection.getresponse()
        answer = response.read()
        connection.close()
        if response.status != 200:
            raise RecordingError(f"{method} failed: {answer!r}")
        return json.loads(answer)

    def put(self, key: str | bytes, value: object, lease: int = 0) -> None:
        data = value if isinstance(value, str | bytes) else json.dumps(value)
        self.call("kv/put", key=encode(key), value=encode(data), lease=lease)

    def lease(self, seconds: int) -> int:
        return int(self.call("lease/grant", TTL=seconds)["ID"])

    def fill(self) -> None:
        self.sessions()
        self.pods()
        self.put("/config/checkout", CHECKOUT)
        self.put("/config/features", {"gift-cards": True, "one-click": False})
        self.put("/config/log-level", "info")
        self.put(b"/config/shard-\xff\x01", "eu-west")
        self.put("version", "42")
        config = dict(CHECKOUT)
        for number, release in enumerate(RELEASES):
            self.orders(range(4 * number, 4 * number + 4))
            config.update(release)
            self.put("/config/checkout", config)
        self.leases()

    def sessions(self) -> None:
        carts = {f"/sessions/{digest(n)[:16]}": json.dumps({"cart": digest(-n)}) for n in range(1432)}
        puts = [{"requestPut": {"key": encode(key), "value": encode(cart)}} for key, cart in carts.items()]
        for first in range(0, len(puts), 100):
            self.call("kv/txn", success=puts[first:first + 100])

    def pods(self) -> None:
        """A text of the same length can replace another one in protobuf."""
        pod = base64.b64decode((ROOT / "tui/testdata/pod.txt").read_text())
        for number in range(12):
            app = b"web" if number < 5 else b"api"
            name = app + b"-" + digest(number)[:4].encode()
            self.put(b"/registry/pods/shop/" + name, pod.replace(b"web-7f9c", name).replace(b"web", app))

    def orders(self, numbers: range) -> None:
        for number in numbers:
            order = {"state": "new", "total": int(digest(number)[:2], 16) + 0.9}
            self.put(f"/orders/{7100 + number}", order)
            self.put(f"/stock/sku-{310 + number % 3}", {"left": 480 - number})
            self.put(f"/orders/{7100 + number}", order | {"state": "paid"})

    def leases(self) -> None:
        """Nothing renews them, so they last longer than a recording."""
        for number, service in enumerate(["checkout", "checkout", "search", "payments"]):
            address = f"10.0.1.{11 + number}:8080"
            self.put(f"/services/{service}/{address}", {"Op": 0, "Addr": address}, self.lease(900))
        candidates = [("/leader/billing", "billing-1"), ("/leader/billing", "billing-2")]
        for name, value in [("/locks/deploy", "")] * 3 + candidates:
            lease = self.lease(600)
            self.put(f"{name}/{lease:x}", value, lease)
        self.put("/config/sale", {"banner": "winter", "percent": 15}, self.lease(7200))

    def users(self) -> None:
        """Enables authentication. The password of each user is `secret`."""
        for role in ["root", *ROLES]:
            self.call("auth/role/add", name=role)
            for prefix, kind in ROLES.get(role, {}).items():
                keys = {"key": encode(prefix), "range_end": encode(prefix[:-1] + "0")}
                self.call("auth/role/grant", name=role, perm={"permType": kind, **keys})
        for user, roles in USERS.items():
            self.call("auth/user/add", name=user, password="secret")
            for role in roles:
                self.call("auth/user/grant", user=user, role=role)
        self.call("auth/enable")
