"""The core command without a secret, on hosts with public addresses: who gets in, and who gets nothing."""
from harness import Steps, eventually, expect, expect_in, host, in_turn, marks, rpc, shell, wait
from harness.host import Host

from .secret import SERVER, await_words, launch, make_public, stop

STEPS = Steps()
FAR_JOB = """job "far" {
  task "t" {
    driver = "raw_exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "echo far away; exec sleep 600"]
    }
  }
}
"""


class Site:
    """Three servers with a private and a public address each, and two hosts that have only a public one."""

    def __init__(self):
        self.servers = [Host(name) for name in ("alpha", "beta", "gamma")]
        self.first = self.servers[0]
        self.outsider, self.other = make_public(Host("outsider")), make_public(Host("other"))
        shell("ip address add 203.0.113.254/24 dev switch")
        self.agents = {}
        for server in self.servers:
            server.run(f"ip address add {public(server)}/24 dev eth0")
            self.start(server)
        self.first.await_cluster(self.servers)
        self.first.ask("nomad var put -force kept value=precious")

    def start(self, server):
        self.agents[server] = launch(server, f"{SERVER} --retry-join {self.first.address}")


def public(machine):
    return "203.0.113." + machine.address.rpartition(".")[2]


@STEPS.add
def the_banner_says_where_the_agent_listens(site):
    banner = site.agents[site.first][1]()
    expect_in(banner, "Listens: HTTP: 0.0.0.0:4646", f"Announces: HTTP: {site.first.address}:4646")


@STEPS.add
def a_public_address_gets_nothing_without_tls(site):
    target = public(site.first)
    for command in "job status", "server members", "operator snapshot save taken", "operator api /v1/metrics":
        output = site.outsider.attempt(f"NOMAD_ADDR=http://{target}:4646 nomad {command}")[1]
        expect_in(output, f"{site.outsider.address} is a public address")
    for method in "Job.List", "Status.Peers", "Status.Members", "Status.RaftStats", "Node.Register":
        try:
            answer = rpc.call(target, method)
        except rpc.RPCError as error:
            answer = str(error)
        expect_in(answer, "203.0.113.254 is a public address")
    for machine, role in (site.outsider, "--server --retry-join"), (site.other, "--client --servers"):
        process, log = launch(machine, f"nomadd {role} {target} --data-dir /root/refused")
        wait("the refusal", lambda: f"nomad server join {machine.address}" in log())
        await_words(site.first, "nomad status", f"'nomad server join {machine.address}'")
        stop(process)
    expect((len(site.first.api("/v1/agent/members")["Members"]), site.first.api("/v1/nodes")), (3, []))
    # The host itself may use any of its addresses.
    site.first.run(f"NOMAD_ADDR=http://{target}:4646 nomad server members")


@STEPS.add
def a_client_that_was_admitted_stays_a_member_behind_nat(site):
    # No record has the address from which it calls.
    site.other.run("ip address add 192.168.9.9/32 dev lo")
    process, log = launch(site.other, f"nomadd --client --servers {public(site.first)} --advertise 192.168.9.9")
    wait("the refusal", lambda: "is a public address" in log())
    expect_in(site.first.run(f"nomad server join {site.other.address}"), f"Admitted {site.other.address}")
    eventually(lambda: expect([node["Status"] for node in site.first.api("/v1/nodes")], ["ready"]))
    # After a restart, as after an upgrade, the server has not been told of that address.
    stop(site.agents[site.first][0])
    site.start(site.first)
    site.first.await_state()
    site.other.ask("nomad node status -self")
    site.other.ask("nomad job status")
    stop(process)


@STEPS.add
def a_server_that_is_named_joins_from_a_public_address(site):
    # Servers must see each other at the addresses that they advertise.
    site.outsider.run("ip route add 10.0.0.0/24 dev eth0")
    for server in site.servers:
        server.run(f"ip route add {site.outsider.address} dev eth0 src {server.address}")
    process, log = launch(site.outsider, f"nomadd --server --retry-join {site.first.address}")
    wait("the refusal", lambda: "is a public address" in log())
    expect_in(site.first.run(f"nomad server join {site.outsider.address}"), "Joined 1 servers")
    site.outsider.await_state()
    site.outsider.run("nomad server leave")
    process.wait()


@STEPS.add
def other_users_of_the_host_change_nothing(site):
    site.first.root.chmod(0o755)
    for address in "127.0.0.1", site.first.address:
        command = f"NOMAD_ADDR=http://{address}:4646 nomad"
        site.first.run(f"{command} job status", user="nobody")
        for words in "var get kept", "namespace apply theirs":
            expect_in(site.first.run(f"{command} {words}", 1, user="nobody"), "user 65534 of this host", "sudo")
    # An agent of their own would have the rights of a member.
    own = "--name theirs --bind 127.0.0.9 --http-port 5646 --rpc-port 5647 --serf-port 5648"
    for role in "--server --retry-join 127.0.0.1:4648", "--client --servers 127.0.0.1":
        command = f"nomadd {role} {own} --data-dir /dev/shm/theirs{role[2:8]}"
        process, log = launch(site.first, f"setpriv --reuid nobody --regid nogroup --clear-groups {command}")
        wait("the refusal", lambda: "user 65534 of this host" in log())
        stop(process)


@STEPS.add
def a_server_reaches_the_tasks_of_another_region(site):
    """The client there takes orders from its own servers alone, so the command must not call it directly."""
    west, worker = Host("west"), Host("worker")
    (worker.root / "raw.hcl").write_text('plugin "raw_exec" { config { enabled = true } }')
    launch(west, "nomadd --server --bootstrap-expect 1 --region west")
    launch(worker, f"nomadd --client --region west --servers {west.address} --config raw.hcl")
    site.first.ask(f"nomad server join {west.address}")
    (site.first.root / "far.hcl").write_text(FAR_JOB)
    site.first.ask("nomad job run -detach -region west far.hcl")
    expect(site.first.ask("nomad alloc exec -i=false -region west -job far /bin/echo hi"), "hi\n")
    expect(site.first.ask("nomad alloc logs -region west -job far"), "far away\n")


@marks.core
@marks.root
@marks.lasts(2)
def test_strangers(options):
    host.prepare(options.bin)
    in_turn(STEPS, Site())
