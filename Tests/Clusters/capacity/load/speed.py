"""Prints the table of nomadd's speed beside Nomad's, and draws a ramp of both.

    pytest -s Tests/Clusters/capacity/load/speed.py [--only 'fleet|ramp'] [--size clients=5000]
        [--output DIR]

The rows are the functions in `ROWS`, and --size changes `SIZES`. --output keeps the reports.
A missed target is printed, and fails nothing. Every measurement gets new servers.
"""
import os
import pathlib
import re
import shutil
import statistics
import time

import pytest

from harness import Steps, in_turn, sandbox

from .servers import Bench, Servers, chosen_sizes

SIZES = {
    # fleet: usage is measured for `seconds`, then the leader is killed. With 5,000 nodes, a new leader marks none down
    # in its first 240 s, and Nomad's in its first 300 s. On two cores, Nomad cannot start the services of so many.
    "clients": 2000, "seconds": 60, "after_kill": 320,
    # ramp
    "ramp_from": 500, "ramp_to": 8000, "ramp_step": 100, "ramp_seconds": 20,
    # Further options of `load`, for both of the above.
    "flags": "",
    # registrations and heartbeats
    "rounds": 3, "rpc_seconds": 3,
    # placements and requests
    "nodes": 1000, "small_jobs": 500, "large_jobs": 40,
    # "nomadd" or "nomad" leaves the other out.
    "programs": "nomadd,nomad",
}

ROWS = Steps()


class Table:
    def __init__(self, options):
        self.size = chosen_sizes(SIZES, options)
        self.options, self.lines = options, []
        programs = {"nomadd": [options.nomadd], "nomad": [options.nomad, "agent"]}
        self.programs = {name: words for name, words in programs.items() if name in self.size.programs.split(",")}

    def on_each(self, measure):
        """Returns, for each figure that `measure` returns, its values for the programs."""
        results = []
        for name, program in self.programs.items():
            cluster = Servers(self.options, program)
            try:
                results.append(measure(name, cluster))
            finally:
                cluster.kill()
        return list(zip(*results))

    def add(self, name, values, target=None, is_cost=False):
        ratio = 0
        if len(values) == 2 and all(values):
            ratio = values[1] / values[0] if is_cost else values[0] / values[1]
        cells = [f"{value:,.0f}" if value >= 100 else f"{value:.3g}" for value in values]
        cells += [f"{ratio:.1f}" if ratio else "", f"{target or ''}{', missed' if 0 < ratio < (target or 0) else ''}"]
        self.lines.append(f"| {name} | {' | '.join(cells)} |")

    def keep(self, bench, name):
        print(re.sub(r"(?m)^  (measuring|registering|starting|removing|waiting) .*\n", "", bench.output))
        if self.options.output:
            os.makedirs(self.options.output, exist_ok=True)
            for file in bench.folder.glob("*.*"):
                shutil.copy(file, f"{self.options.output}/{name}{file.suffix}")

    def load(self, cluster, words):
        flags = " ".join(cluster.authority.issue("client").flags)
        return Bench(self.options, f"load {words} {flags} {self.size.flags}", cluster.environment)

    def finish(self, bench, name):
        """Returns the report. It counts even if the servers were too exhausted for the clean-up."""
        bench.process.wait()
        self.keep(bench, name)
        return bench.report

    def rpc(self, cluster, words, figure):
        leader, flags = cluster.leader(), " ".join(cluster.authority.issue("client").flags)
        words = (f"rpc {words} -address {leader.address}:4647 -pid {leader.process.pid} {flags} "
                 f"-duration {self.size.rpc_seconds}s -json report.json")
        runs = (Bench(self.options, words, cluster.environment) for _ in range(self.size.rounds))
        return statistics.median(run.end(0) and run.report[figure] for run in runs)

    def scale(self, words, row):
        """`scale` starts one server of each program, without TLS and ACLs."""
        agents = [f"{flag}={' '.join(program)}" for flag, program in zip(("-agent", "-beside"), self.programs.values())]
        text = sandbox.shell(f"{self.options.bin}/nomad-bench scale -limit 1h -nodes {self.size.nodes} {words} "
                             + " ".join(f"'{agent}'" for agent in agents))
        print(text)
        cells = re.search(rf"(?m)^\| {row} +\|(.*)", text)[1].split("|")[:len(agents)]
        return [float(cell.split()[0].replace(",", "")) for cell in cells]


def usage(cluster):
    """The processor seconds of all servers together, and their resident and their anonymous megabytes."""
    texts = [pathlib.Path(f"/proc/{each.process.pid}/stat").read_text() for each in cluster.servers]
    rows = [text.split(") ")[1].split() for text in texts]
    status = "".join(pathlib.Path(f"/proc/{each.process.pid}/status").read_text() for each in cluster.servers)
    return (sum(int(row[11]) + int(row[12]) for row in rows) / os.sysconf("SC_CLK_TCK"),
            *(sum(map(int, re.findall(rf"{key}:\s+(\d+)", status))) * 1024 / 1e6 for key in ("VmRSS", "RssAnon")))


@ROWS.add
def fleet(table):
    size = table.size

    def measure(name, cluster):
        bench = table.load(cluster, f"-c {size.clients} -d {size.seconds + size.after_kill}s").await_measuring()
        before, *_ = usage(cluster)
        time.sleep(size.seconds)
        after, *megabytes = usage(cluster)
        cluster.leader().kill()
        stage = table.finish(bench, f"fleet-{name}")["stages"][0]
        return ((after - before) / size.seconds, *megabytes, max(each["gapMillis"] for each in stage["outages"]),
                stage["nodesDown"], sum(row["failed"] for row in stage["rows"]))

    cores, resident, anonymous, gap, down, failed = table.on_each(measure)
    table.add(f"{size.clients:,} clients at work: cores of all servers", cores, 4, is_cost=True)
    table.add("their anonymous memory, MB", anonymous, 10, is_cost=True)
    table.add("their resident memory, with mapped files, MB", resident, is_cost=True)
    table.add("gap when the leader is killed, ms", gap, is_cost=True)
    table.add(f"nodes marked down, until {size.after_kill} s later", down, is_cost=True)
    table.add("failed requests", failed, is_cost=True)


@ROWS.add
def registrations(table):
    for count in (64, 1024):
        words = f"-method register -streams {count // 4}"
        rates, = table.on_each(lambda _, cluster: [table.rpc(cluster, words, "callsPerSecond")])
        table.add(f"durable registrations a second, {count:,} outstanding", rates, 8)


@ROWS.add
def placements(table):
    jobs = table.size.small_jobs
    rates = table.scale(f"-jobs {jobs} -count 10 -steps=", "placed")
    table.add(f"placements a second, as {jobs} jobs of 10", rates, 30)


@ROWS.add
def requests(table):
    costs = table.scale(f"-jobs {table.size.large_jobs} -steps requests", "processor: geometric mean")
    table.add("processor time of the everyday requests, geometric mean, ms", costs, 5, is_cost=True)


@ROWS.add
def heartbeats(table):
    words = "-method heartbeat -write-each"
    rates, = table.on_each(lambda _, cluster: [1e6 / table.rpc(cluster, words, "serverMicrosPerCall")])
    table.add("heartbeats per second of the leader's processor, a write for each", rates, 8)


@ROWS.add
def ramp(table):
    size = table.size

    def measure(name, cluster):
        bench = table.load(
            cluster, f"-c {size.ramp_from} -up-to {size.ramp_to} -step {size.ramp_step} -d {size.ramp_seconds}s")
        stages = table.finish(bench, f"ramp-{name}")["stages"]
        return max((each["clients"] for each in stages if not each["problems"]), default=0), bench.file("json")

    largest, files = table.on_each(measure)
    table.add(f"largest fleet that kept the limits, of at most {size.ramp_to:,}", largest)
    if len(files) == 2:
        both = Bench(table.options, f"compare {files[0]} {files[1]} -html ramp.html -svg ramp.svg")
        both.end(0)
        table.keep(both, "ramp")


@pytest.mark.manual
@pytest.mark.peers("nomad")
def test_speed(options):
    table = Table(options)
    in_turn(ROWS, table)
    print(f"\n| | {' | '.join(table.programs)} | ratio | target |", "|---" * (len(table.programs) + 3) + "|",
          *table.lines, f"\nThe load average is {os.getloadavg()[1]:.1f}, on {os.cpu_count()} cores.", sep="\n")
