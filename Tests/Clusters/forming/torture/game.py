"""One round: a cluster with constant writes, faults, and the checks that follow."""
import heapq
import os
import random
import time

from . import checks, faults, job_checks
from .cluster import FAKETIME, RandomCluster, run
from .jobs import Operator

FORM_LIMIT = 60
HISTORY_LIMIT = 40
HEAL_LIMIT = 90
# A replaced machine is noticed when its heartbeat is overdue, and only then do its allocations move.
JOBS_LIMIT = 180
QUIET_LIMIT = 60


def play(seed, number, directory, programs, wanted, is_secure):
    """Runs round `number` of `seed` and returns the cluster with its history and findings."""
    draw = random.Random(f"{seed}/{number}")
    cluster = RandomCluster(draw, directory, programs, is_secure)
    cluster.operator = Operator(cluster, random.Random(f"{seed}/{number}/jobs"))
    try:
        torture(cluster, draw, wanted)
    except Exception as error:  # A round that cannot be checked is a finding too.
        cluster.find(f"{type(error).__name__}: {error}")
        raise
    finally:
        if cluster.findings:
            keep(cluster)
        cluster.end()
    return cluster


def torture(cluster, draw, wanted):
    if wanted:
        chosen = [getattr(faults, name) for name in wanted]
    elif draw.random() < 0.3:
        chosen = [draw.choice(faults.ALONE)]
    else:
        chosen = draw.sample(faults.COMMON, draw.choice([1, 1, 2, 3]))
    is_alone = any(fault in faults.ALONE for fault in chosen)
    cluster.has_false_clocks = faults.clock in chosen and os.path.exists(FAKETIME)
    if faults.client in chosen:
        # At the default of 50, the writers' nodes stretch the time between heartbeats far beyond JOBS_LIMIT.
        cluster.settings["max_heartbeats_per_second"] = 10_000
    if len(cluster.servers) > 3 and draw.random() < 0.5:
        cluster.expect -= 1
    cluster.say(f"{cluster}: {', '.join(fault.__name__ for fault in chosen)}")

    late = cluster.servers[cluster.expect:]
    for host in draw.sample(cluster.agents, len(cluster.agents)):
        if host not in late:
            host.start()
            time.sleep(draw.choice([0, 0, 0.1, 1]))
    cluster.start_writers()
    # Some faults hit a cluster that is still forming.
    # Without the token, which needs a leader, nothing could be observed.
    waits = is_alone or draw.random() < 0.8 or cluster.authority is not None
    if late:
        time.sleep(draw.uniform(0, 3))
        for server in late:
            cluster.say(f"{server.name} joins late")
            server.start()
    if cluster.authority:
        cluster.bootstrap_token(FORM_LIMIT)
    if waits and (defect := checks.lasting(FORM_LIMIT, lambda: checks.incomplete(cluster))):
        return cluster.find(f"not formed within {FORM_LIMIT} s: {defect}")
    if waits:
        cluster.operator.prepare()
        checks.lasting(HISTORY_LIMIT, lambda: checks.lacks_history(cluster))
    cluster.say("faults start")
    cluster.operator.thread.start()
    run_faults(cluster, [fault(cluster, random.Random(draw.random())) for fault in chosen])
    for host in cluster.agents:
        host.heal()
    # Later changes would repair what the faults have left undone.
    cluster.operator.is_over.set()
    cluster.say("faults are over")
    time.sleep(draw.uniform(0, 2))
    judge(cluster)


def run_faults(cluster, running):
    """Runs faults in parallel: each continues after the time that it has yielded."""
    queue = [(time.monotonic(), order, fault) for order, fault in enumerate(running)]
    while queue:
        due, order, fault = heapq.heappop(queue)
        time.sleep(max(0, due - time.monotonic()))
        cluster.watch()
        pause = next(fault, None)
        if pause is not None:
            heapq.heappush(queue, (time.monotonic() + pause, order, fault))


def judge(cluster):
    healed = time.monotonic()
    defect = checks.lasting(HEAL_LIMIT, lambda: checks.incomplete(cluster))
    cluster.healed_after = time.monotonic() - healed
    if defect:
        cluster.find(f"not recovered {HEAL_LIMIT} s after the faults: {defect}")
    cluster.operator.thread.join()
    acknowledged = cluster.end_writers()
    cluster.writes = sum(acknowledged.values())
    cluster.say(f"{cluster.writes} writes acknowledged")
    if defect := checks.lasting(JOBS_LIMIT, lambda: job_checks.defect(cluster), pause=0.5):
        cluster.find(f"jobs are not right within {JOBS_LIMIT} s: {defect}")
    cluster.say("jobs are checked")
    if defect := checks.lasting(QUIET_LIMIT, lambda: checks.unrest(cluster)):
        cluster.find(f"not quiet within {QUIET_LIMIT} s: {defect}")
    if defect := checks.lasting(10, lambda: checks.difference(cluster)):
        cluster.find(defect)
    for server in cluster.servers:
        if defect := checks.lost_writes(server, acknowledged):
            cluster.find(defect)
    for check in (checks.excess, checks.leaders_of_terms):
        if defect := check(cluster):
            cluster.find(defect)
    cluster.watch()


def keep(cluster):
    """Keeps what is needed to understand a finding: each agent's own status and disk, and the state of the jobs."""
    for host in cluster.agents:
        with open(os.path.join(host.directory, "self.json"), "wb") as file:
            file.write(host.get("/v1/agent/self") or b"")
    for table in ("jobs", "evaluations", "allocations", "deployments"):
        with open(os.path.join(cluster.directory, f"{table}.json"), "wb") as file:
            file.write(cluster.leader().get(f"/v1/{table}?stale") or b"")
    for host in cluster.agents:
        host.power_off()
        # The disk is in memory that only this round can see.
        run("cp", "-a", host.disk, os.path.join(host.directory, "kept"))
