"""A server and a client as `nomadd init` and `nomadd join` make them, and what each secret gives a thief."""
import base64
import gzip
import hashlib
import http.server
import io
import json
import os
import pathlib
import re
import ssl
import subprocess
import tarfile
import threading
import uuid

from forming import joining
from harness import Agent, Failure, Steps, eventually, expect, expect_in, rpc, sandbox, wait
from security.client_access import through_socket

SCRIPT = "echo $NOMAD_UNIX_ADDR $NOMAD_TOKEN > ../alloc/data/access; while :; do echo tick; sleep 1; done"
TEMPLATE = '{{ with nomadVar "nomad/jobs/j" }}{{ .password }}{{ end }}'
TASK = {
    "Name": "t", "Driver": "raw_exec", "Config": {"command": "sh", "args": ["-c", SCRIPT]}, "Identity": {"Env": True},
    "Templates": [{"DestPath": "local/password", "EmbeddedTmpl": TEMPLATE, "ChangeMode": "noop"}],
}
# Without the ban, its allocation would outlast a silent node by an hour.
GROUP = {"Name": "g", "Tasks": [TASK], "Disconnect": {"LostAfter": 3600 * 10**9}}

STEPS = Steps()


class Joined:
    """`api` asks the server over HTTPS with the management token."""

    def __init__(self, options):
        joining.PROGRAMS = options.bin
        self.server, self.client = joining.Machine("home", 21), joining.Machine("worker", 22)
        self.client.config.mkdir(parents=True)
        (self.client.config / "own.hcl").write_text('plugin "raw_exec" { config { enabled = true } }\n')
        token = joining.tokens(self.server.set_up("init"))["c"]
        self.api = Agent([], "home", self.server.address)
        self.api.token = self.server.file("management.token").strip()
        self.api.context = ssl.create_default_context(cafile=self.server.config / "tls/ca.pem")
        # A node that registers before there is a root key gets its identity only a minute later.
        wait("a root key", lambda: self.api.ask("operator/keyring/keys"), 120)
        self.client.set_up("join", token)
        joining.await_cluster(self.server, 1, 1)
        self.node = self.api.ask("nodes")[0]["ID"]
        self.api.ask("var/nomad/jobs/j", {"Items": {"password": "first"}}, "PUT")
        self.api.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}})

    def stop(self):
        self.client.stop()
        self.server.stop()

    def allocation(self):
        """The ID of the allocation that runs."""
        return wait("a task", lambda: [each["ID"] for each in self.api.ask("job/j/allocations")
                                       if each["ClientStatus"] == "running"], 120)[0]

    def task_file(self, path):
        return (self.client.data / "alloc" / self.allocation() / path).read_text()

    def credentials(self):
        """The node's secret and identity, and its task's identity, from the client's disk."""
        state = (self.client.data / "client/client-state").read_bytes()
        secret = re.search(rb"SecretID.{1,3}?([0-9a-f-]{36})", state, re.S)[1].decode()
        identity = re.search(rb"eyJ[\w-]+\.[\w-]+\.[\w-]+", state)[0].decode()
        task = wait("the task's identity", lambda: self.task_file("alloc/data/access").split()[1:])[0]
        return [secret, identity, task]

    def stolen_key(self):
        """A TLS context with the client's key."""
        thief = ssl.create_default_context(cafile=self.client.config / "tls/ca.pem")
        thief.check_hostname = False
        thief.load_cert_chain(self.client.config / "tls/agent.pem", self.client.config / "tls/agent-key.pem")
        return thief

    def working_credentials(self):
        """The same, if all of them work. A new identity reaches the disk a moment after the server has issued it."""
        found = self.credentials()
        expect([self.works(token) for token in found], [True] * 3)
        return found

    def works(self, token):
        """Whether a request over HTTPS is taken for its holder's."""
        paths = (f"/v1/node/{self.node}", "/v1/var/nomad/jobs/j")
        return any(self.api.request(path, headers={"X-Nomad-Token": token})[0] == 200 for path in paths)


@STEPS.add
def without_any_secret_a_stranger_learns_little(cluster):
    cluster.allocation()

    def status(path):
        return cluster.api.request("/v1/" + path, headers={"X-Nomad-Token": ""})[0]

    expect({status(path) for path in ("status/leader", "status/peers", "regions", "agent/health", "metrics")}, {200})
    for path in ("jobs", "nodes", "allocations", "services", "agent/self", "agent/members", "agent/keyring/list",
                 "operator/raft/configuration", "operator/snapshot", "acl/tokens", "var/nomad/jobs/j", "event/stream"):
        expect((path, status(path)), (path, 403))


@STEPS.add
def a_tasks_secrets_api_sock_needs_a_valid_token_on_every_path(cluster):
    ask, _ = through_socket(cluster.client, cluster.allocation())
    for path in ("status/leader", "agent/health", "metrics", "regions"):
        expect((path, ask(path, ""), ask(path, "00000000-0000-4000-8000-000000000000")), (path, 401, 403))
    # The socket was reached from inside its directory, which goes with the task.
    os.chdir(sandbox.HOME)


@STEPS.add
def only_the_operating_system_user_reads_the_data_directory_and_an_allocations(cluster):
    def readable(*paths):
        # The directories above belong to the test, so they are opened for the question.
        subprocess.check_call(["chmod", "a+x", sandbox.HOME, *(path.parent for path in paths)])
        return subprocess.run(["find", *paths, "-type", "f", "-size", "+0", "-readable"], user=65534, group=65534,
                              extra_groups=[], cwd="/", capture_output=True, text=True).stdout.split()

    expect(cluster.task_file("t/local/password") != "", True)
    expect(readable(cluster.server.data, cluster.client.data), [])
    public = [pathlib.Path(path).name for path in readable(cluster.server.config, cluster.client.config)]
    expect([name for name in public if re.search("key|token|secure", name)], [])


@STEPS.add
def a_path_that_another_user_has_planted_is_refused(cluster):
    shared = pathlib.Path(sandbox.HOME) / "sticky"
    planted, own = shared / "planted", shared / "own"
    planted.mkdir(parents=True)
    shared.chmod(0o1777)
    (planted / "agent.hcl").write_text('datacenter = "planted"\n')
    os.chown(planted, 65534, 65534)
    for words in (["init", "--no-start"], ["--server", "--bootstrap-expect", "1"]):
        for config, data in ((planted, own / "data"), (own, planted / "data")):
            own.mkdir(exist_ok=True)
            command = [f"{joining.PROGRAMS}/nomadd", *words, "--bind", "127.0.0.1"]
            command += ["--config", config, "--data-dir", data]
            result = subprocess.run(command, capture_output=True, text=True, timeout=60)
            expect_in(result.stderr, f"{planted} belongs to user 65534")
    expect(list(shared.rglob("*.pem")), [])


@STEPS.add
def a_snapshot_or_the_raft_log_gives_nothing_once_its_secrets_are_replaced(cluster):
    """The steps of the guide. The task keeps running, and goes on reading its variables."""
    api, allocation = cluster.api, cluster.allocation()
    stolen = [api.token, *eventually(cluster.working_credentials)]
    snapshot = gzip.decompress(api.request("/v1/operator/snapshot")[2])
    authority = (cluster.server.data / "server/ca-key.pem").read_text().partition("PRIVATE KEY-----\n")[2].split()[1]
    wanted = [stolen[0].encode(), stolen[1].encode(), authority.encode(), base64.b64decode(authority)]
    expect([each in snapshot for each in wanted], [True, True, False, False])
    expect([cluster.works(token) for token in stolen], [True] * 4)

    former = api.ask("acl/token/self")["AccessorID"]
    api.token = api.ask("acl/token", {"Type": "management"})["SecretID"]
    (cluster.server.config / "management.token").write_text(api.token + "\n")
    cluster.server.nomad("acl", "token", "delete", former)
    old_key = api.ask("operator/keyring/keys")[0]["KeyID"]
    cluster.server.nomad("operator", "root", "keyring", "rotate", "-full", "-now")
    wait("the variables", lambda: {key["State"] for key in api.ask("operator/keyring/keys")} == {"active", "inactive"})
    cluster.server.nomad("operator", "root", "keyring", "remove", "-force", old_key[:8])
    expect([cluster.works(token) for token in stolen], [False, True, False, False])
    forged = {"ID": "forged", "ServiceName": "web", "Namespace": "default", "NodeID": cluster.node, "JobID": "j",
              "AllocID": allocation, "Address": "192.0.2.1", "Port": 80}
    rpc.call(api.address, "ServiceRegistration.Upsert", stolen[1], cluster.stolen_key(), Services=[forged])
    cluster.server.nomad("node", "identity", "renew", cluster.node)
    wait("a new secret", lambda: "Node secret replaced" in cluster.server.nomad("node", "status", cluster.node), 60)
    expect([cluster.works(token) for token in stolen], [False] * 4)
    wait("the end of the forged service", lambda: not api.ask("service/web"), 60)

    cluster.client.restart()
    api.ask("var/nomad/jobs/j", {"Items": {"password": "second"}}, "PUT")
    wait("the new password", lambda: cluster.task_file("t/local/password") == "second", 120)
    expect((cluster.allocation(), api.ask(f"allocation/{allocation}")["TaskStates"]["t"]["Restarts"]), (allocation, 0))
    # It has its former identity in its environment until it starts again.
    api.ask(f"client/allocation/{allocation}/restart", {})
    wait("a new identity", lambda: cluster.works(cluster.credentials()[2]), 60)


@STEPS.add
def a_node_returns_to_a_snapshot_from_before_its_new_secret(cluster):
    api, before = cluster.api, cluster.credentials()[0]
    snapshot = api.request("/v1/operator/snapshot")[2]
    cluster.server.nomad("node", "identity", "renew", cluster.node)
    wait("a new secret", lambda: not cluster.works(before), 60)
    after = cluster.credentials()[0]
    api.ask("operator/snapshot", snapshot, "PUT")
    wait("the new secret again", lambda: cluster.works(after) and not cluster.works(before), 120)


@STEPS.add
def a_ban_ends_all_that_a_key_has_obtained(cluster):
    api, client, allocation = cluster.api, cluster.client, cluster.allocation()
    stolen = eventually(cluster.working_credentials)
    thief = cluster.stolen_key()
    waiting = rpc.connect(api.address, thief)
    query = {"Region": "global", "NodeID": cluster.node, "AuthToken": stolen[0]}
    waiting.sendall(b"\x01" + rpc.pack({"ServiceMethod": "Node.GetNode", "Seq": 1}) + rpc.pack(query))
    answers = waiting.makefile("rb")
    expect([rpc.unpack(answers).get("Error") or "", rpc.unpack(answers)["Node"]["ID"]], ["", cluster.node])

    key = cluster.server.nomad("node", "status", "-t", '{{index .Links "nomadd.key"}}', cluster.node).strip()
    expect_in(cluster.server.log.read_text(), f"key={key}")
    node = Agent([], "worker", client.address)
    node.context = api.context
    digest = hashlib.blake2b(allocation.encode(), key=stolen[0].encode()).digest()
    node.token = base64.urlsafe_b64encode(digest).decode()
    disk = f"/v1/client/allocation/{allocation}/snapshot"
    expect(node.request(disk)[0], 200)
    cluster.server.nomad("var", "put", f"nomadd/banned/{key}", "reason=stolen")
    expect([cluster.works(token) for token in stolen], [False] * 3)
    try:
        expect(answers.read(1), b"")
    except TimeoutError as error:
        raise Failure("the connection of the banned key stays open") from error
    try:
        raise Failure(f"the banned key is told {rpc.call(api.address, 'Status.RaftStats', context=thief)}")
    except rpc.RPCError as error:
        expect_in(str(error), "banned")
    # Its heartbeat would be missed after twenty seconds at the earliest.
    wait("the node to be down", lambda: api.ask(f"node/{cluster.node}")["Status"] == "down", 8)
    wait("the loss", lambda: api.ask(f"allocation/{allocation}")["ClientStatus"] == "lost")
    wait("the refusal of the disk", lambda: node.request(disk)[0] == 403)

    client.stop()
    client.set_up("join", cluster.server.token("client"))
    joining.await_cluster(cluster.server, 1, 1)
    expect([each["ID"] for each in json.loads(cluster.server.nomad("node", "status", "-json"))], [cluster.node])
    expect([cluster.works(token) for token in stolen], [False] * 3)
    wait("the end of the lost task", lambda: api.ask(f"allocation/{allocation}")["ClientStatus"] == "complete", 60)
    eventually(cluster.working_credentials)


@STEPS.add
def a_disk_is_fetched_only_from_the_key_of_its_node(cluster):
    api, spare = cluster.api, joining.Machine("spare", 23)
    spare.config.mkdir(parents=True)
    (spare.config / "own.hcl").write_text((cluster.client.config / "own.hcl").read_text())
    spare.set_up("join", cluster.server.token("client"))
    hold = pathlib.Path(sandbox.HOME, "hold")

    def replace_the_sources_secret():
        wait("the replacement", lambda: "Waiting for the ephemeral disk" in str(api.ask("job/walker/allocations")))
        node = next(each["ID"] for each in api.ask("nodes") if each["Name"] == spare.name)
        registrations = spare.log.read_text().count("node registration complete")
        cluster.server.nomad("node", "identity", "renew", node)
        wait("the new secret", lambda: spare.log.read_text().count("node registration complete") > registrations)
        hold.unlink()

    def move(machine, meanwhile=lambda: None):
        """Returns the nodes that the disk has been on, and the events of the task."""
        script = f"echo {machine.name} >> ../alloc/data/trail; touch local/{machine.name}; exec sleep 600"
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "sh", "args": ["-c", script]}}
        # The poststop task keeps the disk from moving for as long as the file `hold` exists.
        holder = {"Name": "holder", "Driver": "raw_exec", "Lifecycle": {"Hook": "poststop"},
                  "Config": {"command": "sh", "args": ["-c", f"while [ -e {hold} ]; do sleep 0.2; done"]}}
        place = {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": machine.name}
        before = {each["ID"] for each in api.ask("allocations")}
        api.ask("jobs", {"Job": {"ID": "walker", "TaskGroups": [{
            "Name": "g", "Tasks": [task, holder], "Constraints": [place],
            "EphemeralDisk": {"Migrate": True, "Sticky": True}}]}})
        meanwhile()
        found = wait("the task", lambda: [each for each in api.ask("job/walker/allocations")
                                          if each["ID"] not in before and each["ClientStatus"] == "running"], 120)[0]
        directory = machine.data / "alloc" / found["ID"]
        wait("its file", (directory / "t/local" / machine.name).exists)
        return (directory / "alloc/data/trail").read_text().split(), str(found["TaskStates"]["t"]["Events"])

    try:
        move(spare)
        hold.touch()
        expect(move(cluster.client, replace_the_sources_secret)[0], ["spare", "worker"])
        # The server's certificate is as valid as that of the node which has the disk.
        subprocess.check_call([*spare.inside, "iptables", "-t", "nat", "-A", "OUTPUT", "-p", "tcp", "-d",
                               cluster.client.address, "-j", "DNAT", "--to-destination", cluster.server.address])
        trail, events = move(spare)
        expect(trail, ["spare"])
        expect_in(events, "pinned public key")
    finally:
        api.ask("job/walker", method="DELETE")
        spare.stop()


@STEPS.add
def the_node_of_a_disk_neither_redirects_nor_sends_too_many_files(cluster):
    """Runs the agent's fetcher by itself, so that the limit can be small."""
    disk = io.BytesIO()
    with tarfile.open(fileobj=disk, mode="w") as archive:
        for number in range(20):
            archive.addfile(tarfile.TarInfo(f"alloc/data/{number}"))
    home = pathlib.Path(sandbox.HOME, "fetcher")
    home.mkdir()
    (home / ".netrc").write_text("default login ada password hush\n")
    requests = []

    class Node(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append((self.path, self.headers["Authorization"]))
            self.send_response_only(200 if self.path == "/disk" else 302)
            self.send_header("Location", "/disk")
            self.end_headers()
            self.wfile.write(disk.getvalue() if self.path == "/disk" else b"")

    def fetch(path, files):
        request = {"allocation": str(uuid.uuid4()), "task": "t", "allocations": str(home), "disk": ["t"],
                   "source": f"http://127.0.0.1:{node.server_port}{path}", "downloadBytes": 10**6,
                   "unpackedBytes": 10**6, "unpackedFiles": files}
        environment = {"PATH": os.environ["PATH"], "HOME": str(home), "NOMADD_FETCH": json.dumps(request)}
        return subprocess.run([f"{joining.PROGRAMS}/nomadd", "task-fetcher"], env=environment, capture_output=True,
                              text=True, timeout=90).stderr

    with http.server.HTTPServer(("127.0.0.1", 0), Node) as node:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        outcomes = [fetch("/disk", 100), fetch("/disk", 10), fetch("/moved", 100)]
        node.shutdown()
    expect(outcomes[0], "")
    expect_in(outcomes[1], "limit of 10 files")
    expect_in(outcomes[2], "bad response code: 302")
    expect(requests, [("/disk", None), ("/disk", None), ("/moved", None)])
