"""What invented gossip members get from a server with TLS. Its gossip has no key, which stands for a stolen one."""
import argparse
import concurrent.futures
import os
import socket
import ssl
import struct
import uuid

import joining
from harness import eventually, expect, expect_in, rpc, sandbox, wait
from joining import Machine, report, tokens


def announce(server, name, host, **tags):
    """Tells `server` of a member that lacks the tag `nomadd`."""
    def packed(value):
        return struct.pack(">BH", 0xda, len(value)) + value if isinstance(value, bytes) else rpc.pack(value)

    tags = {"role": "nomad", "region": "global", "dc": "dc1", "port": "4647", "raft_vsn": "3", "vsn": "1"} | tags
    fields = {"Incarnation": 1, "Node": name, "Addr": socket.inet_aton(host), "Port": 5000,
              "Meta": b"\xff" + rpc.pack(tags), "Vsn": bytes([1, 5, 2, 2, 5, 4])}
    message = bytes([4, 0x80 + len(fields)]) + b"".join(rpc.pack(key) + packed(value) for key, value in fields.items())
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.sendto(message, (server.address, 4648))
    wait("the member", lambda: name in server.nomad("server", "members"))


def register_as_nomad(server, client):
    """Registers a node without nomadd's attributes under the client's key. Returns its ID and its connection."""
    context = ssl.create_default_context(cafile=client.config / "tls/ca.pem")
    context.check_hostname = False
    context.load_cert_chain(client.config / "tls/agent.pem", client.config / "tls/agent-key.pem")
    node, secret = str(uuid.uuid4()), str(uuid.uuid4())
    options = {"Region": "global", "AuthToken": secret}
    record = {"ID": node, "SecretID": secret, "Name": "played", "Datacenter": "dc1", "Status": "ready",
              "NodePool": "default", "HTTPAddr": "10.0.0.254:1", "Attributes": {"nomad.version": "1.10.0"}}
    calls = b"\x01" + b"".join(map(rpc.pack, [
        {"ServiceMethod": "Node.Register", "Seq": 1}, options | {"Node": record},
        {"ServiceMethod": "Node.UpdateStatus", "Seq": 2}, options | {"NodeID": node, "Status": "ready"}]))
    connection = rpc.connect(server.address, context)
    # A multiplexed session, whose first frame opens a stream and carries the calls.
    connection.sendall(b"\x06" + struct.pack(">BBHII", 0, 0, 1, 1, len(calls)) + calls)
    read_until(connection, b"Node.UpdateStatus")
    return node, connection


def read_until(connection, *marks):
    heard = b""
    while not any(mark in heard for mark in marks):
        data = connection.recv(65536)
        expect(bool(data), True)
        heard += data
    return heard


def an_invented_nomad_server_gets_no_token_passed_to_a_node(server, client):
    token = server.file("management.token").strip().encode()
    voter = server.nomad("operator", "raft", "list-peers").splitlines()[1].split()[1]
    node, connection = register_as_nomad(server, client)
    announce(server, "twin.global", server.address, id=voter, build="1.11.3")
    with concurrent.futures.ThreadPoolExecutor() as pool, connection:
        pool.submit(server.nomad, "operator", "api", "-X", "GET", f"/v1/client/stats?node_id={node}")
        expect(token in read_until(connection, token, b"nomadd-delegation"), False)


def an_invented_nomad_server_stops_no_write(server):
    for name, host in (("absent.global", "10.0.0.254"), ("alias.global", server.address)):
        announce(server, name, host, id=str(uuid.uuid4()), build="1.0.0")
        eventually(lambda: server.nomad("var", "put", "-force", "after", f"member={name}"), 20)
        expect_in(server.nomad("server", "members"), name)


def main():
    parser = argparse.ArgumentParser(prog="forged-gossip", description=__doc__)
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    joining.PROGRAMS = os.path.abspath(parser.parse_args().bin)
    sandbox.enter()
    server, client = Machine("server1", 1), Machine("client1", 11)
    client.set_up("join", tokens(server.set_up("init"))["c"])
    server.stop()
    settings = server.config / "secure.hcl"
    settings.write_text("".join(line for line in settings.read_text().splitlines(True) if "encrypt" not in line))
    (server.data / "server/serf.keyring").unlink()
    server.start("--config", str(server.config))
    eventually(lambda: server.nomad("var", "put", "-force", "before", "member=none"))
    an_invented_nomad_server_gets_no_token_passed_to_a_node(server, client)
    report("a node that poses as Nomad's gets a delegation token, whatever gossip says")
    an_invented_nomad_server_stops_no_write(server)
    report("an invented old Nomad server stops no write")
