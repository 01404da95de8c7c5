"""An ephemeral disk that migrates over a slow link survives garbage collection and a restart of its agent."""
import argparse
import os
import pathlib
import shutil

from harness import expect, sandbox, wait
from page.cluster import NODE, SERVER, agent, job_file, run, running

EAGER = 'client {\n gc_interval = "1s"\n gc_max_allocs = 1\n gc_disk_usage_threshold = 1'
SIZE = 60 << 20


def slow_down_curl():
    real = shutil.which("curl")
    wrapper = pathlib.Path(sandbox.HOME, "slow-curl")
    wrapper.write_text(f'#!/bin/sh\nexec {shutil.copy(real, sandbox.HOME)} "$@" --limit-rate 6M\n')
    wrapper.chmod(0o755)
    sandbox.shell(f"mount --bind {wrapper} {real}")


def periodic_gc(server, source):
    """The periodic garbage collection of its node spares a disk that is on its way"""


def forced_gc(server, source):
    """So do the collections that an operator asks of the servers and of the node"""
    server.ask("system/gc", {}, "PUT")
    source.ask("client/gc")


def agent_restart(server, source):
    """A transfer that breaks off is repeated"""
    source.kill()
    source.start()


PARTS = {part.__name__: part for part in (periodic_gc, forced_gc, agent_restart)}


def migrate(server, nodes, disturb):
    old = wait("the instance", lambda: running(server, "db"))[0]
    source, target = sorted(nodes, key=lambda node: node.name != old["NodeName"])
    content = os.urandom(SIZE)
    (source.data / "alloc" / old["ID"] / "alloc/data/db").write_bytes(content)
    server.ask(f"node/{old['NodeID']}/drain", {"DrainSpec": {"Deadline": -1}})
    wait("the transfer", lambda: any(file.stat().st_size for file in target.data.glob("alloc/*.fetch.*/download")))
    disturb(server, source)
    new = wait("the replacement", lambda: running(server, "db"), 120)[0]
    messages = [event["DisplayMessage"] for event in new["TaskStates"]["main"]["Events"]]
    expect([message for message in messages if "empty" in message], [])
    expect((target.data / "alloc" / new["ID"] / "alloc/data/db").read_bytes() == content, True)
    server.ask("system/gc", {}, "PUT")
    wait("the removal of the old disk", lambda: not (source.data / "alloc" / old["ID"]).exists())
    server.ask(f"node/{old['NodeID']}/drain", {"DrainSpec": None, "MarkEligible": True})
    print(f"ok  {disturb.__doc__}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default=sandbox.ROOT / ".build/debug", help="the folder with nomadd")
    parser.add_argument("--part", choices=PARTS, action="append")
    options = parser.parse_args()
    program = os.path.abspath(f"{options.bin}/nomadd")
    sandbox.enter()
    slow_down_curl()
    server = agent(program, "server", 1, SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "")).start()
    settings = (NODE % (1000, 1024)).replace("client {", EAGER)
    nodes = [agent(program, name, number, settings).start() for number, name in enumerate(("ash", "birch"), 11)]
    wait("the nodes", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"] * 2)
    run(server, job_file("db", "exec sleep 999", group="ephemeral_disk { migrate = true }"))
    wait("the deployment", lambda: (server.ask("job/db/deployment") or {}).get("Status") == "successful")
    for name in options.part or PARTS:
        migrate(server, nodes, PARTS[name])
