"""A Consul agent that has no server at first. Consul 1.7.3 accepts services all the same, and runs their checks."""
import subprocess

from harness import eventually, expect, marks, sandbox
from harness.consul import Consul

from .site import Site, check


def a_deployment_waits_for_the_catalog_and_an_outage_restarts_nothing(site):
    site.run("lone", check(more='check_restart {\nlimit = 3\ngrace = "10s"\n}'), deadline="5m")
    site.await_events("lone", "Consul's catalog is not available", "No known Consul servers")
    expect(site.deployment("lone"), "running")
    site.await_cause("lone", "catalog is not available")
    server = subprocess.Popen([site.consul.program, "agent", "-dev", "-node", "server", "-bind", "127.0.0.3",
                               "-client", "127.0.0.3", "-retry-join", "127.0.0.1"], **sandbox.log("consul-server"))
    try:
        site.await_deployment("lone")
        expect(len(site.consul.instances("lone")), 1)
        eventually(lambda: expect(site.verdicts("lone"), []))
    finally:
        server.kill()
        server.wait()
    site.await_cause("lone", "catalog is not available")
    expect((site.restarts("lone"), len(site.allocations("lone"))), (0, 1))


@marks.peers("consul")
@marks.lasts(1)
def test_catalog(options):
    consul = Consul(options.consul, {"server": False, "bootstrap": False}, has_leader=False)
    site = Site([options.nomadd], consul).await_consul()
    a_deployment_waits_for_the_catalog_and_an_outage_restarts_nothing(site)
