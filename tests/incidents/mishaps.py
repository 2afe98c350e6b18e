"""Incidents that need a healthy cluster, and so are not combined with faults. Each takes an incident."""

import subprocess

from repairs import says
from world import TOOLS, certify, eventually, shell


def swapped_addresses(incident):
    hosts = incident.world.hosts[1:3]
    for host in hosts:
        host.crash()
    for host, address in zip(hosts, [hosts[1].address, hosts[0].address]):
        host.move(address)
    for host in hosts:
        host.start()


def abandoned_restore(incident):
    """The transcript does not get its prompt, so the judge allows no loss."""
    operator, world = incident.operator, incident.world
    command = [operator.program, "restore", "backup.db", *operator.naming(), "--write", "--force"]
    with subprocess.Popen(command, env=operator.variables) as restore:
        eventually("the first stop", lambda: not all((host.root / "var/tmp/unit/wanted").exists() for host in world.hosts), 300)
        restore.kill()
    eventually("the end of that stop", lambda: not shell("pgrep -f 'etcd-tui-loc[k]' || true"))
    for host in world.hosts:
        eventually("the member", lambda host=host: host.start() or world.etcdctl(host, "get", "marker", "--consistency=s"))
    world.must(world.hosts[0], "put", "later", "1")
    operator.follow(incident.judge)
    assert "kvs" in world.must(world.hosts[0], "get", "later"), "a write after the interruption is lost"


def restored_apart(incident):
    """Each host is restored by hand without --initial-cluster, so all have the same ids."""
    world = incident.world
    incident.operator.name_hosts(world.hosts)
    incident.judge.stop_writing()
    world.must(world.hosts[0], "snapshot", "save", "last.db")
    for host in world.hosts:
        host.crash()
    for host in world.hosts:
        shell(f"""
            {TOOLS}/etcd35/etcdutl snapshot restore last.db --data-dir {host.data}/restored
            cd {host.data}; mv member before; mv restored/member .; chown -R nobody .""")
        host.start()
        world.must(host, "get", "marker")
    assert incident.operator.check()["next"]["cause"] == "second-cluster"
    for host in world.hosts:
        host.crash()
        shell(f"cd {host.data}; mv member restored/; mv before member")


def older_password(incident):
    operator, world = incident.operator, incident.world
    eventually("the new password", lambda: world.etcdctl(world.hosts[0], "user", "passwd", "root", "--interactive=false", text="newer\n"))
    operator.password = "newer"
    says(incident, 1, "restore backup.db --write", "the password that was valid when the backup was taken")
    operator.password = "secret"


def foreign_certificate(incident):
    host = incident.world.hosts[-1]
    host.crash()
    shell(f"""cd {host.pki}; openssl req -x509 -key member.key -subj /CN=other -addext subjectAltName=IP:{host.address} -out member.crt""")
    host.start()
    step = incident.operator.check()["next"]
    assert (step["cause"], step["members"]) == ("certificate-unusable", [host.name]), step
    certify(host.pki / "member", host.name, host.address)


# Each with the choices that it needs.
ALL = {
    swapped_addresses: "context=fresh",
    abandoned_restore: "3.7",
    restored_apart: "3.5",
    foreign_certificate: "tls=1",
    older_password: "tls=0,users=1,context=none",
}
