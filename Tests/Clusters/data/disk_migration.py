"""A sticky or migrating disk reaches the next allocation, even over a slow link, or an event says why not."""
import os
import pathlib
import shutil

from harness import Steps, expect, marks, reported, sandbox, steps, wait
from monitoring.page.cluster import NODE, SERVER, agent, job_file, run, running

EAGER = 'client {\n gc_interval = "1s"\n gc_max_allocs = 1\n gc_disk_usage_threshold = 1'
SIZE = 60 << 20
DRAINS = 'leave_on_terminate = true\nclient {\n drain_on_shutdown { deadline = "2m" }'

PARTS = Steps()
# Each has a job of its own name. The last one leaves a node without its agent.
REPLACEMENTS = Steps()


def slow_down_curl():
    real = shutil.which("curl")
    wrapper = pathlib.Path(sandbox.HOME, "slow-curl")
    wrapper.write_text(f'#!/bin/sh\nexec {shutil.copy(real, sandbox.HOME)} "$@" --limit-rate 6M\n')
    wrapper.chmod(0o755)
    sandbox.shell(f"mount --bind {wrapper} {real}")


@PARTS.add
def periodic_gc(server, source):
    """The periodic garbage collection of its node spares a disk that is on its way"""


@PARTS.add
def forced_gc(server, source):
    """So do the collections that an operator asks of the servers and of the node"""
    server.ask("system/gc", {}, "PUT")
    source.ask("client/gc")


@PARTS.add
def agent_restart(server, source):
    """A transfer that breaks off is repeated"""
    source.kill()
    source.start()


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


class Instance:
    """The only allocation of a new job, with data on its disk."""

    def __init__(self, server, nodes, name, key="migrate", canaries=0):
        self.server = server
        self.nodes = {node.name: node for node in nodes}
        self.name = name
        self.options = {"group": f"ephemeral_disk {{ {key} = true }}", "canaries": canaries}
        self.register(999)
        wait("the deployment", lambda: (server.ask(f"job/{name}/deployment") or {}).get("Status") == "successful")
        self.old = running(server, name)[0]
        self.source, self.target = sorted(nodes, key=lambda node: node.name != self.old["NodeName"])
        self.content = os.urandom(SIZE)
        self.file(self.old).write_bytes(self.content)

    def register(self, seconds):
        run(self.server, job_file(self.name, f"exec sleep {seconds}", **self.options))

    def file(self, allocation):
        return self.nodes[allocation["NodeName"]].data / "alloc" / allocation["ID"] / "alloc/data/db"

    def drain(self):
        self.server.ask(f"node/{self.old['NodeID']}/drain", {"DrainSpec": {"Deadline": -1}})

    def replacement(self):
        """The next allocation that runs, and its events about an empty disk."""
        new = wait("the replacement", lambda: [
            each for each in running(self.server, self.name) if each["ID"] != self.old["ID"]], 120)[0]
        messages = [event["DisplayMessage"] for event in new["TaskStates"]["main"]["Events"]]
        return new, [message for message in messages if "empty" in message]

    def expect_kept(self):
        new, messages = self.replacement()
        expect(messages, [])
        expect(self.file(new).read_bytes() == self.content, True)
        return new

    def expect_event(self, reason):
        new, messages = self.replacement()
        expect([reason in message for message in messages], [True])
        expect(self.file(new).exists(), False)


def end_drains(server):
    for node in server.ask("nodes"):
        server.ask(f"node/{node['ID']}/drain", {"DrainSpec": None, "MarkEligible": True})


@REPLACEMENTS.add
def update(server, nodes):
    """A disk survives an update of the job during its transfer"""
    instance = Instance(server, nodes, "update")
    instance.drain()
    wait("the transfer", lambda: any(instance.target.data.glob("alloc/*.fetch.*/download")))
    instance.register(998)
    wait("the third allocation", lambda: len(server.ask("job/update/allocations")) == 3)
    server.ask("system/gc", {}, "PUT")
    expect(instance.expect_kept()["JobVersion"], 1)


@REPLACEMENTS.add
def no_room(server, nodes):
    """A disk waits for a replacement that has no node at first"""
    instance = Instance(server, nodes, "no_room")
    for node in server.ask("nodes"):
        server.ask(f"node/{node['ID']}/eligibility", {"Eligibility": "ineligible"})
    instance.drain()
    wait("the stop", lambda: server.ask(f"allocation/{instance.old['ID']}")["ClientStatus"] == "complete")
    wait("the queued replacement", lambda: server.ask("job/no_room/summary")["Summary"]["app"]["Queued"])
    server.ask("system/gc", {}, "PUT")
    server.ask(f"node/{instance.old['NodeID']}/drain", {"DrainSpec": None, "MarkEligible": True})
    instance.expect_kept()


@REPLACEMENTS.add
def disk_of_canary(server, nodes):
    """A canary says that its disk is empty"""
    instance = Instance(server, nodes, "canary", canaries=1)
    instance.register(998)
    instance.expect_event("canary")


@REPLACEMENTS.add
def only_sticky(server, nodes):
    """An allocation says that its sticky disk has stayed on another node"""
    instance = Instance(server, nodes, "only_sticky", key="sticky")
    instance.drain()
    instance.expect_event("migrate is not set")


@REPLACEMENTS.add
def shutdown(server, nodes):
    """With drain_on_shutdown, the agent exits after the transfer"""
    instance = Instance(server, nodes, "shutdown")
    instance.source.process.terminate()
    instance.expect_kept()
    expect(instance.source.process.wait(30), 0)


@marks.lasts(3)
def test_disks(options):
    program = options.nomadd
    slow_down_curl()
    server = agent(program, "server", 1, SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "")).start()
    settings = (NODE % (1000, 1024)).replace("client {", EAGER).replace("client {", DRAINS)
    nodes = [agent(program, name, number, settings).start() for number, name in enumerate(("ash", "birch"), 11)]
    wait("the nodes", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"] * 2)
    run(server, job_file("db", "exec sleep 999", group="ephemeral_disk { migrate = true }"))
    wait("the deployment", lambda: (server.ask("job/db/deployment") or {}).get("Status") == "successful")
    for name, disturb in steps.by_name(PARTS).items():
        if steps.is_chosen(name):
            with reported(name):
                migrate(server, nodes, disturb)
    server.ask("job/db", method="DELETE")
    for name, scenario in steps.by_name(REPLACEMENTS).items():
        if steps.is_chosen(name):
            end_drains(server)
            with reported(name):
                scenario(server, nodes)
            server.ask(f"job/{name}", method="DELETE")
