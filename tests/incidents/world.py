"""Hosts with sshd and real etcd, each in its own namespaces, under the mock systemctl of tests/hosts.

Invariant: all of it lives in the namespaces of one run, and is read with etcd's own tools only.
"""

import http.client
import json
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "target/tools"
PROGRAMS = {
    "3.4": Path("/usr/bin"),
    "3.5.1": TOOLS / "etcd35",
    "3.5": TOOLS / "etcd35-recent",
    "3.6": TOOLS / "etcd36",
    "3.7": TOOLS / "etcd37",
}
PATH = f"{ROOT}/tests/hosts/stand-ins:/usr/sbin:/usr/bin:/sbin:/bin"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


def shell(script):
    done = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{script}: {done.stderr}"
    return done.stdout


def eventually(what, attempt, seconds=90):
    limit = time.monotonic() + seconds
    while not (result := attempt()):
        assert time.monotonic() < limit, f"waited in vain for {what}"
        time.sleep(0.3)
    return result


def certify(stem, name, address, days=90):
    """Writes stem.crt, and stem.key unless that exists."""
    key = f"-new -key {stem}.key" if Path(f"{stem}.key").exists() else f"{NEW_KEY} -keyout {stem}.key"
    shell(
        f"openssl req {key} -subj /CN={name} -addext subjectAltName=IP:{address} "
        "-addext extendedKeyUsage=serverAuth,clientAuth | "
        f"openssl x509 -req -CA ca.crt -CAkey ca.key -copy_extensions copy -days {days} -out {stem}.crt"
    )


class Host:
    def __init__(self, world, number, name):
        self.world, self.alias, self.name = world, f"h{number}", name
        self.address = f"10.9.0.{number}"
        self.root = Path(self.alias).resolve()
        self.data, self.pki = self.root / "data", self.root / "opt/pki"
        self.settings = {}
        self.boot()

    def boot(self):
        root, alias = self.root, self.alias
        volume = f"-t tmpfs -o size={self.world.disk} data" if self.world.disk else f"--bind {self.data}"
        shell(f"""
            mkdir -p {root}/{{data,etc,work/{{etc,opt,var}},opt/{{etcd,pki}},var/{{lib/lab,log,tmp}}}}
            mount {volume} {self.data}
            chmod 700 {self.data}
            chown 65534:65534 {self.data}
            touch {root}/etc/lab.env
            ip netns add {alias}
            ip link add {alias} type veth peer name lan netns {alias}
            ip link set {alias} master lan up
            ip -n {alias} address add {self.address}/24 dev lan
            ip -n {alias} link set lan up
            ip -n {alias} link set lo up""")
        if self.world.has_tls:
            certify(self.pki / "member", self.name, self.address)
            certify(self.pki / "client", "root", self.address)
            shell(f"cp ca.crt {self.pki}; chown -R nobody {self.pki}")
        script = f"""
            hostname {alias}
            for top in etc opt var; do
                mount -t overlay -o lowerdir=/$top,upperdir={root}/$top,workdir={root}/work/$top overlay /$top
            done
            mount --bind {PROGRAMS[self.world.version]} /opt/etcd
            mount --bind {self.data} /var/lib/lab
            mount -t tmpfs systemd /run/systemd
            /usr/sbin/sshd -f {root}/../sshd_config
            echo ready
            while :; do sleep 3600 & wait $! || true; done"""
        namespaces = f"ip netns exec {alias} unshare --uts --pid --fork --kill-child --mount-proc".split()
        self.process = subprocess.Popen([*namespaces, "bash", "-ec", script], stdout=subprocess.PIPE)
        assert self.process.stdout.readline(), f"{alias} has not booted"

    def run(self, script):
        own = f"/proc/{self.process.pid}/ns"
        enter = f"nsenter --net={own}/net --mount={own}/mnt --uts={own}/uts --pid={own}/pid_for_children"
        subprocess.run([*enter.split(), "bash", "-c", script], env={"PATH": PATH}, capture_output=True, check=False)

    def url(self, port):
        return f"{'https' if self.world.has_tls else 'http'}://{self.address}:{port}"

    def request(self, method, path, body=None):
        """Without TLS and users."""
        connection = http.client.HTTPConnection(self.address, 2379, timeout=60)
        connection.request(method, path, body)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return response.read().decode()

    def post(self, path, **fields):
        return json.loads(self.request("POST", f"/v3/{path}", json.dumps(fields)))

    def metric(self, name):
        return float(self.request("GET", "/metrics").split(f"\n{name} ")[1].split()[0])

    def configure(self, **settings):
        self.settings |= settings
        values = {"name": self.name, "data_dir": "/var/lib/lab", "bcrypt_cost": 4, **self.world.settings}
        values |= dict.fromkeys(["listen_client_urls", "advertise_client_urls"], self.url(2379))
        values |= dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], self.url(2380))
        for side in ["", "peer_"] if self.world.has_tls else []:
            values[f"{side}client_cert_auth"] = "true"
            for flag, file in [("cert", "member.crt"), ("key", "member.key"), ("trusted_ca", "ca.crt")]:
                values[f"{side}{flag}_file"] = f"/opt/pki/{file}"
        lines = [f'ETCD_{flag.upper()}="{value}"\n' for flag, value in (values | self.settings).items()]
        (self.root / "etc/lab.env").write_text("".join(lines))

    def install_like_debian(self):
        """Its package starts etcd with the default settings."""
        (self.root / "etc/lab.env").write_text("ETCD_DATA_DIR=/var/lib/lab\n")
        self.start()
        eventually("the package's etcd", lambda: "ready to serve" in self.log())

    def log(self):
        file = self.root / "var/log/journal.txt"
        return file.read_text(errors="replace") if file.exists() else ""

    def start(self):
        self.run("systemctl start etcd.service")

    def crash(self):
        self.run("cd /var/tmp/unit; rm wanted; kill -KILL $(cat pid ../stall.pid); systemctl stop etcd.service")

    def wipe(self):
        shutil.rmtree(self.data / "member", ignore_errors=True)

    def restore_by_hand(self, snapshot):
        """Without --initial-cluster, so that it becomes a cluster of its own."""
        shell(f"""
            {PROGRAMS["3.5.1" if self.world.version == "3.4" else self.world.version]}/etcdutl snapshot restore {snapshot} --data-dir {self.data}/restored
            cd {self.data}; mv member before; mv restored/member .; chown -R nobody .""")
        self.start()
        self.world.must(self, "get", "marker")

    def vanish(self):
        shell(f"ip link set {self.alias} down")
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        self.world.hosts.remove(self)

    def move(self, address=None):
        """The operator's ssh and the member's own URLs follow, and nothing else does."""
        self.address = address or f"10.9.0.{int(self.address.split('.')[3]) + 50}"
        shell(f"ip -n {self.alias} address flush lan; ip -n {self.alias} address add {self.address}/24 dev lan")
        shell("ip neighbour flush all; ip -all netns exec ip neighbour flush all")
        self.configure()
        self.world.publish(self)


class World:
    def __init__(self, version, has_tls, disk="1g"):
        self.version, self.has_tls, self.has_users, self.disk = version, has_tls, False, disk
        self.hosts, self.addresses = [], {}
        self.settings = {"quota_backend_bytes": 8 << 20}
        here = Path.cwd()
        shell(f"""
            mount -t tmpfs run /run
            # Each inspection would wait for a client without its daemon.
            [ ! -e /usr/bin/docker ] || mount --bind /bin/true /usr/bin/docker
            mkdir /run/sshd /run/systemd bin
            ip link set lo up
            ip link add lan address 02:00:00:00:00:01 type bridge
            ip address add 10.9.0.254/24 dev lan
            ip link set lan up
            ssh-keygen -q -t ed25519 -N '' -f id
            echo "* $(cat id.pub)" >known_hosts
            openssl req -x509 {NEW_KEY} -days 900 -subj /CN=ca -keyout ca.key -out ca.crt""")
        certify("judge", "root", "10.9.0.254")
        Path("sshd_config").write_text(
            f"HostKey {here}/id\nAuthorizedKeysFile {here}/id.pub\nStrictModes no\nUsePAM no\nPidFile none\n"
            f"SetEnv PATH={PATH} HOME=/var/tmp\n"
        )
        Path("bin/ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {here}/ssh_config "$@"\n')
        os.chmod("bin/ssh", 0o755)

    def publish(self, host):
        self.addresses[host.alias] = host.address
        sections = "".join(f"Host {alias}\n  HostName {address}\n" for alias, address in self.addresses.items())
        Path("ssh_config").write_text(
            f"{sections}Host *\n  KexAlgorithms curve25519-sha256\n"
            f"  IdentityFile {Path.cwd()}/id\n  UserKnownHostsFile {Path.cwd()}/known_hosts\n"
        )

    def new_host(self, name=None):
        number = len(self.addresses) + 1
        host = Host(self, number, name or f"cp{number}")
        self.hosts.append(host)
        self.publish(host)
        return host

    def run_etcdctl(self, host, words, text, seconds):
        flags = [f"--endpoints={host.url(2379)}", f"--command-timeout={seconds}s", "--write-out=json"]
        if self.has_tls:
            flags += ["--cacert=ca.crt", "--cert=judge.crt", "--key=judge.key"]
        command = ["timeout", str(seconds + 2), TOOLS / "etcd35/etcdctl", *flags, *words]
        return subprocess.run(command, input=text, env={"PATH": PATH}, capture_output=True, text=True, check=False)

    def serves(self, host):
        """Whether it finishes a linearizable read, whatever its certificate. etcd checks the user after the quorum."""
        done = self.run_etcdctl(host, ["get", "marker", *["--insecure-skip-tls-verify"] * self.has_tls], "", 2)
        return done.returncode == 0 or "user name is empty" in done.stderr or "corrupt cluster" in done.stderr

    def etcdctl(self, host, *words, text="", seconds=3):
        """Its JSON, or None after a failure."""
        login = ["--user=root:secret"] if self.has_users and not self.has_tls else []
        done = self.run_etcdctl(host, [*login, *words], text, seconds)
        if done.returncode != 0:
            return None
        return {"text": done.stdout} | (json.loads(done.stdout) if done.stdout.startswith("{") else {})

    def must(self, host, *words):
        return eventually(f"etcdctl {' '.join(words)} on {host.alias}", lambda: self.etcdctl(host, *words))

    def bootstrap(self, count):
        hosts = [self.new_host() for _ in range(count)]
        for host in hosts:
            host.configure(initial_cluster=",".join(f"{peer.name}={peer.url(2380)}" for peer in hosts))
            host.start()
        for host in hosts:
            self.must(host, "get", "marker")

    def join(self, is_voter):
        first, host = self.hosts[0], self.new_host()
        added = self.must(first, "member", "add", host.name, "--learner", f"--peer-urls={host.url(2380)}")
        peers = ",".join(f"{peer.get('name', host.name)}={peer['peerURLs'][0]}" for peer in added["members"])
        host.configure(initial_cluster=peers, initial_cluster_state="existing")
        host.start()
        eventually("the learner", lambda: "ready to serve" in host.log())
        if is_voter:
            self.must(first, "member", "promote", "--write-out=simple", f"{added['member']['ID']:x}")

    def enable_users(self):
        for words in ["user add root:secret", "user grant-role root root", "auth enable"]:
            self.must(self.hosts[0], *words.split())
        self.has_users = True
