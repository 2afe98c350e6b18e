"""The faults of an incident. Each takes the incident, and one of the original hosts that is still there."""

from world import certify, eventually, shell


def corrupt(incident, host):
    host.crash()
    with open(host.data / "member/snap/db", "r+b") as file:
        content = file.read()
        file.seek(0)
        file.write(content.replace(b"right-value", b"wrong-value"))
    host.start()
    eventually("the corrupt member", lambda: host.log().count("ready to serve") > 1)


def learner(incident, host):
    incident.world.join(is_voter=False)


def interrupted_plan(incident, host):
    if incident.count > 1 and incident.random.random() < 0.6:
        words, lines = ["replace", host.name], incident.random.randint(3, 6)
    else:
        words, lines = ["replace", host.name, "--on", incident.operator.prepare_host()], incident.random.randint(2, 4)
    incident.operator.run([*words, *incident.operator.naming(), "--write"], killed_after=lines)


def half_repair(incident, host):
    world = incident.world
    other = next(peer for peer in world.hosts if peer is not host)
    (member,) = [row for row in world.must(other, "member", "list")["members"] if row.get("name") == host.name]
    host.crash()
    world.must(other, "get", "marker")
    world.must(other, "member", "remove", f"{member['ID']:x}")
    if incident.random.random() < 0.5:
        world.must(other, "member", "add", host.name, f"--peer-urls={host.url(2380)}")


def failed_join(incident, host):
    incident.world.must(host, "member", "add", "typo", f"--peer-urls={host.url(2390)}")


def no_space(incident, host):
    world = incident.world

    def has_alarm():
        return not world.etcdctl(host, "put", "large", text="x" * 500_000) and world.must(host, "alarm", "list").get("alarms")

    eventually("the alarm NOSPACE", has_alarm)


def address(incident, host):
    host.crash()
    host.move()
    host.start()


def all_addresses(incident, host):
    for step in ["crash", "move", "start"]:
        for each in incident.world.hosts:
            getattr(each, step)()


def expired(incident, host):
    for each in incident.world.hosts:
        certify(each.pki / "member", each.name, each.address, days=-1)
        certify(each.pki / "client", "root", each.address, days=-1)


def full_disk(incident, host):
    host.crash()
    shell(f"""
        rm -f {host.data}/member/wal/*.tmp
        mount -o remount,size=$(df -k --output=used {host.data} | tail -n 1 | tr -d ' ')k {host.data}""")
    host.start()


def dead_process(incident, host):
    host.crash()


def lost_data(incident, host):
    host.crash()
    host.wipe()
    # Without any memory of it, nothing tells a single member that has started empty from a new cluster.
    if incident.random.random() < 0.7 and (incident.count > 1 or incident.context != "none"):
        host.start()


def damaged_data(incident, host):
    host.crash()
    pattern, offset, length = incident.random.choice([("snap/db", 0, 8192), ("wal/*.wal", 200, 20)])
    for path in host.data.glob(f"member/{pattern}"):
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(b"\x55" * length)
    host.start()


def dead_host(incident, host):
    host.vanish()


def dead_majority(incident, host):
    hosts = incident.world.hosts
    for each in incident.random.sample(hosts, len(hosts) // 2 + 1):
        each.vanish()


def dead_site(incident, host):
    for each in list(incident.world.hosts):
        each.vanish()


# These need a cluster that is whole, so an incident has at most one of them.
CHANGES = [interrupted_plan, half_repair, failed_join]
# In the order in which they are applied.
ALL = [
    learner,
    no_space,
    *CHANGES,
    corrupt,
    address,
    all_addresses,
    expired,
    dead_process,
    lost_data,
    damaged_data,
    full_disk,
    dead_host,
    dead_majority,
    dead_site,
]


def can_combine(faults, count):
    if sum(fault in [*CHANGES, corrupt] for fault in faults) > 1:
        return False
    if count == 1 and (corrupt in faults or half_repair in faults):
        return False
    # If too few intact copies are left, nothing can show which data is wrong.
    losses = sum(fault in [lost_data, damaged_data, dead_host] for fault in faults)
    return corrupt not in faults or (count - losses >= 3 and dead_majority not in faults)
