"""`nomadd rotate-ca` on a running cluster, and the warnings about credentials that are about to end."""
import contextlib
import json
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import threading
import urllib.error
import urllib.request

from forming import joining
from forming.joining import Machine, await_cluster, report, tokens
from harness import Failure, certificates, eventually, expect, expect_in, marks, rpc, sandbox, wait

JOB = """job "stay" {
  type = "system"
  group "main" {
    task "sleep" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["86399"]
      }
    }
  }
}
"""


def tasks():
    return sorted(pid for pid, line in sandbox.processes().items() if line.startswith("/bin/sleep 86399"))


def rotate(server, *words, status=0):
    return server.run("nomadd", "rotate-ca", *server.directories, *words, status=status)


def set_clock(machine, days):
    machine.clock = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-f", f"+{days}d"]


def authorities(machine):
    return machine.file("tls/ca.pem").count("BEGIN CERTIFICATE")


@contextlib.contextmanager
def unwritable(machine):
    """Keeps the agent from replacing its certificate. Modes would not stop root."""
    obstacle = machine.config / "tls/agent.pem.tmp"
    (obstacle / "in-the-way").mkdir(parents=True)
    yield
    shutil.rmtree(obstacle)


def ask(machine, path):
    """The status and the body of a request without a token. The agent's clock may be another, so it is not verified."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with urllib.request.urlopen(f"https://{machine.address}:4646{path}", timeout=30, context=context) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def gauge(machine, name):
    gauges = json.loads(ask(machine, "/v1/metrics")[1])["Gauges"]
    return next(each["Value"] for each in gauges if each["Name"].endswith(name))


@contextlib.contextmanager
def writing(machines, token):
    """Writes through each machine in turn, on new connections that trust its ca.pem. No request may fail."""
    outcomes = []
    ending = threading.Event()

    def write():
        while not ending.wait(0.02):
            machine = machines[len(outcomes) % len(machines)]
            request = urllib.request.Request(
                f"https://{machine.address}:4646/v1/var/count", method="PUT", headers={"X-Nomad-Token": token},
                data=json.dumps({"Items": {"count": str(len(outcomes))}}).encode())
            try:
                context = ssl.create_default_context(cafile=machine.config / "tls/ca.pem")
                urllib.request.urlopen(request, timeout=30, context=context).close()
                outcomes.append(None)
            except OSError as error:
                outcomes.append(f"{machine.name}: {error}")

    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    yield
    count = len(outcomes)
    wait("writes afterwards", lambda: len(outcomes) > count + 2 * len(machines))
    ending.set()
    thread.join()
    expect([outcome for outcome in outcomes if outcome], [])


class Thief:
    """Has copied a server's CA, and has made himself a server's certificate with it."""

    def __init__(self, server, name):
        folder = pathlib.Path(sandbox.HOME, name)
        folder.mkdir()
        subprocess.run(
            [f"{joining.PROGRAMS}/nomad", "tls", "cert", "create", "-server", "-ca", server.config / "tls/ca.pem",
             "-key", server.data / "server/ca-key.pem"], cwd=folder, check=True, capture_output=True)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE
        self.context.load_cert_chain(folder / "global-server-nomad.pem", folder / "global-server-nomad-key.pem")

    def connect(self, server):
        connection = rpc.connect(server.address, self.context)
        connection.sendall(b"\x01")
        return connection

    @staticmethod
    def is_served(connection):
        try:
            connection.sendall(rpc.pack({"ServiceMethod": "Status.Ping", "Seq": 1}) + rpc.pack({}))
            return bool(connection.recv(4096))
        except socket.timeout as error:
            raise Failure("the connection is neither served nor ended") from error
        except OSError:
            return False

    def gets_in(self, server):
        try:
            return self.is_served(self.connect(server))
        except OSError:
            return False


def form(servers, clients):
    printed = tokens(servers[0].set_up("init", "--bootstrap-expect", "3"))
    for server in servers[1:]:
        server.set_up("join", printed["s"])
    await_cluster(servers[0], 3, 0)
    for client in clients:
        client.config.mkdir(parents=True)
        (client.config / "tasks.hcl").write_text('plugin "raw_exec" {\n  config {\n    enabled = true\n  }\n}\n')
        client.set_up("join", servers[0].token("client"))
    await_cluster(servers[0], 3, len(clients))
    job = pathlib.Path(sandbox.HOME, "stay.nomad")
    job.write_text(JOB)
    servers[0].nomad("job", "run", "-detach", str(job))
    wait("the tasks", lambda: len(tasks()) == len(clients))
    return tasks()


def a_browser_gets_a_ca_for_the_servers_alone(server, other):
    """OpenSSL stands in for the browser."""
    limited = server.run("nomadd", "browser-ca", *server.directories)
    wider = server.run("nomadd", "browser-ca", *server.directories, "--for", other.address)
    nested = server.run("nomadd", "browser-ca", *server.directories, "--for", "test", "--for", "ui.example.test")
    expect_in(nested, "valid for every name that ends in .test,")

    def opens(machine, authority):
        context = ssl.create_default_context(cadata=authority)
        try:
            context.wrap_socket(socket.create_connection((machine.address, 4646), 30),
                                server_hostname=machine.address).close()
        except ssl.SSLCertVerificationError:
            return False
        return True

    expect([opens(server, limited), opens(other, limited), opens(other, wider)], [True, False, True])
    folder = pathlib.Path(sandbox.HOME, "browser")
    folder.mkdir()
    (folder / "limited.pem").write_text(limited)
    for name, is_limited in (("localhost", False), ("example.com", True), ("below.localhost", True)):
        sandbox.shell(f"""cd {folder} && openssl req -x509 -CA {server.config}/tls/ca.pem -noenc -subj /CN=site \\
            -CAkey {server.data}/server/ca-key.pem -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key.pem \\
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name} -out site.pem 2>&1""")
        verdict = sandbox.shell(f"cd {folder} && openssl verify -CAfile limited.pem site.pem 2>&1 || true")
        expect_in(verdict, "subtree violation" if is_limited else "site.pem: OK")


def without_a_pause(servers, clients, stranger):
    first = servers[0]
    before = first.files()
    listed = rotate(first, "--dry-run")
    for machine in servers + clients:
        key = rotate(machine, "--show-key").strip()
        expect(bool(re.search(rf"{machine.name} +global +{machine.address}\S* +{key}", listed)), True)
    expect_in(rotate(first, "--yes", "--without", "server9", status=1), "names no host")
    expect_in(rotate(first, "--yes", "--without", "server2", "--without", "server3", status=1), "no quorum")
    expect_in(rotate(clients[0], "--yes", status=1), "not a server")
    unanswered = subprocess.run(first.words("nomadd", "rotate-ca", *first.directories), input="no\n", text=True,
                                capture_output=True, timeout=90)
    expect((unanswered.returncode, first.files()), (1, before))

    old_token = first.token("client")
    thief = Thief(first, "thief1")
    held = [thief.connect(server) for server in servers]
    expect([thief.is_served(connection) for connection in held], [True] * 3)
    with writing(servers + clients, first.file("management.token").strip()):
        expect_in(rotate(first, "--yes"), "The CA is replaced on 3 of the servers and 2 of the clients")
    expect([thief.is_served(connection) for connection in held], [False] * 3)
    expect([thief.gets_in(server) for server in servers], [False] * 3)
    expect({machine.file("tls/ca.pem") for machine in servers + clients}, {first.file("tls/ca.pem")})
    expect((authorities(first), first.files()[first.config / "tls/ca.pem"] == before[first.config / "tls/ca.pem"]),
           (1, False))
    expect(joining.modes(first.data / "server/ca-key.pem"), ["600"])
    expect((first.data / "server/ca-rotation").exists(), False)
    stranger.is_refused(old_token, "rotate-ca")


def a_servers_key_ends_with_a_rotation_without_that_server(servers, clients):
    """The stolen server3 stays online, and client2 is away. The command stalls, is killed, and servers restart."""
    first, second, stolen = servers
    thief = Thief(stolen, "thief2")
    stolen_files = stolen.files(), (stolen.data / "server/ca-key.pem").read_text()
    clients[1].stop()
    # The client would otherwise be connected to the thief alone, and count as away.
    stolen.stop()
    wait("client2 to be down", lambda: "down" in first.nomad("node", "status"), 120, 1)
    stolen.start("--config", str(stolen.config))

    with unwritable(clients[0]):
        output = rotate(first, "--yes", "--without", "server3", "--wait", "8s", status=1)
    expect_in(output, "not finished", "client1", "agent.pem.tmp")
    expect(thief.gets_in(first), True)
    wait("the verdict", lambda: "replacement of the CA is not finished" in first.nomad("status"))

    # The exclusion is remembered.
    command = subprocess.Popen(
        first.words("nomadd", "rotate-ca", *first.directories, "--yes"), stdout=subprocess.PIPE, text=True)
    expect(any("trust the new CA" in line for line in command.stdout), True)
    key_file = second.data / "server/ca-key.pem"
    wait("the new key", lambda: key_file.read_text()[:200] != stolen_files[1][:200], 60, 0.01)
    command.kill()
    command.wait()
    for server in (first, second):
        server.restart()
    # The restarts may have driven the client to the thief again.
    stolen.stop()
    wait("client1 on the list", lambda: "client1" in rotate(first, "--dry-run").partition("do not get")[0], 120)
    stolen.start("--config", str(stolen.config))
    output = wait("the end", lambda: rotate(first, "--yes"), 120)
    expect_in(output, "on 2 of the servers and 1 of the clients")
    expect_in(output.partition("These hosts are excluded")[2], "server3", "client2", "nomadd join")

    expect((stolen.files(), (stolen.data / "server/ca-key.pem").read_text()), stolen_files)
    expect([thief.gets_in(server) for server in servers], [False, False, True])
    wait("a write", lambda: first.nomad("var", "put", "-force", "after", "theft=true"))
    wait("the verdict to go", lambda: "replacement of the CA" not in first.nomad("status"))


def coming_back(servers, clients):
    servers[2].stop()
    servers[2].set_up("join", servers[0].token("server"))
    clients[1].set_up("join", servers[0].token("client"))
    await_cluster(servers[2], 3, 2)
    expect({machine.file("tls/ca.pem") for machine in servers + clients}, {servers[0].file("tls/ca.pem")})


def under_a_leader_that_is_left_out(servers):
    """The rotation stops when only server2 has a new certificate, which the leader, server3, refuses."""
    first, second, leader = servers
    wait("the leader", lambda: first.nomad(
        "operator", "raft", "transfer-leadership", f"-peer-address={leader.address}:4647"), 120, 1)
    rotate(first, "--yes", "--without", "server3", "--prepare")
    obstacle = first.data / "server/ca-key.pem.tmp"
    (obstacle / "in-the-way").mkdir(parents=True)
    expect_in(rotate(first, "--yes", "--wait", "3s", status=1), "not finished", "server1")
    shutil.rmtree(obstacle)
    second.restart()
    wait("the end", lambda: rotate(first, "--yes"), 120)
    wait("a write", lambda: second.nomad("var", "put", "-force", "after", "leader=other"))


def over_the_years():
    server, client = Machine("old-server", 31), Machine("old-client", 32)
    client.set_up("join", tokens(server.set_up("init"))["c"])
    await_cluster(server, 1, 1)
    expect(("expires" in server.nomad("status"), gauge(server, "expiry_warnings")), (False, 0))
    expect_in(server.run("nomadd", "env", *server.directories), "NOMAD_TLS_SERVER_NAME=server.global.nomad")

    with unwritable(server), unwritable(client):
        for machine in (server, client):
            set_clock(machine, 8)
            machine.restart()
        wait("the verdict", lambda: "This concerns old-client and old-server" in server.nomad("status"), 90, 1)
        expect_in(server.nomad("status"), "cannot be renewed, and expires on")
        for machine in (server, client):
            status, body = ask(machine, "/v1/agent/health")
            expect((status, "cannot be renewed" in body, gauge(machine, "expiry_warnings")), (200, True, 1))
            expect(5 < gauge(machine, "tls.cert.expiration_seconds") / 86400 < 6, True)
        set_clock(client, 15)
        client.restart()
        wait("bad health", lambda: ask(client, "/v1/agent/health")[0] == 500, 90, 1)
    client.stop()

    # A machine that was off for years needs a token, so another client sees the CA's last days.
    client = Machine("young-client", 33)
    for machine in (server, client):
        set_clock(machine, 3600)
    server.restart()
    wait("the verdict", lambda: "The cluster's CA expires on" in server.nomad("status"), 90, 1)
    eventually(lambda: expect_in(server.log.read_text(), "The cluster's CA expires on"))
    expect(49 < gauge(server, "tls.ca.expiration_seconds") / 86400 < 51, True)
    client.set_up("join", server.token("client"))
    wait("the client", lambda: re.search(r"young-client.*ready", server.nomad("node", "status")), 90, 1)

    ended = client.file("tls/ca.pem")
    for machine in (server, client):
        set_clock(machine, 3655)
        machine.restart()
    wait("the extended CA", lambda: client.file("tls/ca.pem") != ended, 120)
    eventually(lambda: expect_in(server.nomad("status"), "The cluster's CA expires on"))
    wait("the rotation", lambda: "1 of the clients" in rotate(server, "--yes"), 120)
    wait("the verdict to go", lambda: "expires" not in server.nomad("status"), 90, 1)
    for machine in (server, client):
        machine.stop()


def with_certificates_of_ones_own():
    server = Machine("own", 41)
    certificate = certificates.Authority([f"{joining.PROGRAMS}/nomad"], "own-ca", days=20).issue("server")
    server.config.mkdir(parents=True)
    (server.config / "tls.hcl").write_text(certificate.block(verify_https_client=False))
    (server.config / "server.hcl").write_text("server {\n  enabled = true\n}\n")
    server.start("--bootstrap-expect", "1", "--name", "own", *server.directories)
    wait("the verdicts", lambda: "The TLS certificate expires on" in server.nomad("status"))
    expect_in(server.nomad("status"), "The CA of the TLS certificate expires on")
    expect_in(rotate(server, "--yes", status=1), "a CA of your own")
    server.stop()


@marks.lasts(3)
def test_rotation(options):
    joining.PROGRAMS = options.bin
    # A faketime that is killed leaves files there which are named by its PID, and PIDs repeat in a sandbox.
    sandbox.shell("mount -t tmpfs shm /dev/shm")
    servers = [Machine(f"server{number}", number) for number in (1, 2, 3)]
    clients = [Machine(f"client{number}", 10 + number) for number in (1, 2)]

    running = form(servers, clients)
    report("three servers and two clients run a job")
    a_browser_gets_a_ca_for_the_servers_alone(servers[0], servers[1])
    report("the CA for a browser vouches for the servers alone")
    without_a_pause(servers, clients, Machine("stranger", 66))
    report("the CA is replaced without a failed request, and the former one's certificates and tokens are refused")
    a_servers_key_ends_with_a_rotation_without_that_server(servers, clients)
    expect(tasks(), running)
    report("an interrupted rotation is finished, the stolen server gets nothing, and no task was restarted")
    coming_back(servers, clients)
    report("the machines that were left out return with one join")
    under_a_leader_that_is_left_out(servers)
    report("an interrupted rotation is finished although the server that is left out leads")
    for machine in servers + clients:
        machine.stop()
    over_the_years()
    report("failing renewals and the CA's end are announced, and a cluster whose CA has ended comes back")
    with_certificates_of_ones_own()
    report("the end of an operator's own certificates is announced, and rotate-ca refuses them")
