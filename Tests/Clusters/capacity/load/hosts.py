"""Prints what real hosts cost with an older build and with this one, and draws that for a growing cluster.

    pytest -s Tests/Clusters/capacity/load/hosts.py --old-bin DIR [--only 'fleet|idle|release|chart']
        [--size hosts=24] [--output DIR] [--write-docs]

--size changes `SIZES`. The chart goes to --output, by default .build, and with --write-docs into the documentation.
A missed target is printed, and fails nothing. Every measurement gets a new cluster in a sandbox of its own.
"""
import collections
import concurrent.futures
import itertools
import os
import pathlib
import statistics
import time
import types

import pytest

from harness import Failure, eventually, expect, in_turn, marks, sandbox, side_by_side, wait

from .chart import draw
from .servers import chosen_sizes
from .site import Site, processes_of, processor_seconds

SIZES = {
    # release: the service has two instances for each host.
    "hosts": 48,
    # fleet: simulated nodes with ten instances each, of which `rate` are removed in a second. Only the real hosts
    # follow the catalog, because a server of 0.1.0 would need several cores for all.
    "nodes": 500, "real": 24, "rate": 5, "seconds": 20,
    # idle: a shorter time would miss what an agent does once a minute.
    "idle_hosts": 3, "idle_seconds": 60,
    # chart: at each size, so many instances of the service of `release` are replaced. 96 hosts overwhelm two cores.
    "chart": "12,24,48", "changes": 10,
}


# The measurements, each in its sandbox.

def serve(site, hosts):
    site.grow(hosts)
    site.submit("web", 2 * hosts)
    site.await_deployment("web")
    site.use_name("web.service.nomad")


def measure_release(programs, hosts):
    site = Site(programs)
    serve(site, hosts)

    def release():
        site.submit("web", 2 * hosts, version=1)
        site.await_deployment("web")

    cost = site.cost(release)
    expect(site.ask("job/web/deployment")["TaskGroups"]["main"]["HealthyAllocs"], 2 * hosts)
    return cost.sent_bytes / 1e6, cost.processor_seconds, cost.seconds


class Removals:
    """Takes instances out of the catalog at a fixed rate, and times how long some hosts still answer with them."""

    def __init__(self, site, rate):
        self.site, self.rate, self.delays = site, rate, []
        self.pending = {resolver: collections.deque() for resolver in site.resolvers[::6]}

    @staticmethod
    def name(instance):
        return f"{instance['ServiceName']}.service.{instance['Namespace']}.nomad"

    def is_listed(self, instance, resolver):
        return instance["Address"] in resolver.addresses(self.name(instance))

    def play(self, instances):
        due = time.monotonic()
        for each in instances:
            for resolver in self.pending:
                if not self.is_listed(each, resolver):
                    raise Failure(f"DNS lacks {each}, and has {resolver.addresses(self.name(each))}")
            for queue in self.pending.values():
                queue.append((each, time.monotonic()))
            self.site.ask(f"service/{each['ServiceName']}/{each['ID']}?namespace={each['Namespace']}", method="DELETE")
            due += 1 / self.rate
            self.look()
            while time.monotonic() < due:
                time.sleep(0.004)
                self.look()

    def look(self):
        """Returns how many removals have yet to arrive."""
        for resolver, queue in self.pending.items():
            while queue and not self.is_listed(queue[0][0], resolver):
                self.delays.append(time.monotonic() - queue.popleft()[1])
        return sum(map(len, self.pending.values()))


def measure_fleet(programs, tools, nodes, real, rate, seconds):
    site, count = Site(programs), rate * seconds
    run = site.start_fleet(types.SimpleNamespace(bin=tools), f"-c {nodes} -allocations 10 -R 0 -followers 0").run
    # Deployments that still end would count as the cost of the server alone.
    wait("the fleet's deployments", lambda: all(
        each["Status"] == "successful" for each in site.ask(f"deployments?namespace={run}")), 120, 1)
    # The services take turns, and each keeps an instance.
    services = [site.ask(f"service/{run}-{number}?namespace={run}")[1:] for number in range(min(nodes, 2 * count))]
    instances = list(itertools.chain(*zip(*services)))
    if len(instances) < count + count // 2:
        raise Failure(f"{nodes} nodes have too few instances for {seconds} s")
    alone = site.cost(lambda: Removals(site, rate).play(instances[count:count + count // 2]))
    site.grow(real)
    site.use_name(Removals.name(instances[0]))
    # A host that has just joined still reports on its tunnels.
    time.sleep(5)
    removals = Removals(site, rate)
    followed = site.cost(lambda: removals.play(instances[:count]))
    eventually(lambda: expect(removals.look(), 0), 60, 0.004)
    base, total = (1000 * each.processor_seconds / each.seconds for each in (alone, followed))
    print(f"  {programs}: the server needs {base:.1f} ms a second without the real hosts, and {total:.1f} with them")
    return statistics.median(removals.delays) * 1000, max(removals.delays) * 1000, (total - base) / real


def measure_idle(programs, hosts, seconds):
    site = Site(programs)
    site.grow(hosts)

    def read():
        """Nothing else starts processes in this sandbox. A new thread counts as one."""
        return (sum(map(processor_seconds, processes_of(site.hosts))),
                int(pathlib.Path("/proc/loadavg").read_text().split()[-1]))

    # The first handshakes and probes of the tunnels belong to joining.
    time.sleep(10)
    before = eventually(read, pause=0)
    time.sleep(seconds)
    spent, started = ((last - first) / seconds / hosts for first, last in zip(before, eventually(read, pause=0)))
    return spent * 1000, started * 60


def measure_growth(programs, sizes, changes):
    """Returns the points up to the first size that this machine cannot run."""
    site, points = Site(programs), []

    def replace(allocations, count):
        before = site.ask("job/web/summary")["Summary"]["main"]["Complete"]
        for number, each in enumerate(allocations, 1):
            site.ask(f"allocation/{each}/stop", method="PUT")
            wanted = {"Running": count, "Complete": before + number}
            site.await_answer("job/web/summary", lambda found: wanted.items() <= found["Summary"]["main"].items())
            # Changes that came faster would reach a client together, and cost less.
            time.sleep(0.2)

    try:
        for hosts in sizes:
            serve(site, hosts)
            chosen = [each["AllocID"] for each in site.ask("service/web")][:changes]
            cost = site.cost(lambda: replace(chosen, 2 * hosts))
            points.append((hosts, cost.sent_bytes / 1000 / len(chosen), cost.processor_seconds * 1000 / len(chosen)))
            print("  {}: with {} hosts, {:,.0f} kB and {:.1f} ms for an instance".format(programs, *points[-1]))
    except (Failure, OSError) as failure:
        print(f"  {programs}: no figure for {hosts} hosts: {failure}")
    return points


# The table.

def figure(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


class Table:
    def __init__(self, options):
        self.options, self.size, self.lines = options, chosen_sizes(SIZES, options), collections.defaultdict(list)
        self.builds = {"old": options.old_bin, "new": options.bin}

    def on_each(self, measure, *arguments, at_once=1):
        """Returns the result of each build."""
        def run(build):
            start = time.monotonic()
            result = sandbox.call(f"{sandbox.HOME}/{measure.__name__}-{build}", measure, self.builds[build], *arguments)
            print(f"  {measure.__name__}, {build}, after {time.monotonic() - start:.0f} s: {result}\n", end="")
            return result

        with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
            runs = [pool.submit(run, build) for build in self.builds]
        return [each.result() for each in runs]

    def add(self, step, name, values, factor=None, limit=None):
        old, new = values
        target = f"{factor}" if factor else f"at most {limit}" if limit else ""
        if factor and min(values) <= 0:
            target += ", lost in the noise"
        elif factor and old < factor * new or limit and new > limit:
            target += ", missed"
        line = f"| {name} | {figure(old)} | {figure(new)} | {figure(old / new) if min(values) > 0 else ''} | {target} |"
        self.lines[step].append(line)
        print(f"{line}\n", end="")


def release(table):
    hosts = table.size.hosts
    sent, spent, seconds = zip(*table.on_each(measure_release, hosts))
    table.add(release, f"{hosts} hosts, {2 * hosts} instances released one at a time: the server sends, MB", sent, 30)
    table.add(release, "the server's processor time for that, s", spent, 5)
    table.add(release, "the release lasts, s", seconds)


def fleet(table):
    size = table.size
    median, worst, spent = zip(
        *table.on_each(measure_fleet, table.options.bin, size.nodes, size.real, size.rate, size.seconds))
    table.add(fleet, f"{size.nodes:,} nodes, {10 * size.nodes:,} instances, {size.rate} changes a second: "
                     "until a client's DNS has a change, median, ms", median, 50)
    table.add(fleet, "the same at worst, ms", worst, 50)
    table.add(fleet, f"the server's processor time for each of {size.real} real clients, ms a second", spent, 12)


def idle(table):
    spent, started = zip(*table.on_each(measure_idle, table.size.idle_hosts, table.size.idle_seconds, at_once=2))
    table.add(idle, f"one of {table.size.idle_hosts} idle hosts, with its agent's programs, ms a second", spent, 4)
    table.add(idle, "its new processes a minute", started, limit=6)


def chart(table):
    sizes = sorted(map(int, table.size.chart.split(",")))
    lines = table.on_each(measure_growth, sizes, table.size.changes)
    if not any(lines):
        raise Failure("no size could be measured")
    folder = sandbox.ROOT / "docs/internals" if table.options.write_docs else table.options.output
    file = pathlib.Path(folder or sandbox.ROOT / ".build", "catalog-feed.svg")
    file.parent.mkdir(parents=True, exist_ok=True)
    titles = ["kB that the server sends for a replaced instance", "ms of its processor for a replaced instance"]
    file.write_text(draw(titles, "real hosts", dict(zip(table.builds, lines))))
    print(f"Wrote {file}.")
    expect([len(each) for each in lines], [len(sizes)] * 2)


@marks.manual
@marks.root
def test_cost_of_hosts(options):
    if not options.old_bin:
        pytest.skip("name the directory of the old programs with --old-bin")
    table = Table(options)
    # These two mostly wait.
    side_by_side([fleet, idle], table)
    in_turn([release], table)
    print("\n| | old | new | old / new | target |", "|---" * 5 + "|",
          *table.lines[release], *table.lines[fleet], *table.lines[idle],
          f"\nThe load average is {os.getloadavg()[1]:.1f}, on {os.cpu_count()} cores.", sep="\n")
    in_turn([chart], table)
