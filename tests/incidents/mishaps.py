"""Incidents that need a healthy cluster, and so are not combined with faults. Each takes an incident."""

import subprocess
from pathlib import Path

from faults import all_addresses, corrupt, lost_data, start_empty
from repairs import says
from world import PROGRAMS, certify, eventually, shell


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
        host.restore_by_hand("last.db")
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


def backup_with_users(incident):
    world = incident.world
    world.must(world.hosts[0], "auth", "disable")
    world.has_users = False
    says(incident, 1, "restore backup.db --write", "the backup needs a login and this session has none")
    world.has_users = True


def foreign_certificate(incident):
    host = incident.world.hosts[-1]
    host.crash()
    shell(f"""cd {host.pki}; openssl req -x509 -key member.key -subj /CN=other -addext subjectAltName=IP:{host.address} -out member.crt""")
    host.start()
    step = incident.operator.check()["next"]
    assert (step["cause"], step["members"]) == ("certificate-unusable", [host.name]), step
    certify(host.pki / "member", host.name, host.address)


def revoked_certificate(incident):
    """etcd closes the connections of the certificate that was found on the host, so no member seems to respond."""
    world, operator = incident.world, incident.operator
    Path("ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=30\n"
                              "certificate=ca.crt\nprivate_key=ca.key\ncrlnumber=number\nunique_subject=no\n")

    def publish_list():
        shell("openssl ca -config ca.cnf -gencrl | openssl crl -outform der -out revoked.crl")
        for host in world.hosts:
            # The host's overlay would not show a file that is replaced.
            shell(f"cat revoked.crl >{host.pki}/revoked.crl; chmod 644 {host.pki}/revoked.crl")

    shell("touch index; echo 01 >number")
    publish_list()
    for host in world.hosts:
        host.configure(client_crl_file="/opt/pki/revoked.crl")
        host.run("systemctl stop etcd.service")
        host.start()
        world.must(host, "get", "marker")
    for host in world.hosts:
        shell(f"openssl ca -config ca.cnf -revoke {host.pki}/client.crt")
    publish_list()
    said = says(incident, 3, "check", "client-crl-file revokes this certificate")
    assert "recover" not in said, "a repair is advised for a healthy cluster"
    shell("rm index; touch index")
    publish_list()
    assert operator.check()["status"] == "ok"


def dead_entry_host(incident):
    """The context names only that host, and the others were reached through it."""
    incident.world.hosts[0].vanish()
    incident.world.must(incident.world.hosts[0], "put", "alive", "1")
    step = incident.operator.check()["next"]
    assert (step["cause"], step["members"]) == ("host-down", ["cp1"]), step
    says(incident, 0, "backup --to store", "saved and verified")


def foreign_backup(incident):
    world = incident.world
    other = world.new_host("staging")
    other.configure(initial_cluster=f"staging={other.url(2380)}")
    other.start()
    world.must(other, "put", "key", "x" * 20_000)
    world.must(other, "snapshot", "save", "other.db")
    other.vanish()
    says(incident, 0, "restore other.db --dry-run", "the backup is of another cluster")


def lock_under_alarm(incident):
    """The alarm CORRUPT keeps the lock of an operator who has gone from expiring."""
    world, host = incident.world, incident.world.hosts[-1]
    lease = world.must(host, "lease", "grant", "10")
    world.must(host, "put", "/etcd-tui/lock", '{"holder": "a colleague", "token": 1}', f"--lease={lease['ID']:x}")
    host.post("maintenance/alarm", action="ACTIVATE", memberID=lease["member_id"], alarm="CORRUPT")


def blame_follower(incident, host, follower):
    """If the leader is corrupt, etcd's periodic check raises the alarm for a follower."""
    world = incident.world
    corrupt(incident, host)
    own_id = world.must(host, "get", "marker")["header"]["member_id"]
    eventually("its leadership", lambda: any(world.etcdctl(each, "move-leader", f"{own_id:x}") for each in world.hosts))
    blamed = world.must(follower, "get", "marker")["header"]["member_id"]
    follower.post("maintenance/alarm", action="ACTIVATE", memberID=blamed, alarm="CORRUPT")


def corrupt_leader(incident):
    host, follower, _ = incident.world.hosts
    blame_follower(incident, host, follower)
    says(incident, 1, f"replace {follower.name} --write", f"replace {host.name} first")
    says(incident, 0, f"replace {host.name} --write", "writes work")


def alarmed_survivor(incident):
    """The only copy that is left is intact, and has the alarm."""
    follower, host, other = incident.world.hosts
    blame_follower(incident, host, follower)
    for lost in [host, other]:
        lost_data(incident, lost)
    says(incident, 1, "recover --write --force", f"--from {follower.name} if you trust")
    said = says(incident, 0, f"recover --write --force --from {follower.name}", "because it has the alarm CORRUPT")
    assert "refuses writes" not in said.splitlines()[-1], "the result names an alarm that was cleared"


def large_database(incident):
    """Only --hashes makes a member read it, also after a restart has emptied etcd's cache of hashes."""
    world, host = incident.world, incident.world.hosts[0]
    for each in world.hosts:
        each.configure(quota_backend_bytes=1 << 30)
        each.crash()
        each.start()
    for number in range(10):
        eventually("a put", lambda key=f"large{number}": world.etcdctl(host, "put", key, text="x" * 1_000_000))

    def compares(flags, text, scans):
        world.must(host, "put", "key", "1")
        before = host.metric("etcd_mvcc_hash_rev_duration_seconds_count")
        assert text in incident.operator.look("check", *flags).stdout, text
        incident.operator.look("ps")
        assert host.metric("etcd_mvcc_hash_rev_duration_seconds_count") == before + scans, f"the database was read for {text}"

    compares([], "only the revisions", 0)
    world.must(host, "compact", "--physical", str(world.must(host, "get", "key")["header"]["revision"]))
    compares([], "at their last compaction", 0)
    compares(["--hashes"], "have the same data", 1)
    host.run("systemctl stop etcd.service")
    host.start()
    compares([], "only the revisions", 0)


def recovery_of_two_histories(incident):
    world = incident.world
    *empty, last = world.hosts
    incident.operator.name_hosts(world.hosts)
    start_empty(incident, empty)
    all_addresses(incident, last)
    said = says(incident, 1, "recover --write", "have different histories")
    assert "below fresh/" in said and "marker" in said
    for host in world.hosts:
        host.crash()
    assert "none is best" in incident.operator.run(["doctor", *(str(host.data) for host in world.hosts)])[1]
    says(incident, 0, f"recover --from {last.name} --write", "will be lost")


def stopped_last_copy(incident):
    world, operator = incident.world, incident.operator
    *empty, last = world.hosts
    for _ in range(100):
        last.post("kv/put", key="a2V5")
    start_empty(incident, empty, writes=2)
    says(incident, 0, f"replace {last.name} --dry-run", "may have the only copy")
    assert "marker" in operator.look("check").stdout and "marker" not in operator.look("report").stdout


def only_endpoints(incident):
    """Neither a load balancer nor a wrong password is a fault of the cluster."""
    world, operator = incident.world, incident.operator
    urls = ",".join(host.url(2379) for host in world.hosts)
    gateway = subprocess.Popen([PROGRAMS[world.version] / "etcd", "gateway", "start", f"--endpoints={urls}"])
    eventually("the gateway", lambda: shell("ss -Hltn sport = :23790"))
    for _ in range(5):
        assert operator.run(["check", "http://127.0.0.1:23790", "--skip=metrics", *operator.login()])[0] == 0
    gateway.kill()
    operator.run(["context", "add", "direct", urls, "--user=root", "--password-from=env:PASSWORD"])
    for password, code in [("secret", 0), ("wrong", 3), ("secret", 0)]:
        operator.variables |= {"PASSWORD": password, "ETCDCTL_PASSWORD": password}
        assert operator.run(["check", "direct", "--skip=metrics"])[0] == code


# Each with the choices that it needs.
ALL = {
    swapped_addresses: "context=fresh",
    abandoned_restore: "3.7",
    restored_apart: "3.5",
    foreign_certificate: "tls=1",
    revoked_certificate: "3.7,tls=1,users=0,grown=0,context=fresh",
    older_password: "tls=0,users=1,context=none",
    dead_entry_host: "context=fresh",
    foreign_backup: "users=0",
    lock_under_alarm: "3.7,tls=0,users=0",
    large_database: "3.5,tls=0",
    recovery_of_two_histories: "tls=0,users=0,grown=0,context=fresh",
    stopped_last_copy: "tls=0,users=0,grown=0,context=none",
    only_endpoints: "3.7,tls=0,users=1,grown=0,context=none",
    backup_with_users: "3.7,tls=0,users=1,grown=0,context=none",
    corrupt_leader: "3.7,tls=0,users=0",
    alarmed_survivor: "3.7,tls=0,users=0,grown=0,context=fresh",
}
