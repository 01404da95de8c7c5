"""What the thief of a client's key and secret gets, and a client that plays a server.

Two servers have TLS and ACLs. Each attempt is made at the leader, and at the follower, which forwards it under its own
certificate. If the leader is Nomad, only what the follower must refuse by itself is tried.
"""
import socket

from harness import Agent, Authority, Failure, eventually, expect, marks, rpc, wait
from security.authorisation import world

FOLLOWER = """
server {
  enabled = true
  server_join { retry_join = ["127.0.0.1"] }
}
acl { enabled = true }
advertise {
  http = "127.0.0.2"
  rpc = "127.0.0.2"
  serf = "127.0.0.2"
}
"""


def for_servers(place):
    """Methods that need a server's certificate, and their requests."""
    node, allocation = place.things["node"], place.things["alloc"]
    key = place.agent.ask("operator/keyring/keys")[0]["KeyID"]
    return [
        ("Keyring.Get", {"KeyID": key}), ("Keyring.Get", {"KeyID": key, "AllowStale": True}),
        ("Keyring.Get", {"KeyID": key, "Forwarded": True}),
        ("Eval.Dequeue", {"Schedulers": ["service"], "SchedulerVersion": 1, "Timeout": 1000000}),
        ("Eval.Reap", {"Allocs": [allocation]}), ("Plan.Submit", {"Plan": {}}),
        ("ClientHostVolume.Delete", {"NodeID": node, "ID": "v"}), ("ClientCSI.NodeDetachVolume", {"NodeID": node}),
        ("Nomadd.Bootstrap", {}), ("Nomadd.CheckState", {}), ("Nomadd.BackupStatus", {}),
        ("Nomadd.ShareTimeline", {}),
    ]


def for_users(place):
    """What needs a token that no node has."""
    node = place.things["node"]
    return [
        ("ACL.ListTokens", {}), ("Job.List", {}),
        ("Node.Deregister", {"NodeID": node}), ("Node.UpdateDrain", {"NodeID": node, "MarkEligible": True}),
    ]


def attempts_as_node(place):
    """What only the node itself may do."""
    node, allocation = place.things["node"], place.things["alloc"]
    return [
        ("Node.UpdateStatus", {"NodeID": node, "Status": "down"}),
        ("Node.UpdateAlloc", {"Alloc": [{"ID": allocation, "NodeID": place.things["peer"], "ClientStatus": "failed"}]}),
        ("Alloc.GetAllocs", {"AllocIDs": [allocation]}),
        ("Alloc.GetAllocs", {"AllocIDs": [allocation], "AllowStale": True}),
        ("Alloc.SignIdentities", {"Identities": [{"AllocID": allocation, "IdentityName": "x"}]}),
    ]


def is_denied(server, method, token, context, fields):
    try:
        rpc.call(server.address, method, token, context, **fields)
    except rpc.RPCError as error:
        return str(error).endswith("Permission denied")
    return False


def speaks_raft(server, context, seconds):
    """A server that takes the connection for Raft waits for its first message. Others close it within `seconds`."""
    with rpc.connect(server.address, context) as connection:
        connection.sendall(b"\x02")
        connection.settimeout(seconds)
        try:
            return connection.recv(1) != b""
        except socket.timeout:
            return True
        except OSError:
            return False


@marks.each("program", ["nomadd"], [([marks.manual, marks.peers("nomad")], ["nomad"])])
def test_impostors(options, program):
    theirs = [options.nomad, "agent"] if program == "nomad" else None
    authority, nomadd = Authority([options.cli], "authority"), [options.nomadd]
    client, server, foreign = (authority.issue(*each) for each in (["client"], ["server"], ["server", "other"]))
    block = server.block(http=False, verify_https_client=False)
    leader = Agent(theirs or nomadd, "leader", "127.0.0.1", world.SETTINGS + block).start()
    wait("a leader with a root key", lambda: leader.request("/.well-known/jwks.json")[2].count(b"kid"))
    place = world.World(leader, [], client.context())
    follower = Agent(nomadd, "follower", "127.0.0.2", FOLLOWER + block).start()
    follower.token = leader.token
    eventually(lambda: expect(len(follower.ask("jobs?stale")), len(leader.ask("jobs"))))

    thieves = [(f"a client's key with {name}", client, place.tokens[name]) for name in ("none", "peer", "peer-jwt")]
    thieves.append(("a server of another region", foreign, place.tokens["peer"]))
    count, wrong = 0, 0
    for target in [follower] if theirs else [leader, follower]:
        # The honest calls pass, so a refusal is not an accident of the set-up.
        rpc.call(target.address, "Node.UpdateStatus", place.tokens["peer-jwt"], client.context(),
                 NodeID=place.things["peer"], Status="ready")
        rpc.call(target.address, "Keyring.Get", "", server.context(), **for_servers(place)[0][1])
        if not speaks_raft(target, server.context(), 2) or speaks_raft(target, client.context(), 8):
            raise Failure(f"{target.name} does not keep Raft to servers")
        calls = for_servers(place) + ([] if theirs else for_users(place) + attempts_as_node(place))
        cases = [(*thief, *call) for thief in thieves for call in calls]
        # No token replaces a server's certificate, and another region's does not make a node.
        cases += [("a client's key with management", client, leader.token, *call) for call in for_servers(place)]
        cases.append(("another region, as the node", foreign, place.tokens["node"], *attempts_as_node(place)[0]))
        for who, certificate, token, method, fields in cases:
            count += 1
            if not is_denied(target, method, token, certificate.context(), fields):
                wrong += 1
                print(f"{target.name}: {method} is not denied to {who}")
    print(f"{count} attempts, {wrong} not denied")
    expect(wrong, 0)
