"""A reload of the firewall, a restart of Docker, and IPv6, on a host with containers and groups."""
import http.server
import threading
import time

from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, sandbox
from harness.host import Host

from .site import PAGE, SERVE, Site, group, inside, install, reached, routed
from .upkeep import start_dockerd, stop_dockerd

STEPS = Steps()

# It has no route to the private network, so it answers only what is masqueraded.
INTERNET = "198.51.100.1:8000"
IPV6 = "2001:db8::2"
PUBLIC = 'static = {}\nto = 5432\nhost_network = "public"'
# Like most servers, it listens on IPv4, and exits with 0 when it is asked to stop.
SCRIPT = ("mkdir -p local/www/cgi-bin; (echo '#!/bin/sh'; echo 'echo; echo $REMOTE_ADDR') >local/www/cgi-bin/who; "
          f"chmod +x local/www/cgi-bin/who; trap 'exit 0' TERM; {SERVE} -fp 0.0.0.0:5432 & wait")

# As a converted Compose file has it: no port, and a slow check.
DATABASE = f"""group "db" {{
  service {{
    name = "db"
    check {{
      type     = "script"
      task     = "db"
      command  = "/bin/sh"
      args     = ["-c", "[ ! -e /local/sick ] || exit 2"]
      interval = "12s"
      timeout  = "6s"
    }}
  }}
  task "db" {{
    driver = "docker"
    config {{
      image = "busybox:1"
      args  = ["/bin/sh", "-c", "{SCRIPT}"]
    }}
  }}
}}
"""


class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{PAGE}".encode())


class PublicSite(Site):
    def __init__(self):
        self.server, self.visitor = routed("first", "visitor")
        self.hosts = [self.server]
        self.server.run(f"ip address add {IPV6}/64 dev eth0 nodad")
        self.visitor.run("ip address add 2001:db8::3/64 dev eth0 nodad")
        address, port = INTERNET.split(":")
        sandbox.shell(f"ip address add {address}/32 dev lo")
        threading.Thread(target=http.server.ThreadingHTTPServer(("", int(port)), Page).serve_forever,
                         daemon=True).start()
        self.start_engines()
        self.printed = self.server.run("nomadd init --client")
        self.run("open", [group("plain", PUBLIC.format(8080), script=SCRIPT),
                          group("bridged", PUBLIC.format(8081), 'mode = "bridge"', script=SCRIPT), DATABASE])
        eventually(self.check)

    def sees_visitor(self, port):
        """Docker's proxy answers without any rule, but under the host's address."""
        url = f"http://{self.server.address}:{port}/cgi-bin/who"
        expect_in(self.visitor.run(f"curl -sSm 1 {url}"), self.visitor.address)

    def check(self):
        for task, port in (("plain", 8080), ("bridged", 8081)):
            self.sees_visitor(port)
            expect((task, reached(self.server, {INTERNET}, task)), (task, {INTERNET}))

    def check_ipv6(self):
        for port in (8080, 8081):
            expect_in(self.visitor.run(f"curl -sSm 2 http://[{IPV6}]:{port}"), PAGE)

    def submit(self, job, port):
        text = f'job "{job}" {{\n{group(job, port, script=SCRIPT)}}}\n'
        self.server.run("nomad job run -detach -", answer=text)


def within(seconds, what, check):
    start = time.monotonic()
    eventually(check, seconds, 0.2)
    print(f"{what}: {time.monotonic() - start:.1f} s")


@STEPS.add
def only_public_ports_answer_over_ipv6(site):
    eventually(site.check_ipv6, 10)
    site.run("closed", [group("inner", "static = 8082\nto = 5432", script=SCRIPT),
                        group("twin", "static = 8080\nto = 5432", 'mode = "bridge"', script=SCRIPT)])
    site.visitor.run(f"curl -sSm 2 http://[{IPV6}]:8082", 7)
    expect_in(site.visitor.run(f"curl -sSm 2 http://[{IPV6}]:8080"), f"{PAGE} open")
    site.server.run("nomad job stop -detach -purge closed")


@STEPS.add
def a_flush_is_repaired_without_a_restart(site):
    listing = "docker ps -qf name=^plain- -f name=^bridged-"
    containers = site.server.run(listing)
    for port, damage in enumerate(["iptables -P FORWARD DROP; iptables -F", "nft flush ruleset"], 8090):
        site.server.run(damage)
        site.submit(f"new{port}", PUBLIC.format(port))
        within(10, damage, lambda: (site.sees_visitor(port), site.check()))
    expect(site.server.run(listing), containers)


@STEPS.add
def a_flush_while_the_agent_is_down_is_repaired(site):
    site.server.kill()
    site.server.run("nft flush ruleset")
    site.server.start()
    within(20, "after the agent's start", site.check)


@STEPS.add
def a_host_that_cannot_be_repaired_is_named_and_takes_no_work(site):
    host = site.server
    host.run("""printf '#!/bin/sh\\necho out of order >&2; exit 1' >broken
        install broken /run/bin/iptables-restore; iptables -t nat -F NOMADD-OUT || nft flush ruleset""")
    eventually(lambda: expect_in(host.run("nomad status"), "first", "out of order", "Restart Docker"), 20)
    site.submit("late", PUBLIC.format(8095))
    eventually(lambda: expect_in([each["Status"] for each in host.api("/v1/job/late/evaluations")], "blocked"))
    expect(host.api("/v1/job/late/allocations"), [])
    host.run("rm /run/bin/iptables-restore")
    eventually(lambda: (site.sees_visitor(8095), site.check()))


@STEPS.add
def restarts_of_docker_are_not_blamed_on_the_job(site):
    host = site.server
    before = {each["ID"] for each in host.api("/v1/job/open/allocations")}
    eventually(lambda: expect(len(host.api("/v1/service/db")), 1))
    host.run(f"{inside('db')} touch /local/sick")
    eventually(lambda: expect(host.api("/v1/service/db"), []))
    # The default policy allows two restarts.
    for _ in range(3):
        stop_dockerd(host)
        start_dockerd(host)
        within(60, "after Docker's start", lambda: (site.check(), site.check_ipv6()))
        expect("foreground" in host.run("nomad status"), False)
    # The instance is still withdrawn.
    within(30, "its own job finds it", lambda: expect(reached(host, {"db:5432"}, "plain"), {"db:5432"}))
    host.run(f"{inside('db')} rm /local/sick")
    within(11, "two passes, in less than one interval", lambda: expect(len(host.api("/v1/service/db")), 1))
    allocations = host.api("/v1/job/open/allocations")
    expect({each["ID"] for each in allocations}, before)
    for each in allocations:
        expect_in(str(each["TaskStates"]), "The container engine has stopped")
    eventually(lambda: expect("NOMADD-" in host.run("iptables-save"), False), 15)


@STEPS.add
def with_ufw_tasks_reach_the_public_ports_of_their_own_host(site):
    host = site.server
    # Separation would let tasks reach port 80, so only ufw guards it.
    host.run(f"setsid sh -c '{SERVE} -p 80' </dev/null >/dev/null 2>&1")
    site.run("proxy", [group("proxy", 'static = 443\nhost_network = "public"', driver="raw_exec",
                             script=f"{SERVE} -fp 443")])
    foreign, *public = (f"{host.address}:{port}" for port in (80, 443, 8080, 8081))
    expect(reached(host, {foreign}, "plain"), {foreign})
    host.run("ufw logging off && ufw --force enable")
    try:
        for task in ("plain", "bridged"):
            eventually(lambda: expect(reached(host, public, task), set(public)), 15)
        expect(reached(host, {foreign}, "plain"), set())
        site.visitor.run(f"curl -sSm 1 http://{public[0]}", 28)
    finally:
        host.run("ufw disable")


@STEPS.add
def the_relays_end_with_their_job(site):
    site.server.run("nomad job stop -detach open")
    eventually(lambda: expect(site.server.run("ss -Hltun 'sport = 8080 or sport = 8081'"), ""))


@STEPS.add
def init_says_that_tasks_do_not_get_out_without_ipv4(site):
    host, note = Host("modern"), "will not reach the internet"
    host.run("""ip -4 address flush dev eth0; ip address add 2001:db8::4/64 dev eth0 nodad
        ip -6 route add default via 2001:db8::1""")
    expect_in(host.run("nomadd init --client --no-start"), note)
    expect(note in site.printed, False)


@marks.docker
@marks.lasts(2)
def test_repairs(package):
    in_turn(STEPS, PublicSite())


@marks.docker
@marks.peers("docker-26")
@marks.lasts(3)
def test_repairs_with_docker_of_debian_13(package):
    install(peers.path("docker-26"))
    in_turn(STEPS, PublicSite())
