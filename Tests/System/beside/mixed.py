"""A short run of what matters most: one region with ACLs that has servers and clients of both programs."""
from harness import eventually, expect_in

from . import access, clients
from .region import Region


def run(site):
    access.enable(site)
    home = 'authoritative_region = "global"'
    servers = [site.server(number, number == 1, [1, 2, 3], more=home) for number in (1, 2, 3)]
    region = Region(site, servers, [site.client(101, True, servers), site.client(102, False, servers)])
    access.bootstrap(servers[0])
    if not site.check("servers and clients of both form a region", region.form):
        return
    site.check("service job", region.roll_out)
    site.check("rolling update", region.roll_out)
    site.check("templates follow variables and services", region.run_reader)
    site.check("alloc exec and fs on each client", reach_tasks, region)
    site.check("kill -9 of a server and a client of nomadd: the same processes", region.undisturbed, region.restart,
               [servers[1], region.clients[1]])
    site.check("stopped jobs leave no process and no service", region.stop_jobs)


def reach_tasks(region):
    for allocation, server in zip(region.running("reader"), region.servers[1:]):
        expect_in(server.command(f"alloc fs {allocation['ID']} main/local/file"), "word")
        eventually(lambda: clients.execute(server, allocation["ID"]))
