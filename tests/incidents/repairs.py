"""Repairs that an operator chooses, and that `check` therefore does not lead to. Each takes an incident."""

import shutil
import subprocess

from world import certify, shell


def says(incident, status, words, text):
    operator = incident.operator
    with incident.judge.watching():
        code, said = operator.run([*words.split(), *operator.naming()])
    assert code == status and text in said, f"`{words}` has not ended with {status} and {text!r}"
    return said


def roll_back(incident):
    world, host = incident.world, incident.world.hosts[0]
    revision = world.must(host, "put", "unwanted", "1")["header"]["revision"]
    says(incident, 0, "restore backup.db --dry-run", "are discarded")
    operator = incident.operator
    declined = subprocess.run([operator.program, "restore", "backup.db", "--write", *operator.naming()], env=operator.variables,
                              input="", capture_output=True, text=True, check=False)
    assert "--force" in declined.stdout and not any(list(own.data.glob("etcd-tui-*/new")) for own in world.hosts), declined
    operator.run(["restore", "backup.db", "--write", *operator.naming()], hangs_up=True)
    assert not any(list(own.data.glob("etcd-tui-*/new")) for own in world.hosts), "a closed terminal has left the copy"
    says(incident, 0, "restore backup.db --write", "are discarded")
    assert "run `rm -r /var/lib/lab/etcd-tui-" in " ".join(operator.run(["check", *operator.naming()])[1].split())
    after = world.must(host, "get", "unwanted")
    assert "kvs" not in after and after["header"]["revision"] > revision, after
    assert not world.etcdctl(host, "get", "marker", f"--rev={revision}"), "old revisions are not compacted"
    shell("grep -q unwanted laptop/snapshots/*.db")


def restore_elsewhere(incident):
    operator, old = incident.operator, list(incident.world.hosts)
    hosts = [operator.prepare_host(host.name) for host in old]
    words = f"restore backup.db --on {','.join(hosts)} --write"
    operator.run([*words.split(), *operator.naming()], killed_after=2 * len(hosts) + incident.random.randint(4, 6))
    says(incident, 0, words, "give your clients")
    for host in old:
        host.start()
    operator.entries = hosts


def resize(incident):
    operator, world = incident.operator, incident.world
    hosts = ",".join(operator.prepare_host() for _ in range(2))
    says(incident, 0, f"grow --on {hosts} --write", world.hosts[-1].url(2379))
    host = operator.prepare_host("cp1")
    said = says(incident, 0, f"replace cp1 --on {host} --write", "stop the former cp1")
    assert said.index("✓ add cp1") < said.index("✓ remove cp1")
    world.hosts[0].vanish()
    operator.entries = [host]
    says(incident, 0, "shrink --remove cp2,cp3 --write", "writes work")
    assert len(incident.judge.members()) == incident.count


def wrong_hosts(incident):
    world = incident.world
    members, host = world.must(world.hosts[0], "member", "list")["members"], world.new_host()
    words = f"replace cp1 --on {host.alias} --write --force"
    says(incident, 1, words, "is not configured as a member")
    host.configure(quota_backend_bytes=1 << 20)
    says(incident, 1, words, "its quota-backend-bytes is")
    host.configure(**world.settings)
    if world.has_tls:
        shutil.copy(host.pki / "member.crt", "right.crt")
        certify(host.pki / "member", host.name, "10.9.0.99")
        says(incident, 1, words, f"does not name {host.address}")
        shutil.copy("right.crt", host.pki / "member.crt")
    host.start()
    world.hosts.remove(host)
    world.must(host, "put", "precious", "1")
    says(incident, 1, words, "runs another etcd")
    code, said = incident.operator.run(["restore", "backup.db", "--on", host.alias, "--read-key", "--write", "--force"])
    assert code == 1 and "runs on these hosts" in said
    assert world.must(host, "get", "precious")["kvs"]
    assert world.must(world.hosts[0], "member", "list")["members"] == members


ALL = [roll_back, restore_elsewhere, resize, wrong_hosts]
