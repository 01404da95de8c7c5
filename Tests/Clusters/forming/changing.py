"""Hosts as providers hand them out, and a cluster over the years: addresses, leaving, invitations and drains."""
import re

from harness import Steps, eventually, expect, expect_in, marks, wait
from harness.host import Host, form, printed_tokens, sleepers

# The task needs four seconds to end.
SLOW_JOB = """job "slow" {
  update { min_healthy_time = "1s" }
  group "main" {
    network {
      port "db" { static = 5432 }
    }
    task "main" {
      driver       = "raw_exec"
      kill_timeout = "4s"
      config {
        command = "/bin/sh"
        args    = ["-c", "trap '' INT TERM; exec /bin/sleep 777"]
      }
    }
  }
}
"""

CASES = Steps()


def with_uplink(name, *addresses):
    """A host whose default route is on a second interface, whose addresses no other host reaches."""
    host = Host(name)
    host.run("ip link add ens1 up type veth peer name stub; ip link set stub up\n"
             + "".join(f"ip address add {address}/24 dev ens1\n" for address in addresses)
             + "ip route add default dev ens1")
    return host


def run_slow_job(server):
    eventually(lambda: server.run("nomad job run -", answer=SLOW_JOB))
    wait("the task", lambda: sleepers(777))


def task_address(server):
    allocation = server.api(f"/v1/allocation/{server.api('/v1/allocations')[0]['ID']}")
    return allocation["AllocatedResources"]["Shared"]["Ports"][0]["HostIP"]


def cluster_problems(server):
    return [each["Summary"] for each in server.api("/v1/overview")["Verdicts"] if "server" in each["Summary"]]


def invite(server):
    return re.search(r"ni1\.\S+", server.ask("nomad acl invite -policy viewer ada"))[0]


@CASES.add
def two_networks():
    """Hosts in the layouts of Vagrant and DigitalOcean form a cluster without flags, and follow a new lease"""
    first, second = with_uplink("first", "10.0.2.15"), with_uplink("second", "10.0.2.15")
    client = with_uplink("client", "198.51.100.3", "10.10.0.3")
    output = first.run("nomadd init --bootstrap-expect 2 --private-network off")
    expect_in(second.join(printed_tokens(output)["s"]), "Joined as a server")
    expect_in(output, f"advertises {first.address} (eth0)", "10.0.2.15 (ens1)", "--advertise",
              "ssh -L 4646:127.0.0.1:4646")
    client.join(printed_tokens(output)["c"])
    first.await_cluster([first, second], [client])
    client.move()
    first.await_cluster([first, second], [client])
    run_slow_job(first)
    expect(task_address(first), client.address)


@CASES.add
def a_late_interface():
    """A server that starts before its network has an address moves there"""
    server = with_uplink("server", "10.0.2.15")
    server.run("nomadd init --client")
    server.await_cluster([server], [server])
    server.run("systemctl stop nomadd; ip address flush dev eth0; systemctl start nomadd")
    eventually(lambda: expect(server.voters(), ["10.0.2.15"]))
    server.move()
    server.await_cluster([server], [server])


@CASES.add
def a_wrong_guess():
    """`join` refuses a first server that advertises the wrong address, and its remedy works"""
    first, second = with_uplink("first", "10.7.0.1"), with_uplink("second", "10.7.0.1")
    token = printed_tokens(first.run("nomadd init"))["s"]
    expect_in(second.run(f"nomadd join {token}", 1), "this host's own address", "--advertise")
    token = token.replace("10.7.0.1", first.address)
    first.run(re.search(r"`(nomadd init .*?)`", second.run(f"nomadd join {token}", 1))[1])
    second.join(token)
    first.await_cluster([first, second])


@CASES.add
def behind_nat():
    """Behind NAT a client joins, and a server is refused"""
    server, machine = form(1, 0).servers[0], Host("machine")
    server.run(f"ip route add 203.0.113.9 via {machine.address}")
    machine.run("iptables -t nat -A POSTROUTING -o eth0 -j SNAT --to-source 203.0.113.9")
    expect_in(machine.run(f"nomadd join {server.token('server')}", 1), "behind NAT", "--advertise 203.0.113.9")
    machine.wipe()
    expect_in(machine.join(server.token("client")), "Joined as a client")


@CASES.add
def a_forwarded_port():
    """A server that cannot reach the public address that it advertises runs tasks, and admits other hosts"""
    server, client = Host("server"), Host("client")
    client.run(f"ip route add 198.51.100.1 via {server.address}")
    server.run(f"iptables -t nat -A PREROUTING -d 198.51.100.1 -j DNAT --to-destination {server.address}")
    server.run("nomadd init --client --advertise 198.51.100.1")
    eventually(lambda: expect([node["Status"] for node in server.api("/v1/nodes")], ["ready"]))
    expect_in(client.join(server.token("client")), "Joined as a client")


@CASES.add
def the_only_server_moves():
    """A client learns the new address of its only server from the tunnel"""
    server, client = Host("server"), Host("client")
    server.run("nomadd init --client")
    client.join(server.token("client"))
    client.ask("busybox ping -c 1 -W 1 10.92.0.1 && busybox ping -c 1 -W 1 10.92.2.1")
    server.move()
    eventually(lambda: expect_in(client.run("ss -Htn state established"), f"{server.address}:4647"), 120, 1)
    server.run_job("after", 4242, 2)


@CASES.add
def joined_means_reached():
    """Before the first quorum too, a server that the others cannot dial has not joined"""
    first, second = Host("first"), Host("second")
    token = printed_tokens(first.run("nomadd init --bootstrap-expect 3"))["s"]
    second.run("iptables -A INPUT -i eth0 -p tcp --dport 4647 -j REJECT")
    unstarted = second.join(token, "--no-start")
    expect_in(second.run(f"nomadd join {token}", 1), "is not in the cluster", f"dial this one at {second.address}")
    expect_in(unstarted, "Admitted as a server")
    second.run("iptables -F INPUT")
    second.join(token)


@CASES.add
def a_public_address():
    """A public address before the private one gets no task, and shows strangers no metrics"""
    server, stranger = Host("server"), Host("stranger")
    server.run("ip address flush dev eth0; ip address add 198.51.100.1/24 dev eth0\n"
               f"ip address add {server.address}/24 dev eth0; nomadd init --client --private-network off")
    stranger.run("ip address add 198.51.100.2/24 dev eth0")
    run_slow_job(server)

    def metrics(address, token=""):
        return stranger.run(f"curl -sko /dev/null -w '%{{http_code}}' -H 'X-Nomad-Token: {token}' "
                            f"https://{address}:4646/v1/metrics")

    expect((task_address(server), metrics("198.51.100.1")), (server.address, "403"))
    secret = (server.config / "management.token").read_text().strip()
    expect((metrics(server.address), metrics("198.51.100.1", secret)), ("200", "200"))


@CASES.add
def three_become_one():
    """Servers that leave end their tasks and stay out, and the last one misses nobody"""
    first, second, last = hosts = [Host(name) for name in ("first", "second", "last")]
    token = printed_tokens(first.run("nomadd init --client --bootstrap-expect 3"))["s"]
    for host in (second, last):
        host.join(token)
    last.await_cluster(hosts, [first])
    run_slow_job(first)
    invitation = invite(first)
    expect_in(last.run(f"NOMAD_INVITATION={invitation} nomad server leave", 1), "any of the servers")
    expect_in(first.token("client", "--group"), *(host.address for host in hosts))
    output = first.ask("nomad server leave -yes")
    expect(sleepers(777), set())
    expect_in(output, "is drained first", "has left")
    eventually(lambda: expect(cluster_problems(last), ["Only 2 of 3 servers can be reached."]))
    second.ask("nomad server leave -yes")
    expect_in(second.run("systemctl restart nomadd", 1), "has left its cluster", "nomadd join")
    last.run("systemctl restart nomadd")
    eventually(lambda: expect((last.voters(), cluster_problems(last)), ([last.address], [])))
    expect_in(last.run("nomad server leave", 1), "only voter")
    expect_in(second.ask(f"NOMAD_INVITATION={invitation} nomad job status"), "slow")
    second.join(last.token("server"))
    eventually(lambda: expect(last.voters(), [second.address, last.address]))


@CASES.add
def an_invitation_outlives_its_server():
    """An accepted invitation learns of new servers, and says when a new CA has ended it"""
    first, second, laptop = Host("first"), Host("second"), Host("laptop")
    first.run("nomadd init --client")
    laptop.run(f"nomad acl accept {invite(first)}")
    second.join(first.token("server"))
    first.await_cluster([first, second], [first])
    run_slow_job(first)
    laptop.run("nomad job status")
    first.run("nomad server leave -force")
    tasks = sleepers(777)
    first.kill()
    laptop.ask("nomad job status")
    expect(tasks, set())
    second.ask(f"nomad operator api -X PUT /v1/node/{second.api('/v1/nodes')[0]['ID']}/purge")
    expect_in(second.run("nomadd rotate-ca --yes"), "Invitations")
    expect_in(laptop.run("nomad job status", 1), "Ask for a new one")


@CASES.add
def a_limited_drain():
    """A drain outlasts tasks that its token may not read"""
    server = Host("server")
    server.run("nomadd init --client")
    run_slow_job(server)
    server.run("nomad acl policy apply reboot -", answer='node { policy = "write" }')
    token = re.search(r"Secret ID += (\S+)", server.run("nomad acl token create -policy reboot"))[1]
    node = server.api("/v1/nodes")[0]["ID"]
    for option in ("", "-force"):
        wait("the task", lambda: sleepers(777))
        output = server.run(f"NOMAD_TOKEN={token} nomad node drain -enable {option} {node}")
        expect(sleepers(777), set())
        expect_in(output, "All allocations")
        server.run(f"nomad node eligibility -enable {node}")
    expect_in(server.run("nomad status", 1, user="nobody"), "sudo")


@CASES.add
def a_leader_restarts():
    """A former leader is not called missing once it is back"""
    servers = form(3, 0).servers
    leader = next(each for each in servers if servers[0].api("/v1/status/leader").startswith(each.address))
    others = [each for each in servers if each is not leader]
    leader.kill()
    others[0].ask("nomad var put -force elected again=true")
    leader.start()
    leader.await_state()
    # Raft remembers a failed request for ten seconds.
    eventually(lambda: expect([cluster_problems(each) for each in others], [[], []]), 6)


@CASES.add
def a_region_comes_and_goes():
    """A new region takes commands at once, and is missed when it is down"""
    first, west = form(1, 0).servers[0], Host("west")
    west.run(f"nomadd init --region west --federate-with {first.token('server')}\nnomad node status")
    west.kill()
    eventually(lambda: expect(cluster_problems(first), ["No server of the region west can be reached."]), 120, 1)


@marks.root
@marks.lasts(1)
@marks.each("case", CASES)
def test_changing(package, case):
    case()
