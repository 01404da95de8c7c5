"""For how long visitors suffer when another host loses its power: first the leader, then a second host of three.

    pytest -s Tests/Clusters/network/ingress/power_loss.py
"""
import concurrent.futures
import http.client
import pathlib
import time
import urllib.request

from harness import acme, eventually, expect, host, marks, sandbox, traffic
from harness.images import Image, start_docker
from network.private.site import Site, group, routed

from .site import tags

NAME = "shop.example.com"
# A route for plain HTTP orders no certificate, so no CA has to listen there.
INIT = "nomad ingress init -email ops@example.com -domain example.com -acme-server https://127.0.0.1:14000/dir"
SLOW_SECONDS = 1
WATCHED_SECONDS = 25


class Shop(Site):
    """Three servers, each with a proxy and an instance."""

    def __init__(self, traefik):
        self.hosts = routed("ash", "birch", "cedar")
        self.server = self.hosts[0]
        start_docker(self.hosts, [Image("busybox:1"), *acme.images(traefik)])
        for each in self.hosts:
            # `ingress init` would otherwise wait long for the registry's name.
            each.run("iptables -A OUTPUT -o eth0 -p udp --dport 53 -j REJECT")
        token = host.printed_tokens(self.server.run("nomadd init --client --bootstrap-expect 3"))["s"]
        for each in self.hosts[1:]:
            each.join(token, "--client")
        self.server.await_cluster(self.hosts, self.hosts)
        self.server.ask(INIT)
        web = group("web", script="hostname >local/index.html; exec httpd -h local -fp 5432")
        self.run("shop", [web.replace("provider", f"tags = {tags(NAME, 'routers.web.entrypoints=web')}\nprovider")],
                 "system")
        for each in self.hosts:
            give_certificate(each)
            eventually(lambda: expect(len({visit(each) for _ in range(6)} - {None}), 3), 120, 1)


def give_certificate(machine):
    """A proxy in use has one. `default_certificate` says what it costs to have none."""
    file = pathlib.Path(traffic.default_certificate(machine.label))
    machine.ask(f"""cd /var/lib/nomadd/alloc/*/traefik/secrets
        install -m 644 {file.with_suffix(".pem")} {file.with_suffix(".key")} .
        sed 's|{file.parent}|/secrets|' {file} >traefik/default.toml""")


def visit(machine, seconds=SLOW_SECONDS):
    """The instance that has answered; None if the request was slow or has failed."""
    request = urllib.request.Request(f"http://{machine.address}", headers={"Host": NAME})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=seconds) as reply:
            return reply.read()
    except (OSError, http.client.HTTPException):
        return None


def names(machine):
    return len(machine.run("dig +short @127.0.0.1 -p 4653 web.service.nomad").split())


def await_names(machine, count, start):
    """Returns the seconds until this host's DNS lists only so many instances."""
    while names(machine) != count and time.monotonic() - start < WATCHED_SECONDS:
        time.sleep(0.2)
    return time.monotonic() - start


def cut_off(victim, others):
    """Returns the seconds until the last slow or failing request began, at ten a second, or until DNS has followed."""
    expect(names(others[-1]), len(others) + 1)
    sandbox.shell(f"ip link set {victim.label} nomaster")
    start, visits = time.monotonic(), []
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        dns = pool.submit(await_names, others[-1], len(others), start)
        while (elapsed := time.monotonic() - start) < WATCHED_SECONDS:
            visits.append((elapsed, pool.submit(visit, others[len(visits) % len(others)])))
            time.sleep(0.1)
    bad = [elapsed for elapsed, answer in visits if not answer.result()]
    print(f"{len(others)} left: {len(bad)} of {len(visits)} slow or failing, the last at {max(bad, default=0):.1f} s")
    print(f"DNS has followed after {dns.result():.1f} s")
    return max([*bad, dns.result()])


@marks.docker
@marks.peers("traefik", "lego")
@marks.lasts(3)
def test_power_loss(options):
    host.prepare(options.bin)
    acme.install_cli(options.bin)
    site = Shop(options.traefik)
    leader = site.server.api("/v1/status/leader").partition(":")[0]
    first, second, last = sorted(site.hosts, key=lambda each: each.address != leader)
    seconds = [cut_off(first, [second, last]), cut_off(second, [last])]
    expect((seconds, max(seconds) <= 5.5), (seconds, True))
