"""The clients of the blind test of slow clusters: a small gRPC client, and the innocent application that measures harm.

Invariant: harm is what these clients have measured, never what the program or etcd says.
"""

import socket
import ssl
import struct
import threading
import time
from dataclasses import dataclass

INNOCENT, CULPRIT, HELPER = "10.9.0.101", "10.9.0.166", "10.9.0.254"
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW = 0, 1, 3, 4, 6, 8
FRAME_MAX = 16384
PACE_S, TIMEOUT_S = 0.1, 3
REQUESTS_PER_CONNECTION = 20


def background(work):
    """Like everything in a run, it ends with the run's namespaces."""
    threading.Thread(target=work, daemon=True).start()


def repeat(work, every):
    def loop():
        while True:
            began = time.monotonic()
            work()
            time.sleep(max(0.002, began + every - time.monotonic()))

    background(loop)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, content):
    return varint(number << 3 | 2) + varint(len(content)) + content


def put(key, size):
    return field(1, key.encode()) + field(2, b"v" * size)


def puts(keys, size):
    return b"".join(field(2, field(2, put(key, size))) for key in keys)


def under(prefix):
    return field(1, prefix.encode()) + field(2, prefix[:-1].encode() + b"0")


def frame(kind, flags, stream, body):
    return len(body).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + body


class Client:
    """One call at a time, of under 64 KiB, from an address of its own. The JSON gateway would hide that from etcd."""

    def __init__(self, host, source, timeout=60):
        self.host, self.source, self.timeout = host, source, timeout
        self.socket = self.input = self.tls = None
        if host.world.has_tls:
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            self.tls.load_verify_locations("ca.crt")
            self.tls.load_cert_chain("judge.crt", "judge.key")
            self.tls.set_alpn_protocols(["h2"])

    def connect(self):
        self.socket = socket.create_connection((self.host.address, 2379), self.timeout, (self.source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.socket = self.tls.wrap_socket(self.socket, server_hostname=self.host.address)
        self.input, self.stream = self.socket.makefile("rb", 1 << 16), -1
        windows = frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30)) + frame(WINDOW, 0, 0, struct.pack(">I", 1 << 30))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + windows)

    def close(self):
        for end in filter(None, [self.input, self.socket]):
            end.close()
        self.socket = self.input = None

    def send(self, method, request):
        self.stream += 2
        headers = {":method": "POST", ":scheme": "https" if self.tls else "http", ":path": f"/etcdserverpb.{method}"}
        headers |= {":authority": self.host.address, "content-type": "application/grpc", "te": "trailers"}
        block = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
        frames, body = [frame(HEADERS, 4, self.stream, block.encode())], struct.pack(">BI", 0, len(request)) + request
        for start in range(0, len(body), FRAME_MAX):
            frames.append(frame(DATA, start + FRAME_MAX >= len(body), self.stream, body[start : start + FRAME_MAX]))
        self.socket.sendall(b"".join(frames))

    def receive(self, bytes_per_second):
        size = 0
        while len(head := self.input.read(9)) == 9 and head[3] != RESET:
            kind, is_last, body = head[3], head[4] & 1, self.input.read(int.from_bytes(head[:3], "big"))
            if kind == DATA:
                size += len(body)
                if bytes_per_second:
                    time.sleep(len(body) / bytes_per_second)
            elif kind in (SETTINGS, PING) and not is_last:
                self.socket.sendall(frame(kind, 1, 0, body if kind == PING else b""))
            elif kind == HEADERS and is_last:
                if size:
                    self.socket.sendall(frame(WINDOW, 0, 0, struct.pack(">I", size)))
                return size
        raise ConnectionResetError

    def call(self, method, request=b"", bytes_per_second=None):
        """The size of the response, which is 0 after any failure."""
        try:
            if not self.socket:
                self.connect()
            self.send(method, request)
            return self.receive(bytes_per_second)
        except OSError:
            self.close()
            return 0


@dataclass
class Times:
    """Of one kind of request at one member, in seconds. A failed request counts as one that has timed out."""

    count: int
    failed: int
    typical: float
    tenth: float
    longest: float

    @staticmethod
    def of(samples):
        """A long request also stands for those that it has kept the client from sending."""
        times = sorted((seconds if is_done else max(seconds, TIMEOUT_S), max(seconds, PACE_S)) for _, seconds, is_done in samples)

        def quantile(share):
            left = share * sum(weight for _, weight in times)
            for seconds, weight in times:
                left -= weight
                if left <= 0:
                    return seconds

        return Times(len(times), sum(not is_done for *_, is_done in samples), quantile(0.5), quantile(0.9), times[-1][0])

    def __str__(self):
        times = f"typical {self.typical * 1000:.0f} ms, a tenth over {self.tenth * 1000:.0f} ms, longest {self.longest * 1000:.0f} ms"
        return f"{times}; {self.failed} of {self.count} failed"


def is_harmed(times):
    return any(each.typical > 0.1 or each.tenth > 0.5 for each in times.values())


def is_calm(times):
    return all(each.typical < 0.03 and each.longest < 0.25 for each in times.values())


class Application:
    """Ten writes and ten linearizable reads a second at each member. A write needs two packets, and connections come and go."""

    def __init__(self, hosts, writes):
        self.samples, self.waits_since = {}, {}
        for host in hosts:
            key = f"/app/{host.name}/state"
            if writes:
                self.start(host, "writes", "KV/Put", put(key, 2000))
            self.start(host, "reads", "KV/Range", field(1, key.encode()))

    def start(self, host, kind, method, request):
        client, name = Client(host, INNOCENT, TIMEOUT_S), (host.name, kind)
        samples = self.samples[name] = []

        def once():
            began = self.waits_since[name] = time.monotonic()
            is_done = client.call(method, request) > 0
            samples.append((began, time.monotonic() - began, is_done))
            if len(samples) % REQUESTS_PER_CONNECTION == 0:
                client.close()

        repeat(once, PACE_S)

    def measure(self, title, since, seconds=0):
        """The requests from `since` until now, or for `seconds` if that is longer. It waits for those under way."""
        time.sleep(max(0, since + seconds - time.monotonic()))
        until = time.monotonic()
        while min(self.waits_since.values()) < until:
            time.sleep(0.05)
        print(f"client, {title} ({until - since:.0f} s):")
        times = {}
        for name, samples in self.samples.items():
            times[name] = Times.of([sample for sample in samples if sample[0] < until and sample[0] + sample[1] > since])
            print(f"    {' '.join(name):10} {times[name]}")
        return times
