"""What `join` says when a firewall or a full range keeps its host out. The range has room for three nodes."""
from harness import Steps, eventually, expect, expect_in, in_turn, marks

from .site import routed

STEPS = Steps()


def join_behind(host, closed, token, *said):
    """Joins while `closed` drops new connections, until the command has said these words."""
    rule = "INPUT -i eth0 -m conntrack --ctstate NEW -j DROP"
    closed.run(f"iptables -I {rule}")
    host.run(f"(nomadd join {token} && echo succeeded) </dev/null >said 2>&1 &")
    eventually(lambda: expect_in((host.root / "said").read_text(), *said), 10)
    closed.run(f"iptables -D {rule}")
    eventually(lambda: expect_in((host.root / "said").read_text(), "succeeded"))


@STEPS.add
def a_client_names_the_port_of_the_server(server):
    host, = routed("second")
    join_behind(host, server, server.token("client"), f"Waiting for an answer from {server.address}:4647",
                "to the servers: 4647/tcp\n", "4647/udp")


@STEPS.add
def a_full_range_is_named_and_the_token_stays_valid(server):
    last, late = routed("last", "late")
    last.join(server.token("client"))
    token = server.token("client")
    expect_in(late.run(f"nomadd join {token}", 1), "is full: it has room for 3 hosts", "--private-network")
    last.kill()
    eventually(lambda: late.join(token), 120, 3)
    expect(sorted(node["Name"] for node in server.api("/v1/nodes")), ["first", "late", "second"])
    last.start()
    eventually(lambda: expect_in(last.journal.read_text(), "is full"))


@STEPS.add
def a_server_names_its_own_ports_too(server):
    host, = routed("peer")
    join_behind(host, host, server.token("server"), "Waiting for the cluster",
                f"from the servers to {host.address}: 4647/tcp, 4648/tcp, 4648/udp")


@marks.root
def test_join_limits(package):
    server, = routed("first")
    (server.config / "quick.hcl").write_text('server {\n  min_heartbeat_ttl = "2s"\n}\n')
    server.run("nomadd init --client --private-network 10.92.0.0/21")
    in_turn(STEPS, server)
