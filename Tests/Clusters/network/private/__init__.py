"""The private network, on four hosts with Docker and wireguard-go. Two are behind NAT, and the first has ufw."""
from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.host import Host

from .site import PAGE, RANGE, SERVE, Site, behind_nat, group, inside, peers, reached

UFW = "ufw allow 4646:4648/tcp && ufw allow 4647:4648/udp"

STEPS = Steps()


@STEPS.add
def all_reach_all_and_the_wire_has_no_clear_text(site):
    host = site.hosts[1]
    host.run("setsid tcpdump -Z root --immediate-mode -Uni eth0 -w wire >capturing 2>&1 & echo $! >tcpdump")
    wait("tcpdump", lambda: "listening" in (host.root / "capturing").read_text())
    site.check()
    host.run("kill $(cat tcpdump)")
    expect_in(host.run("tcpdump -Z root -nr wire -c 1 udp port 4647"), "UDP")
    expect(PAGE.encode() in (host.root / "wire").read_bytes(), False)


@STEPS.add
def a_neighbour_reaches_only_what_a_job_has_made_public(site):
    host, neighbour = site.hosts[1], Host("neighbour")
    public = 'static = {}\nhost_network = "public"'
    site.run("open", [group("front", public.format(8080), driver="raw_exec", script=f"{SERVE} -fp 8080"),
                      group("door", public.format(8081) + "\nto = 5432")], "system")
    neighbour.run(f"ip route add {RANGE} via {host.address}")
    targets = site.targets()
    ports = {each.partition(":")[2] for each in targets} | {"7001", "8080", "8081"}
    targets |= {f"{host.address}:{port}" for port in ports}
    eventually(lambda: expect(reached(neighbour, targets), {f"{host.address}:8080", f"{host.address}:8081"}))
    site.server.run("nomad job stop -detach open")


@STEPS.add
def tasks_reach_no_other_program_of_a_host(site):
    host = site.hosts[1]
    host.run(f"setsid sh -c '{SERVE} -p 2222' </dev/null >/dev/null 2>&1")
    own, unnamed = (f"{site.address(host)}:{port}" for port in (2222, 7001))
    eventually(lambda: expect(reached(host, {own}), {own}))
    for each in site.hosts[:2]:
        eventually(lambda: expect(reached(each, {own, unnamed}, "plain"), {unnamed}))


@STEPS.add
def ufw_may_be_switched_on_and_rules_may_be_flushed(site):
    site.server.run(f"{UFW} && ufw logging off && ufw --force enable")
    site.hosts[1].run("nft delete table inet nomadd && ip link delete nomad-wg")
    site.check()
    site.hosts[1].run("nft list table inet nomadd")
    expect_in(site.server.run("nomadd init"), UFW)


@STEPS.add
def the_tunnel_needs_no_agent_and_returns_without_servers(site):
    host = site.hosts[1]
    targets = {f"{site.address(site.server)}:7000"}
    site.server.kill()
    host.kill()
    eventually(lambda: expect(reached(host, targets, "plain"), targets))
    host.run("ip link delete nomad-wg && nft delete table inet nomadd")
    host.start()
    eventually(lambda: expect(reached(host, targets, "plain"), targets))
    site.server.start()


@STEPS.add
def tasks_go_on_when_their_host_gets_another_address(site):
    host = site.hosts[1]
    container = host.run(f"{inside('plain')} hostname")
    host.move()
    host.run(f"ip route add default via {sandbox.ADDRESS}")
    site.check()
    expect(host.run(f"{inside('plain')} hostname"), container)


@STEPS.add
def a_closed_port_is_reported(site):
    host, name = site.hosts[1], "unique.nomadd.network.unreachable"
    subnet = site.attributes(host)["unique.nomadd.network.subnet"]
    host.run("iptables -I INPUT -p udp --dport 4647 -j DROP")
    eventually(lambda: expect_in(site.attributes(site.server)[name], subnet), pause=2)
    eventually(lambda: expect_in(site.server.run("nomad status"), "Tasks on second cannot", "ufw allow 4647/udp"))
    host.run("iptables -D INPUT -p udp --dport 4647 -j DROP")
    eventually(lambda: expect(site.attributes(site.server).get(name), None), pause=2)


@STEPS.add
def a_banned_node_is_out(site):
    *others, host = site.hosts
    node, = (each for each in site.server.api("/v1/nodes") if each["Name"] == host.name)
    key = site.server.api(f"/v1/node/{node['ID']}")["Links"]["nomadd.key"]
    site.server.run(f"nomad var put nomadd/banned/{key} reason=stolen")
    eventually(lambda: expect([len(peers(each)) for each in others], [2] * 3), 20)
    expect(reached(host, {f"{site.address(each)}:7000" for each in others}), set())


@STEPS.add
def a_range_that_collides_is_refused(_):
    host = Host("crowded")
    host.run(f"ip route add 10.0.0.0/8 via {sandbox.ADDRESS}; ip route add 10.93.0.0/16 via {sandbox.ADDRESS}")
    expect_in(host.run("nomadd init --no-start", 1), "10.93.0.0/16 on eth0", "--private-network 10.212.0.0/14")
    host.run("nomadd init --no-start --private-network 10.212.0.0/14")


@marks.docker
@marks.lasts(7)
def test_network(package):
    hosts = [Host("first"), Host("second")]
    for host in hosts:
        host.run(f"ip route add default via {sandbox.ADDRESS}")
    in_turn(STEPS, Site([*hosts, behind_nat("home"), behind_nat("office")]))
