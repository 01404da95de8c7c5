"""Measures 10,000 real checks: the log's growth while they pass, and the longest turns when all fail at once."""
import concurrent.futures
import contextlib
import http.client
import multiprocessing
import os
import selectors
import socket
import threading
import time

from harness import eventually, expect, marks, wait
from monitoring.page.cluster import NODE, SERVER, agent

INTERVAL = 10
NODES, ALLOCATIONS, CHECKS = 10, 500, 20
# In milliseconds.
LONGEST_TURN = 50


def job(count, checks):
    check = {"Name": "up", "Type": "tcp", "Interval": INTERVAL * 10**9, "Timeout": 5 * 10**9}
    services = [{"Name": f"web{number}", "Provider": "nomad", "PortLabel": "http", "Checks": [check]}
                for number in range(checks)]
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["9999"]},
            "Resources": {"CPU": 1, "MemoryMB": 16}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
    group = {"Name": "app", "Count": count, "Tasks": [task], "Services": services, "EphemeralDisk": {"SizeMB": 10},
             "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
             "Spreads": [{"Attribute": "${node.unique.name}", "Weight": 100}]}
    return {"Job": {"ID": "web", "TaskGroups": [group]}}


def listen(ports):
    """One process answers for all instances, so that its end fails all checks at the same moment."""
    selector = selectors.DefaultSelector()
    for port in ports:
        selector.register(socket.create_server(("127.0.0.1", port)), selectors.EVENT_READ)
    while True:
        for key, _ in selector.select():
            key.fileobj.accept()[0].close()


def longest_turn(target, is_over):
    """The longest wait for a trivial answer, and the most processor time that the loop has used during one, in ms.

    Both are upper bounds for a turn. The first also has the time in which other processes had the processors.
    """
    def used():
        with open(f"/proc/{target.process.pid}/schedstat") as file:
            return int(file.read().split()[0]) / 1e6

    # A thread that wakes late would count the agent's later turns too. Only root may ask for this.
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    connection = http.client.HTTPConnection(target.address, 4646, timeout=60)
    waited = busy = 0
    while not is_over.wait(0.003):
        began, before = time.monotonic(), used()
        connection.request("GET", "/ui/icon.svg")
        connection.getresponse().read()
        waited = max(waited, (time.monotonic() - began) * 1000)
        busy = max(busy, used() - before)
    return waited, busy


def failing(server):
    return sum(each["Value"] for each in server.ask("metrics")["Gauges"] if each["Name"].endswith(".failing_checks"))


def last_index(server):
    return int(server.ask("agent/self")["stats"]["raft"]["last_log_index"])


def step(what, condition):
    """Waits for one part of the set-up, and says how long that took."""
    began = time.monotonic()
    wait(what, condition, 300, pause=1)
    print(f"waited {time.monotonic() - began:.0f} s for {what}")


@marks.manual
def test_many_checks(options):
    program, total = options.nomadd, ALLOCATIONS * CHECKS
    server = agent(program, "server", 1, SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, ""))
    nodes = [agent(program, f"node{number}", 11 + number, NODE % (8000, 65536)) for number in range(NODES)]
    watched = [server, nodes[0]]
    for each in (server, *nodes):
        each.is_favoured = each in watched
        each.start()
    step("the nodes", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"] * len(nodes))
    server.ask("jobs", job(ALLOCATIONS, CHECKS))
    step("the services", lambda: len(server.ask("service/web0")) == ALLOCATIONS)
    ports = {each["Port"] for each in server.ask("service/web0")}
    listener = multiprocessing.Process(target=listen, args=[ports], daemon=True)
    listener.start()
    step("the deployment", lambda: server.ask("job/web/deployment")["Status"] == "successful")
    # The evaluations that follow a deployment are no writes of checks.
    step("the evaluations", lambda: all(each["Status"] != "pending" for each in server.ask("job/web/evaluations")))

    before = last_index(server)
    time.sleep(3 * INTERVAL)
    writes = last_index(server) - before
    print(f"{total} passing checks, {3 * INTERVAL} s: {writes} entries in the log")
    expect(failing(server), 0)

    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        turns = [pool.submit(longest_turn, each, is_over) for each in watched]
        began = time.monotonic()
        listener.kill()
        try:
            eventually(lambda: expect(failing(server), total), 120, pause=1)
        finally:
            is_over.set()
    print(f"all were known to fail after {time.monotonic() - began:.0f} s, in {last_index(server) - before} entries")
    for each, turn in zip(watched, turns):
        print("{}: the longest wait was {:.1f} ms, and the longest work {:.1f} ms".format(each.name, *turn.result()))
    expect(writes, 0)
    expect([turn.result()[1] <= LONGEST_TURN for turn in turns], [True, True])
