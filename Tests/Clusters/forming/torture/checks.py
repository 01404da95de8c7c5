"""What must hold after the faults."""
import collections
import contextlib
import hashlib
import io
import json
import re
import tarfile
import time

from harness import Failure, wait

QUIET_SECONDS = 3
# Fraction of one core. Gossip, heartbeats and Raft among a few agents need less than a hundredth.
IDLE_SHARE = 0.05
FILES_MAX, FILES_OF_PROCESS = 100, 6
# Repetitions of one log line in one round.
FLOOD = 100
# Kilobytes per agent, and per node in its state: the state itself, a copy that is being encoded or read, and the log.
RESIDENT_MAX, RESIDENT_OF_NODE = 80_000, 16


def lasting(limit, defect, pause=0.2):
    """Calls `defect` until it returns None, and returns its last result."""
    results = []
    with contextlib.suppress(Failure):
        wait("", lambda: results.append(defect()) or results[-1] is None, limit, pause)
    return results[-1]


def incomplete(cluster):
    """Returns what a healthy cluster lacks: one leader, one configuration, all members alive, all clients ready."""
    names = sorted(f"{one.name}.global" for one in cluster.servers)
    addresses = sorted(f"{one.address}:4647" for one in cluster.servers)
    leaders = set()
    for server in cluster.servers:
        leaders.add(server.look("/v1/status/leader?stale"))
        members = (server.look("/v1/agent/members") or {}).get("Members") or []
        alive = sorted(one["Name"] for one in members if one["Status"] == "alive")
        if alive != names:
            return f"{server.name} sees alive {alive}"
        raft = (server.look("/v1/operator/raft/configuration?stale") or {}).get("Servers") or []
        voters = sorted(one["Address"] for one in raft if one["Voter"])
        if voters != addresses or len(raft) != len(addresses):
            servers = [(one["ID"], one["Address"], one["Voter"]) for one in raft]
            return f"{server.name} has the Raft configuration {servers}"
    if len(leaders) != 1 or leaders & {None, ""}:
        return f"leaders are {leaders}"
    for client in cluster.clients:
        path = f"/v1/node/{client.statistics('client').get('node_id')}"
        if (status := (cluster.servers[0].look(path) or {}).get("Status")) != "ready":
            return f"{client.name} is {status}"
        if sorted(client.look("/v1/agent/servers") or []) != addresses:
            return f"{client.name} knows the servers {client.look('/v1/agent/servers')}"
    return None


def lacks_history(cluster):
    index = int(cluster.leader().statistics("raft").get("commit_index", 0))
    return f"the log has {index} entries" if index < cluster.history else None


def state_digest(server):
    """Returns a digest of the replicated state, as a snapshot contains it."""
    archive = server.get("/v1/operator/snapshot?stale=true", timeout=20)
    if archive is None:
        return None
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        return hashlib.sha256(files.extractfile("state.bin").read()).hexdigest()[:16]


def difference(cluster):
    """Returns the difference between servers that have applied the same entries."""
    indexes = {one.name: one.statistics("raft").get("applied_index") for one in cluster.servers}
    digests = {one.name: state_digest(one) for one in cluster.servers}
    if None in digests.values() or len(set(indexes.values())) != 1:
        return f"applied indexes are {indexes}, digests {digests}"
    if indexes != {one.name: one.statistics("raft").get("applied_index") for one in cluster.servers}:
        return "the log grows"
    if len(set(digests.values())) != 1:
        return f"the state differs at index {set(indexes.values())}: {digests}"
    return None


def lost_writes(server, acknowledged):
    """Returns the acknowledged writes that a server does not have."""
    nodes = server.look("/v1/nodes?stale", timeout=20)
    if nodes is None:
        return f"{server.name} does not answer a stale read of all nodes"
    stored = {}
    for node in nodes:
        if node["Name"].startswith("bench-"):
            stored[int(node["Name"].removeprefix("bench-"))] = int(node["NodeClass"])
    lost = [f"{node} has version {stored.get(node)}, not {version}"
            for node, version in sorted(acknowledged.items()) if stored.get(node, 0) < version]
    return f"{server.name} lost {len(lost)} of {len(acknowledged)} nodes: {'; '.join(lost[:5])}" if lost else None


def unrest(cluster):
    """Returns what still changes while the cluster is idle."""
    before = [(one.statistics("raft"), one.usage()[0], log_size(one)) for one in cluster.agents]
    time.sleep(QUIET_SECONDS)
    for host, (raft, seconds, size) in zip(cluster.agents, before):
        now = host.statistics("raft")
        for key in ("last_log_index", "term", "latest_configuration_index"):
            if raft.get(key) != now.get(key):
                return f"{key} of {host.name} goes from {raft.get(key)} to {now.get(key)} in {QUIET_SECONDS} s"
        share = (host.usage()[0] - seconds) / QUIET_SECONDS
        if share > IDLE_SHARE:
            return f"{host.name} uses {share:.0%} of a processor"
        if repeated := repeated_line(host, size, 3):
            return f"{host.name} repeats: {repeated}"
    return None


def log_size(host):
    with open(host.log, "rb") as log:
        return log.seek(0, 2)


def repeated_line(host, start, times, progress=None):
    """Returns a line that occurs at least this often after `start`, ignoring its numbers. Lines that match
    `progress` repeat only if what matches is the same."""
    def kind(line):
        match = progress and re.search(progress, line)
        return match[0] if match else re.sub(r"[0-9a-f]*\d[0-9a-f]*", "N", line)

    with open(host.log, "rb") as log:
        log.seek(start)
        lines = log.read().decode(errors="replace").splitlines()
    line, count = (collections.Counter(map(kind, lines)).most_common(1) or [("", 0)])[0]
    return f"{count} times {line}" if count >= times else None


def excess(cluster):
    """Returns the agent whose log lines, memory or open files exceed what it can need."""
    resident_max = RESIDENT_MAX + RESIDENT_OF_NODE * cluster.nodes
    for host in cluster.agents:
        # With a log of a few entries, a slow follower needs one snapshot after another while the writes last.
        if flood := repeated_line(host, 0, FLOOD, progress=r"installing snapshot: index=\d+"):
            return f"{host.name} said {flood}"
        _, resident, files = host.usage()
        if resident > resident_max or files > FILES_MAX + FILES_OF_PROCESS * (len(host.processes()) - 1):
            return f"{host.name} has {resident} KiB and {files} open files"
    return None


def leaders_of_terms(cluster):
    """Checks in the servers' logs that no term had two leaders."""
    leaders = {}
    for server in cluster.servers:
        with open(server.log, errors="replace") as log:
            for term in re.findall(r"election won.*term=(\d+)", log.read()):
                leaders.setdefault(term, set()).add(server.machine)
    twice = {term: sorted(names) for term, names in leaders.items() if len(names) > 1}
    return f"two leaders of one term: {json.dumps(twice)}" if twice else None
