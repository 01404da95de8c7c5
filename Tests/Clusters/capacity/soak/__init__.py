"""Hours of mixed load on a secured cluster, to see whether memory, descriptors or threads grow. It is not in CI."""
import concurrent.futures
import contextlib
import os
import pathlib
import ssl
import time

from forming import joining
from harness import Agent, Failure, marks, sandbox
from harness.agent import favour

from . import verdict
from .load import Load

# Of one core, for the agents and the load together.
SHARE = 0.08
# Garbage is kept for a minute and the log is short, so that the live state is level after a few minutes.
SERVER = """server {
  job_gc_interval = "30s"
  job_gc_threshold = "1m"
  eval_gc_threshold = "1m"
  batch_eval_gc_threshold = "1m"
  deployment_gc_threshold = "1m"
  acl_token_gc_threshold = "1m"
  raft_snapshot_threshold = 1024
  raft_trailing_logs = 1024
}
autopilot { server_stabilization_time = "1s" }
"""
CLIENT = """plugin "raw_exec" {
  config { enabled = true }
}
telemetry { publish_allocation_metrics = true }
"""


def form():
    """Returns three servers and a client, each with the management token."""
    machines = [joining.Machine(name, number) for number, name in enumerate(("s1", "s2", "s3", "c1"), 1)]
    for machine, settings in zip(machines, (SERVER, SERVER, SERVER, CLIENT)):
        machine.config.mkdir(parents=True)
        (machine.config / "test.hcl").write_text(settings)
    first = machines[0]
    printed = joining.tokens(first.set_up("init", "--bootstrap-expect", "3"))
    for machine in machines[1:]:
        machine.set_up("join", printed[machine.name[0]])
    joining.await_cluster(first, 3, 1)
    agents = [Agent([], machine.name, machine.address) for machine in machines]
    for agent, machine in zip(agents, machines):
        agent.process = machine.process
        agent.data = machine.data
        agent.token = first.file("management.token").strip()
        agent.context = ssl.create_default_context(cafile=first.config / "tls/ca.pem")
        favour(agent.process.pid)
    agents[0].await_root_key()
    return agents


def processor_seconds():
    """The time that all processes of the sandbox have used, including those that have ended."""
    ticks = 0
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        # A process may exit while it is read. Its parent then has its time.
        with contextlib.suppress(OSError):
            ticks += sum(map(int, path.read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(agent):
    if not agent.runs:
        raise Failure(f"{agent.name} has ended with {agent.process.returncode}")
    process = pathlib.Path(f"/proc/{agent.process.pid}")
    status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
    # du complains of files that are removed while it counts, and still prints the sum.
    disk = sandbox.shell(f"du -skx {agent.data} 2>/dev/null | cut -f1")
    memory = sum(int(status[key].split()[0]) for key in ("RssAnon", "VmSwap"))
    return verdict.Sample(memory, len(os.listdir(process / "fd")), int(status["Threads"]), int(disk))


def describe(agents):
    """Says who leads, and how large the live state is. Every election raises the term."""
    try:
        address = agents[0].ask("status/leader").partition(":")[0]
        leader = next((agent.name for agent in agents if agent.address == address), "none")
        raft = agents[0].ask("agent/self")["stats"]["raft"]
        sizes = [f"{len(agents[0].ask(f'{kind}?namespace=*'))} {kind}"
                 for kind in ("jobs", "allocations", "evaluations")]
        return ", ".join([f"leader {leader}", f"term {raft['term']}", f"index {raft['applied_index']}", *sizes])
    except Failure as failure:
        return f"no answer ({failure})"


def work(load, end, share):
    """Plays rounds until `end`, and rests after each so that the sandbox uses `share` of one core."""
    while (start := time.monotonic()) < end and all(agent.runs for agent in load.agents):
        before = processor_seconds()
        load.play_round()
        # The agents also work during the rest. The limit keeps the load going if that alone exceeds the share.
        while (rest := min(start + (processor_seconds() - before) / share, start + 60) - time.monotonic()) > 0:
            time.sleep(rest)


@marks.manual
def test_soak(options):
    joining.PROGRAMS = options.bin
    verdict.check_itself()
    print(f"the agents' logs and failures.log are in {sandbox.HOME}")
    agents = form()
    load = Load(agents)
    samples = {agent.name: [] for agent in agents}
    start = time.monotonic()
    before = processor_seconds()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work, load, start + options.minutes * 60, SHARE)
        for minute in range(1, options.minutes + 1):
            if concurrent.futures.wait([worker], start + minute * 60 - time.monotonic()).done:
                worker.result()
            for agent in agents:
                samples[agent.name].append(measure(agent))
            share = (processor_seconds() - before) / (time.monotonic() - start)
            print(f"{minute:3} min: {load.operations} operations in {load.round} rounds, "
                  f"{sum(load.failed.values())} failed, {share:.1%} of a core, {describe(agents)}")
            print("   ", " | ".join(f"{name} {series[-1]}" for name, series in samples.items()))
    worker.result()
    verdict.print_slopes(samples)
    print(f"failed steps: {dict(load.failed)}")
    if found := verdict.objections(samples, load.tried, load.failed):
        raise Failure("; ".join(found))
    print("Memory, descriptors and threads of every agent are level.")
