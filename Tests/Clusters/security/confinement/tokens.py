"""What a node hears from its server. The RPC port has no TLS here, so that a relay can record it."""
import base64
import contextlib
import http.client
import re
import select
import socket
import threading
import time

from harness import Agent, Failure, Steps, eventually, expect, expect_in, rpc, wait
from harness.websocket import Closed, WebSocket
from security.client_access import ACL, CLIENT, SERVER, execute, make_token, running, start, status

RELAY = "127.0.0.9"
TASK = {"Name": "t", "Driver": "raw_exec",
        "Config": {"command": "sh", "args": ["-c", "trap '' HUP; while :; do echo tick; sleep 0.5; done"]}}

STEPS = Steps()


class Tapped:
    """A server with ACLs, and two clients whose connections pass through a relay. The first one runs a task."""

    def __init__(self, options, client=None):
        self.command, self.recordings = f"{options.bin}/nomad", []
        threading.Thread(target=self.relay, args=[socket.create_server((RELAY, 4647))], daemon=True).start()
        advertised = f'advertise {{\nhttp = "127.0.0.1"\nserf = "127.0.0.1"\nrpc = "{RELAY}"\n}}\n'
        self.server = Agent([f"{options.bin}/nomadd"], "server", "127.0.0.1", SERVER + ACL + advertised).start()
        self.server.token = eventually(lambda: self.server.ask("acl/bootstrap", method="PUT"))["SecretID"]
        self.server.await_root_key()
        words = client or options.nomadd
        settings = CLIENT.replace("127.0.0.1", RELAY) + ACL + 'log_level = "debug"\n'
        settings += "limits { http_max_conns_per_client = 0 }\n"
        self.client = start(words, "first", "127.0.0.2", settings)
        self.server.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]}})
        self.allocation = running(self.server)
        self.node = self.server.ask(f"allocation/{self.allocation}")["NodeID"]
        self.other = start(words, "second", "127.0.0.3", settings)
        wait("two nodes", lambda: [each["Status"] for each in self.server.ask("nodes")] == ["ready"] * 2)

    def relay(self, listener):
        def copy(source, target, recording):
            # Either side may hang up at any moment.
            with contextlib.suppress(OSError):
                while data := source.recv(65536):
                    recording += data
                    target.sendall(data)
                target.shutdown(socket.SHUT_WR)

        while True:
            client = listener.accept()[0]
            server = socket.create_connection(("127.0.0.1", 4647), source_address=(RELAY, 0))
            self.recordings.append(bytearray())
            for ends in ((server, client, self.recordings[-1]), (client, server, bytearray())):
                threading.Thread(target=copy, args=ends, daemon=True).start()

    def heard(self):
        return b"".join(self.recordings).decode("latin-1")

    def forget(self):
        for recording in self.recordings:
            recording.clear()

    def stop(self):
        for agent in (self.client, self.other, self.server):
            agent.kill()


@STEPS.add
def a_callers_token_never_reaches_a_node(cluster):
    server, allocation, node = cluster.server, cluster.allocation, cluster.node
    for path in ("overview", f"client/stats?node_id={node}", f"client/metadata?node_id={node}",
                 f"agent/host?node_id={node}", f"client/gc?node_id={node}", f"client/allocation/{allocation}/stats",
                 f"client/allocation/{allocation}/checks", f"client/fs/ls/{allocation}",
                 f"client/fs/stat/{allocation}?path=alloc", f"client/fs/cat/{allocation}?path=alloc/logs/t.stdout.0",
                 f"client/fs/logs/{allocation}?task=t&type=stdout"):
        eventually(lambda: expect((path, status(server, path, server.token)), (path, 200)), 20)
    server.ask(f"client/metadata?node_id={node}", {"Meta": {"a": "b"}})
    # The command could reach the node's own HTTP port. Once the task prints, it also ignores the signal.
    eventually(lambda: expect_in(server.run(cluster.command, ["alloc", "logs", allocation]), "tick"))
    server.ask(f"client/allocation/{allocation}/signal", {"Signal": "SIGHUP"})
    expect(execute(server, allocation, server.token), "hello\n")
    expect("/v1/client/fs" in cluster.client.log.read_text(), False)
    expect(server.request(f"/v1/agent/monitor?node_id={node}&log_level=trace", is_stream=True)[0], 200)
    server.ask(f"client/allocation/{allocation}/restart", {})
    wait("the second start", lambda: 2 == sum(
        event["Type"] == "Started" for event in server.ask(f"allocation/{allocation}")["TaskStates"]["t"]["Events"]))
    expect_in(cluster.heard(), "Allocations.Restart", "Agent.Monitor", "FileSystem.Logs")
    expect(server.token in cluster.heard(), False)


@STEPS.add
def what_a_node_gets_instead_is_good_for_nothing_else(cluster):
    server = cluster.server
    cluster.forget()
    server.ask(f"client/stats?node_id={cluster.node}")
    delegations = re.findall(r"nomadd-delegation\.[\w-]+\.[\w-]{43}", cluster.heard(), re.ASCII)
    if not delegations:
        raise Failure("no node has got a delegation token")
    token = next(each for each in delegations if cluster.node.encode() in base64.urlsafe_b64decode(
        each.split(".")[1] + "=="))
    expect([status(agent, "client/stats", token) for agent in (cluster.client, cluster.other)], [200, 403])
    expect(status(cluster.client, f"client/fs/ls/{cluster.allocation}", token), 403)
    expect([status(agent, "nodes", token) for agent in (server, cluster.client)], [403, 403])
    forged = token[:-2] + ("AA" if token[-2] != "A" else "BA")
    expect(status(cluster.client, "client/stats", forged), 403)
    try:
        rpc.call(server.address, "ACL.WhoAmI", token)
    except rpc.RPCError as error:
        return expect_in(str(error), "Permission denied")
    raise Failure("a stranger is told what the token allows")


def follow(agent, path, secret):
    """Opens a stream over HTTP. Returns a function that reads a piece, and nothing at its end."""
    connection = http.client.HTTPConnection(agent.address, 4646, timeout=60)
    connection.request("GET", "/v1/" + path, headers={"X-Nomad-Token": secret})
    answer = connection.getresponse()
    expect((agent.name, path, answer.status), (agent.name, path, 200))
    return answer.read1


def converse(agent, path, secret):
    """The same for a WebSocket, once its first message has arrived."""
    peer = WebSocket(agent.address, "/v1/" + path)
    peer.send({"version": 1, "auth_token": secret})
    peer.receive()
    return lambda: [peer.receive()]


@STEPS.add
def the_end_of_a_token_holds_on_connections_that_are_open(cluster):
    server, allocation = cluster.server, running(cluster.server)
    rules = """namespace "default" {
      policy = "write"
      capabilities = ["alloc-node-exec"]
      variables { path "watched" { capabilities = ["read"] } }
    }
    agent { policy = "read" }"""
    token = make_token(server, "reader", rules)
    secret, shell = token["SecretID"], "%5B%22sh%22,%22-c%22,%22echo%20hi;cat%22%5D"
    streams, queries = {}, []
    # The queries wait for a variable, because the cluster changes its jobs by itself, as when a deployment ends.
    server.ask("var/watched", {"Items": {"is": "old"}}, "PUT")
    for agent in (server, cluster.client, cluster.other):
        code, headers, _ = agent.request("/v1/var/watched", headers={"X-Nomad-Token": secret})
        expect(code, 200)
        queries.append(http.client.HTTPConnection(agent.address, 4646, timeout=60))
        queries[-1].request("GET", f"/v1/var/watched?index={headers['X-Nomad-Index']}",
                            headers={"X-Nomad-Token": secret})
        for path in (f"client/fs/logs/{allocation}?task=t&type=stdout&follow=true", "agent/monitor",
                     f"client/fs/stream/{allocation}?path=alloc/logs/t.stdout.0", "event/stream?topic=Job&index=1"):
            streams[agent.name, path] = follow(agent, path, secret)
        for path in (f"client/allocation/{allocation}/exec?task=t&ws_handshake=true&command={shell}", "overview/live",
                     "logs/j"):
            streams[agent.name, path] = converse(agent, path, secret)

    expect(select.select([query.sock for query in queries], [], [], 0)[0], [])
    server.ask(f"acl/token/{token['AccessorID']}", method="DELETE")
    server.ask("jobs", {"Job": {"ID": "later", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [TASK]}]}})
    server.ask("var/watched", {"Items": {"is": "new"}}, "PUT")
    expect([query.getresponse().status for query in queries], [403] * 3)
    end = time.monotonic() + 40
    for name, read in streams.items():
        # A stream breaks off, so that it does not pass for complete.
        with contextlib.suppress(Closed, ConnectionError, http.client.IncompleteRead):
            while piece := read():
                if time.monotonic() > end or "later" in str(piece):
                    raise Failure(f"{name} goes on without its token")


@STEPS.add
def one_address_cannot_keep_a_client_from_serving(cluster):
    query = "GET /v1/acl/auth-methods?index=999999&wait=5m HTTP/1.1\r\nHost: a\r\n\r\n"
    with contextlib.ExitStack() as stack:
        connections = []
        for _ in range(140):
            connection = socket.create_connection((cluster.client.address, 4646), source_address=("127.0.0.7", 0))
            stack.enter_context(connection).sendall(16 * query.encode())
            connections.append(connection)
        # Only a refusal comes back, and it shows that the address has all that it can get.
        answered = wait("a refusal", lambda: select.select(connections, [], [], 0)[0])
        expect_in(answered[0].recv(100).decode(), "429")
        expect(status(cluster.client, "jobs", cluster.server.token), 200)
