"""The faults. Each one is a generator that does something and yields how many seconds to wait before it continues. Its
choices come from its own random source and do not depend on the cluster's reactions.
"""
import contextlib
import signal
import threading
import time

from harness import Failure, eventually

from . import checks

# Seconds until a cluster with all its machines answers again.
ANSWER_LIMIT = 90


def kill(cluster, draw):
    """kill -9: one server, the leader, a majority or all of them."""
    yield draw.uniform(0, 3)
    servers = draw.sample(cluster.servers, len(cluster.servers))
    count = draw.choice([1, 1, len(servers) // 2 + 1, len(servers), len(servers)])
    victims = [cluster.leader()] if draw.random() < 0.3 else servers[:count]
    for server in victims:
        cluster.say(f"kill {server.name}")
        server.kill()
        yield draw.choice([0, 0.01, 0.3])
    yield draw.choice([0, 0.5, 3])
    draw.shuffle(victims)
    for server in victims:
        cluster.say(f"start {server.name}")
        server.start()
        yield draw.choice([0, 0, 0.5])


def restart(cluster, draw):
    """Stops all servers gracefully and starts them in random order."""
    yield draw.uniform(0, 3)
    for server in draw.sample(cluster.servers, len(cluster.servers)):
        cluster.say(f"stop {server.name}")
        # Nomad's exit status for an agent that stops without leaving.
        server.stop(signal.SIGINT, 1)
    for server in draw.sample(cluster.servers, len(cluster.servers)):
        cluster.say(f"start {server.name}")
        server.start()
        yield draw.choice([0, 0.1, 1])


def freeze(cluster, draw):
    """Suspends a machine, usually for seconds, sometimes for half a minute."""
    yield draw.uniform(0, 3)
    victim = draw.choice(cluster.servers)
    if draw.random() < 0.5:
        victim = cluster.leader()
    cluster.say(f"freeze {victim.name}")
    victim.freeze()
    yield draw.uniform(0.2, 6) if draw.random() < 0.9 else draw.uniform(10, 30)
    cluster.say(f"thaw {victim.name}")
    victim.thaw()


def cut(cluster, draw):
    """Disconnects some machines from the network."""
    yield draw.uniform(0, 3)
    victims = draw.sample(cluster.agents, draw.randint(1, len(cluster.agents) // 2 + 1))
    for host in victims:
        cluster.say(f"cut {host.name}")
        host.plug(False)
    yield draw.uniform(0.2, 8)
    for host in victims:
        cluster.say(f"plug {host.name}")
        host.plug(True)


def one_way(cluster, draw):
    """One machine receives from others but cannot send to them, or the reverse."""
    yield draw.uniform(0, 3)
    victim = draw.choice(cluster.servers)
    direction, field = draw.choice([("input", "saddr"), ("output", "daddr")])
    others = [one for one in cluster.servers if one is not victim]
    peers = ", ".join(one.address for one in draw.sample(others, draw.randint(1, len(others))))
    cluster.say(f"{victim.name} loses {direction} packets of {peers}")
    victim.filter((direction, f"ip {field} {{ {peers} }} drop"))
    yield draw.uniform(1, 8)
    cluster.say(f"{victim.name} loses no more packets")
    victim.filter()


def loss(cluster, draw):
    """All machines lose packets."""
    yield draw.uniform(0, 3)
    percent = draw.choice([2, 10, 30])
    cluster.say(f"all lose {percent} % of their packets")
    for host in cluster.agents:
        host.filter(("input", f"numgen random mod 100 < {percent} drop"))
    yield draw.uniform(2, 8)
    cluster.say("no more loss")
    for host in cluster.agents:
        host.filter()


def full_disk(cluster, draw):
    """Fills one server's disk for a while. The server may exit; it is restarted when there is space."""
    yield draw.uniform(0, 3)
    victim = draw.choice(cluster.servers)
    victim.may_end = True
    cluster.say(f"disk of {victim.name} is full")
    victim.fill_disk(draw.choice([0, 8, 200]))
    yield draw.uniform(1, 6)
    cluster.say(f"disk of {victim.name} has space")
    victim.empty_disk()
    yield 0.5
    # It waits for work on other threads before it exits.
    process, end = victim.process, time.monotonic() + 30
    while victim.process is process and victim.is_ending() and time.monotonic() < end:
        yield 0.1
    cluster.watch()
    victim.start()
    victim.may_end = False


def clock(cluster, draw):
    """The wall clock of some machines jumps by minutes or years."""
    for host in draw.sample(cluster.agents, draw.randint(1, len(cluster.agents))):
        yield draw.uniform(0, 2)
        offset = draw.choice(["-1h", "+10m", "+400d", "-3000d", "+9000d"])
        cluster.say(f"clock of {host.name} jumps to {offset}")
        host.set_clock(offset)


def client(cluster, draw):
    """Kills a client and starts it again. Its machine may reboot meanwhile, or be replaced."""
    yield draw.uniform(0, 3)
    victim = draw.choice(cluster.clients)
    cluster.say(f"kill {victim.name}")
    victim.kill()
    fate = draw.choice(["stays", "stays", "stays", "reboots", "reboots", "is replaced"])
    cluster.say(f"the machine of {victim.name} {fate}")
    if fate != "stays":
        victim.power_off()
    if fate == "is replaced":
        victim.wipe()
        victim.name = f"{victim.machine}-new"
    yield draw.uniform(0, 2)
    cluster.say(f"start {victim.name}")
    victim.start()


def leave(cluster, draw):
    """A server leaves and returns."""
    yield draw.uniform(0, 2)
    victim = draw.choice(cluster.servers)
    cluster.say(f"{victim.name} leaves")
    # 1: it reports that no leader can remove it right now.
    victim.stop(signal.SIGTERM, 0, 1)
    yield draw.choice([0, 1, 5])
    cluster.say(f"{victim.name} returns")
    victim.start()


def replace(cluster, draw):
    """Replaces a machine at the same address: with a new name, or with the old one and an empty disk."""
    yield draw.uniform(0, 2)
    victim = draw.choice(cluster.servers)
    old = victim.name
    cluster.say(f"kill {old}")
    victim.kill()
    victim.wipe()
    yield draw.choice([0, 1, 6])
    if draw.random() < 0.5:
        victim.name = f"{victim.machine}-new"
    cluster.say(f"start {victim.name} in place of {old} with an empty disk")
    victim.start()


def remove(cluster, draw):
    """The operator removes a lost server. It returns with its data or without, perhaps under another name."""
    yield draw.uniform(0, 2)
    victim = draw.choice(cluster.servers)
    other = draw.choice([one for one in cluster.servers if one is not victim])
    cluster.say(f"kill {victim.name}")
    victim.kill()
    yield draw.choice([0, 3, 10])
    cluster.say(f"remove {victim.name} at {other.name}")
    eventually(lambda: other.ask(f"agent/force-leave?node={victim.name}.global&prune=1", method="PUT"), ANSWER_LIMIT)
    yield draw.choice([0, 3, 10, 30])
    if draw.random() < 0.5:
        cluster.say(f"the disk of {victim.name} is replaced")
        victim.wipe()
    if draw.random() < 0.3:
        victim.name = f"{victim.machine}-new"
    cluster.say(f"{victim.name} returns")
    victim.start()


def restore(cluster, draw):
    """A backup is restored after further changes. The leader may be killed meanwhile, and a client may be off."""
    yield draw.uniform(0, 3)
    operator, witness = cluster.operator, "after-the-backup"
    with operator.lock:
        cluster.say("save a backup")
        backup, remembered = cluster.leader().get("/v1/operator/snapshot", timeout=60), operator.remember()
        if backup is None:
            return cluster.find("a healthy cluster does not give a backup")
    eventually(lambda: cluster.leader().ask(f"var/{witness}", {"Items": {"is": "set"}}, "PUT"), ANSWER_LIMIT)
    yield draw.uniform(0, 4)
    if draw.random() < 0.3:
        absent = draw.choice(cluster.clients)
        cluster.say(f"kill {absent.name}")
        absent.kill()
    with operator.lock:
        is_acknowledged = send_backup(cluster, backup, draw.choice([None, None, 0.01, 0.03, 0.1, 0.3]))
        for host in cluster.agents:
            host.start()
        if defect := checks.lasting(ANSWER_LIMIT, lambda: checks.incomplete(cluster)):
            return cluster.find(f"not recovered {ANSWER_LIMIT} s after a restore: {defect}")
        is_restored = not any(one["Path"] == witness for one in cluster.leader().ask("vars", timeout=30))
        cluster.say(f"the backup is {'' if is_restored else 'not '}restored")
        if is_acknowledged and not is_restored:
            cluster.find("the restore was acknowledged, but the cluster has a later write")
        if is_restored:
            operator.go_back(remembered)
            # What the writers were told since the backup no longer holds, so they begin again.
            cluster.end_writers()
            cluster.start_writers()
    yield 2


def send_backup(cluster, backup, seconds_to_kill):
    """Restores a backup, and kills the leader that long after, unless it is None. Returns whether it succeeded."""
    leader, statuses = cluster.leader(), []

    def send():
        with contextlib.suppress(Failure):
            statuses.append(leader.request("/v1/operator/snapshot", backup, "PUT", timeout=60)[0])

    cluster.say(f"restore the backup at {leader.name}")
    sender = threading.Thread(target=send)
    sender.start()
    if seconds_to_kill is not None:
        time.sleep(seconds_to_kill)
        cluster.say(f"kill {leader.name}")
        leader.kill()
    sender.join()
    cluster.say(f"the restore is answered with {statuses[0] if statuses else 'nothing'}")
    if seconds_to_kill is None and statuses != [200]:
        cluster.find("a healthy cluster does not restore a backup")
    return statuses == [200]


# Several of these may happen at once.
COMMON = [kill, kill, kill, restart, freeze, cut, one_way, loss, full_disk, clock, client]
# These only happen alone to a healthy cluster: nothing is guaranteed without a majority of the disks, and an operator
# needs a leader for a restore.
ALONE = [leave, replace, remove, restore, restore]
