"""Two servers and a client with ACLs. Every way in leaves one true line at each agent that it passes."""
import contextlib
import json
import shutil
import socket
import time
import urllib.parse

from harness import Steps, eventually, expect, expect_in, rpc, wait
from harness.websocket import Closed, WebSocket
from security.client_access import ACL, CLIENT, GROUP, SERVER, UNKNOWN, execute, running, start, through_socket

FOLLOWER = 'server {\n  enabled = true\n  server_join { retry_join = ["127.0.0.1"] }\n}\n'
# The follower gets no vote, so that no election on a busy machine exchanges the two servers' parts.
ONE_VOTER = 'autopilot { server_stabilization_time = "1h" }\n'
SMALL = 'audit {\n  sink "file" {\n    rotate_bytes = 40000\n    rotate_max_files = 2\n  }\n}\n'
RULES = """namespace "default" {
  policy = "write"
  capabilities = ["alloc-node-exec"]
  variables { path "app/*" { capabilities = ["write", "read", "destroy"] } }
}"""
HUSH = "hush-4f9a"

CHECKS = Steps()


def files(agent):
    return sorted((agent.data / "audit").glob("*.log"))


def entries(agent, **wanted):
    """The lines that have these members, or these members of `object`."""
    found = [json.loads(line) for file in files(agent) for line in file.read_text().split("\n")[:-1]]
    return [each for each in found if wanted.items() <= (each | each["object"]).items()]


def only(agent, **wanted):
    found = wait(f"a line with {wanted} at {agent.name}", lambda: entries(agent, **wanted))
    expect(len(found), 1)
    return found[0]


def holds(entry, **wanted):
    expect({name: (entry | entry["object"]).get(name) for name in wanted}, wanted)


def put(agent, path, token, query=""):
    return agent.request(f"/v1/var/{path}{query}", {"Items": {"key": HUSH}}, "PUT", {"X-Nomad-Token": token})


def make_token(server, name):
    server.ask("acl/policy/dev", {"Name": "dev", "Rules": RULES})
    return server.ask("acl/token", {"Name": name, "Type": "client", "Policies": ["dev"]})


def over_http(leader, follower, client, ada):
    secret = ada["SecretID"]
    for agent in (leader, follower, client):
        path = f"app/{agent.name}"
        expect(put(agent, path, secret, f"?secret={HUSH}")[0], 200)
        holds(only(agent, variable=path), action="Variables.Apply", outcome="done", name="ada", via="http",
              accessor=ada["AccessorID"], address="127.0.0.1", namespace="default", forwarded=None)
        expect(put(agent, path + "/checked", secret, "?cas=7")[0], 409)
        holds(only(agent, variable=path + "/checked"), outcome="failed")
        for token, caller, reason in (
                (secret, "token", 'the token lacks write on the variable "other/'),
                ("", "anonymous", "no token was sent"), (UNKNOWN, "unknown", "the token is unknown or has expired")):
            path = f"other/{agent.name}/{caller}"
            status, _, text = put(agent, path, token)
            expect((status, text.endswith(b"Permission denied")), (403, True))
            expect_in(text.decode(), reason)
            holds(only(agent, variable=path), outcome="refused", caller=caller)
        expect(agent.request("/v1/agent/reload", b"", "PUT", {"X-Nomad-Token": secret})[0], 403)
        holds(only(agent, action="PUT /v1/agent/reload"), outcome="refused", name="ada")
        expect(agent.request(f"/v1/job/broken-{agent.name}", b'{"Job": "%s' % HUSH.encode(), "PUT")[0], 400)
        holds(only(agent, id=f"broken-{agent.name}"), outcome="failed", action="Job.Register")
        with socket.create_connection((agent.address, 4646)) as connection:
            connection.sendall(f"PUT /v1/job/huge-{agent.name} HTTP/1.1\r\nHost: a\r\nX-Nomad-Token: {secret}\r\n"
                               f"Content-Length: {17 << 20}\r\n\r\n".encode())
            expect_in(connection.recv(4096).decode(), " 413 ")
        holds(only(agent, id=f"huge-{agent.name}"), outcome="failed", action="Job.Register", name="ada")
        agent.ask("jobs")
    holds(only(leader, variable="app/follower"), via="rpc", forwarded=True, name="ada", outcome="done")
    holds(only(leader, variable="app/client"), via="rpc", forwarded=None, name="ada", outcome="done")
    expect(leader.request(f"/v1/agent/join?address=nj1.s.{HUSH}@10.0.0.1", b"", "PUT")[0], 400)
    holds(only(leader, action="PUT /v1/agent/join"), outcome="failed", servers=None)
    # These are answered with 200, and do nothing.
    leader.ask("agent/force-leave?node=nobody", method="PUT")
    holds(only(leader, member="nobody"), outcome="failed")
    autopilot = leader.ask("operator/autopilot/configuration")
    for index in (999999, autopilot["ModifyIndex"]):
        leader.ask(f"operator/autopilot/configuration?cas={index}", autopilot, "PUT")
    eventually(lambda: expect([each["outcome"] for each in entries(leader, cas=True)], ["failed", "done"]))
    leader.request(f"/v1/acl/token/{secret}", method="DELETE")
    holds(only(leader, action="ACL.DeleteTokens"), outcome="failed")


def over_rpc(leader, follower, ada):
    for agent in (leader, follower):
        variable = {"Path": f"app/rpc-{agent.name}", "Items": {"key": HUSH}}
        rpc.call(agent.address, "Variables.Apply", ada["SecretID"], Op="set", Var=variable, Forwarded=agent is leader)
        holds(only(agent, variable=variable["Path"]), via="rpc", outcome="done", name="ada")
        with contextlib.suppress(rpc.RPCError):
            rpc.call(agent.address, "Job.Deregister", JobID=f"by-{agent.name}")
        holds(only(agent, job=f"by-{agent.name}"), outcome="refused", caller="anonymous")


def hanging_up(leader, follower, ada):
    """A caller cannot avoid its line by not waiting for the answer."""
    body = json.dumps({"Items": {"key": HUSH}})
    for agent in (leader, follower):
        paths = [f"app/gone-{agent.name}-{number}" for number in range(10)]
        for number, path in enumerate(paths):
            with socket.create_connection((agent.address, 4646)) as connection:
                connection.sendall(f"PUT /v1/var/{path} HTTP/1.1\r\nHost: a\r\nX-Nomad-Token: {ada['SecretID']}\r\n"
                                   f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
                # Hanging up at various moments of the write is what is tried.
                time.sleep(number / 2000)
        put(agent, f"app/after-{agent.name}", ada["SecretID"])
        for path in paths:
            if leader.request(f"/v1/var/{path}")[0] == 200:
                holds(only(agent, variable=path), outcome="done")


def revoked_while_silent(leader, follower, agent, allocation):
    name = f"thief-at-{agent.name}"
    leader.ask("acl/policy/nodes", {"Name": "nodes", "Rules": 'node { policy = "read" }'})
    token = leader.ask("acl/token", {"Name": name, "Type": "client", "Policies": ["dev", "nodes"]})
    headers = {"X-Nomad-Token": token["SecretID"]}
    # The session must be the first that a client sees of the token, so only the servers are asked about it.
    eventually(lambda: rpc.call(follower.address, "Status.Members", token["SecretID"]))
    command = urllib.parse.quote(json.dumps(["sh", "-c", f"touch $NOMAD_ALLOC_DIR/{name}; exec sleep 600"]))
    path = f"/v1/client/allocation/{allocation}/exec?task=t&command={command}"
    with contextlib.closing(WebSocket(agent.address, path, headers)) as session:
        eventually(lambda: leader.ask(f"client/fs/stat/{allocation}?path=alloc/{name}"))
        leader.ask(f"acl/token/{token['AccessorID']}", method="DELETE")
        with contextlib.suppress(Closed):
            while True:
                session.receive()
    # Lines are written in order, so the session has no further one after this.
    put(agent, f"app/{name}", leader.token)
    only(agent, variable=f"app/{name}")
    expect_in(["unknown", "open"], only(agent, program="sh", via="http", name=name)["outcome"])


def into_tasks(leader, follower, client, ada, command):
    leader.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}}, headers={"X-Nomad-Token": ada["SecretID"]})
    allocation = running(leader)
    expect_in(leader.run(command, ["job", "history", "j"]), f"= ada (token {ada['AccessorID'][:8]})")
    for agent in (leader, follower, client):
        expect(execute(agent, allocation, ada["SecretID"]), "hello\n")
        expect_in(execute(agent, allocation, ""), "no token was sent, and this needs alloc-exec", "Permission denied")
        wanted = {"action": "Allocations.Exec", "via": "http", "allocation": allocation, "program": "echo"}
        expect(only(agent, **wanted, name="ada")["outcome"] in ("done", "open"), True)
        holds(only(agent, **wanted, caller="anonymous"), outcome="refused")
    query = f"task=t&command=%5B%22sleep%22,%22600%22%5D&note={HUSH}"
    headers = {"X-Nomad-Token": ada["SecretID"]}
    with contextlib.closing(WebSocket(leader.address, f"/v1/client/allocation/{allocation}/exec?{query}", headers)):
        holds(only(leader, program="sleep"), outcome="open", job="j")
    rpc.stream(leader.address, "Allocations.Exec", ada["SecretID"], AllocID=allocation, Task="t", Cmd=["pwd", HUSH])
    expect(only(leader, program="pwd", via="rpc")["outcome"] in ("done", "open"), True)
    rpc.stream(leader.address, "Allocations.Exec", "", AllocID=allocation, Task="t", Cmd=["id"])
    holds(only(leader, program="id"), outcome="refused")
    for agent in (leader, client):
        revoked_while_silent(leader, follower, agent, allocation)
    path = f"/v1/client/allocation/{allocation}/exec?task=t&command=%5B%22uname%22%5D"
    client.converse(path + "&region=elsewhere", [], headers)
    holds(only(client, program="uname"), region=None)
    leader.converse(path + "&ws_handshake=true", [{"version": 7}], headers)
    holds(only(leader, id=allocation), action="Allocations.Exec", outcome="failed", name="ada")
    ask, identity = through_socket(client, allocation)
    expect(ask("job/j", identity, "DELETE"), 403)
    holds(only(client, via="task-socket"), action="Job.Deregister", outcome="refused", name="default/j/t")
    expect(leader.request("/v1/operator/snapshot", b"no archive", "PUT")[0], 500)
    holds(only(leader, action="Operator.SnapshotRestore"), outcome="failed")
    leader.ask("job/j", method="DELETE")
    wait("the task's end", lambda: leader.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    return identity


def flooded(follower, ada):
    """Attempts, with a token or without, push no change out. Changes do, within the limits."""
    changes = entries(follower, outcome="done")
    for number in range(500):
        put(follower, "other/" + "x" * 100, ada["SecretID"] if number % 2 else "")
    put(follower, "app/last", ada["SecretID"])
    only(follower, variable="app/last")
    expect([each for each in changes if each not in entries(follower)], [])
    expect(len([file for file in files(follower) if "overflow" in file.name]), 2)
    for number in range(400):
        follower.request(f"/v1/job/{'n' * 150}{number}", method="DELETE")
    only(follower, job="n" * 150 + "399")
    eventually(lambda: expect(len(files(follower)), 5))
    expect(max(file.stat().st_size for file in files(follower)) <= 40000, True)
    expect({file.stat().st_mode & 0o777 for file in files(follower)}, {0o600})


def unwritable_overflow(follower, ada):
    """Attempts beyond their share wait for their own file, and hold up no change."""
    overflow = follower.data / "audit/audit-overflow.log"
    overflow.unlink()
    overflow.mkdir()
    for _ in range(80):
        put(follower, "other/" + "y" * 100, ada["SecretID"])
    put(follower, "app/past", ada["SecretID"])
    wait("the change", lambda: "app/past" in (follower.data / "audit/audit.log").read_text())
    overflow.rmdir()
    eventually(lambda: expect(len(entries(follower, variable="other/" + "y" * 100)), 80))


def unwritable(leader, agent, ada, command):
    folder = agent.data / "audit"
    shutil.rmtree(folder)
    folder.write_text("not a directory")
    expect(put(agent, f"app/waiting-{agent.name}", ada["SecretID"])[0], 200)
    wait("the error", lambda: "cannot write the audit log" in agent.log.read_text())
    eventually(lambda: expect_in(leader.run(command, ["status"]), "The audit log cannot be written", agent.name))
    expect_in([(each["Name"], each["Value"]) for each in agent.ask("metrics")["Gauges"]], ("nomad.audit.failing", 1))
    folder.unlink()
    holds(only(agent, variable=f"app/waiting-{agent.name}"), outcome="done")
    eventually(lambda: expect("audit log" in leader.run(command, ["status"]), False))


@CHECKS.add
def every_write_and_every_exec_leaves_a_line(programs):
    agent, command = f"{programs}/nomadd", f"{programs}/nomad"
    leader = start(agent, "leader", "127.0.0.1", SERVER + ACL + ONE_VOTER)
    leader.token = eventually(lambda: leader.ask("acl/bootstrap", method="PUT"))["SecretID"]
    leader.await_root_key()
    follower = start(agent, "follower", "127.0.0.2", FOLLOWER + ACL + SMALL)
    client = start(agent, "client", "127.0.0.3", CLIENT + ACL)
    follower.token = client.token = leader.token
    ada = make_token(leader, "ada")
    for each in (follower, client):
        eventually(lambda: (each.ask("agent/self"), each.ask("jobs")))
    eventually(lambda: follower.ask("jobs?stale", headers={"X-Nomad-Token": ada["SecretID"]}))

    over_http(leader, follower, client, ada)
    over_rpc(leader, follower, ada)
    hanging_up(leader, follower, ada)
    identity = into_tasks(leader, follower, client, ada, command)
    for each in (leader, follower, client):
        text = "".join(file.read_text() for file in files(each))
        expect([word for word in (HUSH, leader.token, ada["SecretID"], identity, "Job.List") if word in text], [])
    print("each write and each exec has its line, and no line has a secret")
    flooded(follower, ada)
    print("attempts push no change out, and the files are bounded")
    unwritable_overflow(follower, ada)
    for each in (follower, client):
        unwritable(leader, each, ada, command)
    print("a log that cannot be written is reported, and its lines follow")
    follower.ask("operator/snapshot", leader.request("/v1/operator/snapshot")[2], "PUT")
    for each in (follower, leader):
        only(each, action="Operator.SnapshotRestore", outcome="done")
    client.request("/v1/agent/leave", b"", "PUT")
    client.process.wait(60)
    holds(only(client, action="PUT /v1/agent/leave"), outcome="done", name="Bootstrap Token")
    for each in (leader, follower):
        each.kill()


@CHECKS.add
def an_exec_that_the_node_forbids_is_recorded_as_refused(programs):
    server = start(f"{programs}/nomadd", "relay", "127.0.0.1", SERVER + ACL)
    settings = CLIENT.replace("client {", "client {\n  disable_remote_exec = true")
    client = start(f"{programs}/nomadd", "closed", "127.0.0.2", settings + ACL)
    server.token = eventually(lambda: server.ask("acl/bootstrap", method="PUT"))["SecretID"]
    server.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}})
    allocation = running(server)
    for agent in (server, client):
        expect_in(execute(agent, allocation, server.token), "disable_remote_exec", "Permission denied")
        expect_in(only(agent, action="Allocations.Exec", outcome="refused")["reason"], "disable_remote_exec")
    print("an exec that the node forbids is recorded as refused")
    server.ask("job/j", method="DELETE")
    wait("the task's end", lambda: server.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    for agent in (client, server):
        agent.kill()
