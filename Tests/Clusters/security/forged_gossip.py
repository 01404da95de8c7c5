"""What invented gossip members get from a server with TLS. Its gossip has no key, which stands for a stolen one."""
import concurrent.futures
import contextlib
import re
import socket
import ssl
import struct
import threading
import uuid

from forming import joining
from forming.joining import Machine, report, tokens
from harness import eventually, expect, expect_in, rpc, sandbox, wait


def announce(server, name, host, gossip_port=5000, **tags):
    """Tells `server` of a member, which is a Nomad server unless it is given the tag `nomadd`."""
    def packed(value):
        return struct.pack(">BH", 0xda, len(value)) + value if isinstance(value, bytes) else rpc.pack(value)

    tags = {"role": "nomad", "region": "global", "dc": "dc1", "port": "4647", "raft_vsn": "3", "vsn": "1"} | tags
    fields = {"Incarnation": 1, "Node": name, "Addr": socket.inet_aton(host), "Port": gossip_port,
              "Meta": b"\xff" + rpc.pack(tags), "Vsn": bytes([1, 5, 2, 2, 5, 4])}
    message = bytes([4, 0x80 + len(fields)]) + b"".join(rpc.pack(key) + packed(value) for key, value in fields.items())
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.sendto(message, (server.address, 4648))
    wait("the member", lambda: name in server.nomad("server", "members"))


def relay_to(server):
    """Passes TCP connections on to the server's RPC port, which needs no certificate. Returns its own port."""
    listener = socket.create_server((sandbox.ADDRESS, 0))

    def copy(source, target):
        # Either side may reset its connection.
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def accept():
        while True:
            ends = (listener.accept()[0], socket.create_connection((server.address, 4647)))
            for pair in (ends, ends[::-1]):
                threading.Thread(target=copy, args=pair, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1]


def peers(server):
    """The ID of each Raft peer, and whether it votes, by address."""
    rows = [line.split() for line in server.nomad("operator", "raft", "list-peers").splitlines()[1:]]
    return {row[2]: (row[1], "true" in row) for row in rows if row}


def logs(*servers):
    return "".join(server.log.read_text() for server in servers)


def add_voter(leader, name, number):
    server = Machine(name, number)
    server.set_up("join", leader.token("server"))
    wait(f"the vote of {name}", lambda: peers(leader).get(f"{server.address}:4647", ("", False))[1], 120)
    return server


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


def relays_get_no_vote_and_twins_move_no_leadership(leader):
    # An invented member answers no pings, so it must have its chance before gossip finds it dead.
    leader.nomad("operator", "autopilot", "set-config", "-server-stabilization-time=1s")
    follower = add_voter(leader, "server2", 2)
    for version in (2, 3):
        port = relay_to(follower)
        announce(leader, f"relay{version}.global", sandbox.ADDRESS, 5000 + version, id=str(uuid.uuid4()),
                 build="2.0.5", nomadd="4", raft_vsn=str(version), port=str(port))
        wait("the relay in Raft", lambda: f"relay{version}.global as non-voter" in logs(leader, follower), 60)
    # Servers are promoted in the order of their arrival, so the relays have had their turn when this one votes.
    last = add_voter(leader, "server3", 3)
    announce(leader, "a.global", follower.address, id=peers(leader)[f"{follower.address}:4647"][0], build="1.11.3")
    eventually(lambda: leader.nomad("var", "put", "-force", "after", "member=twin"))
    lines = logs(leader, follower, last).splitlines()
    expect([line for line in lines if re.search("Promoting server.*relay|a Nomad server is available", line)], [])


def test_forged_gossip(options):
    joining.PROGRAMS = options.bin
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
    relays_get_no_vote_and_twins_move_no_leadership(server)
    report("relays to a real server get no vote, and its twin moves no leadership")
