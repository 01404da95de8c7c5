"""Tokens at client agents: logs, commands, the task's socket, and disks that move. Either side may be Nomad."""
import contextlib
import http.client
import json
import os
import shlex
import socket
import time

from harness import Agent, Failure, Steps, eventually, expect, expect_in, marks, rpc, wait

CLIENT = """
client {
  enabled = true
  servers = ["127.0.0.1:4647"]
  network_interface = "lo"
  cpu_total_compute = 1000
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
plugin "raw_exec" { config { enabled = true } }
"""
SERVER = "server {\n  enabled = true\n  bootstrap_expect = 1\n}\n"
ACL = 'acl {\n  enabled = true\n  token_ttl = "2s"\n}\n'
UNKNOWN = "00000000-0000-4000-8000-000000000000"
SCRIPT = """
[ -e ../alloc/data/born ] || echo $NOMAD_ALLOC_ID > ../alloc/data/born
echo $NOMAD_UNIX_ADDR $NOMAD_TOKEN > ../alloc/data/access
while :; do echo tick; sleep 0.2; done
"""
TASK = {
    "Name": "t", "Driver": "raw_exec", "Config": {"command": "sh", "args": ["-c", SCRIPT]}, "Identity": {"Env": True},
    "Identities": [{"Name": "brief", "Audience": ["nomadproject.io"], "TTL": 2 * 10**9, "File": True}],
}
GROUP = {"Name": "g", "Tasks": [TASK], "EphemeralDisk": {"Migrate": True, "Sticky": True, "SizeMB": 200}}

CHECKS = Steps()


def start(words, name, address, settings):
    settings += "advertise {\n" + "".join(f'  {port} = "{address}"\n' for port in ("http", "rpc", "serf")) + "}\n"
    return Agent(shlex.split(words), name, address, settings).start()


def running(server, other_than=None):
    return wait("a running allocation", lambda: next((
        each["ID"] for each in server.ask("job/j/allocations")
        if each["ClientStatus"] == "running" and each["ID"] != other_than), None))


def status(agent, path, token, **options):
    return agent.request("/v1/" + path, headers={"X-Nomad-Token": token}, **options)[0]


def make_token(server, name, rules):
    server.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
    return server.ask("acl/token", {"Type": "client", "Policies": [name]})


def capabilities(*names):
    return f'namespace "default" {{ capabilities = {json.dumps(names)} }}'


def submits_only(options, server):
    """`job run` succeeds with a token that may not read the outcome, and says so."""
    token = make_token(server, "submit", capabilities("submit-job"))["SecretID"]
    job = json.dumps({"Job": {"ID": "blind", "TaskGroups": [GROUP | {"Count": 0}]}})
    command = options.cli
    output = server.run(command, ["job", "run", "-json", "-"], job, environment={"NOMAD_TOKEN": token})
    expect_in(output, "its outcome is unknown", "read-job")
    server.ask("job/blind?purge=true", method="DELETE")


def through_socket(client, allocation):
    """Returns a function that asks the task's socket, and the task's own token."""
    file = client.data / "alloc" / allocation / "alloc/data/access"
    address, identity = eventually(lambda: file.read_text().split() or expect("", "an address and a token"))
    # The whole path may be longer than the address of a socket can be.
    os.chdir(os.path.dirname(address.removeprefix("unix://")))

    def ask(path, token, method="GET"):
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(os.path.basename(address))
        connection.request(method, "/v1/" + path, headers={"Authorization": "Bearer " + token} if token else {})
        return connection.getresponse().status

    expect(os.stat("api.sock").st_mode & 0o777, 0o666)
    expect([ask("status/leader", token) for token in ("", identity)], [401, 200])
    return ask, identity


def execute(agent, allocation, token):
    """Runs `echo hello` as a browser does, with the token in the first message. Returns the output, or the refusal."""
    query = "task=t&ws_handshake=true&command=%5B%22echo%22,%22hello%22%5D"
    messages = [{"version": 1, "auth_token": token}, {"stdin": {"close": True}}]
    return agent.converse(f"/v1/client/allocation/{allocation}/exec?{query}", messages)


def check_stream_ends(server, agent, path, rules):
    token = make_token(server, "follower", rules)
    connection = http.client.HTTPConnection(agent.address, 4646, timeout=20)
    connection.request("GET", "/v1/" + path, headers={"X-Nomad-Token": token["SecretID"]})
    answer = connection.getresponse()
    expect((answer.status, bool(answer.read1())), (200, True))
    server.ask(f"acl/token/{token['AccessorID']}", method="DELETE")
    end = time.monotonic() + 20
    # It breaks off, so that it does not pass for complete.
    with contextlib.suppress(ConnectionError, http.client.IncompleteRead):
        while answer.read1():
            if time.monotonic() > end:
                raise Failure(f"{agent.name}: {path} goes on without its token")


@CHECKS.add
def without_acls(options):
    server = start(options.server, "open", "127.0.0.1", SERVER)
    client = start(options.client, "open-client", "127.0.0.2", CLIENT)
    eventually(lambda: server.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}}))
    allocation = running(server)
    for agent in (server, client):
        expect(execute(agent, allocation, ""), "hello\n")
        expect(agent.run(options.command, ["alloc", "exec", allocation, "cat"], "typed\n"), "typed\n")
        expect(agent.request("/v1/agent/monitor", is_stream=True)[::2], (200, b"{}"))
    ask, identity = through_socket(client, allocation)
    expect(ask("jobs", identity), 200)
    if options.client == options.nomadd:
        expect(ask("status/leader", UNKNOWN), 403)
        expect(ask("system/gc", identity, "PUT"), 403)
        client.kill()
        client.start()
        eventually(lambda: through_socket(client, allocation))
    server.ask("job/j", method="DELETE")
    wait("the task's end", lambda: server.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    for agent in (client, server):
        agent.kill()


@CHECKS.add
def with_acls(options):
    server = start(options.server, "server", "127.0.0.1", SERVER + ACL)
    client = start(options.client, "first", "127.0.0.2", CLIENT + ACL)
    server.token = client.token = eventually(lambda: server.ask("acl/bootstrap", method="PUT"))["SecretID"]
    submits_only(options, server)
    server.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}})
    allocation = running(server)
    node = server.ask(f"allocation/{allocation}")["NodeID"]
    secrets = {name: make_token(server, name, rules)["SecretID"] for name, rules in {
        "logs": capabilities("read-logs"), "exec": capabilities("alloc-exec"), "agent": 'agent { policy = "read" }',
        "host": capabilities("alloc-exec", "alloc-node-exec"), "node": 'node { policy = "read" }',
        "elsewhere": 'namespace "other" { policy = "write" }',
    }.items()}
    developer = make_token(server, "developer", 'namespace "default" { policy = "write" }')["SecretID"]
    logs = f"client/fs/logs/{allocation}?task=t&type=stdout&plain=true"

    # Logs are all that this token gets, even if it names the path of the whole disk.
    eventually(lambda: expect_in(rpc.stream(
        server.address, "FileSystem.Logs", secrets["logs"], AllocID=allocation, Task="t", LogType="stdout",
        PlainText=True, Path="../snapshot.tar")["Payload"][:4], "tick"))

    for agent in (server, client):
        for path, allowed in ((logs, "logs"), ("agent/self", "agent"), (f"client/metadata?node_id={node}", "node")):
            found = [name for name, secret in {"none": "", **secrets}.items() if status(agent, path, secret) == 200]
            expect((agent.name, path, found), (agent.name, path, [allowed]))
        for name in ("exec", "elsewhere"):
            expect_in(execute(agent, allocation, secrets[name]), "Permission denied")
        expect(execute(agent, allocation, secrets["host"]), "hello\n")
        expect(agent.run(options.command, ["alloc", "exec", allocation, "cat"], "typed\n"), "typed\n")
        # This token may not read nodes, so the command cannot look up the client's address.
        expect_in(agent.run(options.command, ["alloc", "logs", "-token", developer, allocation]), "tick")
        if options.client == options.nomadd:
            check_stream_ends(server, agent, logs + "&follow=true", capabilities("read-logs"))
        if agent.program == [options.nomadd]:
            check_stream_ends(server, agent, "agent/monitor", 'agent { policy = "read" }')

    ask, identity = through_socket(client, allocation)
    paths = ("var/nomad/jobs/j", "var/other", "services", "jobs", "agent/self", "client/metadata")
    expect([ask(path, identity) for path in paths], [404, 403, 200, 403, 403, 403])
    expect([ask("jobs", server.token), ask("status/leader", UNKNOWN)], [200, 403])

    second = start(options.client, "second", "127.0.0.3", CLIENT + ACL)
    wait("two nodes", lambda: [each["Status"] for each in server.ask("nodes")] == ["ready"] * 2)
    expect(status(client, f"client/allocation/{allocation}/snapshot", ""), 403)
    server.ask(f"node/{node}/drain", {"DrainSpec": {"Deadline": 60 * 10**9}})
    moved = running(server, other_than=allocation)
    expect((second.data / "alloc" / moved / "alloc/data/born").read_text().strip(), allocation)

    logs = logs.replace(allocation, moved)
    bound = {"Name": "bound", "Rules": capabilities("read-logs"), "JobACL": {"Namespace": "default", "JobID": "j"}}
    server.ask("acl/policy/bound", bound)

    def current_identity():
        """It lasts two seconds at most, so it may end between being read and being used."""
        identity = (second.data / "alloc" / moved / "t/secrets/nomad_brief.jwt").read_text()
        expect(status(second, logs, identity), 200)
        return identity

    brief = eventually(current_identity)
    expect(status(second, logs, secrets["logs"]), 200)
    server.kill()
    time.sleep(3.1)  # Longer than token_ttl, and than the life of the identity in whole seconds.
    expect([status(second, logs, secret) == 200 for secret in (secrets["logs"], server.token)], [True, False])
    if options.client == options.nomadd:
        expect(status(second, logs, brief), 500)


@marks.each("check", CHECKS)
@marks.each("theirs", ["nothing"], [([marks.manual, marks.peers("nomad")], ["server", "client", "command"])])
def test_tokens(options, check, theirs):
    """`theirs` is what comes from Nomad."""
    options.server = f"{options.nomad} agent" if theirs == "server" else options.nomadd
    options.client = f"{options.nomad} agent" if theirs == "client" else options.nomadd
    options.command = options.nomad if theirs == "command" else options.cli
    check(options)
