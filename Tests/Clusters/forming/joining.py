"""`nomadd init` and `nomadd join`: from nothing to three servers and two clients, and attacks on the way there."""
import base64
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time

from harness import Failure, eventually, expect, expect_in, marks, rpc, sandbox, wait

PROGRAMS = None
START = time.monotonic()


class Machine:
    """A network namespace with a directory for the configuration and one for the data."""

    def __init__(self, name, number):
        self.name, self.address = name, f"10.0.0.{number}"
        self.inside = sandbox.add_machine(name, self.address)
        self.config, self.data = (pathlib.Path(sandbox.HOME, name, part) for part in ("config", "data"))
        self.log = pathlib.Path(sandbox.HOME, f"{name}.log")
        self.directories = ["--config", str(self.config), "--data-dir", str(self.data)]
        self.process = None
        # Words that set its clock.
        self.clock = []

    def words(self, program, *words):
        return [*self.inside, *self.clock, f"{PROGRAMS}/{program}", *words]

    def run(self, program, *words, status=0, environment=None):
        done = subprocess.run(self.words(program, *words), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=90, env={"PATH": os.environ["PATH"]} | (environment or {}))
        if done.returncode != status:
            raise Failure(f"{self.name}: `{program} {' '.join(words)}` ended with {done.returncode}: {done.stdout}")
        return done.stdout

    def start(self, *words):
        """Runs nomadd in the foreground, and returns what it has printed when it listens."""
        with open(self.log, "ab") as log:
            offset = log.tell()
            self.process = subprocess.Popen(
                self.words("nomadd", *words), stdout=log, stderr=log, start_new_session=True)

        def output():
            text = self.log.read_bytes()[offset:].decode()
            if self.process.poll() is not None:
                raise AssertionError(f"{self.name} has ended: {text}")
            return "Log data will stream" in text and text

        return wait(f"{self.name} to start", output)

    def set_up(self, *words):
        return self.start(*words, *self.directories, "--name", self.name)

    def stop(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        wait("its directory", lambda: subprocess.call(["flock", "-n", self.data, "true"]) == 0)

    def restart(self):
        self.stop()
        self.start("--config", str(self.config))

    def token(self, *words):
        return self.run("nomadd", "join-token", *words, *self.directories).strip()

    def is_refused(self, token, reason, *words):
        """Joining fails with the reason, and leaves nothing behind."""
        expect_in(self.run("nomadd", "join", token, *self.directories, *words, status=1), reason)
        expect(self.config.parent.exists(), False)

    def nomad(self, *words, status=0, **variables):
        lines = self.run("nomadd", "env", *self.directories).splitlines()
        own = dict(line.removeprefix("export ").split("=", 1) for line in lines)
        return self.run("nomad", *words, status=status, environment=own | variables)

    def file(self, name):
        return (self.config / name).read_text()

    def files(self):
        return {path: path.read_bytes() for path in self.config.rglob("*") if path.is_file()}


def tokens(text):
    return {token[4]: token for token in re.findall(r"nomadd join (nj1\.\S+)", text)}


def via(token, address):
    return f"{token.partition('@')[0]}@{address}"


def changed(token, position):
    return token[:position] + ("B" if token[position] != "B" else "C") + token[position + 1:]


def modes(*paths):
    return [oct(os.stat(path).st_mode & 0o777)[2:] for path in paths]


def await_cluster(server, servers, clients):
    def is_complete():
        voters = server.nomad("operator", "raft", "list-peers").count("true")
        nodes = json.loads(server.nomad("node", "status", "-json"))
        return (voters, sum(node["Status"] == "ready" for node in nodes)) == (servers, clients)

    wait(f"{servers} voters and {clients} clients", is_complete, 120, 1)


def intercept(joiner, token, certificate, key, authority, server):
    """Sits between the joiner and the server with this certificate. Returns the joiner's output, and what it sent."""
    chain = pathlib.Path(sandbox.HOME, "chain.pem")
    chain.write_text(certificate.read_text() + authority.read_text())
    front, back = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    front.load_cert_chain(chain, key)
    back.check_hostname, back.verify_mode = False, ssl.CERT_NONE
    for context in (front, back):
        context.set_alpn_protocols(["nomadd-join/1"])
    seen = []

    def relay(listener):
        victim = listener.accept()[0]
        victim.recv(1)
        try:
            victim = front.wrap_socket(victim, server_side=True)
            request = victim.recv(8192)
        except OSError:
            # The joiner has ended the handshake, which is what most callers expect.
            return
        seen.append(request)
        upstream = socket.create_connection((server.address, 4647))
        upstream.sendall(b"\x4a")
        upstream = back.wrap_socket(upstream)
        upstream.sendall(request)
        victim.sendall(upstream.recv(8192))

    with socket.create_server((sandbox.ADDRESS, 0)) as listener:
        thread = threading.Thread(target=relay, args=[listener], daemon=True)
        thread.start()
        address = "{}:{}".format(*listener.getsockname())
        output = joiner.run("nomadd", "join", via(token, address), *joiner.directories, status=1)
        thread.join(10)
    return output, b"".join(seen)


def in_one_packet(server, request):
    """Sends the request together with the end of the handshake, and returns the answer."""
    context, incoming, outgoing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO(), ssl.MemoryBIO()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["nomadd-join/1"])
    session = context.wrap_bio(incoming, outgoing)
    with socket.create_connection((server.address, 4647), timeout=20) as connection:
        def complete(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    connection.sendall(outgoing.read())
                    if not incoming.write(connection.recv(8192)):
                        raise Failure("the server hung up")

        connection.sendall(b"\x4a")
        complete(session.do_handshake)
        session.write(request)
        return complete(session.read)


def before_the_quorum(servers, clients, stranger):
    first = servers[0]
    printed = tokens(first.set_up("init", "--bootstrap-expect", "3"))
    expect(modes(*(first.config / name for name in ("secure.hcl", "management.token", "tls/agent-key.pem")),
                 first.data / "server/ca-key.pem"), ["600"] * 4)
    expect_in(first.nomad("server", "members", status=1), "server1.global", "1 of 3 present")
    expect_in(first.nomad("server", "members", status=1, NOMAD_TOKEN=""), "Permission denied")

    expect_in(in_one_packet(first, b"\0\0\0\1\x80"), b"not valid")
    for command in ("init", "join"):
        short = stranger.run("nomadd", command, "--help")
        expect_in(short, f"Usage: nomadd {command}")
        expect_in(short, "--advertise=<address>")
        expect(len(short.splitlines()) <= 24, True)
        expect_in(stranger.run("nomadd", command, "--help=all"), "--abandon-tasks")
    clients[0].set_up("join", printed["c"])
    expect(any("nj1." in line for line in sandbox.processes().values()), False)
    stranger.is_refused(printed["c"], "already been used")
    first.restart()
    stranger.is_refused(printed["c"], "already been used")

    servers[1].set_up("join", printed["s"])
    wait("gossip", lambda: "server1" in servers[1].nomad("server", "members", status=1))
    # Only the first server counts these uses, and the second one leads there.
    stranger.is_refused(via(printed["c"], servers[1].address), "already been used")
    clients[1].set_up("join", servers[1].token("client"))
    servers[2].set_up("join", printed["s"])
    await_cluster(servers[2], 3, 2)
    for server in servers:
        stranger.is_refused(via(printed["s"], server.address), "already been used 2 times")
    expect_in(first.nomad("acl", "bootstrap", status=1, NOMAD_TOKEN=""), "bootstrap already done")
    expect_in(clients[0].nomad("node", "status", status=1), "Permission denied")
    return printed


def twice(servers, clients, printed):
    for machine, words in ((servers[0], ["init", "--bootstrap-expect", "3"]), (servers[1], ["join", printed["s"]]),
                           (clients[0], ["join", printed["c"]])):
        before = machine.files()
        expect_in(machine.run("nomadd", *words, *machine.directories, "--name", machine.name), "already running.")
        expect(machine.files(), before)
    expect_in(clients[0].run("nomadd", "init", *clients[0].directories, status=1), "belongs to a cluster")
    expect_in(clients[0].run("nomadd", "join-token", "client", *clients[0].directories, status=1), "not a server")
    expect(clients[0].files(), before)


def bad_tokens(servers, stranger):
    token = servers[1].token("client")
    stranger.is_refused(token[:40], "incomplete")
    stranger.is_refused(changed(token, 19), "was changed")
    stranger.is_refused(changed(token, 40), "was changed")
    stranger.is_refused(changed(token, 80), "was changed")
    stranger.is_refused(token.replace("nj1.c", "nj1.s"), "was changed")
    stranger.is_refused(token, "the token is for a client", "--server")
    stranger.is_refused(token, "serves the region", "--region", "west")
    brief = servers[1].token("client", "--for", "1s")
    end = time.time() + 1
    wait("its end", lambda: time.time() > end)
    stranger.is_refused(brief, "expired at")

    # None of that has spent it. Three machines use it at once, each through another server.
    racers = [
        subprocess.Popen(
            stranger.words("nomadd", "join", via(token, server.address), "--no-start", "--config",
                           f"{sandbox.HOME}/race-{server.name}"),
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        for server in servers]
    outputs = [racer.communicate()[0] for racer in racers]
    expect((sorted(racer.returncode for racer in racers), "".join(outputs).count("already been used")), ([0, 1, 1], 2))
    return token


def in_the_middle(servers, clients, stranger):
    other = f"{sandbox.HOME}/other"
    stranger.run("nomadd", "init", "--no-start", "--config", other, "--data-dir", f"{other}/data")
    token, authority = servers[0].token("server"), servers[0].config / "tls/ca.pem"
    foreign, client, server = pathlib.Path(other, "tls"), clients[0].config / "tls", servers[1].config / "tls"
    for folder, signer in ((foreign, foreign / "ca.pem"), (foreign, authority), (client, authority)):
        output, seen = intercept(stranger, token, folder / "agent.pem", folder / "agent-key.pem", signer, servers[0])
        expect_in(output, "server")
        expect(seen, b"")
    # With a server's key he reads the request, but finds no secret in it, and cannot pass it on.
    output, seen = intercept(stranger, token, server / "agent.pem", server / "agent-key.pem", authority, servers[0])
    expect_in(output, "not valid")
    secret = base64.urlsafe_b64decode(token[6:88] + "==")[-16:]
    expect((len(seen) > 0, secret in seen, stranger.config.parent.exists()), (True, False, False))


def after_a_month(servers, clients, stranger, used):
    """All machines are off until every certificate has expired. One client is banned meanwhile."""
    key = re.search(r"admitted a client: name=client2 \S+ key=(\w+)", servers[0].log.read_text())[1]
    for machine in servers:
        machine.restart()
    await_cluster(servers[0], 3, 2)
    stranger.is_refused(used, "already been used")

    thief = ssl.create_default_context(cafile=clients[1].config / "tls/ca.pem")
    thief.check_hostname = False
    thief.load_cert_chain(clients[1].config / "tls/agent.pem", clients[1].config / "tls/agent-key.pem")

    def registration():
        try:
            return str(rpc.call(servers[0].address, "Node.Register", "", thief))
        except rpc.RPCError as error:
            return str(error)

    expect_in(registration(), "missing node")
    nodes = json.loads(servers[0].nomad("node", "status", "-json"))
    node = next(each["ID"] for each in nodes if each["Name"] == "client2")

    def call_node():
        return servers[0].nomad("operator", "api", f"/v1/client/stats?node_id={node}")

    wait("an answer of the node", lambda: "Memory" in call_node())
    servers[0].nomad("var", "put", f"nomadd/banned/{key}", "reason=stolen")
    wait("the ban", lambda: "is banned" in registration())
    wait("the servers to stop calling the banned node", lambda: "No path to node" in call_node(), 20)

    old = [machine.file("tls/agent.pem") for machine in servers + clients]
    for machine in servers + clients:
        machine.stop()
        machine.clock = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-f", "+30d"]
    for machine in clients + servers:
        machine.start("--config", str(machine.config))
    wait("the renewal", lambda: "renewed the certificate" in clients[0].log.read_text(), 120)
    wait("the refusal", lambda: any(f"{key} is banned" in each.log.read_text() for each in servers + clients), 120)
    are_new = [machine.file("tls/agent.pem") != text for machine, text in zip(servers + clients, old)]
    expect(are_new, [True] * 4 + [False])
    await_cluster(servers[0], 3, 1)


def with_one_server():
    """The leader itself renews a certificate."""
    server, client = Machine("single", 31), Machine("client3", 32)
    client.set_up("join", tokens(server.set_up("init"))["c"])
    await_cluster(server, 1, 1)
    for machine in (server, client):
        machine.clock = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-f", "+8d"]
        machine.restart()
    wait("the renewal", lambda: "renewed the certificate" in client.log.read_text(), 30)
    for machine in (server, client):
        machine.stop()


def at_once():
    """Several `init` on one machine at the same moment make one CA, so all tokens that they print work."""
    server, client = Machine("eager", 33), Machine("client4", 34)
    words = server.words("nomadd", "init", "--no-start", *server.directories, "--name", server.name)
    racers = [subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for _ in range(4)]
    outputs = [racer.communicate()[0] for racer in racers]
    expect([output for racer, output in zip(racers, outputs) if racer.returncode], [])
    server.start("--config", str(server.config))
    for number, output in enumerate(outputs):
        place = f"{sandbox.HOME}/at-once-{number}"
        client.run("nomadd", "join", tokens(output)["c"], "--no-start", "--config", place, "--data-dir", place + "/d")
    server.stop()


def from_a_backup():
    """All servers are lost. The CA's key and a snapshot bring the cluster back."""
    lost, first, second = (Machine(f"backup{number}", 40 + number) for number in (1, 2, 3))
    lost.set_up("init")
    wait("a leader", lambda: lost.nomad("namespace", "apply", "kept"))
    snapshot = f"{sandbox.HOME}/backup.snap"
    lost.nomad("operator", "snapshot", "save", snapshot)
    lost.stop()
    expect_in(lost.run("nomadd", "--server", "--data-dir", str(lost.data), status=1), "belongs to a secure cluster")

    (first.data / "server").mkdir(parents=True)
    shutil.copy(lost.data / "server/ca-key.pem", first.data / "server")
    printed = tokens(first.set_up("init"))
    await_cluster(first, 1, 0)
    first.nomad("operator", "snapshot", "restore", snapshot)
    second.set_up("join", printed["s"])
    wait("the state", lambda: "kept" in second.nomad("namespace", "list"))
    for machine in (first, second):
        machine.stop()


def closing_an_open_cluster():
    """Two servers keep their state, although neither has a leader until the other has joined."""
    first, second = Machine("open1", 21), Machine("open2", 22)
    for machine in (first, second):
        machine.start("--server", "--bootstrap-expect", "2", "--retry-join", first.address, "--name", machine.name,
                      "--data-dir", str(machine.data))
    wait("a leader", lambda: first.run("nomad", "namespace", "apply", "kept"))
    for machine in (first, second):
        expect(machine.log.read_text().count("`nomadd init`"), 1)
        machine.stop()
    second.set_up("join", tokens(first.set_up("init", "--bootstrap-expect", "2"))["s"])
    wait("the state", lambda: "kept" in second.nomad("namespace", "list"))
    expect_in(second.nomad("operator", "raft", "list-peers", status=1, NOMAD_TOKEN=""), "Permission denied")
    for machine in (first, second):
        machine.stop()


def as_a_service(stranger):
    """The package's unit without systemd: a stand-in for systemctl keeps to its user and to its writable paths."""
    home = sandbox.HOME
    unit = sandbox.shell(f"cd {sandbox.ROOT}/deploy && cat nomadd.service nomadd.service.d/*")
    start = re.search(r"^ExecStart=/usr/bin/nomadd(.*)", unit, re.M)[1]
    writable = re.search(r"^ReadWritePaths=-(/etc.*)", unit, re.M)[1]
    sandbox.shell(f"""mkdir -p {home}/bin /run/systemd/system && cp -a /etc {home}/etc && mount --bind {home}/etc /etc
        mount -t tmpfs -o mode=755 state /var/lib && rm -rf /etc/nomadd.d && cp {PROGRAMS}/nomadd {home}/bin
        cp {sandbox.ROOT}/deploy/nomadd.service /etc/systemd/system
        systemd-sysusers {sandbox.ROOT}/deploy/nomadd.sysusers 2>&1
        systemd-tmpfiles --create {sandbox.ROOT}/deploy/nomadd.tmpfiles""")
    control, clock = pathlib.Path(home, "bin/systemctl"), pathlib.Path(home, "clock")
    clock.write_text("+0")
    control.write_text(f"""#!/bin/sh
        echo "$2 $3" >>{home}/systemctl.log
        [ "$2" = restart ] || exit 0
        unshare --mount sh -c 'mount --bind {writable} {writable}; mount -o remount,bind,ro /etc
          exec setpriv --reuid nomadd --regid nomadd --clear-groups faketime -f +0 env -u FAKETIME \\
            FAKETIME_TIMESTAMP_FILE={clock} FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 \\
            {home}/bin/nomadd {start}
        ' >>{home}/service.log 2>&1 &""")
    control.chmod(0o755)
    environment = {"PATH": f"{home}/bin:{os.environ['PATH']}"}
    output = stranger.run("nomadd", "init", environment=environment)
    expect_in(output, "nomadd join nj1.c.", "service nomadd is running")
    # No variable is set.
    wait("the token", lambda: "Bootstrap Token" in stranger.run("nomad", "acl", "token", "list"))
    stranger.run("nomadd", "init", environment=environment)
    expect(pathlib.Path(home, "systemctl.log").read_text().split()[::2], ["enable", "restart", "enable", "start"])

    expect_in(stranger.run("nomadd", "rotate-ca", "--yes"), "The CA is replaced")
    expect_in(stranger.run("nomad", "acl", "token", "self"), "management")

    certificate = pathlib.Path("/etc/nomadd.d/tls/agent.pem")
    old = certificate.read_text()
    clock.write_text("+8d")
    wait("the renewal", lambda: certificate.read_text() != old, 90)
    stranger.clock = ["faketime", "-f", "+15d"]
    # The agent writes the file first, and shows the certificate afterwards.
    eventually(lambda: expect_in(stranger.run("nomad", "acl", "token", "self"), "management"), 30)


def report(text):
    print(f"{time.monotonic() - START:4.0f} s  {text}")


@marks.core
@marks.lasts(2)
def test_joining(options):
    global PROGRAMS
    PROGRAMS = options.bin
    # A faketime that is killed leaves files there which are named by its PID, and PIDs repeat in a sandbox.
    sandbox.shell("mount -t tmpfs shm /dev/shm")
    servers = [Machine(f"server{number}", number) for number in (1, 2, 3)]
    clients = [Machine(f"client{number}", 10 + number) for number in (1, 2)]
    stranger = Machine("stranger", 66)

    printed = before_the_quorum(servers, clients, stranger)
    report("three servers and two clients have joined")
    twice(servers, clients, printed)
    report("running the commands again changes nothing")
    used = bad_tokens(servers, stranger)
    report("used, changed and expired tokens are refused, and one of three machines wins a race")
    in_the_middle(servers, clients, stranger)
    report("a man in the middle gets nothing")
    after_a_month(servers, clients, stranger, used)
    report("after a month the cluster returns by itself, without the banned client")
    for machine in servers + clients:
        machine.stop()
    with_one_server()
    report("a single server renews its client's certificate")
    at_once()
    report("several commands at once on one machine take turns")
    from_a_backup()
    report("a server does not start open by mistake, and a backup brings a lost cluster back")
    closing_an_open_cluster()
    report("an open cluster is closed with its state")
    as_a_service(stranger)
    report("the service's user can replace the CA and renew its certificate, and root needs no variables")
