"""A short run of what matters most: one region with ACLs that has servers and clients of both programs."""
from harness import eventually, expect, expect_in

from . import access, clients
from .region import Region

ROUNDS = 10


def run(site):
    access.enable(site)
    home = 'authoritative_region = "global"'
    servers = [site.server(number, number == 1, [1, 2, 3], more=home) for number in (1, 2, 3)]
    region = Region(site, servers, [site.client(101, True, servers), site.client(102, False, servers)])
    access.bootstrap(servers[0])
    if not site.check("servers and clients of both form a region", region.form):
        return
    # One of nomadd's servers may win the first election. Requests that meet its handover can fail.
    site.check("Nomad's server leads", eventually, lambda: expect(
        {server.ask("status/leader") for server in servers}, {f"{servers[0].address}:4647"}))
    # A further region of nomadd alone, with a leader and a follower.
    away = [site.server(number, False, [1, 11, 12], 2, "away", home) for number in (11, 12)]
    site.check("service job", region.roll_out)
    site.check("rolling update", region.roll_out)
    site.check("templates follow variables and services", region.run_reader)
    site.check("alloc exec and fs on each client", reach_tasks, region)
    site.check("a follower takes a new token for the event stream", follow_events, servers[0], servers[1:])
    site.check("a global token works, and ends, at once in the region that was asked", use_global_tokens, away)
    site.check("Nomad's command points at the page", lambda: expect_in(
        servers[1].command("node status"), f"{servers[1].url}/ui/clients"))
    site.check("kill -9 of a server and a client of nomadd: the same processes", region.undisturbed, region.restart,
               [servers[1], region.clients[1]])
    site.check("stopped jobs leave no process and no service", region.stop_jobs)


def reach_tasks(region):
    for allocation, server in zip(region.running("reader"), region.servers[1:]):
        expect_in(server.command(f"alloc fs {allocation['ID']} main/local/file"), "word")
        eventually(lambda: clients.execute(server, allocation["ID"]))


def follow_events(leader, followers):
    """Nomad 1.11.3 tells its followers of a commit only with its next message, up to 100 ms later."""
    for server in followers * ROUNDS:
        headers = {"X-Nomad-Token": leader.ask("acl/token", {"Type": "management"})["SecretID"]}
        expect(server.request("/v1/event/stream", headers=headers, is_stream=True)[0], 200)
    unknown = {"X-Nomad-Token": access.SECRET.replace("1", "2")}
    expect(followers[0].request("/v1/event/stream", headers=unknown, is_stream=True)[0], 403)


def use_global_tokens(servers):
    for server in servers:
        eventually(lambda: server.ask("jobs"))
    for number, server in enumerate(servers * (ROUNDS // 2)):
        name = f"fresh-{number}"
        server.ask(f"acl/policy/{name}", {"Name": name, "Rules": access.RULES})
        token = server.ask("acl/token", {"Type": "client", "Policies": [name], "Global": True})
        expect(access.status(server, "nodes", token["SecretID"]), 200)
        server.ask(f"acl/token/{token['AccessorID']}", method="DELETE")
        expect(access.status(server, "nodes", token["SecretID"]), 403)
