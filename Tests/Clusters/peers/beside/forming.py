"""Three new servers of both programs form one region in every order, and again after all were killed."""
from harness import eventually, expect

from .region import Region

# Whether each server runs Nomad, in the order of their start.
ORDERS = [tuple((place == odd) == is_odd_nomad for place in range(3))
          for is_odd_nomad in (True, False) for odd in range(3)]


def run(site):
    for count, order in enumerate(ORDERS):
        names = ", ".join("Nomad" if is_nomad else "nomadd" for is_nomad in order)
        site.check(f"{names}: one region, also after a full restart", form, site, 10 * count + 1, order)


def form(site, first, order):
    numbers = list(range(first, first + len(order)))
    region = Region(site, [], [])
    try:
        for number, is_nomad in zip(numbers, order):
            region.servers.append(site.server(number, is_nomad, numbers))
            # The next one starts only when this one is in the pool, or the order would be left to chance.
            eventually(lambda: expect(len(region.servers[0].ask("agent/members")["Members"]), len(region.servers)))
        region.await_voters()
        write_everywhere(region, "before")
        region.restart(region.servers)
        region.await_voters()
        write_everywhere(region, "after")
        wanted = {"default"} | {f"{time}-{number}" for time in ("before", "after") for number in numbers}
        for server in region.servers:
            eventually(lambda: expect({each["Name"] for each in server.ask("namespaces?stale")}, wanted))
    finally:
        for server in region.servers:
            server.kill()


def write_everywhere(region, time):
    for server in region.servers:
        eventually(lambda: server.ask("namespace", {"Name": f"{time}-{server.number}"}))
