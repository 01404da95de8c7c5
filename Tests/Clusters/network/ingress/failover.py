"""The site's address follows the healthy hosts: on a link, through a real BIND, and at stand-ins for providers."""
import contextlib
import pathlib
import subprocess
import threading
import time
import types

from harness import Steps, acme, eventually, expect, expect_in, host, in_turn, marks, sandbox, wait
from harness.steps import passed

from .power_loss import INIT, NAME, Shop, visit
from .providers import TOKEN, URL, Providers

FLOATING = types.SimpleNamespace(address="10.0.0.200")
SECRET = "c2VjcmV0LW9mLXRoZS10ZXN0LXpvbmUtMDEyMzQ1Njc="
BIND = """options {{ directory "{folder}"; pid-file none; session-keyfile none; recursion no; dnssec-validation no;
  listen-on port 5300 {{ {address}; }}; listen-on-v6 {{ none; }}; }};
controls {{ }};
key hook {{ algorithm hmac-sha256; secret "{secret}"; }};
zone "example.com" {{ type primary; file "zone"; allow-update {{ key hook; }}; }};
"""
ZONE = "$TTL 60\n@ SOA ns ops 1 60 60 60 60\n@ NS ns\nns A 192.0.2.1\nshop A 192.0.2.200\n"
STEPS = Steps()


def holders(site):
    return [each for each in site.hosts if f" {FLOATING.address}/" in each.run("ip -o address")]


def settled(site):
    """The one host that has the address, once all three serve."""
    def check():
        expect(len({visit(FLOATING) for _ in range(6)} - {None}), 3)
        expect([visit(each) is not None for each in site.hosts], [True] * 3)
        found = holders(site)
        expect(len(found), 1)
        return found[0]

    return eventually(check, 180, 0.5)


@contextlib.contextmanager
def cut_off(*victims):
    for victim in victims:
        # The sandbox is the router, and would answer on the bare cable too.
        sandbox.shell(f"sysctl -qw net.ipv4.conf.{victim.label}.arp_ignore=8; ip link set {victim.label} nomaster")
    try:
        yield
    finally:
        for victim in victims:
            sandbox.shell(f"ip link set {victim.label} master switch")


@contextlib.contextmanager
def no_visit_fails():
    answers, is_over = [], threading.Event()

    def keep_visiting():
        while not is_over.wait(0.05):
            answers.append(visit(FLOATING, 5))

    visitor = threading.Thread(target=keep_visiting)
    visitor.start()
    try:
        yield
    finally:
        is_over.set()
        visitor.join()
    expect((answers.count(None), len(answers) > 0), (0, True))


def addresses(hosts):
    return sorted(each.address for each in hosts)


def credentials(site, **items):
    site.server.ask(f"nomad var put -force -namespace ingress failover {' '.join(map('='.join, items.items()))}")


@STEPS.add
def an_address_that_cannot_float_is_refused(site):
    expect_in(site.server.run(f"{INIT} -address {site.hosts[1].address}", 1), "is the address of birch")
    expect_in(site.server.run(f"{INIT} -hook hetzner", 1), "Add -floating-ip")
    for address, cause in ((sandbox.ADDRESS, "another machine on the link has"), ("192.0.2.7", "no network of the")):
        status, output = site.server.attempt(f"{INIT} -address {address}")
        expect_in(output, cause)
        expect(status != 0, True)
        expect([each for each in site.hosts if f" {address}/" in each.run("ip -o address")], [])


@STEPS.add
def one_host_holds_the_address_and_keeps_it_through_a_restart(site):
    site.server.run(f"{INIT} -address {FLOATING.address}")
    expect(visit(FLOATING, 5) is not None, True)
    holder = settled(site)
    expect_in(site.server.attempt("nomad ingress status")[1], f"{FLOATING.address}, on {holder.name}")
    with no_visit_fails():
        holder.run("systemctl restart nomadd")
        holder.await_cluster(site.hosts, site.hosts)
    expect(holder.api("/v1/agent/self")["member"]["Addr"], holder.address)


@STEPS.add
def a_leader_that_is_cut_off_loses_the_address_and_gives_it_up(site):
    holder = settled(site)
    if holder.address not in holder.api("/v1/status/leader"):
        holder.ask(f"nomad operator raft transfer-leadership -peer-address {holder.address}:4647")
    with cut_off(holder):
        start = time.monotonic()
        wait("a visit", lambda: visit(FLOATING))
        passed("from the cut to the next visit", f"{time.monotonic() - start:.1f} s")
        wait("the former holder to let go", lambda: holder not in holders(site))
    expect(settled(site) is holder, False)


@STEPS.add
def a_drain_costs_no_visit(site):
    holder = settled(site)
    with no_visit_fails():
        holder.run("nomad node drain -self -enable -yes")
        wait("the address to leave", lambda: holder not in holders(site))
    holder.run("nomad node drain -self -disable -yes")
    settled(site)


@STEPS.add
def the_address_stays_while_there_is_no_leader(site):
    holder = settled(site)
    others = [each for each in site.hosts if each is not holder]
    with no_visit_fails():
        for each in others:
            each.kill()
        # This is longer than the lifetime of an address that nobody renews.
        time.sleep(14)
    for each in others:
        each.start()
    settled(site)


@STEPS.add
def the_hook_sets_records_in_bind_and_never_removes_the_last(site):
    def records():
        return sorted(sandbox.shell(f"dig +short -p 5300 @{sandbox.ADDRESS} {NAME} || true").split())

    folder = pathlib.Path(sandbox.HOME, "bind")
    folder.mkdir()
    (folder / "zone").write_text(ZONE)
    (folder / "named.conf").write_text(BIND.format(folder=folder, address=sandbox.ADDRESS, secret=SECRET))
    subprocess.Popen([site.bind, "-g", "-n1", "-c", folder / "named.conf"], **sandbox.log("named"))
    eventually(lambda: expect(records(), ["192.0.2.200"]))
    key = dict(RFC2136_NAMESERVER=f"{sandbox.ADDRESS}:5300", RFC2136_TSIG_KEY="hook")
    credentials(site, **key, RFC2136_TSIG_SECRET="d3Jvbmc=")
    status, output = site.server.attempt(f"{INIT} -address {FLOATING.address} -hook rfc2136 -record {NAME}")
    expect_in(output, "The hook rfc2136 fails")
    expect((status != 0, records()), (True, ["192.0.2.200"]))
    eventually(lambda: expect_in(site.server.attempt("nomad status")[1], "hook"))
    credentials(site, **key, RFC2136_TSIG_SECRET=SECRET)
    eventually(lambda: expect(records(), addresses(site.hosts)), 180)
    holder = settled(site)
    with cut_off(holder):
        eventually(lambda: expect(records(), addresses(set(site.hosts) - {holder})))
    eventually(lambda: expect(records(), addresses(site.hosts)), 180)
    site.server.run("nomad job stop -yes -namespace ingress ingress")
    wait("the proxies to stop", lambda: not any(map(visit, site.hosts)))
    expect(records() != [], True)


@STEPS.add
def the_hook_calls_the_providers(site):
    providers = Providers(site.hosts, FLOATING.address, NAME)
    credentials(site, HCLOUD_TOKEN=TOKEN, HCLOUD_ENDPOINT=f"{URL}/hetzner", DO_AUTH_TOKEN=TOKEN,
                DO_API_URL=f"{URL}/digitalocean", CF_DNS_API_TOKEN=TOKEN, CLOUDFLARE_BASE_URL=f"{URL}/cloudflare")
    for hook in ("hetzner", "digitalocean", "cloudflare"):
        def is_followed(hosts):
            if hook in providers.assigned:
                expect([providers.holder(hook)], addresses(set(holders(site)) & hosts))
            else:
                expect(sorted(providers.records.values()), addresses(hosts))

        record = "" if hook in providers.assigned else NAME
        site.server.ask(f"{INIT} -address {FLOATING.address} -hook {hook} -record={record}")
        holder = settled(site)
        eventually(lambda: is_followed(set(site.hosts)))
        with cut_off(holder):
            eventually(lambda: is_followed(set(site.hosts) - {holder}))
        settled(site)
    expect(providers.fewest_records, 1)


@STEPS.add
def without_the_option_no_host_keeps_the_address(site):
    site.server.ask(f"{INIT} -floating-ip= -hook= -record=")
    eventually(lambda: expect(holders(site), []))


@marks.docker
@marks.peers("traefik", "lego", "bind")
@marks.lasts(7)
def test_failover(options):
    host.prepare(options.bin)
    acme.install_cli(options.bin)
    site = Shop(options.traefik)
    site.bind = options.bind
    in_turn(STEPS, site)
