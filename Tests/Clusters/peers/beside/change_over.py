"""The steps of docs/guide/change-over.md, there and back, while a client of each program runs jobs."""
from harness import eventually, expect, expect_in

from .region import Region


def with_snapshots(site):
    """As in a long-running cluster, a new server gets a snapshot instead of the log."""
    site.has_short_logs = True
    run(site)


def run(site):
    servers = [site.server(number, True, [1, 2, 3]) for number in (1, 2, 3)]
    region = Region(site, servers, [site.client(101, True, servers), site.client(102, False, servers)])
    if not site.check("jobs run on Nomad's servers", begin, region):
        return
    for is_nomad, name in ((False, "nomadd"), (True, "Nomad")):
        if not site.check(f"to {name}: the same records and processes", region.undisturbed, replace, region, is_nomad):
            return
        site.check(f"on {name}: templates follow", region.change_variable, since=(1, 4))
        site.check(f"on {name}: rolling update", region.roll_out)
        site.check(f"on {name}: kill -9 of the clients", region.undisturbed, region.restart, region.clients)
        site.check(f"on {name}: identities that the others placed hold", region.change_variable, since=(1, 4))
        site.check(f"on {name}: new allocations get identities", region.replace_reader, since=(1, 4))
        site.check(f"on {name}: kill -9 of all servers", region.undisturbed, region.restart, region.servers)
    site.check("stopped jobs leave no process and no service", region.stop_jobs)


def begin(region):
    region.form()
    region.roll_out()
    region.run_batch()
    region.run_system()
    if region.site.has_variables:
        region.run_reader()


def records(region):
    fields = {"jobs": ("ID", "Status", "JobModifyIndex"), "deployments": ("ID", "Status", "JobVersion"),
              "allocations": ("ID", "JobVersion", "DesiredStatus", "ClientStatus")}
    return {tuple(each[name] for name in names) for path, names in fields.items() for each in region.ask(path)}


def replace(region, is_nomad, after_each=lambda: None):
    before, leader = records(region), region.ask("status/leader")
    for old in sorted(region.servers, key=lambda each: f"{each.address}:4647" == leader):
        known = [each.number for each in region.servers]
        region.servers.append(region.site.server(max(known) + 1, is_nomad, known))
        region.await_voters()
        expect([line for line in region.servers[-1].log.read_text().splitlines() if "does not model" in line], [])
        for client in region.clients:
            eventually(lambda: expect_in(client.ask("agent/servers"), f"{region.servers[-1].address}:4647"))
        old.process.terminate()
        eventually(lambda: expect(old.process.poll() is None, False))
        region.servers.remove(old)
        region.await_voters()
        after_each()
    expect(records(region) ^ before, set())
