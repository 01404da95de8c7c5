"""The private network under the hosts' own firewalls, opened only as nomadd says. Both are on before `init`."""
import re

from guides.recipes import pages
from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox

from .site import PAGE, SERVE, Site, group, install, reached, routed

FAULT = "unique.nomadd.network.fault"
BY_HAND = """table inet mine {
  chain input {
    type filter hook input priority filter; policy drop
    ct state established,related accept
    iifname "lo" accept
    meta l4proto { tcp, udp } th dport 4646-4648 accept
  }
  chain forward {
    type filter hook forward priority filter; policy drop
  }
}
"""
BUS = """<busconfig><listen>unix:path=/run/dbus/system_bus_socket</listen>
<policy context="default"><allow user="*"/><allow own="*"/>
<allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
"""

STEPS = Steps()


class GuardedSite(Site):
    def join(self):
        first, second = self.hosts
        first.run(remedy(self.printed))
        expect_in(remedy(second.join(first.token("client"))), "ufw allow 4646:4648/tcp")
        # The guide's rules admit a part of what that command does.
        pages.block("network.md", "for host in").run(second, {"10.0.0.1": first.address})
        pages.block("network.md", "ufw allow 22").run(second)


def remedy(printed):
    return re.search(r"firewall, run: (.*)", printed)[1]


def start_firewalld(host):
    host.run("setsid firewalld --nofork --log-target console </dev/null >firewalld.log 2>&1 &")
    eventually(lambda: host.run("firewall-cmd --state"), 240, 3)


@STEPS.add
def firewalld_and_ufw_were_on_before(site):
    site.check()
    expect([site.attributes(host).get(FAULT) for host in site.hosts], [None, None])


@STEPS.add
def they_still_guard_their_hosts_from_tasks(site):
    for host in site.hosts:
        host.run(f"setsid sh -c '{SERVE} -p 2222' </dev/null >/dev/null 2>&1")
        targets = {f"{address}:2222" for address in (host.address, site.address(host))}
        eventually(lambda: expect(reached(host, targets), targets))
        expect(reached(host, targets, "plain") | reached(host, targets, "bridged"), set())


@STEPS.add
def they_are_reloaded(site):
    site.hosts[0].run("firewall-cmd --reload")
    site.hosts[1].run("ufw reload")
    site.check()


@STEPS.add
def tasks_reach_the_outside(site):
    outside, = routed("outside")
    outside.run(f"echo {PAGE} >index.html && busybox httpd </dev/null >/dev/null 2>&1")
    for host in site.hosts:
        for task in ("plain", "bridged"):
            eventually(lambda: expect(reached(host, {outside.address}, task), {outside.address}))


@STEPS.add
def a_public_port_answers_or_the_overview_has_its_rule(site):
    stranger, = routed("stranger")
    public = 'static = {}\nhost_network = "public"'
    site.run("open", [group("front", public.format(8080), driver="raw_exec", script=f"{SERVE} -fp 8080"),
                      group("door", public.format(8081) + "\nto = 5432"),
                      group("gate", public.format(8082) + "\nto = 5432", 'mode = "bridge"')], "system")
    names = {"door:5432", "gate:5432"}
    for host, program in zip(site.hosts, ("firewall-cmd", "ufw")):
        front, *mapped = (f"{host.address}:{port}" for port in (8080, 8081, 8082))
        eventually(lambda: expect(reached(stranger, {front, *mapped}), set(mapped)))
        for task in ("plain", "bridged"):
            eventually(lambda: expect(reached(host, names, task), names))

        def rule():
            status = " ".join(site.server.run("nomad status").split())
            expect_in(status, f"{host.name}: Its network", "public port 8080/tcp", f"Run '{program}")
            return re.search(f"Run '({program}.*?)'", status)[1]

        host.run(eventually(rule, pause=2))
        eventually(lambda: expect(reached(stranger, {front}), {front}))
        eventually(lambda: expect(site.attributes(host).get(FAULT), None), pause=2)
    site.server.run("nomad job stop -detach open")


@STEPS.add
def a_table_by_hand_is_named_until_it_has_the_printed_rules(site):
    host = site.hosts[1]
    host.run("nft -f -", answer=BY_HAND)
    advice = eventually(lambda: site.attributes(host)[FAULT], pause=2)
    expect_in(advice, '"mine"')
    expect(reached(site.server, {f"{site.address(host)}:7000"}), set())
    host.run(advice.partition("run: ")[2])
    eventually(lambda: expect(site.attributes(host).get(FAULT), None), pause=2)
    site.check()


@STEPS.add
def firewalld_is_switched_on_later(site):
    host = site.hosts[1]
    host.run("nft delete table inet mine || true; ufw disable")
    start_firewalld(host)
    host.run(remedy(site.printed))
    site.check()


@STEPS.add
def a_path_that_drops_full_packets_is_reported(site):
    host, name = site.hosts[1], "unique.nomadd.network.drops-full-packets"
    subnet = site.attributes(host)["unique.nomadd.network.subnet"]
    rule = "INPUT -p udp --dport 4647 -m length --length 1300: -j DROP"
    host.run(f"iptables -I {rule}")
    eventually(lambda: expect(site.attributes(site.server)[name], subnet), pause=3)
    host.run(f"iptables -D {rule}")
    eventually(lambda: expect(site.attributes(site.server).get(name), None), pause=3)


@marks.docker
@marks.peers("firewalld")
@marks.lasts(6)
def test_firewalls(package, options):
    install(options.firewalld)
    sandbox.shell(f"cp -a {options.firewalld}/etc/firewalld /etc")
    hosts = routed("first", "second")
    for host in hosts:
        (host.root / "bus.xml").write_text(BUS)
        host.run("""for each in firewalld ufw; do cp -a /etc/$each . && mount --bind $each /etc/$each; done
            mkdir /run/dbus && dbus-daemon --fork --config-file bus.xml""")
    start_firewalld(hosts[0])
    hosts[1].run("ufw logging off && ufw --force enable")
    in_turn(STEPS, GuardedSite(hosts))
