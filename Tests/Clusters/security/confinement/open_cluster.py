"""What an agent without TLS and ACLs refuses to another host, which this test is, and what it does not."""
import contextlib
import json
import os
import socket
import subprocess

from harness import Agent, Steps, expect, expect_in, rpc, sandbox, shell, wait

SETTINGS = """
server {
  enabled = true
  bootstrap_expect = 1
}
client { enabled = true }
"""
PUBLIC = "198.51.100.9"
JOB = {"ID": "j", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [
    {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}}]}]}
NODE = {"ID": "11111111-2222-4333-8444-555555555555", "SecretID": "99999999-2222-4333-8444-555555555555",
        "Name": "guest", "Datacenter": "dc1", "Attributes": {"nomad.version": "1.11.3"}}

STEPS = Steps()


class Open:
    """One agent that is server and client."""

    def __init__(self, options):
        self.inside, self.command = sandbox.add_machine("open", "10.0.0.31"), f"{options.bin}/nomad"
        self.agent = Agent([*self.inside, f"{options.bin}/nomadd"], "open", "10.0.0.31", SETTINGS).start()
        wait("a node", lambda: self.agent.ask("nodes"), 120)

    def stop(self):
        self.agent.kill()

    def locally(self, *words):
        """What the command prints on the agent's own machine."""
        environment = {"PATH": os.environ["PATH"], "NOMAD_ADDR": self.agent.url}
        return subprocess.check_output([*self.inside, self.command, *words], env=environment, text=True)

    def refusal(self, method, **fields):
        try:
            return f"answered: {rpc.call(self.agent.address, method, **fields)}"
        except rpc.RPCError as error:
            return str(error)


@STEPS.add
def ports_4646_http_and_4647_rpc_and_raft_show_jobs_but_no_variable(cluster):
    cluster.locally("var", "put", "listed", "password=hush")
    expect(cluster.agent.request("/v1/jobs")[0], 200)
    expect_in(cluster.refusal("Job.List"), "answered")
    expect(cluster.agent.request("/v1/var/listed")[0], 403)
    expect_in(cluster.refusal("Variables.Read", Path="listed"), "is not allowed from")


@STEPS.add
def changes_over_http_are_open_only_to_trusted_hosts(cluster):
    cluster.locally("var", "put", "a", "password=hush")
    expect(cluster.agent.request("/v1/jobs")[0], 200)
    for path, body in (("jobs", {"Job": JOB}), ("var/a", None), ("operator/snapshot", None)):
        expect((path, cluster.agent.request("/v1/" + path, body)[0]), (path, 403))


@STEPS.add
def rpcs_that_could_take_down_a_region_come_only_from_trusted_hosts(cluster):
    for method in ("Operator.RaftRemovePeerByID", "Operator.TransferLeadershipToPeer",
                   "Operator.SchedulerSetConfiguration", "Operator.AutopilotSetConfiguration", "Job.Deregister",
                   "Nomadd.UseJoinToken", "ClientHostVolume.Create", "ClientHostVolume.Register",
                   "ClientHostVolume.Delete"):
        expect_in(cluster.refusal(method), "is not allowed from")


@STEPS.add
def keyring_get_returns_the_root_keys_only_to_trusted_hosts(cluster):
    cluster.locally("var", "put", "b", "password=hush")
    key = json.loads(cluster.agent.request("/.well-known/jwks.json")[2])["keys"][0]["kid"]
    expect_in(cluster.refusal("Keyring.Get", KeyID=key), "is not allowed from")


@STEPS.add
def raft_connections_are_accepted_only_from_the_hosts_of_servers(cluster):
    # A server that took it for Raft would wait for a message. One that refuses it closes or resets it.
    with rpc.connect(cluster.agent.address) as connection, contextlib.suppress(ConnectionResetError):
        connection.sendall(b"\x02")
        expect(connection.recv(1), b"")


@STEPS.add
def a_server_without_encrypt_warns_once(cluster):
    expect(cluster.agent.log.read_text().count("gossip is not encrypted"), 1)


@STEPS.add
def dns_serves_only_private_addresses(cluster):
    shell(f"ip address add {PUBLIC}/32 dev lo && ip -n open route add {PUBLIC} via {sandbox.ADDRESS}")
    question = b"\x00\x01\x01\x00\x00\x01" + bytes(6) + b"\x03web\x07service\x05nomad\x00\x00\x01\x00\x01"

    def is_refused(source):
        with socket.socket(type=socket.SOCK_DGRAM) as asker:
            asker.bind((source, 0))
            asker.settimeout(30)
            asker.sendto(question, (cluster.agent.address, 4653))
            return asker.recv(512)[3] & 15 == 5

    expect([is_refused(sandbox.ADDRESS), is_refused(PUBLIC)], [False, True])


@STEPS.add
def any_admitted_host_can_register_as_a_client(cluster):
    expect_in(cluster.refusal("Node.Register", Node=NODE), "answered")
