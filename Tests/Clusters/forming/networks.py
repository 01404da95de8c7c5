"""The README's two lines on hosts with several networks: each announces the address from which it reaches the join
address."""
from forming.secret import SERVER, give, launch, stop
from harness import Steps, expect, expect_in, host, in_turn, marks, wait
from harness.host import Host

STEPS = Steps()


class Site:
    """Three machines that share the network of their card `vpn`. Each has a home network of its own on `home`."""

    def __init__(self):
        self.machines = [Host(name) for name in ("alpha", "beta", "gamma")]
        self.secret = self.machines[0].run("nomadd secret").strip()
        self.agents = {}
        for number, machine in enumerate(self.machines, 1):
            machine.run(f"""ip link set eth0 down name vpn && ip link set vpn up
                ip link add home up type veth peer name router && ip link set router up
                ip address add 192.168.{number}.5/24 dev home && ip route add default via 192.168.{number}.1
                cp /etc/hosts /run/hosts && mount --bind /run/hosts /etc/hosts""")

    def reset(self, prefix, length=24):
        """Gives the machines the addresses `prefix`1 to `prefix`3 in their common network."""
        for process, _ in self.agents.values():
            stop(process)
        self.agents = {}
        for number, machine in enumerate(self.machines, 1):
            machine.address = f"{prefix}{number}"
            machine.run(f"""rm -rf /var/lib/nomadd /root/*; find /etc/nomadd.d -mindepth 1 -delete; : >/etc/hosts
                ip address flush dev vpn scope global
                ip address add {machine.address}/{length} dev vpn {"nodad" if ":" in prefix else ""}""")
            give(machine, self.secret)
        return self.machines

    def start(self, machine, command):
        if machine in self.agents:
            stop(self.agents[machine][0])
        self.agents[machine] = launch(machine, command)
        wait("the agent", lambda: "Log data will stream" in self.agents[machine][1]())

    def form(self, entry, options="--secret-file cluster.secret"):
        for machine in self.machines:
            self.start(machine, f"{SERVER} --retry-join {entry} {options}")

    def await_cluster(self):
        first = self.machines[0]
        first.ask("nomad var put -force formed value=yes")
        expect({member["Addr"] for member in first.api("/v1/agent/members")["Members"]},
               {machine.address for machine in self.machines})


@STEPS.add
def a_vpn_beside_a_wide_route(site):
    for number, machine in enumerate(site.reset("10.8.0."), 1):
        machine.run(f"ip route replace 10.0.0.0/8 via 192.168.{number}.1")
    site.form("10.8.0.1")
    site.await_cluster()
    # A member keeps its address when its join address leads elsewhere.
    beta = site.machines[1]
    site.start(beta, f"{SERVER} --retry-join 192.168.2.9 --secret-file cluster.secret")
    expect_in(site.agents[beta][1](), "Serf: 10.8.0.2:4648")


@STEPS.add
def ipv6_on_hosts_that_have_ipv4_too(site):
    site.reset("fd00:1::", 64)
    site.form("fd00:1::1")
    site.await_cluster()


@STEPS.add
def a_name_for_a_public_address_that_resolves_late(site):
    site.reset("203.0.113.")
    site.form("servers.test")
    for machine in site.machines:
        machine.run("echo 203.0.113.1 servers.test >/etc/hosts")
    site.await_cluster()


@STEPS.add
def a_server_whose_own_name_leads_to_loopback(site):
    for machine in site.reset("10.8.0."):
        machine.run(f"echo {'127.0.1.1' if machine.name == 'alpha' else '10.8.0.1'} alpha >/etc/hosts")
    site.form("alpha")
    site.await_cluster()


@STEPS.add
def an_open_cluster_with_a_client(site):
    alpha, beta, _ = site.reset("10.8.0.")
    site.start(alpha, "nomadd --server --bootstrap-expect 1 --retry-join 10.8.0.1")
    beta.run("echo 10.8.0.1 servers.test >/etc/hosts")
    site.start(beta, "nomadd --client --servers servers.test")
    alpha.await_cluster([alpha], [beta])


@STEPS.add
def a_server_that_has_a_cluster_keeps_its_address(site):
    alpha = site.reset("10.8.0.")[0]
    for options in "", "--retry-join 10.8.0.1":
        site.start(alpha, f"nomadd --server --bootstrap-expect 1 --secret-file cluster.secret {options}")
        alpha.ask("nomad var put -force formed value=yes")
        expect(alpha.voters(), ["192.168.1.5"])


@STEPS.add
def a_route_or_an_address_inside_the_private_network_is_refused(site):
    alpha = site.reset("10.8.0.")[0]
    for kind, what, shown in (("route", "10.93.0.0/16", "10.93.0.0/16"), ("address", "10.93.0.7/8", "10.93.0.7")):
        alpha.run(f"ip {kind} add {what} dev home")
        expect_in(alpha.run(f"{SERVER} --secret-file cluster.secret", 1), f"{shown} on home", "private_network")
        alpha.run(f"ip {kind} del {what} dev home")


@marks.root
@marks.lasts(1)
def test_hosts_with_two_networks(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())
